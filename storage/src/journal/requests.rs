//! Requests to the journal thread, which writes the append-only logs and the sign-state.

use std::fmt;

use palisade_protocol::digest::Digest;
use palisade_protocol::keys::PublicKey;

use crate::audit::record::AuditEntry;
use crate::blocks::CommittedBlock;
use crate::request::{JournalError, ReplyCallback};
use crate::state::StateCommit;
use crate::wal::WalEntry;

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// After a sync to disk. A batch with a message signed by this node is always synced, whatever
    /// the caller asks for.
    Now,
    /// At once. The next sync makes it durable.
    Later,
}

pub(crate) type JournalReply<T> = ReplyCallback<T, JournalError>;

/// A request to the journal thread. The methods of `StorageHandle` that send these requests
/// document them.
pub(crate) enum JournalRequest {
    Wal {
        entries: Vec<WalEntry>,
        durability: Durability,
        reply: JournalReply<u64>,
    },
    Commit {
        block: Box<CommittedBlock>,
        state: Box<StateCommit>,
        reply: JournalReply<()>,
    },
    RestoreBlock {
        block: Box<CommittedBlock>,
        reply: JournalReply<()>,
    },
    ChangeKey {
        public_key: PublicKey,
        reply: JournalReply<()>,
    },
    StoreEvidence {
        id: Digest,
        bytes: Vec<u8>,
        reply: JournalReply<()>,
    },
    CloseEvidence {
        id: Digest,
        reply: JournalReply<()>,
    },
    Audit {
        entry: AuditEntry,
        reply: JournalReply<u64>,
    },
    /// Wakes the journal thread when the state thread has capacity for more blocks.
    StateAdvanced,
    /// Records at once that the node has passed the doppelganger check.
    SoleSigner,
    Stop,
}

impl fmt::Debug for JournalRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Wal { .. } => "Wal",
            Self::Commit { .. } => "Commit",
            Self::RestoreBlock { .. } => "RestoreBlock",
            Self::ChangeKey { .. } => "ChangeKey",
            Self::StoreEvidence { .. } => "StoreEvidence",
            Self::CloseEvidence { .. } => "CloseEvidence",
            Self::Audit { .. } => "Audit",
            Self::StateAdvanced => "StateAdvanced",
            Self::SoleSigner => "SoleSigner",
            Self::Stop => "Stop",
        })
    }
}
