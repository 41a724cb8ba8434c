//! Handle with which commands start, stop and query a testnet.
//!
//! A testnet is a folder with a [`NetPlan`]. While the testnet runs, a [`crate::supervisor`] process
//! owns its nodes, and [`Net`] sends requests to that process.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::process::CommandExt;
use std::path::{Component, Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use palisade_api::Problem;
use palisade_clock::poll;
use palisade_sdk::{Timeouts, Transport, TransportOptions};
use palisade_terminal::Task;

use crate::error;
use crate::files::{Endpoints, NetDir};
use crate::plan::NetPlan;
use crate::supervisor::{
    ControlRequest, ControlResponse, NodeReport, SupervisorFailure, running_pid, send_to_supervisor,
};
use crate::view::LiveView;

/// Maximum time until the supervisor has published the endpoints or failed. It exceeds the 60 s
/// that the supervisor waits for the first block, so that the supervisor's own error is reported.
const UP_TIMEOUT: Duration = Duration::from_secs(75);
/// Maximum time until a testnet has stopped.
const DOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time for a request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// File with the names of nodes that were switched to a byzantine profile.
const BYZANTINE_NODES_FILE: &str = "byzantine.json";

/// How long a testnet runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// Until the process that started it ends, even by SIGKILL.
    WithParent,
    /// Until `testnet down` stops it.
    Detached,
}

/// A testnet whose folder exists.
#[derive(Debug, Clone)]
pub struct Net {
    pub dir: NetDir,
    pub plan: NetPlan,
}

impl Net {
    /// Opens the testnet in a folder.
    ///
    /// # Errors
    /// A [`Problem`] if the folder contains no testnet.
    pub fn open(dir: NetDir) -> Result<Self> {
        let plan: NetPlan = dir.read("plan.json")?.ok_or_else(|| no_net_error(&dir))?;
        if plan.nodes.is_empty() {
            return Err(error::unreadable_file(&dir.file("plan.json"), &"it has no nodes").into());
        }
        Ok(Self { dir, plan })
    }

    /// Process id of the supervisor, if it runs.
    ///
    /// # Errors
    /// If the lock cannot be read.
    pub fn supervisor(&self) -> Result<Option<u32>> {
        running_pid(&self.dir)
    }

    /// Starts the supervisor and waits until every node without `start_at` has its first block
    /// and its workers.
    ///
    /// # Errors
    /// A [`Problem`] if the testnet runs already, or the supervisor fails or times out. A
    /// timeout does not stop the supervisor, so the testnet may still come up afterwards.
    pub fn start(&mut self, lifetime: Lifetime) -> Result<Endpoints> {
        self.require_down()?;
        let _task = Task::new("starting the testnet");
        self.dir.remove("endpoints.json");
        let mut child = self.spawn_supervisor(lifetime).map_err(error::from_io)?;
        let endpoints = poll(self.plan.scaled(UP_TIMEOUT), || match child.try_wait() {
            Ok(None) => self.dir.read::<Endpoints>("endpoints.json").ok().flatten().map(Some),
            // The supervisor has exited. `Some(None)` ends the polling without endpoints.
            Ok(Some(_)) | Err(_) => Some(None),
        });
        let endpoints = endpoints.flatten().ok_or_else(|| startup_error(&mut child))?;
        // The supervisor may have moved the testnet to other addresses.
        *self = Self::open(self.dir.clone())?;
        Ok(endpoints)
    }

    /// Checks that the testnet does not run.
    ///
    /// # Errors
    /// A [`Problem`] with the process id of its supervisor.
    fn require_down(&self) -> Result<()> {
        let Some(pid) = self.supervisor()? else {
            return Ok(());
        };
        let detail = format!("`{}` is already up, pid {pid}", self.plan.name);
        let hint = "`palisade testnet status` shows it, `palisade testnet down` stops it";
        Err(error::unavailable(detail, hint).into())
    }

    fn spawn_supervisor(&self, lifetime: Lifetime) -> Result<Child> {
        let log = self.dir.file("supervisor.log");
        let log = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        let mut command = Command::new(crate::palisade::OWN_BINARY);
        // The working directory may be a subfolder of the project, which can be moved or deleted.
        let parts = || self.dir.path().components();
        let is_parent = |part: &Component<'_>| *part == Component::ParentDir;
        command
            .current_dir(Path::new(".").join(parts().take_while(is_parent).collect::<PathBuf>()));
        command.arg0("palisade").arg(palisade_node::modes::SUPERVISOR_MODE);
        command.arg(parts().skip_while(is_parent).collect::<PathBuf>());
        if lifetime == Lifetime::WithParent {
            command.arg("--tied").arg(std::process::id().to_string());
        }
        command
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .context("cannot start the supervisor")
    }

    /// Sends a request to the supervisor and returns the state of all processes.
    ///
    /// # Errors
    /// A [`Problem`] if the testnet does not run, or the supervisor returns an error.
    pub fn request(&self, request: &ControlRequest) -> Result<ControlResponse> {
        send_request(&self.dir, request)
    }

    /// Returns the state of all node processes.
    ///
    /// # Errors
    /// As [`Self::request`].
    pub fn nodes(&self) -> Result<Vec<NodeReport>> {
        Ok(self.request(&ControlRequest::Status)?.nodes)
    }

    /// Returns a client for the API of one node.
    ///
    /// # Errors
    /// If there is no such node, or the testnet does not run.
    pub fn api(&self, node: &str) -> Result<Transport> {
        let nodes = self.nodes()?;
        let found = nodes.into_iter().find(|report| report.name == node);
        let report = found.ok_or_else(|| {
            let known = self.plan.names().join(", ");
            error::not_found(format!("no node `{node}`"), format!("choose from {known}"))
        })?;
        Ok(connect(&report.api)?)
    }

    /// Creates a view of the current state of the testnet.
    ///
    /// # Errors
    /// If the testnet does not run.
    pub fn view(&self) -> Result<LiveView<'_>> {
        Ok(LiveView::new(&self.dir, &self.plan, self.nodes()?, &self.byzantine_nodes()?))
    }

    /// Nodes that `testnet fault byzantine` has ever switched to a profile. Profiles from the manifest
    /// are in the plan instead.
    ///
    /// # Errors
    /// If the list cannot be read.
    fn byzantine_nodes(&self) -> Result<Vec<String>> {
        Ok(self.dir.read(BYZANTINE_NODES_FILE)?.unwrap_or_default())
    }

    /// Records that a node was switched to a byzantine profile.
    ///
    /// # Errors
    /// If the list cannot be written.
    pub(crate) fn add_byzantine_node(&self, node: &str) -> Result<()> {
        let mut byzantine_nodes = self.byzantine_nodes()?;
        if !byzantine_nodes.iter().any(|known| known == node) {
            byzantine_nodes.push(node.to_owned());
        }
        self.dir.write(BYZANTINE_NODES_FILE, &byzantine_nodes)
    }

    /// Stops the testnet, if it runs.
    ///
    /// # Errors
    /// If the supervisor does not exit.
    pub fn stop(&self) -> Result<()> {
        stop_net(&self.dir).map(drop)
    }
}

/// Returns a client for the HTTP server at this base URL, with timeouts that suit polling.
///
/// # Errors
/// If the URL is invalid.
pub fn connect(url: &str) -> Result<Transport, Problem> {
    let timeouts = Timeouts::within(REQUEST_TIMEOUT);
    Transport::new(&[url], TransportOptions { timeouts, ..TransportOptions::default() })
}

/// The last height that a node has committed.
///
/// # Errors
/// If the node does not answer.
pub fn height(node: &Transport) -> Result<u64, Problem> {
    Ok(node.status()?.height.0)
}

/// Fetches the page of a node's metrics from its URL.
pub(crate) fn metrics_page(url: &str) -> Result<String, Problem> {
    connect(url.trim_end_matches("/metrics"))?.get_text("/metrics")
}

/// The error for a folder without a testnet.
#[must_use]
pub(crate) fn no_net_error(dir: &NetDir) -> Problem {
    let hint = "`palisade testnet up` creates one, and `palisade testnet status --all` shows those of other folders";
    error::not_found(format!("no testnet in {}", dir.path().display()), hint)
}

fn send_request(dir: &NetDir, request: &ControlRequest) -> Result<ControlResponse> {
    let response = send_to_supervisor(dir, request).map_err(|error| {
        error::unavailable(format!("{error:#}"), "run `palisade testnet up` first")
    })?;
    Ok(response)
}

/// Stops the testnet in a folder and returns whether it was running. Unlike [`Net::open`], this
/// does not need a readable plan.
///
/// # Errors
/// If the supervisor does not exit.
pub(crate) fn stop_net(dir: &NetDir) -> Result<bool> {
    if running_pid(dir)?.is_none() {
        return Ok(false);
    }
    let _task = Task::new("stopping the testnet");
    // The supervisor can exit before it responds, so check only its lock.
    let response = send_request(dir, &ControlRequest::Down);
    let ended = poll(DOWN_TIMEOUT, || running_pid(dir).ok().filter(Option::is_none));
    ended.ok_or_else(|| {
        let cause = response
            .err()
            .map_or_else(String::new, |error| format!(": {}", error::describe(&error)));
        let detail = format!("the testnet did not stop{cause}");
        error::unavailable(detail, "kill its supervisor process")
    })?;
    Ok(true)
}

/// The error for a supervisor that has exited or is not ready in time. It contains the message that
/// the supervisor printed, if any.
fn startup_error(child: &mut Child) -> Problem {
    let mut output = String::new();
    match (child.try_wait(), child.stdout.take()) {
        (Ok(Some(_)), Some(out)) => {
            // Best effort: without this output, the message is just shorter.
            drop(out.take(SupervisorFailure::BYTES_MAX).read_to_string(&mut output));
        }
        _ => output.push_str("the supervisor was not ready in time"),
    }
    let failure = SupervisorFailure::parse(&output);
    let hint = failure.hint.unwrap_or_else(|| {
        "`palisade testnet logs` and supervisor.log in the testnet's folder show more".to_owned()
    });
    let detail = format!("the testnet did not start: {}", failure.detail);
    error::unavailable(detail, hint)
}
