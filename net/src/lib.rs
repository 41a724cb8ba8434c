//! # net: the peer-to-peer network
//!
//! Authenticated and encrypted connections over libp2p, gossip of signed messages, and requests
//! between nodes, with limits on everything that a peer can send.
//!
//! A message passes through these modules, most of which are in `event_loop`:
//! ```text
//! from peers: ip_guard, connection_limits ─▶ handshake ─▶ gossip::filter ─▶ gossip_validation
//!               ─▶ verify ─▶ EventQueues
//! to peers:   NetHandle ─▶ commands ─▶ publish (gossip), outbound_requests
//! ```
//! Reading order: [`Config`], [`NodeInterface`], [`ConsensusEvent`] and the other events,
//! [`NetHandle`]; then `event_loop`, `event_loop::gossip_validation`, `verify`, `peer_score`,
//! `bans`.
//!
//! Invariants: messages in event queues are `Verified<..>` unless their documentation says
//! otherwise; the event loop never awaits; every queue and table is bounded; every topic and
//! request protocol has rate limits; gossipsub gets one validation result for each message.
//!
//! Nodes find each other by exchanging signed address records: `event_loop::discovery`,
//! `address_book` and `dial_targets`.
//!
//! A peer *belongs* to a validator if it is the validator's node or one of its sentries; it shows
//! that with a [`PeerProof`]. The *admitted* validators are those passed to
//! [`NetHandle::set_validators`]. A *blob* is a file that nodes fetch from each other in chunks,
//! such as a model or the input of a job. An *envelope* is one signed message in its wire format.
//!
//! This crate does not validate the contents of votes, blocks and transactions; `consensus` and
//! `ledger` do.
#![forbid(unsafe_code)]

mod abortable_upgrade;
mod address_book;
mod bans;
mod behaviour;
mod clock;
mod config;
mod connection_limits;
mod dial_targets;
mod dns;
mod event;
mod event_loop;
mod event_queues;
mod frame;
mod gossip;
mod handle;
mod ip_guard;
mod messages;
mod metrics;
mod node_address;
mod node_interface;
mod node_key;
mod peer_proof;
mod peer_record;
mod peer_score;
mod peer_store;
mod peers;
mod rate_limits;
mod request_protocol;
mod role;
mod start;
mod topic;
mod transport;
mod verify;
mod wire;

pub use libp2p::{Multiaddr, PeerId};

pub use address_book::KnownPeer;
pub use bans::{Ban, banned_addresses};
pub use clock::Clock;
pub use config::{Config, NoisePrologue, TcpSecurity};
pub use connection_limits::ConnectionLimits;
pub use event::{
    ChunkEvent, ConsensusEvent, EventQueues, EvidenceEvent, FetchFailure, SnapshotEvent, TxEvent,
};
pub use gossip::PAYLOAD_BYTES_MAX;
pub use handle::{CommandError, NetHandle, NetworkView};
pub use ip_guard::IpGuardLimits;
pub use messages::{BlobRequest, CHUNK_BYTES, Chunk, DecidedBlock, SYNC_BLOCKS_MAX, Tip};
pub use metrics::Metrics;
pub use node_address::NODE_ADDRESSES_MAX;
pub use node_interface::{
    Admission, AdmissionPolicy, BlobAccess, Blobs, Chain, NodeInterface, PeerStore,
};
pub use node_key::{NodeKey, NodeKeyError};
pub use peer_proof::{PROOF_LIFETIME_MS_MAX, PeerProof, PeerProofError};
pub use peer_record::PeerRecord;
pub use peer_score::Offence;
pub use peer_store::JsonPeerStore;
pub use peers::{Direction, PeerInfo, ValidatorIdentity};
pub use rate_limits::{Rate, RateLimits, RequestLimits, TopicLimits};
pub use request_protocol::RequestProtocol;
pub use role::Role;
pub use start::{StartError, start};
pub use topic::Topic;
