//! [`Payer`]: runs the jobs of a request within the spending limits, pays once however often the request
//! is repeated, and stores the proofs.
//!
//! ```text
//! <state>/<chain>-<account>/lock             held by the running gateway
//!                          /spending/<day>   what each nonce has cost, or may cost
//!                          /requests/<key>   the salt and the signed jobs of a request
//!                          /proofs/<job>     with input and note, but without the vocabulary
//! ```

mod journal;
mod requests;
mod spending;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{private_dir, write_private};
use palisade_proof::{Note, Proof};
use palisade_protocol::digest::{Address, Digest, JobId, sha256};
use palisade_protocol::params::Params;
use palisade_protocol::result::OutputTensor;
use palisade_protocol::tx::fee_for;
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::{
    Charge, Client, Input, JobOrder, PriorityFee, ProvenJob, TrialRun, Wallet, not_proven,
    read_proof,
};
use tokio::sync::Semaphore;

use self::requests::{Record, Requests};
use self::spending::{Reservation, Spending};
use crate::catalog::Served;
use crate::error::{OUTBID, Refusal, Result};
use crate::lock;
use crate::metrics::Metrics;

pub(crate) const DAY_SECONDS: u64 = 24 * 60 * 60;

/// Days since 1970, in UTC.
fn today() -> u64 {
    palisade_clock::unix_seconds() / DAY_SECONDS
}

/// The most jobs that run at once, and the most of one request.
const JOBS_MAX: usize = 32;
const REQUEST_JOBS_MAX: usize = 8;
/// More than the bytes of a job's transaction, without the names of its outputs.
const TX_BYTES: usize = 512;
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// Short enough that the SDK finds its trusted header recent, and so asks nothing more before it pays.
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) request: Amount,
    pub(crate) daily: Amount,
    pub(crate) priority_fee: PriorityFee,
    /// How long after its last answer a request is still taken for a repetition.
    pub(crate) repeat: Duration,
    /// How long proofs are stored.
    pub(crate) keep: Duration,
}

/// What the jobs of a request depend on besides the request. It is the same for all retries.
#[derive(Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Salt {
    random: [u8; 32],
    /// When the request first arrived. A chat template may put this into the prompt.
    pub(crate) unix_seconds: u64,
}

impl Salt {
    /// Random bytes that reveal nothing about those for another purpose.
    pub(crate) fn derive(&self, purpose: &str) -> [u8; 32] {
        sha256(&[&self.random, purpose.as_bytes()].concat()).0
    }
}

/// One job of a request. Its input has its secret, which follows from the [`Salt`].
pub(crate) struct Job {
    pub(crate) input: Input,
    pub(crate) outputs: Vec<String>,
    /// `None` leaves it to the SDK.
    pub(crate) fuel_limit: Option<Fuel>,
    pub(crate) note: Option<Note>,
}

/// The verified outputs of a job.
pub(crate) struct Proven {
    pub(crate) id: JobId,
    pub(crate) outputs: Vec<OutputTensor>,
}

pub(crate) struct Payer {
    client: Client,
    wallet: Wallet,
    limits: Limits,
    spending: Spending,
    requests: Requests,
    proofs: PathBuf,
    places: Semaphore,
    metrics: Metrics,
    _lock: File,
}

/// A request whose jobs are running.
struct Run<'a> {
    payer: &'a Payer,
    record: &'a Record<'a>,
    reservation: Reservation<'a>,
}

impl Payer {
    pub(crate) fn open(
        client: Client,
        wallet: Wallet,
        state: &Path,
        limits: Limits,
        metrics: Metrics,
    ) -> Result<Self, Problem> {
        let dir = state.join(format!(
            "{:.16}-{}",
            client.genesis().chain_id.to_string(),
            wallet.address()
        ));
        let [spending, requests, proofs] =
            ["spending", "requests", "proofs"].map(|sub| dir.join(sub));
        [&spending, &requests, &proofs].into_iter().try_for_each(|dir| private_dir(dir))?;
        let _lock =
            File::create(dir.join("lock")).map_err(|error| journal::failed(&dir, &error))?;
        _lock.try_lock().map_err(|_| {
            let text = format!("another gateway uses {}", dir.display());
            Problem::new(ErrorCode::ConfigInvalid, text)
                .hint("Stop it, or give this one its own --state-dir, and so its own limits.")
        })?;
        Ok(Self {
            spending: Spending::open(spending, limits.daily, today)?,
            requests: Requests::new(requests, limits.repeat),
            places: Semaphore::new(JOBS_MAX),
            client,
            wallet,
            limits,
            proofs,
            metrics,
            _lock,
        })
    }

    pub(crate) fn account(&self) -> Address {
        self.wallet.address()
    }

    pub(crate) fn limits(&self) -> Limits {
        self.limits
    }

    pub(crate) fn params(&self) -> Result<Params> {
        self.client.params().map_err(|problem| self.explain(problem))
    }

    pub(crate) fn is_ready(&self) -> bool {
        let chain = self.client.genesis().chain_id;
        let mut nodes = self.client.transport().each_node();
        nodes.any(|node| node.check_ready().is_ok_and(|status| status.chain_id == chain))
    }

    /// Repeats a step at the other nodes if one refuses it, because that may be a lie. A wait that has
    /// timed out has asked them all already.
    fn on_any_node<T>(&self, mut step: impl FnMut() -> Result<T>) -> Result<T> {
        let transport = self.client.transport();
        for node in transport.each_node().take(transport.each_node().count() - 1) {
            match step() {
                Err(refusal) if refusal.is_word_of_one_node() => node.leave(),
                result => return result,
            }
        }
        step()
    }

    /// Adds what the gateway's owner can do about an error of the SDK.
    fn explain(&self, problem: Problem) -> Refusal {
        let advice = match problem.code {
            // Nodes take uploads only from accounts with a balance.
            ErrorCode::AuthRole | ErrorCode::TxInsufficientBalance => {
                format!("; the gateway's account {} needs more PAL", self.account())
            }
            ErrorCode::JobQueueFull => OUTBID.to_owned(),
            ErrorCode::ModelRentTooHigh => {
                "; palisade model push NAME --max-rent AMOUNT pays it".to_owned()
            }
            ErrorCode::ChainOther => "; after a new testnet, start the gateway again".to_owned(),
            _ => String::new(),
        };
        Problem { detail: problem.detail.clone() + &advice, ..problem }.into()
    }

    pub(crate) fn update_metrics(&self) {
        let gauge = |amount: Amount| i64::try_from(amount.0).unwrap_or(i64::MAX);
        self.metrics.spent.set(gauge(self.spending.today()));
        self.metrics.daily_limit.set(gauge(self.limits.daily));
    }

    /// The stored proof of a job, with its input.
    pub(crate) fn proof(&self, job: &str) -> Result<Proof> {
        let stored = job.parse().ok().map(|job| self.stored(&job)).transpose()?.flatten();
        stored.ok_or_else(|| {
            let text = "no proof of this job is stored; palisade proof fetch JOB asks a node";
            Refusal::new(404, "proof_not_found", text)
        })
    }

    fn stored(&self, job: &JobId) -> Result<Option<Proof>, Problem> {
        let path = self.proofs.join(job.to_string());
        path.exists().then(|| read_proof(&path)).transpose()
    }

    /// Deletes what has expired, from time to time.
    pub(crate) fn sweep_for_ever(&self) -> ! {
        loop {
            self.requests.sweep();
            let is_old = |path: &PathBuf| age(path, palisade_clock::file_time()) > self.limits.keep;
            for path in files_in(&self.proofs).filter(is_old) {
                drop(std::fs::remove_file(path));
            }
            std::thread::sleep(SWEEP_INTERVAL);
        }
    }

    /// Follows the validator set even without requests. Otherwise an idle gateway would trust keys that were
    /// retired meanwhile, and would need a checkpoint once its header is older than the unbonding period.
    pub(crate) fn catch_up_for_ever(&self) -> ! {
        loop {
            if let Err(problem) = self.client.catch_up() {
                tracing::warn!(next = %problem.hint, "cannot follow the chain: {problem}");
            }
            std::thread::sleep(CATCH_UP_INTERVAL);
        }
    }

    /// Runs the jobs that `plan` makes, and returns their outputs in the same order. If a request with this
    /// key is running or has just ended, its jobs are used instead of new ones.
    pub(crate) fn run(
        &self,
        key: &Digest,
        served: &Served,
        plan: impl FnOnce(&Salt) -> Result<Vec<Job>>,
    ) -> Result<Vec<Proven>> {
        let record = self.requests.open(sha256(&[key.0, served.model.root().0].concat()))?;
        let jobs = plan(record.salt())?;
        let (mut orders, mut total) = (Vec::new(), Amount::ZERO);
        for (part, job) in jobs.iter().enumerate() {
            // The reservation enforces the limits. With `max_price`, a lying node could claim all of it
            // as the priority fee.
            let mut order = JobOrder::new(&served.model, &job.input);
            order.fuel_limit = job.fuel_limit;
            order.trial = served.local.as_ref().map(|local| local as &dyn TrialRun);
            order.priority_fee = self.limits.priority_fee;
            order.outputs = &job.outputs;
            if record.earlier(part).is_none() {
                let price =
                    self.client.quote(&order).map_err(|problem| self.explain(problem))?.price;
                let names: usize = job.outputs.iter().map(|name| name.len() + 8).sum();
                total = total.saturating_add(price).saturating_add(fee_for(TX_BYTES + names, 1));
            }
            orders.push((order, job.note.as_ref()));
        }
        let reservation = self.spending.reserve(total, self.limits.request)?;
        let run = Run { payer: self, record: &record, reservation };
        let result = run.all(&orders);
        if result.as_ref().err().is_none_or(|refusal| refusal.status == 422) {
            record.end();
        }
        result
    }
}

impl Run<'_> {
    /// Runs the jobs on a few threads, of which this is one. After a failure no further job begins.
    fn all(&self, orders: &[(JobOrder<'_>, Option<&Note>)]) -> Result<Vec<Proven>> {
        let waiting = Mutex::new(0..orders.len());
        let results = Mutex::new(Vec::new());
        let next = || lock(&waiting).next();
        let work = || {
            while let Some(part) = next() {
                let (order, note) = &orders[part];
                let result = self.one(part, order, *note);
                if result.is_err() {
                    *lock(&waiting) = 0..0;
                }
                lock(&results).push((part, result));
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..REQUEST_JOBS_MAX.min(orders.len()) {
                scope.spawn(work);
            }
            work();
        });
        let mut results = std::mem::take(&mut *lock(&results));
        results.sort_by_key(|(part, _)| *part);
        results.into_iter().map(|(_, result)| result).collect()
    }

    fn one(&self, part: usize, order: &JobOrder<'_>, note: Option<&Note>) -> Result<Proven> {
        let Self { payer, record, .. } = self;
        if let Some(earlier) = record.earlier(part) {
            payer.metrics.joined.inc();
            if let Some(outputs) = payer.stored(&earlier.job)?.as_ref().and_then(Proof::outputs) {
                return Ok(Proven { id: earlier.job, outputs: outputs.to_vec() });
            }
        }
        let _place = futures::executor::block_on(payer.places.acquire());
        let paid = payer.on_any_node(|| self.pay(part, order));
        let proven = paid.and_then(|(proven, cost)| self.keep(part, &proven, cost, order, note));
        proven.map_err(|refusal| Refusal {
            job: record.earlier(part).map(|last| last.job),
            ..refusal
        })
    }

    /// The proven job, and its cost with the fee of its transaction.
    fn pay(&self, part: usize, order: &JobOrder<'_>) -> Result<(ProvenJob, Amount)> {
        let Self { payer, record, .. } = self;
        let (earlier, mut refused) = (record.earlier(part), None);
        // The SDK continues after a refused renewal, so only the last refusal can be its error.
        let on_charge = |charge: Charge<'_>| {
            refused = self.count(part, &charge).err();
            refused
                .as_ref()
                .map_or(Ok(()), |it| Err(Problem::new(ErrorCode::Internal, &it.message)))
        };
        let earlier = earlier.as_ref().map(|earlier| &earlier.tx[..]);
        let proven = payer.client.run_recorded(&payer.wallet, order, earlier, on_charge);
        let proven = proven.map_err(|problem| refused.unwrap_or_else(|| payer.explain(problem)))?;
        let cost = self.settle(part, &proven);
        Ok((proven, cost))
    }

    /// Counts a transaction against the limits before it is sent.
    fn count(&self, part: usize, charge: &Charge<'_>) -> Result<()> {
        let Self { payer, record, reservation } = self;
        match charge {
            Charge::Rent { tx, cost_max } => {
                reservation.hold_rent(tx.nonce, *cost_max)?;
                payer.metrics.rent.inc_by(cost_max.0);
            }
            Charge::Job(job) => {
                reservation.hold(job.tx.nonce, job.cost_max)?;
                payer.metrics.signed.inc();
                record.add(part, job)?;
            }
            Charge::Exhausted(proven) => {
                self.settle(part, proven);
            }
        }
        Ok(())
    }

    /// Lets the last job of a part count with its proven cost and its transaction's fee, and returns that.
    fn settle(&self, part: usize, proven: &ProvenJob) -> Amount {
        let Self { payer, record, .. } = self;
        let mut cost = proven.cost();
        if let Some(signed) = record.earlier(part) {
            cost = cost.saturating_add(Amount(signed.fee));
            payer.spending.settle(signed.nonce, cost);
        }
        tracing::info!(job = %proven.job(), cost_with_fee = format_pal(cost.0), "verified");
        cost
    }

    /// Fetches the outputs of a proven job, and stores the proof.
    fn keep(
        &self,
        part: usize,
        proven: &ProvenJob,
        cost: Amount,
        order: &JobOrder<'_>,
        note: Option<&Note>,
    ) -> Result<Proven> {
        let (Self { payer, record, .. }, id) = (self, proven.job());
        if !proven.has_outputs() {
            let refusal = Refusal::of_outcome(id, &proven.statement().outcome, cost);
            if refusal.is_temporary() {
                record.note_refund(part);
            }
            return Err(refusal);
        }
        let result = payer.client.result(proven, &payer.wallet)?;
        let mut proof = result.proof_with_input(order.input)?;
        if let Some(note) = note {
            proof = proof.with_note(note.clone()).map_err(not_proven)?;
        }
        write_private(&payer.proofs.join(id.to_string()), &proof.to_bytes())?;
        Ok(Proven { id, outputs: result.outputs().to_vec() })
    }
}

fn files_in(dir: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The time from the last change of a file until `now`; zero if that is not known.
fn age(path: &Path, now: SystemTime) -> Duration {
    let changed = path.metadata().and_then(|data| data.modified());
    changed.ok().and_then(|changed| now.duration_since(changed).ok()).unwrap_or_default()
}
