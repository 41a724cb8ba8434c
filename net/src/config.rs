//! Configuration of the peer-to-peer network: this node's identity and role, its addresses and
//! peers, and its limits.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use palisade_protocol::digest::ChainId;
use tokio::sync::watch;

use crate::clock::Clock;
use crate::identity::node_key::NodeKey;
use crate::identity::pass::{Pass, PassIssuers};
use crate::identity::peer_proof::PeerProof;
use crate::identity::role::Role;
use crate::rate_limits::{Rate, RateLimits};

/// 800 Mbit/s, which a gigabit link can carry.
const DEFAULT_UPLINK_BYTES_PER_SECOND: u32 = 100_000_000;
/// See [`NetConfig::silence_window`].
const DEFAULT_SILENCE_WINDOW: Duration = Duration::from_secs(5);

/// Settings of the network, passed to [`crate::start()`].
#[derive(Clone, Debug)]
pub struct NetConfig {
    /// Peers of other chains are refused.
    pub chain: ChainId,
    /// Authenticates this node; its public key determines the peer id.
    pub node_key: NodeKey,
    /// The role that this node claims in the handshake.
    pub role: Role,
    /// Proof that this node belongs to a validator; renewed by [`crate::NetHandle::set_proofs`].
    pub proof: Option<PeerProof>,
    /// On a members' chain: the keys whose passes this node accepts, until
    /// [`crate::NetHandle::set_pass_issuers`] replaces them. With `None`, it serves every peer.
    pub pass_issuers: Option<PassIssuers>,
    /// Renewed by [`crate::NetHandle::set_passes`].
    pub passes: OwnPasses,
    /// For a validator that is not public: its sentries. If there are any, the node connects only
    /// to them. Their addresses must be in `static_peers`.
    pub sentries: HashSet<PeerId>,
    /// Proofs that the sentries belong to this validator. The validator sends each sentry its proof
    /// in the handshake.
    pub sentry_proofs: Vec<PeerProof>,
    /// For a sentry: the validators behind it. Like static peers, they are exempt from the
    /// connection limits. No other peer may learn of them.
    pub private_peers: HashSet<PeerId>,
    /// Agent string of the handshake: printable ASCII, at most 64 bytes.
    pub agent: String,
    /// Listen addresses: `/ip4/…/tcp/…` and `/ip4/…/udp/…/quic-v1`.
    pub listen: Vec<Multiaddr>,
    /// Peers to stay connected to. With a `/p2p/…` suffix their identity is checked. DNS names are resolved
    /// for each dial.
    pub static_peers: Vec<Multiaddr>,
    /// Lists that replace `static_peers` while the network runs. A channel, unlike a command, also reaches
    /// the network with which a node fetches its first snapshot.
    pub static_peer_updates: Option<watch::Receiver<Vec<Multiaddr>>>,
    /// Addresses to announce to peers, at most four. For a DNS name, they get its current IP addresses. By default
    /// those of `listen` that peers can reach. Clients and validators behind sentries announce none.
    pub announce: Option<Vec<Multiaddr>>,
    /// Whether to announce private addresses, and to dial those that peers have announced.
    pub allow_private: bool,
    pub tcp_security: TcpSecurity,
    pub limits: RateLimits,
    pub connections: ConnectionLimits,
    /// Limits per IP address, enforced when a connection arrives.
    pub ip_guard: IpGuardLimits,
    /// IP addresses that are exempt from the per-address limits of `ip_guard` and from IP bans.
    pub ip_exempt: HashSet<IpAddr>,
    /// Upload capacity of this host. Validators get at most 60 % of it for files, and unstaked peers 20 %.
    pub uplink_bytes_per_second: u32,
    /// DNS server to ask instead of those of the system.
    pub name_server: Option<SocketAddr>,
    /// Interval of the check for silent validators. A validator is redialled if it sends no gossip
    /// for three intervals while other validators do.
    pub silence_window: Duration,
    /// Time without a new block after which this node replaces the peers that it has chosen, except
    /// those of validators. `None` keeps them.
    pub stall_limit: Option<Duration>,
    pub clock: Clock,
}

/// The passes that a node has signed. It shows one from each of its keys, because a node that is behind
/// cannot know which of them the chain accepts now.
#[derive(Clone, Debug, Default)]
pub struct OwnPasses {
    pub own: Vec<Pass>,
    /// Each sentry gets its passes in the handshake.
    pub of_sentries: HashMap<PeerId, Vec<Pass>>,
}

/// Security of TCP connections; QUIC always has its own TLS 1.3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TcpSecurity {
    /// Noise preferred, TLS 1.3 accepted.
    NoiseThenTls,
    /// Only Noise is offered and accepted.
    Noise,
    /// Only TLS 1.3 is offered and accepted.
    Tls,
}

impl NetConfig {
    /// Default settings, without listen addresses and static peers.
    #[must_use]
    pub fn new(chain: ChainId, node_key: NodeKey, role: Role) -> Self {
        Self {
            chain,
            node_key,
            role,
            proof: None,
            pass_issuers: None,
            passes: OwnPasses::default(),
            sentries: HashSet::new(),
            sentry_proofs: Vec::new(),
            private_peers: HashSet::new(),
            agent: "palisade".to_owned(),
            listen: Vec::new(),
            static_peers: Vec::new(),
            static_peer_updates: None,
            announce: None,
            allow_private: false,
            tcp_security: TcpSecurity::NoiseThenTls,
            limits: RateLimits::default(),
            connections: ConnectionLimits::default(),
            ip_guard: IpGuardLimits::default(),
            ip_exempt: HashSet::new(),
            uplink_bytes_per_second: DEFAULT_UPLINK_BYTES_PER_SECOND,
            name_server: None,
            silence_window: DEFAULT_SILENCE_WINDOW,
            stall_limit: None,
            clock: Clock::system(),
        }
    }

    /// Whether peers need a pass.
    pub(crate) const fn requires_passes(&self) -> bool {
        self.pass_issuers.is_some()
    }

    /// Whether this node keeps connections to the nodes of validators ([`crate::peers::dial_targets`]).
    pub(crate) fn dials_validators(&self) -> bool {
        matches!(self.role, Role::Validator | Role::Sentry) && self.sentries.is_empty()
    }
}

/// Limits on inbound connections from an address (/32, IPv6 /64) and its subnet (/24, IPv6 /48).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpGuardLimits {
    /// At this limit, a new connection aborts the oldest pending handshake of its address. At any
    /// other limit, the new connection is refused.
    pub pending_per_address: u32,
    pub established_per_address: u32,
    pub handshakes_per_address: Rate,
    pub established_per_subnet: u32,
    pub handshakes_per_subnet: Rate,
}

impl Default for IpGuardLimits {
    fn default() -> Self {
        Self {
            pending_per_address: 2,
            established_per_address: 4,
            handshakes_per_address: Rate { count: 1, per: Duration::from_secs(2), burst: 10 },
            established_per_subnet: 8,
            handshakes_per_subnet: Rate::per_second(64, 128),
        }
    }
}

/// Maximum numbers of inbound connections. Validators and configured peers are *protected*: their
/// connections count only until they are authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// Inbound, not yet authenticated. A quarter is reserved for the addresses of protected peers.
    /// As many again may be authenticated and wait for their `Hello`, and as many may be refused.
    pub pending_in: u32,
    /// Inbound, of peers that have sent their `Hello`.
    pub established_in: u32,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self { pending_in: 32, established_in: 64 }
    }
}
