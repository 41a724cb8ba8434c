//! # net: the peer-to-peer network
//!
//! Authenticated and encrypted connections over libp2p, gossip of signed messages, and requests
//! between nodes, with limits on everything that a peer can send.
//!
//! [`start()`] returns a handle for commands, and queues of what peers have sent. This client has no
//! chain of its own. It connects to one node, and prints the events that consensus would get:
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use palisade_metrics::Registry;
//! use palisade_net::{JsonPeerStore, Metrics, NetConfig, NodeInterface, NodeKey, Role};
//!
//! # let chain = palisade_protocol::digest::ChainId::ZERO;
//! # let secret = [7; 32];
//! let mut config = NetConfig::new(chain, NodeKey::from_bytes(secret)?, Role::Client);
//! config.static_peers.push("/ip4/192.0.2.1/udp/8640/quic-v1".parse()?);
//! let node = NodeInterface::without_chain(Arc::new(JsonPeerStore::new("peers")));
//! let metrics = Metrics::new(&Registry::new())?;
//!
//! let (net, mut events) = palisade_net::start(config, node, metrics)?;
//! println!("this node is {}", net.peer_id());
//! while let Some(event) = events.consensus.blocking_recv() {
//!     println!("{event:?}");
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! One task, `event_loop`, owns the parts of the network and dispatches events to them. A message
//! passes through these modules:
//! ```text
//! from peers: swarm ─▶ handshake ─▶ swarm::gossip_filter ─▶ gossip ─▶ gossip::verify
//!               ─▶ EventQueues
//! to peers:   NetHandle ─▶ gossip::publish, requests::outbound
//! ```
//! The modules are layers: each imports only those before it, which the tidy test checks.
//! ```text
//! data:    clock, identity, wire, rate_limits, peers
//! setting: metrics, config, interface, environment
//! libp2p:  swarm, connections
//! parts:   penalties, requests, handshake, discovery, gossip
//! loop:    event_loop, start
//! ```
//! Reading order: [`NetConfig`], [`NodeInterface`], [`ConsensusEvent`] and the other events,
//! [`NetHandle`]; then `event_loop`, `gossip`, `penalties`.
//!
//! Invariants: messages in event queues are `Verified<..>` unless their documentation says
//! otherwise; the event loop never awaits; every queue and table is bounded; every topic and
//! request protocol has rate limits; gossipsub gets one validation result for each message.
//!
//! On a members' chain, a node serves only peers that it recognises: `connections::access_control`.
//!
//! Nodes find each other by exchanging signed address records: `discovery`.
//!
//! A peer *belongs* to a validator if it is the validator's node or one of its sentries; it shows
//! that with a [`PeerProof`]. The *admitted* validators are those passed to
//! [`NetHandle::set_validators`]. A *blob* is a file that nodes fetch from each other in chunks,
//! such as a model or the input of a job. An *envelope* is one signed message in its wire format.
//!
//! This crate does not validate the contents of votes, blocks and transactions; `consensus` and
//! `ledger` do.
#![forbid(unsafe_code)]

mod clock;
mod config;
mod connections;
mod discovery;
mod environment;
mod event_loop;
mod gossip;
mod handshake;
mod identity;
mod interface;
mod metrics;
mod peers;
mod penalties;
mod rate_limits;
mod requests;
mod start;
mod swarm;
mod wire;

pub use libp2p::{Multiaddr, PeerId};

pub use clock::Clock;
pub use config::{ConnectionLimits, IpGuardLimits, NetConfig, OwnPasses, TcpSecurity};
pub use connections::dns::resolve;
pub use identity::node_address::NODE_ADDRESSES_MAX;
pub use identity::node_key::{NodeKey, NodeKeyError};
pub use identity::pass::{
    INVITATION_LIFETIME_MS, PASS_LIFETIME_MS, Pass, PassIssuers, PassKey, PassRefusal,
};
pub use identity::peer_proof::{PROOF_LIFETIME_MS_MAX, PeerProof};
pub use identity::peer_record::PeerRecord;
pub use identity::role::Role;
pub use interface::event::{
    ChunkEvent, ConsensusEvent, EventQueues, EvidenceEvent, FetchFailure, InputEvent, OutputEvent,
    SnapshotEvent, TxEvent,
};
pub use interface::handle::{CommandError, NetHandle, NetworkView};
pub use interface::node_interface::{
    AdmissionPolicy, BlobAccess, Blobs, ChainAccess, GossipAdmission, NodeInterface, PeerStore,
    TxPrecheck,
};
pub use interface::peer_store::{JsonPeerStore, PEERS_FILE};
pub use metrics::Metrics;
pub use peers::address_book::KnownPeer;
pub use peers::bans::{Ban, banned_addresses};
pub use peers::peer_score::{Offence, Violation};
pub use peers::{Direction, PeerInfo, ValidatorIdentity};
pub use rate_limits::{Rate, RateLimits, RequestLimits, TopicLimits};
pub use start::{NetStartError, start};
pub use wire::messages::{
    BlobChunk, BlobRequest, CHUNK_BYTES, EncodedDecision, InputMessage, InputPush, InputWant,
    OutputRequest, PeerTip, SYNC_BLOCKS_MAX, StatementsRequest,
};
pub use wire::request_protocol::RequestProtocol;
pub use wire::topic::{PAYLOAD_BYTES_MAX, Topic};
