//! Main loop of the supervisor: starts and watches the nodes, and responds to requests.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use palisade_clock::Deadline;
use palisade_fs::Access;
use palisade_node::port_holder::PortProtocol;

use super::control::{
    ControlRequest, ControlResponse, LOCK, PendingControlRequest, PoolProcessReport, PoolRole,
    acquire_lock, listen,
};
use super::gateway::GatewayProcess;
use super::links::Links;
use super::node::{NodeProcess, STOP_TIMEOUT, due_nodes};
use super::pool::PoolProcess;
use super::process::{NodeState, SupervisedProcess, stop};
use super::{node_failure, relay};
use crate::address_slot::AddressSlot;
use crate::error;
use crate::files::{Endpoint, Endpoints, NetDir};
use crate::net::{self, Net};
use crate::plan::{GATEWAY, Isolation, NetPlan};
use crate::relocation::update_addresses;
use crate::view::LiveView;

pub(crate) const API_PORT: u16 = 8645;
pub(crate) const GATEWAY_PORT: u16 = 8650;
const METRICS_PORT: u16 = 9464;
/// Interval between two checks for ended processes.
const WATCH_INTERVAL: Duration = Duration::from_millis(50);
/// Time within which every started node must have a first block and its workers.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a testnet until a request or signal stops it: `palisade __supervise DIR [--tied PID]`.
/// `tied_to` is the ID of the parent process, if the supervisor must be killed when that process ends.
///
/// # Errors
/// If the testnet is running already, or cannot be started.
pub fn supervise(dir: &NetDir, tied_to: Option<u32>) -> Result<()> {
    if let Some(parent) = tied_to {
        palisade_node::run::exit_with_parent(parent)?;
    }
    let lock = acquire_lock(dir)?;
    let folder = std::path::absolute(dir.path())?;
    let lock_inode = lock.metadata()?.ino();
    let plan: NetPlan =
        dir.read("plan.json")?.context("no plan.json: `palisade testnet up` creates it")?;
    let mut net = Net { dir: dir.clone(), plan };
    let _slot = AddressSlot::acquire(net.plan.slot, dir).or_else(|_| update_addresses(&mut net))?;
    let plan = net.plan;
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [signal_hook::consts::SIGTERM, signal_hook::consts::SIGINT] {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    let requests = listen(dir)?;
    // The relay has a socket for each ordered pair of nodes. From about 30 nodes on, that exceeds the
    // usual soft limit of 1024 files.
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max)?;
    let mut nodes = open_sockets(&plan)?;
    let links = match plan.mode {
        Isolation::Process => None,
        Isolation::Netns => Some(isolate(&plan, &mut nodes)?),
    };
    let gateway =
        plan.listeners.has_gateway.then(|| open_gateway(dir, &plan, &nodes)).transpose()?;
    let mut net = SupervisedNet {
        dir: dir.clone(),
        folder,
        lock_inode,
        gateway,
        nodes,
        links,
        plan,
        ready: false,
    };
    let result = net.run(&requests, &stop);
    if net.is_folder_gone() {
        // An orderly stop would write files, perhaps into a new testnet at the same path.
        return net.processes_mut().try_for_each(SupervisedProcess::kill);
    }
    let ended = net.stop();
    dir.remove("endpoints.json");
    dir.remove("supervisor.sock");
    result.and(ended)
}

/// Gives each node a network namespace of its own, and links to the others. The API and metrics
/// sockets are open already, so they stay in the host's network.
fn isolate(plan: &NetPlan, nodes: &mut [NodeProcess]) -> Result<Links> {
    let links = Links::new(plan.names(), &plan.delays);
    let namespaces = relay::connect(plan, &links)?;
    for (node, namespace) in nodes.iter_mut().zip(namespaces) {
        node.namespace = Some(namespace);
    }
    Ok(links)
}

struct SupervisedNet {
    dir: NetDir,
    /// The absolute path of `dir` at the start.
    folder: PathBuf,
    /// The lock file stays open, so no new file can get its inode.
    lock_inode: u64,
    plan: NetPlan,
    nodes: Vec<NodeProcess>,
    gateway: Option<GatewayProcess>,
    /// Links on which faults can be injected; `None` if the nodes use the host's network.
    links: Option<Links>,
    /// Whether every started node has had its first block and its workers, and `endpoints.json` is written.
    ready: bool,
}

impl SupervisedNet {
    fn run(&mut self, requests: &Receiver<PendingControlRequest>, stop: &AtomicBool) -> Result<()> {
        for node in &mut self.nodes {
            node.start_pool(&self.dir)?;
            if node.plan.start_at.is_none() {
                node.start(&self.dir)?;
            }
        }
        let deadline = Deadline::after(self.plan.scaled(READY_TIMEOUT));
        while !stop.load(Ordering::Relaxed) && !self.is_folder_gone() {
            match requests.recv_timeout(WATCH_INTERVAL) {
                Ok((ControlRequest::Down, reply)) => {
                    let result = self.stop();
                    // The client may have disconnected, which changes nothing.
                    drop(reply.send(self.response(result)));
                    return Ok(());
                }
                Ok((request, reply)) => {
                    // `Status` injects nothing. Every response has the state of all nodes.
                    let result = self.inject_faults(&request);
                    drop(reply.send(self.response(result)));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => bail!("the control thread ended"),
            }
            self.check_processes()?;
            if !self.ready {
                self.publish_when_ready(&deadline)?;
            }
        }
        Ok(())
    }

    fn is_folder_gone(&self) -> bool {
        match self.folder.join(LOCK).metadata() {
            Ok(lock) => lock.ino() != self.lock_inode,
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        }
    }

    fn processes_mut(&mut self) -> impl Iterator<Item = &mut SupervisedProcess> {
        let gateway = self.gateway.iter_mut().map(|gateway| &mut gateway.process);
        self.nodes.iter_mut().flat_map(NodeProcess::processes_mut).chain(gateway)
    }

    fn response(&self, result: Result<()>) -> ControlResponse {
        ControlResponse {
            error: result.err().map(|error| error::describe(&error)),
            gateway: self.gateway.as_ref().map(GatewayProcess::report),
            nodes: self.nodes.iter().map(NodeProcess::report).collect(),
            pool_processes: self.pool_processes(),
        }
    }

    fn pool_processes(&self) -> Vec<PoolProcessReport> {
        self.nodes.iter().flat_map(|node| &node.pool).map(PoolProcess::report).collect()
    }

    /// Reaps ended processes, applies byzantine profiles, and starts the waiting nodes whose
    /// `start_at` the testnet has reached.
    fn check_processes(&mut self) -> Result<()> {
        for process in self.processes_mut() {
            if process.reap()? {
                tracing::info!(node = %process.name, state = ?process.state(), "node_ended");
            }
        }
        for node in &mut self.nodes {
            if node.state() == NodeState::Running {
                node.apply_profile(&self.dir);
            }
        }
        let mut states = self.nodes.iter().map(NodeProcess::state);
        if !self.ready || !states.any(|state| state == NodeState::Waiting) {
            return Ok(());
        }
        // Read the height from a node without `start_at`, because a late node may still be syncing.
        let mut nodes = self.nodes.iter();
        let first = nodes.find(|n| n.state() == NodeState::Running && n.plan.start_at.is_none());
        let height = first.and_then(height_of);
        for node in due_nodes(&mut self.nodes, height) {
            node.start(&self.dir)?;
        }
        Ok(())
    }

    /// Writes `endpoints.json` once the testnet can run jobs.
    fn publish_when_ready(&mut self, deadline: &Deadline) -> Result<()> {
        let ended = self.processes_mut().find(|process| process.state().has_ended());
        if let Some((name, exit_code)) = ended.map(|it| (it.name.clone(), it.exit_code())) {
            return Err(node_failure::startup_failure(&self.dir, &name, exit_code).into());
        }
        let seconds = self.plan.scaled(READY_TIMEOUT).as_secs();
        let mut started = self.nodes.iter().filter(|node| node.state() != NodeState::Waiting);
        let problem = if started.clone().any(|node| height_of(node) < Some(1)) {
            node_failure::no_first_block(&self.dir, seconds)
        } else if let Some(node) = started.find(|node| !self.has_its_workers(node)) {
            node_failure::missing_workers(&node.plan.name, seconds)
        } else if let Some(gateway) = &mut self.gateway
            && !gateway.start_and_probe(&self.dir)?
        {
            let detail = format!("the gateway did not answer within {seconds} s");
            error::unavailable(detail, "`palisade testnet logs gateway` shows its log")
        } else {
            self.ready = true;
            return self.write_endpoints();
        };
        if deadline.passed() { Err(problem.into()) } else { Ok(()) }
    }

    /// Whether all workers that were started for a node have joined its pool.
    fn has_its_workers(&self, node: &NodeProcess) -> bool {
        let workers = node.pool.iter().filter(|member| member.role == PoolRole::Worker);
        let count = workers.filter(|worker| worker.process.is_alive()).count();
        count == 0
            || LiveView::new(&self.dir, &self.plan, vec![node.report()], &[])
                .has_workers(&node.plan.name, count as u64)
    }

    fn write_endpoints(&self) -> Result<()> {
        let path = self.dir.file("endpoints.json");
        // The file has the gateway's token.
        let access = if self.gateway.is_some() { Access::Private } else { Access::Shared };
        palisade_fs::replace_unsynced(&path, &serde_json::to_vec_pretty(&self.endpoints())?, access)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    fn endpoints(&self) -> Endpoints {
        let endpoint = |node: &NodeProcess| Endpoint {
            name: node.plan.name.clone(),
            pid: node.report().pid,
            running: node.state() == NodeState::Running,
            validator: node.plan.validator.clone(),
            peer_id: node.plan.peer_id.clone(),
            api: node.api_url(),
            metrics: node.metrics_url(),
            p2p: node.plan.p2p.clone(),
            byzantine: node.plan.byzantine.as_ref().map(|(profile, _)| profile.clone()),
        };
        Endpoints {
            schema: "palisade.endpoints/1".into(),
            name: self.plan.name.clone(),
            chain_name: self.plan.chain_name.clone(),
            chain_id: self.plan.chain_id.clone(),
            supervisor_pid: std::process::id(),
            api: self.nodes.first().map(NodeProcess::api_url).unwrap_or_default(),
            folder: self.folder.display().to_string(),
            gateway: self.gateway.as_ref().map(GatewayProcess::report),
            nodes: self.nodes.iter().map(endpoint).collect(),
            pool_processes: self.pool_processes(),
        }
    }

    fn inject_faults(&mut self, request: &ControlRequest) -> Result<()> {
        if let ControlRequest::Links { fault, nodes } = request {
            let links = self.links.as_ref().context("link faults need `--netns`")?;
            links.inject(*fault, nodes);
            return Ok(());
        }
        let ControlRequest::Fault { kind, nodes } = request else {
            return Ok(());
        };
        nodes.iter().try_for_each(|name| self.plan.check_process_name(name))?;
        for node in &mut self.nodes {
            nodes.iter().try_for_each(|name| node.inject(*kind, name, &self.dir))?;
        }
        if let Some(gateway) = &mut self.gateway
            && nodes.iter().any(|name| name == GATEWAY)
        {
            gateway.inject(*kind, &self.dir)?;
        }
        if self.ready {
            // The file contains the process IDs, which the fault may have changed.
            self.write_endpoints()?;
        }
        Ok(())
    }

    fn stop(&mut self) -> Result<()> {
        let timeout = self.plan.scaled(STOP_TIMEOUT);
        // Workers go first, because they need broker and node to deliver their results and sign off.
        let members = self.nodes.iter_mut().flat_map(|node| &mut node.pool);
        let workers = members.filter(|member| member.role == PoolRole::Worker);
        stop(&mut workers.map(|worker| &mut worker.process).collect::<Vec<_>>(), timeout)?;
        stop(&mut self.processes_mut().collect::<Vec<_>>(), timeout)
    }
}

/// The height of a node; `None` if it does not answer.
fn height_of(node: &NodeProcess) -> Option<u64> {
    net::height(&net::connect(&node.api_url()).ok()?).ok()
}

/// Opens the API and metrics sockets of all nodes before any node starts, so that no other process
/// can take a port in between.
fn open_sockets(plan: &NetPlan) -> Result<Vec<NodeProcess>> {
    let mut nodes = Vec::new();
    for (index, node) in plan.nodes.iter().cloned().enumerate() {
        // Only the first node gets well-known ports. For port 0, the kernel picks a free port.
        let (api, metrics) = if index == 0 {
            (
                bind_preferred("--api-port", plan.listeners.ip, plan.listeners.api_port, API_PORT)?,
                bind_preferred("--metrics-port", None, plan.listeners.metrics_port, METRICS_PORT)?,
            )
        } else {
            (bind(None, 0)?, bind(None, 0)?)
        };
        nodes.push(NodeProcess::new(node, api, metrics)?);
    }
    Ok(nodes)
}

fn open_gateway(dir: &NetDir, plan: &NetPlan, nodes: &[NodeProcess]) -> Result<GatewayProcess> {
    let listeners = plan.listeners;
    let socket =
        bind_preferred("--gateway-port", listeners.ip, listeners.gateway_port, GATEWAY_PORT)?;
    let started = nodes.iter().filter(|node| node.plan.start_at.is_none());
    GatewayProcess::new(dir, socket, started.map(NodeProcess::api_url).collect())
}

fn bind(ip: Option<Ipv4Addr>, port: u16) -> std::io::Result<TcpListener> {
    TcpListener::bind((ip.unwrap_or(Ipv4Addr::LOCALHOST), port))
}

/// Binds the `requested` port; an error names the command line `flag` that set it. Without a
/// requested port, binds `default_port` or, if that is taken, any free port.
fn bind_preferred(
    flag: &str,
    ip: Option<Ipv4Addr>,
    requested: Option<u16>,
    default_port: u16,
) -> Result<TcpListener> {
    match requested {
        Some(port) => bind(ip, port).map_err(|error| {
            let detail = match error.kind() {
                ErrorKind::AddrInUse => {
                    palisade_node::port_holder::describe_taken(PortProtocol::Tcp, port)
                }
                _ => format!("port {port}: {error}"),
            };
            let hint = format!("stop the process that uses it, or choose another {flag}");
            error::unavailable(detail, hint).into()
        }),
        None => Ok(bind(ip, default_port).or_else(|_| bind(ip, 0))?),
    }
}
