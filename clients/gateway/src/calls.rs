//! [`Payer`]: runs the jobs of a call within the spending limits, and pays once however often the call is retried.
//!
//! ```text
//! attempt: takes its turn among equal requests
//!    -> call: origin and earlier say what the database has of it
//!    -> cases: requests with references take the answers that other calls have recorded
//!    -> queue: calls for one model share a job
//!    -> order: the SDK commits the job with its claims, sends it, and records its responses
//! ```
//! All state that must outlive the process is in the database. Begin with [`call`].

mod attempt;
mod call;
mod case_lookups;
mod cases;
mod delivery;
mod earlier;
pub(crate) mod faults;
pub(crate) mod finished;
mod identity;
mod injection;
mod meter;
mod order;
mod origin;
mod output_memory;
mod queue;
pub(crate) mod request;
mod sending;
mod stored_calls;
mod storing;
mod unstored;
mod upkeep;

use std::sync::Arc;
use std::time::{Duration, Instant};

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Address;
use palisade_protocol::params::Params;
use palisade_protocol::units::Amount;
use palisade_records::Database;
use palisade_sdk::{Client, PriorityFee, Wallet};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub(crate) use self::attempt::Attempt;
use self::attempt::CallLocks;
pub(crate) use self::call::{Call, CallAnswer};
use self::case_lookups::CaseLookups;
pub(crate) use self::delivery::Delivery;
use self::earlier::Recoveries;
use self::faults::Faults;
pub(crate) use self::identity::{AGAIN_HEADER, REFERENCE_HEADER, RetryIdentity};
use self::meter::RunningMeters;
pub(crate) use self::order::Terms;
use self::order::{Order, OrderOutcome, QuotedOrder, quote_all};
pub(crate) use self::origin::Salt;
pub(crate) use self::output_memory::TENSOR_COPIES;
use self::queue::Queues;
pub(crate) use self::sending::SentJob;
use self::stored_calls::StoredCalls;
pub(crate) use self::storing::{OVERRULED, STORE_HEADER, StoreFalse, StorePolicy};
use self::unstored::UnstoredProofs;
use crate::models::checks::Checks;
use crate::models::trial::{TrialEngine, TrialRunner};
use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, OUTBID, Result};
use crate::shared::metrics::{GaugeGuard, Metrics};
use crate::shared::mode::Mode;

pub(crate) const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The most orders that run at once. Each has one of the threads for nodes.
const ORDERS_MAX: usize = 32;
/// How long calls use the chain's parameters without asking the SDK again.
const PARAMS_AGE_MAX: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
pub(crate) struct PayerLimits {
    pub(crate) request: Amount,
    pub(crate) daily: Amount,
    pub(crate) priority_fee: PriorityFee,
    /// How long a failure is replayed, and a delivered answer to a client that says it is retrying.
    pub(crate) retry_window: Duration,
    pub(crate) store: StorePolicy,
}

pub(crate) struct Payer {
    client: Client,
    wallet: Wallet,
    database: Database,
    limits: PayerLimits,
    mode: Mode,
    metrics: Metrics,
    pub(crate) checks: Checks,
    pub(crate) trials: TrialRunner,
    pub(crate) faults: Faults,
    call_locks: Arc<CallLocks>,
    calls: Arc<StoredCalls>,
    case_lookups: Arc<CaseLookups>,
    queues: Queues,
    recoveries: Recoveries,
    running: RunningMeters,
    unstored: Mutex<UnstoredProofs>,
    order_permits: Semaphore,
    params: tokio::sync::Mutex<Option<(Result<Params>, Instant)>>,
}

impl Payer {
    /// Asks neither a node nor the database. No call is answered before [`Self::start`].
    pub(crate) fn new(
        client: &Client,
        wallet: Wallet,
        database: Database,
        limits: PayerLimits,
        mode: Mode,
        metrics: Metrics,
        engine: Box<dyn TrialEngine>,
    ) -> Self {
        Self {
            client: client.with_journal(database.journal(client.genesis())),
            calls: Arc::new(StoredCalls::new(database.clone(), limits.retry_window)),
            case_lookups: Arc::new(CaseLookups::new(database.clone())),
            wallet,
            database,
            limits,
            mode,
            metrics,
            checks: Checks::default(),
            trials: TrialRunner::new(engine),
            faults: Faults::default(),
            call_locks: Arc::default(),
            queues: Queues::default(),
            recoveries: Recoveries::default(),
            running: RunningMeters::default(),
            unstored: Mutex::new(UnstoredProofs::new()),
            order_permits: Semaphore::new(ORDERS_MAX),
            params: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn account(&self) -> Address {
        self.wallet.address()
    }

    /// Its payments are recorded, but bypass the limits.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// For what only the caller of a private gateway may do, because it bypasses the limits.
    pub(crate) fn wallet(&self) -> &Wallet {
        &self.wallet
    }

    pub(crate) fn limits(&self) -> PayerLimits {
        self.limits
    }

    /// Calls that ask together share one question to the SDK, and also its failure.
    pub(crate) async fn params(&self) -> Result<Params> {
        let arrived = palisade_clock::now();
        let mut last = self.params.lock().await;
        // An answer that came while this call waited for the lock is shared even if it is an error.
        // Otherwise the timeouts of all waiting calls would add up.
        if let Some((params, answered)) = last.as_ref()
            && (*answered > arrived || params.is_ok() && answered.elapsed() < PARAMS_AGE_MAX)
        {
            return params.clone();
        }
        let client = self.client.clone();
        let params = blocking::on_nodes(move || client.params()).await?;
        let params = params.map_err(|problem| self.explain(problem));
        *last = Some((params.clone(), palisade_clock::now()));
        params
    }

    /// Retries a step at the other nodes if one refuses it, because that may be a lie. A wait that has
    /// timed out has asked them all already.
    fn on_any_node<T>(&self, mut step: impl FnMut() -> Result<T>) -> Result<T> {
        let transport = self.client.transport();
        // The last node is asked after the loop, where its refusal is final.
        for node in transport.each_node().take(transport.each_node().count() - 1) {
            match step() {
                Err(refusal) if refusal.should_try_next_node() => node.fail_over(),
                result => return result,
            }
        }
        step()
    }

    /// Adds what the gateway's owner can do about an error of the SDK.
    fn explain(&self, problem: Problem) -> HttpRefusal {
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
            ErrorCode::ModelNeedsUpgrade if self.mode == Mode::Shared => format!(". {}", problem.hint),
            ErrorCode::ListingWithdrawn => {
                "; it works again after that member has run palisade model publish".to_owned()
            }
            ErrorCode::ModelRegistryFull if self.mode == Mode::Shared => {
                "; palisade model list shows the deposits, and palisade model remove ends one".to_owned()
            }
            ErrorCode::MemberRequired => {
                format!(
                    "; a member can add the gateway's account: palisade member wallet --add {}",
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

    /// Waits until no earlier attempt at the same call is running. Dropping the future leaves the line.
    pub(crate) async fn attempt(&self, identity: RetryIdentity) -> Attempt {
        let _waiting = GaugeGuard::new(&self.metrics.waiting);
        Attempt::wait(&self.call_locks, self.calls.clone(), identity).await
    }
}

/// Checks the limits for an order that is the only one of its calls, and runs it.
async fn run_order(payer: &Arc<Payer>, order: Order) -> OrderOutcome {
    with_order_permit(payer, |payer| match quote_all(payer, vec![order]) {
        Ok(mut quoted) => quoted.swap_remove(0).run(payer),
        Err(refusal) => refusal.into(),
    })
    .await
}

async fn run_quoted(payer: &Arc<Payer>, order: QuotedOrder) -> OrderOutcome {
    with_order_permit(payer, |payer| order.run(payer)).await
}

async fn with_order_permit(
    payer: &Arc<Payer>,
    run: impl FnOnce(&Payer) -> OrderOutcome + Send + 'static,
) -> OrderOutcome {
    // An order blocks its thread until its jobs end. There are fewer permits than threads for nodes, so
    // that other calls can still ask for a price or a model.
    let _permit = payer.order_permits.acquire().await;
    let payer = payer.clone();
    blocking::on_nodes(move || run(&payer)).await.unwrap_or_else(OrderOutcome::from)
}

/// For a task that has ended without a reply, which only a panic causes.
fn task_ended(_: impl std::error::Error) -> HttpRefusal {
    HttpRefusal::panicked()
}
