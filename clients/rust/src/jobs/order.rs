//! [`OpenOrder`]: the one path on which jobs are paid for, awaited and closed.
//!
//! ```text
//! prepare -> lock, sign, commit, send -> wait for the statement -> download -> close in the journal
//!    ^                                            |                                    |
//!    +---- proof that it can never be included ---+---- some requests did not fit -----+
//! ```

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::digest::JobId;

use super::attempts::{OrderState, is_underpriced};
use super::pending::{JobEnd, NotRun, PendingJob};
use super::{JobOrder, Quote, in_doubt};
use crate::client::Client;
use crate::error::Result;
use crate::journal::JobEnding;
use crate::models::JobInput;
use crate::outcome::{OrderResult, PriorCosts, ProvenJob};
use crate::payments::{Inclusion, Payment, TxOutcome, expired, is_not_admitted, require_applied};
use crate::signed_tx::SignedTx;
use crate::wallet::Wallet;

/// How often an order is signed again after its transaction has expired. Once covers a process that was
/// paused. If it happens again, nodes do not pass the transaction on, and the caller should know.
const RENEWALS_MAX: u32 = 1;

/// A job that is committed to the journal and was sent. It may not be in a block yet.
#[derive(Clone, Debug)]
pub struct SubmittedJob {
    /// Computed by this client.
    pub id: JobId,
    pub tx: SignedTx,
    /// The input with this job's secret. With it and the model, anybody can run the job again.
    pub input: Arc<JobInput>,
    /// The terms that the client has chosen.
    pub quote: Quote,
    /// The position of each of its requests in the order.
    pub positions: Vec<usize>,
    /// How long it has waited for its model to be uploaded, registered and fetched by validators.
    pub distribution: Duration,
    /// Whether a node has confirmed that it has the transaction. Otherwise waiting sends it again.
    pub is_accepted: bool,
    /// What its order has spent before it.
    pub prior_costs: PriorCosts,
}

/// An order whose current job has not been closed. If it is dropped, that job still runs and is paid for,
/// and [`Client::recover_job`] can close it.
#[derive(Debug)]
pub struct OpenOrder<'a> {
    state: OrderState<'a>,
    current: CurrentJob<'a>,
    renewals: u32,
}

#[derive(Debug)]
struct CurrentJob<'a> {
    job: SubmittedJob,
    payment: Payment<'a>,
    pending: PendingJob<'a>,
    woken: Receiver<()>,
    is_closed: bool,
}

impl SubmittedJob {
    /// Converts an error that occurred while waiting for this job. If its exit code suggests that
    /// nothing has happened, it becomes `job.in_doubt`: a caller that tried again would pay for a
    /// second job.
    #[must_use]
    pub fn in_doubt(&self, problem: Problem) -> Problem {
        in_doubt(&self.id, problem)
    }
}

impl Client {
    /// Signs a job, commits it to the journal and sends it, without waiting for a block. If the job needs
    /// that, its model is first pushed as by [`Self::push_model`]. The nodes that are asked and the
    /// validators that are called can read the input.
    ///
    /// After a rejection, the same order can be submitted again. It gets the rejected transaction or its
    /// nonce, and so is paid for once even if the rejection was a lie.
    ///
    /// # Errors
    /// `job.no_validators`, `job.queue_full`, `listing.withdrawn`, those of the journal, or as [`Self::check_access`],
    /// [`Self::quote`], [`Self::push_model`] and [`Self::wait_until_ready`].
    pub fn submit<'a>(&'a self, wallet: &'a Wallet, order: &JobOrder<'a>) -> Result<OpenOrder<'a>> {
        let mut state = OrderState::new(self, wallet, *order)?;
        let current = state.submit()?;
        Ok(OpenOrder { state, current, renewals: 0 })
    }

    /// [`Self::submit`] and [`OpenOrder::wait`]: returns a verified response for each request. A response
    /// can be an error: see [`OrderResult::require_answers`]. To run jobs in parallel, call this from
    /// several threads.
    ///
    /// # Errors
    /// Those of the two steps, and `job.failed` if no job has an output. After `tx.in_doubt`,
    /// `job.in_doubt` or `proof.false`, the job may be paid for: do not submit it again.
    pub fn run(&self, wallet: &Wallet, order: &JobOrder<'_>) -> Result<OrderResult> {
        let result = self.submit(wallet, order)?.wait()?;
        result.require_outputs().map(|()| result)
    }
}

impl OpenOrder<'_> {
    /// The current job. A wait replaces it if blocks prove that it can never be included.
    #[must_use]
    pub const fn job(&self) -> &SubmittedJob {
        &self.current.job
    }

    /// Waits until the order has ended, and closes each of its jobs in the journal. If limits that the
    /// client has chosen are too low for some requests, only those get further jobs, within the order's
    /// `max_price`. A job without an output is no error here.
    ///
    /// # Errors
    /// As [`Self::wait_for_end`] and [`Self::finish`], unless a job has an output by then.
    pub fn wait(mut self) -> Result<OrderResult> {
        loop {
            match self.wait_for_end(|_| {}).and_then(|end| self.finish(&end)) {
                Ok(Some(result)) => return Ok(result),
                Ok(None) => {}
                Err(problem) => return self.abandon(problem),
            }
        }
    }

    /// Waits until a block includes the current job.
    ///
    /// # Errors
    /// `tx.in_doubt` if it may still be included, `tx.expired` if it never will, or a rejection.
    pub fn wait_for_block(&mut self) -> Result<Inclusion> {
        loop {
            let not_run = match self.state.client.follow(&self.current.payment) {
                Ok(TxOutcome::Included(found)) => match require_applied(&found) {
                    Ok(inclusion) => {
                        self.current.pending.note_inclusion();
                        return Ok(inclusion);
                    }
                    Err(problem) => NotRun::Refused(problem),
                },
                Ok(TxOutcome::Replaced(other)) => NotRun::Replaced(other),
                Ok(TxOutcome::Expired) => NotRun::Expired,
                Err(problem) if is_not_admitted(&problem) => {
                    self.send_again()?;
                    continue;
                }
                Err(problem) => return Err(problem),
            };
            self.replace_job(not_run)?;
        }
    }

    /// Waits, without a time limit, for the statement of the current job, which [`Self::finish`] needs.
    /// Meanwhile `on_report` gets a node's descriptions of the job, which are not verified. An output of up to
    /// 256 KiB is usually downloaded during this wait.
    ///
    /// # Errors
    /// As [`Self::wait_for_block`], and then `job.in_doubt` or `proof.false`.
    pub fn wait_for_end(&mut self, mut on_report: impl FnMut(&Job)) -> Result<ProvenJob> {
        loop {
            let CurrentJob { pending, woken, .. } = &mut self.current;
            match pending.wait(self.state.client, woken, &mut on_report) {
                Ok(JobEnd::Proven(proven)) => return Ok(proven.after(self.state.prior_costs)),
                Ok(JobEnd::NotRun(not_run)) => self.replace_job(not_run)?,
                Err(_) if pending.take_refusal() => self.send_again()?,
                Err(problem) => return Err(pending.explain(problem)),
            }
        }
    }

    /// Downloads the responses of the current job, and closes it in the journal. Returns the result of
    /// the order, or `None` if a further job was submitted for the requests that did not fit.
    ///
    /// # Errors
    /// `job.in_doubt` or `proof.false` if the responses cannot be had or stored, and the job is still open.
    /// As [`Client::submit`] for a further job. `usage` if `end` is not that of the current, open job.
    pub fn finish(&mut self, end: &ProvenJob) -> Result<Option<OrderResult>> {
        // Closing a job twice, or the wrong one, would count its cost again and could pay for a further
        // job.
        if end.job() != self.job().id || self.current.is_closed {
            refuse!(ErrorCode::Usage, "job {} is not the open job of this order", end.job());
        }
        let early_output = self.current.pending.early_output.take();
        self.state.collect(end, Arc::clone(&self.current.job.input), early_output)?;
        self.current.is_closed = true;
        let result = self.state.result_or_next_batch()?;
        if result.is_none() {
            self.current = self.state.submit()?;
        }
        Ok(result)
    }

    /// Ends the order after an error of one of its steps. The responses of earlier jobs are paid for, so
    /// they are returned, and [`OrderResult::require_answers`] reports the error.
    ///
    /// # Errors
    /// `problem`, if no job has an output.
    pub fn abandon(self, problem: Problem) -> Result<OrderResult> {
        self.state.abandon(problem)
    }

    fn send_again(&mut self) -> Result<()> {
        self.state.send_again(&self.current.payment)?;
        // This may have pushed the model.
        self.current.job.prior_costs = self.state.prior_costs;
        Ok(())
    }

    /// Closes a job that will never run, and signs its requests again unless that would end the same way.
    fn replace_job(&mut self, not_run: NotRun) -> Result<()> {
        let SubmittedJob { id, tx, .. } = &self.current.job;
        let replaced_by = match not_run {
            NotRun::Replaced(other) => Some(other),
            NotRun::Expired | NotRun::Refused(_) => None,
        };
        // Closed first, so that the job does not stay open if no other can be signed in its place.
        self.state.client.journal.close_job(id, JobEnding::Void { replaced_by })?;
        self.current.is_closed = true;
        match not_run {
            // Another payment of the account has taken the nonce. Nothing was paid for this job, and a new
            // nonce may succeed.
            NotRun::Replaced(_) => {}
            NotRun::Expired if self.renewals < RENEWALS_MAX => self.renewals += 1,
            NotRun::Expired => return Err(expired(tx)),
            NotRun::Refused(problem) => return Err(self.state.explain_refusal(problem)),
        }
        self.current = self.state.submit()?;
        Ok(())
    }
}

impl<'a> OrderState<'a> {
    /// Pays for the current batch. If nodes reject the job's price, it is replaced once by a job at the
    /// current price, within the order's limit. That has the nonce of the rejected job, so at most one of
    /// them is paid for.
    fn submit(&mut self) -> Result<CurrentJob<'a>> {
        match self.sign_and_send() {
            // The rejection has cleared the cached prices and parameters.
            Err(problem) if is_underpriced(&problem) => self.sign_and_send(),
            sent => sent,
        }
    }

    fn sign_and_send(&mut self) -> Result<CurrentJob<'a>> {
        let client = self.client;
        let prepared = self.prepare()?;
        let (wake, woken) = channel();
        let mut signed = None;
        let mut is_nonce_taken = false;
        let sent = client.send(self.wallet, |slot| {
            let (id, payment) = prepared.sign(client, slot);
            // Only a rejected transaction that is repeated can have a lower nonce than the free one.
            is_nonce_taken = payment.tx.nonce < slot.nonce;
            // This subscribes before the job is sent, so that its notice cannot be missed.
            let pending = PendingJob::new(client, id, Some(payment.clone()), &wake);
            signed = Some((pending, payment.clone()));
            Ok(payment)
        });
        let Some((mut pending, payment)) = signed else {
            let unsigned =
                || Problem::new(ErrorCode::Internal, "a job was sent without being signed");
            return Err(self.explain_refusal(sent.err().unwrap_or_else(unsigned)));
        };
        self.first_job.get_or_insert(pending.id);
        let is_accepted = match sent {
            Ok(sent) => sent.is_accepted,
            Err(problem) if is_not_admitted(&problem) => {
                self.send_again(&payment).map(|()| false)?
            }
            Err(problem) if is_underpriced(&problem) && is_nonce_taken => {
                client.expect_replacement(&payment);
                false
            }
            Err(problem) => return Err(self.explain_refusal(problem)),
        };
        // No node is known to have the job, so no notice may ever come. The check sends it again.
        if !is_accepted {
            pending.check_at_once();
        }
        let job = SubmittedJob {
            id: pending.id,
            tx: payment.tx.clone(),
            input: prepared.input_of(&payment),
            quote: prepared.quote,
            positions: self.batch.positions.clone(),
            distribution: std::mem::take(&mut self.distribution),
            is_accepted,
            prior_costs: self.prior_costs,
        };
        Ok(CurrentJob { job, payment, pending, woken, is_closed: false })
    }

    fn send_again(&mut self, payment: &Payment<'_>) -> Result<()> {
        self.readmit(payment).map_err(|problem| self.explain_refusal(problem))
    }
}
