//! Goal: a job that nobody has collected blocks no case, loses no request, and is not given up while its answers
//! can be had. An erasure takes exactly its own requests out of it.
//! Method: a job is submitted and left open. Further fake nodes lack its output or its statement, and the
//! chain's own function stands in for the engine. `testnet/e2e` runs the real one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{decode_input, encode_output};
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::{Amount, TimeMs};
use palisade_records::access_log::AccessAction;
use palisade_records::{
    AnswerSource, Call, CallPart, Database, Filter, NewCases, Persistence, RecordId, RecordState,
    Result, Retention, StoredCall,
};
use palisade_sdk::requests::RequestError;
use palisade_sdk::{
    Client, JobEnding, JobOrder, LocalModels, ModelHandle, Request, Response, Transport,
    TransportOptions,
};
use palisade_sdk_fixtures::chain::Respond;
use palisade_sdk_fixtures::example::genesis;
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain, problem};
use tempfile::TempDir;

use crate::erasure::{GONE, STAYS};
use crate::harness::{Backend, case, code, found, logged, officer, records};
use crate::lender::{DAY_MS, Lender, RISKY, application};

const APPLICANTS: u32 = 200;
/// The index of the applicant who is erased.
const LEAVER: u32 = 7;

/// A lender with one open job that has ended.
struct Weekend {
    lender: Lender,
    database: Database,
    requests: Vec<Request>,
    job: JobId,
    /// The two calls of the job. The first has an idempotency key and all requests but the last.
    calls: [Call; 2],
    state: TempDir,
}

impl Weekend {
    fn new(backend: &Backend, count: u32) -> Self {
        let lender = Lender::start();
        let database = backend.open();
        let request = |index| match index {
            LEAVER => application(GONE, &format!("{GONE} is {RISKY}")),
            _ => application(&format!("case {index}"), &format!("{STAYS} {index}")),
        };
        let requests = Vec::from_iter((0..count).map(request));
        let call = |key: u8| Call {
            key: [key; 32],
            is_idempotent: key == 1,
            fingerprint: [key + 100; 32],
            salt: [key + 200; 32],
            created: palisade_clock::wall(),
        };
        let calls = [call(1), call(2)];
        let part = |(call, count)| CallPart { call, requests: 0..count, known_jobs: Vec::new() };
        let parts = calls.into_iter().zip([requests.len() - 1, 1]).map(part).collect();
        let new = NewCases::default();
        let journal =
            database.journal_for(&genesis(), parts, new, Persistence::Stored, Amount::MAX);
        let order = JobOrder::new(&lender.models[0], &requests);
        let client = lender.client(journal);
        let job =
            client.submit(&lender.wallet, &order).unwrap().wait_for_end(|_| {}).unwrap().job();
        lender.chain.lock().idle(2);
        Self { lender, database, requests, job, calls, state: tempfile::tempdir().unwrap() }
    }

    /// A node that answers each request for an output with this error.
    fn refusing(&self, code: ErrorCode) -> FakeNode {
        let node = FakeNode::start(&self.lender.chain);
        node.lie("/output", move |_, _| problem(code));
        node
    }

    fn forgetful(&self) -> [FakeNode; 2] {
        [(); 2].map(|()| self.refusing(ErrorCode::BlobMissing))
    }

    /// A node that has neither the job nor any block.
    fn pruning(&self) -> FakeNode {
        let node = FakeNode::start(&self.lender.chain);
        node.lie("/v1/jobs/", |path, _| {
            problem(if path.contains("/output") {
                ErrorCode::BlobMissing
            } else {
                ErrorCode::JobUnknown
            })
        });
        node.lie("/v1/blocks/", |_, _| problem(ErrorCode::BlockPruned));
        node
    }

    /// Commits more blocks than each node must keep.
    fn outlive_blocks(&self) {
        let params = genesis().params;
        self.lender.chain.lock().idle(params.evidence_age_blocks + params.unbonding_blocks + 1);
    }

    fn client<'a>(&self, nodes: impl IntoIterator<Item = &'a FakeNode>) -> Client {
        let urls = Vec::from_iter(nodes.into_iter().map(|node| &node.url));
        let transport = Transport::new(&urls, TransportOptions::default()).unwrap();
        Client::new(transport, genesis()).with_state_dir(self.state.path())
    }

    fn engine(&self) -> Engine {
        let respond = self.lender.chain.lock().respond;
        Engine { model: self.lender.models[0].clone(), respond, runs: Arc::default() }
    }

    fn recover(&self, client: &Client) -> Result<usize> {
        self.database.recover_jobs(client, &self.lender.wallet, Duration::ZERO)
    }

    fn id(&self, index: u32) -> RecordId {
        RecordId { job: self.job, index }
    }

    fn states(&self) -> Vec<RecordState> {
        let of_job = Filter { job: Some(self.job), ..Filter::default() };
        let mut records = records(&self.database, &of_job);
        records.sort_by_key(|record| record.id);
        records.iter().map(|record| record.state).collect()
    }

    /// The state of all records, except that of [`LEAVER`], which is erased.
    fn assert_only_leaver_erased(&self, others: RecordState) {
        let mut expected = vec![others; self.requests.len()];
        expected[LEAVER as usize] = RecordState::Erased;
        assert_eq!(self.states(), expected);
    }

    /// Checks that a record has the proof which the validators' own output gives.
    fn assert_proven(&self, index: u32) {
        let client = self.lender.plain_client();
        let proven = client.proven_job(&self.job).unwrap();
        let attested = client.result(&proven, &self.lender.wallet).unwrap();
        let attested = attested.answers().nth(index as usize).unwrap().known_proof().unwrap();
        let (_, proof) = self.database.proof(self.id(index)).unwrap().unwrap();
        assert_eq!(proof.response(), attested.response());
        assert_eq!(proof.request().unwrap().bytes, self.requests[index as usize].to_bytes());
        let file = proof.request_part() + &proof.job_part();
        assert_eq!(palisade_proof::Proof::parse(file.as_bytes()).unwrap(), proof);
    }

    /// Sends the requests again, and returns how many of them get an earlier answer.
    fn run_again(&self, client: &Client) -> usize {
        let order = JobOrder::new(&self.lender.models[0], &self.requests);
        let decided = self.database.run_once(client, &self.lender.wallet, &order).unwrap();
        decided.answers.iter().filter(|it| matches!(it, AnswerSource::Earlier(_))).count()
    }

    fn secret(&self) -> [u8; JobSecret::LEN] {
        let input = self.database.open_job(&self.job).unwrap().unwrap().input.unwrap();
        JobSecret::of_bundle(&input).unwrap().0
    }
}

struct Engine {
    model: ModelHandle,
    respond: Respond,
    runs: Arc<AtomicUsize>,
}

impl LocalModels for Engine {
    fn find(&self, root: &Digest) -> Option<ModelHandle> {
        (*root == self.model.root()).then(|| self.model.clone())
    }

    fn run(&self, _: &ModelHandle, input: &[u8], _: JobLimits) -> Result<Vec<u8>> {
        self.runs.fetch_add(1, Ordering::Relaxed);
        let secret = JobSecret::of_bundle(input).unwrap();
        let requests = decode_input(input).unwrap();
        let responses = Vec::from_iter(requests.iter().map(|one| {
            (self.respond)(&Request::from_bytes(one.bytes).unwrap(), one.limits).to_bytes()
        }));
        let records = (0..).zip(requests.iter().zip(&responses));
        let records = records
            .map(|(index, (one, response))| one.respond(&secret, &JobId::ZERO, index, response));
        Ok(encode_output(&Vec::from_iter(records)).unwrap())
    }
}

fn make_old(backend: &Backend) {
    backend.sql(&format!("UPDATE jobs SET opened_ms = opened_ms - {}", 2 * DAY_MS));
}

fn the_model_at_hand_computes_the_answers(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 3);
    let nodes = weekend.forgetful();
    let client = weekend.client(&nodes).with_local_models(weekend.engine());
    let payments = weekend.lender.chain.lock().payments().count();
    assert_eq!(weekend.run_again(&client), 3);
    assert_eq!(weekend.lender.chain.lock().payments().count(), payments);
    (0..3).for_each(|index| weekend.assert_proven(index));

    let proven = client.proven_job(&weekend.job).unwrap();
    let result = weekend.database.recorded_result(&proven).unwrap().unwrap();
    assert_eq!(result.answers().len(), 3);
}

fn without_the_model_each_request_is_unanswered_and_decided_again(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 3);
    let Weekend { lender, database, calls, .. } = &weekend;
    let nodes = weekend.forgetful();
    let client = weekend.client(&nodes);
    let Some(StoredCall::Known { claims, .. }) = database.calls(&[calls[0].key]).unwrap().remove(0)
    else {
        panic!("the call is unknown")
    };
    assert_eq!(weekend.recover(&client).unwrap(), 1);
    assert_eq!(weekend.states(), [RecordState::Unanswered; 3]);
    assert_eq!(found(database, &case("case 1")), [weekend.id(1)]);
    assert_eq!(database.status().unwrap().open_jobs, 0);
    let cost = client.proven_job(&weekend.job).unwrap().cost().saturating_add(claims[0].fee);
    assert_eq!(database.spent_today(&genesis().chain_id, &lender.wallet.address()).unwrap(), cost);
    // The key is not paid for twice, and a call without one counts as new.
    assert_eq!(
        database.calls(&calls.map(|call| call.key)).unwrap(),
        [Some(StoredCall::Erased), None]
    );

    assert_eq!(weekend.run_again(&lender.plain_client()), 0);
    assert_eq!(found(database, &case("case 1")).len(), 2);
}

fn an_unanswered_job_is_answered_when_its_model_turns_up(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 3);
    let secret = weekend.secret();
    let nodes = weekend.forgetful();
    weekend.recover(&weekend.client(&nodes)).unwrap();
    assert_eq!(weekend.database.count_unanswered(weekend.job).unwrap(), 3);

    assert_eq!(weekend.run_again(&weekend.client(&nodes).with_local_models(weekend.engine())), 3);
    assert_eq!(weekend.states(), [RecordState::Kept; 3]);
    weekend.assert_proven(2);
    weekend.database.erase(&case("case 0"), &officer()).unwrap();
    assert!(!backend.holds(secret));
}

fn answers_that_differ_from_the_statement_are_not_recorded(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 3);
    let nodes = weekend.forgetful();
    let runs = Arc::new(AtomicUsize::new(0));
    // Each of these processes passes over the jobs twice.
    for _ in 0..3 {
        let respond: Respond = |_, _| Response::Error(RequestError::ModelTrap);
        let engine = Engine { respond, runs: runs.clone(), ..weekend.engine() };
        let client = weekend.client(&nodes).with_local_models(engine);
        weekend.recover(&client).unwrap();
        weekend.recover(&client).unwrap();
    }
    assert_eq!(weekend.states(), [RecordState::Unanswered; 3]);
    assert_eq!(runs.load(Ordering::Relaxed), 2);
}

fn a_job_is_not_given_up_while_a_node_may_have_its_answers(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 3);
    let lender = &weekend.lender;
    let liar = weekend.refusing(ErrorCode::BlobMissing);
    let down = FakeNode::start(&lender.chain);
    down.state().is_down = true;
    // This is what nodes say to a client whose clock is wrong.
    let suspicious = weekend.refusing(ErrorCode::AuthExpired);
    let busy = weekend.refusing(ErrorCode::ApiOverloaded);
    make_old(backend);
    for other in [&down, &suspicious, &busy] {
        assert!(weekend.recover(&weekend.client([&liar, other])).is_err());
        assert_eq!(weekend.states(), []);
    }
    assert_eq!(weekend.recover(&weekend.client([&liar, &lender.node])).unwrap(), 1);
    assert_eq!(weekend.states(), [RecordState::Kept; 3]);
}

fn a_day_of_the_chain_ends_the_wait_for_a_node_that_is_down(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 3);
    let lender = &weekend.lender;
    let behind = FakeNode::start(&SharedChain::new(lender.chain.lock().clone()));
    behind.lie("/output", |_, _| problem(ErrorCode::BlobMissing));
    let down = FakeNode::start(&lender.chain);
    down.state().is_down = true;
    lender.advance_to(lender.time().saturating_add(TimeMs(DAY_MS)));
    assert!(weekend.recover(&weekend.client([&behind, &down])).is_err());
    let forgetful = weekend.refusing(ErrorCode::BlobMissing);
    assert_eq!(weekend.recover(&weekend.client([&forgetful, &down])).unwrap(), 1);
    assert_eq!(weekend.states(), [RecordState::Unanswered; 3]);

    // A validator has kept the output for longer.
    let client = lender.plain_client();
    let result = client.result(&client.proven_job(&weekend.job).unwrap(), &lender.wallet).unwrap();
    let journal = weekend.database.journal(&genesis());
    journal.close_job(&weekend.job, JobEnding::Answered(&result)).unwrap();
    weekend.assert_proven(1);
}

fn the_archive_has_the_statement_of_a_job_whose_blocks_are_pruned(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 3);
    weekend.outlive_blocks();
    let node = weekend.pruning();
    let client = weekend.client([&node]).with_local_models(weekend.engine());
    assert_eq!(weekend.recover(&client).unwrap(), 1);
    weekend.assert_proven(2);
}

fn a_job_whose_blocks_are_pruned_keeps_its_requests(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 9);
    let Weekend { lender, database, .. } = &weekend;
    let pruning = weekend.pruning();
    pruning.lie("/history/statements", |_, _| problem(ErrorCode::BlockPruned));
    let client = weekend.client([&pruning]);
    assert!(weekend.recover(&client).is_err(), "no honest node has pruned so young a block");
    weekend.outlive_blocks();
    assert_eq!(weekend.recover(&client).unwrap(), 1);
    assert_eq!(found(database, &case("case 1")), [weekend.id(1)]);
    assert_eq!(database.erase(&case(GONE), &officer()).unwrap(), 1);
    weekend.assert_only_leaver_erased(RecordState::Unanswered);
    assert!(!backend.holds(GONE));
    assert_eq!(weekend.run_again(&lender.plain_client()), 0);
}

fn erasing_one_applicant_of_an_open_job_keeps_the_others(backend: &mut Backend) {
    let weekend = Weekend::new(backend, APPLICANTS);
    let Weekend { lender, database, calls, .. } = &weekend;
    let secret = weekend.secret();
    make_old(backend);
    let spelling = case(&format!("case: \u{200b}{GONE}"));
    assert_eq!(database.open_requests(&spelling).unwrap(), [weekend.id(LEAVER)]);
    assert_eq!(database.erase(&spelling, &officer()).unwrap(), 1);
    assert!(!backend.holds(GONE) && !backend.holds(secret) && !backend.holds(calls[0].fingerprint));
    assert!(backend.holds(calls[1].fingerprint), "that call does not have the applicant");
    assert_eq!(database.erase(&spelling, &officer()).unwrap(), 0);
    assert_eq!(logged(database, AccessAction::Erase).len(), 1);
    let open = |reference: &str| database.open_cases(&[reference].into()).unwrap().len();
    assert_eq!([open(GONE), open(" case 199")], [0, 1]);

    assert_eq!(weekend.recover(&lender.plain_client()).unwrap(), 1);
    weekend.assert_only_leaver_erased(RecordState::Kept);
    weekend.assert_proven(LEAVER - 1);
    weekend.assert_proven(APPLICANTS - 1);
    assert!(!backend.holds(GONE));
}

/// Erases [`LEAVER`] by id, and checks that the others stay unanswered even with the model at hand: without one
/// of the requests, nothing that is computed could be checked.
fn erase_and_recover(backend: &Backend, weekend: &Weekend, secret: [u8; JobSecret::LEN]) {
    let by_id = Filter { id: Some(weekend.id(LEAVER)), ..Filter::default() };
    assert_eq!(weekend.database.erase(&by_id, &officer()).unwrap(), 1);
    assert!(!backend.holds(GONE) && !backend.holds(secret));
    let nodes = weekend.forgetful();
    weekend.recover(&weekend.client(&nodes).with_local_models(weekend.engine())).unwrap();
    weekend.assert_only_leaver_erased(RecordState::Unanswered);
    assert_eq!(found(&weekend.database, &case("case 8")), [weekend.id(8)]);
}

fn an_erasure_in_an_open_job_keeps_the_others_as_unanswered(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 9);
    make_old(backend);
    erase_and_recover(backend, &weekend, weekend.secret());
}

fn an_erasure_in_an_unanswered_job_keeps_the_others(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 9);
    let secret = weekend.secret();
    weekend.recover(&weekend.client(&weekend.forgetful())).unwrap();
    erase_and_recover(backend, &weekend, secret);
}

fn a_sender_that_still_waits_does_not_bring_an_erased_request_back(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests = [application(GONE, GONE), application("2", STAYS), application("3", STAYS)];
    let client = lender.client(database.journal(&genesis()));
    let order = JobOrder::new(&lender.models[0], &requests);
    let open = client.submit(&lender.wallet, &order).unwrap();
    let erase = |reference| database.erase_within(&case(reference), &officer(), Duration::ZERO);
    assert_eq!(code(erase(GONE)), Some(ErrorCode::RecordsJobOpen));
    // As if the clock of the erasing host were two days ahead.
    make_old(backend);
    assert_eq!([erase(GONE).unwrap(), erase("3").unwrap()], [1, 1]);
    open.wait().unwrap();
    assert!(!backend.holds(GONE));
    assert_eq!(["2", "3"].map(|it| found(&database, &case(it)).len()), [1, 0]);
}

fn an_open_job_of_a_silent_chain_is_overdue_and_expires_when_confirmed(backend: &mut Backend) {
    let weekend = Weekend::new(backend, 9);
    let database = &weekend.database;
    database.set_retention(Retention::Days(30), &officer()).unwrap();
    make_old(backend);
    database.erase(&case(GONE), &officer()).unwrap();
    let in_days = |days| palisade_clock::wall().saturating_add(TimeMs(days * DAY_MS));
    assert_eq!(database.overdue(in_days(27)).unwrap().counts.records, 0);
    database.expire_overdue(in_days(27), &officer()).unwrap();
    database.expire(in_days(29)).unwrap();
    assert!(backend.holds(STAYS));

    assert_eq!(database.overdue(in_days(29)).unwrap().counts.records, 8);
    assert_eq!(database.expire_overdue(in_days(29), &officer()).unwrap().records, 8);
    weekend.assert_only_leaver_erased(RecordState::Expired);
    assert!(!backend.holds(STAYS));
}

on_both!(
    an_open_job_of_a_silent_chain_is_overdue_and_expires_when_confirmed,
    the_model_at_hand_computes_the_answers,
    without_the_model_each_request_is_unanswered_and_decided_again,
    an_unanswered_job_is_answered_when_its_model_turns_up,
    answers_that_differ_from_the_statement_are_not_recorded,
    a_job_is_not_given_up_while_a_node_may_have_its_answers,
    a_day_of_the_chain_ends_the_wait_for_a_node_that_is_down,
    the_archive_has_the_statement_of_a_job_whose_blocks_are_pruned,
    a_job_whose_blocks_are_pruned_keeps_its_requests,
    erasing_one_applicant_of_an_open_job_keeps_the_others,
    an_erasure_in_an_open_job_keeps_the_others_as_unanswered,
    an_erasure_in_an_unanswered_job_keeps_the_others,
    a_sender_that_still_waits_does_not_bring_an_erased_request_back,
);
