//! [`Order`]: requests of one or more calls, which go through the SDK together. This is the only place where the
//! gateway pays for a job. Everything here blocks, on a thread for nodes.

use std::borrow::Cow;
use std::sync::Arc;

use palisade_api::amount::format_pal;
use palisade_api::phases::seconds;
use palisade_api::{ErrorCode, Problem};
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_protocol::params::ModelPrice;
use palisade_protocol::tx::fee_for;
use palisade_protocol::units::{Amount, Fuel};
use palisade_records::{CallPart, Case, NewCases, Persistence, Watermark};
use palisade_requests::Request;
use palisade_sdk::{
    JobOrder, OpenOrder, OrderResult, PriorityFee, ProvenJob, Quote, SubmittedJob, TrialRun,
};
use tokio::sync::oneshot;

use super::Payer;
use super::meter::{
    CallBudget, Meter, check_daily_limit, check_request_limit, with_model_fee_note,
};
use super::origin::CallOrigin;
use super::output_memory::OutputMemory;
use crate::calls::finished::FinishedRequest;
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::timing::{OrderClock, OrderTiming};

/// An upper bound on the bytes of a job's transaction.
const TX_BYTES: usize = 512;

/// What the caller may choose for each job, within the gateway's limits.
#[derive(Clone, Copy, Default)]
pub(crate) struct Terms {
    /// `None` leaves it to the SDK, which then resubmits requests whose limits were too low.
    pub(crate) fuel_limit: Option<Fuel>,
    pub(crate) max_price: Option<Amount>,
    /// `None` stands for the gateway's `--priority-fee`.
    pub(crate) priority_fee: Option<PriorityFee>,
}

/// The requests that one call has in an order.
#[derive(Clone)]
pub(super) struct CallShare {
    pub(super) origin: CallOrigin,
    /// All requests of the call.
    pub(super) requests: Arc<Vec<Request>>,
    /// The case of each.
    pub(super) cases: Arc<Vec<Option<Case>>>,
    /// That of the lookup which has found no answer for them, if there was one.
    pub(super) watermark: Option<Watermark>,
    /// Those that are in the order, ascending.
    pub(super) positions: Vec<usize>,
    /// The call's jobs that have ended. If it has any other for these requests, the database refuses to pay.
    pub(super) ended_jobs: Vec<JobId>,
}

pub(super) struct Order {
    pub(super) served: Arc<ServedModel>,
    /// At least one. All agree on [`CallOrigin::storage`].
    pub(super) shares: Vec<CallShare>,
    pub(super) terms: Terms,
    /// `None` for calls from a queue, whose responses have a known size.
    pub(super) memory: Option<Arc<OutputMemory>>,
    /// Gets the first job once a node has it.
    pub(super) on_submitted: Option<oneshot::Sender<SubmittedJob>>,
}

/// An order whose price the limits allow.
pub(super) struct QuotedOrder {
    order: Order,
    price: Amount,
    budget: Arc<CallBudget>,
}

pub(super) struct OrderOutcome {
    pub(super) result: Result<PaidResponses, OrderFailure>,
    pub(super) timing: Option<OrderTiming>,
}

/// The responses to an order, which may be errors. They are in the database.
pub(super) struct PaidResponses {
    pub(super) finished: Vec<FinishedRequest>,
    /// Of all its jobs, with their fees.
    pub(super) cost: Amount,
}

/// Why an order has no responses.
#[derive(Clone)]
pub(super) struct OrderFailure {
    pub(super) refusal: HttpRefusal,
    pub(super) remedy: Remedy,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Remedy {
    /// The caller gets the refusal.
    None,
    /// The database may have a job for the call, which it has to read again.
    Reread,
    /// Another call in the job may be the cause, so this one needs a job of its own.
    RunAlone,
}

/// A job of an order that has ended.
struct JobCost {
    id: JobId,
    fee: Amount,
    /// With the fee.
    cost: Amount,
}

impl From<HttpRefusal> for OrderFailure {
    fn from(refusal: HttpRefusal) -> Self {
        // Another attempt, perhaps at another replica, has a job for these requests, and this one was not
        // sent.
        let is_claimed =
            matches!(refusal.code, RefusalCode::Sdk { code: ErrorCode::RecordsClaimed, .. });
        Self { refusal, remedy: if is_claimed { Remedy::Reread } else { Remedy::None } }
    }
}

impl From<HttpRefusal> for OrderOutcome {
    fn from(refusal: HttpRefusal) -> Self {
        Self { result: Err(refusal.into()), timing: None }
    }
}

impl CallShare {
    /// Its requests, which are copied only if they are not consecutive.
    pub(super) fn selected(&self) -> Cow<'_, [Request]> {
        match (self.positions.first(), self.positions.last()) {
            (Some(&first), Some(&last)) if last - first + 1 == self.positions.len() => {
                Cow::Borrowed(&self.requests[first..=last])
            }
            _ => self.positions.iter().map(|at| self.requests[*at].clone()).collect(),
        }
    }

    /// The case of each of its requests.
    pub(super) fn selected_cases(&self) -> impl Iterator<Item = Option<&Case>> {
        self.positions.iter().map(|at| self.cases[*at].as_ref())
    }

    /// One for each run of consecutive requests.
    fn parts(&self) -> impl Iterator<Item = CallPart> {
        self.positions.chunk_by(|at, next| at + 1 == *next).map(|run| CallPart {
            call: self.origin.call,
            requests: run[0]..run[0] + run.len(),
            known_jobs: self.ended_jobs.clone(),
        })
    }
}

/// Prices the orders of a call, so that it is refused before its first job if it could not pay for its last.
pub(super) fn quote_all(payer: &Payer, orders: Vec<Order>) -> Result<Vec<QuotedOrder>> {
    let mut priced = Vec::new();
    let mut total = Amount::ZERO;
    let mut model_fee = Amount::ZERO;
    for mut order in orders {
        let quote = order.quote(payer)?;
        if order.shares.len() > 1 {
            // A fixed limit is never raised, so no call waits for the resubmission of another.
            order.terms.fuel_limit = Some(quote.fuel_limit);
        }
        let price = price_with_fee(&quote);
        total = total.saturating_add(price);
        // All orders name the same model, whose fee is paid once.
        model_fee = model_fee.max(quote.model_fee);
        priced.push((order, price));
    }
    // The database would refuse the job only after the model has been paid for.
    if model_fee > Amount::ZERO && !payer.client.genesis().is_local() {
        payer.database.require_retention()?;
    }
    let budget = Arc::new(CallBudget::new(total, payer.limits.request)?);
    // The database checks each payment by itself, which is enough if there is only one.
    if priced.len() > 1 || model_fee > Amount::ZERO {
        let limit = payer.limits.daily;
        let free = limit.saturating_sub(payer.spent_today()?);
        // Checked twice, so that the error mentions the model's fee only if that is the cause.
        check_daily_limit(total, free, limit)?;
        check_daily_limit(total.saturating_add(model_fee), free, limit)
            .map_err(with_model_fee_note)?;
    }
    let quoted = |(order, price)| QuotedOrder { order, price, budget: budget.clone() };
    Ok(priced.into_iter().map(quoted).collect())
}

/// Refuses orders that exceed their own price limit, or that of a request.
pub(super) fn check_price(payer: &Payer, orders: &[Order]) -> Result<()> {
    let mut total = Amount::ZERO;
    for order in orders {
        total = total.saturating_add(price_with_fee(&order.quote(payer)?));
    }
    check_request_limit(total, payer.limits.request)
}

fn price_with_fee(quote: &Quote) -> Amount {
    quote.price.saturating_add(fee_for(TX_BYTES, 1))
}

impl Order {
    pub(super) fn quote(&self, payer: &Payer) -> Result<Quote> {
        let requests = self.requests();
        let order = self.for_sdk(payer, &requests);
        payer.client.quote_for(payer.account(), &order).map_err(|problem| payer.explain(problem))
    }

    fn storage(&self) -> Persistence {
        self.shares[0].origin.storage
    }

    fn new_cases(&self) -> NewCases {
        let cases = self.shares.iter().flat_map(CallShare::selected_cases);
        let watermark = self.shares.iter().filter_map(|share| share.watermark).min();
        NewCases {
            cases: cases.map(Option::<&Case>::cloned).collect(),
            watermark: watermark.unwrap_or_default(),
        }
    }

    fn requests(&self) -> Cow<'_, [Request]> {
        match &self.shares[..] {
            [share] => share.selected(),
            shares => shares.iter().flat_map(|share| share.selected().into_owned()).collect(),
        }
    }

    fn for_sdk<'a>(&'a self, payer: &'a Payer, requests: &'a [Request]) -> JobOrder<'a> {
        let mut order = JobOrder::new(&self.served.model, requests);
        order.fuel_limit = self.terms.fuel_limit;
        // The gateway's own limits are enforced when it commits a payment. As `max_price`, a lying node could
        // claim all of them as the priority fee.
        order.max_price = self.terms.max_price;
        order.priority_fee = self.terms.priority_fee.unwrap_or(payer.limits.priority_fee);
        order.trial = self.served.has_trials.then_some(&payer.trials as &dyn TrialRun);
        order
    }
}

impl QuotedOrder {
    /// Pays for the order, and returns when its jobs have ended and are recorded.
    pub(super) fn run(self, payer: &Payer) -> OrderOutcome {
        let Self { mut order, price, budget } = self;
        let genesis = payer.client.genesis();
        let parts = order.shares.iter().flat_map(CallShare::parts).collect();
        let journal = payer.database.journal_for(
            genesis,
            parts,
            order.new_cases(),
            order.storage(),
            payer.limits.daily,
        );
        let meter = Arc::new(Meter::new(journal, budget, price, payer.metrics.clone()));
        let _running = payer.running.enter(&meter);
        let on_submitted = order.on_submitted.take();
        let running = RunningOrder { payer, order: &order, meter: &meter };
        let result = running.run(on_submitted).map_err(|mut failure| {
            // A committed job may be paid for whatever the error says, so the caller gets its id.
            failure.refusal.id = failure.refusal.id.or(meter.last_job().map(Into::into));
            failure
        });
        payer.measure_spending();
        OrderOutcome { result, timing: meter.with_clock(OrderClock::stop) }
    }
}

struct RunningOrder<'a> {
    payer: &'a Payer,
    order: &'a Order,
    meter: &'a Arc<Meter>,
}

impl RunningOrder<'_> {
    fn run(
        &self,
        on_submitted: Option<oneshot::Sender<SubmittedJob>>,
    ) -> Result<PaidResponses, OrderFailure> {
        let payer = self.payer;
        let client = payer.client.with_journal(self.meter.clone());
        let requests = self.order.requests();
        let order = self.order.for_sdk(self.payer, &requests);
        let submit = || client.submit(&payer.wallet, &order).map_err(|it| self.explain(it));
        let mut open = payer.on_any_node(submit)?;
        // The node is noted before the wait, so that a failure leaves that one, and not a node to which another
        // thread has failed over meanwhile. With a single node there is no other to try.
        let mut nodes = client.transport().each_node();
        let current = nodes.next();
        let node = if nodes.next().is_some() { current } else { None };
        match (self.wait(&mut open, on_submitted), node) {
            (Ok((result, jobs)), _) => Ok(self.conclude(&result, &jobs)?),
            // The job is still open in the database, and another node may tell the truth about it.
            (Err(refusal), Some(node)) if refusal.should_try_next_node() => {
                node.fail_over();
                Err(OrderFailure { refusal, remedy: Remedy::Reread })
            }
            (Err(refusal), _) => Err(refusal.into()),
        }
    }

    fn wait(
        &self,
        open: &mut OpenOrder<'_>,
        on_submitted: Option<oneshot::Sender<SubmittedJob>>,
    ) -> Result<(OrderResult, Vec<JobCost>)> {
        let explain = |problem| self.explain(problem);
        if let Some(sender) = on_submitted {
            // No node has confirmed the transaction, so only a block shows that the job exists.
            if !open.job().is_accepted {
                open.wait_for_block().map_err(explain)?;
            }
            // The receiver may be gone. The job is committed, so the order goes on without it.
            drop(sender.send(open.job().clone()));
        }
        let mut jobs = Vec::new();
        loop {
            let end = open.wait_for_end(|_| {}).map_err(explain)?;
            self.meter.with_clock(|clock| clock.job_ended(open.job(), &end));
            let fee = open.job().tx.fee;
            let cost = end.cost().saturating_add(fee);
            log_finished(&end, cost);
            jobs.push(JobCost { id: end.job(), fee, cost });
            // `finish` downloads a large output and decodes any, so its memory is reserved first.
            if let Some(memory) = &self.order.memory
                && let Some(run) = end.statement().run
            {
                memory.reserve(run.output_bytes as usize)?;
            }
            if let Some(result) = open.finish(&end).map_err(explain)? {
                return Ok((result, jobs));
            }
        }
    }

    fn conclude(&self, result: &OrderResult, jobs: &[JobCost]) -> Result<PaidResponses> {
        let payer = self.payer;
        let last = result.last_job();
        let costs = last.prior_costs();
        let model_price = ModelPrice {
            fee: costs.model_fee().saturating_add(costs.model_tx_fee()),
            deposit: costs.model_deposit(),
        };
        let with_costs = |proof: Proof| {
            let earlier = jobs.iter().take_while(|job| job.id != proof.statement().job).count();
            let fee = jobs.get(earlier).map_or(Amount::ZERO, |job| job.fee);
            let earlier_cost = cost_of(&jobs[..earlier]);
            FinishedRequest { fee, earlier_cost, model_price, ..FinishedRequest::of(proof) }
        };
        if !last.has_outputs() {
            return Err(with_costs(last.proof().clone()).refusal_of_failed(last));
        }
        payer.metrics.count_responses(result);
        let finished = result.answers().map(|answer| Ok(with_costs(answer.proof()?)));
        let finished = finished.collect::<Result<Vec<_>>>()?;
        // The database has neither half of these proofs, so they are kept in memory for a retry.
        if self.order.storage() == Persistence::Unstored {
            let mut unstored = payer.unstored.lock();
            for one in &finished {
                unstored.add(&one.proof);
            }
        }
        Ok(PaidResponses { finished, cost: cost_of(jobs) })
    }

    fn explain(&self, problem: Problem) -> HttpRefusal {
        self.meter.take_refusal().unwrap_or_else(|| self.payer.explain(problem))
    }
}

fn cost_of(jobs: &[JobCost]) -> Amount {
    jobs.iter().map(|job| job.cost).fold(Amount::ZERO, Amount::saturating_add)
}

/// Logs only what is public on the chain, and so nothing of the job's requests or responses.
fn log_finished(job: &ProvenJob, cost_with_fee: Amount) {
    let (status, reason) = job.status();
    tracing::info!(
        job = %job.job(),
        model = %job.statement().model_root,
        status = status.name(),
        reason = reason.map(|reason| reason.name()),
        seconds = job.phases().map(|phases| seconds(phases.total_ms())),
        phases = job.phases().map(|phases| phases.to_string()),
        cost_with_fee = format_pal(cost_with_fee.0),
        "job_finished"
    );
}
