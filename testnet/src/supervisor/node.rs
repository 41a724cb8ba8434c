//! The processes of one node of the plan: the node itself, and its broker and workers if it has a pool.

use std::iter::once;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use command_fds::{CommandFdExt, FdMapping};

use super::control::{NodeReport, ProcessFault};
use super::pool::PoolProcess;
use super::process::{NodeState, SupervisedProcess};
use crate::files::NetDir;
use crate::net_namespace::NetNamespace;
use crate::plan::PlannedNode;

/// Time after SIGTERM until a process is killed.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_millis(1500);

/// A node's process, its pool and its listening sockets. The supervisor keeps the sockets open, so
/// that the node has the same addresses after a restart.
pub(super) struct NodeProcess {
    pub plan: PlannedNode,
    /// Network namespace in which the node and its pool run; `None` for the supervisor's own.
    pub namespace: Option<NetNamespace>,
    pub pool: Vec<PoolProcess>,
    process: SupervisedProcess,
    api: TcpListener,
    metrics: TcpListener,
    /// Whether the process still has to be switched to the planned byzantine profile.
    profile_pending: bool,
}

impl NodeProcess {
    pub(super) fn new(plan: PlannedNode, api: TcpListener, metrics: TcpListener) -> Result<Self> {
        Ok(Self {
            pool: PoolProcess::all_of(&plan)?,
            process: SupervisedProcess::waiting(plan.name.clone()),
            plan,
            namespace: None,
            api,
            metrics,
            profile_pending: false,
        })
    }

    /// Starts the broker, and the workers that have not been revoked.
    pub(super) fn start_pool(&mut self, dir: &NetDir) -> Result<()> {
        let mut members = self.pool.iter_mut().filter(|member| !member.is_revoked(dir));
        members.try_for_each(|member| member.start(dir, self.namespace.as_ref()))
    }

    /// Starts the node. It inherits the API and metrics sockets as file descriptors 3 and 4, as
    /// in systemd's socket activation, but without `LISTEN_PID`: the process ID is not known yet.
    /// The node accepts the sockets if that variable is unset.
    pub(super) fn start(&mut self, dir: &NetDir) -> Result<()> {
        let home = dir.home(&self.plan.name);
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
            .fd_mappings(vec![socket_mapping(&self.api, 3)?, socket_mapping(&self.metrics, 4)?])?;
        self.process.spawn(command, dir, self.namespace.as_ref())?;
        self.profile_pending = self.plan.byzantine.is_some();
        Ok(())
    }

    /// Switches a new process to the planned byzantine profile. The supervisor repeats the call
    /// until the admin socket answers; until then the node is honest. A profile that was set with
    /// `testnet fault byzantine` is not in the plan, so it is lost at a restart.
    pub(super) fn apply_profile(&mut self, dir: &NetDir) {
        let Some((profile, height)) = self.plan.byzantine.as_ref().filter(|_| self.profile_pending)
        else {
            return;
        };
        let home = dir.home(&self.plan.name);
        self.profile_pending = crate::admin::set_byzantine(&home, Some(profile), *height).is_err();
    }

    /// Injects a fault into the process `name`, if that is this node or a member of its pool.
    pub(super) fn inject(&mut self, fault: ProcessFault, name: &str, dir: &NetDir) -> Result<()> {
        let Some(process) = self.processes_mut().find(|process| process.name == name) else {
            return Ok(());
        };
        if !process.inject(fault)? {
            return Ok(());
        }
        match self.pool.iter_mut().find(|member| member.process.name == name) {
            Some(member) => member.start(dir, self.namespace.as_ref()),
            None => self.start(dir),
        }
    }

    /// The process of the node, then those of its pool.
    pub(super) fn processes_mut(&mut self) -> impl Iterator<Item = &mut SupervisedProcess> {
        once(&mut self.process).chain(self.pool.iter_mut().map(|member| &mut member.process))
    }

    pub(super) const fn state(&self) -> NodeState {
        self.process.state()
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
            pid: self.process.pid(),
            state: self.state(),
            restarts: self.process.restarts,
            exit_code: self.process.exit_code(),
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
        node.state() == NodeState::Waiting && start_at.is_some() && height >= start_at
    })
}

fn url(socket: &TcpListener, path: &str) -> String {
    socket.local_addr().map_or_else(|_| String::new(), |address| local_url(address) + path)
}

/// The URL at which programs on this host reach a listener.
pub(super) fn local_url(mut address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    format!("http://{address}")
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
            pool: None,
        };
        let socket = || TcpListener::bind("127.0.0.1:0").unwrap();
        NodeProcess::new(plan, socket(), socket()).unwrap()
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
