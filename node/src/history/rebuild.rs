//! Backfills the chain index with blocks that were committed but never indexed. This happens after
//! the loss of the state database and after a
//! start from a snapshot.
//!
//! A background thread executes all blocks again, starting at genesis. If the node restarts
//! meanwhile, the rebuild starts over and overwrites existing rows with the same content. A node
//! that lacks the first blocks, because it pruned or never fetched them, cannot execute them. It
//! marks the rebuild as finished without running it, so the missing heights stay out of its index.
//! The same holds if pruning overtakes the rebuild.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use anyhow::{Context as _, Result};
use palisade_actors::database_rows::{block_rows, validator_set_rows};
use palisade_actors::snapshot::ChainSnapshot;
use palisade_ledger::State;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::units::Height;
use palisade_storage::chain_index::IndexRows;
use tokio::sync::watch;

use super::{ChainHistory, StoredBlock};

/// Minimum number of rows written in one batch.
const BATCH_ROWS: usize = 4_096;
/// Interval between log lines about the progress.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Adds all missing blocks. Waits for blocks that are still being fetched from peers.
pub(super) fn run(
    history: &ChainHistory,
    genesis: &Genesis,
    mut snapshots: watch::Receiver<Arc<ChainSnapshot>>,
) -> Result<()> {
    let last = history.index().missing_through();
    if history.first_height() > Height::ZERO.next() {
        return end_without_blocks(history, IndexRows::default(), &snapshots);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    tracing::info!(through = %last, "chain_index_building");
    let mut state = State::genesis(genesis)?;
    let mut rows = validator_set_rows(&state);
    let mut last_logged = palisade_clock::now();
    while state.height() < last {
        let Some(stored) = history.block(state.height().next()) else {
            if history.first_height() > state.height().next() {
                return end_without_blocks(history, rows, &snapshots);
            }
            if runtime.block_on(snapshots.changed()).is_err() {
                return Ok(());
            }
            continue;
        };
        state = apply(&state, &stored, &mut rows)?;
        if rows.len() >= BATCH_ROWS {
            // The index stays marked as incomplete until the last batch, so a restart repeats the
            // rebuild.
            write_rows(history, std::mem::take(&mut rows), last)?;
        }
        if last_logged.elapsed() >= LOG_INTERVAL {
            tracing::info!(height = %state.height(), through = %last, "chain_index_building");
            last_logged = palisade_clock::now();
        }
    }
    write_rows(history, rows, Height::ZERO)?;
    tracing::info!(through = %last, "chain_index_built");
    Ok(())
}

/// Ends a rebuild whose next block is not kept. Besides `rows`, only the current state's validator
/// sets can be indexed.
fn end_without_blocks(
    history: &ChainHistory,
    mut rows: IndexRows,
    snapshots: &watch::Receiver<Arc<ChainSnapshot>>,
) -> Result<()> {
    rows.append(validator_set_rows(&snapshots.borrow().state));
    write_rows(history, rows, Height::ZERO)?;
    tracing::info!(first = %history.first_height(), "chain_index_begins_late");
    Ok(())
}

/// Executes a block, appends its index rows to `rows` and returns the next state.
fn apply(state: &State, stored: &StoredBlock, rows: &mut IndexRows) -> Result<State> {
    let txs = palisade_ledger::verify_body(state, &stored.block.body)?;
    let applied = state.apply(&stored.block.header, &txs)?;
    rows.append(block_rows(&applied));
    Ok(applied.state)
}

/// Writes rows to the index and waits for the result. `missing_through` is the height up to which
/// the index is still incomplete afterwards; zero marks the rebuild as finished.
fn write_rows(history: &ChainHistory, rows: IndexRows, missing_through: Height) -> Result<()> {
    let (sender, receiver) = sync_channel(1);
    let reply = Box::new(move |outcome| {
        // Sending fails only if the receiving thread has ended.
        let _gone = sender.send(outcome);
    });
    history.storage.backfill_index(rows, missing_through, reply)?;
    receiver.recv().context("the state thread has ended")??;
    Ok(())
}
