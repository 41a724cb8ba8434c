//! Starts, signals and reaps one child of the supervisor: a node, a broker or a worker.

use std::fs::OpenOptions;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_clock::Deadline;
use serde::{Deserialize, Serialize};
use signal_hook::consts::SIGKILL;

use super::control::ProcessFault;
use super::node::STOP_TIMEOUT;
use crate::files::NetDir;
use crate::net_namespace::NetNamespace;

/// State of the process of a node, a broker or a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    /// Not started yet, because the testnet has not reached the node's `start_at`.
    Waiting,
    Running,
    /// Paused by an injected fault with SIGSTOP.
    Paused,
    /// Killed with SIGKILL, usually by an injected fault.
    Killed,
    /// Exited with code 0.
    Stopped,
    /// Exited with another code, or ended by a signal other than SIGKILL.
    Halted,
}

impl NodeState {
    pub(crate) const fn has_ended(self) -> bool {
        matches!(self, Self::Killed | Self::Stopped | Self::Halted)
    }

    /// The name in JSON documents.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Killed => "killed",
            Self::Stopped => "stopped",
            Self::Halted => "halted",
        }
    }
}

/// A process that can be started more than once under the same name.
pub(super) struct SupervisedProcess {
    pub name: String,
    pub restarts: u32,
    child: Option<Child>,
    state: NodeState,
    exit_code: Option<i32>,
}

impl SupervisedProcess {
    pub(super) const fn waiting(name: String) -> Self {
        Self { name, restarts: 0, child: None, state: NodeState::Waiting, exit_code: None }
    }

    /// Starts `command` in a process group of its own, and appends its stderr to the log of this name.
    pub(super) fn spawn(
        &mut self,
        mut command: Command,
        dir: &NetDir,
        namespace: Option<&NetNamespace>,
    ) -> Result<()> {
        let log = dir.log(&self.name);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)
            .with_context(|| log.display().to_string())?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).process_group(0);
        let child = match namespace {
            Some(namespace) => namespace.spawn(&mut command),
            None => command.spawn(),
        };
        self.child = Some(child.with_context(|| format!("cannot start {}", self.name))?);
        self.state = NodeState::Running;
        self.exit_code = None;
        Ok(())
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// The exit code of the last start, if the process exited by itself.
    pub(super) const fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }

    pub(super) const fn state(&self) -> NodeState {
        self.state
    }

    pub(super) const fn is_alive(&self) -> bool {
        self.child.is_some()
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        // The child is not reaped yet, so its process ID cannot have been reused.
        if let Some(child) = &self.child {
            kill(Pid::from_raw(child.id().try_into()?), signal)?;
        }
        Ok(())
    }

    /// Injects a fault. Returns whether the caller must now start the process again.
    pub(super) fn inject(&mut self, fault: ProcessFault) -> Result<bool> {
        match fault {
            ProcessFault::Kill => self.kill()?,
            ProcessFault::Pause => self.pause()?,
            ProcessFault::Resume if self.is_alive() => self.resume()?,
            ProcessFault::Resume | ProcessFault::Restart => {
                self.restarts += 1;
                stop(&mut [self], STOP_TIMEOUT)?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
            self.state = NodeState::Killed;
        }
        Ok(())
    }

    fn pause(&mut self) -> Result<()> {
        self.signal(Signal::SIGSTOP)?;
        if self.is_alive() {
            self.state = NodeState::Paused;
        }
        Ok(())
    }

    fn resume(&mut self) -> Result<()> {
        self.signal(Signal::SIGCONT)?;
        if self.is_alive() {
            self.state = NodeState::Running;
        }
        Ok(())
    }

    /// Sends SIGTERM. A paused process also gets SIGCONT, because it could not handle the signal
    /// otherwise.
    fn terminate(&self) -> Result<()> {
        self.signal(Signal::SIGTERM)?;
        self.signal(Signal::SIGCONT)
    }

    /// Reaps the process if it has ended. Returns whether it has.
    pub(super) fn reap(&mut self) -> Result<bool> {
        let Some(child) = &mut self.child else {
            return Ok(false);
        };
        let Some(status) = child.try_wait()? else {
            return Ok(false);
        };
        self.child = None;
        self.exit_code = status.code();
        self.state = match (status.code(), status.signal()) {
            (Some(0), _) => NodeState::Stopped,
            (_, Some(SIGKILL)) => NodeState::Killed,
            _ => NodeState::Halted,
        };
        Ok(true)
    }
}

/// Stops processes with SIGTERM, and after `timeout` with SIGKILL.
pub(super) fn stop(processes: &mut [&mut SupervisedProcess], timeout: Duration) -> Result<()> {
    for process in processes.iter() {
        process.terminate()?;
    }
    let deadline = Deadline::after(timeout);
    while processes.iter().any(|process| process.is_alive()) {
        for process in processes.iter_mut() {
            if deadline.passed() {
                process.kill()?;
            }
            process.reap()?;
        }
        std::thread::park_timeout(Duration::from_millis(10));
    }
    Ok(())
}
