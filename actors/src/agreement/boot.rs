//! Restores the chain from storage at start: loads or rebuilds the state, then converts the write-ahead
//! log for the consensus machine.
//!
//! The state database may lag behind the block log, so the blocks after the stored state are
//! replayed. If that state is unusable, `rebuild` starts from a local snapshot or from genesis. If
//! the blocks for that are missing, `join` fetches a snapshot from peers.

pub(crate) mod checkpoint;
mod join;
mod rebuild;

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};

use palisade_consensus::ConsensusRecord;
use palisade_ledger::State;
use palisade_protocol::block::Block;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::roster::Roster;
use palisade_protocol::snapshot::Leaf;
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;
use palisade_storage::blocks::{BlockLogError, Tip};
use palisade_storage::handle::StorageHandle;
use palisade_storage::journal::STATE_LAG_MAX;
use palisade_storage::kv::StoreError;
use palisade_storage::open::RecoveredData;
use palisade_storage::request::{QueueError, ReplyCallback};
use palisade_storage::state::{EVENT_HEIGHTS, StateImage, StateMeta};
use palisade_storage::wal::WalEntry;

use crate::agreement::refetch::MissingBlocks;
use crate::database_rows;
use crate::feed::{EVENTS_MAX, HeightEvents};
use crate::snapshot::ChainSnapshot;
use crate::supervisor::{Fatal, HaltReason, check_release};
pub(crate) use join::JoinSettings;
use rebuild::{StateDatabase, rebuild};

/// Maximum number of replayed blocks whose changes wait for the state thread of `storage`. The
/// changes of a full block take megabytes, so the limit is no higher than in a running node.
const COMMITS_PENDING_MAX: usize = 8;
const _: () = assert!(COMMITS_PENDING_MAX as u64 <= STATE_LAG_MAX);
/// Number of past heights at which the machine still detects equivocation, and needs the validator sets.
const PAST_ROSTERS: u64 = 128;

#[derive(Debug)]
pub(crate) struct RestoredChain {
    pub(crate) snapshot: ChainSnapshot,
    pub(crate) recent_events: Vec<HeightEvents>,
    /// Committed blocks that are missing from the block log.
    pub(crate) missing_blocks: MissingBlocks,
}

fn diverged(detail: impl Display) -> Fatal {
    Fatal::new(HaltReason::Divergence, detail.to_string())
}

fn storage_error(detail: impl Display) -> Fatal {
    Fatal::new(HaltReason::Durability, detail.to_string())
}

/// The next start sets a damaged segment aside, so that a restart recovers.
fn block_error(error: BlockLogError) -> Fatal {
    match error {
        BlockLogError::Damaged { .. } => Fatal::new(HaltReason::Stuck, error.to_string()),
        other => storage_error(other),
    }
}

type PendingReply<T> = Receiver<Result<T, StoreError>>;

/// Sends a request to the state thread.
fn send_request<T: Send + 'static>(
    send: impl FnOnce(ReplyCallback<T, StoreError>) -> Result<(), QueueError>,
) -> Result<PendingReply<T>, Fatal> {
    let (sender, receiver) = sync_channel(1);
    let reply = Box::new(move |outcome: Result<T, StoreError>| {
        // Sending fails only if the receiver was dropped.
        let _gone = sender.send(outcome);
    });
    send(reply).map_err(storage_error)?;
    Ok(receiver)
}

fn wait_for_reply<T>(reply: &PendingReply<T>) -> Result<T, Fatal> {
    reply.recv().map_err(|_| storage_error("the state thread has ended"))?.map_err(storage_error)
}

/// Sends a request to the state thread and waits for the reply.
fn request_state<T: Send + 'static>(
    send: impl FnOnce(ReplyCallback<T, StoreError>) -> Result<(), QueueError>,
) -> Result<T, Fatal> {
    wait_for_reply(&send_request(send)?)
}

/// Loads the state and applies the blocks that it does not contain yet. The state is replaced if it
/// is lost, damaged, or older than `join.checkpoint`, which the operator trusts. Blocks
/// that are missing from the block log are fetched from peers later.
pub(crate) fn restore(
    genesis: &Genesis,
    storage: &StorageHandle,
    stored: &mut StateImage,
    join: &JoinSettings<'_>,
) -> Result<RestoredChain, Fatal> {
    let loaded = load_state(genesis, stored).filter(|state| matches_block_log(storage, state));
    let state = match loaded.map(|state| replay_blocks(storage, state)) {
        Some(Ok(state)) if state.height() >= join.height_min() => state,
        // Other errors, such as those of the disk, would also stop a rebuild.
        Some(Err(error)) if error.reason != HaltReason::Divergence => return Err(error),
        unusable => {
            let mut database = StateDatabase::Empty;
            if stored.meta.is_some() {
                let detail = match unusable {
                    Some(Ok(state)) => format!("height {} is below the checkpoint", state.height()),
                    Some(Err(error)) => error.detail,
                    None => "the state does not match its root or the block log".to_owned(),
                };
                tracing::warn!(detail, "state_rebuilt");
                database = StateDatabase::Filled;
            }
            rebuild(genesis, storage, database, join)?
        }
    };
    // An interrupted join or a damaged file would otherwise make new blocks count as pruned.
    if storage.blocks().first() > state.height().next() {
        storage.blocks().keep_from(state.height().max(Height(1))).map_err(storage_error)?;
    }
    storage.history().start(state.height(), state.history());
    if let Some(trusted) = join.checkpoint {
        checkpoint::compare(storage.history(), trusted)?;
    }
    let (header, certificate) = load_head(storage, state.height())?;
    if state.height() > Height::ZERO
        && header.is_some_and(|header| header.id() != state.head().block)
    {
        return Err(diverged(format!("block log and state differ at height {}", state.height())));
    }
    let head = state.head();
    let height = head.height;
    let id = head.block;
    let missing_blocks = MissingBlocks::new(storage.blocks(), Tip { height, id });
    if missing_blocks.count() > 0 {
        tracing::warn!(blocks = missing_blocks.count(), tip = %state.height(), "blocks_missing");
    }
    let recent_events = recent_events(storage, state.height());
    Ok(RestoredChain {
        snapshot: ChainSnapshot::new(state, header, certificate),
        recent_events,
        missing_blocks,
    })
}

/// Whether the block log has the last block of this state, or none at its height.
fn matches_block_log(storage: &StorageHandle, state: &State) -> bool {
    let head = state.head();
    let stored_id = storage.blocks().id(head.height);
    stored_id.is_none_or(|stored_id| stored_id == head.block)
}

/// Builds the state from the leaves (its key-value pairs) in `stored`. Takes them out of `stored`,
/// because they use about as much memory as the state. `None` if the state is absent or damaged.
fn load_state(genesis: &Genesis, stored: &mut StateImage) -> Option<State> {
    let leaves = std::mem::take(&mut stored.leaves);
    state_of(genesis, &stored.meta?, leaves).ok()
}

/// Builds a state from `leaves`, and checks its height, block id and root against `meta`.
///
/// # Errors
/// A description of the problem, if the leaves are invalid or do not match `meta`.
fn state_of(
    genesis: &Genesis,
    meta: &StateMeta,
    leaves: impl IntoIterator<Item = Leaf>,
) -> Result<State, String> {
    let state = State::from_leaves(genesis, leaves).map_err(|error| error.to_string())?;
    let found = database_rows::meta_of(&state);
    if found == *meta {
        return Ok(state);
    }
    Err(format!(
        "the leaves are of height {} with root {}, expected {} with {}",
        found.height, found.root, meta.height, meta.root
    ))
}

/// Applies the stored blocks after `state`, up to the first gap in the block log. Later blocks are
/// fetched from peers.
fn replay_blocks(storage: &StorageHandle, mut state: State) -> Result<State, Fatal> {
    let tip = storage.blocks().contiguous_after(state.height());
    let mut commits = VecDeque::new();
    // The replay ends before an upgrade, whose blocks this release would apply by the wrong rules.
    while state.height() < tip && !state.needs_newer_release() {
        let height = state.height().next();
        let stored = storage.blocks().block(height).map_err(block_error)?.ok_or_else(|| {
            storage_error(format!("block {height} is missing from the block log"))
        })?;
        let block = Block::from_bytes(&stored.block).map_err(storage_error)?;
        let txs = palisade_ledger::verify_body(&state, &block.body).map_err(diverged)?;
        let applied = state.apply(&block.header, &txs).map_err(diverged)?;
        let commit = database_rows::from_block(&applied);
        commits.push_back(send_request(|reply| storage.commit_state(commit, reply))?);
        if commits.len() >= COMMITS_PENDING_MAX
            && let Some(oldest) = commits.pop_front()
        {
            wait_for_reply(&oldest)?;
        }
        state = applied.state;
    }
    commits.iter().try_for_each(wait_for_reply)?;
    check_release(&state)?;
    Ok(state)
}

type CertifiedHead = (Option<palisade_protocol::block::Header>, Option<Arc<CommitCertificate>>);

/// Loads header and certificate of the last block; `None` if it is missing from the block log.
fn load_head(storage: &StorageHandle, tip: Height) -> Result<CertifiedHead, Fatal> {
    let stored = storage.blocks().block(tip).map_err(block_error)?;
    let Some(stored) = stored else {
        return Ok((None, None));
    };
    let block = Block::from_bytes(&stored.block).map_err(storage_error)?;
    let certificate: CommitCertificate =
        decode_canonical(&stored.certificate).map_err(storage_error)?;
    Ok((Some(block.header), Some(Arc::new(certificate))))
}

/// Loads the events of recent heights, oldest first, and at most `EVENTS_MAX` of them. A height
/// whose events are missing or unreadable is skipped without an error, so it is absent from the
/// event feed, and the actors that catch up after the restart do not see its events.
fn recent_events(storage: &StorageHandle, tip: Height) -> Vec<HeightEvents> {
    let mut recent = VecDeque::new();
    let mut capacity = EVENTS_MAX;
    let first = tip.minus(EVENT_HEIGHTS.saturating_sub(1)).0.max(1);
    for height in (first..=tip.0).rev().map(Height) {
        let Ok(Some(events)) = storage.index().events(height) else {
            continue;
        };
        let Some(left) = capacity.checked_sub(events.len()) else {
            break;
        };
        capacity = left;
        recent.push_front(HeightEvents { height, events: Arc::new(events) });
    }
    recent.into()
}

/// Returns the rosters (validator sets) that the consensus machine needs at start: those of recent heights, and of
/// the next two, which the state determines already.
pub(crate) fn rosters(state: &State) -> Vec<(Height, Roster)> {
    let committed = state.height();
    let first = committed.minus(PAST_ROSTERS).0.max(1);
    (first..=committed.plus(2).0)
        .map(Height)
        .filter_map(|height| Some((height, state.roster(height)?)))
        .collect()
}

/// Converts the write-ahead log to records of the consensus machine.
pub(crate) fn wal_records(recovered: &mut RecoveredData) -> Vec<ConsensusRecord> {
    std::mem::take(&mut recovered.wal)
        .into_iter()
        .map(|record| match record.entry {
            WalEntry::Input { height, bytes } => ConsensusRecord::Input { height, bytes },
            WalEntry::Own { mark, bytes } => ConsensusRecord::Own { mark, bytes },
            WalEntry::Body { height, id, bytes } => {
                ConsensusRecord::Block { height, id, block: bytes.into() }
            }
        })
        .collect()
}

/// Converts a record of the consensus machine to an entry of the write-ahead log.
pub(crate) fn wal_entry(record: ConsensusRecord) -> WalEntry {
    match record {
        ConsensusRecord::Input { height, bytes } => WalEntry::Input { height, bytes },
        ConsensusRecord::Own { mark, bytes } => WalEntry::Own { mark, bytes },
        ConsensusRecord::Block { height, id, block } => {
            WalEntry::Body { height, id, bytes: block.to_vec() }
        }
    }
}
