//! [`Payer`]: runs the jobs of a request within the spending limits, pays once however often the request
//! is retried, and keeps the proofs.
//!
//! ```text
//! <state>/<chain>-<account>/lock             held by the running gateway
//!                          /spending/<day>   what each nonce has cost, or may cost
//!                          /requests/<name>  the salt and the signed jobs of a request
//!                          /proofs/<job>     with input and note, but without the vocabulary
//!                          /proofs/<job>.jobs   all jobs of the request whose first job this is
//! ```

mod delivery;
mod files;
mod identity;
mod journal;
mod proof_store;
mod recent;
mod record;
mod requests;
mod run;
mod single;
mod spending;

use std::fs::File;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::private_dir;
use palisade_proof::Note;
use palisade_protocol::digest::{Address, JobId, sha256};
use palisade_protocol::params::Params;
use palisade_protocol::tensor::Tensor;
use palisade_protocol::tx::fee_for;
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::{Client, Input, JobOrder, PriorityFee, TrialRun, Wallet};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

pub(crate) use self::delivery::Delivery;
pub(crate) use self::identity::Identity;
pub(crate) use self::proof_store::{Listed, ProofStore};
use self::record::Part;
pub(crate) use self::requests::Attempt;
use self::requests::Requests;
use self::run::{Planned, Run};
pub(crate) use self::single::{Finished, Single, Terms};
use self::spending::{Reservation, Spending};
use crate::catalog::Served;
use crate::error::{OUTBID, Refusal, Result};
use crate::metrics::{Counted, Metrics};
use crate::options::Mode;

pub(crate) const DAY_SECONDS: u64 = 24 * 60 * 60;

/// Days since 1970, in UTC.
fn today() -> u64 {
    palisade_clock::unix_seconds() / DAY_SECONDS
}

/// The most jobs that run at once. The caller of a private gateway chooses that itself.
const JOBS_MAX: usize = 32;
/// More than the bytes of a job's transaction, without the names of its outputs.
const TX_BYTES: usize = 512;
/// How long [`Retention::Memory`] lasts.
const MEMORY_AGE_MAX: Duration = Duration::from_secs(600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// Short enough that the SDK finds its trusted header recent, and so asks nothing more before it pays.
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) request: Amount,
    pub(crate) daily: Amount,
    pub(crate) priority_fee: PriorityFee,
    /// How long a failure is replayed, and a delivered answer to a client that says it is retrying.
    pub(crate) retry_window: Duration,
    /// How long proofs stay on disk.
    pub(crate) keep: Duration,
    /// For requests without `store`.
    pub(crate) retention: Retention,
}

/// Where the proofs of a request are kept, and its record once it has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Retention {
    Disk,
    Memory,
}

/// What the jobs of a request depend on besides the request. It is the same for all retries.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    pub(crate) outputs: Vec<Tensor>,
}

pub(crate) struct Payer {
    client: Client,
    wallet: Wallet,
    limits: Limits,
    mode: Mode,
    spending: Spending,
    requests: Arc<Requests>,
    proofs: ProofStore,
    places: Semaphore,
    metrics: Metrics,
    _lock: File,
}

impl Payer {
    pub(crate) fn open(
        client: Client,
        wallet: Wallet,
        state: &Path,
        limits: Limits,
        mode: Mode,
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
        let _lock = File::create(dir.join("lock")).map_err(|error| files::failed(&dir, &error))?;
        _lock.try_lock().map_err(|_| {
            let text = format!("another gateway uses {}", dir.display());
            Problem::new(ErrorCode::ConfigInvalid, text)
                .hint("Stop it, or give this one its own --state-dir, and so its own limits.")
        })?;
        Ok(Self {
            spending: Spending::open(spending, mode, limits.daily, today)?,
            requests: Requests::new(requests, mode, limits.retry_window),
            proofs: ProofStore::new(proofs, limits.keep),
            places: Semaphore::new(match mode {
                Mode::Shared => JOBS_MAX,
                Mode::Private => Semaphore::MAX_PERMITS,
            }),
            client,
            wallet,
            limits,
            mode,
            metrics,
            _lock,
        })
    }

    pub(crate) fn account(&self) -> Address {
        self.wallet.address()
    }

    /// For questions that cost nothing.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// For what only the caller of a private gateway may do, because it bypasses the limits.
    pub(crate) fn wallet(&self) -> &Wallet {
        &self.wallet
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

    /// Retries a step at the other nodes if one refuses it, because that may be a lie. A wait that has
    /// timed out has asked them all already.
    fn on_any_node<T>(&self, mut step: impl FnMut() -> Result<T>) -> Result<T> {
        let transport = self.client.transport();
        for node in transport.each_node().take(transport.each_node().count() - 1) {
            match step() {
                Err(refusal) if refusal.should_try_next_node() => node.leave(),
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
            ErrorCode::JobQueueFull if self.mode == Mode::Shared => OUTBID.to_owned(),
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

    pub(crate) fn proofs(&self) -> &ProofStore {
        &self.proofs
    }

    /// Whether the proofs of a request with this `store` field are written to disk.
    pub(crate) fn stores(&self, store: Option<bool>) -> bool {
        store.unwrap_or(self.limits.retention == Retention::Disk)
    }

    /// Deletes what has expired, from time to time.
    pub(crate) fn sweep_for_ever(&self) -> ! {
        loop {
            self.requests.sweep(palisade_clock::file_time());
            self.proofs.sweep(palisade_clock::file_time());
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

    /// Waits until no earlier attempt at the same request is running. Dropping the future leaves the queue.
    pub(crate) async fn attempt(&self, identity: Identity) -> Attempt {
        let arrived = palisade_clock::file_time();
        let _waiting = Counted::new(&self.metrics.waiting);
        self.requests.attempt(identity, arrived).await
    }

    /// Runs the jobs that `plan` makes, and returns their outputs in the same order. A retry gets the same
    /// salt, must make the same jobs of it, and pays for none that is already signed. `store` is the
    /// request's field of that name.
    pub(crate) fn run(
        &self,
        attempt: &Attempt,
        served: &Served,
        store: Option<bool>,
        plan: impl FnOnce(&Salt) -> Result<Vec<Job>>,
    ) -> Result<Vec<Proven>> {
        self.run_reserving(attempt, served, store, &|_| Ok(()), plan)
    }

    /// As [`Self::run`], for outputs whose size the request does not tell. `reserve_outputs` gets a bound
    /// on their bytes before they are read.
    pub(crate) fn run_reserving(
        &self,
        attempt: &Attempt,
        served: &Served,
        store: Option<bool>,
        reserve_outputs: &(dyn Fn(u64) -> Result<()> + Sync),
        plan: impl FnOnce(&Salt) -> Result<Vec<Job>>,
    ) -> Result<Vec<Proven>> {
        let retention = if self.stores(store) { Retention::Disk } else { Retention::Memory };
        let origin = attempt.begin(retention)?;
        let jobs = plan(&origin.salt)?;
        let jobs: Vec<_> = jobs.iter().map(|job| self.order(served, job)).collect();
        let reservation = self.reserve(attempt, &jobs)?;
        let rent_fee = OnceLock::new();
        let proven = Run { payer: self, attempt, origin, reservation, reserve_outputs, rent_fee }
            .all(&jobs)?;
        let ids: Vec<JobId> = proven.iter().map(|job| job.id).collect();
        self.proofs.add_request(&ids, origin.retention)?;
        Ok(proven)
    }

    fn order<'a>(&self, served: &'a Served, job: &'a Job) -> Planned<'a> {
        // The reservation enforces the limits. With `max_price`, a lying node could claim all of it as
        // the priority fee.
        let mut order = JobOrder::new(&served.model, &job.input);
        order.fuel_limit = job.fuel_limit;
        order.trial = served.local.as_ref().map(|local| local as &dyn TrialRun);
        order.priority_fee = self.limits.priority_fee;
        order.outputs = &job.outputs;
        Planned { part: Part::of(&order), order, note: job.note.as_ref() }
    }

    /// Sets aside the price of the jobs that no earlier attempt has signed. Returns `None` for the replay
    /// of a request that has ended.
    fn reserve(&self, attempt: &Attempt, jobs: &[Planned<'_>]) -> Result<Option<Reservation<'_>>> {
        if attempt.is_replay(jobs.iter().map(|job| job.part))? {
            return Ok(None);
        }
        let mut total = Amount::ZERO;
        for Planned { order, .. } in jobs.iter().filter(|job| attempt.earlier(job.part).is_none()) {
            let price = self.client.quote(order).map_err(|problem| self.explain(problem))?.price;
            let names: usize = order.outputs.iter().map(|name| name.len() + 8).sum();
            total = total.saturating_add(price).saturating_add(fee_for(TX_BYTES + names, 1));
        }
        self.spending.reserve(total, self.limits.request).map(Some)
    }
}
