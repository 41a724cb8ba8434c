//! The rewards of blocks and seats, and who receives them.

use palisade_ledger::money::MoveReason;
use palisade_protocol::units::{Amount, Height, Round};

use crate::seats::REWARD;
use crate::world::LedgerWorld;

impl LedgerWorld {
    /// With a reward pool that pays one PAL for the first two seconds.
    pub(crate) fn rewarding(self) -> Self {
        self.founded(|genesis| genesis.reward_pool = Amount::pal(1_000_000))
    }
}

#[test]
fn a_block_earns_its_builder_by_the_interval_before_it_up_to_two_seconds() {
    for (block_ms, reward) in [(500, 250_000), (2_000, 1_000_000), (60_000, 1_000_000)] {
        let mut world = LedgerWorld { block_ms, ..LedgerWorld::new().rewarding() };
        world.blocks(1);
        world.block_ms = 1_000;
        let builder = world.name_of(&world.header(&[]).builder);
        let operator = format!("{builder}/operator");
        let before = world.balance(&operator);
        world.blocks(1);
        assert_eq!(world.balance(&operator), before.saturating_add(Amount(reward)));
        assert_eq!(world.row(&builder).earnings.blocks, Amount(reward));
        assert_eq!(world.row(&builder).bond, Amount::pal(1_000), "a reward is not bonded");
    }
}

/// Blocks come every half second, and mallory stamps its own 950 ms later.
#[test]
fn a_clock_that_is_ahead_earns_no_more_than_its_blocks() {
    let mut world = LedgerWorld::new().rewarding();
    let mut clock = world.state.head().time_ms.0;
    let mut blocks = [0; 2];
    let mut rewards = [0; 2];
    for _ in 0..400 {
        let roster = world.state.roster(world.height().next()).unwrap();
        let is_ahead = roster.proposer(Round::ZERO).unwrap().id == world.validator("mallory");
        clock += 500;
        let stamp = clock + if is_ahead { 950 } else { 0 };
        world.block_ms = stamp.saturating_sub(world.state.head().time_ms.0);
        world.blocks(1);
        if world.height() > Height(64) {
            blocks[usize::from(is_ahead)] += 1;
            rewards[usize::from(is_ahead)] += world.moved(MoveReason::Reward);
        }
    }
    for mean in [0, 1].map(|group| rewards[group] / blocks[group]) {
        assert!(mean.abs_diff(250_000) < 2_500, "{rewards:?} for {blocks:?} blocks");
    }
}

#[test]
fn a_validator_that_has_exited_earns_nothing_for_its_last_blocks() {
    let mut world = LedgerWorld::of_equals(1).rewarding();
    world.blocks(2);
    assert!(world.moved(MoveReason::Reward) > 0);
    world.block(&[world.unbond_own("a/operator", Amount::pal(1_000))]);
    assert_eq!(world.moved(MoveReason::Reward), 0);
}

#[test]
fn a_seat_earns_its_operator_the_whole_reward() {
    let mut world = LedgerWorld::new();
    let job = world.submit_to(&["alice"]);
    let balance = world.balance("alice/operator");
    world.run(job);
    assert_eq!(world.balance("alice/operator"), balance.saturating_add(REWARD));
    assert_eq!(world.row("alice").earnings.seats, REWARD);
}
