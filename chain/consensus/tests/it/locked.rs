//! Tests of the blocks that a machine keeps across the rounds of a height: the block it is locked
//! on, and blocks that were built for a later round.

use palisade_consensus::{BlockValidity, ConsensusRecord};
use palisade_protocol::units::Round;
use palisade_protocol::vote::{BodyPlace, VoteKind};

use crate::manual_driver::{HEIGHT, ManualDriver, OWN};
use crate::node::ConsensusNode;

/// Starts a machine whose driver finds every block valid.
fn boot(disk: ConsensusNode) -> ManualDriver {
    ManualDriver::boot(disk, Some(BlockValidity::Valid { early_by_ms: 0 }))
}

fn logged_blocks(driver: &ManualDriver) -> usize {
    let is_block = |record: &&ConsensusRecord| matches!(record, ConsensusRecord::Block { .. });
    driver.disk.log.iter().filter(is_block).count()
}

/// Goal: the block that a machine is locked on is available after a restart, however many other
/// blocks were proposed at that height.
#[test]
fn locked_block_survives_the_replay_of_many_others() {
    let mut driver = boot(ConsensusNode::validator(OWN));
    // The machine locks on the first block of another proposer, after a polka (prevote quorum).
    let (mut round, _) = driver.turns(HEIGHT, 0..2)[0];
    let locked = driver.propose((HEIGHT, round), BodyPlace::Inline);
    (0..2).for_each(|node| driver.vote(node, VoteKind::Prevote, round, Some(locked)));
    // Sixteen valid blocks without a polka follow: twice as many as the machine keeps per height.
    while logged_blocks(&driver) < 17 {
        round += 1;
        driver.enter(round);
        if driver.proposer((HEIGHT, round)) != OWN {
            driver.propose((HEIGHT, round), BodyPlace::Inline);
        }
        assert!(round < 100);
    }
    assert!(driver.machine.window().block(&locked).is_some(), "before the restart");
    let restarted = boot(driver.disk);
    assert!(restarted.machine.window().block(&locked).is_some(), "after the restart");
    assert_eq!(restarted.machine.round(), Round(round));
}

/// Goal: a block is not accepted before the round that it was built for. Otherwise a proposer could
/// make the ledger count missed turns for the proposers of rounds that never began.
/// Method: the machine logs a block when it accepts it, so the test counts logged blocks.
#[test]
fn a_block_waits_for_the_round_it_was_built_for() {
    let mut driver = boot(ConsensusNode::validator(OWN));
    let mut round = 0;
    while [round, round + 2].iter().any(|round| driver.proposer((HEIGHT, *round)) == OWN) {
        round += 1;
        driver.enter(round);
    }
    let turn = (HEIGHT, round);
    let built = (HEIGHT, round + 2);
    let early = driver.propose_built(turn, built, BodyPlace::Inline);
    for later in round + 1..round + 3 {
        driver.enter(later);
        assert_eq!(logged_blocks(&driver), 0, "in round {later}");
    }
    assert_eq!(driver.propose(built, BodyPlace::Inline), early);
    assert_eq!(logged_blocks(&driver), 1);
}
