//! Wrong results: the dispute, the held slash, and its execution.

use palisade_ledger::jobs::{Phase, SeatState};
use palisade_protocol::events::Event;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, TimeMs};

use crate::evidence::double_vote;
use crate::founders::short_hold;
use crate::seats::{Conduct, RESERVATION, REWARD};
use crate::staking::unjail;
use crate::world::World;

/// The amounts that were slashed and burned, for each slash.
fn slashed(world: &World) -> Vec<(Amount, Amount)> {
    let slashes = world.events.iter().filter_map(|event| match event {
        Event::Slashed { amount, burned, .. } => Some((*amount, *burned)),
        _ => None,
    });
    slashes.collect()
}

fn unbond(world: &mut World, name: &str, pal: u64) {
    world.block(&[world.unbond_own(&format!("{name}/operator"), Amount::pal(pal))]);
}

#[test]
fn a_wrong_result_is_slashed_after_the_hold() {
    let mut world = World { block_ms: 100, ..World::with_params(short_hold()) };
    world.tell(["mallory"], Conduct::Wrong(1));
    let job = world.submit_to(&["mallory", "alice"]);
    assert_eq!(world.run(job), Phase::Settled);
    let head = world.head(job).clone();
    let half = REWARD.0 / 2;
    assert!(head.is_contested());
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
            assert_eq!(world.row("mallory").bonded(), Amount::pal(1_000));
            assert!(world.is_member("mallory", world.height().plus(2)));
            false
        }
    });
    assert_eq!(world.height(), head.decided.unwrap().plus(30));
    assert_eq!(slashed(&world), [(Amount::pal(50), Amount::pal(50))]);
    assert!(world.is_member("mallory", world.height().next()));
    assert!(!world.is_member("mallory", world.height().plus(2)));
}

#[test]
fn the_hold_also_waits_for_its_blocks() {
    let mut world = World::with_params(Params { slash_hold_blocks: 50, ..short_hold() });
    world.slash_for_wrong_result("mallory");
    let (_, head) = world.state.jobs.first().unwrap();
    assert_eq!(world.height(), head.decided.unwrap().plus(50));
}

#[test]
fn the_slash_has_a_minimum() {
    let params = Params { wrong_slash_min: Amount::pal(60), ..short_hold() };
    let mut world = World::with_params(params);
    world.slash_for_wrong_result("mallory");
    assert_eq!(slashed(&world), [(Amount::pal(60), Amount::pal(60))]);
}

/// A validator lies in all its seats, some of them after the first verdict, and then unbonds.
#[test]
fn many_wrong_results_are_one_offence_and_unbonding_does_not_escape_it() {
    let mut world = World::new();
    let jobs: Vec<_> = (0..12).map(|_| world.submit_to(&["mallory"])).collect();
    let lies = world.report_of("mallory", |job| {
        if job == jobs[11] { Conduct::Silent } else { Conduct::Wrong(1) }
    });
    world.block(&[lies.unwrap()]);
    unbond(&mut world, "mallory", 800);
    // The others decide the first job alone.
    while world.phase(jobs[0]) == Phase::Running {
        let conduct = |job| if job == jobs[0] { Conduct::Honest } else { Conduct::Silent };
        let reports = ["alice", "bob", "carol"].map(|name| world.report_of(name, conduct));
        world.block(&reports.into_iter().flatten().collect::<Vec<_>>());
    }
    for job in &jobs[1..] {
        assert_eq!(world.seat(*job, "mallory").state, SeatState::Dropped);
    }
    world.tell(["mallory"], Conduct::Wrong(1));
    for job in jobs {
        assert_eq!(world.run(job), Phase::Settled);
    }
    world.step_until(|world| world.state.held_slashes.is_empty());
    assert_eq!(
        slashed(&world).iter().map(|(amount, _)| *amount).collect::<Vec<_>>(),
        [Amount::pal(50)]
    );
    assert_eq!(world.row("mallory").bonded(), Amount::pal(190));
    assert_eq!(world.unbonding("mallory"), [Amount::pal(760)]);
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
    let mut world = World { block_ms: 100, ..World::with_params(params) };
    let job = world.submit_to(&["mallory"]);
    unbond(&mut world, "mallory", 1_000);
    unbond(&mut world, "alice", 500);
    world.blocks(30);
    assert_eq!(world.state.unbonding.len(), 2);
    world.tell(["mallory"], Conduct::Wrong(1));
    assert_eq!(world.run(job), Phase::Settled);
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
    let mut world = World { block_ms: 1, ..World::of_equals(10) };
    world.tell(["a", "b"], Conduct::Wrong(1));
    for job in world.submit_many("client-0", &world.spec("m"), 30) {
        assert_eq!(world.run(job), Phase::Settled);
        assert_eq!(world.head(job).answer, Some(crate::seats::answer(job, 0)));
    }
    assert_eq!(world.state.held_slashes.len(), 2);
}

/// One validator lies, two abstain, and an honest one is offline.
#[test]
fn abstaining_from_a_dispute_does_not_stop_it() {
    let mut world = World::of_equals(10);
    world.tell(["a"], Conduct::Wrong(1));
    world.tell(["b", "c", "d"], Conduct::Silent);
    let job = world.submit_to(&["a", "b"]);
    assert_eq!(world.run(job), Phase::Settled);
    assert_eq!((world.head(job).attesters().count(), world.state.held_slashes.len()), (6, 1));
}

/// The validator lies again as soon as it has seats, so that a slash is held nearly all the time.
#[test]
fn one_lie_after_another_delays_no_delegator_and_costs_the_same_each_time() {
    let mut world = World::with_params(Params { jail_wrong_blocks: 1, ..Params::local() });
    world.back("rich", "mallory", 400);
    unbond(&mut world, "mallory", 100);
    world.block(&[world.undelegate("rich", "mallory", Amount::pal(400))]);
    let (started, balance) = (world.height(), world.balance("rich"));
    for round in 0..4 {
        world.contradict("mallory");
        if round == 1 {
            world.step_until(|world| world.balance("rich") > balance);
            assert_eq!(world.height(), started.plus(120), "the unbonding period of 60 seconds");
            assert_eq!(world.balance("rich"), balance.saturating_add(Amount::pal(400)));
            assert_eq!(world.unbonding("mallory"), [Amount::pal(95)], "the operator's older entry");
        }
        world.end_holds();
        assert_eq!(world.row("mallory").jail.unwrap().until, world.height().next());
        world.block(&[unjail(&world, "mallory", world.height())]);
        world.blocks(2);
    }
    // 900 PAL × 0.95⁴
    assert_eq!(world.row("mallory").active_stake, Amount(733_055_625));
}

/// The thief is a client too, and lies in every seat. Two honest validators decline, so that the
/// chain looks for further seats.
#[test]
fn a_stolen_session_key_costs_one_slash_of_the_operator() {
    let stakes = [("alice", 2_000), ("bob", 2_000), ("carol", 2_000), ("mallory", 200)];
    let mut world = World::with(Params::local(), &stakes);
    world.back("rich", "mallory", 1_800);
    world.contradict("mallory");
    let verdicts = world.events.len();
    world.tell(["mallory"], Conduct::Wrong(1));
    world.tell(["bob", "carol"], Conduct::Decline(DeclineReason::Unavailable));
    let end = world.height().plus(220);
    while world.height() < end {
        world.submit(world.spec("m"));
        world.step();
    }
    let mallory = world.validator("mallory");
    let calls_it = |event: &Event| matches!(event, Event::Called { validators, .. } if validators.contains(&mallory));
    assert!(!world.events[verdicts..].iter().any(calls_it));
    assert_eq!((slashed(&world).len(), world.state.held_slashes.len()), (1, 0));
    assert_eq!(
        ["mallory/operator", "rich"].map(|account| world.stake(account, "mallory")),
        [190, 1_800].map(Amount::pal)
    );
}

#[test]
fn a_slash_can_take_all_that_the_operator_has_and_no_more() {
    let params = Params { wrong_slash_min: Amount::pal(100), ..Params::local() };
    let mut world = World::with(params, &[("a", 500), ("b", 500), ("c", 500), ("mallory", 100)]);
    world.back("rich", "mallory", 400);
    world.contradict("mallory");
    unbond(&mut world, "mallory", 30);
    world.end_holds();
    let pool = world.row("mallory").pool;
    assert_eq!((pool.delegations, world.state.unbonding.len()), (1, 0));
    assert_eq!([pool.tokens, world.stake("rich", "mallory")], [Amount::pal(400); 2]);
}

/// The pool has a quarter of the power, so double signing leaves 7/16 of it.
#[test]
fn a_wrong_result_does_not_raise_what_double_signing_costs_delegators() {
    let stakes = [("a", 1_000), ("b", 1_000), ("c", 1_000), ("mallory", 200)];
    let mut world = World::with(Params::local(), &stakes);
    world.back("rich", "mallory", 800);
    world.contradict("mallory");
    world.block(&[double_vote(&world, "mallory", world.height())]);
    world.end_holds();
    assert_eq!(world.stake("rich", "mallory"), Amount::pal(800).share(7, 16));
    assert_eq!(world.stake("mallory/operator", "mallory"), Amount::pal(190).share(7, 16));
}
