//! Traits through which the network calls the rest of the node: admission policy, peer store, blobs
//! and chain. The node passes their implementations to [`crate::start()`].

use std::io;
use std::ops::Range;
use std::sync::Arc;

use palisade_protocol::digest::{BlockId, Digest, JobId, ValidatorId};
use palisade_protocol::envelope::EnvelopeHeader;
use palisade_protocol::snapshot::{SnapshotRequest, SnapshotResponse};
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Height, Round};

use crate::peers::address_book::KnownPeer;
use crate::peers::bans::Ban;
use crate::wire::messages::{BlobChunk, BlobRequest, EncodedDecision, PeerTip};

/// Implementations of all interfaces that the network needs.
#[derive(Clone)]
pub struct NodeInterface {
    pub admission: Arc<dyn AdmissionPolicy>,
    pub peer_store: Arc<dyn PeerStore>,
    pub blobs: Arc<dyn Blobs>,
    pub chain: Arc<dyn ChainAccess>,
}

impl std::fmt::Debug for NodeInterface {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeInterface").finish_non_exhaustive()
    }
}

impl NodeInterface {
    /// The interfaces of a peer without a chain: it serves nothing, and drops all gossip.
    #[must_use]
    pub fn without_chain(peer_store: Arc<dyn PeerStore>) -> Self {
        let without_chain = Arc::new(WithoutChain);
        Self {
            admission: without_chain.clone(),
            peer_store,
            blobs: without_chain.clone(),
            chain: without_chain,
        }
    }
}

struct WithoutChain;

impl AdmissionPolicy for WithoutChain {
    fn admit(&self, _: &EnvelopeHeader) -> GossipAdmission {
        GossipAdmission::Ignore
    }
}

impl Blobs for WithoutChain {
    fn chunk(&self, _: BlobRequest, _: BlobAccess) -> Option<BlobChunk> {
        None
    }

    fn may_read(&self, _: BlobRequest, _: &[ValidatorId]) -> bool {
        false
    }

    fn has_hash(&self, _: &[u8], _: &Digest) -> bool {
        false
    }
}

impl ChainAccess for WithoutChain {
    fn tip(&self) -> PeerTip {
        PeerTip::default()
    }

    fn round_messages(&self, _: Height, _: Round) -> Vec<Vec<u8>> {
        Vec::new()
    }

    fn block(&self, _: &BlockId) -> Option<Vec<u8>> {
        None
    }

    fn decided_blocks(&self, _: Height, _: usize) -> Vec<EncodedDecision> {
        Vec::new()
    }

    fn snapshot_response(&self, _: &SnapshotRequest) -> SnapshotResponse {
        SnapshotResponse::default()
    }
}

/// Decides which gossip messages are worth verifying.
pub trait AdmissionPolicy: Send + Sync + 'static {
    /// Classifies a message by its header. Its signature is not verified yet. Must not block.
    fn admit(&self, header: &EnvelopeHeader) -> GossipAdmission;

    /// Classifies a wallet's transaction. Its signature is not verified yet. Must not block.
    fn precheck_tx(&self, _tx: &Tx) -> TxPrecheck {
        TxPrecheck::Payable
    }
}

/// What the newest state says about a wallet's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxPrecheck {
    /// Its account can pay the fee.
    Payable,
    /// Its account cannot pay the fee. It is never forwarded, and counts against
    /// [`RateLimits::unpayable_txs`](crate::RateLimits::unpayable_txs).
    Unpayable,
    /// Drop it without a penalty, for example because its nonce is used.
    Ignore,
}

/// What to do with a gossip message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GossipAdmission {
    /// Verify the message, deliver it to the node and forward it.
    Admit,
    /// The message is too late for consensus, but may be evidence of double signing. Verify and
    /// deliver it. Only a few such votes are forwarded, which show that their signer takes part.
    Late,
    /// The message is of a later height or round than we accept. Drop it and report that the peer
    /// may be ahead.
    FutureHeight,
    /// Drop the message without a penalty, for example because its signer is not in the validator set.
    Ignore,
    /// The message is redundant, such as an expired transaction. Drop it without a penalty.
    Duplicate,
}

/// Persistent storage of bans and known peers. Called on threads that may block.
pub trait PeerStore: Send + Sync + 'static {
    /// Loads the stored bans.
    ///
    /// # Errors
    /// If the bans cannot be read. A store that was never written returns an empty list.
    fn load_bans(&self) -> io::Result<Vec<Ban>>;
    /// Replaces the stored bans.
    ///
    /// # Errors
    /// If they cannot be written.
    fn store_bans(&self, bans: &[Ban]) -> io::Result<()>;
    /// Loads the stored address book.
    ///
    /// # Errors
    /// As [`Self::load_bans`].
    fn load_peers(&self) -> io::Result<Vec<KnownPeer>>;
    /// Replaces the stored address book.
    ///
    /// # Errors
    /// As [`Self::store_bans`].
    fn store_peers(&self, peers: &[KnownPeer]) -> io::Result<()>;
}

/// Files that peers may request, such as models and job inputs. Called on threads that may block.
pub trait Blobs: Send + Sync + 'static {
    /// Reads at most [`CHUNK_BYTES`](crate::CHUNK_BYTES) bytes of a blob from the requested offset,
    /// or a whole manifest.
    /// `None` if this node does not have the blob, or the peer has no access to it.
    fn chunk(&self, request: BlobRequest, access: BlobAccess) -> Option<BlobChunk>;
    /// Whether a peer that belongs to these validators may have this piece, if a sentry has to get it from
    /// another node. Must not block.
    fn may_read(&self, request: BlobRequest, validators: &[ValidatorId]) -> bool;
    /// Whether this node has the input of a job that it has not seen start. A validator that asks for
    /// the input is probably some blocks ahead.
    fn has_input_of_waiting_job(&self, _job: &JobId) -> bool {
        false
    }

    /// Whether these bytes are the chunk with this hash, or the manifest with this root. Must not block.
    fn has_hash(&self, bytes: &[u8], hash: &Digest) -> bool;
}

/// Who requests a blob. Any peer may read state snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlobAccess {
    /// A peer that has proved to belong to these validators, none if it is an unstaked peer.
    /// [`Blobs::may_read`] says which models and inputs it gets.
    Peer(Vec<ValidatorId>),
    /// A sentry of this validator, which has checked the rights of the peer that it relays for.
    OwnSentry,
}

/// Read access to the chain.
pub trait ChainAccess: Send + Sync + 'static {
    /// The last committed block. Must not block.
    fn tip(&self) -> PeerTip;
    /// The votes and the proposal of a round, each encoded as a `palisade_protocol::envelope::Envelope`. The
    /// proposed block is left out. Must not block.
    fn round_messages(&self, height: Height, round: Round) -> Vec<Vec<u8>>;
    /// Header and body of a block that consensus holds in memory, for the current height or the
    /// next. Older blocks come from [`Self::decided_blocks`]. Must not block.
    fn block(&self, block: &BlockId) -> Option<Vec<u8>>;
    /// At most `count_max` decided blocks in order, from this height on. May block.
    fn decided_blocks(&self, from: Height, count_max: usize) -> Vec<EncodedDecision>;
    /// Answers a node that joins by a snapshot, or that lacks tiles of the history. May block.
    fn snapshot_response(&self, request: &SnapshotRequest) -> SnapshotResponse;
    /// The encoded page that answers a [`StatementsRequest`](crate::StatementsRequest) for these blocks;
    /// `None` if this node has none of them. May block.
    fn statements(&self, _blocks: Range<u64>) -> Option<Vec<u8>> {
        None
    }
}
