//! The state thread: owns the state database, and writes to it rarely.
//!
//! The journal thread ([`crate::journal`]) sends the state changes of each block once the block is
//! durable in the block log. So this thread only stages them, where readers see them at once, and flushes
//! many blocks together. Any other request that writes the database also flushes, so requests take
//! effect in order.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};

use palisade_protocol::snapshot::Leaf;
use palisade_protocol::units::Height;

use crate::chain_index::IndexRows;
use crate::journal::{Durability, JournalRequest};
use crate::kv::StoreError;
use crate::request::{Observer, ReplyCallback, StorePart};
use crate::state::{ActorId, StateCommit, StateMeta, StateStore};

/// Capacity of the state thread's queue. At most [`crate::journal::STATE_LAG_MAX`] of its requests
/// are blocks from the journal thread.
const STATE_QUEUE: usize = 256;
/// Maximum number of requests that are handled as one group.
const GROUP_REQUESTS_MAX: usize = 64;
const _: () = assert!(GROUP_REQUESTS_MAX <= STATE_QUEUE);

type StateReply<T> = ReplyCallback<T, StoreError>;

pub(crate) enum StateRequest {
    /// The state change of a block. `reply` is `None` if the journal thread sends it, and is set
    /// when stored blocks are replayed.
    Commit {
        commit: Box<StateCommit>,
        reply: Option<StateReply<()>>,
    },
    /// Stores the last height that an actor has processed.
    ProcessedHeight {
        actor: ActorId,
        height: Height,
        durability: Durability,
        reply: StateReply<()>,
    },
    /// Adds rows of earlier blocks to the chain index; see [`StateStore::backfill_index`].
    BackfillIndex {
        rows: IndexRows,
        missing_through: Height,
        reply: StateReply<()>,
    },
    /// Adds a batch of snapshot leaves (key-value pairs); `meta` comes with the last batch.
    Load {
        leaves: Vec<Leaf>,
        meta: Option<StateMeta>,
        reply: StateReply<()>,
    },
    /// Sets the database aside and starts with an empty state.
    Reset {
        reply: StateReply<()>,
    },
    Stop,
}

impl fmt::Debug for StateRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Commit { .. } => "Commit",
            Self::ProcessedHeight { .. } => "ProcessedHeight",
            Self::BackfillIndex { .. } => "BackfillIndex",
            Self::Load { .. } => "Load",
            Self::Reset { .. } => "Reset",
            Self::Stop => "Stop",
        })
    }
}

pub(crate) struct StateThread {
    pub(crate) store: StateStore,
    /// Returns the first height whose block is kept. The chain index is pruned up to it.
    pub(crate) first_height: Box<dyn Fn() -> Height + Send>,
    /// Number of blocks that the journal thread has sent and that are not staged yet.
    pub(crate) state_lag: Arc<AtomicU64>,
    pub(crate) journal: SyncSender<JournalRequest>,
    pub(crate) observer: Arc<dyn Observer>,
}

/// Blocks and processed heights that share one commit.
#[derive(Default)]
struct CommitGroup {
    commits: Vec<StateCommit>,
    /// How many of the commits the journal thread sent; only they count for `state_lag`.
    from_journal: u64,
    processed_heights: BTreeMap<ActorId, Height>,
    replies: Vec<StateReply<()>>,
    must_flush: bool,
}

/// The database has failed, so the thread must end.
struct DatabaseFailed;

/// Creates the state thread's queue. It is needed before `Storage::start`, because the journal
/// holds a sender.
pub(crate) fn state_queue() -> (SyncSender<StateRequest>, Receiver<StateRequest>) {
    sync_channel(STATE_QUEUE)
}

impl StateThread {
    pub(crate) fn run(&mut self, requests: &Receiver<StateRequest>) {
        while let Ok(first) = requests.recv() {
            let waiting = requests.try_iter().take(GROUP_REQUESTS_MAX - 1);
            let group = Vec::from_iter(std::iter::once(first).chain(waiting));
            // The journal thread may have found the queue full. A full queue yields a full group.
            if group.len() == GROUP_REQUESTS_MAX {
                self.wake_journal();
            }
            match self.handle_group(group) {
                Ok(true) => {}
                Ok(false) | Err(DatabaseFailed) => break,
            }
        }
    }

    /// Handles a group of requests. Returns `false` if one of them was [`StateRequest::Stop`].
    fn handle_group(&mut self, requests: Vec<StateRequest>) -> Result<bool, DatabaseFailed> {
        let mut group = CommitGroup::default();
        let mut keep_running = true;
        for request in requests {
            match request {
                StateRequest::ProcessedHeight { actor, height, durability, reply } => {
                    group.must_flush |= durability == Durability::Now;
                    group.processed_heights.insert(actor, height);
                    group.replies.push(reply);
                }
                StateRequest::Commit { commit, reply } => {
                    group.from_journal += u64::from(reply.is_none());
                    group.must_flush |= reply.is_some();
                    group.commits.push(*commit);
                    group.replies.extend(reply);
                }
                StateRequest::BackfillIndex { rows, missing_through, reply } => {
                    self.commit(std::mem::take(&mut group))?;
                    let outcome = self.store.backfill_index(rows, missing_through);
                    self.send_replies(outcome, vec![reply])?;
                }
                StateRequest::Load { leaves, meta, reply } => {
                    self.commit(std::mem::take(&mut group))?;
                    let outcome = self.store.load(leaves, meta);
                    self.send_replies(outcome, vec![reply])?;
                }
                StateRequest::Reset { reply } => {
                    self.commit(std::mem::take(&mut group))?;
                    let outcome = self.store.reset();
                    self.send_replies(outcome, vec![reply])?;
                }
                StateRequest::Stop => keep_running = false,
            }
        }
        group.must_flush |= !keep_running;
        self.commit(group)?;
        Ok(keep_running)
    }

    fn commit(&mut self, group: CommitGroup) -> Result<(), DatabaseFailed> {
        let CommitGroup { commits, from_journal, processed_heights, replies, must_flush } = group;
        let outcome = self.store_changes(commits, &processed_heights, must_flush);
        let result = self.send_replies(outcome, replies);
        if from_journal > 0 {
            self.state_lag.fetch_sub(from_journal, Ordering::AcqRel);
            self.wake_journal();
        }
        result?;
        let first = (self.first_height)();
        if from_journal == 0 || first <= Height::ZERO.next() {
            return Ok(());
        }
        let pruned = self.store.prune_index(first);
        self.send_replies(pruned.map(|_| ()), Vec::new())
    }

    fn store_changes(
        &mut self,
        commits: Vec<StateCommit>,
        processed_heights: &BTreeMap<ActorId, Height>,
        must_flush: bool,
    ) -> Result<(), StoreError> {
        if !(commits.is_empty() && processed_heights.is_empty()) {
            self.store.stage(commits, processed_heights)?;
        }
        if must_flush || self.store.is_flush_due()? {
            let start = palisade_clock::now();
            self.store.flush()?;
            self.observer.flushed(StorePart::State, palisade_clock::now() - start);
        }
        Ok(())
    }

    fn send_replies(
        &self,
        outcome: Result<(), StoreError>,
        replies: Vec<StateReply<()>>,
    ) -> Result<(), DatabaseFailed> {
        let error_text = outcome.as_ref().err().map(ToString::to_string);
        if let Err(error) = &outcome {
            // A leaf that the database rejects is fatal as well: later blocks would be applied to a
            // state without it.
            let exit = error.exit().unwrap_or(crate::exit::ExitKind::Rebuild);
            if error.exit() == Some(crate::exit::ExitKind::Rebuild) {
                self.store.mark_damaged();
            }
            self.observer.fatal(exit, &error.to_string());
        }
        for reply in replies {
            let error = error_text.clone().map(StoreError::Database);
            reply(error.map_or(Ok(()), Err));
        }
        outcome.map_err(|_| DatabaseFailed)
    }

    /// Tells the journal thread that it may send more blocks. If its queue is full, it is awake anyway.
    fn wake_journal(&self) {
        match self.journal.try_send(JournalRequest::StateAdvanced) {
            Ok(()) | Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::ExitKind;
    use crate::state::StateBackend;

    struct PanicOnFatal;

    impl Observer for PanicOnFatal {
        fn fatal(&self, exit: ExitKind, reason: &str) {
            panic!("{exit:?}: {reason}");
        }
    }

    /// The queue holds only processed heights, so no commit of a block wakes the journal thread.
    #[test]
    fn draining_a_full_queue_wakes_the_journal() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _, _) =
            StateStore::open(&dir.path().join("state"), StateBackend::Memory).unwrap();
        let (sender, requests) = state_queue();
        for _ in 0..STATE_QUEUE {
            let request = StateRequest::ProcessedHeight {
                actor: ActorId(1),
                height: Height(1),
                durability: Durability::Later,
                reply: Box::new(|_| {}),
            };
            sender.try_send(request).unwrap();
        }
        drop(sender);
        let (journal, wakeups) = sync_channel(1);
        let mut thread = StateThread {
            store,
            first_height: Box::new(|| Height(1)),
            state_lag: Arc::default(),
            journal,
            observer: Arc::new(PanicOnFatal),
        };
        thread.run(&requests);
        let wakeup = wakeups.try_recv();
        assert!(matches!(wakeup, Ok(JournalRequest::StateAdvanced)));
    }
}
