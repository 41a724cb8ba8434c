//! Outputs of [`crate::Machine::step`]: the I/O that the machine asks its driver (the consensus
//! actor or the simulator) to perform. The driver answers some effects with a [`crate::Input`].

use std::sync::Arc;
use std::time::Duration;

use palisade_protocol::digest::BlockId;
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::signing::{SignMark, SignPoint, SignRefused, Signable};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Certificate, CommitCertificate, Proposal, Vote};
use thiserror::Error;

use crate::input::Peer;
use crate::timers::TimerId;
use crate::wal::ConsensusRecord;

/// Sequence number of a write-ahead log batch. The first batch after each start is 1; 0 stands for
/// no batch and always counts as durable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct WalSeq(pub u64);

/// A message to broadcast.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OutgoingMessage {
    Vote(Signed<Vote>),
    /// A proposal, with its block if that is inlined.
    Proposal(Signed<Proposal>, Option<Arc<[u8]>>),
    /// A polka or round certificate. The driver signs it to show which validator relays it. It uses
    /// the session key, the validator's key for messages other than votes and proposals.
    Certificate(Certificate),
}

/// Whether a message was broadcast before. Gossip would drop a repeated message as a duplicate, so
/// the consensus actor instead exchanges the votes of its round directly with peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BroadcastKind {
    First,
    /// Sent again, because the height makes no progress.
    Again,
}

/// An action for the driver to perform.
///
/// The driver performs effects in order and does not wait for the disk: an effect that depends on a
/// log batch is emitted only after [`crate::Input::Durable`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Request a block from a peer; it arrives as [`crate::Input::Block`].
    FetchBlock {
        id: BlockId,
        /// A peer that is likely to have the block.
        peer: Peer,
    },
    /// Build a block and answer with `Built` before the round ends.
    Build { height: Height, round: Round },
    /// Validate a block and answer with `Verdict`.
    Validate {
        height: Height,
        id: BlockId,
        /// Canonical bytes of header and body.
        block: Arc<[u8]>,
    },
    /// Answer with `Timeout` after this duration. Setting a running timer restarts it.
    SetTimer(TimerId, Duration),
    /// Cancel a timer. The driver may skip this, because the machine ignores cancelled timers.
    CancelTimer(TimerId),
    /// Append these records and make them durable, then update the sign-state (the file that
    /// records the last signature to prevent double signing), then answer `Durable(seq)`.
    Wal {
        /// Appended in this order.
        records: Vec<ConsensusRecord>,
        /// The position and digest of this node's latest signature in the batch, or of a signature
        /// that replay found in the log but not in the sign-state. The simulator and the tests
        /// write it to their sign-state. The consensus actor does not need it, because `storage`
        /// derives the same value from the log's records.
        sign_mark: Option<SignMark>,
        seq: WalSeq,
    },
    /// Have this vote or proposal signed, and answer with `Signed`. The log and the sign-state hold it
    /// already. If the signer refuses or fails, do not answer: the machine continues, and asks again.
    Sign(Signable),
    /// Append the block to the block log, apply it, then answer `Committed`.
    Commit {
        /// The log batch that the commit depends on. It is durable before this effect is emitted.
        after: WalSeq,
        /// Canonical bytes of header and body.
        block: Arc<[u8]>,
        certificate: CommitCertificate,
    },
    /// Send a message to all peers.
    Broadcast {
        /// The log batch that the message depends on. It is durable before this effect is emitted.
        after: WalSeq,
        message: OutgoingMessage,
        delivery: BroadcastKind,
    },
    /// Request the decided blocks of this height and the following ones from a peer, and answer with
    /// `BlocksResponse`. One response holds up to 64 blocks.
    RequestBlocks { peer: Peer, from: Height },
    /// Report evidence against another validator. Both signatures are already verified.
    Equivocation(Equivocation),
    /// Two blocks of one height have valid certificates: record both and end the process. This is the
    /// last effect.
    Fork(Box<ConflictingCommits>),
    /// End the process. This is the last effect.
    Halt(Halt),
}

/// Certificates of two blocks at one height: more than a third of the power is byzantine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConflictingCommits {
    pub first: CommitCertificate,
    pub second: CommitCertificate,
}

/// Why the machine stopped itself.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum Halt {
    /// A validator set in [`crate::BootState`] is missing or unusable.
    #[error("cannot start: {0}")]
    Boot(&'static str),
    /// A signature would not come after the last one that this key made. The cause is a bug, a lost
    /// log, or a copied data directory.
    #[error(transparent)]
    SignRefused(#[from] SignRefused),
    /// Another host signs with our key, or this host's log was replaced by an older one.
    #[error("this node's key {key} signed at {found}, but not on this host")]
    OwnKeyElsewhere { key: PublicKey, found: SignPoint },
    /// A quorum committed a block that our ledger rejects.
    #[error("block {block} at height {height} has a commit certificate, but is invalid here")]
    CertifiedInvalid { height: Height, block: BlockId },
    /// Replaying the log produced messages that differ from those that were signed.
    #[error("replay of the log diverged: {0}")]
    ReplayDivergence(String),
    /// A record of the log does not decode.
    #[error("a record of the log is malformed")]
    Record,
    /// The core returned an error.
    #[error("the core failed: {0}")]
    Core(String),
    /// An internal invariant is broken, which is a bug in this crate.
    #[error("invariant broken: {0}")]
    Invariant(&'static str),
}

/// Exit codes of the process; docs/reference/errors.md lists their causes.
mod exit_code {
    pub(super) const INVARIANT_BROKEN: u8 = 70;
    pub(super) const DOPPELGANGER: u8 = 72;
    pub(super) const DIVERGENCE: u8 = 73;
    pub(super) const SIGN_STATE: u8 = 75;
    pub(super) const DURABILITY: u8 = 76;
}

impl Halt {
    /// The exit code of the process.
    #[must_use]
    pub const fn exit_code(&self) -> u8 {
        match self {
            // Unrelated to the sign-state, but shares its code; only the error text differs.
            Self::Boot(_) => exit_code::SIGN_STATE,
            // A refused signature can also mean that another host uses the key.
            Self::SignRefused(_) | Self::OwnKeyElsewhere { .. } => exit_code::DOPPELGANGER,
            Self::CertifiedInvalid { .. } => exit_code::DIVERGENCE,
            Self::ReplayDivergence(_) | Self::Record => exit_code::DURABILITY,
            Self::Core(_) | Self::Invariant(_) => exit_code::INVARIANT_BROKEN,
        }
    }
}
