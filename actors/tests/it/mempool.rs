//! The mempool's admission on the real ledger, block by block: reports, transactions that arrive before
//! their block, long runs of nonces, and accounts whose transactions pay nothing.

use std::sync::Arc;

use palisade_actors::agreement::block_executor::BlockExecutor;
use palisade_actors::jobs::view::ChainView;
use palisade_actors::mempool::AdmissionResult;
use palisade_actors::mempool::admission::{OfferResult, TxAdmission, TxSource};
use palisade_actors::validator_tx::sign_validator_tx;
use palisade_actors::verified_txs::VerifiedTxs;
use palisade_consensus::ChainLoad;
use palisade_ledger::{BuilderKeys, State};
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::job::{JobParams, JobSpec};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::limits::{NONCE_AHEAD_MAX, REPORT_MODELS_MAX};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{
    HostStatus, RemoveModel, Report, SubmitJob, Tx, TxBody, UnavailableReason,
};
use palisade_protocol::units::{Amount, Height, Round};

use crate::cluster::{genesis, members_genesis, operator, transfer, wallet};
use crate::node::{JOINER_SEED, key};
use crate::paid_job::registration;

const DRAINED: HostStatus = HostStatus::Unavailable(UnavailableReason::Drained);

/// A chain of one validator, with its mempool.
pub(crate) struct MempoolChain {
    genesis: Genesis,
    executor: BlockExecutor,
    mempool: TxAdmission,
}

impl MempoolChain {
    fn new() -> Self {
        Self::of(genesis(1))
    }

    pub(crate) fn of(genesis: Genesis) -> Self {
        let executor =
            BlockExecutor::new(State::genesis(&genesis).unwrap(), VerifiedTxs::default());
        Self { mempool: TxAdmission::new(genesis.chain_id), executor, genesis }
    }

    fn offer(&mut self, tx: &Signed<Tx>) -> OfferResult {
        let tx = tx.clone().verify(&self.genesis.chain_id).unwrap();
        self.mempool.offer(self.executor.state(), tx, TxSource::Peer)
    }

    /// `admitted`, `deferred`, or the code of the error.
    fn outcome(&mut self, tx: &Signed<Tx>) -> &'static str {
        match self.offer(tx) {
            OfferResult { is_deferred: true, .. } => "deferred",
            OfferResult { admission: AdmissionResult::Refused { code, .. }, .. } => code,
            OfferResult { .. } => "admitted",
        }
    }

    /// Commits a block from the mempool's transactions, and returns the number of those included.
    pub(crate) fn commit(&mut self) -> usize {
        let candidates = self.mempool.pool().candidates();
        self.commit_with(&candidates)
    }

    fn commit_with(&mut self, txs: &[Arc<Verified<Tx>>]) -> usize {
        let session = key(1, "session");
        let id = self.genesis.validators[0].id(&self.genesis.chain_id);
        let builder = (BuilderKeys { id, session: &session }, Round::ZERO);
        let block = self.executor.build(builder, self.genesis.time_ms, txs).unwrap().block;
        let applied = self.executor.validate(block.id(), &block.to_bytes()).unwrap().applied;
        self.executor.advance(applied.state.clone());
        let ids: Vec<_> = applied.outcomes.iter().map(|outcome| outcome.id).collect();
        self.mempool.included(&ids, &applied.state);
        ids.len()
    }

    fn is_busy(&self) -> bool {
        self.mempool.load(self.executor.state()) != ChainLoad::Idle
    }

    fn report(&self, seen: u64, number: u8, status: HostStatus) -> Signed<Tx> {
        let seen = Height(seen);
        let availability = Some(status);
        let body = TxBody::Report(Report { seen, number, availability, ..Report::default() });
        sign_validator_tx(&key(1, "session"), &self.genesis.chain_id, body, Height(50), None)
    }

    pub(crate) fn state(&self) -> &State {
        self.executor.state()
    }

    fn signed(&self, nonce: u64, body: TxBody) -> Signed<Tx> {
        let tx = Tx::of_account(wallet(1).public(), nonce, Height(50), body);
        Signed::sign(Tx { fee: Amount(2_000), ..tx }, &wallet(1), &self.genesis.chain_id)
    }

    /// Commits a block in which the validator's operator registers a model.
    fn register(&mut self, model: ManifestRef) {
        self.send(&operator(1), registration(model, 1));
    }

    /// Commits a block with a transaction of this account.
    pub(crate) fn send(&mut self, key: &SecretKey, body: TxBody) {
        let nonce = self.state().account(&key.public().address()).nonce;
        let tx = Tx::of_account(key.public(), nonce, Height(50), body);
        assert_eq!(self.outcome(&Signed::sign(tx, key, &self.genesis.chain_id)), "admitted");
        self.commit();
    }

    /// Commits a block with a report of the validator with this seed.
    pub(crate) fn commit_report(&mut self, seed: u8, report: Report) {
        let body = TxBody::Report(Report { seen: self.state().height(), ..report });
        let chain = self.genesis.chain_id;
        let tx = sign_validator_tx(&key(seed, "session"), &chain, body, Height(50), None);
        assert_eq!(self.outcome(&tx), "admitted");
        self.commit();
    }

    /// Commits a registration, and then the validator's report that it holds the model.
    pub(crate) fn make_ready(&mut self, model: ManifestRef) {
        self.register(model);
        self.commit_report(
            1,
            Report { models_held: vec![model.model_root()], ..Report::default() },
        );
    }

    /// Commits the validator's report that the waiting claim is true.
    fn confirm_claim(&mut self) {
        let own = self.genesis.validators[0].id(&self.genesis.chain_id);
        let claim_confirmed = self.state().claims_awaiting(own).next();
        self.commit_report(1, Report { claim_confirmed, ..Report::default() });
    }

    /// The largest short job.
    fn job(&self, nonce: u64, model: ManifestRef) -> Signed<Tx> {
        let spec = JobSpec {
            model,
            engine: ENGINE_ONNX,
            input: ManifestRef::new(1, sha256(b"input")),
            input_proof: Digest::ZERO,
            params: JobParams::default(),
            fuel_limit: self.genesis.params.short_fuel_max(1).unwrap(),
            max_price: Amount::pal(1),
            priority_fee: Amount::ZERO,
            expiry: Height(40),
            listing: None,
        };
        self.signed(nonce, TxBody::SubmitJob(SubmitJob { spec }))
    }

    fn transfer(&self, nonce: u64, amount: Amount) -> Signed<Tx> {
        self.signed(nonce, transfer(wallet(2).public().address(), amount))
    }
}

fn model(number: u8) -> ManifestRef {
    ManifestRef::new(1, sha256(&[number]))
}

#[test]
fn a_report_that_is_ahead_waits_for_two_blocks() {
    let mut chain = MempoolChain::new();
    assert_eq!(chain.outcome(&chain.report(2, 0, DRAINED)), "deferred");
    assert_ne!(chain.outcome(&chain.report(1, 0, DRAINED)), "deferred", "a newer one waits");
    assert!(!chain.is_busy());
    assert_eq!([(); 3].map(|()| chain.commit()), [0, 0, 1]);
    assert_eq!(chain.outcome(&chain.report(6, 0, HostStatus::Available)), "deferred");
    assert_eq!([(); 5].map(|()| chain.commit()), [0; 5]);
}

#[test]
fn a_report_is_dropped_when_a_block_makes_it_stale() {
    let mut chain = MempoolChain::new();
    let [older, newer] = [0, 1].map(|number| chain.report(0, number, DRAINED));
    assert_eq!([&older, &newer].map(|report| chain.outcome(report)), ["admitted"; 2]);
    assert_eq!(chain.outcome(&older), "mempool.superseded");
    assert!(chain.is_busy() && chain.mempool.pool().len() == 1);
    // Another proposer had only the older report, which leaves the newer one without an effect.
    let older = older.verify(&chain.genesis.chain_id).unwrap();
    assert_eq!(chain.commit_with(&[older.into()]), 1);
    assert!(chain.mempool.pool().is_empty());
    // One more block follows any transaction at once, because its header proves the new state.
    assert_eq!(chain.commit(), 0);
    assert!(!chain.is_busy());
}

/// The transactions arrive in the worst order, and the last one before the block that admits it.
#[test]
fn one_account_fills_a_block_with_all_its_nonces() {
    let mut chain = MempoolChain::new();
    assert_eq!(chain.outcome(&chain.transfer(NONCE_AHEAD_MAX + 1, Amount(1))), "deferred");
    for nonce in (0..=NONCE_AHEAD_MAX).rev() {
        assert!(!chain.is_busy(), "no block can include a transaction yet");
        assert_eq!(chain.outcome(&chain.transfer(nonce, Amount(1))), "admitted");
    }
    assert_eq!(chain.mempool.load(chain.executor.state()), ChainLoad::Urgent(Height(1)));
    assert_eq!([(); 2].map(|()| chain.commit()), [1_025, 1]);
}

#[test]
fn refused_transactions_mute_their_account_but_replays_do_not() {
    let mut chain = MempoolChain::new();
    let included = chain.transfer(0, Amount(1));
    chain.offer(&included);
    chain.commit();
    (0..40).for_each(|_| assert_eq!(chain.outcome(&included), "tx.stale_nonce"));
    assert_eq!(chain.outcome(&chain.transfer(5, Amount(1))), "admitted");
    let unpayable = chain.transfer(1, Amount::pal(9_999));
    (0..32).for_each(|_| assert_eq!(chain.outcome(&unpayable), "tx.insufficient_balance"));
    assert_eq!(chain.outcome(&chain.transfer(6, Amount(1))), "mempool.full");
    assert_eq!(chain.outcome(&chain.transfer(1, Amount(1))), "admitted");
    chain.commit();
    assert_eq!(chain.outcome(&chain.transfer(6, Amount(1))), "admitted");
}

#[test]
fn a_gossiped_job_waits_for_the_blocks_that_make_its_model_ready() {
    let mut chain = MempoolChain::new();
    assert_eq!(chain.outcome(&chain.job(0, model(1))), "deferred");
    chain.make_ready(model(1));
    assert_eq!(chain.commit(), 1);
}

#[test]
fn a_job_hurries_proposers_from_its_arrival_and_other_work_does_not() {
    let has_jobs = |chain: &MempoolChain| chain.mempool.has_jobs(chain.state());
    let mut chain = MempoolChain::new();
    chain.make_ready(model(1));
    assert_eq!(chain.outcome(&chain.transfer(0, Amount(1))), "admitted");
    assert!(chain.is_busy() && !has_jobs(&chain));
    assert_eq!(chain.outcome(&chain.job(1, model(1))), "admitted");
    assert!(has_jobs(&chain));
    assert_eq!(chain.commit(), 2);
    assert!(chain.mempool.pool().is_empty() && has_jobs(&chain));
}

#[test]
fn a_gossiped_job_waits_for_the_block_that_confirms_its_deposit() {
    let mut chain = MempoolChain::of(members_genesis(1));
    chain.make_ready(model(1));
    assert_eq!(chain.outcome(&chain.job(0, model(1))), "deferred");
    chain.confirm_claim();
    assert_eq!(chain.commit(), 1);
}

/// Another member's deposit keeps the model ready.
#[test]
fn a_job_leaves_the_pool_when_its_deposit_is_removed() {
    let mut chain = MempoolChain::of(members_genesis(1));
    chain.make_ready(model(1));
    chain.confirm_claim();
    chain.send(&wallet(JOINER_SEED), registration(model(1), JOINER_SEED));
    chain.confirm_claim();
    // It waits for the nonce before it, which the removal takes.
    assert_eq!(chain.outcome(&chain.job(1, model(1))), "admitted");
    let removal =
        chain.signed(0, TxBody::RemoveModel(RemoveModel { model: model(1).model_root() }));
    assert_eq!(chain.commit_with(&[removal.verify(&chain.genesis.chain_id).unwrap().into()]), 1);
    assert!(chain.state().is_ready(&model(1).model_root()));
    assert!(chain.mempool.pool().is_empty());
}

#[test]
fn jobs_that_meet_a_full_queue_leave_the_pool_and_mute_nobody() {
    let mut genesis = genesis(1);
    genesis.params.queue_jobs_max = 2;
    genesis.params.short_capacity = genesis.params.short_work_max;
    let mut chain = MempoolChain::of(genesis);
    chain.make_ready(model(1));
    let jobs: Vec<_> = (0..50).map(|nonce| chain.job(nonce, model(1))).collect();
    jobs.iter().for_each(|job| assert_eq!(chain.outcome(job), "admitted"));
    // One job runs, and two wait.
    assert_eq!([(); 2].map(|()| chain.commit()), [2, 1]);
    assert!(chain.mempool.pool().is_empty());
    jobs[3..].iter().for_each(|job| assert_eq!(chain.outcome(job), "job.queue_full"));
    assert_eq!(chain.outcome(&chain.transfer(9, Amount(1))), "admitted");
}

#[test]
fn a_report_takes_as_many_new_models_as_fit_and_first_the_lost_one_with_seats() {
    let mut chain = MempoolChain::new();
    let mut lost = [model(0), model(1)];
    lost.sort_by_key(ManifestRef::model_root);
    lost.into_iter().for_each(|model| chain.make_ready(model));
    (2..).take(REPORT_MODELS_MAX + 1).for_each(|number| chain.register(model(number)));
    chain.offer(&chain.job(0, lost[1]));
    chain.commit();
    let own = chain.genesis.validators[0].id(&chain.genesis.chain_id);
    let lost = lost.map(|it| it.model_root());
    let models = ChainView::of(chain.state(), own, |root| !lost.contains(root)).models;
    assert_eq!((models.held.len(), models.lost), (REPORT_MODELS_MAX, Some(lost[1])));
}

#[test]
fn an_input_is_awaited_only_while_the_run_could_still_reach_its_cpu_limit() {
    let mut genesis = genesis(1);
    genesis.params.seat_slack_blocks = 6;
    let mut chain = MempoolChain::of(genesis);
    chain.make_ready(model(1));
    chain.offer(&chain.job(0, model(1)));
    chain.commit();
    let own = chain.genesis.validators[0].id(&chain.genesis.chain_id);
    let seat = ChainView::of(chain.state(), own, |_| true).seats.remove(0);
    // The CPU limit is 12.5 blocks, and a seat gives up 3 blocks before its deadline.
    assert_eq!(seat.input_due.plus(16), seat.order.deadline);
    assert!(seat.input_due > seat.started.plus(chain.genesis.params.file_wait_blocks));
}
