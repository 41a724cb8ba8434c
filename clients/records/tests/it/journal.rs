//! Goal: however many replicas share a database, a request is paid once, the daily limit holds, and a job
//! that was signed is finished by somebody.
//! Method: each `backend.open()` is another replica. Rules about commits are tested on the journal itself,
//! and those about whole jobs with a client on a fake node.

use std::ops::Range;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use palisade_api::ErrorCode;
use palisade_protocol::digest::{Address, Digest, JobId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::tx::{Transfer, TxBody};
use palisade_protocol::units::{Amount, Height, TimeMs};
use palisade_records::{
    Call, CallEnd, CallPart, Claim, Database, EndedCall, Filter, JobState, NewCases, Persistence,
    RecordId, RecordState, Result, Retention, StoredCall,
};
use palisade_sdk::{
    AccountLock, Change, JobEnding, JobOrder, Journal, NewJob, NewPayment, SignedTx, StoredTx,
};
use palisade_sdk_fixtures::example::genesis;

use crate::erasure::{GONE, STAYS};
use crate::harness::{Backend, case, code, found, officer};
use crate::lender::{DAY_MS, Lender, application, ids};
use crate::pooler::PgBouncer;

const COST: Amount = Amount(1_000_000);

fn key() -> SecretKey {
    SecretKey::from_bytes(&[7; 32]).unwrap()
}

fn account() -> Address {
    key().public().address()
}

fn job(number: u8) -> JobId {
    JobId(Digest([number; 32]))
}

/// The journal does not read a transaction. `number` makes those with one nonce differ.
fn transaction(nonce: u64, number: u8) -> SignedTx {
    let body = TxBody::Transfer(Transfer { to: account(), amount: Amount(number.into()) });
    SignedTx::sign(&genesis().chain_id, &key(), nonce, Height(1), 100, body)
}

fn stored(tx: &SignedTx) -> StoredTx {
    let bytes = tx.bytes.clone();
    StoredTx { id: tx.id, nonce: tx.nonce, bytes, is_rejected: false, secret: None }
}

fn lock(journal: &Arc<dyn Journal>) -> Box<dyn AccountLock + '_> {
    journal.lock(&genesis().chain_id, &account()).unwrap()
}

/// Commits `job(number)`, which has these positions of its order and may cost [`COST`].
fn commit(lock: &mut dyn AccountLock, nonce: u64, number: u8, positions: &[usize]) -> Result<()> {
    let tx = transaction(nonce, number);
    let id = job(number);
    let job = NewJob { id, model: Digest::ZERO, first_job: id, input: GONE.as_bytes(), positions };
    let payment = NewPayment { tx: &tx, cost_max: COST, deposit_max: Amount::ZERO, job: Some(job) };
    let change = Change { stored: vec![stored(&tx)], removed: Vec::new(), payment: Some(payment) };
    Ok(lock.commit(&change)?)
}

fn pay(journal: &Arc<dyn Journal>, nonce: u64, number: u8, positions: &[usize]) -> Result<()> {
    commit(&mut *lock(journal), nonce, number, positions)
}

fn call(key: u8, salt: u8) -> Call {
    Call {
        key: [key; 32],
        is_idempotent: true,
        fingerprint: [key + 100; 32],
        salt: [salt; 32],
        created: palisade_clock::wall(),
    }
}

fn part(call: Call, requests: Range<usize>) -> CallPart {
    CallPart { call, requests, known_jobs: Vec::new() }
}

fn serving(database: &Database, parts: &[CallPart]) -> Arc<dyn Journal> {
    database.journal_for(
        &genesis(),
        parts.to_vec(),
        NewCases::default(),
        Persistence::Stored,
        Amount::MAX,
    )
}

fn lookup(database: &Database, call: Call) -> Option<StoredCall> {
    database.calls(&[call.key]).unwrap().remove(0)
}

fn claims(database: &Database, call: Call) -> Vec<Claim> {
    match lookup(database, call) {
        Some(StoredCall::Known { claims, .. }) => claims,
        other => panic!("{other:?}"),
    }
}

fn spent(database: &Database, account: &Address) -> Amount {
    database.spent_today(&genesis().chain_id, account).unwrap()
}

fn a_commit_is_seen_by_another_replica(backend: &mut Backend) {
    let chain = genesis().chain_id;
    let first = backend.open().journal(&genesis());
    let second = backend.open().journal(&genesis());
    let tx = transaction(0, 1);
    let mut held = lock(&first);
    assert_eq!(held.revision(), 0);
    commit(&mut *held, 0, 1, &[0]).unwrap();
    let revision = held.revision();
    drop(held);
    assert_eq!(second.find_tx(&chain, &tx.id).unwrap(), Some(tx.bytes.clone()));

    let mut held = lock(&second);
    assert_eq!(held.revision(), revision);
    let secret = JobSecret([0x5e; 32]);
    let rejected = StoredTx { is_rejected: true, secret: Some(secret), ..stored(&tx) };
    held.commit(&Change { stored: vec![rejected], ..Change::default() }).unwrap();
    assert_ne!(held.revision(), revision);
    drop(held);
    assert_eq!(first.find_tx(&chain, &tx.id).unwrap(), None);

    let mut held = lock(&first);
    assert_eq!(held.transactions().unwrap()[0].secret.map(|secret| secret.0), Some(secret.0));
    held.commit(&Change { removed: vec![tx.id], ..Change::default() }).unwrap();
    assert!(held.transactions().unwrap().is_empty());
    assert!(backend.open().open_job(&job(1)).unwrap().unwrap().is_rejected);
}

fn replicas_never_choose_the_same_nonce_or_exceed_the_limit(backend: &mut Backend) {
    const AFFORDABLE: u64 = 25;
    let limit = Amount(AFFORDABLE * COST.0);
    let replica = |database: Database| {
        let journal = database.journal_for(
            &genesis(),
            Vec::new(),
            NewCases::default(),
            Persistence::Stored,
            limit,
        );
        let mut paid = 0;
        loop {
            let mut held = lock(&journal);
            let nonce = u8::try_from(held.transactions().unwrap().len()).unwrap();
            match commit(&mut *held, nonce.into(), nonce, &[0]) {
                Ok(()) => paid += 1,
                Err(problem) if problem.code == ErrorCode::RecordsDailyLimit => return paid,
                Err(problem) => panic!("{problem}"),
            }
        }
    };
    // They also race to create the database.
    let replicas = [(); 4].map(|()| backend.open());
    let paid: u64 = thread::scope(|scope| {
        let threads = replicas.map(|database| scope.spawn(|| replica(database)));
        threads.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    let database = backend.open();
    assert_eq!(paid, AFFORDABLE);
    assert_eq!(database.status().unwrap().open_jobs, AFFORDABLE);
    assert_eq!(spent(&database, &account()), limit);
}

fn a_nonce_counts_once_and_only_proof_frees_it(backend: &mut Backend) {
    let database = backend.open();
    let journal = database.journal_for(
        &genesis(),
        Vec::new(),
        NewCases::default(),
        Persistence::Stored,
        COST,
    );
    pay(&journal, 0, 1, &[0]).unwrap();
    pay(&journal, 0, 2, &[0]).unwrap();
    assert_eq!(code(pay(&journal, 1, 3, &[0])), Some(ErrorCode::RecordsDailyLimit));
    assert_eq!(lock(&journal).transactions().unwrap().len(), 2, "a refusal stores nothing");
    // The second job may still run.
    journal.close_job(&job(1), JobEnding::Void { replaced_by: None }).unwrap();
    assert_eq!(spent(&database, &account()), COST);
    journal.close_job(&job(2), JobEnding::Void { replaced_by: None }).unwrap();
    assert_eq!(spent(&database, &account()), transaction(0, 2).fee);

    // The host's clock alone begins no new day.
    backend.sql("UPDATE accounts SET spending_day = spending_day - 1");
    assert_eq!(code(pay(&journal, 1, 3, &[0])), Some(ErrorCode::RecordsDailyLimit));
    assert_eq!(spent(&database, &account()), transaction(0, 2).fee);
    database.advance_chain_time(&genesis().chain_id, palisade_clock::wall()).unwrap();
    assert_eq!(spent(&database, &account()), Amount::ZERO);
    pay(&journal, 1, 3, &[0]).unwrap();
    // A replica whose clock is behind must not begin a new day.
    backend.sql("UPDATE accounts SET spending_day = spending_day + 1");
    assert_eq!(code(pay(&journal, 2, 4, &[0])), Some(ErrorCode::RecordsDailyLimit));
    // One whose clock was a year ahead has spent today.
    backend.sql("UPDATE accounts SET spending_day = spending_day + 365");
    database.expire(palisade_clock::wall()).unwrap();
    assert_eq!(spent(&database, &account()), COST);
    backend.sql("UPDATE accounts SET spending_day = spending_day - 1");
    pay(&journal, 2, 4, &[0]).unwrap();
}

fn a_request_is_claimed_by_one_job(backend: &mut Backend) {
    let database = backend.open();
    let own = call(1, 1);
    let other = call(2, 2);
    let first = serving(&database, &[part(other, 0..1), part(own, 0..3)]);
    pay(&first, 0, 1, &[0, 1, 2, 3]).unwrap();

    let replica = backend.open();
    let refused = Some(ErrorCode::RecordsClaimed);
    let newcomer = call(3, 3);
    let overlapping = serving(&replica, &[part(newcomer, 0..1), part(own, 2..4)]);
    assert_eq!(code(pay(&overlapping, 1, 2, &[0, 1, 2])), refused);
    assert_eq!(lookup(&replica, newcomer), None);
    assert_eq!(code(pay(&serving(&replica, &[part(call(1, 9), 3..4)]), 1, 2, &[0])), refused);

    // The rest of the call, a further attempt of the order, and a sender who has seen both attempts.
    pay(&serving(&replica, &[part(own, 3..4)]), 1, 2, &[0]).unwrap();
    pay(&first, 2, 3, &[1, 3]).unwrap();
    let knowing = |known_jobs| serving(&replica, &[CallPart { known_jobs, ..part(own, 0..1) }]);
    assert_eq!(code(pay(&knowing(vec![job(1)]), 3, 4, &[0])), refused);
    pay(&knowing(vec![job(1), job(3)]), 3, 4, &[0]).unwrap();
    let claimed = claims(&replica, own).into_iter().map(|it| (it.job, it.requests, it.first_index));
    let expected = [(1, 0..3, 1), (2, 3..4, 0), (3, 0..1, 0), (3, 2..3, 1), (4, 0..1, 0)];
    assert_eq!(
        Vec::from_iter(claimed),
        expected.map(|(number, at, index)| (job(number), at, index))
    );
}

fn a_job_that_cannot_run_holds_no_claim(backend: &mut Backend) {
    let database = backend.open();
    let own = call(1, 1);
    let retry = || serving(&database, &[part(own, 0..1)]);
    pay(&retry(), 0, 1, &[0]).unwrap();
    pay(&retry(), 0, 1, &[0]).unwrap();
    assert_eq!(claims(&database, own).len(), 1, "the same payment again");
    pay(&retry(), 0, 2, &[0]).unwrap();
    assert_eq!(code(pay(&retry(), 1, 3, &[0])), Some(ErrorCode::RecordsClaimed));
    for number in [1, 2] {
        retry().close_job(&job(number), JobEnding::Void { replaced_by: None }).unwrap();
    }
    assert_eq!(lookup(&database, own), None);
    pay(&retry(), 1, 3, &[0]).unwrap();
}

fn a_retry_is_answered_from_the_records_until_they_are_erased(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let keyed = call(1, 1);
    let keyless = Call { is_idempotent: false, ..call(2, 2) };
    let bystander = call(3, 3);
    let parts = [part(keyed, 0..2), part(keyless, 0..1), part(bystander, 0..1)];
    let requests = [GONE, STAYS, GONE, STAYS].map(|reference| application(reference, "a loan"));
    let order = JobOrder::new(&lender.models[0], &requests);
    let result = lender.client(serving(&database, &parts)).run(&lender.wallet, &order).unwrap();
    let ids = ids(&result);

    let replica = backend.open();
    let claim = claims(&replica, keyless).remove(0);
    assert_eq!((claim.state, claim.first_index), (JobState::Answered, 2));
    assert_eq!(claim.cost, result.last_job().cost().saturating_add(claim.fee));
    assert_eq!(spent(&replica, &lender.wallet.address()), claim.cost);
    let proofs = replica.proofs(&[ids[2], ids[0]]).unwrap();
    assert_eq!(proofs[0].1, result.answers().nth(2).unwrap().proof().unwrap());
    let of_call = replica.records_of_call(ids[1]).unwrap();
    assert_eq!(Vec::from_iter(of_call.iter().map(|record| record.id)), ids[..2]);

    assert!(backend.holds(keyed.fingerprint) && backend.holds(keyless.fingerprint));
    replica.erase(&case(GONE), &officer()).unwrap();
    assert!(!backend.holds(keyed.fingerprint) && !backend.holds(keyless.fingerprint));
    assert_eq!(lookup(&database, keyed), Some(StoredCall::Erased));
    assert_eq!(lookup(&database, keyless), None);
    assert_eq!(claims(&database, bystander).len(), 1);
    let again = CallPart { known_jobs: vec![claim.job], ..part(keyed, 0..2) };
    assert_eq!(
        code(pay(&serving(&database, &[again]), 9, 9, &[0])),
        Some(ErrorCode::RecordsClaimed)
    );
}

fn an_erasure_takes_every_attempt_at_a_request(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests = [application("1", GONE)];
    let order = JobOrder::new(&lender.models[0], &requests);
    let attempt = |known_jobs| {
        let journal = serving(&database, &[CallPart { known_jobs, ..part(call(1, 1), 0..1) }]);
        ids(&lender.client(journal).run(&lender.wallet, &order).unwrap())[0]
    };
    let last = attempt(vec![attempt(Vec::new()).job]);
    let filter = Filter { id: Some(last), ..Filter::default() };
    assert_eq!(database.erase(&filter, &officer()).unwrap(), 2);
    assert!(!backend.holds(GONE));
}

fn an_unstored_order_writes_no_text_and_its_call_is_forgotten(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let own = call(1, 1);
    let journal = database.journal_for(
        &genesis(),
        vec![part(own, 0..1)],
        NewCases::default(),
        Persistence::Unstored,
        Amount::MAX,
    );
    let client = lender.client(journal);
    let requests = [application(GONE, GONE)];
    let open = client.submit(&lender.wallet, &JobOrder::new(&lender.models[0], &requests)).unwrap();
    assert!(!backend.holds(GONE));
    let id = ids(&open.wait().unwrap())[0];
    assert!(!backend.holds(GONE));
    let (record, proof) = database.proof(id).unwrap().unwrap();
    assert_eq!(record.state, RecordState::Unstored);
    assert!(proof.request().is_none() && proof.response().is_none());

    let after = |ms| TimeMs(own.created.0 + ms);
    let ended = |end| EndedCall { call: own, end, wipe_at: Some(after(10)) };
    database.end_calls(&[ended(CallEnd::Delivered(after(1)))]).unwrap();
    database.end_calls(&[ended(CallEnd::Failed(after(2)))]).unwrap();
    database.advance_chain_time(&genesis().chain_id, after(DAY_MS)).unwrap();
    database.expire(after(9)).unwrap();
    let Some(StoredCall::Known { call, end, .. }) = lookup(&database, own) else { panic!() };
    assert_eq!((call, end), (own, Some(CallEnd::Delivered(after(1)))));
    database.expire(after(10)).unwrap();
    assert_eq!(lookup(&database, own), Some(StoredCall::Erased));
    database.expire(after(DAY_MS)).unwrap();
    assert_eq!(lookup(&database, own), None);
}

fn another_process_finishes_an_abandoned_job_and_an_erasure_waits_for_it(backend: &mut Backend) {
    let lender = Lender::start();
    let requests = [application("1", GONE), application("2", STAYS)];
    let order = JobOrder::new(&lender.models[0], &requests);
    let payments = || lender.chain.lock().payments().count();
    let before = payments();
    let client = lender.client(backend.open().journal(&genesis()));
    let job = client.submit(&lender.wallet, &order).unwrap().job().id;
    drop(client);

    let database = backend.open();
    let erase = |reference| database.erase_within(&case(reference), &officer(), Duration::ZERO);
    assert_eq!(code(erase("1")), Some(ErrorCode::RecordsJobOpen));
    assert_eq!(erase("3").unwrap(), 0);
    let recover = |age| database.recover_jobs(&lender.plain_client(), &lender.wallet, age).unwrap();
    assert_eq!(recover(Duration::from_secs(3_600)), 0);
    assert_eq!(recover(Duration::ZERO), 1);
    assert_eq!(payments(), before + 1);
    assert_eq!(found(&database, &case("2")), [RecordId { job, index: 1 }]);
    assert_eq!(erase("1").unwrap(), 1);
    assert!(!backend.holds(GONE));
}

fn the_input_of_a_job_that_never_ends_can_be_erased(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests = [application("1", GONE)];
    let client = lender.client(database.journal(&genesis()));
    drop(client.submit(&lender.wallet, &JobOrder::new(&lender.models[0], &requests)).unwrap());
    backend.sql(&format!("UPDATE jobs SET opened_ms = opened_ms - {}", 2 * DAY_MS));
    assert!(backend.holds(GONE));
    database.erase(&case("1"), &officer()).unwrap();
    assert!(!backend.holds(GONE));
    assert_eq!(database.recover_jobs(&client, &lender.wallet, Duration::ZERO).unwrap(), 1);
    assert!(!backend.holds(GONE));
}

fn only_a_job_on_a_real_chain_needs_a_retention(backend: &mut Backend) {
    let database = backend.open();
    let mut real = genesis();
    real.chain_name = "lenders".to_owned();
    let journal = database.journal(&real);
    let tx = transaction(0, 0);
    let transfer = NewPayment { tx: &tx, cost_max: tx.fee, deposit_max: Amount::ZERO, job: None };
    let change = Change { stored: vec![stored(&tx)], removed: Vec::new(), payment: Some(transfer) };
    lock(&journal).commit(&change).unwrap();
    assert_eq!(code(pay(&journal, 1, 1, &[0])), Some(ErrorCode::RecordsRetention));
    database.set_retention(Retention::Forever, &officer()).unwrap();
    pay(&journal, 1, 1, &[0]).unwrap();
}

fn nonces_that_were_issued_elsewhere_are_counted(backend: &mut Backend) {
    let database = backend.open();
    let journal = database.journal(&genesis());
    let foreign =
        |proven| database.foreign_nonces(&genesis().chain_id, &account(), proven).unwrap();
    assert_eq!(foreign(5), 0, "the wallet's past is none of its business");
    pay(&journal, 5, 1, &[0]).unwrap();
    assert_eq!([foreign(5), foreign(6), foreign(8)], [0, 0, 2]);
    pay(&journal, 8, 2, &[0]).unwrap();
    assert_eq!(foreign(9), 2);
}

/// The holder of the lock waits for a node, for longer than PostgreSQL keeps a silent session.
fn a_slow_node_costs_no_replica_its_lock_or_its_turn(backend: &mut Backend) {
    let slow = backend.open().journal(&genesis());
    let other = backend.open().journal(&genesis());
    let mut held = lock(&slow);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| lock(&other).transactions().unwrap().len());
        thread::sleep(Duration::from_secs(12));
        commit(&mut *held, 0, 1, &[0]).unwrap();
        drop(held);
        assert_eq!(waiting.join().unwrap(), 1);
    });
}

fn a_commit_is_refused_if_another_client_has_ignored_the_lock(backend: &mut Backend) {
    let journal = backend.open().journal(&genesis());
    pay(&journal, 0, 1, &[0]).unwrap();
    let mut held = lock(&journal);
    backend.sql("UPDATE accounts SET revision = revision - 1");
    assert_eq!(code(commit(&mut *held, 1, 2, &[0])), Some(ErrorCode::RecordsUnavailable));
    assert_eq!(held.transactions().unwrap().len(), 1);
}

on_both!(
    a_slow_node_costs_no_replica_its_lock_or_its_turn,
    a_commit_is_refused_if_another_client_has_ignored_the_lock,
    a_commit_is_seen_by_another_replica,
    replicas_never_choose_the_same_nonce_or_exceed_the_limit,
    a_nonce_counts_once_and_only_proof_frees_it,
    a_request_is_claimed_by_one_job,
    a_job_that_cannot_run_holds_no_claim,
    a_retry_is_answered_from_the_records_until_they_are_erased,
    an_erasure_takes_every_attempt_at_a_request,
    an_unstored_order_writes_no_text_and_its_call_is_forgotten,
    another_process_finishes_an_abandoned_job_and_an_erasure_waits_for_it,
    the_input_of_a_job_that_never_ends_can_be_erased,
    only_a_job_on_a_real_chain_needs_a_retention,
    nonces_that_were_issued_elsewhere_are_counted,
);

#[test]
#[ignore = "needs the programs of PostgreSQL, and PgBouncer"]
fn a_replica_that_hangs_loses_the_lock_and_cannot_commit_to_postgres() {
    let mut backend = Backend::start_postgres();
    let pooler = PgBouncer::start(backend.postgres().unwrap(), "pool_mode = session");
    let hanging = pooler.open("").journal(&genesis());
    let other = backend.open().journal(&genesis());
    let mut held = lock(&hanging);
    pooler.signal(Signal::SIGSTOP);
    // This waits until the server ends the silent session.
    pay(&other, 0, 1, &[0]).unwrap();
    pooler.signal(Signal::SIGCONT);
    assert_eq!(code(commit(&mut *held, 0, 2, &[0])), Some(ErrorCode::RecordsUnavailable));
    drop(held);
    let known = lock(&hanging).transactions().unwrap();
    assert_eq!(Vec::from_iter(known.iter().map(|tx| tx.id)), [transaction(0, 1).id]);
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn a_commit_survives_a_crash_of_postgres_and_the_next_needs_no_retry() {
    let mut backend = Backend::start_postgres();
    let journal = backend.open().journal(&genesis());
    pay(&journal, 0, 1, &[0]).unwrap();
    backend.postgres().unwrap().restart();
    pay(&journal, 1, 2, &[0]).unwrap();
    assert_eq!(lock(&journal).transactions().unwrap().len(), 2);
}
