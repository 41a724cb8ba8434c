//! Byzantine profile `slow-sync`: slows down peers that are catching up. It answers each block sync
//! request with only one block, shortly before the request would time out.

use std::time::Duration;

use palisade_actors::byzantine::ByzantineProfile;
use palisade_net::EncodedDecision;

/// Delay of each response. It stays below the timeout of the requesting node, which is at least 2.1 s.
const DELAY: Duration = Duration::from_millis(1_700);

#[derive(Debug)]
pub(super) struct SlowSync;

impl ByzantineProfile for SlowSync {
    fn name(&self) -> &'static str {
        "slow-sync"
    }

    fn decided_blocks(&self, mut blocks: Vec<EncodedDecision>) -> Vec<EncodedDecision> {
        std::thread::sleep(DELAY);
        blocks.truncate(1);
        blocks
    }
}
