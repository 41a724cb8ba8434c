//! The plan of a testnet, which tells the supervisor what to run. [`crate::setup`] writes it.
//! When `testnet up` resumes a testnet, it can change the ports, the mode and the addresses.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result};
use palisade_api::Problem;
use serde::{Deserialize, Serialize};

use crate::error;

/// Number of processes for which the timeouts of starting and stopping are chosen.
const PROCESSES_PER_TIMEOUT: usize = 16;

/// Name of the gateway's process, which no node may have.
pub(crate) const GATEWAY: &str = "gateway";

/// The content of `plan.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetPlan {
    pub name: String,
    pub chain_name: String,
    /// Chain id as 64 hexadecimal digits.
    pub chain_id: String,
    /// Second byte of all p2p addresses, see [`crate::address_slot`]. It is 0 if the addresses come
    /// from `testnet up --files-only --addr`. The nodes of such a testnet are started by other means, such as
    /// Docker Compose; `testnet up` refuses it.
    pub slot: u8,
    #[serde(default)]
    pub listeners: Listeners,
    /// How the nodes are separated from each other and from the host.
    #[serde(default)]
    pub mode: Isolation,
    /// Delays of links between nodes in different zones.
    #[serde(default)]
    pub delays: Vec<LinkDelay>,
    /// The nodes, in manifest order.
    pub nodes: Vec<PlannedNode>,
}

/// Where applications reach a testnet. Each start chooses this anew. For a port of `None`, the usual
/// port is tried first and then any free one; 0 stands for any free port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listeners {
    /// Address of the gateway and of the first node's API; loopback by default.
    pub ip: Option<Ipv4Addr>,
    pub api_port: Option<u16>,
    pub metrics_port: Option<u16>,
    pub gateway_port: Option<u16>,
    pub has_gateway: bool,
}

/// How the nodes of a testnet are separated from each other and from the host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Isolation {
    /// Each node is a process, and all nodes share the host's network.
    #[default]
    Process,
    /// Each node has a network namespace of its own, so that its links can fail. Needs root.
    Netns,
}

/// Delay of the link from one node to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkDelay {
    pub from: String,
    pub to: String,
    pub ms: u64,
}

/// One node of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedNode {
    pub name: String,
    /// Validator id, starting with `palval1`.
    pub validator: String,
    pub peer_id: String,
    /// Multiaddress of the node: `/ip4/<ip>/udp/<port>/quic-v1/p2p/<peer id>`.
    pub p2p: String,
    /// Height that the chain must reach before the node is started; `None` to start it immediately.
    pub start_at: Option<u64>,
    /// Byzantine profile and the first height at which the node uses it.
    pub byzantine: Option<(String, u64)>,
    /// The broker and workers of the node; `None` if it runs models itself.
    pub pool: Option<PlannedPool>,
}

/// The processes that run a node's models. They start with the testnet, whatever the node's `start_at`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedPool {
    /// Name of the broker's process.
    pub broker: String,
    /// Names of the workers' processes, which are also the names in their certificates.
    pub workers: Vec<String>,
    /// Sandbox layers that the workers may lack.
    pub allow_degraded: Vec<String>,
}

impl PlannedPool {
    /// A pool with this many workers, whose processes are named after the node.
    pub(crate) fn of(node: &str, workers: u8) -> Self {
        Self {
            broker: format!("{node}-broker"),
            workers: (1..=workers).map(|number| format!("{node}-worker-{number}")).collect(),
            allow_degraded: Vec::new(),
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.broker).chain(&self.workers)
    }
}

impl NetPlan {
    /// The node with this name.
    #[must_use]
    pub fn node(&self, name: &str) -> Option<&PlannedNode> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// The names of all nodes.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    /// The names of all nodes, then those of their brokers and workers, and of the gateway.
    pub(crate) fn process_names(&self) -> Vec<String> {
        let pools = self.nodes.iter().filter_map(|node| node.pool.as_ref());
        let gateway = self.listeners.has_gateway.then(|| GATEWAY.to_owned());
        self.names()
            .into_iter()
            .chain(pools.flat_map(PlannedPool::names).cloned())
            .chain(gateway)
            .collect()
    }

    /// Checks that a node, broker or worker has this name.
    pub(crate) fn check_process_name(&self, name: &str) -> Result<(), Problem> {
        let names = self.process_names();
        if names.iter().any(|known| known == name) {
            return Ok(());
        }
        let hint = format!("choose from {}", names.join(", "));
        Err(error::not_found(format!("no node, broker or worker `{name}`"), hint))
    }

    /// Extends a timeout for a testnet with many processes, because they share one machine.
    pub(crate) fn scaled(&self, timeout: Duration) -> Duration {
        let factor = self.process_names().len().div_ceil(PROCESSES_PER_TIMEOUT);
        timeout.saturating_mul(u32::try_from(factor).unwrap_or(u32::MAX))
    }
}

impl PlannedNode {
    /// The UDP address on which the node listens for its peers.
    ///
    /// # Errors
    /// If [`Self::p2p`] does not start with an IP address and a port.
    pub(crate) fn p2p_socket(&self) -> Result<SocketAddr> {
        // Protocol names and their values alternate in a multiaddress.
        let mut values = self.p2p.split('/').skip(2).step_by(2);
        let ip = values.next();
        let port = values.next();
        let socket = ip.zip(port).map(|(ip, port)| format!("{ip}:{port}"));
        let parsed = socket.and_then(|text| text.parse().ok());
        parsed.with_context(|| format!("{}: {:?} has no UDP address", self.name, self.p2p))
    }
}
