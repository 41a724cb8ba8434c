//! The [`Input`]s that the jobs workflow ([`super::workflow`]) consumes, and the [`Intent`]s that
//! it returns for the actor to perform. A *seat* is a validator's place in the committee of a job.

use protocol::digest::Digest;
use protocol::events::Event;
use protocol::job::{DeclineReason, SeatRef};
use protocol::tx::TxBody;
use protocol::units::Height;

use super::commit_opening::Opening;
use super::prefetch::UpcomingJob;
use crate::execution::workflow::RunOrder;

/// Data to fetch from peers: a manifest with its file, or an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Artifact {
    Model(Digest),
    Input(Digest),
    /// The output of a job, which has no manifest.
    Output {
        /// SHA-256 of the blob.
        sha256: Digest,
        /// Length in bytes.
        size: u64,
        /// Root of the result on which the committee agreed. It covers the blob's hash and length.
        result_root: Digest,
    },
}

impl Artifact {
    /// The key in requests to peers: the root of the manifest, or the hash of the output.
    #[must_use]
    pub const fn root(&self) -> Digest {
        match self {
            Self::Model(root) | Self::Input(root) => *root,
            Self::Output { sha256, .. } => *sha256,
        }
    }
}

/// Whether this host accepts new seats. Seats that it has accepted are served in either case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capacity {
    Open,
    /// New seats are declined, because the operator drains the node or the disk is nearly full.
    Closed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The node has started. Contains this validator's open seats: those that still have to commit
    /// or reveal.
    Started(Vec<RunOrder>),
    /// A job whose committee may include this validator.
    UpcomingJob(UpcomingJob),
    /// From blob fetch: the fetch of an artifact has ended.
    Fetched {
        artifact: Artifact,
        /// False if no peer served it in time, it is invalid, or it could not be stored.
        held: bool,
    },
    RunEnded {
        seat: SeatRef,
        /// The result, or the reason why there is none.
        end: Result<Box<Opening>, DeclineReason>,
    },
    /// From storage: the commit is durable, or storage has another commit for this seat.
    CommitSaved {
        seat: SeatRef,
        /// Whether the commit may be sent.
        allowed: bool,
    },
    /// From storage: the seat's output is durable.
    OutputStored(SeatRef),
    Capacity(Capacity),
    Committed {
        height: Height,
        /// Events of the jobs domain, in order.
        events: Vec<Event>,
        /// The open seats of this validator after this height.
        open: Vec<RunOrder>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Fetch an artifact from peers, unless it is stored.
    Fetch(Artifact),
    /// Fetch an artifact that a seat may need later, with low priority.
    Prefetch(Artifact),
    /// Stop fetching an artifact that no seat needs.
    CancelFetch(Artifact),
    Run(Box<RunOrder>),
    Stop(SeatRef),
    /// Make the commit of a seat durable, before it is sent.
    SaveCommit {
        seat: SeatRef,
        commit: Digest,
    },
    /// Store an output that is too long for a reveal. Repeated until it is durable.
    StoreOutput {
        seat: SeatRef,
        bytes: Vec<u8>,
    },
    /// Sign and submit a transaction.
    Submit {
        body: Box<TxBody>,
        /// The last height at which a block can include it.
        valid_until: Height,
    },
    /// Store this height as processed by the actor.
    SaveHeight(Height),
}
