//! Decides when a joining node stops waiting for a snapshot, and applies the blocks since the genesis. Pure.
//!
//! A chain has a checkpoint from its first block on, but a snapshot only much later. The checkpoint still
//! counts for a node that uses blocks: it is not in sync before it gets there, and halts if its blocks lead
//! elsewhere. So a peer that lies about snapshots can only make it take the slower way.

use std::collections::BTreeMap;

use palisade_net::{PeerId, PeerTip};
use palisade_protocol::units::Height;

use crate::agreement::snapshot_schedule::SNAPSHOT_INTERVAL;

/// How often one peer must say that it has no snapshot. It is asked once a second, and others can make an
/// offer meanwhile.
const REFUSALS_OF_YOUNG_CHAIN: u32 = 3;
/// The same, for a chain that has a snapshot unless its operators have chosen a longer interval.
const REFUSALS_OF_OLD_CHAIN: u32 = 120;

#[derive(Debug)]
pub(super) struct BlockFallback {
    /// The height of the checkpoint.
    height: Height,
    /// The peers that claim to have all blocks up to that height, with the number of their refusals.
    refusals: BTreeMap<PeerId, u32>,
}

impl BlockFallback {
    pub(super) const fn new(height: Height) -> Self {
        Self { height, refusals: BTreeMap::new() }
    }

    pub(super) fn tip_received(&mut self, peer: PeerId, tip: &PeerTip) {
        if tip.oldest <= Height(1) && tip.height >= self.height {
            self.refusals.entry(peer).or_default();
        } else {
            self.remove_peer(&peer);
        }
    }

    pub(super) fn remove_peer(&mut self, peer: &PeerId) {
        self.refusals.remove(peer);
    }

    /// Records that a peer has no snapshot. A peer that does not answer proves nothing.
    pub(super) fn refusal_received(&mut self, peer: &PeerId) {
        if let Some(count) = self.refusals.get_mut(peer) {
            *count = count.saturating_add(1);
        }
    }

    /// Whether to use blocks, provided that no peer offers a snapshot.
    pub(super) fn is_due(&self) -> bool {
        let is_young = self.height.0 <= SNAPSHOT_INTERVAL;
        let needed = if is_young { REFUSALS_OF_YOUNG_CHAIN } else { REFUSALS_OF_OLD_CHAIN };
        self.refusals.values().any(|count| *count >= needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of refusals after which a peer with these blocks is believed.
    fn refusals_needed(checkpoint: u64, oldest: u64, newest: u64) -> Option<u32> {
        let mut fallback = BlockFallback::new(Height(checkpoint));
        let peer = PeerId::random();
        let tip = PeerTip { height: Height(newest), oldest: Height(oldest), ..PeerTip::default() };
        fallback.tip_received(peer, &tip);
        (1..1_000).find(|_| {
            fallback.refusal_received(&peer);
            fallback.is_due()
        })
    }

    #[test]
    fn only_a_peer_with_all_blocks_ends_the_wait() {
        assert_eq!(refusals_needed(40, 1, 40), Some(REFUSALS_OF_YOUNG_CHAIN));
        assert_eq!(refusals_needed(5_000, 1, 5_000), Some(REFUSALS_OF_OLD_CHAIN));
        assert_eq!(refusals_needed(40, 2, 40), None, "it has pruned the first block");
        assert_eq!(refusals_needed(40, 1, 39), None, "it has not reached the checkpoint");
    }
}
