//! Goal: one slow member does not set the pace of a job, and loses nothing but its pay.

use palisade_ledger::jobs::{JobPhase, SeatState};
use palisade_protocol::units::{Amount, Round};

use crate::seats::SeatBehaviour;
use crate::world::LedgerWorld;

#[test]
fn a_seat_gets_company_once_it_has_taken_twice_as_long_as_the_others() {
    // The others attest in the first or the third block, and the spare seat in the block after its call.
    for (idle_blocks, blocks) in [(0, 3), (2, 4)] {
        let mut world = LedgerWorld::consortium();
        world.tell(["mallory"], SeatBehaviour::Silent);
        let job = world.submit_to(&["mallory"]);
        world.blocks(idle_blocks);
        assert_eq!(world.step_until(|world| world.phase(job).is_decided()), blocks);
        assert_eq!((world.head(job).seats.len(), world.run(job)), (4, JobPhase::Settled));
        assert_eq!(world.seat(job, "mallory").paid, Amount::ZERO);
        assert!(world.state.held_slashes.is_empty());
    }
}

#[test]
fn the_slow_seat_can_still_be_first() {
    let mut world = LedgerWorld::consortium();
    world.tell(["mallory"], SeatBehaviour::Silent);
    let job = world.submit_to(&["mallory"]);
    world.step_until(|world| world.head(job).seats.len() == 4);
    let spare = world.holders(job).remove(3);
    world.tell([&spare], SeatBehaviour::Silent);
    world.tell(["mallory"], SeatBehaviour::Honest);
    assert_eq!(world.run(job), JobPhase::Settled);
    assert!(world.seat(job, "mallory").paid > Amount::ZERO);
    assert_eq!(world.seat(job, &spare).state, SeatState::Released);
}

#[test]
fn one_hasty_validator_and_protocol_1_call_no_spare_seat() {
    let old = LedgerWorld { block_ms: 100, ..LedgerWorld::new().closed() };
    for (mut world, silent) in [(LedgerWorld::consortium(), 2), (old, 1)] {
        let job = world.submit(world.spec("m"));
        world.tell(&world.holders(job)[..silent], SeatBehaviour::Silent);
        (0..5).for_each(|_| world.step());
        assert_eq!(world.head(job).seats.len(), 3);
    }
}

#[test]
fn a_member_that_has_missed_its_turn_is_called_last_for_a_while() {
    let mut world = LedgerWorld::consortium();
    let slow = world.header(&[]).builder;
    world.state = world.state.apply(&world.header_of_round(Round(1), &[]), &[]).unwrap().state;
    world.step();
    assert!(world.state.is_callable(&slow), "it has reported since");
    let is_called = |world: &mut LedgerWorld| {
        let jobs = world.submit_many("client-0", &world.spec("m"), 12);
        jobs.iter().any(|job| world.head(*job).seat(&slow).is_some())
    };
    assert!(!is_called(&mut world.fork()));
    world.blocks(world.state.params().pass_over_ms.0 / world.block_ms);
    assert!(is_called(&mut world));
}
