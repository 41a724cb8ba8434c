//! Decides when the transactions of this node's clients are gossiped again. Peers miss the first
//! message if the links are down or they restart, and a missed transaction blocks all later ones of
//! its account. Time is counted in blocks, which resume when the links do. Pure.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::BTreeMap;

use palisade_protocol::digest::TxId;
use palisade_protocol::units::Height;

/// Blocks until the first retry. The pause then doubles up to the maximum, which is well below the
/// 200 blocks for which clients sign.
const PAUSE_BLOCKS_MIN: u64 = 4;
const PAUSE_BLOCKS_MAX: u64 = 16;
/// Transactions that are repeated after one block: as many as fit into a gossip message.
const REPEATED_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// Transactions with their last pauses, by the height at which they are due and their order of
    /// arrival.
    due: BTreeMap<(Height, u64), (TxId, u64)>,
    arrivals: u64,
}

impl Repeats {
    /// Adds a transaction that was gossiped for the first time after the block at `height`.
    pub(super) fn add(&mut self, id: TxId, height: Height) {
        self.arrivals = self.arrivals.saturating_add(1);
        self.due.insert((height.plus(PAUSE_BLOCKS_MIN), self.arrivals), (id, PAUSE_BLOCKS_MIN));
    }

    /// The transactions to gossip after the block at `height`. Forgets those that no longer wait.
    pub(super) fn take_due(&mut self, height: Height, waits: impl Fn(&TxId) -> bool) -> Vec<TxId> {
        self.due.retain(|_, (id, _)| waits(id));
        let mut taken = Vec::new();
        while taken.len() < REPEATED_MAX
            && let Some(first) = self.due.first_entry().filter(|first| first.key().0 <= height)
        {
            let ((_, arrival), (id, pause)) = first.remove_entry();
            let pause = pause.saturating_mul(2).min(PAUSE_BLOCKS_MAX);
            self.due.insert((height.plus(pause), arrival), (id, pause));
            taken.push(id);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;

    use super::*;

    fn id(number: u8) -> TxId {
        TxId(sha256(&[number]))
    }

    #[test]
    fn a_transaction_is_repeated_with_growing_pauses_while_it_waits() {
        let mut repeats = Repeats::default();
        repeats.add(id(1), Height(10));
        let is_due = |height: &u64| !repeats.take_due(Height(*height), |_| *height < 60).is_empty();
        assert_eq!((11..100).filter(is_due).collect::<Vec<_>>(), [14, 22, 38, 54]);
        assert!(repeats.due.is_empty());
    }

    #[test]
    fn a_backlog_is_spread_over_blocks_in_order_of_arrival() {
        let mut repeats = Repeats::default();
        let ids = (0..100).map(id).collect::<Vec<_>>();
        ids.iter().for_each(|id| repeats.add(*id, Height(0)));
        assert_eq!(repeats.take_due(Height(4), |_| true), ids[..REPEATED_MAX]);
        assert_eq!(repeats.take_due(Height(5), |_| true), ids[REPEATED_MAX..]);
    }
}
