//! Availability and silence. Neither changes the validator set.

use palisade_ledger::TxError;
use palisade_ledger::jobs::{JobPhase, SeatState};
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::tx::{HostStatus, UnavailableReason};

use crate::seats::SeatBehaviour;
use crate::world::LedgerWorld;

pub(crate) const DRAINED: Option<HostStatus> =
    Some(HostStatus::Unavailable(UnavailableReason::Drained));

#[test]
fn a_validator_that_misses_a_seat_is_silent_until_its_next_report() {
    let mut world = LedgerWorld::new();
    for _ in 0..4 {
        world.tell(["mallory"], SeatBehaviour::Silent);
        let job = world.submit_to(&["mallory"]);
        world.step_until(|world| world.seat(job, "mallory").state == SeatState::Missed);
        assert_eq!(world.row("mallory").availability, Availability::Silent);
        let jobs = world.submit_many("client-0", &world.spec("m"), 20);
        assert!(jobs.iter().all(|job| !world.holders(*job).contains(&"mallory".to_owned())));
        world.block(&[world.report("mallory", None, Vec::new())]);
        assert_eq!(world.row("mallory").availability, Availability::Available);
        assert_eq!(world.refused(world.report("mallory", None, Vec::new())), TxError::StaleReport);
    }
    assert!(!world.events.iter().any(|event| matches!(event, Event::SetChanged { .. })));
}

/// Builders have omitted all honest reports until every honest validator has missed a seat.
#[test]
fn silent_validators_are_called_if_the_others_are_too_few() {
    let mut world = LedgerWorld::new();
    world.tell(["alice", "bob", "carol"], SeatBehaviour::Silent);
    let stalled = world.submit(world.spec("m"));
    world.run(stalled);
    assert_eq!(
        world.state.validators.iter().filter(|(id, _)| world.state.is_callable(id)).count(),
        1
    );
    world.conduct.clear();
    let job = world.submit(world.spec("m"));
    assert_eq!(world.holders(job)[0], "mallory");
    world.step();
    assert_eq!(world.phase(job), JobPhase::Final);
    assert!(world.state.validators.iter().all(|(id, _)| world.state.is_callable(id)));
}

#[test]
fn a_miss_does_not_end_a_drain() {
    let mut world = LedgerWorld::new();
    world.tell(["bob"], SeatBehaviour::Silent);
    let job = world.submit_to(&["bob"]);
    world.block(&[world.report("bob", DRAINED, Vec::new())]);
    world.step_until(|world| world.seat(job, "bob").state == SeatState::Missed);
    assert_eq!(
        world.row("bob").availability,
        Availability::Unavailable(UnavailableReason::Drained)
    );
}

/// The client withholds its input from bob until others have made the job final.
#[test]
fn a_late_seat_that_speaks_afterwards_has_not_missed() {
    let mut world = LedgerWorld::new();
    world.tell(["bob"], SeatBehaviour::Silent);
    let job = world.submit_to(&["bob"]);
    world.run(job);
    assert_eq!(world.seat(job, "bob").state, SeatState::Overdue);
    world.conduct.clear();
    world.step();
    world.blocks(40);
    assert_eq!(
        (world.seat(job, "bob").state, world.row("bob").availability),
        (SeatState::Released, Availability::Available)
    );
}

#[test]
fn a_decline_is_no_miss_and_silence_until_the_deadline_is() {
    let mut world = LedgerWorld::new();
    world.tell(["alice"], SeatBehaviour::Decline(DeclineReason::MemoryLimit));
    world.tell(["bob", "carol", "mallory"], SeatBehaviour::Silent);
    let job = world.submit_to(&["alice", "bob"]);
    world.step_until(|world| world.seat(job, "bob").state == SeatState::Missed);
    assert_eq!(world.height(), world.seat(job, "bob").deadline);
    assert_eq!(
        ["alice", "bob"].map(|name| world.row(name).availability),
        [Availability::Available, Availability::Silent]
    );
}

#[test]
fn unavailable_validators_are_called_only_if_the_others_do_not_suffice() {
    let mut world = LedgerWorld::new();
    world.block(&["alice", "bob"].map(|name| world.report(name, DRAINED, Vec::new())));
    for job in world.submit_many("client-0", &world.spec("m"), 24) {
        assert_eq!((world.run(job), world.head(job).seats.len()), (JobPhase::Settled, 2));
        assert!(world.holders(job).iter().all(|name| name == "carol" || name == "mallory"));
    }
    world.tell(["mallory"], SeatBehaviour::Decline(DeclineReason::Unavailable));
    let job = world.submit(world.spec("m"));
    assert_eq!((world.run(job), world.head(job).seats.len()), (JobPhase::Settled, 3));
}
