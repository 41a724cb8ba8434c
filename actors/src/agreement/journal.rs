//! Durable writes of the consensus actor. Storage reports their completion as messages.

use palisade_consensus::{ConsensusRecord, WalSeq};
use palisade_storage::blocks::CommittedBlock;
use palisade_storage::exit::ExitKind;
use palisade_storage::handle::StorageHandle;
use palisade_storage::journal::Durability;
use palisade_storage::request::{JournalError, QueueError};
use palisade_storage::state::StateCommit;

use crate::agreement::boot;
use crate::catalogue::ConsensusMessage;
use crate::mailbox::Outbox;

#[derive(Debug)]
pub(crate) struct JournalClient {
    pub(crate) storage: StorageHandle,
    /// The consensus actor's own mailbox, which receives the replies of storage.
    pub(crate) own: Outbox<ConsensusMessage>,
}

impl JournalClient {
    /// Appends to the write-ahead log. The result arrives as [`ConsensusMessage::WalDurable`].
    pub(super) fn append(
        &self,
        records: Vec<ConsensusRecord>,
        seq: WalSeq,
    ) -> Result<(), QueueError> {
        let entries = records.into_iter().map(boot::wal_entry).collect();
        let own = self.own.clone();
        let reply = Box::new(move |outcome: Result<u64, JournalError>| {
            own.tell(ConsensusMessage::WalDurable {
                seq,
                exit: exit_code(&outcome),
                outcome: outcome.map(|_| ()).map_err(|error| error.to_string()),
            });
        });
        self.storage.append_wal(entries, Durability::Now, reply)
    }

    /// Stores a decided block with its state changes. The result arrives as
    /// [`ConsensusMessage::BlockDurable`].
    pub(super) fn commit(
        &self,
        block: CommittedBlock,
        state: StateCommit,
    ) -> Result<(), QueueError> {
        let own = self.own.clone();
        let height = block.height;
        let reply = Box::new(move |outcome: Result<(), JournalError>| {
            own.tell(ConsensusMessage::BlockDurable {
                height,
                exit: exit_code(&outcome),
                outcome: outcome.map_err(|error| error.to_string()),
            });
        });
        self.storage.commit_block(block, state, reply)
    }
}

/// The exit code that storage specifies for a failure, if any. The actor stops the node either way.
fn exit_code<T>(outcome: &Result<T, JournalError>) -> Option<u8> {
    outcome.as_ref().err().and_then(JournalError::exit).map(ExitKind::code)
}
