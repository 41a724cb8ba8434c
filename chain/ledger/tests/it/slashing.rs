//! Wrong results and false seals: the dispute, the held slash, its execution, and what it leaves alone.

use palisade_ledger::TxError;
use palisade_ledger::jobs::{JobPhase, SeatState};
use palisade_ledger::staking::{ExitReason, SlashCause};
use palisade_protocol::digest::JobId;
use palisade_protocol::events::{Event, FailCode, Offence};
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Height, TimeMs};

use crate::availability::DRAINED;
use crate::evidence::double_vote;
use crate::founders::short_hold;
use crate::jobs::BUSY;
use crate::seats::{RESERVATION, REWARD, SeatBehaviour};
use crate::staking::activate;
use crate::successor::successor;
use crate::world::{LedgerWorld, address};

/// The amounts that were slashed and burned, for each slash.
fn slashed(world: &LedgerWorld) -> Vec<(Amount, Amount)> {
    let slashes = world.events.iter().filter_map(|event| match event {
        Event::Slashed { amount, burned, .. } => Some((*amount, *burned)),
        _ => None,
    });
    slashes.collect()
}

fn has_seat(world: &LedgerWorld, job: JobId, name: &str) -> bool {
    world.head(job).seat(&world.validator(name)).is_some()
}

/// Four validators with the minimum bond of 100 PAL, of which each slash takes this much.
fn with_minimum_bonds(slash_pal: u64) -> LedgerWorld {
    let params = Params { wrong_slash_min: Amount::pal(slash_pal), ..Params::local() };
    LedgerWorld::with(params, &["alice", "bob", "carol", "mallory"].map(|name| (name, 100)))
}

fn unbond(world: &mut LedgerWorld, name: &str, pal: u64) {
    world.block(&[world.unbond_own(&format!("{name}/operator"), Amount::pal(pal))]);
}

#[test]
fn a_wrong_result_is_slashed_after_the_hold() {
    let mut world = LedgerWorld { block_ms: 100, ..LedgerWorld::with_params(short_hold()) };
    world.tell(["mallory"], SeatBehaviour::Wrong(1));
    let job = world.submit_to(&["mallory", "alice"]);
    assert_eq!(world.run(job), JobPhase::Settled);
    let head = world.head(job).clone();
    let half = REWARD.0 / 2;
    assert!(head.is_contested);
    assert_eq!(
        head.seats.iter().map(|seat| seat.paid.0).collect::<Vec<_>>(),
        [0, REWARD.0, half, half]
    );
    let price = palisade_protocol::params::price_with_fee(REWARD, 2);
    assert!(head.cost().0 <= price.0 + 2 * RESERVATION);
    assert!(!world.state.is_callable(&world.validator("mallory")));
    // The five blocks of the hold pass long before its three seconds.
    world.step_until(|world| {
        world.state.held_slashes.is_empty() || {
            assert_eq!(world.row("mallory").bond, Amount::pal(1_000));
            assert!(world.is_member("mallory", world.height().plus(2)));
            false
        }
    });
    assert_eq!(world.height(), head.decided.unwrap().plus(30));
    assert_eq!(slashed(&world), [(Amount::pal(50), Amount::pal(50))]);
    let id = world.validator("mallory");
    assert_eq!(world.state.scheduled_power(&id), Amount::pal(950));
    assert!(world.state.is_callable(&id));
}

#[test]
fn the_hold_also_waits_for_its_blocks() {
    let mut world = LedgerWorld::with_params(Params { slash_hold_blocks: 50, ..short_hold() });
    world.slash_for_wrong_result("mallory");
    let (_, head) = world.state.jobs.first().unwrap();
    assert_eq!(world.height(), head.decided.unwrap().plus(50));
}

#[test]
fn the_slash_has_a_minimum() {
    let params = Params { wrong_slash_min: Amount::pal(60), ..short_hold() };
    let mut world = LedgerWorld::with_params(params);
    world.slash_for_wrong_result("mallory");
    assert_eq!(slashed(&world), [(Amount::pal(60), Amount::pal(60))]);
}

/// A validator lies in all its seats, some of them after the first verdict, and then unbonds.
#[test]
fn many_wrong_results_are_one_offence_and_unbonding_does_not_escape_it() {
    let mut world = LedgerWorld::new();
    let jobs: Vec<_> = (0..12).map(|_| world.submit_to(&["mallory"])).collect();
    let lies = world.report_of("mallory", |job| {
        if job == jobs[11] { SeatBehaviour::Silent } else { SeatBehaviour::Wrong(1) }
    });
    world.block(&[lies.unwrap()]);
    unbond(&mut world, "mallory", 800);
    // The others decide the first job alone.
    while world.phase(jobs[0]) == JobPhase::Running {
        let conduct =
            |job| if job == jobs[0] { SeatBehaviour::Honest } else { SeatBehaviour::Silent };
        let reports = ["alice", "bob", "carol"].map(|name| world.report_of(name, conduct));
        world.block(&reports.into_iter().flatten().collect::<Vec<_>>());
    }
    assert_eq!(world.seat(jobs[11], "mallory").state, SeatState::Open);
    world.tell(["mallory"], SeatBehaviour::Wrong(1));
    for job in jobs {
        assert_eq!(world.run(job), JobPhase::Settled);
    }
    world.step_until(|world| world.state.held_slashes.is_empty());
    assert_eq!(
        slashed(&world).iter().map(|(amount, _)| *amount).collect::<Vec<_>>(),
        [Amount::pal(50)]
    );
    assert_eq!(world.row("mallory").bond, Amount::pal(150));
    assert_eq!(world.unbonding("mallory"), [Amount::pal(800)]);
}

/// The job and then the hold each outlast the unbonding period.
#[test]
fn stake_is_not_paid_out_while_a_job_or_a_held_slash_needs_it() {
    let params = Params {
        evidence_age_blocks: 10,
        evidence_age_ms: TimeMs(1_000),
        unbonding_blocks: 12,
        unbonding_ms: TimeMs(1_200),
        slash_hold_ms: TimeMs(1_000),
        idle_block_interval_ms: TimeMs(100),
        ..short_hold()
    };
    let mut world = LedgerWorld { block_ms: 100, ..LedgerWorld::with_params(params) };
    let job = world.submit_to(&["mallory"]);
    unbond(&mut world, "mallory", 1_000);
    unbond(&mut world, "alice", 500);
    world.blocks(30);
    assert_eq!(world.state.unbonding.len(), 2);
    world.tell(["mallory"], SeatBehaviour::Wrong(1));
    assert_eq!(world.run(job), JobPhase::Settled);
    assert_eq!(
        (world.unbonding("alice"), world.unbonding("mallory")),
        (vec![], vec![Amount::pal(1_000)])
    );
    let before = world.balance("mallory/operator");
    world.step_until(|world| world.state.unbonding.is_empty());
    assert_eq!(world.balance("mallory/operator"), before.saturating_add(Amount::pal(950)));
}

#[test]
fn a_faulty_fifth_changes_no_result_and_gets_one_slash_each() {
    let mut world = LedgerWorld { block_ms: 1, ..LedgerWorld::of_equals(10) };
    world.tell(["a", "b"], SeatBehaviour::Wrong(1));
    for job in world.submit_many("client-0", &world.spec("m"), 30) {
        assert_eq!(world.run(job), JobPhase::Settled);
        assert_eq!(world.head(job).answer, Some(crate::seats::answer(job, 0)));
    }
    assert_eq!(world.state.held_slashes.len(), 2);
}

/// One validator lies, two abstain, and an honest one is offline.
#[test]
fn abstaining_from_a_dispute_does_not_stop_it() {
    let mut world = LedgerWorld::of_equals(10);
    world.tell(["a"], SeatBehaviour::Wrong(1));
    world.tell(["b", "c", "d"], SeatBehaviour::Silent);
    let job = world.submit_to(&["a", "b"]);
    assert_eq!(world.run(job), JobPhase::Settled);
    assert_eq!((world.head(job).attesters().count(), world.state.held_slashes.len()), (6, 1));
}

#[test]
fn moving_stake_around_a_verdict_does_not_change_the_slash() {
    let mut world = LedgerWorld::new();
    world.tell(["mallory"], SeatBehaviour::Wrong(1));
    let job = world.submit_to(&["mallory"]);
    unbond(&mut world, "mallory", 700);
    world.run(job);
    world.block(&[world.bond_own("mallory/operator", Amount::pal(333))]);
    unbond(&mut world, "mallory", 7);
    world.end_holds();
    assert_eq!(world.slashable("mallory"), Amount::pal(1_333 - 50));
}

#[test]
fn a_slash_takes_unbonding_stake_once_the_bond_is_used_up() {
    let mut world =
        LedgerWorld::with(Params::local(), &[("a", 4_000), ("b", 4_000), ("mallory", 3_000)]);
    world.contradict("mallory");
    unbond(&mut world, "mallory", 20);
    unbond(&mut world, "mallory", 2_880);
    world.end_holds();
    assert_eq!(world.row("mallory").bond, Amount::ZERO);
    assert_eq!(world.unbonding("mallory"), [Amount::pal(2_850)]);
}

/// The thief is a client too, and lies in every seat. Two honest validators are drained, so that it gets seats.
#[test]
fn a_stolen_session_key_costs_one_slash_for_each_hold() {
    let mut world = LedgerWorld::new();
    world.block(&["alice", "bob"].map(|name| world.report(name, DRAINED, Vec::new())));
    world.tell(["mallory"], SeatBehaviour::Wrong(1));
    let hold_blocks = world.state.params().slash_hold_blocks;
    while world.height() < Height(2 * hold_blocks) {
        let job = world.submit(world.spec("m"));
        assert_eq!(world.run(job), JobPhase::Settled);
        assert!(world.head(job).is_contested);
    }
    world.end_holds();
    // 1,000 PAL × 0.95²
    assert_eq!(world.row("mallory").bond, Amount(902_500_000));
}

#[test]
fn an_offender_is_called_only_if_the_other_available_validators_do_not_suffice() {
    for world in [LedgerWorld::new(), LedgerWorld::new().closed()] {
        let mut world = LedgerWorld { block_ms: 1, ..world };
        world.contradict("mallory");
        for job in world.submit_many("client-0", &world.spec("m"), 20) {
            assert_eq!(world.run(job), JobPhase::Settled);
            assert!(!has_seat(&world, job, "mallory"));
        }
        // The others are then one too few.
        let spare = 4 - usize::from(world.state.first_call_max());
        let missing = &["alice", "bob"][..spare];

        let mut declining = world.fork();
        declining.tell(missing, BUSY);
        let job = declining.submit(declining.spec("m"));
        assert_eq!(declining.run(job), JobPhase::Settled);
        assert_eq!(declining.holders(job)[3], "mallory");

        let drains = missing.iter().map(|name| world.report(name, DRAINED, Vec::new()));
        world.block(&drains.collect::<Vec<_>>());
        let job = world.submit(world.spec("m"));
        assert_eq!(world.holders(job).last().unwrap(), "mallory");
        assert_eq!(world.run(job), JobPhase::Settled);
        assert_eq!(world.seat(job, "mallory").paid, REWARD);
    }
}

#[test]
fn an_offender_is_called_before_a_silent_validator() {
    let mut world = LedgerWorld { block_ms: 1, ..LedgerWorld::new().closed() };
    world.contradict("mallory");
    world.tell(["bob"], SeatBehaviour::Silent);
    let missed = world.submit(world.spec("m"));
    world.step_until(|world| world.seat(missed, "bob").state == SeatState::Missed);
    for job in world.submit_many("client-0", &world.spec("m"), 20) {
        assert!(has_seat(&world, job, "mallory") && !has_seat(&world, job, "bob"));
    }
}

#[test]
fn a_tombstoned_validator_is_not_called_even_if_the_job_then_fails() {
    let mut world = LedgerWorld::new();
    let running = world.submit_to(&["alice", "bob"]);
    world.block(&[double_vote(&world, "mallory", world.height())]);
    assert!(world.is_member("mallory", world.height().next()), "it still votes in the next block");
    let started_meanwhile = world.submit(world.spec("m"));
    world.tell(["alice", "bob"], BUSY);
    for job in [running, started_meanwhile] {
        assert_eq!(world.run(job), JobPhase::Failed(FailCode::NotAttested));
        assert!(!has_seat(&world, job, "mallory"));
    }
}

#[test]
fn on_an_open_chain_a_validator_leaves_the_set_below_half_of_the_minimum_bond() {
    let mut world = with_minimum_bonds(25);
    let id = world.validator("mallory");
    for power in [75, 50] {
        world.slash_for_wrong_result("mallory");
        assert_eq!(world.state.scheduled_power(&id), Amount::pal(power));
        assert_eq!(world.state_name("mallory"), "active");
    }
    let (genesis, _) = successor(&world, &[]);
    assert_eq!(genesis.validators.len(), 4);

    world.slash_for_wrong_result("mallory");
    assert!(!world.is_member("mallory", world.height().plus(2)));
    assert_eq!(world.state_name("mallory"), "bond_too_low");
    assert!(!world.state.awaits_heartbeat(&id));
    assert_eq!(world.refused(activate(&world, "mallory")).code(), "staking.below_min_bond");
    let (genesis, next) = successor(&world, &[]);
    assert_eq!(genesis.validators.len(), 3);
    let balance = world.balance("mallory/operator").saturating_add(Amount::pal(25));
    assert_eq!(next.balance(&address("mallory/operator")), balance);

    world.raise_bond("mallory", 25);
    assert_eq!(world.state.scheduled_power(&id), Amount::pal(50));
}

/// Carol is away, so that every vote and every job needs the offender.
#[test]
fn a_member_keeps_its_vote_and_its_seats_although_a_slash_has_taken_its_whole_bond() {
    let mut world = with_minimum_bonds(100).closed();
    world.slash_for_wrong_result("mallory");
    assert_eq!(world.row("mallory").bond, Amount::ZERO);
    world.tell(["carol"], SeatBehaviour::Silent);
    world.blocks(2 * world.state.params().voting_blocks);
    assert_eq!(world.state_name("mallory"), "active");
    assert!(world.member("mallory").may_validate);
    assert!(!world.events.iter().any(|event| matches!(event, Event::SetChanged { .. })));

    let job = world.submit(world.spec("m"));
    assert_eq!(world.run(job), JobPhase::Settled);
    let proposal = world.propose("mallory", crate::members::expel("bank"));
    assert_eq!(world.vote(&["alice", "bob", "mallory"], proposal, true), ProposalState::Executed);

    let (_, next) = successor(&world, &[]);
    let (id, row) = next.validator_of_operator(&address("mallory/operator")).unwrap();
    assert_eq!(row.bond, Amount::ZERO);
    assert_eq!(next.scheduled_power(&id), next.params().self_bond_min);
}

#[test]
fn a_validator_that_slashes_have_left_below_the_minimum_can_only_withdraw_everything() {
    for slash_pal in [25, 100] {
        for mut world in [with_minimum_bonds(slash_pal), with_minimum_bonds(slash_pal).closed()] {
            world.slash_for_wrong_result("mallory");
            let part = world.unbond_own("mallory/operator", Amount::pal(1));
            let error = world.refused(part);
            assert!(matches!(error, TxError::BelowMinBond { .. } | TxError::NotBonded { .. }));
            unbond(&mut world, "mallory", 100 - slash_pal);
            assert_eq!(world.row("mallory").exit, Some(ExitReason::Gone));
        }
    }
}

/// The validator has a quarter of the power, so double signing leaves 7/16 of its stake.
#[test]
fn double_signing_is_slashed_in_addition_to_a_wrong_result() {
    let mut world = LedgerWorld::new();
    world.contradict("mallory");
    world.block(&[double_vote(&world, "mallory", world.height())]);
    world.end_holds();
    assert_eq!(world.slashable("mallory"), Amount::pal(950).share(7, 16));
}

/// Runs a job in which mallory copies the answer of another seat.
fn run_copied(world: &mut LedgerWorld, conduct: SeatBehaviour) -> JobId {
    world.tell(["mallory"], conduct);
    let job = world.submit_to(&["mallory"]);
    assert_eq!(world.run(job), JobPhase::Settled);
    world.tell(["mallory"], SeatBehaviour::Honest);
    job
}

#[test]
fn a_false_seal_is_slashed_like_a_wrong_result() {
    for conduct in [SeatBehaviour::CopyAnswer, SeatBehaviour::CopySeal] {
        for mut world in [LedgerWorld::new(), LedgerWorld::new().closed()] {
            let job = run_copied(&mut world, conduct);
            let id = world.validator("mallory");
            let held = world.state.held_slashes.iter().map(|(key, row)| (key.0, row.cause.clone()));
            assert_eq!(held.collect::<Vec<_>>(), [(id, SlashCause::FalseSeal { job })]);
            world.state = world.reloaded();
            world.end_holds();
            let amount = Amount::pal(50);
            assert!(world.events.contains(&Event::Slashed {
                validator: id,
                offence: Offence::FalseSeal,
                amount,
                burned: amount,
                job: Some(job),
                evidence: None,
            }));
            assert_eq!(world.row("mallory").bond, Amount::pal(950));
            assert!(world.state.is_callable(&id));
        }
    }
}

#[test]
fn a_vote_cancels_the_slash_for_a_false_seal() {
    let mut world = LedgerWorld::new().closed();
    let job = run_copied(&mut world, SeatBehaviour::CopySeal);
    let validator = world.validator("mallory");
    world.enact(Action::CancelSlashes { validators: vec![validator] });
    let amount = Amount::pal(50);
    assert!(world.events.contains(&Event::SlashCancelled { validator, job, amount }));
    assert!(world.state.held_slashes.is_empty());
}

#[test]
fn a_false_seal_and_a_wrong_result_within_one_hold_are_one_offence() {
    let mut world = LedgerWorld::new();
    let jobs = [(); 2].map(|()| world.submit_to(&["mallory"]));
    while !jobs.iter().all(|job| world.phase(*job).is_end()) {
        let lie =
            |job| if job == jobs[0] { SeatBehaviour::Wrong(1) } else { SeatBehaviour::CopySeal };
        let honest =
            ["alice", "bob", "carol"].map(|it| world.report_of(it, |_| SeatBehaviour::Honest));
        let reports = honest.into_iter().chain([world.report_of("mallory", lie)]);
        world.select_block(&reports.flatten().collect::<Vec<_>>());
    }
    assert!(world.head(jobs[0]).is_contested);
    assert!(world.names_of_events(jobs[1]).contains(&"Missed"));
    assert_eq!(world.state.held_slashes.len(), 1);
}

#[test]
fn no_seal_is_judged_without_the_trace() {
    let mut world = LedgerWorld::new();
    world.tell(["alice", "bob", "carol"], SeatBehaviour::Withhold);
    run_copied(&mut world, SeatBehaviour::CopyAnswer);
    assert!(world.state.held_slashes.is_empty());
}
