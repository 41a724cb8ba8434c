//! Goal: a job is in the journal before any node sees it, and is closed with what is proven about it, by
//! its sender or by a later process. Method: a journal that lists its jobs, and fails when told to.

use std::sync::{Mutex, MutexGuard};

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Address, ChainId, JobId, TxId};
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::proof::Proof;
use palisade_sdk::{
    AccountLock, Change, Client, CommitError, JobEnding, JobOrder, Journal, MemoryJournal, OpenJob,
    Result, StoredTx, Wallet,
};
use palisade_sdk_fixtures::fake_node::{FakeNode, problem};
use serde_json::json;

use crate::jobs::{run, with_order};
use crate::paying_once::{commit_rejected, reject_next};
use crate::payments::{PAYEE, TwoNodes, conflicting_tx, wallet};

/// More blocks than a transaction is valid for.
pub(crate) const BEYOND_EXPIRY_BLOCKS: u64 = 1_010;

type Hook = Box<dyn FnMut(&Change<'_>) -> Result<()> + Send>;

#[derive(Default)]
pub(crate) struct TestJournal {
    txs: MemoryJournal,
    state: Mutex<JournalState>,
}

#[derive(Default)]
pub(crate) struct JournalState {
    pub(crate) jobs: Vec<StoredJob>,
    /// Its error prevents the commit.
    pub(crate) before_commit: Option<Hook>,
    /// Commits take effect, but report an error.
    loses_answers: bool,
    is_down_after_commit: bool,
    is_down: bool,
    /// Commits and closed jobs.
    writes: usize,
    reads: usize,
}

pub(crate) struct StoredJob {
    pub(crate) open: OpenJob,
    pub(crate) first_job: JobId,
    pub(crate) positions: Vec<usize>,
    pub(crate) ending: Option<StoredEnding>,
    tx: TxId,
    cost_max: Amount,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoredEnding {
    Answered(Vec<Proof>),
    Failed,
    /// Whether its statement is known.
    Unanswered(bool),
    Void(Option<TxId>),
}

struct TestLock<'a> {
    journal: &'a TestJournal,
    txs: Box<dyn AccountLock + 'a>,
}

pub(crate) fn unavailable() -> Problem {
    Problem::new(ErrorCode::RecordsUnavailable, "no connection")
}

impl std::fmt::Debug for TestJournal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TestJournal")
    }
}

impl TestJournal {
    pub(crate) fn state(&self) -> MutexGuard<'_, JournalState> {
        self.state.lock().unwrap()
    }

    pub(crate) fn endings(&self) -> Vec<Option<StoredEnding>> {
        self.state().jobs.iter().map(|job| job.ending.clone()).collect()
    }

    fn first_job(&self) -> OpenJob {
        self.state().jobs[0].open.clone()
    }

    fn first_proof(&self) -> Proof {
        match &self.endings()[0] {
            Some(StoredEnding::Answered(proofs)) => proofs[0].clone(),
            other => panic!("{other:?}"),
        }
    }
}

impl Journal for TestJournal {
    fn lock(&self, chain: &ChainId, account: &Address) -> Result<Box<dyn AccountLock + '_>> {
        if self.state().is_down {
            return Err(unavailable());
        }
        Ok(Box::new(TestLock { journal: self, txs: self.txs.lock(chain, account)? }))
    }

    fn find_tx(&self, chain: &ChainId, id: &TxId) -> Result<Option<Vec<u8>>> {
        self.txs.find_tx(chain, id)
    }

    fn close_job(&self, id: &JobId, ending: JobEnding<'_>) -> Result<()> {
        let mut state = self.state();
        if state.is_down {
            return Err(unavailable());
        }
        state.writes += 1;
        let job = state.jobs.iter_mut().find(|job| job.open.id == *id).unwrap();
        job.ending.get_or_insert_with(|| match ending {
            JobEnding::Answered(result) => {
                let shared = result.proven().proof().job_part();
                let parts = result.answers().map(|it| it.known_proof().unwrap().request_part());
                let files = parts.map(|part| part + &shared);
                StoredEnding::Answered(
                    files.map(|file| Proof::parse(file.as_bytes()).unwrap()).collect(),
                )
            }
            JobEnding::Failed(_) => StoredEnding::Failed,
            JobEnding::Unanswered(proven) => StoredEnding::Unanswered(proven.is_some()),
            JobEnding::Void { replaced_by } => StoredEnding::Void(replaced_by),
        });
        Ok(())
    }
}

impl AccountLock for TestLock<'_> {
    fn revision(&self) -> u64 {
        self.txs.revision()
    }

    fn transactions(&mut self) -> Result<Vec<StoredTx>> {
        self.journal.state().reads += 1;
        self.txs.transactions()
    }

    fn commit(&mut self, change: &Change<'_>) -> Result<(), CommitError> {
        let mut state = self.journal.state();
        state
            .before_commit
            .as_mut()
            .map_or(Ok(()), |hook| hook(change))
            .map_err(CommitError::NotApplied)?;
        self.txs.commit(change)?;
        state.writes += 1;
        if let Some(payment) = change.payment
            && let Some(job) = payment.job
            && state.jobs.iter().all(|known| known.open.id != job.id)
        {
            let tx = payment.tx.bytes.clone();
            state.jobs.push(StoredJob {
                open: OpenJob {
                    id: job.id,
                    tx,
                    input: Some(job.input.to_vec()),
                    is_rejected: false,
                },
                first_job: job.first_job,
                positions: job.positions.to_vec(),
                ending: None,
                tx: payment.tx.id,
                cost_max: payment.cost_max,
            });
        }
        for tx in &change.stored {
            let jobs = state.jobs.iter_mut().filter(|job| job.tx == tx.id);
            jobs.for_each(|job| job.open.is_rejected = tx.is_rejected);
        }
        state.is_down = state.is_down_after_commit;
        if state.loses_answers { Err(CommitError::InDoubt(unavailable())) } else { Ok(()) }
    }
}

fn has_got_a_transaction(node: &FakeNode) -> bool {
    let is_payment = |line: &String| ["post /v1/jobs", "post /v1/tx"].contains(&line.as_str());
    node.state().requests.iter().any(is_payment)
}

/// Leaves a job in the journal that no node has seen, as a process does that is killed after its commit.
fn unsent_job(net: &TwoNodes) -> OpenJob {
    net.journal.state().loses_answers = true;
    net.journal.state().is_down_after_commit = true;
    let ran = with_order(|order| net.client(&[&net.nodes[0]]).run(&wallet(), &order));
    assert_eq!(ran.unwrap_err().code, ErrorCode::TxInDoubt);
    assert!(!has_got_a_transaction(&net.nodes[0]));
    let mut state = net.journal.state();
    state.loses_answers = false;
    state.is_down_after_commit = false;
    state.is_down = false;
    state.jobs[0].open.clone()
}

fn recover(client: &Client, job: &OpenJob) -> Result<bool, ErrorCode> {
    client.recover_job(&wallet(), job).map_err(|problem| problem.code)
}

#[test]
fn a_job_costs_two_writes_and_its_stored_parts_make_its_proof() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    let first = run(&client);
    // The first transaction is pruned now, which must not take a further write.
    net.chain.lock().idle(BEYOND_EXPIRY_BLOCKS);
    client.next_nonce(&wallet().address()).unwrap();
    run(&client.with_journal(net.journal.clone()));
    assert_eq!(net.journal.first_proof(), first.answers().next().unwrap().proof().unwrap());
    let state = net.journal.state();
    assert_eq!((state.writes, state.reads), (4, 1));
    assert!(state.jobs[0].cost_max > first.proven().cost());
    assert_eq!(net.journal.find_tx(&first.statement().chain, &state.jobs[0].tx).unwrap(), None);
}

#[test]
fn a_payment_that_cannot_be_committed_is_not_sent_and_leaves_its_nonce() {
    for code in [ErrorCode::RecordsFull, ErrorCode::RecordsDailyLimit] {
        let net = TwoNodes::start();
        let client = net.client(&[&net.nodes[0]]);
        net.journal.state().before_commit = Some(Box::new(move |_| Err(Problem::new(code, "no"))));
        assert_eq!(net.pay(&client).unwrap_err().code, code);
        assert_eq!(with_order(|order| client.run(&wallet(), &order)).unwrap_err().code, code);
        assert!(!has_got_a_transaction(&net.nodes[0]));
        net.journal.state().before_commit = None;
        assert_eq!(net.pay(&client).unwrap().nonce, 0);
        assert!(has_got_a_transaction(&net.nodes[0]));
    }
}

#[test]
fn a_commit_whose_answer_is_lost_is_sent_once() {
    let net = TwoNodes::start();
    net.journal.state().loses_answers = true;
    run(&net.client(&[&net.nodes[0]]));
    assert_eq!(net.included(), [net.journal.first_job().tx]);
}

#[test]
fn a_damaged_transaction_does_not_free_its_nonce() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    let damaged =
        StoredTx { id: TxId::ZERO, nonce: 0, bytes: vec![1], is_rejected: false, secret: None };
    let mut account = net.journal.lock(&client.genesis().chain_id, &wallet().address()).unwrap();
    account.commit(&Change { stored: vec![damaged], ..Change::default() }).unwrap();
    drop(account);
    assert_eq!(net.pay(&client).unwrap_err().code, ErrorCode::RecordsDamaged);
}

#[test]
fn no_answer_is_returned_before_it_is_stored() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    net.journal.state().is_down_after_commit = true;
    let ran = with_order(|order| client.run(&wallet(), &order));
    assert_eq!(ran.unwrap_err().code, ErrorCode::JobInDoubt);
    net.journal.state().is_down = false;
    assert_eq!(recover(&client, &net.journal.first_job()), Ok(true));
    assert!(net.journal.first_proof().response().is_some());
}

#[test]
fn a_job_that_was_never_sent_is_recovered_with_the_same_bytes_despite_a_withholding_node() {
    let net = TwoNodes::start();
    let job = unsent_job(&net);
    let [liar, honest] = &net.nodes;
    liar.state().withholds = true;
    let client = net.client(&[liar, honest]);
    let stranger = client.recover_job(&Wallet::dev("client-2").unwrap(), &job);
    assert_eq!(stranger.unwrap_err().code, ErrorCode::AuthRole);
    assert_eq!([recover(&client, &job), recover(&client, &job)], [Ok(false), Ok(true)]);
    assert_eq!(net.included(), [job.tx]);
    let proof = net.journal.first_proof();
    assert!(proof.request().is_some() && proof.model().is_some());
}

#[test]
fn a_job_is_recovered_without_its_input() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    with_order(|order| drop(client.submit(&wallet(), &order).unwrap()));
    assert_eq!(recover(&client, &OpenJob { input: None, ..net.journal.first_job() }), Ok(true));
    let proof = net.journal.first_proof();
    assert!(proof.request().is_none() && proof.response().is_some());
}

#[test]
fn a_job_without_an_output_is_closed_as_failed() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    net.chain.lock().fuel = Fuel(u64::MAX);
    with_order(|order: JobOrder<'_>| {
        drop(client.submit(&wallet(), &order).unwrap());
        assert_eq!(client.run(&wallet(), &order).unwrap_err().code, ErrorCode::JobFailed);
    });
    assert_eq!(recover(&client, &net.journal.first_job()), Ok(true));
    assert_eq!(net.journal.endings(), vec![Some(StoredEnding::Failed); 2]);
}

#[test]
fn a_job_is_void_once_blocks_prove_its_expiry_or_another_use_of_its_nonce() {
    for (txs, idle_blocks) in [(vec![], BEYOND_EXPIRY_BLOCKS), (vec![conflicting_tx()], 2)] {
        let net = TwoNodes::start();
        let job = unsent_job(&net);
        let is_replaced = !txs.is_empty();
        net.chain.lock().append(txs);
        net.chain.lock().idle(idle_blocks);
        assert_eq!(recover(&net.client(&[&net.nodes[0]]), &job), Ok(true));
        let ending = net.journal.endings().remove(0);
        assert!(
            matches!(ending, Some(StoredEnding::Void(other)) if other.is_some() == is_replaced)
        );
        assert!(!has_got_a_transaction(&net.nodes[0]));
    }
}

#[test]
fn the_word_of_one_node_does_not_make_a_job_void() {
    let net = TwoNodes::start();
    let [liar, honest] = &net.nodes;
    with_order(|order| drop(net.client(&[honest]).submit(&wallet(), &order).unwrap()));
    net.chain.lock().idle(BEYOND_EXPIRY_BLOCKS);
    let job = net.journal.first_job();
    liar.lie("/v1/jobs/", |_, _| problem(ErrorCode::JobUnknown));
    liar.state().failure_code = Some(ErrorCode::JobQueueFull);
    assert_eq!(recover(&net.client(&[liar]), &job), Err(ErrorCode::JobInDoubt));
    assert_eq!(recover(&net.client(&[liar, liar]), &job), Err(ErrorCode::JobInDoubt));
    assert_eq!(net.journal.endings(), [None]);
    assert_eq!(recover(&net.client(&[liar, honest]), &job), Ok(true));
    assert!(net.journal.first_proof().response().is_some());
}

#[test]
fn a_job_is_void_if_two_nodes_say_that_the_ledger_has_refused_it() {
    let net = TwoNodes::start();
    for node in &net.nodes {
        node.lie("/v1/jobs/", |path, answer| {
            if path.ends_with("/estimate") { answer } else { problem(ErrorCode::JobUnknown) }
        });
        node.state().failure_code = Some(ErrorCode::TxInsufficientBalance);
    }
    let client = net.client(&[&net.nodes[0], &net.nodes[1]]);
    with_order(|order| {
        drop(client.submit(&wallet(), &order).unwrap());
        let ran = client.run(&wallet(), &order);
        assert_eq!(ran.unwrap_err().code, ErrorCode::TxInsufficientBalance);
    });
    assert_eq!(recover(&client, &net.journal.first_job()), Ok(true));
    assert_eq!(net.journal.endings(), vec![Some(StoredEnding::Void(None)); 2]);
}

#[test]
fn a_running_job_stays_open() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    let client = net.client(&[node]);
    with_order(|order| drop(client.submit(&wallet(), &order).unwrap()));
    node.lie("/statement", |_, _| problem(ErrorCode::JobNotDecided));
    node.edit("palisade.job/1", |job| job["status"] = json!("running"));
    assert_eq!(recover(&client, &net.journal.first_job()), Ok(false));
    assert_eq!(net.journal.endings(), [None]);
}

#[test]
fn recovery_does_not_send_a_rejected_job_but_records_it_if_it_has_run() {
    let net = TwoNodes::start();
    let [liar, honest] = &net.nodes;
    reject_next(liar);
    with_order(|order| net.client(&[liar]).run(&wallet(), &order)).unwrap_err();
    let job = net.journal.first_job();
    assert!(job.is_rejected);
    let client = net.client(&[honest]);
    let read_before_the_rejection = OpenJob { is_rejected: false, ..job.clone() };
    assert_eq!(recover(&client, &read_before_the_rejection), Ok(false));
    assert!(!has_got_a_transaction(honest));
    commit_rejected(&net);
    assert_eq!(recover(&client, &job), Ok(true));
    assert_eq!(run(&client).job(), net.journal.first_proof().statement().job);
    assert_eq!(net.included(), [job.tx]);
}

#[test]
fn a_rejected_job_is_void_once_the_next_payment_has_its_nonce() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    reject_next(&net.nodes[0]);
    with_order(|order| client.run(&wallet(), &order)).unwrap_err();
    let (tx, _) = client.transfer(&wallet(), PAYEE, Amount(2)).unwrap();
    assert_eq!(net.journal.endings(), [Some(StoredEnding::Void(Some(tx.id)))]);
}

#[test]
fn an_order_whose_transaction_has_expired_is_signed_again_once() {
    for (expiries, error) in [(1, None), (2, Some(ErrorCode::TxExpired))] {
        let net = TwoNodes::start();
        let node = &net.nodes[0];
        let client = net.client(&[node]);
        node.state().jobs_to_drop = expiries;
        // Each dropped transaction expires before the client looks for it.
        let chain = net.chain.clone();
        node.lie("/v1/jobs", move |path, answer| {
            if path == "/v1/jobs" {
                chain.lock().idle(BEYOND_EXPIRY_BLOCKS);
            }
            answer
        });
        let ran = with_order(|order| client.run(&wallet(), &order));
        assert_eq!(ran.err().map(|problem| problem.code), error);
        let endings = net.journal.endings();
        assert_eq!(endings.len(), 2);
        assert_eq!(endings[..expiries], vec![Some(StoredEnding::Void(None)); expiries]);
        assert_eq!(net.included().len(), 2 - expiries);
    }
}
