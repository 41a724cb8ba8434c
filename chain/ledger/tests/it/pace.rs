//! Goal: periods that are counted in blocks keep their length in time on a chain with blocks of 100 ms.

use palisade_protocol::units::Height;

use crate::world::LedgerWorld;

#[test]
fn a_period_is_no_shorter_while_blocks_are_fast_and_no_longer_while_they_are_idle() {
    for (block_ms, blocks) in [(100, 20), (250, 8), (500, 4), (2_000, 4)] {
        let mut world = LedgerWorld { block_ms, ..LedgerWorld::new() };
        world.blocks(30);
        let start: Height = world.state.height().minus(blocks);
        assert!(world.state.has_elapsed(start, 4), "{block_ms} ms");
        assert!(!world.state.has_elapsed(start.next(), 4), "{block_ms} ms");
        assert_eq!(world.state.start_of_last(4), start.next(), "{block_ms} ms");
    }
}
