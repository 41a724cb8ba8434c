//! Goal: a case is paid for once, whoever asks and however a batch is cut, and is decided anew only for a reason.
//! Method: each `backend.open()` is another process. The chain says how many jobs were paid for.

use std::sync::Barrier;
use std::thread;

use palisade_api::ErrorCode;
use palisade_protocol::digest::ChainId;
use palisade_protocol::units::{Amount, TimeMs};
use palisade_records::{
    AnswerSource, Case, Database, Decided, Filter, NewCases, Persistence, RecordId, Result,
    Retention, Scope, Standing,
};
use palisade_sdk::{JobOrder, OrderResult, Request, Wallet};
use palisade_sdk_fixtures::example::genesis;

use crate::erasure::GONE;
use crate::harness::{Backend, case, code, found, officer};
use crate::lender::{DAY_MS, Lender, TRAP, application, ids};

fn batch(numbers: impl IntoIterator<Item = usize>) -> Vec<Request> {
    numbers
        .into_iter()
        .map(|it| application(&format!("case-{it}"), &format!("loan {it}")))
        .collect()
}

fn cases(requests: &[Request]) -> Vec<Option<Case>> {
    requests.iter().map(Case::of).collect()
}

fn scope(lender: &Lender) -> Scope {
    let model = lender.models[0].root();
    Scope { chain: genesis().chain_id, wallet: lender.wallet.address(), model }
}

fn standings(database: &Database, scope: Scope, requests: &[Request]) -> Vec<Standing> {
    database.look_up(&scope, &cases(requests)).unwrap().standings
}

fn payments(lender: &Lender) -> usize {
    lender.chain.lock().payments().count()
}

fn run_once(
    lender: &Lender,
    database: &Database,
    requests: &[Request],
) -> Result<Decided<OrderResult>> {
    let order = JobOrder::new(&lender.models[0], requests);
    database.run_once(&lender.plain_client(), &lender.wallet, &order)
}

/// For each request, the id of its answer and whether that is an earlier one.
fn answers(lender: &Lender, database: &Database, requests: &[Request]) -> Vec<(RecordId, bool)> {
    let Decided { answers, paid } = run_once(lender, database, requests).unwrap();
    let paid = paid.as_ref().map(ids).unwrap_or_default();
    let read = |(source, request): (&AnswerSource, &Request)| match source {
        AnswerSource::Earlier(proof) => {
            assert_eq!(proof.request().unwrap().bytes, request.to_bytes());
            (RecordId::of(proof), true)
        }
        AnswerSource::Paid(at) => (paid[*at], false),
    };
    answers.iter().zip(requests).map(read).collect()
}

/// Submits a job and leaves it open, as a process does that is killed.
fn abandon(lender: &Lender, database: &Database, requests: &[Request]) -> Result<RecordId> {
    let client = lender.client(database.journal(&genesis()));
    let open = client.submit(&lender.wallet, &JobOrder::new(&lender.models[0], requests))?;
    Ok(RecordId { job: open.job().id, index: 0 })
}

fn a_batch_that_is_cut_differently_pays_only_for_what_is_new(backend: &mut Backend) {
    let lender = Lender::start();
    let first = lender.decide(&backend.open(), &batch(0..3));
    let killed = abandon(&lender, &backend.open(), &batch(3..5)).unwrap();
    let database = backend.open();
    assert_eq!(
        standings(&database, scope(&lender), &batch([2, 4, 5])),
        [Standing::Answered(first[2]), Standing::Open(killed.job), Standing::New]
    );

    let before = payments(&lender);
    let resumed = answers(&lender, &database, &batch([5, 1, 3, 6, 5]));
    let new = resumed[0].0;
    let second = RecordId { index: 1, ..new };
    assert_eq!(
        resumed,
        [(new, false), (first[1], true), (killed, true), (second, false), (new, false)]
    );
    assert!(run_once(&lender, &database, &batch(0..7)).unwrap().paid.is_none());
    assert_eq!(payments(&lender), before + 1);
    assert_eq!(found(&database, &Filter::default()).len(), 7);
}

fn only_the_same_request_of_the_same_wallet_and_model_has_an_answer(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let decided = [application("7", "a loan")];
    let unlabelled = Request { reference: None, ..decided[0].clone() };
    let id = lender.decide(&database, &[decided[0].clone(), unlabelled.clone()])[0];
    let open = [application("8", "a loan")];
    abandon(&lender, &database, &open).unwrap();
    let own = scope(&lender);
    assert_eq!(standings(&database, own, &decided), [Standing::Answered(id)]);

    let others = [
        application("7", "a loan."),
        application("8", "a"),
        application("07", "a loan"),
        unlabelled,
    ];
    assert_eq!(standings(&database, own, &others), [Standing::New; 4]);
    let other_wallet = Wallet::dev("client-0").unwrap();
    let other_order = batch([0]);
    let order = JobOrder::new(&lender.models[0], &other_order);
    database.run_once(&lender.plain_client(), &other_wallet, &order).unwrap();
    for other in [
        Scope { wallet: other_wallet.address(), ..own },
        Scope { model: lender.models[1].root(), ..own },
        Scope { chain: ChainId(own.model), ..own },
    ] {
        assert_eq!(standings(&database, other, &decided), [Standing::New]);
        assert_eq!(standings(&database, other, &open), [Standing::New]);
    }
}

fn errors_and_records_that_are_not_kept_are_decided_anew(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests = [
        application("error", TRAP),
        application(GONE, GONE),
        application("expired", "a loan"),
        application("unstored", "a loan"),
    ];
    lender.decide(&database, &requests[..2]);
    assert_eq!(database.erase(&case(GONE), &officer()).unwrap(), 1);
    database.set_retention(Retention::Days(30), &officer()).unwrap();
    lender.decide(&database, &requests[2..3]);
    assert_ne!(standings(&database, scope(&lender), &requests[2..3]), [Standing::New]);
    // Its retention has ended, but nothing has removed it yet.
    backend.sql("UPDATE jobs SET expires_ms = 1 WHERE expires_ms IS NOT NULL");
    let new = NewCases::default();
    let unstored =
        database.journal_for(&genesis(), Vec::new(), new, Persistence::Unstored, Amount::MAX);
    let order = JobOrder::new(&lender.models[0], &requests[3..]);
    lender.client(unstored).run(&lender.wallet, &order).unwrap();

    assert_eq!(standings(&database, scope(&lender), &requests), [Standing::New; 4]);
    assert!(!backend.holds(GONE));
    let in_forty_days = TimeMs(palisade_clock::wall().0 + 40 * DAY_MS);
    assert_eq!(crate::expiry::expire_at(&database, in_forty_days), 1);
    assert!(answers(&lender, &database, &requests).iter().all(|(_, is_earlier)| !is_earlier));
}

fn a_case_that_was_decided_again_has_its_newest_answer(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests = [application("7", "a loan"), application("7", "a larger loan")];
    lender.decide(&database, &requests[..1]);
    let again = lender.decide(&database, &requests[..1])[0];
    let changed = lender.decide(&database, &requests[1..])[0];
    assert_eq!(answers(&lender, &database, &requests), [(again, true), (changed, true)]);
}

fn a_reference_that_many_requests_share_hides_no_other(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let mut requests = batch(0..50);
    requests.extend((0..1_100).map(|it| application("label", &format!("text {it}"))));
    let decided = requests.chunks(600).flat_map(|part| lender.decide(&database, part));
    let expected: Vec<_> = decided.map(Standing::Answered).collect();
    assert_eq!(standings(&database, scope(&lender), &requests), expected);
}

fn the_commit_refuses_a_case_that_another_job_has_got_since_the_lookup(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests = batch(0..3);
    let watermark = database.look_up(&scope(&lender), &cases(&requests)).unwrap().watermark;
    let pay = |cases| {
        let journal = database.journal_once(&genesis(), NewCases { cases, watermark });
        lender.client(journal).run(&lender.wallet, &JobOrder::new(&lender.models[0], &requests))
    };
    let rival = abandon(&lender, &backend.open(), &batch([9, 2])).unwrap().job;
    let before = payments(&lender);
    assert_eq!(code(pay(cases(&requests))), Some(ErrorCode::RecordsClaimed));
    assert!(database.advance_job(&lender.plain_client(), &lender.wallet, &rival).unwrap());
    assert_eq!(code(pay(cases(&requests))), Some(ErrorCode::RecordsClaimed));
    assert_eq!(payments(&lender), before);

    let mut last_again = cases(&requests);
    last_again[2] = None;
    pay(last_again).unwrap();
    assert_eq!(found(&database, &case("case-2")).len(), 2);
}

fn processes_that_race_pay_once_for_each_case(backend: &mut Backend) {
    let lender = Lender::start();
    let requests = batch(0..24);
    let lengths = [3, 5, 8, 24];
    let start = Barrier::new(lengths.len());
    let run = |database: Database, length| -> Vec<RecordId> {
        start.wait();
        let all = requests.chunks(length).flat_map(|part| answers(&lender, &database, part));
        all.map(|(id, _)| id).collect()
    };
    backend.open().status().unwrap();
    let results = thread::scope(|threads| {
        let running = lengths.map(|length| {
            let database = backend.open();
            let run = &run;
            threads.spawn(move || run(database, length))
        });
        running.map(|thread| thread.join().unwrap())
    });
    assert!(results.iter().all(|ids| *ids == results[0]));
    assert_eq!(found(&backend.open(), &Filter::default()).len(), requests.len());
}

fn a_rejected_job_holds_its_cases_until_its_nonce_is_used(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    lender.node.state().refusal_of_jobs = Some(ErrorCode::JobQueueFull);
    assert_eq!(code(abandon(&lender, &database, &batch(0..2))), Some(ErrorCode::JobQueueFull));
    lender.node.state().refusal_of_jobs = None;
    let standing = standings(&database, scope(&lender), &batch([0]))[0];
    assert!(matches!(standing, Standing::Rejected(_)), "{standing:?}");

    // The first job takes its nonce. That proves it void, which frees the other case.
    let before = payments(&lender);
    for number in 0..2 {
        assert!(!answers(&lender, &database, &batch([number]))[0].1);
    }
    assert_eq!(payments(&lender), before + 2);
    assert_eq!(database.status().unwrap().open_jobs, 0);
}

on_both!(
    a_batch_that_is_cut_differently_pays_only_for_what_is_new,
    only_the_same_request_of_the_same_wallet_and_model_has_an_answer,
    errors_and_records_that_are_not_kept_are_decided_anew,
    a_case_that_was_decided_again_has_its_newest_answer,
    a_reference_that_many_requests_share_hides_no_other,
    the_commit_refuses_a_case_that_another_job_has_got_since_the_lookup,
    processes_that_race_pay_once_for_each_case,
    a_rejected_job_holds_its_cases_until_its_nonce_is_used,
);
