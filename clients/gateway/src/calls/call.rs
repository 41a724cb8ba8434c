//! [`Call`]: one call of an API, which becomes requests, and those become orders.
//!
//! ```text
//! check requests -> reserve memory -> read earlier attempts and answers -> join the queue, or make orders -> answer
//!                                              ^------------------- if another job has the requests -'
//! ```
//! Everything that can be refused is refused before the first job is paid.
//!
//! A future has room for all that it may await. The rare steps are boxed, because a thousand calls wait at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use palisade_clock::Deadline;
use palisade_keystore::format::random;
use palisade_protocol::digest::JobId;
use palisade_protocol::units::{Amount, Fuel};
use palisade_records::{self as records, Case, JobState, Persistence, RecordId};
use palisade_requests::{Request, RequestBody, RequestError, Response, Task};

use super::cases::{Remainder, cases_of};
use super::earlier::{CallProgress, still_open};
use super::order::{
    CallShare, Order, OrderFailure, OrderOutcome, PaidResponses, Remedy, Terms, quote_all,
};
use super::origin::{Arrival, CallHistory, CallOrigin, Salt, add_date};
use super::output_memory::OutputMemory;
use super::queue::BatchSize;
use super::{Payer, run_order, run_quoted, storing};
use crate::calls::faults::Fault;
use crate::calls::finished::FinishedRequest;
use crate::calls::request::{CallStorage, HttpRequest};
use crate::models::catalog::ServedModel;
use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::fields::Fields;
use crate::shared::metrics::GaugeGuard;
use crate::shared::roles::{READERS, is_allowed};
use crate::shared::warning::{self, ProofWarning};

/// The most jobs of one call that run at once.
const CALL_JOBS_MAX: usize = 8;
/// How often a call reads the database again after a [`OrderFailure`], before its caller gets that.
pub(super) const REREADS_MAX: usize = 8;
/// How long a retry waits for a job that another attempt has left open. Such a job can stay open for ever.
pub(super) const OPEN_JOB_WAIT: Duration = Duration::from_secs(900);
/// As [`OPEN_JOB_WAIT`], for a job that a node has rejected, and whose nonce the retry could not get.
pub(super) const REJECTED_JOB_WAIT: Duration = Duration::from_secs(10);
/// After this many rereads, a call stops sharing jobs.
const SHARED_REREADS_MAX: usize = REREADS_MAX / 2;
const FORGOTTEN: &str =
    "the gateway no longer knows this request; palisade job watch JOB asks the nodes";

#[derive(Clone)]
pub(crate) struct Call<'a> {
    pub(super) payer: &'a Arc<Payer>,
    pub(super) http: &'a HttpRequest,
    pub(super) served: &'a Arc<ServedModel>,
    fields: Fields<'a>,
    pub(super) terms: Terms,
    pub(super) origin: CallOrigin,
    /// The salt that this attempt has drawn. `origin` has another if it continues the call of an earlier one.
    own_salt: [u8; 32],
    pub(super) history: CallHistory,
}

/// A verified response, which is not an error.
pub(crate) struct CallAnswer {
    pub(crate) id: RecordId,
    pub(crate) response: Response,
    pub(crate) warnings: Vec<ProofWarning>,
    /// Whether another call has recorded it.
    pub(crate) is_earlier: bool,
}

/// What a call may do about requests that have no answer yet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PaymentMode {
    /// It may share a job with other calls.
    Shared,
    /// It has jobs of its own.
    Alone,
    /// As `Alone`, but a job that has failed is reported, because the caller has asked for the end of that job.
    Collect,
}

/// The checked requests of a call, and the memory for their responses.
#[derive(Clone)]
pub(super) struct CheckedRequests {
    pub(super) requests: Arc<Vec<Request>>,
    /// One for each request.
    pub(super) cases: Arc<Vec<Option<Case>>>,
    /// For each request, the position of the first one with its case.
    first_positions: Vec<usize>,
    pub(super) memory: Arc<OutputMemory>,
}

impl CheckedRequests {
    pub(super) fn has_cases(&self) -> bool {
        self.cases.iter().any(Option::is_some)
    }

    /// Leaves out each request that repeats a case, because it gets the response of the first.
    pub(super) fn distinct_positions(&self) -> Vec<usize> {
        (0..self.requests.len()).filter(|at| self.first_positions[*at] == *at).collect()
    }
}

impl<'a> Call<'a> {
    /// Begins a call, or joins it if this is a retry. `store` is the caller's field of that name.
    pub(crate) async fn begin(
        payer: &'a Arc<Payer>,
        http: &'a HttpRequest,
        served: &'a Arc<ServedModel>,
        store: Option<bool>,
        fields: Fields<'a>,
    ) -> Result<Self> {
        let identity = &http.attempt().identity;
        let record = records::Call {
            key: identity.key(&payer.client.genesis().chain_id, served.key),
            is_idempotent: identity.has_idempotency_key,
            fingerprint: identity.fingerprint(served.key),
            // If this is a retry, `reread` replaces the salt and the time by those of the first attempt.
            salt: random()?,
            created: palisade_clock::wall(),
        };
        let chosen = payer.limits.store.storage(store, &payer.database).await?;
        let storage = chosen.unwrap_or(Persistence::Unstored);
        let mut call = Self {
            payer,
            http,
            served,
            fields,
            terms: Terms::default(),
            origin: CallOrigin { call: record, storage },
            own_salt: record.salt,
            history: CallHistory::default(),
        };
        call.reread().await?;
        // A call that another replica has paid for already must still get its answer.
        if chosen.is_none() && call.history.claims.is_empty() {
            return Err(storing::undecided());
        }
        http.storage.get_or_init(|| CallStorage { asked: store, actual: call.origin.storage });
        Ok(call)
    }

    pub(crate) fn with_terms(self, terms: Terms) -> Self {
        Self { terms, ..self }
    }

    /// A retry gets the same salt, and must make the same requests of it.
    pub(crate) fn salt(&self) -> Salt {
        self.origin.salt()
    }

    /// Returns an answer for each request, in the same order. It pays only for requests that no earlier attempt
    /// has put into a job, and whose cases have no answer yet.
    pub(crate) async fn run(&self, requests: Vec<Request>) -> Result<Vec<CallAnswer>> {
        let work = self.prepare(requests, |_| true).await?;
        let paid = self.clone().complete(&work, PaymentMode::Shared).await?;
        let read = |(at, finished): (usize, FinishedRequest)| {
            let response = finished.answer(at, self.fields)?;
            let warnings = ProofWarning::all_of(&finished.proof);
            let id = RecordId::of(&finished.proof);
            Ok(CallAnswer { id, response, warnings, is_earlier: finished.is_earlier })
        };
        let answers =
            paid.finished.into_iter().enumerate().map(read).collect::<Result<Vec<_>>>()?;
        self.http
            .warnings
            .get_or_init(|| warning::header(answers.iter().map(|it| &it.warnings[..])));
        Ok(answers)
    }

    /// As [`Self::run`], for a caller that gets the proofs and the cost of all attempts, and therefore jobs of
    /// its own. A response may be an error.
    pub(crate) async fn prove(
        self,
        requests: Vec<Request>,
    ) -> Result<(Vec<FinishedRequest>, Amount)> {
        let work = self.prepare(requests, |_| true).await?;
        let paid = self.complete(&work, PaymentMode::Alone).await?;
        Ok((paid.finished, paid.cost))
    }

    /// As [`Self::prove`], after [`Self::send`].
    pub(crate) async fn collect(
        self,
        requests: Vec<Request>,
    ) -> Result<(Vec<FinishedRequest>, Amount)> {
        // A wrong guess at a case would be refused for nothing, and a right one answered.
        if self.history.claims.is_empty() && !is_allowed(self.http.role(), READERS) {
            return Err(HttpRefusal::new(RefusalCode::AnswerNotStored, FORGOTTEN));
        }
        let work = self.prepare(requests, |_| true).await?;
        let paid = self.complete(&work, PaymentMode::Collect).await?;
        Ok((paid.finished, paid.cost))
    }

    /// Also fails if a test has asked for a fault that `applies` to this call.
    pub(super) async fn prepare(
        &self,
        mut requests: Vec<Request>,
        applies: fn(&Fault) -> bool,
    ) -> Result<CheckedRequests> {
        // The date that a chat gets here is no part of its case, or that would be a new one after midnight.
        let cases = cases_of(self.http, &requests)?;
        for request in &mut requests {
            if let RequestBody::Generation(generation) = &mut request.body
                && let Some(card) = &self.served.card
            {
                add_date(&mut generation.prompt, card, &self.salt());
            }
        }
        self.payer.checks.check_all(self.served, &requests, self.fields).await?;
        let memory = OutputMemory::expect(self.http, self.served.card.as_ref(), &requests).await?;
        let work = CheckedRequests {
            requests: Arc::new(requests),
            first_positions: Case::first_positions(&cases),
            cases: Arc::new(cases),
            memory: Arc::new(memory),
        };
        let fault = *self.http.fault.get_or_init(|| self.payer.faults.take(applies));
        if let Some(fault) = fault.filter(|_| !work.requests.is_empty()) {
            Box::pin(self.inject(fault, &work)).await?;
        }
        Ok(work)
    }

    pub(super) async fn reread(&mut self) -> Result<()> {
        let payer = self.payer;
        let attempt = self.http.attempt();
        let arrival =
            Arrival { time: attempt.arrived, is_marked_retry: attempt.identity.is_marked_retry };
        let stored = payer.calls.find(self.origin.call.key).await?;
        self.history = self.origin.join(stored, arrival, payer.limits.retry_window)?;
        attempt.set_origin(self.origin);
        Ok(())
    }

    /// Gets a response for each request: from earlier attempts or calls where it can, and otherwise from new jobs.
    async fn complete(
        mut self,
        work: &CheckedRequests,
        mut payment: PaymentMode,
    ) -> Result<PaidResponses> {
        let mut rereads = 0;
        let mut rereads_max = REREADS_MAX;
        let mut unpaid = work.requests.len();
        loop {
            let mut progress = if self.history.claims.is_empty() {
                CallProgress::none(work.requests.len())
            } else {
                Box::pin(self.earlier_progress(work)).await?
            };
            // A reread finds the same jobs again, which must not be counted twice.
            if rereads == 0 {
                self.payer.metrics.joined.inc_by(progress.costs.len() as u64);
            }
            if self.repeats_a_call() {
                progress.forget_answers(&work.cases);
            }
            let rest = self.find_rest(work, &progress, payment).await?;
            // A long list may lose many races against a rival that sends the same cases in short ones.
            if rest.positions.len() < unpaid {
                unpaid = rest.positions.len();
                rereads_max += 1;
            }
            let failure = match self.pay_for_rest(work, progress, rest, payment).await {
                Ok(paid) => return Ok(paid),
                Err(failure) => failure,
            };
            if failure.remedy == Remedy::None || rereads == rereads_max {
                return Err(failure.refusal);
            }
            rereads += 1;
            self.reread().await?;
            // The last tries are alone, so that a call never fails because of the claims of others.
            let is_unlucky = payment == PaymentMode::Shared && rereads > SHARED_REREADS_MAX;
            if failure.remedy == Remedy::RunAlone || is_unlucky {
                payment = PaymentMode::Alone;
            }
            if failure.remedy == Remedy::Reread && rereads > 1 {
                // A new job can replace a rejected one only by taking its nonce, and that has failed. The first
                // refusal may have been about another call in a shared job.
                Box::pin(self.wait_for_jobs(JobState::Rejected, REJECTED_JOB_WAIT)).await?;
                Box::pin(self.wait_for_rejected_cases(work)).await?;
            }
        }
    }

    async fn earlier_progress(&mut self, work: &CheckedRequests) -> Result<CallProgress> {
        // An open job may still answer some requests, so what is left to pay for is known only once all
        // have ended.
        self.wait_for_jobs(JobState::Open, OPEN_JOB_WAIT).await?;
        let count = work.requests.len();
        CallProgress::read(self.payer, &self.origin, &self.history, count, &work.memory).await
    }

    /// Whether the attempt has joined an equal call without saying that it is a retry. It may as well be a batch
    /// that is run again, and must then be told that its answers are earlier ones.
    fn repeats_a_call(&self) -> bool {
        let identity = &self.http.attempt().identity;
        let is_retry = identity.has_idempotency_key || identity.is_marked_retry;
        self.origin.call.salt != self.own_salt
            && self.origin.storage == Persistence::Stored
            && !is_retry
    }

    /// Waits until no job of the call is in this state.
    async fn wait_for_jobs(&mut self, state: JobState, timeout: Duration) -> Result<()> {
        let deadline = Deadline::after(timeout);
        loop {
            let mut claims = self.history.claims.iter();
            let Some(job) = claims.find(|claim| claim.state == state).map(|claim| claim.job) else {
                return Ok(());
            };
            if deadline.passed() {
                return Err(still_open(job));
            }
            let _waiting = GaugeGuard::new(&self.payer.metrics.waiting);
            self.payer.recoveries.advance(self.payer, job).await?;
            self.reread().await?;
        }
    }

    /// What the call's own jobs have left without an answer.
    async fn find_rest(
        &self,
        work: &CheckedRequests,
        progress: &CallProgress,
        payment: PaymentMode,
    ) -> Result<Remainder> {
        // A call that has ended is answered in the same way again, which must cost nothing.
        let has_ended = self.history.end.is_some();
        if (has_ended || payment == PaymentMode::Collect)
            && let Some(refusal) = Box::pin(progress.failure(self.payer)).await?
        {
            return Err(refusal);
        }
        // A fuel limit that the caller has set is never raised.
        let may_raise_limits = !has_ended && self.terms.fuel_limit.is_none();
        let needs_job = |at: &usize| match &progress.finished[*at] {
            Some(finished) => may_raise_limits && finished.exceeded_limit().is_some(),
            None => true,
        };
        let positions: Vec<_> = work.distinct_positions().into_iter().filter(needs_job).collect();
        let rest = if positions.iter().all(|at| work.cases[*at].is_none()) {
            Remainder { positions, ..Remainder::default() }
        } else {
            Box::pin(self.remainder(work, positions)).await?
        };
        let text = if has_ended {
            "this request has ended, and replaying it would need a new job; send it with a new \
             Idempotency-Key to pay for that"
        } else if payment == PaymentMode::Collect && self.history.claims.is_empty() {
            // Otherwise asking for the result of a forgotten call would pay for a new job.
            FORGOTTEN
        } else {
            return Ok(rest);
        };
        if rest.positions.is_empty() {
            return Ok(rest);
        }
        Err(HttpRefusal::new(RefusalCode::AnswerNotStored, text))
    }

    async fn pay_for_rest(
        &self,
        work: &CheckedRequests,
        mut progress: CallProgress,
        rest: Remainder,
        payment: PaymentMode,
    ) -> Result<PaidResponses, OrderFailure> {
        // The cost of earlier answers was that of the call which has got them first.
        let has_own_jobs = !self.repeats_a_call() || progress.finished.iter().any(Option::is_some);
        let mut cost =
            if has_own_jobs || !work.has_cases() { progress.cost() } else { Amount::ZERO };
        if !rest.positions.is_empty() {
            let paid = self.pay(work, &progress, &rest, payment).await;
            let paid = paid.map_err(|mut failure| {
                // Even if this attempt has signed nothing, the caller learns of a job that was charged.
                let earlier = progress.costs.keys().next().map(|job| RecordId::from(*job));
                failure.refusal.id = failure.refusal.id.or(earlier);
                failure
            })?;
            cost = cost.saturating_add(paid.cost);
            for (at, mut finished) in rest.positions.into_iter().zip(paid.finished) {
                finished.earlier_cost = finished.earlier_cost.saturating_add(progress.spent[at]);
                progress.finished[at] = Some(finished);
            }
        }
        let mut all = progress.finished;
        for (at, proof) in rest.earlier {
            all[at] = Some(FinishedRequest::earlier(proof));
        }
        for (at, first) in work.first_positions.iter().enumerate().filter(|(at, it)| at != *it) {
            all[at] = all[*first].clone();
        }
        let finished: Vec<_> = all.into_iter().flatten().collect();
        let earlier = finished.iter().filter(|it| it.is_earlier).count();
        self.payer.metrics.earlier_answers.inc_by(earlier as u64);
        self.http.attempt().set_earlier_answers(earlier);
        Ok(PaidResponses { finished, cost })
    }

    /// Returns the responses to the requests that need a job.
    async fn pay(
        &self,
        work: &CheckedRequests,
        progress: &CallProgress,
        rest: &Remainder,
        payment: PaymentMode,
    ) -> Result<PaidResponses, OrderFailure> {
        let payer = self.payer;
        let share = self.share(work, rest, progress.costs.keys().copied().collect());
        let params = payer.params().await?;
        // The input of a shared job is in the database while it runs.
        let may_share = payment == PaymentMode::Shared
            && self.origin.storage == Persistence::Stored
            && self.terms.fuel_limit.is_none()
            && progress.finished.iter().all(Option::is_none);
        if let Some(card) = self.served.card.as_ref().filter(|_| may_share)
            && let Some(size) = BatchSize::if_shared(card, &share.selected(), &params)
        {
            let outcome = payer.queues.run(self.payer, self.served, share, size).await;
            return self.note_timing(outcome);
        }
        let mut terms = self.terms;
        // `max_price` covers all attempts at a request, so what earlier jobs have cost is deducted. The
        // dearest request decides.
        let spent = share.positions.iter().map(|at| progress.spent[*at]).max().unwrap_or_default();
        terms.max_price = terms.max_price.map(|limit| limit.saturating_sub(spent));
        // The SDK would begin with the estimate that was too low.
        if let [at] = share.positions[..]
            && let Some(needed) = progress.finished[at].as_ref().and_then(|it| self.fuel_for(it))
            && needed <= params.job_fuel_max
        {
            terms.fuel_limit = Some(needed);
        }
        let orders = Box::pin(self.orders(work, share, terms)).await?;
        Box::pin(self.run_all(orders)).await
    }

    /// The fuel limit of a job for only this request, if its response says what it needs.
    fn fuel_for(&self, finished: &FinishedRequest) -> Option<Fuel> {
        let RequestError::FuelExhausted { needed } = finished.exceeded_limit()? else {
            return None;
        };
        let setup = self.served.card.as_ref()?.fuel.setup;
        Some(Fuel(needed?.saturating_add(setup)).rounded_up())
    }

    /// Runs a few orders at a time. After a failure no further one begins, and those that run are waited for.
    async fn run_all(&self, mut orders: Vec<Order>) -> Result<PaidResponses, OrderFailure> {
        if orders.len() == 1 {
            return self.note_timing(run_order(self.payer, orders.remove(0)).await);
        }
        let payer = self.payer.clone();
        // All orders are priced first, so that a call which exceeds a limit pays for none of them.
        let quoted = blocking::on_nodes(move || quote_all(&payer, orders)).await??;
        let mut waiting = quoted.into_iter().enumerate();
        let start = |(at, order)| async move { (at, run_quoted(self.payer, order).await) };
        let mut running: FuturesUnordered<_> =
            waiting.by_ref().take(CALL_JOBS_MAX).map(start).collect();
        let mut results = BTreeMap::new();
        while let Some((at, outcome)) = running.next().await {
            results.insert(at, self.note_timing(outcome));
            // After a failure the call has no complete answer, so further jobs would be paid for in vain.
            if results.values().all(Result::is_ok) {
                running.extend(waiting.next().map(start));
            }
        }
        let mut all = PaidResponses { finished: Vec::new(), cost: Amount::ZERO };
        for result in results.into_values() {
            let paid = result?;
            all.finished.extend(paid.finished);
            all.cost = all.cost.saturating_add(paid.cost);
        }
        Ok(all)
    }

    fn note_timing(&self, outcome: OrderOutcome) -> Result<PaidResponses, OrderFailure> {
        self.http.attempt().set_timing(outcome.timing);
        outcome.result
    }

    pub(super) fn share(
        &self,
        work: &CheckedRequests,
        rest: &Remainder,
        ended_jobs: Vec<JobId>,
    ) -> CallShare {
        CallShare {
            origin: self.origin,
            requests: work.requests.clone(),
            cases: work.cases.clone(),
            watermark: rest.watermark,
            positions: rest.positions.clone(),
            ended_jobs,
        }
    }

    /// The orders of a call that has no responses yet.
    pub(super) async fn orders_of_all(&self, work: &CheckedRequests) -> Result<Vec<Order>> {
        let all = Remainder { positions: work.distinct_positions(), ..Remainder::default() };
        self.orders(work, self.share(work, &all, Vec::new()), self.terms).await
    }

    /// Divides requests into orders that each fit one job.
    pub(super) async fn orders(
        &self,
        work: &CheckedRequests,
        mut share: CallShare,
        terms: Terms,
    ) -> Result<Vec<Order>> {
        // The requests of a job run in turn, and generating takes long.
        let lengths = if share.positions.len() == 1 || self.served.task() == Task::Generation {
            vec![1; share.positions.len()]
        } else {
            let payer = self.payer.clone();
            let served = self.served.clone();
            let share = share.clone();
            let split = move || {
                let params = payer.client.params().map_err(|problem| payer.explain(problem))?;
                let requests = share.selected();
                let parts = served.model.split(&requests, &params);
                Ok::<_, HttpRefusal>(parts.iter().map(|part| part.len()).collect())
            };
            blocking::on_nodes(split).await??
        };
        let mut positions = std::mem::take(&mut share.positions).into_iter();
        let order = |length| Order {
            served: self.served.clone(),
            shares: vec![CallShare {
                positions: positions.by_ref().take(length).collect(),
                ..share.clone()
            }],
            terms,
            memory: Some(work.memory.clone()),
            on_submitted: None,
        };
        Ok(lengths.into_iter().map(order).collect())
    }

    /// Runs the call for a fault that comes after the payment, and returns its first response.
    pub(super) async fn run_for_fault(&self, work: &CheckedRequests) -> Result<FinishedRequest> {
        Ok(self.clone().complete(work, PaymentMode::Alone).await?.finished.swap_remove(0))
    }

    /// The same call in a form that no retry finds: under another key, and without records of its cases.
    pub(super) fn detached(&self, work: &CheckedRequests) -> Result<Self> {
        let call = records::Call { key: random()?, is_idempotent: false, ..self.origin.call };
        let storage = if work.has_cases() { Persistence::Unstored } else { self.origin.storage };
        let origin = CallOrigin { call, storage };
        Ok(Self { origin, history: CallHistory::default(), ..self.clone() })
    }
}
