//! The background thread that keeps [`ChainHistory`] up to date. For each new [`ChainSnapshot`] (the
//! state after a commit), it records the turns and times of the new blocks, waits until the chain
//! index has reached that height, and then publishes that height to API requests. It also trims the
//! heap of the whole process every few blocks.

use std::sync::Arc;
use std::thread::Builder;
use std::time::Duration;

use anyhow::{Context as _, Result};
use palisade_actors::snapshot::ChainSnapshot;
use palisade_protocol::block::Header;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::units::Height;
use tokio::sync::watch;

use super::recent::OFFSETS_KEPT;
use super::{ChainHistory, rebuild, turns};

/// Number of heights after which this thread returns freed memory to the system.
const FREE_MEMORY_INTERVAL: u64 = 8;
/// Interval at which a wait for the index checks whether the node has stopped.
const STOP_CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Snapshots = watch::Receiver<Arc<ChainSnapshot>>;

/// Starts the history thread, and a second thread for [`rebuild`] if the index lacks old blocks.
pub(crate) fn start(history: &ChainHistory, genesis: Genesis, snapshots: Snapshots) -> Result<()> {
    if history.index().missing_through() > Height::ZERO {
        let history = history.clone();
        let snapshots = snapshots.clone();
        let work = move || {
            if let Err(error) = rebuild::run(&history, &genesis, snapshots) {
                tracing::error!(error = %format!("{error:#}"), "chain_index_incomplete");
            }
        };
        let thread = Builder::new().name("chain-index".into());
        thread.spawn(work).context("chain index thread")?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let history = history.clone();
    let mut snapshots = snapshots;
    let mut last_added = Height::ZERO;
    // Load the last blocks now, so that the first API request finds them. They were committed
    // before this start, so their header times stand in for their commit times.
    let from_header = |header: &Header| header.time_ms.0;
    add_new_blocks(&history, &mut snapshots, &mut last_added, from_header);
    let work = move || {
        let now = |_: &Header| palisade_clock::wall().0;
        while runtime.block_on(snapshots.changed()).is_ok()
            && add_new_blocks(&history, &mut snapshots, &mut last_added, now)
        {}
    };
    let thread = Builder::new().name("history".into());
    thread.spawn(work).context("history thread")?;
    Ok(())
}

/// Adds the blocks up to the newest snapshot, then waits for the index and publishes the snapshot's
/// height. `committed_ms` returns the commit time of a block. Returns `false` if the node stopped
/// during the wait.
fn add_new_blocks(
    history: &ChainHistory,
    snapshots: &mut Snapshots,
    last_added: &mut Height,
    committed_ms: impl Fn(&Header) -> u64,
) -> bool {
    let newest = snapshots.borrow_and_update().clone();
    // The offset of a header depends on its parent's time too.
    let kept = u64::try_from(OFFSETS_KEPT + 1).unwrap_or(u64::MAX);
    let first = newest.height.minus(kept).max(*last_added).next();
    for height in (first.0..=newest.height.0).map(Height) {
        if let Some(stored) = history.block(height) {
            let committed_ms = committed_ms(&stored.block.header);
            history.recent.write().add(&stored, committed_ms);
        }
    }
    if newest.height > *last_added {
        turns::record(&mut history.recent.write().turns, &newest);
    }
    // Executing blocks leaves free pages in the heap; return them to the system periodically.
    if last_added.0 / FREE_MEMORY_INTERVAL != newest.height.0 / FREE_MEMORY_INTERVAL {
        let _released = palisade_heap::trim();
    }
    *last_added = newest.height;
    while !history.index().wait_for(newest.height, STOP_CHECK_INTERVAL) {
        if snapshots.has_changed().is_err() {
            return false;
        }
    }
    // Published only after the wait, because responses claim that the index covers this height.
    history.indexed_height.send_replace(newest.height);
    true
}
