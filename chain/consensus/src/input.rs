//! Inputs of the consensus machine, which its driver (the consensus actor or the simulator)
//! supplies: [`BootState`] at the start, then one [`Input`] per step. Several inputs answer a
//! [`crate::Effect`].

use std::fmt;
use std::sync::Arc;

use palisade_protocol::digest::{BlockId, ChainId};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::roster::Roster;
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::signing::{LastSigned, Signable};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{CommitCertificate, Proposal, RelayedCertificate, Vote};

use crate::effect::WalSeq;
use crate::timers::{TimerId, Timing};
use crate::wal::ConsensusRecord;

/// The network's id of a peer, as opaque bytes. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer(Arc<[u8]>);

impl Peer {
    #[must_use]
    pub fn new(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("peer ")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A message from a peer. The network has verified its signature.
#[derive(Clone, Debug)]
pub enum ReceivedMessage {
    Proposal(Verified<Proposal>),
    /// A prevote or precommit.
    Vote(Verified<Vote>),
    /// A certificate. Only the signature of its relay is verified; the machine verifies the votes.
    Certificate(Verified<RelayedCertificate>),
}

/// Result of validating a block in the ledger: a pure function of the block and the state before it,
/// except for `early_by_ms`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BlockValidity {
    Valid {
        /// How far the header's timestamp is ahead of the local clock, in milliseconds. It may delay
        /// the vote for the block, but does not make the block invalid.
        early_by_ms: u64,
    },
    Invalid,
}

/// Whether the chain has work to do, which decides how long the next block interval is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChainLoad {
    /// No transaction waits and no job is open.
    Idle,
    /// Jobs are running, and nothing else waits.
    Running,
    /// Something needs further blocks, at the block interval. Assumed at start, until the driver reports
    /// otherwise.
    Busy,
    /// As `Busy`, and somebody waits for the block of this height, which should start at once. It names the
    /// height, because the load for the next one comes only some time after a commit.
    Urgent(Height),
}

/// An input of [`crate::Machine::step`].
#[derive(Clone, Debug)]
pub enum Input {
    /// A peer relayed a message.
    Message(Peer, ReceivedMessage),
    /// Canonical bytes of a block, in answer to `FetchBlock` or inlined in a proposal. An inlined block
    /// follows its proposal directly.
    Block(Peer, BlockId, Arc<[u8]>),
    /// The answer to `Build`.
    Built {
        height: Height,
        round: Round,
        id: BlockId,
        /// Canonical bytes of header and body.
        block: Arc<[u8]>,
    },
    /// The answer to `Validate`.
    Verdict {
        height: Height,
        id: BlockId,
        verdict: BlockValidity,
    },
    /// A timer that `SetTimer` started has expired.
    Timeout(TimerId),
    /// The answer to `Wal`: all batches up to this one are durable, in the write-ahead log and in
    /// the sign-state (the file that records the last signature).
    Durable(WalSeq),
    /// The answer to `Sign`. The driver has made the signature itself, or verified it.
    Signed(Signed<Signable>),
    /// The block of this height is in the block log and applied.
    Committed {
        height: Height,
        /// Validators and proposers of `height + 2`, which the state after this block determines.
        roster: Roster,
    },
    /// A peer reports its last committed height.
    Status {
        peer: Peer,
        tip: Height,
    },
    /// A peer's answer to `RequestBlocks`, or the report that it did not answer.
    BlocksResponse {
        peer: Peer,
        /// The first height that was requested.
        from: Height,
        /// Consecutive blocks starting at `from`; empty if the peer has none or did not answer.
        blocks: Vec<CertifiedBlock>,
    },
    PeerDisconnected(Peer),
    Load(ChainLoad),
    /// Whether a job is open, or waits for a block. Assumed at start.
    HasJobs(bool),
}

/// A decided block with its certificate, as a peer sends it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertifiedBlock {
    /// Canonical bytes of header and body.
    pub block: Arc<[u8]>,
    /// The certificate of the block, which the machine verifies itself.
    pub certificate: CommitCertificate,
}

/// Configuration and stored state from which a machine starts.
#[derive(Debug)]
pub struct BootState {
    pub chain: ChainId,
    /// The last committed height; zero on a new chain. Work begins at the next.
    pub committed: Height,
    /// Validators and proposers of `committed + 1` and `committed + 2`. Known rosters of recent
    /// heights may be included, so that equivocation at those heights is detected.
    pub rosters: Vec<(Height, Roster)>,
    /// Timeouts and block intervals, from the chain's parameters.
    pub timing: Timing,
    /// The consensus key; `None` for an observer, which neither signs nor logs.
    pub key: Option<PublicKey>,
    /// The last-signed watermark of the sign-state. If the log does not hold that message, the node
    /// signs nothing up to the end of its height.
    pub last_signed: Option<LastSigned>,
    /// The write-ahead log, in order. It may hold records of other heights.
    pub log: Vec<ConsensusRecord>,
    /// Initial value of [`TimerId::epoch`], which lets the machine ignore stale timers. If the
    /// driver's timers outlive a restart of the machine, it must pass a value above all earlier
    /// epochs.
    pub epoch: u64,
    /// A random secret that breaks ties between equally ranked peers in block sync, so that a peer
    /// cannot gain by choosing its id.
    pub peer_order: u64,
}
