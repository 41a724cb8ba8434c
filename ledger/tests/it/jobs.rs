//! Tests of a job's phases (`ledger::jobs`): each path with its exact amounts, and each error at
//! submission.

use ledger::TxError;
use ledger::jobs::{Phase, quorum};
use protocol::digest::JobId;
use protocol::events::{Event, FailCode, Level};
use protocol::job::{JobSpec, Sponsor, sponsor_digest};
use protocol::params::Params;
use protocol::tx::{CancelJob, SubmitJob, TxBody};
use protocol::units::{Amount, Fuel, Height};

use crate::capacity::high_capacity_params;
use crate::draws::spec_for_three;
use crate::world::{Conduct, World, address, key};

/// Pay of one seat in upal: the base (`seat_base`) of 10,000, plus 5,000 for the fuel.
const SEAT_REWARD: u64 = 15_000;
/// Price of the default job in upal: three seat rewards, plus the protocol fee of 2 %.
const PRICE: u64 = 45_900;

/// The parts of a job's price that were paid to seats, burned and refunded.
fn price_split(world: &World, job: JobId) -> [u64; 3] {
    let amounts = world.head(job).amounts;
    [amounts.paid, amounts.burned, amounts.refunded].map(|amount| amount.0)
}

#[test]
fn unanimous_jobs_settle_and_pay_to_the_unit() {
    let mut world = World::new();
    let before = world.balance("client-0");
    let (job, names) = world.draw("m");
    let fee = Amount(before.0 - PRICE - world.balance("client-0").0);
    assert_eq!(world.phase(job), Phase::Commit(Level::Committee));
    assert_eq!(world.run(job), Phase::Settled);
    let amounts = world.head(job).amounts;
    assert_eq!((amounts.locked, amounts.paid), (Amount(PRICE), Amount(3 * SEAT_REWARD)));
    assert_eq!((amounts.fee, amounts.refunded), (Amount(900), Amount::ZERO));
    for name in names {
        assert!(world.balance(&format!("{name}/operator")).0 >= 5_000_000_000 + SEAT_REWARD);
    }
    assert_eq!(world.balance("client-0"), Amount(before.0 - PRICE - fee.0));
    assert_eq!(
        world.names_of_events(job),
        [
            "Locked",
            "Queued",
            "Assigned",
            "CommitWindow",
            "Committed",
            "Committed",
            "Committed",
            "RevealWindow",
            "Revealed",
            "Revealed",
            "Revealed",
            "Released",
            "Released",
            "Released",
            "Settled",
        ]
    );
    assert_eq!(world.row("alice").seat_locked, Amount::ZERO);
    assert_eq!(world.state.account(&address("client-0")).live_jobs, 0);
    assert!(world.state.candidate_lists.is_empty());
}

#[test]
fn the_rest_of_the_price_is_refunded() {
    let mut world = World::new();
    let mut spec = world.spec("m");
    spec.max_price = Amount::pal(5);
    let job = world.submit(spec);
    assert_eq!(world.run(job), Phase::Settled);
    assert_eq!(world.head(job).amounts.refunded, Amount(5_000_000 - PRICE));
}

#[test]
fn the_draw_comes_two_blocks_after_inclusion() {
    let mut world = World::new();
    let job = world.submit(world.spec("m"));
    assert_eq!((world.phase(job), world.height()), (Phase::Frozen, Height(1)));
    world.block(&[]);
    assert_eq!(world.phase(job), Phase::Frozen);
    world.block(&[]);
    assert_eq!(world.phase(job), Phase::Commit(Level::Committee));
    let beacon = world.state.beacon();
    let seed = protocol::committee_draw::committee_seed(&world.chain(), &beacon, &job, 0);
    let list: Vec<_> = world.state.active_validators().iter().map(|(i, s)| (*i, s.0)).collect();
    let drawn: Vec<_> = world.head(job).seats.iter().map(|seat| seat.validator).collect();
    assert_eq!(drawn, protocol::committee_draw::draw(&seed, &list, 3));
}

#[test]
fn too_few_commits_expire_and_cost_the_base() {
    let mut world = World::new();
    let (job, names) = world.draw("m");
    world.tell(&names[1..], Conduct::Silent);
    assert_eq!(world.run(job), Phase::Expired);
    assert_eq!(price_split(&world, job), [10_000, 0, PRICE - 10_000]);
    assert_eq!(world.row(&names[0]).misses, 0, "a commit is not a miss");
    assert_eq!(world.row(&names[1]).misses, 1);
    assert_eq!(
        world.height(),
        Height(3 + 6),
        "the window is one and a half times the run and slack"
    );
}

#[test]
fn a_quorum_of_declines_fails_the_job_and_is_no_miss() {
    let mut world = World::new();
    let (job, names) = world.draw("m");
    world.tell(&names[..2], Conduct::Decline);
    assert_eq!(world.run(job), Phase::Failed(FailCode::Declined));
    assert_eq!(price_split(&world, job), [0, 20_000, PRICE - 20_000]);
    assert_eq!((world.row(&names[0]).misses, world.row(&names[1]).misses), (0, 0));
}

#[test]
fn a_quorum_without_input_burns_the_base_and_pays_nobody() {
    let mut world = World::new();
    let (job, names) = world.draw("m");
    world.tell([&names[0], &names[2]], Conduct::Unavailable);
    assert_eq!(world.run(job), Phase::Failed(FailCode::InputUnavailable));
    assert_eq!(price_split(&world, job), [0, 20_000, PRICE - 20_000]);
}

/// Goal: the client pays the base for each seat that declines or lacks the input, however the job
/// ends. Method: one such job expires, and another is escalated and ends without a majority.
#[test]
fn the_client_pays_for_seats_that_give_up() {
    let mut world = World::new();
    let (job, names) = world.draw("m");
    world.tell([&names[0]], Conduct::Decline);
    world.tell([&names[1]], Conduct::Unavailable);
    assert_eq!(world.run(job), Phase::Expired);
    assert_eq!(price_split(&world, job), [10_000, 20_000, PRICE - 30_000]);
    let mut world = World::new();
    let (job, names) = world.draw("m");
    let voter = world.unseated(&names);
    world.tell([&names[0]], Conduct::Bad(7));
    world.tell([&names[1]], Conduct::Bad(8));
    world.tell([&names[2], &voter], Conduct::Decline);
    assert_eq!(world.run(job), Phase::Ambiguous);
    assert_eq!(price_split(&world, job), [20_000, 20_000, PRICE - 40_000]);
}

#[test]
fn one_decline_is_unpaid_and_the_rest_settle() {
    let mut world = World::new();
    let (job, names) = world.draw("m");
    world.tell([&names[1]], Conduct::Decline);
    assert_eq!(world.run(job), Phase::Settled);
    assert_eq!(world.head(job).amounts.paid, Amount(2 * SEAT_REWARD));
    assert_eq!(world.row(&names[1]).misses, 0, "only silence is a miss");
}

#[test]
fn withheld_reveals_end_without_quorum() {
    let mut world = World::new();
    let (job, names) = world.draw("m");
    world.tell(&names[..2], Conduct::Withhold);
    assert_eq!(world.run(job), Phase::Failed(FailCode::NoQuorum));
    assert_eq!(price_split(&world, job), [10_000, 0, PRICE - 10_000]);
    assert_eq!(world.row(&names[0]).misses, 1);
    assert_eq!(world.row(&names[2]).misses, 0);
}

/// Three of four validators reveal different wrong results, so no result reaches two thirds.
#[test]
fn no_majority_is_ambiguous_and_slashes_nobody() {
    let mut world = World::new();
    let (job, names) = world.draw("m");
    for (code, name) in (50..).zip(&names) {
        world.tell([name], Conduct::Bad(code));
    }
    assert_eq!(world.run(job), Phase::Ambiguous);
    // The three committee seats and the escalation voter each get the base.
    assert_eq!(price_split(&world, job), [40_000, 0, PRICE - 40_000]);
    for name in &names {
        assert_eq!(world.row(name).bonded, Amount::pal(1_000));
        assert_eq!(world.row(name).jail, None);
    }
}

/// If all validators outvote (refute) two of three seats, the ledger suspects an engine fault and
/// refuses jobs for the cohort (that model and engine). Each incident doubles the freeze.
#[test]
fn a_refuted_majority_freezes_the_cohort_and_slashes_nobody() {
    // Twelve validators: refuted ones get no seat, and the rest must still hold two thirds.
    let mut world = World::of_equals(12);
    let mut times = 0;
    for freeze in [1_000_u64, 2_000, 4_000] {
        let (job, names) = world.draw("m");
        world.conduct.clear();
        world.tell(&names[..2], Conduct::Bad(7));
        assert_eq!(world.run(job), Phase::Failed(FailCode::CohortFrozen));
        times += 1;
        let spec = world.spec("m");
        let cohort = (spec.model_root(), spec.engine);
        let cohort = world.state.cohorts.get(&cohort).unwrap().clone();
        assert_eq!(cohort.times, times);
        for name in &names[..2] {
            assert_eq!(world.row(name).bonded, Amount::pal(1_000));
            assert!(cohort.refuted.contains(&world.validator(name)));
        }
        let until = world.height().plus(freeze);
        assert_eq!(cohort.frozen_until, until);
        let (_, again) = world.job_of("client-0", world.spec("m"));
        assert_eq!(world.refused(again), TxError::CohortFrozen { until });
        let other = world.submit(world.spec("another model"));
        world.conduct.clear();
        assert_eq!(world.run(other), Phase::Settled, "others are not frozen");
        if freeze < 4_000 {
            world.blocks(freeze);
            let (job, _) = world.draw("m");
            let mut seats = world.head(job).seats.iter();
            assert!(seats.all(|seat| !cohort.refuted.contains(&seat.validator)));
            world.run(job);
        }
    }
}

#[test]
fn a_job_without_enough_candidates_expires_with_a_full_refund() {
    let mut world = World::of_equals(2);
    let mut spec = spec_for_three(&world);
    spec.expiry = Height(25);
    let before = world.balance("client-0");
    let job = world.submit(spec);
    let fee = before.0 - PRICE - world.balance("client-0").0;
    assert_eq!(world.phase(job), Phase::Queued);
    assert_eq!(world.run(job), Phase::Expired);
    assert_eq!(world.height(), Height(25));
    assert_eq!(world.balance("client-0").0, before.0 - fee);
}

#[test]
fn a_queued_job_is_drawn_once_there_are_enough_candidates() {
    let mut world = World::of_equals(2);
    world.names.push("late".to_owned());
    let job = world.submit(spec_for_three(&world));
    let tx = crate::staking::registration(&world, "late", "rich", 200);
    world.block(&[tx]);
    world.blocks(5);
    world.block(&[crate::staking::activate(&world, "late")]);
    assert_eq!(world.run(job), Phase::Settled);
}

#[test]
fn only_the_client_cancels_and_only_while_queued() {
    let mut world = World::new();
    let before = world.balance("client-0");
    let job = world.submit(world.spec("m"));
    let by_other_client = world.wallet("client-1", TxBody::CancelJob(CancelJob { job }));
    assert_eq!(world.refused(by_other_client), TxError::NotClient);
    let unknown = world.wallet("client-0", TxBody::CancelJob(CancelJob { job: JobId::ZERO }));
    assert_eq!(world.refused(unknown), TxError::UnknownJob { job: JobId::ZERO });
    let job = world.submit(world.spec("m"));
    let cancel = world.wallet("client-0", TxBody::CancelJob(CancelJob { job }));
    world.block(&[cancel]);
    assert_eq!(world.phase(job), Phase::Cancelled);
    // The candidate list was already frozen, so the base is burned for each seat.
    assert_eq!(price_split(&world, job), [0, 30_000, PRICE - 30_000]);
    let again = world.wallet("client-0", TxBody::CancelJob(CancelJob { job }));
    assert_eq!(world.refused(again), TxError::NotQueued);
    assert!(world.balance("client-0") < before, "transaction fees are not refunded");
}

#[test]
fn sponsors_lock_and_get_the_rest_back() {
    let mut world = World::new();
    let mut spec = world.spec("m");
    spec.max_price = Amount(100_000);
    let job = spec.job_id(&world.chain(), &address("client-0"), 0);
    let sponsor = Sponsor {
        key: key("sponsor").public(),
        signature: key("sponsor").sign(&sponsor_digest(&job)),
    };
    let forged = Sponsor { key: key("rich").public(), ..sponsor.clone() };
    let body =
        |sponsor| TxBody::SubmitJob(SubmitJob { spec: spec.clone(), sponsor: Some(sponsor) });
    let tx = world.wallet("client-0", body(forged));
    assert_eq!(world.state.admit(&tx).unwrap_err(), TxError::BadSponsor);
    let tx = world.wallet("client-0", body(sponsor));
    let fee = tx.message().fee;
    world.block(&[tx]);
    let affected = ["client-0", "sponsor"].map(address);
    let outcomes = &world.last.as_ref().unwrap().outcomes;
    assert_eq!(outcomes[0].accounts, affected);
    assert_eq!(world.balance("sponsor"), Amount(5_000_000_000 - 100_000));
    assert_eq!(world.balance("client-0"), Amount(5_000_000_000 - fee.0));
    world.run(job);
    assert_eq!(world.balance("sponsor"), Amount(5_000_000_000 - PRICE));
}

#[test]
fn the_clients_validator_gets_no_seat() {
    let mut world = World::new();
    let (job, tx) = world.job_of("alice/operator", world.spec("m"));
    world.block(&[tx]);
    world.blocks(2);
    let committee = world.committee(job);
    assert_eq!(committee.len(), 3);
    assert!(!committee.contains(&"alice".to_owned()));
}

#[test]
fn every_field_of_the_spec_is_checked_at_submission() {
    let mut world = World::new();
    type Change = fn(&mut JobSpec);
    let rows: [(&str, Change); 18] = [
        ("job.unknown_engine", |s| s.engine = 1),
        ("job.bad_k", |s| s.k = 2),
        ("job.bad_k", |s| s.k = 65),
        ("job.fuel_limit", |s| s.fuel_limit = Fuel(0)),
        ("job.fuel_limit", |s| s.fuel_limit = Fuel(10_000_000_001)),
        ("job.price_too_low", |s| s.max_price = Amount(PRICE - 1)),
        ("job.bad_expiry", |s| s.expiry = Height(3)),
        ("job.bad_expiry", |s| s.expiry = Height(1_100)),
        ("job.bad_params", |s| s.params.out_bytes = 0),
        ("job.bad_params", |s| s.params.out_bytes = (16 << 20) + 1),
        ("job.bad_params", |s| s.model.file_bytes = (512 << 20) + 1),
        ("job.bad_params", |s| s.input.file_bytes = 0),
        ("job.bad_params", |s| s.params.mem_bytes += 1),
        ("job.bad_params", |s| s.params.outputs = vec!["a".to_owned(); 65]),
        ("job.bad_params", |s| s.params.outputs = vec!["a".to_owned(); 2]),
        ("job.bad_params", |s| s.params.outputs = vec![String::new()]),
        ("job.bad_params", |s| s.params.outputs = vec!["a".repeat(256)]),
        ("tx.insufficient_balance", |s| s.max_price = Amount::pal(9_000)),
    ];
    for (code, change) in rows {
        let mut spec = world.spec("m");
        change(&mut spec);
        let (_, tx) = world.job_of("client-0", spec);
        assert_eq!(world.refused(tx).code(), code);
    }
    let mut probe = world.spec("m");
    probe.engine = protocol::engine::ENGINE_PROBE;
    world.submit(probe);
}

#[test]
fn a_client_has_a_hundred_live_jobs_at_most() {
    let mut world = World::new();
    let txs: Vec<_> =
        (0..100).map(|n| world.submission("client-0", n, world.spec("m")).1).collect();
    world.block(&txs);
    let (_, more) = world.job_of("client-0", world.spec("m"));
    assert_eq!(world.refused(more), TxError::TooManyJobs { live: 100 });
}

/// Of 257 jobs, one has its candidate list frozen, and its committee drawn, a block later.
#[test]
fn one_block_performs_256_transitions() {
    let mut params = high_capacity_params();
    (params.seat_bond_min, params.seat_bond_multiple) = (Amount(1), 0);
    let stakes = [("a", 1_000), ("b", 1_000), ("c", 1_000)];
    let mut world = World::with(params, &stakes);
    let clients = ["client-0", "client-1", "rich"];
    let (jobs, txs): (Vec<_>, Vec<_>) = (0..257_u64)
        .map(|n| {
            let client = clients[usize::try_from(n % 3).unwrap()];
            world.submission(client, n / 3, world.spec(&format!("m{n}")))
        })
        .unzip();
    let count = |world: &World, phase: Phase| {
        let matching = jobs.iter().filter(|job| world.phase(**job) == phase);
        matching.count()
    };
    world.block(&txs);
    assert_eq!(count(&world, Phase::Frozen), 256);
    world.block(&[]);
    assert_eq!(count(&world, Phase::Frozen), 257);
    world.block(&[]);
    assert_eq!(count(&world, Phase::Commit(Level::Committee)), 256);
    world.block(&[]);
    assert_eq!(count(&world, Phase::Commit(Level::Committee)), 257);
    assert_eq!(world.state.live_jobs().len(), 257);
}

#[test]
fn expired_job_records_leave_no_rows() {
    let mut params = Params::local();
    params.job_record_blocks = 5;
    let mut world = World::with(params, &[("a", 1_000), ("b", 1_000), ("c", 1_000)]);
    let job = world.submit(world.spec("m"));
    world.run(job);
    world.blocks(4);
    assert!(world.state.jobs.contains(&job));
    world.blocks(1);
    assert!(!world.state.jobs.contains(&job) && !world.state.requests.contains(&job));
    assert!(world.state.seats.is_empty());
}

#[test]
fn quorums_are_two_thirds_rounded_up() {
    assert_eq!([3, 4, 5, 6, 7].map(quorum), [2, 3, 4, 4, 5]);
}

#[test]
fn escalations_emit_their_events_in_order() {
    let mut world = World::new();
    let job = world.run_with_seat("mallory", Conduct::Bad(9));
    let names = world.names_of_events(job);
    let at = |name| names.iter().position(|n| *n == name).unwrap();
    assert!(at("Escalated") < at("Resolved") && at("Slashed") < at("Resolved"));
    let escalated = world.events.iter().find_map(|event| match event {
        Event::Escalated { job: escalated_job, first_seat, voters, .. }
            if *escalated_job == job =>
        {
            Some((*first_seat, voters.len()))
        }
        _ => None,
    });
    assert_eq!(escalated, Some((3, 1)));
}

/// A result needs more than two thirds of the stake, so two of three equal stakes do not decide.
/// All validators are in the committee, so the escalation ends at once without a second window.
#[test]
fn exactly_two_thirds_decide_nothing() {
    let mut world = World::of_equals(3);
    world.tell(["a"], Conduct::Bad(9));
    let job = world.submit(world.spec("m"));
    assert_eq!(world.run(job), Phase::Ambiguous);
    let last_reveal_height = world.height();
    assert_eq!(world.head(job).deadline, last_reveal_height);
    assert!(!world.names_of_events(job).contains(&"Slashed"));
    let events = world.names_of_events(job);
    assert_eq!(events.iter().filter(|n| **n == "CommitWindow").count(), 1);
    assert_eq!(world.row("a").bonded, Amount::pal(1_000));
}

/// Two wrong seats of four are not a majority, so both are slashed and the model is not frozen.
#[test]
fn half_a_committee_refuted_is_slashed() {
    let mut world = World::of_equals(8);
    let mut spec = world.spec("m");
    spec.k = 4;
    spec.max_price = world.state.params().price_min(4, spec.fuel_limit);
    let job = world.submit(spec);
    world.blocks(2);
    let names = world.committee(job);
    world.tell(&names[..2], Conduct::Bad(7));
    assert_eq!(world.run(job), Phase::Resolved);
    assert_eq!(world.row(&names[0]).bonded, Amount::pal(950));
    assert_eq!(world.row(&names[1]).bonded, Amount::pal(950));
    assert!(world.state.cohorts.is_empty());
}

#[test]
fn validators_of_client_and_sponsor_get_no_seat() {
    let mut world = World::of_equals(5);
    let (client, payer) = ("a/operator", "b/operator");
    let spec = world.spec("m");
    let nonce = world.state.account(&address(client)).nonce;
    let job = spec.job_id(&world.chain(), &address(client), nonce);
    let signature = key(payer).sign(&sponsor_digest(&job));
    let sponsor = Some(Sponsor { key: key(payer).public(), signature });
    let tx = world.wallet(client, TxBody::SubmitJob(SubmitJob { spec, sponsor }));
    world.block(&[tx]);
    world.blocks(2);
    let mut names = world.committee(job);
    names.sort();
    assert_eq!(names, ["c", "d", "e"]);
}
