//! The threshold of a members' chain: every rule of jobs and models needs more than two thirds.

use palisade_ledger::jobs::JobPhase;
use palisade_protocol::events::{Event, FailCode};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::units::Amount;

use crate::availability::DRAINED;
use crate::host_memory::limit;
use crate::hosts::declaration;
use crate::jobs::{BUSY, INPUT_BLAME, NO_INPUT, attest};
use crate::members::BANK;
use crate::registry::{COMMON_MODEL, GIB, model};
use crate::seats::{REWARD, SeatBehaviour, answer};
use crate::world::LedgerWorld;

const NOT_ATTESTED: JobPhase = JobPhase::Failed(FailCode::NotAttested);

/// Four members, alice, bob, carol and mallory, that behave like this.
fn members_with(conducts: [SeatBehaviour; 4]) -> LedgerWorld {
    let mut world = LedgerWorld::new().closed();
    world.conduct = world.names.iter().cloned().zip(conducts).collect();
    world
}

#[test]
fn a_first_call_has_more_than_two_thirds_and_all_of_it_must_attest() {
    for (members, seats) in [(1, 1), (2, 2), (3, 3), (4, 3), (5, 4), (6, 5), (7, 5)] {
        let mut world = LedgerWorld::of_equals(members).closed();
        assert_eq!(world.state.first_call_max(), seats);
        let job = world.submit(world.spec("m"));
        assert_eq!(world.head(job).first_call, seats);
        for name in world.holders(job) {
            assert_eq!(world.phase(job), JobPhase::Running, "of {members}");
            world.block(&[world.say(&name, job, attest(&world, &name, job))]);
        }
        assert_eq!(world.phase(job), JobPhase::Final, "of {members}");
        world.run(job);
        assert_eq!(world.head(job).amounts.paid, Amount(u64::from(seats) * REWARD.0));
    }
}

#[test]
fn further_calls_fill_up_to_two_thirds_and_no_further() {
    for conduct in [BUSY, SeatBehaviour::Silent, SeatBehaviour::Wrong(1)] {
        let mut world = LedgerWorld::of_equals(7).closed();
        world.tell(["a"], conduct);
        let job = world.submit_to(&["a"]);
        assert_eq!(world.run(job), JobPhase::Settled);
        assert_eq!(world.head(job).seats.len(), 6, "{conduct:?}");
        assert_eq!(world.head(job).attesters().count(), 5, "{conduct:?}");
    }
}

#[test]
fn two_of_four_have_no_weaker_fallback() {
    for absent in [BUSY, SeatBehaviour::Silent] {
        let mut world =
            members_with([SeatBehaviour::Honest, SeatBehaviour::Honest, absent, absent]);
        let job = world.submit(world.spec("m"));
        assert_eq!(world.run(job), NOT_ATTESTED);
        assert_eq!(world.head(job).cost(), Amount::ZERO);
        assert!(!world.names_of_events(job).contains(&"Disagreed"));
    }
}

#[test]
fn a_disagreement_without_a_quorum_is_refunded_names_both_sides_and_slashes_nobody() {
    let honest = SeatBehaviour::Honest;
    let wrong = SeatBehaviour::Wrong(1);
    let cases: [(_, [&[&str]; 2]); 3] = [
        ([honest, honest, wrong, wrong], [&["alice", "bob"], &["carol", "mallory"]]),
        // Two liars try to frame alice while bob is away.
        ([honest, SeatBehaviour::Silent, wrong, wrong], [&["alice"], &["carol", "mallory"]]),
        ([honest, honest, BUSY, wrong], [&["alice", "bob"], &["mallory"]]),
    ];
    for (conducts, expected) in cases {
        let mut world = members_with(conducts);
        let job = world.submit(world.spec("m"));
        assert_eq!(world.run(job), NOT_ATTESTED);
        assert_eq!(world.head(job).cost(), Amount::ZERO);
        assert!(world.state.held_slashes.is_empty());
        assert!(world.names_of_events(job).ends_with(&["Disagreed", "Failed", "Refunded"]));
        let sides = world.events.iter().find_map(|event| match event {
            Event::Disagreed { sides, .. } => Some(sides),
            _ => None,
        });
        let mut names = Vec::new();
        for side in sides.unwrap() {
            let mut side: Vec<_> = side.iter().map(|id| world.name_of(id)).collect();
            side.sort();
            names.push(side);
        }
        names.sort();
        assert_eq!(names, expected);
    }
}

/// Carol and mallory behave in every way, and choose who is called with them. Bob may be away.
#[test]
fn no_two_members_of_four_forge_a_result_or_get_another_slashed() {
    let conducts = [
        SeatBehaviour::Honest,
        SeatBehaviour::Wrong(1),
        SeatBehaviour::Wrong(2),
        SeatBehaviour::Silent,
        SeatBehaviour::Withhold,
        SeatBehaviour::CopyAnswer,
        SeatBehaviour::CopySeal,
        NO_INPUT,
    ];
    let first_calls =
        [["mallory", "carol", "alice"], ["mallory", "carol", "bob"], ["alice", "bob", "mallory"]];
    for first_call in first_calls {
        let mut start = LedgerWorld::new().closed();
        let job = start.submit_to(&first_call);
        for bob in [SeatBehaviour::Honest, SeatBehaviour::Silent] {
            for (carol, mallory) in conducts.iter().flat_map(|a| conducts.map(|b| (*a, b))) {
                let mut world = start.fork();
                world.tell(["bob"], bob);
                world.tell(["carol"], carol);
                world.tell(["mallory"], mallory);
                // The hostile ones attest first, so that the one that copies has only a lie to copy.
                for (name, conduct) in [("mallory", mallory), ("carol", carol)] {
                    world.block(world.report_of(name, |_| conduct).as_slice());
                }
                let phase = world.run(job);
                let case = format!("{first_call:?} {:?}", world.conduct);
                assert!(matches!(phase, JobPhase::Settled | NOT_ATTESTED), "{case}");
                assert!(world.head(job).answer.is_none_or(|it| it == answer(job, 0)), "{case}");
                for name in ["alice", "bob"] {
                    assert!(!world.state.has_held_slash(&world.validator(name)), "{case}");
                }
            }
        }
    }
}

#[test]
fn a_client_pays_for_a_failed_job_only_if_more_than_two_thirds_blame_it() {
    let crash = SeatBehaviour::Decline(DeclineReason::Crashed);
    let input_blame = INPUT_BLAME / 2 * 3;
    for (conducts, code, cost) in [
        ([NO_INPUT, NO_INPUT, BUSY, BUSY], FailCode::NotAttested, 0),
        ([crash, crash, SeatBehaviour::Honest, SeatBehaviour::Honest], FailCode::NotAttested, 0),
        ([NO_INPUT, NO_INPUT, NO_INPUT, BUSY], FailCode::InputMissing, input_blame),
        ([crash, crash, NO_INPUT, BUSY], FailCode::InputMissing, input_blame),
    ] {
        let mut world = members_with(conducts);
        let job = world.submit(world.spec("m"));
        assert_eq!(world.run(job), JobPhase::Failed(code), "{conducts:?}");
        assert_eq!(world.head(job).cost(), Amount(cost), "{conducts:?}");
    }
}

#[test]
fn a_model_is_ready_while_more_than_two_thirds_hold_it() {
    let mut world = LedgerWorld::of_equals(6).closed();
    for (name, refusal) in [("a", None), ("b", Some("model.not_ready"))] {
        world.block(&[world.loses(name, COMMON_MODEL)]);
        assert_eq!(world.refusal_of_job(COMMON_MODEL), refusal);
    }
    let error = world.refused(world.job_of(BANK, world.spec("m")).1).to_string();
    assert!(error.ends_with("jobs need more than two thirds"), "{error}");
}

#[test]
fn a_model_needs_the_memory_of_more_than_two_thirds() {
    let mut world = LedgerWorld::of_equals(6).closed();
    world.block(&[limit(&world, "a", GIB)]);
    assert_eq!(world.state.loadable_bytes_max(), 8 * GIB);
    world.block(&[limit(&world, "b", 2 * GIB)]);
    assert_eq!(world.state.loadable_bytes_max(), 2 * GIB);
    let push = world.push(BANK, model("large", 2 * GIB + 1));
    assert_eq!(world.refused(push).code(), "model.too_large_for_hosts");
}

#[test]
fn hosts_count_up_to_what_more_than_two_thirds_declare() {
    let mut world = LedgerWorld::of_equals(4).closed();
    world
        .block(&[("a", 256), ("b", 8), ("c", 3)].map(|(it, hosts)| declaration(&world, it, hosts)));
    let hosts = world.state.counted_hosts();
    assert_eq!(["a", "b", "c", "d"].map(|name| hosts.of(&world.validator(name))), [3, 3, 3, 1]);
}

#[test]
fn the_state_predicts_whose_absence_stops_jobs() {
    for (world, spare) in [(LedgerWorld::of_equals(4), 2), (LedgerWorld::of_equals(4).closed(), 1)]
    {
        for absent in 0..=3 {
            let names = &["a", "b", "c"][..absent];
            let ids: Vec<_> = names.iter().map(|name| world.validator(name)).collect();
            let can_run = absent <= spare;
            assert_eq!(world.state.can_run_jobs_without(&ids), can_run);
            assert_eq!(
                world.state.can_run_model_without(&COMMON_MODEL.model_root(), &ids),
                can_run
            );

            let mut drained = world.fork();
            let drains = names.iter().map(|name| world.report(name, DRAINED, Vec::new()));
            drained.block(&drains.collect::<Vec<_>>());
            assert_eq!(drained.state.can_run_jobs_without(&[]), can_run);
            let job = drained.submit(drained.spec("m"));
            assert_eq!(drained.phase(job) == JobPhase::Running, can_run);
        }
    }
}

#[test]
fn an_absence_can_stop_the_jobs_of_one_model_alone() {
    let mut world = LedgerWorld::of_equals(4).closed();
    world.block(&[world.loses("a", COMMON_MODEL)]);
    let absent = [world.validator("b")];
    assert!(world.state.can_run_jobs_without(&absent));
    assert!(!world.state.can_run_model_without(&COMMON_MODEL.model_root(), &absent));
}
