//! The life of a job and its payments, on four validators with equal stakes unless stated otherwise.

use palisade_ledger::TxError;
use palisade_ledger::jobs::{JobPhase, SeatState};
use palisade_protocol::attestation::Answer;
use palisade_protocol::digest::JobId;
use palisade_protocol::events::FailCode;
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::limits::REPORT_ENTRIES_MAX;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{
    CancelJob, HostStatus, Report, ReportEntry, SeatStatement, SeatTimes, TxBody, UnavailableReason,
};
use palisade_protocol::units::{Amount, Fuel, Height};

use crate::seats::{JOB_FUEL, RESERVATION, REWARD, SeatBehaviour, answer, trace};
use crate::world::LedgerWorld;

/// Two rewards, the protocol's fee, and the reservation fee.
const PRICE: u64 = 2 * 10_011 + 400 + 2 * RESERVATION;
/// For two seats: the base, a tenth of the fuel limit, and the byte of the input.
pub(crate) const INPUT_BLAME: u64 = 2 * (10_000 + 500 + 1);
/// For two seats: the base, the work with the load, and the byte of the input.
const RUN_BLAME: u64 = 2 * (10_000 + 5_501 + 1);
pub(crate) const NO_INPUT: SeatBehaviour = SeatBehaviour::Decline(DeclineReason::InputMissing);
pub(crate) const BUSY: SeatBehaviour = SeatBehaviour::Decline(DeclineReason::Unavailable);

pub(crate) fn attest(world: &LedgerWorld, name: &str, job: JobId) -> SeatStatement {
    SeatStatement::Attest {
        answer: answer(job, 0),
        seal: trace(job, 0).seal(&world.validator(name)),
    }
}

fn pay(world: &LedgerWorld, job: JobId) -> Vec<u64> {
    world.head(job).seats.iter().map(|seat| seat.paid.0).collect()
}

/// Sets alice, bob and carol unavailable, so that jobs stay queued.
pub(crate) fn drain_three(world: &mut LedgerWorld) {
    let drained = Some(HostStatus::Unavailable(UnavailableReason::Drained));
    world.block(&["alice", "bob", "carol"].map(|name| world.report(name, drained, Vec::new())));
}

#[test]
fn a_job_is_final_one_block_after_its_inclusion_and_pays_to_the_unit() {
    let mut world = LedgerWorld::new();
    let job = world.submit_to(&["bob", "alice"]);
    assert_eq!(
        (world.phase(job), world.holders(job)),
        (JobPhase::Running, vec!["bob".into(), "alice".into()])
    );
    world.step();
    assert_eq!((world.phase(job), world.head(job).answer), (JobPhase::Final, Some(answer(job, 0))));
    assert_eq!(world.head(job).cost(), Amount(PRICE));
    let before = world.balance("bob/operator");
    world.step();
    let head = world.head(job);
    assert_eq!(
        (head.phase, head.cost(), head.amounts.fee),
        (JobPhase::Settled, Amount(PRICE), Amount(400 + 2 * RESERVATION))
    );
    assert_eq!(world.balance("bob/operator"), before.saturating_add(REWARD));
    let expected = "Locked Queued Called Attested Attested Final Refunded TraceRevealed Released Released Settled";
    assert_eq!(world.names_of_events(job).join(" "), expected);
}

#[test]
fn the_chain_is_busy_until_the_header_after_a_decision_exists() {
    let mut world = LedgerWorld::new();
    assert!(!world.state.has_work());
    world.tell(world.names.clone(), BUSY);
    let job = world.submit(world.spec("m"));
    world.step_until(|world| {
        assert!(world.state.has_work());
        world.phase(job).is_end()
    });
    world.step();
    assert!(!world.state.has_work());
}

#[test]
fn the_chain_is_busy_until_the_header_after_a_transaction_exists() {
    let mut world = LedgerWorld::new();
    world.block(&[world.transfer("client-0", "rich", Amount(1))]);
    assert!(world.state.has_work());
    world.step();
    assert!(!world.state.has_work());
}

/// A chain whose only job has entered this phase in the last block.
pub(crate) fn reach(phase: JobPhase) -> (LedgerWorld, JobId) {
    let mut world = LedgerWorld::new();
    if matches!(phase, JobPhase::Queued | JobPhase::Cancelled | JobPhase::Expired) {
        drain_three(&mut world);
        let job = world.submit(JobSpec { expiry: world.height().plus(5), ..world.spec("m") });
        if phase == JobPhase::Cancelled {
            world.block(&[world.wallet("client-0", TxBody::CancelJob(CancelJob { job }))]);
        }
        world.step_until(|world| world.phase(job) == phase);
        return (world, job);
    }
    let job = world.submit_to(&["alice", "bob"]);
    if matches!(phase, JobPhase::Failed(_)) {
        world.tell(["bob", "carol", "mallory"], BUSY);
    }
    world.step_until(|world| world.phase(job) == phase);
    (world, job)
}

/// Each transaction has an effect in one phase only.
#[test]
fn every_pair_of_phase_and_transaction() {
    // Whether cancel, attest, decline and reveal are valid.
    for (phase, expected) in [
        (JobPhase::Queued, [true, false, false, false]),
        (JobPhase::Running, [false, true, true, false]),
        (JobPhase::Final, [false, false, false, true]),
        (JobPhase::Settled, [false; 4]),
        (JobPhase::Failed(FailCode::NotAttested), [false; 4]),
        (JobPhase::Cancelled, [false; 4]),
        (JobPhase::Expired, [false; 4]),
    ] {
        let (world, job) = reach(phase);
        let txs = [
            world.wallet("client-0", TxBody::CancelJob(CancelJob { job })),
            world.say("alice", job, attest(&world, "alice", job)),
            world.say("alice", job, SeatStatement::Decline(DeclineReason::Unavailable)),
            world.say("alice", job, SeatStatement::RevealTrace(trace(job, 0))),
        ];
        assert_eq!(txs.map(|tx| world.state.admit(&tx).is_ok()), expected, "{phase:?}");
    }
}

#[test]
fn statements_without_an_effect_are_refused() {
    let mut world = LedgerWorld::new();
    let job = world.submit_to(&["alice", "bob"]);
    let seal = trace(job, 0).seal(&world.validator("alice"));
    let too_much_fuel = Answer { fuel: JOB_FUEL.saturating_add(Fuel(100_000)), ..answer(job, 0) };
    let too_long = Answer { output_bytes: 1 << 30, ..answer(job, 0) };
    let exact_fuel = Answer { fuel: Fuel(999_999), ..answer(job, 0) };
    let unpadded = Answer { output_bytes: 255, ..answer(job, 0) };
    for tx in [
        world.say("carol", job, attest(&world, "carol", job)),
        world.say("alice", JobId::ZERO, attest(&world, "alice", job)),
        world.say("alice", job, SeatStatement::Attest { answer: too_much_fuel, seal }),
        world.say("alice", job, SeatStatement::Attest { answer: too_long, seal }),
        world.say("alice", job, SeatStatement::Attest { answer: exact_fuel, seal }),
        world.say("alice", job, SeatStatement::Attest { answer: unpadded, seal }),
        world.report("alice", Some(HostStatus::Available), Vec::new()),
    ] {
        assert_eq!(world.refused(tx), TxError::StaleReport);
    }
    world.block(&[world.say("alice", job, attest(&world, "alice", job))]);
    for statement in [
        SeatStatement::Attest { answer: answer(job, 1), seal },
        SeatStatement::Decline(DeclineReason::Unavailable),
        SeatStatement::RevealTrace(trace(job, 0)),
    ] {
        assert_eq!(world.refused(world.say("alice", job, statement)), TxError::StaleReport);
    }
    world.step();
    for (name, number) in [("alice", 1), ("carol", 0)] {
        let reveal = world.say(name, job, SeatStatement::RevealTrace(trace(job, number)));
        assert_eq!(world.refused(reveal), TxError::StaleReport);
    }
}

#[test]
fn reported_times_are_recorded_and_change_neither_result_nor_pay() {
    let end_with = |times: SeatTimes| {
        let mut world = LedgerWorld::new();
        let job = world.submit_to(&["alice"]);
        let entries = vec![ReportEntry { job, statement: attest(&world, "alice", job) }];
        let report = Report { seen: world.height(), entries, ..Report::default() };
        let [valid, padded] = [1, 2].map(|count| {
            let report = Report { times: vec![times; count], ..report.clone() };
            world.session("alice", TxBody::Report(report))
        });
        assert_eq!(world.refused(padded), TxError::BadReport);
        world.try_block(&[valid]).unwrap();
        world.run(job);
        assert_eq!((world.phase(job), world.seat(job, "alice").times), (JobPhase::Settled, times));
        let mut head = world.head(job).clone();
        head.seats.iter_mut().for_each(|seat| seat.times = SeatTimes::default());
        head
    };
    let absurd = SeatTimes { download: 1, queue: 2, load: u16::MAX, run: u16::MAX };
    assert_eq!(end_with(absurd), end_with(SeatTimes::default()));
}

#[test]
fn a_block_has_one_report_of_a_validator_and_a_stale_entry_spoils_nothing() {
    let mut world = LedgerWorld::new();
    let jobs = [world.submit_to(&["alice"]), world.submit_to(&["alice"])];
    let entry =
        |job| ReportEntry { job, statement: SeatStatement::Decline(DeclineReason::Unavailable) };
    let report = |world: &LedgerWorld, seen, number, entries| {
        world
            .session("alice", TxBody::Report(Report { seen, number, entries, ..Report::default() }))
    };
    let seen = world.height();
    let too_many = (0..=REPORT_ENTRIES_MAX)
        .map(|n| entry(JobId(palisade_protocol::digest::Digest([u8::try_from(n).unwrap(); 32]))));
    for entries in
        [vec![entry(jobs[0]); 2], vec![entry(jobs[0]), entry(JobId::ZERO)], too_many.collect()]
    {
        assert_eq!(world.refused(report(&world, seen, 0, entries)), TxError::BadReport);
    }
    let ahead = report(&world, seen.next(), 0, vec![entry(jobs[0])]);
    assert!(matches!(world.refused(ahead), TxError::ReportAhead { .. }));
    let first = report(&world, seen, 1, vec![entry(JobId::ZERO), entry(jobs[0])]);
    let [older, newer] = [0, 2].map(|number| report(&world, seen, number, vec![entry(jobs[1])]));
    let error = world.try_block(&[first.clone(), newer.clone()]).unwrap_err();
    assert_eq!(error, palisade_ledger::BlockInvalid::Tx { index: 1, error: TxError::SecondReport });
    world.block(&[first]);
    assert_eq!(world.seat(jobs[0], "alice").state, SeatState::Declined(DeclineReason::Unavailable));
    assert_eq!(world.refused(older), TxError::StaleReport);
    world.block(&[newer]);
}

#[test]
fn exactly_a_third_or_a_half_decides_nothing() {
    let mut world = LedgerWorld::of_equals(6);
    let job = world.submit_to(&["a", "b", "c"]);
    world.block(&["a", "b"].map(|name| world.say(name, job, attest(&world, name, job))));
    assert_eq!(world.phase(job), JobPhase::Running);
    world.tell(["c"], SeatBehaviour::Wrong(1));
    world.step();
    let [.., fourth, fifth] = <[String; 5]>::try_from(world.holders(job)).unwrap();
    world.block(&[world.say(&fourth, job, attest(&world, &fourth, job))]);
    assert_eq!(world.phase(job), JobPhase::Running);
    world.block(&[world.say(&fifth, job, attest(&world, &fifth, job))]);
    assert_eq!(world.phase(job), JobPhase::Final);
}

/// The three honest attesters have exactly half, so the threshold of a contested job is out of reach.
#[test]
fn a_third_that_lies_while_one_of_six_is_drained_voids_no_job_and_is_slashed() {
    let mut world = LedgerWorld::of_equals(6);
    world.block(&[world.report("f", crate::availability::DRAINED, Vec::new())]);
    world.tell(["f"], BUSY);
    world.tell(["a", "b"], SeatBehaviour::Wrong(1));
    let jobs = world.submit_many("client-0", &world.spec("m"), 40);
    for job in &jobs {
        assert_eq!(
            (world.run(*job), world.head(*job).answer),
            (JobPhase::Settled, Some(answer(*job, 0)))
        );
    }
    assert!(jobs.iter().any(|job| world.head(*job).is_contested));
    let slashes = |name: &String| world.state.held_slashes_of(&world.validator(name)).count();
    assert_eq!(world.names.iter().map(slashes).collect::<Vec<_>>(), [1, 1, 0, 0, 0, 0]);
}

#[test]
fn a_contested_job_is_not_decided_by_a_third_while_a_seat_is_open() {
    let mut world = LedgerWorld::new();
    world.tell(["mallory"], SeatBehaviour::Wrong(1));
    world.tell(["carol"], SeatBehaviour::Silent);
    let job = world.submit_to(&["mallory"]);
    world.step_until(|world| world.phase(job).is_decided());
    assert_eq!(
        (world.phase(job), world.height()),
        (JobPhase::Final, world.seat(job, "carol").deadline)
    );
}

#[test]
fn only_a_validator_with_more_than_two_thirds_decides_alone() {
    for (stake, seats, phase) in
        [(400, 2, JobPhase::Running), (1_200, 2, JobPhase::Running), (1_201, 1, JobPhase::Final)]
    {
        let mut world =
            LedgerWorld::with(Params::local(), &[("big", stake), ("a", 300), ("b", 300)]);
        let job = world.submit_to(&["big"]);
        assert_eq!(world.head(job).first_call, seats);
        world.block(&[world.say("big", job, attest(&world, "big", job))]);
        assert_eq!(world.phase(job), phase);
    }
}

#[test]
fn a_later_seat_gets_what_the_first_call_did_not_earn() {
    let mut world = LedgerWorld::new();
    world.tell(["bob"], BUSY);
    let job = world.submit_to(&["alice", "bob"]);
    assert_eq!(world.run(job), JobPhase::Settled);
    assert_eq!((pay(&world, job), world.head(job).cost().0), (vec![REWARD.0, 0, REWARD.0], PRICE));
}

#[test]
fn a_generous_fuel_limit_does_not_make_a_job_wait_for_a_silent_seat() {
    let mut world = LedgerWorld::new();
    world.tell(["mallory"], SeatBehaviour::Silent);
    let spec = world.priced(JobSpec { fuel_limit: Fuel(10_000_000_000), ..world.spec("m") });
    let jobs = world.submit_many("client-0", &spec, 12);
    assert!(world.state.pending_seats(&world.validator("mallory")).count() > 2);
    // One block for the attested fuel, six of slack, and one for the seat that is then called.
    assert_eq!(world.step_until(|world| jobs.iter().all(|job| world.phase(*job).is_decided())), 8);
}

#[test]
fn a_late_seat_may_still_attest_and_the_price_stays() {
    let mut world = LedgerWorld::new();
    world.tell(["bob"], SeatBehaviour::Silent);
    let job = world.submit_to(&["alice", "bob"]);
    world.step_until(|world| world.holders(job).len() == 3);
    world.conduct.clear();
    assert_eq!(world.run(job), JobPhase::Settled);
    assert_eq!((pay(&world, job), world.head(job).cost().0), (vec![REWARD.0, REWARD.0, 0], PRICE));
}

#[test]
fn a_copied_attestation_is_unpaid() {
    for conduct in [SeatBehaviour::CopyAnswer, SeatBehaviour::CopySeal] {
        let mut world = LedgerWorld::new();
        world.tell(["mallory"], conduct);
        let job = world.submit_to(&["alice", "mallory"]);
        assert_eq!(world.run(job), JobPhase::Settled);
        assert_eq!(
            (pay(&world, job), world.head(job).cost().0),
            (vec![REWARD.0, 0], PRICE / 2 + RESERVATION)
        );
        assert!(world.names_of_events(job).contains(&"Missed"));
    }
}

#[test]
fn without_a_trace_the_price_is_refunded_and_the_result_stands() {
    let mut world = LedgerWorld::new();
    world.tell(world.names.clone(), SeatBehaviour::Withhold);
    let job = world.submit(world.spec("m"));
    world.step();
    assert_eq!(world.step_until(|world| world.phase(job).is_end()), 30 + 4);
    let head = world.head(job);
    assert_eq!(
        (head.phase, head.answer, head.cost()),
        (JobPhase::Settled, Some(answer(job, 0)), Amount(2 * RESERVATION))
    );
}

/// Three of ten validators have adjacent turns, and leave the trace out of their blocks.
#[test]
fn adjacent_proposers_cannot_make_a_job_free() {
    let mut world = LedgerWorld::of_equals(10).founded(|genesis| genesis.params.reveal_blocks = 3);
    let job = world.submit(world.spec("m"));
    world.step();
    world.blocks(3);
    assert_eq!(world.run(job), JobPhase::Settled);
    assert!(world.head(job).seats.iter().all(|seat| seat.paid == REWARD));
}

#[test]
fn a_job_without_a_result_costs_only_if_it_is_to_blame() {
    use DeclineReason::{
        CpuLimit, Crashed, MemoryLimit, ModelMissing, OutOfTime, SandboxViolation,
    };
    let [cpu, memory, crash, violation, no_model, slow] =
        [CpuLimit, MemoryLimit, Crashed, SandboxViolation, ModelMissing, OutOfTime]
            .map(SeatBehaviour::Decline);
    let honest = SeatBehaviour::Honest;
    let silent = SeatBehaviour::Silent;
    let wrong = SeatBehaviour::Wrong(1);
    for (conducts, phase, cost) in [
        ([NO_INPUT; 4], JobPhase::Failed(FailCode::InputMissing), INPUT_BLAME),
        ([NO_INPUT, cpu, BUSY, silent], JobPhase::Failed(FailCode::InputMissing), INPUT_BLAME),
        ([cpu, memory, NO_INPUT, NO_INPUT], JobPhase::Failed(FailCode::RunAborted), RUN_BLAME),
        ([crash, violation, BUSY, honest], JobPhase::Failed(FailCode::RunAborted), RUN_BLAME),
        ([slow, slow, no_model, crash], JobPhase::Failed(FailCode::NotAttested), 0),
        ([NO_INPUT, BUSY, BUSY, honest], JobPhase::Failed(FailCode::NotAttested), 0),
        ([silent; 4], JobPhase::Failed(FailCode::NotAttested), 0),
        // The client gives its input to an accomplice only.
        (
            [wrong, NO_INPUT, NO_INPUT, NO_INPUT],
            JobPhase::Failed(FailCode::InputMissing),
            INPUT_BLAME,
        ),
        (
            [wrong, SeatBehaviour::Wrong(2), NO_INPUT, NO_INPUT],
            JobPhase::Failed(FailCode::InputMissing),
            INPUT_BLAME,
        ),
        ([wrong, honest, BUSY, silent], JobPhase::Failed(FailCode::NotAttested), 0),
        ([wrong, honest, honest, wrong], JobPhase::Failed(FailCode::NotAttested), 0),
    ] {
        let mut world = LedgerWorld::new();
        world.conduct = world.names.iter().cloned().zip(conducts).collect();
        let job = world.submit_to(&["alice", "bob"]);
        assert_eq!(world.run(job), phase, "{conducts:?}");
        let head = world.head(job);
        assert_eq!(
            (head.cost().0, head.amounts.burned.0, head.seats.len()),
            (cost, cost, 4),
            "{conducts:?}"
        );
        assert!(world.state.held_slashes.is_empty());
    }
}

#[test]
fn a_queued_job_starts_when_a_validator_returns_or_is_refunded() {
    let mut world = LedgerWorld::new();
    drain_three(&mut world);
    let expiring = world.submit(JobSpec { expiry: world.height().plus(5), ..world.spec("m") });
    let [cancelled, waiting] = [(); 2].map(|()| world.submit(world.spec("m")));
    let cancel = |world: &LedgerWorld, name| {
        world.wallet(name, TxBody::CancelJob(CancelJob { job: cancelled }))
    };
    assert_eq!(world.refused(cancel(&world, "client-1")), TxError::NotClient);
    world.block(&[cancel(&world, "client-0")]);
    for (job, phase) in [(expiring, JobPhase::Expired), (cancelled, JobPhase::Cancelled)] {
        assert_eq!((world.phase(job), world.head(job).cost()), (phase, Amount::ZERO));
    }
    world.block(&[world.report("bob", Some(HostStatus::Available), Vec::new())]);
    assert_eq!(world.run(waiting), JobPhase::Settled);
}

#[test]
fn records_leave_the_state() {
    let mut world = LedgerWorld::with_params(Params { job_record_blocks: 40, ..Params::local() });
    let job = world.submit(world.spec("m"));
    world.step();
    assert_eq!(world.step_until(|world| !world.state.jobs.contains(&job)), 40);
    assert!(world.state.requests.is_empty());
}

#[test]
fn every_field_of_the_spec_is_checked_at_submission() {
    let mut world = LedgerWorld::new();
    type SpecChange = fn(&mut JobSpec);
    let rows: [(&str, SpecChange); 14] = [
        ("job.fuel_limit", |s| s.fuel_limit.0 -= 1),
        ("job.bad_params", |s| s.params.out_bytes = 257),
        ("job.unknown_engine", |s| s.engine = 1),
        ("job.fuel_limit", |s| s.fuel_limit = Fuel(0)),
        ("job.fuel_limit", |s| s.fuel_limit = Fuel(600_000_100_000)),
        ("job.price_too_low", |s| s.max_price.0 -= 1),
        ("job.bad_expiry", |s| s.expiry = Height(0)),
        ("job.bad_expiry", |s| s.expiry = Height(50_100)),
        ("job.bad_params", |s| s.params.out_bytes = 0),
        ("job.bad_params", |s| s.params.out_bytes = (16 << 20) + 1),
        ("job.bad_params", |s| s.model.file_bytes = (8 << 30) + 1),
        ("job.bad_params", |s| s.input.file_bytes = 0),
        ("job.bad_params", |s| s.params.mem_bytes = (4 << 30) + 1),
        ("tx.insufficient_balance", |s| s.max_price = Amount::pal(9_000)),
    ];
    for (code, change) in rows {
        let mut spec = world.spec("m");
        change(&mut spec);
        let (_, tx) = world.job_of("client-0", spec);
        assert_eq!(world.refused(tx).code(), code);
    }
    let mut probe = world.spec("m");
    probe.engine = palisade_protocol::engine::ENGINE_PROBE;
    world.submit(probe);
}
