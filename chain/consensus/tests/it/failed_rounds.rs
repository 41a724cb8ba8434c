//! How long a machine waits before it gives up on a round.

use std::time::Duration;

use palisade_consensus::TimerKind;
use palisade_protocol::digest::BlockId;
use palisade_protocol::units::Round;
use palisade_protocol::vote::VoteKind;

use crate::manual_driver::{HEIGHT, ManualDriver, OWN};
use crate::messages::block;
use crate::node::ConsensusNode;

/// The timeout that follows these precommits of the three other validators.
fn wait_after(round: u32, precommits: [Option<BlockId>; 3]) -> Duration {
    let mut driver = ManualDriver::boot(ConsensusNode::validator(OWN), None);
    driver.enter(round);
    for (node, block) in precommits.into_iter().enumerate() {
        driver.vote(node, VoteKind::Precommit, round, block);
    }
    let mut timers = driver.timers.iter();
    let timer = timers.find(|(id, _)| id.kind == TimerKind::Precommit && id.round == Round(round));
    timer.unwrap().1
}

#[test]
fn only_a_first_round_that_cannot_succeed_ends_at_once() {
    let (proposed, _) = block((HEIGHT, 0));
    assert_eq!(wait_after(0, [None; 3]), Duration::ZERO);
    assert!(wait_after(0, [Some(proposed), Some(proposed), None]) > Duration::ZERO);
    assert!(wait_after(1, [None; 3]) > Duration::ZERO);
}
