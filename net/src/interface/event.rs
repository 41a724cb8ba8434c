//! Events that the network delivers to the rest of the node, in one bounded queue per consumer.
//! If a message came by gossip, `peer` is the peer that forwarded it, not its author.

use libp2p::PeerId;
use palisade_protocol::digest::{BlockId, ValidatorId};
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::Height;
use palisade_protocol::vote::{Proposal, RelayedCertificate, RelayedPair, Vote};
use tokio::sync::{mpsc, oneshot};

use crate::identity::role::Role;
use crate::wire::messages::{
    BlobChunk, BlobRequest, EncodedDecision, InputMessage, OutputRequest, PeerTip,
};

/// Receivers of all queues. Events for a full or closed queue are dropped and counted.
#[derive(Debug)]
pub struct EventQueues {
    /// Votes and proposals that did not fit into this queue are requested from peers later.
    pub consensus: mpsc::Receiver<ConsensusEvent>,
    pub evidence: mpsc::Receiver<EvidenceEvent>,
    /// Transactions signed with a validator's session key.
    pub validator_tx: mpsc::Receiver<TxEvent>,
    /// Transactions signed by wallets.
    pub tx: mpsc::Receiver<TxEvent>,
    /// Chunks that this node has requested: of models, job inputs, or state snapshots.
    pub bulk: mpsc::Receiver<ChunkEvent>,
    /// Offers of state snapshots, light blocks and tiles that this node has requested.
    pub snapshot: mpsc::Receiver<SnapshotEvent>,
    /// Input messages from peers that belong to validators.
    pub validator_input: mpsc::Receiver<InputEvent>,
    /// Input messages from all other peers.
    pub input: mpsc::Receiver<InputEvent>,
    /// Requests for outputs.
    pub output: mpsc::Receiver<OutputEvent>,
}

/// A batch of input messages, none of them verified.
#[derive(Debug)]
pub struct InputEvent {
    pub peer: PeerId,
    pub messages: Vec<InputMessage>,
    /// The peer gets its response when this is dropped, so it sends no faster than the node works.
    pub handled: oneshot::Sender<()>,
}

/// A request about an output.
#[derive(Debug)]
pub struct OutputEvent {
    pub peer: PeerId,
    pub is_from_validator: bool,
    pub request: OutputRequest,
    /// Takes the encrypted response. Dropping it refuses the request.
    pub reply: oneshot::Sender<Vec<u8>>,
}

/// An event for consensus.
#[derive(Clone, Debug)]
pub enum ConsensusEvent {
    /// A vote, possibly of an earlier height.
    Vote { peer: PeerId, vote: Verified<Vote> },
    Proposal {
        peer: PeerId,
        proposal: Verified<Proposal>,
        /// The block, if it came with the proposal.
        block: Option<Vec<u8>>,
    },
    /// A certificate that a validator relays. That validator's signature is verified, but the votes
    /// inside are not.
    Certificate { peer: PeerId, certificate: Verified<RelayedCertificate> },
    /// The handshake with a peer is complete, or the validator that it belongs to has changed.
    PeerUp {
        peer: PeerId,
        role: Role,
        /// The validator that the peer has proved to belong to.
        validator: Option<ValidatorId>,
        /// The last block that the peer claims to have.
        tip: PeerTip,
    },
    /// A peer disconnected after its handshake.
    PeerDown { peer: PeerId },
    /// The last block that a peer claims to have, reported every few seconds.
    PeerStatus { peer: PeerId, tip: PeerTip },
    /// A peer sent a message of a later height than we accept. Its signature is not verified.
    PeerAhead { peer: PeerId, height: Height },
    /// Response to [`crate::NetHandle::fetch_block`], one for each request unless the queue is full.
    Block {
        peer: PeerId,
        block: BlockId,
        /// Header and body, not verified; `None` if the peer has no such block or the request failed.
        bytes: Option<Vec<u8>>,
    },
    /// Response to [`crate::NetHandle::fetch_decided_blocks`], one for each request unless the queue is
    /// full.
    DecidedBlocks {
        peer: PeerId,
        from: Height,
        /// Blocks in order, not verified; empty if the peer has none or the request failed.
        blocks: Vec<EncodedDecision>,
    },
}

/// Evidence of double signing.
#[derive(Clone, Debug)]
pub struct EvidenceEvent {
    pub peer: PeerId,
    /// Two conflicting votes or proposals of one signer. Only the signature of the pair's publisher is
    /// verified, not the two inside.
    pub pair: Verified<RelayedPair>,
}

/// A transaction received by gossip, with a verified signature.
#[derive(Clone, Debug)]
pub struct TxEvent {
    pub peer: PeerId,
    pub tx: Verified<Tx>,
}

/// Response to [`crate::NetHandle::fetch_chunk`], one for each request unless the queue is full.
#[derive(Clone, Debug)]
pub struct ChunkEvent {
    pub peer: PeerId,
    pub request: BlobRequest,
    /// The hash of the chunk is not verified.
    pub outcome: Result<BlobChunk, FetchFailure>,
}

/// Response to [`crate::NetHandle::request_snapshot`], one for each request unless the queue is full.
#[derive(Clone, Debug)]
pub struct SnapshotEvent {
    pub peer: PeerId,
    /// The number that the caller has given to the request.
    pub id: u64,
    /// An encoded [`SnapshotResponse`](palisade_protocol::snapshot::SnapshotResponse), not verified; `None` if the
    /// request failed. The receiver decodes it, because decoding would delay the event loop.
    pub response: Option<Vec<u8>>,
}

/// Why a chunk was not received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FetchFailure {
    /// The peer does not have the chunk, or does not allow this node to read it.
    #[error("the peer does not provide the chunk")]
    NotHeld,
    /// The peer may have this piece of an input, but a rate limit holds it back, or the peer has not
    /// seen the block with the seat yet.
    #[error("the chunk cannot be sent now")]
    Busy,
    /// No connection, a timeout, an interrupted stream, or more requests than the peer accepts.
    #[error("no response")]
    NoAnswer,
    #[error("malformed response")]
    Malformed,
}

/// Where a response goes for which the caller waits.
pub(crate) type AwaitedReply = oneshot::Sender<Result<Vec<u8>, FetchFailure>>;
