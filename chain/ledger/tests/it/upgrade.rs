//! Upgrades as the ledger sees them. `testnet/suite/operations/governance.py` goes on with a second binary.

use palisade_ledger::jobs::JobPhase;
use palisade_ledger::{BlockInvalid, PROTOCOL_VERSION, State};
use palisade_protocol::digest::sha256;
use palisade_protocol::events::FailCode;
use palisade_protocol::governance::{Action, ProposalState, Release, Upgrade};
use palisade_protocol::units::{Amount, Height, TimeMs};

use crate::governance::set;
use crate::world::LedgerWorld;

pub(crate) fn upgrade_at(height: Height) -> Upgrade {
    Upgrade {
        height,
        protocol: PROTOCOL_VERSION + 1,
        binary_hashes: vec![sha256(b"binary")],
        conformance: sha256(b"engine"),
    }
}

#[test]
fn the_last_block_of_a_release_refunds_running_jobs_and_starts_none() {
    let mut world = LedgerWorld::new();
    world.enact(Action::ScheduleUpgrade(upgrade_at(Height(30))));
    world.step_until(|world| world.height() == Height(27));
    let running = world.submit(world.spec("running"));
    assert!(!world.state.needs_newer_release());
    let queued = world.submit(world.spec("queued"));
    assert_eq!(
        (world.phase(running), world.head(running).cost()),
        (JobPhase::Failed(FailCode::Upgrade), Amount::ZERO)
    );
    assert_eq!(world.phase(queued), JobPhase::Queued);
    assert!(world.state.validators.iter().all(
        |(id, _)| world.state.is_callable(id) && world.state.pending_seats(id).next().is_none()
    ));

    // A restart changes nothing.
    world.state = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
    assert_eq!(world.state.governance().conformance, sha256(b"engine"));
    assert_eq!(world.try_block(&[]), Err(BlockInvalid::Protocol(PROTOCOL_VERSION + 1)));
}

#[test]
fn an_upgrade_can_be_cancelled_in_its_last_block() {
    let mut world = LedgerWorld::new();
    world.enact(Action::ScheduleUpgrade(upgrade_at(Height(30))));
    let second = world.proposal("bob", Action::ScheduleUpgrade(upgrade_at(Height(90))));
    assert_eq!(world.refused(second).to_string(), "another upgrade is pending");
    world.step_until(|world| world.height() == Height(27));
    world.enact(Action::CancelUpgrade);
    world.blocks(5);
    assert_eq!((world.state.protocol(), world.state.coming_upgrade()), (1, None));
}

#[test]
fn an_upgrade_fails_if_its_height_passes_during_the_timelock() {
    let mut world = LedgerWorld { block_ms: 100, ..LedgerWorld::new() };
    let proposal = world.propose("alice", Action::ScheduleUpgrade(upgrade_at(Height(30))));
    world.vote(&["alice", "bob", "carol"], proposal, true);
    assert_eq!(world.state.coming_upgrade().unwrap().upgrade, upgrade_at(Height(30)));
    assert_eq!((world.outcome(proposal), world.state.protocol()), (ProposalState::Failed, 1));
}

#[test]
fn a_rehearsal_executes_blocks_that_nobody_has_signed() {
    let mut world = LedgerWorld::new();
    world.submit(world.spec("open"));
    let rehearsed = world.state.rehearse_upgrade(5).unwrap();
    assert_eq!(rehearsed.height(), world.height().plus(5));
    assert_eq!(rehearsed.protocol(), palisade_ledger::PROTOCOL_VERSION);
}

fn upgrade_after(world: &LedgerWorld, wait_ms: u64) -> (TimeMs, Action) {
    let Upgrade { protocol, binary_hashes, conformance, .. } = upgrade_at(Height::ZERO);
    let time_ms = TimeMs(world.state.head().time_ms.0 + wait_ms);
    let release = Release { protocol, binary_hashes, conformance };
    (time_ms, Action::ScheduleTimedUpgrade { time_ms, release })
}

#[test]
fn an_upgrade_comes_at_its_time_at_any_load() {
    for block_ms in [100, 1_000] {
        let mut world = LedgerWorld { block_ms, ..LedgerWorld::consortium() };
        let (time_ms, action) = upgrade_after(&world, 60_000);
        let proposal = world.propose("alice", action);
        world.vote(&["alice", "bob", "carol"], proposal, true);
        assert_eq!(world.state.coming_upgrade().unwrap().time_ms, Some(time_ms));
        world.enact(set("seat_base", 15_000));
        world.step_until(|world| world.state.needs_newer_release());
        assert_eq!(world.state.head().time_ms, time_ms);
    }
}

#[test]
fn a_timed_upgrade_is_vetoed_until_its_time_and_fails_after_a_late_vote() {
    let mut world = LedgerWorld::consortium();
    let (_, too_soon) = upgrade_after(&world, 5_000);
    assert_eq!(world.refused(world.proposal("alice", too_soon)).code(), "gov.bad_action");
    let proposal = world.propose("alice", upgrade_after(&world, 15_000).1);
    let mut late = world.fork();
    late.blocks(60);
    assert_eq!(late.vote(&["alice", "bob", "carol"], proposal, true), ProposalState::Failed);
    world.vote(&["alice", "bob", "carol"], proposal, true);
    world.blocks(140);
    assert_eq!(world.vote(&["alice", "bob", "carol"], proposal, false), ProposalState::Vetoed);
    assert_eq!(world.state.coming_upgrade(), None);
}

#[test]
fn no_block_of_protocol_1_has_an_action_that_its_first_release_cannot_decode() {
    let mut world = LedgerWorld::new();
    let proposal = world.proposal("alice", upgrade_after(&world, 60_000).1);
    assert!(matches!(world.try_block(&[proposal]), Err(BlockInvalid::Tx { .. })));
}

#[test]
fn a_chain_of_protocol_1_goes_on_with_the_next() {
    let mut world = LedgerWorld::new().closed();
    let conformance = world.genesis.conformance;
    let upgrade = Upgrade { protocol: 2, conformance, ..upgrade_at(Height(30)) };
    world.enact(Action::ScheduleUpgrade(upgrade));
    world.step_until(|world| world.height() == Height(28));
    assert_eq!(world.header(&[]).results, None);
    let queued = world.submit(world.spec("queued"));
    assert!(world.header(&[]).proves_own_results());
    assert_eq!(world.run(queued), JobPhase::Settled);
}
