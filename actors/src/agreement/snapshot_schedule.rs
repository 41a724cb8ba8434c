//! Starts the writing of state snapshots ([`palisade_storage::snapshots`]) at regular heights.
//!
//! The consensus actor calls it after each commit with the new `ChainSnapshot`, the in-memory view
//! of the chain. The snapshots on disk are used to rebuild a lost state and to serve joining nodes.

use std::sync::Arc;

use palisade_protocol::snapshot::Leaf;
use palisade_protocol::units::Height;
use palisade_storage::handle::StorageHandle;
use palisade_storage::snapshots::LeafSource;

use crate::database_rows;
use crate::snapshot::ChainSnapshot;

/// Default number of blocks between two snapshots. Nodes with the same number write the same chunks, so
/// a joining node can fetch these from any of them.
pub const SNAPSHOT_INTERVAL: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    pub(crate) storage: StorageHandle,
    pub(crate) interval: u64,
}

/// The state after a committed block. The snapshot thread of storage reads it while newer blocks are
/// committed.
struct CommittedState(Arc<ChainSnapshot>);

impl LeafSource for CommittedState {
    fn leaves(&self) -> Box<dyn Iterator<Item = Leaf> + '_> {
        Box::new(self.0.state.leaves())
    }
}

impl SnapshotSchedule {
    /// Called after each commit. Sends the state to the snapshot thread if a snapshot is due. Does
    /// not block.
    pub(crate) fn committed(&self, chain: &Arc<ChainSnapshot>) {
        let state = &chain.state;
        let busy_interval = match state.is_local() {
            true => self.interval,
            false => state.params().scaled_blocks(SNAPSHOT_INTERVAL),
        };
        let has_elapsed = |blocks| state.has_elapsed(chain.height.minus(blocks), blocks);
        if !is_due(chain.height, self.interval, busy_interval, has_elapsed) {
            return;
        }
        let meta = database_rows::meta_of(&chain.state);
        let source = chain.clone();
        let sent = self.storage.write_snapshot(meta, Box::new(CommittedState(source)));
        if let Err(error) = sent {
            tracing::info!(height = %chain.height, %error, "snapshot_left_out");
        }
    }
}

/// Whether to write a snapshot at this height. `has_elapsed` tells whether that many of the newest blocks took
/// as long as on an open chain.
///
/// While blocks are faster, only one is written in about `busy_interval` blocks. Otherwise each would be replaced
/// before a joining node has downloaded it. All nodes skip the same ones, because headers have the times. The
/// first snapshot is never skipped, and an interval below the default is followed exactly.
fn is_due(
    height: Height,
    interval: u64,
    busy_interval: u64,
    has_elapsed: impl Fn(u64) -> bool,
) -> bool {
    height.0.is_multiple_of(interval)
        && (interval < SNAPSHOT_INTERVAL
            || height.0 == interval
            || height.0.is_multiple_of(busy_interval.next_multiple_of(interval))
            || has_elapsed(interval))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_blocks_do_not_replace_snapshots_sooner() {
        let due = |interval, busy_interval, has_elapsed: fn(u64) -> bool| -> Vec<u64> {
            (1..=10_000)
                .filter(|at| is_due(Height(*at), interval, busy_interval, has_elapsed))
                .collect()
        };
        assert_eq!(due(1_000, 5_000, |_| false), [1_000, 5_000, 10_000]);
        assert_eq!(due(3_000, 5_000, |_| false), [3_000, 6_000]);
        assert_eq!(due(1_000, 5_000, |_| true).len(), 10, "an idle chain");
        assert_eq!(due(1_000, 1_000, |_| false).len(), 10, "an open chain");
        assert_eq!(due(10, 5_000, |_| false).len(), 1_000);
    }
}
