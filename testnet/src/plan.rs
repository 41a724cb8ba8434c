//! The plan of a testnet, which tells the supervisor what to run. [`crate::setup`] writes it.
//! When `testnet up` resumes a testnet, it can change the ports, the mode and the addresses.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// The content of `plan.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub name: String,
    pub chain_name: String,
    /// Chain id as 64 hexadecimal digits.
    pub chain_id: String,
    /// Second byte of all p2p addresses, see [`crate::address_slot`]. It is 0 if the addresses come
    /// from `testnet init --addr`. The nodes of such a testnet are started by other means, such as
    /// Docker Compose; `testnet up` refuses it.
    pub slot: u8,
    /// Required API port of the first node. If `None`, 8645 is tried first, then any free port.
    pub api_port: Option<u16>,
    /// Required metrics port of the first node. If `None`, 9464 is tried first, then any free port.
    pub metrics_port: Option<u16>,
    /// How the nodes are separated from each other and from the host.
    #[serde(default)]
    pub mode: Isolation,
    /// Delays of links between nodes in different zones.
    #[serde(default)]
    pub delays: Vec<LinkDelay>,
    /// The nodes, in manifest order.
    pub nodes: Vec<PlannedNode>,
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
}

impl Plan {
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
}

impl PlannedNode {
    /// The UDP address on which the node listens for its peers.
    ///
    /// # Errors
    /// If [`Self::p2p`] does not start with an IP address and a port.
    pub(crate) fn p2p_socket(&self) -> Result<SocketAddr> {
        // Protocol names and their values alternate in a multiaddress.
        let mut values = self.p2p.split('/').skip(2).step_by(2);
        let (ip, port) = (values.next(), values.next());
        let socket = ip.zip(port).map(|(ip, port)| format!("{ip}:{port}"));
        let parsed = socket.and_then(|text| text.parse().ok());
        parsed.with_context(|| format!("{}: {:?} has no UDP address", self.name, self.p2p))
    }
}
