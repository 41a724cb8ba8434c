//! Retries within one order. A job that nodes did not accept is sent again, and requests that
//! exceeded their limits are resubmitted with higher ones. All attempts together stay within the
//! order's price limit.

use std::sync::Arc;
use std::time::Duration;

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::JobId;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::Amount;
use palisade_requests::{RequestError, Response};

use super::batch::{Batch, Needs};
use super::fuel::limit_max;
use super::{JobOrder, Quote, in_doubt};
use crate::client::Client;
use crate::error::Result;
use crate::journal::JobEnding;
use crate::members::check_listing;
use crate::models::JobInput;
use crate::outcome::{OrderResult, PriorCosts, ProvenJob, VerifiedAnswer};
use crate::payments::{Payment, is_not_admitted};
use crate::registry::{PushPurpose, PushRequest};
use crate::transport::POLL_INTERVAL;
use crate::wallet::Wallet;

impl PriorCosts {
    /// What is left of the order's limit. The model's fee is not proven, so its maximum counts.
    pub(super) fn budget(&self, order: &JobOrder<'_>) -> Option<Amount> {
        let spent_max = self.cost.saturating_add(self.model_fee_max());
        order.max_price.map(|limit| limit.saturating_sub(spent_max))
    }

    /// The terms on which the model may be pushed for a job with this price.
    pub(super) fn push_for(&self, order: &JobOrder<'_>, price: Amount) -> PushPurpose {
        let fee_max = self.budget(order).map(|budget| budget.saturating_sub(price));
        PushPurpose::Job { price, fee_max, on_shortage: order.on_shortage() }
    }
}

/// What the jobs of an order have achieved so far.
#[derive(Debug, Default)]
struct Responses {
    result: Option<OrderResult>,
    needs: Needs,
}

/// What an order keeps from one of its jobs to the next.
#[derive(Debug)]
pub(super) struct OrderState<'a> {
    pub(super) client: &'a Client,
    pub(super) wallet: &'a Wallet,
    pub(super) order: JobOrder<'a>,
    /// The first job that was signed for it.
    pub(super) first_job: Option<JobId>,
    /// The requests of the current job.
    pub(super) batch: Arc<Batch<'a>>,
    pub(super) prior_costs: PriorCosts,
    responses: Responses,
    /// The time spent on making the model ready since the last job was signed.
    pub(super) distribution: Duration,
}

impl<'a> OrderState<'a> {
    pub(super) fn new(client: &'a Client, wallet: &'a Wallet, order: JobOrder<'a>) -> Result<Self> {
        Ok(Self {
            client,
            wallet,
            order,
            first_job: None,
            batch: Arc::new(Batch::first(&order)?),
            prior_costs: PriorCosts::default(),
            responses: Responses::default(),
            distribution: Duration::ZERO,
        })
    }

    pub(super) fn quote(&self) -> Result<Quote> {
        self.client.quote_next(
            Some(self.wallet.address()),
            &self.order,
            &self.batch,
            &self.prior_costs,
        )
    }

    pub(super) fn make_ready(&mut self, job_price: Amount) -> Result<()> {
        // A node could otherwise make one order push its model again and again.
        if self.prior_costs.push.is_some() {
            return Ok(());
        }
        let purpose = self.prior_costs.push_for(&self.order, job_price);
        let request = PushRequest { wallet: self.wallet, model: self.order.model, purpose };
        let started = palisade_clock::now();
        if let Some((cost, tx)) = self.client.make_ready(request)? {
            self.prior_costs.push = Some(cost);
            self.prior_costs.push_tx_fee = tx.fee;
        }
        self.distribution += started.elapsed();
        Ok(())
    }

    /// Sends a signed job again, and makes its model ready if nodes say that it is not.
    ///
    /// A node that has refused the job could still have it included, so it is never signed anew here.
    /// If the registration takes its nonce, the wait for the job finds the proof of that.
    pub(super) fn readmit(&mut self, payment: &Payment<'_>) -> Result<()> {
        let client = self.client;
        let job_price = match payment.tx.body() {
            Some(TxBody::SubmitJob(job)) => job.spec.max_price,
            _ => Amount::ZERO,
        };
        let lacks_model = |it: &Problem| is_not_admitted(it) && it.code != ErrorCode::JobQueueFull;
        let mut deadline: Option<Deadline> = None;
        loop {
            match client.send_again(payment) {
                Err(problem)
                    if lacks_model(&problem) && !deadline.is_some_and(|it| it.passed()) => {}
                sent => return sent,
            }
            if deadline.is_some() {
                // This node calls the model ready and refuses the job all the same.
                client.transport.fail_over();
                std::thread::sleep(POLL_INTERVAL);
            }
            if self.prior_costs.push.is_none() {
                // Otherwise `make_ready` would rely on the cached answer, which the refusal has just
                // contradicted.
                client.forget_readiness(self.order.model.root());
                self.make_ready(job_price)?;
            }
            deadline.get_or_insert(Deadline::after(client.transport.timeouts().retry));
        }
    }

    /// Adds to the error of a refused job what was spent before, and the fee that a full queue asks for.
    pub(super) fn explain_refusal(&self, mut problem: Problem) -> Problem {
        self.client.forget_prices();
        if problem.code == ErrorCode::JobNoValidators {
            // Further orders then read the model's entry again, and are refused before they sign anything.
            self.client.forget_readiness(self.order.model.root());
        }
        if self.prior_costs.spent() > Amount::ZERO {
            let spent = format_pal(self.prior_costs.spent().0);
            problem.detail += &format!("; the model's fee and earlier attempts have cost {spent}");
        }
        if problem.code == ErrorCode::JobQueueFull
            && let Ok(quote) = self.quote()
        {
            // All queued jobs lack holders then, and this one would have displaced them if it did not.
            if quote.suggested_priority_fee == Amount::ZERO && quote.queued_jobs > 0 {
                return problem.hint(
                    "This job was not charged. No fee would start it, because too few validators are \
                     available: palisade chain validators",
                );
            }
            let fee = format_pal(quote.suggested_priority_fee.0);
            problem.detail += &format!("; the node suggests a priority fee of {fee}");
            return problem.hint(
                "This job was not charged. Try again later, or outbid the queue: \
                 palisade run --priority-fee auto",
            );
        }
        problem
    }

    /// Downloads the responses of the current job, closes it in the journal, counts its cost, and learns
    /// from it. `early_output` replaces the download if the statement proves it.
    pub(super) fn collect(
        &mut self,
        job: &ProvenJob,
        input: Arc<JobInput>,
        early_output: Option<Vec<u8>>,
    ) -> Result<()> {
        let job = job.with_model(&self.order.model.manifest)?.after(self.prior_costs);
        check_listing(self.order.model, job.statement())?;
        let download = || {
            let early = early_output.and_then(|blob| job.with_output(blob).ok());
            early.map_or_else(|| self.client.result(&job, self.wallet), Ok)?.with_requests(input)
        };
        let output = job
            .has_outputs()
            .then(download)
            .transpose()
            .map_err(|problem| in_doubt(&job.job(), problem))?;
        // The job is closed before its responses are returned, so that no caller acts on an answer that is
        // not recorded.
        let ending = output.as_ref().map_or(JobEnding::Failed(&job), JobEnding::Answered);
        let closed = self.client.journal.close_job(&job.job(), ending);
        closed.map_err(|problem| not_stored(&job.job(), &problem))?;
        self.prior_costs.cost = self.prior_costs.cost.saturating_add(job.cost());
        let Responses { result, needs } = &mut self.responses;
        let limits = job.statement().limits;
        let result = result.get_or_insert_with(|| OrderResult::new(job.clone()));
        match output {
            Some(output) => {
                self.client.preparations.fuel.learn(&self.batch, &output);
                self.batch.note_responses(limits, &output.responses, needs);
                result.push(output, &self.batch.positions);
            }
            None if job.is_out_of_fuel() => self.batch.note_exhaustion(limits, needs),
            // Higher limits cure no other failure, so no further job is paid for.
            None => needs.clear(),
        }
        result.last = job;
        Ok(())
    }

    /// Follows [`Self::collect`]. Returns the result of the order, or `None` if another job is to follow.
    pub(super) fn result_or_next_batch(&mut self) -> Result<Option<OrderResult>> {
        let Some(mut result) = self.responses.result.clone() else {
            return Ok(None);
        };
        let text = match self.responses.needs.len() {
            _ if result.last.is_out_of_fuel() => format!(
                "job {} ran out of its {} fuel",
                result.last.job(),
                result.last.statement().limits.fuel
            ),
            count => format!(
                "after job {}, {count} of the requests need higher limits",
                result.last.job()
            ),
        };
        match self.plan_resubmission(&result) {
            Ok(Some(quote)) => {
                self.client
                    .transport
                    .progress(&format!("{text}: trying {} fuel", quote.fuel_limit));
                return Ok(None);
            }
            Ok(None) => result.obstacle = self.obstacle(&result),
            Err(problem) if !rules_out_a_job(&problem) => return Err(self.explain_refusal(problem)),
            Err(problem) => {
                let text = format!("no retry: {}", problem.detail);
                result.obstacle = Some(Problem::new(ErrorCode::RequestFailed, text));
            }
        }
        Ok(Some(result))
    }

    fn plan_resubmission(&mut self, result: &OrderResult) -> Result<Option<Quote>> {
        let order = &self.order;
        let needs = &self.responses.needs;
        // A fuel limit that the caller has set is never raised.
        if needs.is_empty() || order.fuel_limit.is_some() {
            return Ok(None);
        }
        let params = self.client.params()?;
        let batch = if result.results().is_empty() {
            // The requests stay together until a job has an output, so either all have a response or none.
            let can_grow = result.last.statement().limits.fuel < limit_max(&params);
            Batch::resubmission(order, needs, self.batch.positions.clone()).filter(|_| can_grow)
        } else {
            Batch::next(order, needs, &params)
        };
        let Some(batch) = batch else {
            return Ok(None);
        };
        self.batch = Arc::new(batch);
        self.quote().map(Some)
    }

    /// What a caller should know besides the error of a request.
    fn obstacle(&self, result: &OrderResult) -> Option<Problem> {
        if !result.results().is_empty()
            && let Err(problem) = result.last.require_outputs()
        {
            return Some(problem);
        }
        let mut responses = result.answers().map(VerifiedAnswer::response);
        let is_too_large = self.batch.card.is_none()
            && responses
                .any(|it| matches!(it, Response::Error(RequestError::ResponseTooLarge { .. })));
        let sizes = is_too_large.then(|| self.order.model.describe_output_sizes())??;
        let text = format!("the model declares at least these bytes: {sizes}");
        Some(Problem::new(ErrorCode::RequestFailed, text))
    }

    /// Ends the order after an error. The responses of earlier jobs are paid for, so they are not lost.
    pub(super) fn abandon(self, problem: Problem) -> Result<OrderResult> {
        let Some(mut result) = self.responses.result.filter(|it| !it.results().is_empty()) else {
            return Err(problem);
        };
        result.obstacle = Some(problem);
        Ok(result)
    }
}

impl Client {
    /// Prepares the wait for an underpriced job whose nonce another transaction has taken. Its order
    /// can be signed at the new price only once a block proves that, or it might be paid for twice.
    pub(super) fn expect_replacement(&self, payment: &Payment<'_>) {
        self.forget_prices();
        // If this fails, the order only sends the same transaction once more.
        drop(self.forget_rejection(&payment.tx));
    }
}

/// Whether a job was rejected for its price, which a proposal may have raised since it was cached.
pub(super) fn is_underpriced(problem: &Problem) -> bool {
    problem.code == ErrorCode::JobPriceTooLow
}

/// Whether a quote has failed because of the order's limit or its trial run. After any other error, such as
/// that of a node, a call that repeats the order may get further.
fn rules_out_a_job(problem: &Problem) -> bool {
    [ErrorCode::JobPriceLimit, ErrorCode::ModelPriceTooHigh].contains(&problem.code)
        || Exit::of(problem.exit_code) == Exit::JobFailed
}

/// The journal's own error would suggest that the order can be repeated.
fn not_stored(job: &JobId, cause: &Problem) -> Problem {
    let text = format!("job {job} has ended, but is not recorded: {}", cause.detail);
    Problem::new(ErrorCode::JobInDoubt, text)
        .hint(format!("Do not submit it again. Once the database works: palisade job watch {job}"))
}
