//! Protocol between commands and the supervisor: one JSON object per line over `supervisor.sock`.
//!
//! A running supervisor also locks `supervisor.lock`, which shows whether the testnet is up.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use palisade_clock::poll;
use serde::{Deserialize, Serialize};

use super::gateway::GatewayReport;
use super::links::LinkFault;
use super::process::NodeState;
use crate::files::NetDir;
use crate::lock;

const SOCKET: &str = "supervisor.sock";
pub(super) const LOCK: &str = "supervisor.lock";
/// Maximum length of a request or response.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// Timeout for a response. The supervisor stops and starts nodes before it responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time within which a connected client must send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting supervisor retries the lock, which [`running_pid`] may hold for a moment in
/// another process.
const LOCK_TIMEOUT: Duration = Duration::from_millis(200);

/// A fault to inject into the process of a node, a broker or a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProcessFault {
    /// Kill the process with SIGKILL.
    Kill,
    /// Pause the process with SIGSTOP.
    Pause,
    /// Continue a paused process with SIGCONT, or start a node that has no process, even before its
    /// `start_at`. Such a start counts as a restart.
    Resume,
    /// Stop the process with SIGTERM and start it again.
    Restart,
}

/// A request to the supervisor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "cmd", rename_all = "kebab-case")]
pub enum ControlRequest {
    /// Report the state of all nodes.
    Status,
    /// Inject a fault into the processes with these names.
    Fault { kind: ProcessFault, nodes: Vec<String> },
    /// Inject a fault into the links of some nodes. The sender must check the names: unlike
    /// `ProcessFault`, this ignores unknown ones.
    Links { fault: LinkFault, nodes: Vec<String> },
    /// Stop all nodes and the supervisor.
    Down,
}

impl ControlRequest {
    /// The request that undoes this fault. Returns `None` if there is nothing to undo. Undoing a
    /// link fault also undoes all other faults on the links of the same nodes.
    #[must_use]
    pub(crate) fn undo(&self) -> Option<Self> {
        match self {
            Self::Fault { kind: ProcessFault::Kill | ProcessFault::Pause, nodes } => {
                Some(Self::Fault { kind: ProcessFault::Resume, nodes: nodes.clone() })
            }
            Self::Links { fault, nodes } if *fault != LinkFault::Heal => {
                Some(Self::Links { fault: LinkFault::Heal, nodes: nodes.clone() })
            }
            _ => None,
        }
    }
}

/// State of a node's process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Base URL of the API.
    pub api: String,
    /// Exit code of the last process, if it exited by itself.
    pub exit_code: Option<i32>,
    /// URL of the metrics.
    pub metrics: String,
    pub name: String,
    /// Process ID, while the node has a process.
    pub pid: Option<u32>,
    /// Number of restarts since the testnet was started.
    pub restarts: u32,
    pub state: NodeState,
}

/// What a process of a node's pool does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PoolRole {
    Broker,
    Worker,
}

/// State of a broker or a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolProcessReport {
    /// Such as `alice-broker` or `alice-worker-1`.
    pub name: String,
    /// Name of the node whose pool it belongs to.
    pub node: String,
    pub role: PoolRole,
    pub state: NodeState,
    /// Process ID, while it has a process.
    pub pid: Option<u32>,
    /// Where a broker accepts its node and workers, or where a worker serves `/metrics`.
    pub address: SocketAddr,
    /// Number of restarts since the testnet was started.
    pub restarts: u32,
    /// Exit code of the last process, if it exited by itself.
    pub exit_code: Option<i32>,
}

/// The supervisor's response to a [`ControlRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlResponse {
    /// Why the request failed, if it did.
    pub error: Option<String>,
    /// State of all nodes after the request.
    pub nodes: Vec<NodeReport>,
    /// State of all brokers and workers after the request.
    pub pool_processes: Vec<PoolProcessReport>,
    pub gateway: Option<GatewayReport>,
}

impl ControlResponse {
    /// Name, state and number of restarts of every process.
    pub(crate) fn processes(&self) -> impl Iterator<Item = (&String, NodeState, u32)> {
        let nodes = self.nodes.iter().map(|node| (&node.name, node.state, node.restarts));
        let members = self.pool_processes.iter();
        let gateway = self.gateway.iter().map(|it| (&it.name, it.state, it.restarts));
        nodes
            .chain(members.map(|member| (&member.name, member.state, member.restarts)))
            .chain(gateway)
    }
}

/// A request and the channel for its response.
pub(super) type PendingControlRequest = (ControlRequest, SyncSender<ControlResponse>);

/// Opens the testnet's folder and returns a path to the control socket below `/proc/self/fd`, valid
/// while the folder stays open. The real path may exceed the 108 bytes that a Unix socket allows.
fn socket_path(dir: &NetDir) -> Result<(std::fs::File, PathBuf)> {
    let folder = std::fs::File::open(dir.path())
        .with_context(|| format!("no testnet in {}", dir.path().display()))?;
    let path = PathBuf::from(format!("/proc/self/fd/{}/{SOCKET}", folder.as_raw_fd()));
    Ok((folder, path))
}

/// Sends a request to the supervisor of a testnet and waits for the response.
///
/// # Errors
/// If no supervisor is running, or if the request failed.
pub(crate) fn send_to_supervisor(
    dir: &NetDir,
    request: &ControlRequest,
) -> Result<ControlResponse> {
    let (_folder, path) = socket_path(dir)?;
    let mut stream = UnixStream::connect(path).with_context(|| {
        format!(
            "no testnet is running in {}: `palisade testnet up` starts one",
            dir.path().display()
        )
    })?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    writeln!(stream, "{}", serde_json::to_string(request)?)?;
    let mut line = String::new();
    BufReader::new(stream.take(LINE_BYTES_MAX)).read_line(&mut line)?;
    let response: ControlResponse =
        serde_json::from_str(&line).context("the supervisor sent no response")?;
    match response.error {
        None => Ok(response),
        Some(error) => bail!(error),
    }
}

/// Returns the process ID of the supervisor of a testnet, if one is running.
///
/// # Errors
/// If the lock cannot be tested, or the locked file cannot be read.
pub(crate) fn running_pid(dir: &NetDir) -> Result<Option<u32>> {
    let Ok(file) = std::fs::File::open(dir.file(LOCK)) else {
        return Ok(None);
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(None),
        Err(std::fs::TryLockError::WouldBlock) => {
            let pid = std::fs::read_to_string(dir.file(LOCK))?;
            Ok(pid.trim().parse().ok())
        }
        Err(std::fs::TryLockError::Error(error)) => Err(error.into()),
    }
}

/// Locks the testnet for this supervisor until the returned file is dropped.
pub(super) fn acquire_lock(dir: &NetDir) -> Result<std::fs::File> {
    let path = dir.file(LOCK);
    let taken = poll(LOCK_TIMEOUT, || lock::try_lock(&path).transpose());
    let taken = taken.transpose().with_context(|| path.display().to_string())?;
    let Some(mut file) = taken else {
        let holder = std::fs::read_to_string(&path).unwrap_or_default();
        bail!("already up, pid {}: use `palisade testnet status` or `down`", holder.trim());
    };
    lock::write_holder(&mut file, &std::process::id().to_string())
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(file)
}

/// Starts a thread that accepts requests on the control socket, and returns their queue.
pub(super) fn listen(dir: &NetDir) -> Result<Receiver<PendingControlRequest>> {
    let (folder, path) = socket_path(dir)?;
    // This supervisor holds the lock, so an existing socket belongs to one that has ended.
    match std::fs::remove_file(dir.file(SOCKET)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
        _ => {}
    }
    let listener = UnixListener::bind(path)
        .with_context(|| format!("cannot create {}", dir.file(SOCKET).display()))?;
    drop(folder);
    let (sender, requests) = sync_channel(16);
    std::thread::Builder::new().name("control".into()).spawn(move || {
        for stream in listener.incoming().flatten() {
            // Clients are served one after the other, so a silent one must not block the next.
            let answered = stream
                .set_read_timeout(Some(REQUEST_TIMEOUT))
                .map_err(anyhow::Error::from)
                .and_then(|()| handle_client(stream, &sender));
            if let Err(error) = answered {
                tracing::debug!(%error, "control request failed");
            }
        }
    })?;
    Ok(requests)
}

fn handle_client(stream: UnixStream, sender: &SyncSender<PendingControlRequest>) -> Result<()> {
    let mut line = String::new();
    let mut reader = BufReader::new(stream.try_clone()?.take(LINE_BYTES_MAX));
    reader.read_line(&mut line)?;
    let (reply, response) = sync_channel(1);
    let response = match serde_json::from_str(&line) {
        Ok(request) => {
            sender.send((request, reply))?;
            response.recv()?
        }
        Err(error) => {
            ControlResponse { error: Some(error.to_string()), ..ControlResponse::default() }
        }
    };
    let mut stream = stream;
    writeln!(stream, "{}", serde_json::to_string(&response)?)?;
    Ok(())
}
