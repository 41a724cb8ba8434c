//! Goal: a validator that does not do the work of its seats, or does it wrongly, changes no result and
//! is treated exactly by the rules. Method: switch one node to a byzantine profile
//! (`palisade_testnet::byzantine`), and compare seats and amounts with those that follow from the rules.

use palisade_api::evidence::Offence;
use palisade_api::jobs::{Job, SeatState};
use palisade_api::validators::{AvailabilityState, ValidatorState};
use palisade_fixtures::cli::{arg, number, text};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES, STAKE, first_call, seat_of};
use palisade_protocol::units::Amount;

const FAULTY: &str = "dave";
const HONEST: [&str; 3] = ["alice", "bob", "carol"];
/// A validator is in half of the first calls, so it has no seat in this many jobs with a
/// probability below 10⁻⁹.
const JOBS_MAX: usize = 40;

/// Submits digits jobs until `node` is in the first call of one. Returns that job, once all are settled.
fn job_with_seat(net: &Cluster, digits: &JobFiles, node: &str) -> Job {
    let client = Client::new(net, "client-0");
    let mut ids = Vec::new();
    for _ in 0..JOBS_MAX {
        let id = client.submit_digits(digits);
        let has_seat = first_call(&net.wait_for_start(&id)).contains(&node);
        ids.push(id);
        if has_seat {
            return net.wait_until_settled(&ids).pop().unwrap();
        }
    }
    panic!("{node} has no seat in {JOBS_MAX} jobs");
}

/// The job is contested, and the three others make the true answer final. The client pays for two seats
/// as always. The slash is held and then burned, and the validator stays in the set.
#[test]
fn wrong_result_is_outvoted_and_slashed_after_the_hold() {
    let net = Cluster::without_reward_pool("wrong-result");
    let digits = JobFiles::digits(&net);
    net.testnet("fault", &["byzantine", FAULTY, "--profile", "wrong-result"]);
    let balance = net.operator_balance(FAULTY);
    let job = &job_with_seat(&net, &digits, FAULTY);
    assert!(job.contested, "{job:?}");
    let faulty = seat_of(job, FAULTY).unwrap();
    assert_eq!((faulty.wrong, faulty.paid.0), (true, 0), "{job:?}");

    let reward = net.seat_reward(job, digits.bundle.len());
    for seat in HONEST.map(|name| seat_of(job, name).unwrap()) {
        assert_eq!(seat.answer, job.answer, "{job:?}");
        // The two later seats share what the faulty one has not earned.
        let expected = if seat.first_call { reward } else { reward / 2 };
        assert_eq!(seat.paid.0, expected, "{job:?}");
    }
    let paid = reward + 2 * (reward / 2);
    let unused = job.fuel_limit.0 - job.answer.unwrap().fuel.0;
    let reservation = net.genesis().params.fuel_price_per_million.share(unused / 10, 1_000_000).0;
    assert_eq!(job.cost.unwrap().0, paid + paid * 2 / 100 + 2 * reservation, "{job:?}");

    let params = net.genesis().params;
    let amount = Amount(STAKE).share(5, 100).0;
    let held = net.wait_for_event(job, "SlashHeld");
    assert_eq!(
        (text(&held["validator"]), number(&held["amount"])),
        (faulty.validator.to_text().as_str(), amount)
    );
    let time = |height| net.block("alice", height).time_ms.0;
    for node in NAMES {
        let slashes = net.wait_for_slashes(node);
        let [slash] = slashes.as_slice() else { panic!("{node}: {slashes:?}") };
        assert_eq!((slash.offence, slash.job), (Offence::WrongResult, Some(job.id)));
        assert_eq!(slash.amount.0, amount, "{node}");
        assert_eq!(slash.burned.0, amount, "{node}");
        assert!(slash.height.0 >= number(&held["until"]), "{slash:?} {held}");
        net.wait(&format!("height(alice) >= {}", slash.height.0));
        assert!(
            time(slash.height.0) >= time(number(&held["height"])) + params.slash_hold_ms.0,
            "{slash:?} {held}"
        );
        for (name, row) in net.validators(node) {
            let stake = if name == FAULTY { STAKE - amount } else { STAKE };
            assert_eq!((row.stake.0, row.state), (stake, ValidatorState::Active), "{name}");
        }
    }
    // As the builder of a block, the faulty validator still earns half of its fees.
    assert!(net.operator_balance(FAULTY) - balance < reward);
    net.assert_holds(&["supply_conserved", "agree"]);
    net.assert_no_peer_incidents(&HONEST);
}

#[test]
fn copied_and_silent_seats_are_unpaid_and_a_copy_is_slashed() {
    // The hold outlasts the test. With this slack, no honest seat is replaced on a busy machine.
    let genesis = "slash_hold_ms = \"60m\"\nunbonding_ms = \"90m\"\nseat_slack_blocks = 30";
    let net = Cluster::with_network_rules("lazy", genesis, &[]);
    let digits = JobFiles::digits(&net);

    net.testnet("fault", &["byzantine", "carol", "--profile", "copy-attestation"]);
    let job = &job_with_seat(&net, &digits, "carol");
    net.testnet("fault", &["byzantine", "carol", "--profile", "off"]);
    let copy = seat_of(job, "carol").unwrap();
    assert_eq!((&copy.answer, copy.paid.0), (&job.answer, 0), "{job:?}");
    assert_eq!(net.wait_for_event(job, "Missed")["validator"], copy.validator.to_text());
    let held = &net.validators("alice")["carol"].held_slashes;
    let held: Vec<_> = held.iter().map(|slash| (slash.offence, slash.job)).collect();
    assert_eq!(held, [(Offence::FalseSeal, Some(job.id))]);

    net.testnet("fault", &["byzantine", FAULTY, "--profile", "silent-seat"]);
    let job = job_with_seat(&net, &digits, FAULTY);
    // The seat that replaces the silent one earns its reward.
    let reward = net.seat_reward(&job, digits.bundle.len());
    assert_eq!(job.paid.0, 2 * reward, "{job:?}");
    assert_eq!(seat_of(&job, FAULTY).unwrap().paid.0, 0, "{job:?}");
    net.wait_for_availability(FAULTY, AvailabilityState::Silent);
    net.assert_no_penalties(&["alice"]);
    net.assert_no_peer_incidents(&HONEST);
    net.testnet("fault", &["byzantine", FAULTY, "--profile", "off"]);
    net.wait_for_availability(FAULTY, AvailabilityState::Available);
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn another_engine_takes_no_seats_or_is_one_offence() {
    // The hold outlasts the test, and a faulty seat is not replaced before it answers.
    let genesis = "slash_hold_ms = \"60m\"\nunbonding_ms = \"90m\"\nseat_slack_blocks = 30";
    let net = Cluster::with_network_rules("engines", genesis, &[]);
    let client = Client::new(&net, "client-0");
    let digits = JobFiles::digits(&net);
    let twelve_at_once = || {
        let ids: Vec<_> = (0..12).map(|_| client.submit_small(&digits, DIGITS_FUEL)).collect();
        net.wait_until_settled(&ids)
    };

    net.testnet("fault", &["byzantine", FAULTY, "--profile", "other-engine"]);
    net.wait_for_availability(FAULTY, AvailabilityState::NotConforming);
    let home = net.file(&format!("nodes/{FAULTY}"));
    let status = net.cli.run(&["--home", arg(&home), "status", "--check"]);
    let message = status.assert_error(8, "check.conformance");
    assert!(message.contains(&net.genesis().conformance.to_string()[..8]), "{message}");
    for job in twelve_at_once() {
        assert!(!first_call(&job).contains(&FAULTY), "{job:?}");
        assert!(!job.contested, "{job:?}");
    }

    net.testnet("fault", &["byzantine", FAULTY, "--profile", "other-engine-unchecked"]);
    net.wait_for_availability(FAULTY, AvailabilityState::Available);
    // Once in 4,096 times, the faulty validator is in none of twelve first calls.
    let has_seat = |job: &Job| first_call(job).contains(&FAULTY);
    let mut rounds = std::iter::repeat_with(twelve_at_once).take(3);
    for job in rounds.find(|jobs| jobs.iter().any(has_seat)).unwrap() {
        for seat in job.seats.iter().filter(|seat| seat.state == SeatState::Attested) {
            assert_eq!(seat.wrong, seat.moniker.as_deref() == Some(FAULTY), "{job:?}");
        }
    }
    // Further bursts do not reach the faulty engine.
    for job in std::iter::repeat_with(twelve_at_once).take(2).flatten() {
        assert_eq!(seat_of(&job, FAULTY), None, "{job:?}");
    }
    for (name, row) in net.validators("alice") {
        let held = row.held_slashes.iter().map(|slash| slash.amount.0);
        let stake = row.stake.0;
        assert!(held.eq((name == FAULTY).then_some(stake / 20)), "{row:?}");
    }
    net.assert_no_penalties(&["alice"]);

    // It is called last, in a dispute in which the honest validators have only half of the power. Its
    // second wrong result adds no slash.
    net.testnet("fault", &["byzantine", "carol", "--profile", "wrong-result"]);
    let job = job_with_seat(&net, &digits, "carol");
    assert!(job.contested, "{job:?}");
    let last = job.seats.last().unwrap();
    assert_eq!((last.moniker.as_deref(), last.wrong), (Some(FAULTY), true), "{job:?}");
    assert_eq!(net.validators("alice")[FAULTY].held_slashes.len(), 1);
    net.assert_no_peer_incidents(&HONEST);

    // Without bob, every block needs the vote of the faulty validator.
    net.testnet("fault", &["kill", "bob"]);
    net.wait(&format!("height > {} && slash_held({FAULTY})", net.height("alice") + 2));
}
