//! Replies and errors of requests to the storage threads, and the observer of these threads.

use std::fmt;
use std::time::Duration;

use palisade_protocol::signing::SignRefused;

use crate::audit::log::AuditError;
use crate::blocks::BlockLogError;
use crate::exit::ExitKind;
use crate::record::log::LogError;
use crate::sign::state::SignStateError;

/// Callback for the outcome of a request. It runs on the thread that handled the request and must
/// not block. If that thread ends before handling it, the callback is dropped without being called.
pub type ReplyCallback<T, E> = Box<dyn FnOnce(Result<T, E>) + Send>;

/// Why a request could not be queued. Its reply is never called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QueueError {
    /// The queue is full.
    #[error("the {0} queue is full")]
    Full(StorageThread),
    /// The thread has ended.
    #[error("the {0} thread has ended")]
    Ended(StorageThread),
}

/// A thread of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StorageThread {
    /// Record files and sign-state.
    Journal,
    State,
    Blobs,
    Snapshots,
    History,
    Attestations,
}

impl fmt::Display for StorageThread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Journal => "journal",
            Self::State => "state",
            Self::Blobs => "blobs",
            Self::Snapshots => "snapshots",
            Self::History => "history",
            Self::Attestations => "attestations",
        })
    }
}

/// A part of the store that has its own sync to disk, as reported to [`Observer::flushed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StorePart {
    Wal,
    /// The last-signed watermark.
    SignState,
    Attestations,
    Blocks,
    Evidence,
    Audit,
    State,
}

/// Outcome of an attempt to write a snapshot of the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SnapshotOutcome {
    Written,
    /// Too little disk space is free, or the chain index is incomplete.
    Skipped,
    Failed,
}

/// Receives events of the storage threads. Calls must not block.
pub trait Observer: Send + Sync {
    /// The store has failed, and the process must end with this exit code.
    fn fatal(&self, exit: ExitKind, reason: &str);

    /// Reports that `part` was synced to disk, and how long the sync took.
    fn flushed(&self, part: StorePart, took: Duration) {
        let _ = (part, took);
    }

    /// A snapshot of the state was written, or could not be. Not called for a request that the
    /// snapshot thread drops, either at shutdown or because it follows the previous snapshot too
    /// soon (`snapshot_thread::PAUSE_FACTOR`).
    fn snapshot_ended(&self, outcome: SnapshotOutcome) {
        let _ = outcome;
    }
}

/// Why the journal thread or the attestation thread could not handle a request.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JournalError {
    /// A record file failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The sign-state could not be written.
    #[error(transparent)]
    Sign(#[from] SignStateError),
    /// The last-signed watermark forbids a signature in the batch. Nothing of the batch was
    /// written. This is fatal, because consensus makes the same check before it signs.
    #[error(transparent)]
    Refused(#[from] SignRefused),
    /// The block log could not be read or written, or holds another block at this height.
    #[error(transparent)]
    Block(#[from] BlockLogError),
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The request records a signature, but this node has no consensus key.
    #[error("this store was opened without a signer")]
    NoSigner,
    /// A write that this request shared with other requests failed. The first request of the group
    /// gets the original error, and the rest get its text.
    #[error("a write shared with other requests failed: {0}")]
    Group(String),
    /// The state thread has ended: the block is durable, but its state is not.
    #[error("the state thread has ended")]
    StateEnded,
}

impl JournalError {
    /// The exit code that this error requires; `None` if only the request failed.
    #[must_use]
    pub const fn exit(&self) -> Option<ExitKind> {
        match self {
            Self::Log(error) => error.exit(),
            Self::Sign(error) => error.exit(),
            Self::Block(error) => error.exit(),
            Self::Audit(error) => error.exit(),
            Self::Refused(_) => Some(ExitKind::SignState),
            Self::NoSigner => None,
            Self::Group(_) => Some(ExitKind::Durability),
            Self::StateEnded => Some(ExitKind::Rebuild),
        }
    }
}
