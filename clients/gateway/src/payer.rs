//! [`Payer`]: runs the jobs of a call within the spending limits, pays once however often the call is
//! retried, and keeps the proofs. Begin with [`call`].

mod audit_trail;
mod call;
mod delivery;
mod fault;
mod files;
mod folders;
mod gathering;
mod identity;
mod job_file;
mod journal;
mod output_memory;
mod proof_store;
mod recent;
mod record;
mod requests;
mod run;
mod shared_job;
mod spending;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Address, sha256};
use palisade_protocol::params::Params;
use palisade_protocol::units::Amount;
use palisade_sdk::{Client, JobOrder, PriorityFee, Quote, Wallet};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

pub(crate) use self::audit_trail::Action;
pub(crate) use self::call::{Answer, Call, Terms};
pub(crate) use self::delivery::Delivery;
use self::folders::Folders;
pub(crate) use self::identity::Identity;
pub(crate) use self::output_memory::TENSOR_COPIES;
pub(crate) use self::proof_store::{Filter, Listed, ProofStore};
pub(crate) use self::requests::Attempt;
use self::requests::Requests;
use self::shared_job::SharedJobs;
use self::spending::Spending;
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

/// The random bytes and the time from which a request's jobs are built. Retries reuse them, so that
/// they build the same jobs.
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

pub(crate) struct Payer {
    client: Client,
    wallet: Wallet,
    limits: Limits,
    mode: Mode,
    spending: Spending,
    requests: Arc<Requests>,
    shared: SharedJobs,
    proofs: ProofStore,
    places: Semaphore,
    metrics: Metrics,
    folders: Folders,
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
        let chain = client.genesis().chain_id.to_string();
        let folders = Folders::open(state, &format!("{chain:.16}-{}", wallet.address()))?;
        let [spending, requests, proofs] = [folders::SPENDING, folders::REQUESTS, folders::PROOFS]
            .map(|part| folders.own.join(part));
        let payer = Self {
            spending: Spending::open(spending, mode, limits.daily, today)?,
            shared: SharedJobs::new(folders.own.join(folders::GATHERED)),
            requests: Requests::new(requests, mode, limits.retry_window),
            proofs: ProofStore::new(proofs),
            places: Semaphore::new(match mode {
                Mode::Shared => JOBS_MAX,
                Mode::Private => Semaphore::MAX_PERMITS,
            }),
            client,
            wallet,
            limits,
            mode,
            metrics,
            folders,
        };
        payer.restore_shared_jobs()?;
        Ok(payer)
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

    fn quote(&self, order: &JobOrder<'_>) -> Result<Quote> {
        self.client.quote_for(self.account(), order).map_err(|problem| self.explain(problem))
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
            ErrorCode::ModelPriceTooHigh => {
                "; palisade model push NAME --max-price AMOUNT pays it".to_owned()
            }
            // Callers of a shared gateway do not get the SDK's hint.
            ErrorCode::ModelNotRegistered | ErrorCode::ModelNoDeposit if self.mode == Mode::Shared => {
                "; with the file, palisade model push FILE registers it, and a gateway that is started \
                 after palisade model import FILE does so by itself"
                    .to_owned()
            }
            ErrorCode::ListingWithdrawn => {
                "; it works again after that member has run palisade model publish".to_owned()
            }
            ErrorCode::ModelRegistryFull if self.mode == Mode::Shared => {
                "; palisade model list shows the deposits, and palisade model remove ends one".to_owned()
            }
            ErrorCode::MemberRequired => {
                format!(
                    "; a member can add the gateway's account: palisade member wallet add {}",
                    self.account()
                )
            }
            ErrorCode::ListingTaken => {
                "; a node has named another model, so start the gateway with other nodes".to_owned()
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

    /// Not part of a scrape, which must not wait for a node.
    #[expect(clippy::cast_precision_loss, reason = "metrics are floats")]
    fn measure_balance(&self) {
        if let Ok(account) = self.client.transport().account(&self.account()) {
            self.metrics.balance.set(account.balance.0 as f64);
        }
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
            self.shared.sweep(palisade_clock::file_time());
            self.proofs.sweep(palisade_clock::file_time());
            self.folders.sweep(self.limits.keep, palisade_clock::file_time());
            std::thread::sleep(SWEEP_INTERVAL);
        }
    }

    /// Follows the validator set even without requests. Otherwise an idle gateway would trust keys that were
    /// retired meanwhile, and would need a checkpoint once its header is older than the unbonding period.
    pub(crate) fn catch_up_for_ever(&self) -> ! {
        loop {
            if let Err(problem) = self.client.catch_up() {
                tracing::warn!(next = %problem.hint, "cannot follow the chain: {problem}");
            } else if self.mode == Mode::Shared {
                self.measure_balance();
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
}
