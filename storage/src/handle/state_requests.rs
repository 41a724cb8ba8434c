//! The methods of [`StorageHandle`] that send requests to the state thread, which writes the
//! database of the replicated state and the chain index. Any failed write is
//! fatal: the thread reports it to the `Observer` and ends.

use palisade_protocol::snapshot::Leaf;
use palisade_protocol::units::Height;

use super::{StorageHandle, enqueue};
use crate::chain_index::IndexRows;
use crate::journal::Durability;
use crate::kv::StoreError;
use crate::request::{QueueError, ReplyCallback, StorageThread};
use crate::state::{ActorId, StateCommit, StateMeta};
use crate::state_thread::StateRequest;

impl StorageHandle {
    fn enqueue_state(&self, request: StateRequest) -> Result<(), QueueError> {
        enqueue(&self.state, StorageThread::State, request)
    }

    /// Stores the last height that an actor has processed.
    pub fn store_processed_height(
        &self,
        actor: ActorId,
        height: Height,
        durability: Durability,
        reply: ReplyCallback<(), StoreError>,
    ) -> Result<(), QueueError> {
        self.enqueue_state(StateRequest::ProcessedHeight { actor, height, durability, reply })
    }

    /// Commits state changes without appending a block. This is for the genesis state, and for
    /// blocks that are replayed from the block log at startup.
    pub fn commit_state(
        &self,
        state: StateCommit,
        reply: ReplyCallback<(), StoreError>,
    ) -> Result<(), QueueError> {
        let request = StateRequest::Commit { commit: Box::new(state), reply: Some(reply) };
        self.enqueue_state(request)
    }

    /// Loads a part of a snapshot's leaves (key-value pairs) into a database that started empty.
    /// The last call must pass `meta`; otherwise the next start discards the state as incomplete.
    pub fn load_state(
        &self,
        leaves: Vec<Leaf>,
        meta: Option<StateMeta>,
        reply: ReplyCallback<(), StoreError>,
    ) -> Result<(), QueueError> {
        self.enqueue_state(StateRequest::Load { leaves, meta, reply })
    }

    /// Renames the database directory to `<name>.bad-<n>` and continues with an empty state. Used
    /// when the stored state is unusable, for example because its root is wrong.
    pub fn reset_state(&self, reply: ReplyCallback<(), StoreError>) -> Result<(), QueueError> {
        self.enqueue_state(StateRequest::Reset { reply })
    }

    /// Adds rows to the chain index for blocks that were committed without them. `missing_through`
    /// is the highest height that still needs indexing afterwards; zero ends the backfill.
    pub fn backfill_index(
        &self,
        rows: IndexRows,
        missing_through: Height,
        reply: ReplyCallback<(), StoreError>,
    ) -> Result<(), QueueError> {
        let request = StateRequest::BackfillIndex { rows, missing_through, reply };
        self.enqueue_state(request)
    }
}
