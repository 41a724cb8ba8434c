//! Starts, signals and reaps the process of a node.

use std::fs::OpenOptions;
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use command_fds::{CommandFdExt, FdMapping};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use signal_hook::consts::SIGKILL;

use super::control::NodeReport;
use crate::files::NetDir;
use crate::net_namespace::NetNamespace;
use crate::plan::PlannedNode;

/// State of a node's process.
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

/// A node's process and its listening sockets. The supervisor keeps the sockets open, so that the
/// node has the same addresses after a restart.
pub(super) struct NodeProcess {
    pub plan: PlannedNode,
    /// Network namespace in which the process runs; `None` for the supervisor's own.
    pub namespace: Option<NetNamespace>,
    api: TcpListener,
    metrics: TcpListener,
    child: Option<Child>,
    state: NodeState,
    restarts: u32,
    exit_code: Option<i32>,
    /// Whether the process still has to be switched to the planned byzantine profile.
    profile_pending: bool,
}

impl NodeProcess {
    pub(super) fn new(plan: PlannedNode, api: TcpListener, metrics: TcpListener) -> Self {
        let state = NodeState::Waiting;
        Self {
            plan,
            namespace: None,
            api,
            metrics,
            child: None,
            state,
            restarts: 0,
            exit_code: None,
            profile_pending: false,
        }
    }

    /// Starts the process. It inherits the API and metrics sockets as file descriptors 3 and 4, as
    /// in systemd's socket activation, but without `LISTEN_PID`: the process ID is not known yet.
    /// The node accepts the sockets if that variable is unset.
    pub(super) fn start(&mut self, dir: &NetDir) -> Result<()> {
        let home = dir.home(&self.plan.name);
        let log = dir.log(&self.plan.name);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)
            .with_context(|| log.display().to_string())?;
        let socket_mapping = |socket: &TcpListener, number| -> Result<FdMapping> {
            let parent_fd: OwnedFd = socket.as_fd().try_clone_to_owned()?;
            Ok(FdMapping { parent_fd, child_fd: number })
        };
        let mut command = Command::new(crate::palisade::OWN_BINARY);
        command
            .arg0("palisade")
            .arg("--home")
            .arg(&home)
            .args(["--log-format", "json", "node", "run", "--die-with"])
            .arg(std::process::id().to_string())
            .env("LISTEN_FDS", "2")
            .env("LISTEN_FDNAMES", "api:metrics")
            .env_remove("LISTEN_PID")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .process_group(0)
            .fd_mappings(vec![socket_mapping(&self.api, 3)?, socket_mapping(&self.metrics, 4)?])?;
        let child = match &self.namespace {
            Some(namespace) => namespace.spawn(&mut command),
            None => command.spawn(),
        };
        self.child = Some(child.context("cannot start a node")?);
        self.state = NodeState::Running;
        self.exit_code = None;
        self.profile_pending = self.plan.byzantine.is_some();
        Ok(())
    }

    /// Switches a new process to the planned byzantine profile. The supervisor repeats the call
    /// until the admin socket answers; until then the node is honest. A profile that was set with
    /// `testnet byzantine` is not in the plan, so it is lost at a restart.
    pub(super) fn apply_profile(&mut self, dir: &NetDir) {
        let Some((profile, height)) = self.plan.byzantine.as_ref().filter(|_| self.profile_pending)
        else {
            return;
        };
        let home = dir.home(&self.plan.name);
        self.profile_pending = crate::admin::set_byzantine(&home, Some(profile), *height).is_err();
    }

    /// Starts a node that has no process, and counts a restart.
    pub(super) fn restart(&mut self, dir: &NetDir) -> Result<()> {
        self.restarts += 1;
        self.start(dir)
    }

    pub(super) const fn state(&self) -> NodeState {
        self.state
    }

    pub(super) const fn has_process(&self) -> bool {
        self.child.is_some()
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        // The child is not reaped yet, so its process ID cannot have been reused.
        if let Some(child) = &self.child {
            kill(Pid::from_raw(child.id().try_into()?), signal)?;
        }
        Ok(())
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
            self.state = NodeState::Killed;
        }
        Ok(())
    }

    pub(super) fn pause(&mut self) -> Result<()> {
        self.signal(Signal::SIGSTOP)?;
        if self.has_process() {
            self.state = NodeState::Paused;
        }
        Ok(())
    }

    pub(super) fn resume(&mut self) -> Result<()> {
        self.signal(Signal::SIGCONT)?;
        if self.has_process() {
            self.state = NodeState::Running;
        }
        Ok(())
    }

    /// Sends SIGTERM. A paused process also gets SIGCONT, because it could not handle the signal
    /// otherwise.
    pub(super) fn terminate(&self) -> Result<()> {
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

    pub(super) fn api_url(&self) -> String {
        url(&self.api, "")
    }

    pub(super) fn metrics_url(&self) -> String {
        url(&self.metrics, "/metrics")
    }

    pub(super) fn report(&self) -> NodeReport {
        NodeReport {
            name: self.plan.name.clone(),
            pid: self.child.as_ref().map(Child::id),
            state: self.state,
            restarts: self.restarts,
            exit_code: self.exit_code,
            api: self.api_url(),
            metrics: self.metrics_url(),
        }
    }
}

/// The waiting nodes whose `start_at` is at most `height`. No node is due if `height` is `None`.
pub(super) fn due_nodes(
    nodes: &mut [NodeProcess],
    height: Option<u64>,
) -> impl Iterator<Item = &mut NodeProcess> {
    nodes.iter_mut().filter(move |node| {
        let start_at = node.plan.start_at;
        node.state == NodeState::Waiting && start_at.is_some() && height >= start_at
    })
}

fn url(socket: &TcpListener, path: &str) -> String {
    socket.local_addr().map_or_else(|_| String::new(), |address| format!("http://{address}{path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting_node(start_at: Option<u64>) -> NodeProcess {
        let plan = PlannedNode {
            name: String::new(),
            validator: String::new(),
            peer_id: String::new(),
            p2p: String::new(),
            start_at,
            byzantine: None,
        };
        let socket = || TcpListener::bind("127.0.0.1:0").unwrap();
        NodeProcess::new(plan, socket(), socket())
    }

    #[test]
    fn a_node_is_due_from_its_start_height() {
        let mut nodes = [Some(9), Some(5), None, Some(7)].map(waiting_node);
        let mut due = |height| -> Vec<Option<u64>> {
            let due = due_nodes(&mut nodes, height);
            due.map(|node| node.plan.start_at).collect()
        };
        assert!(due(None).is_empty());
        assert!(due(Some(4)).is_empty());
        assert_eq!(due(Some(5)), [Some(5)]);
        assert_eq!(due(Some(9)), [Some(9), Some(5), Some(7)]);
    }
}
