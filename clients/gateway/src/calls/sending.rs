//! [`Call::send`]: pays for a call whose caller collects the results later.

use palisade_protocol::digest::JobId;
use palisade_records::{CallEnd, Claim, JobState};
use palisade_requests::Request;
use palisade_sdk::SubmittedJob;
use tokio::sync::oneshot;

use super::call::{Call, CheckedRequests, REREADS_MAX};
use super::order::{OrderFailure, Remedy};
use super::{run_order, task_ended};
use crate::shared::error::Result;

/// The job that [`Call::send`] has paid for, or has found.
pub(crate) enum SentJob {
    New(Box<SubmittedJob>),
    /// An earlier attempt at the call has paid for it.
    Joined(JobId),
    /// Each request has a recorded answer, and this job has that of the first.
    Earlier(JobId),
}

impl Call<'_> {
    /// Pays for the first order, and returns once a node has its job. The order goes on, and a later attempt at
    /// the same call gets the results.
    pub(crate) async fn send(mut self, requests: Vec<Request>) -> Result<SentJob> {
        self.http.attempt().leave_open();
        let work = self.prepare(requests, |fault| !fault.concerns_result()).await?;
        let mut rereads = 0;
        loop {
            let failure = match Box::pin(self.send_first_order(&work)).await {
                Ok(sent) => return Ok(sent),
                Err(failure) => failure,
            };
            if failure.remedy == Remedy::None || rereads == REREADS_MAX {
                return Err(failure.refusal);
            }
            rereads += 1;
            self.reread().await?;
            Box::pin(self.wait_for_rejected_cases(&work)).await?;
        }
    }

    async fn send_first_order(&self, work: &CheckedRequests) -> Result<SentJob, OrderFailure> {
        // If the first requests had recorded answers, the first order begins with a later one.
        let may_run = |claim: &&Claim| {
            (claim.requests.start == 0 || work.has_cases()) && claim.state != JobState::Rejected
        };
        // An earlier attempt has paid for that order, so its job is reported instead of a second one.
        if let Some(claim) = self.history.claims.iter().rfind(may_run) {
            self.payer.recoveries.advance(self.payer, claim.job).await?;
            return Ok(SentJob::Joined(claim.job));
        }
        let rest = self.remainder(work, work.distinct_positions()).await?;
        if let Some(proof) = rest.earlier.values().next().filter(|_| rest.positions.is_empty()) {
            self.http.attempt().set_earlier_answers(work.requests.len());
            return Ok(SentJob::Earlier(proof.statement().job));
        }
        let mut orders = self.orders(work, self.share(work, &rest, Vec::new()), self.terms).await?;
        let is_only_order = orders.len() == 1;
        let mut order = orders.swap_remove(0);
        let (sender, submitted) = oneshot::channel();
        order.on_submitted = Some(sender);
        let payer = self.payer.clone();
        let origin = self.origin;
        // The order outlives this HTTP request. Its task holds the lock of the call, so that the attempt
        // which collects the result waits for it.
        let guard = self.http.attempt().guard.clone();
        let running = tokio::spawn(async move {
            let result = run_order(&payer, order).await.result;
            // The SDK has tried all that it could, so the next attempt must not raise any limit again.
            if result.is_ok() && is_only_order && origin.call.is_idempotent {
                payer.calls.end(&origin, CallEnd::Delivered(palisade_clock::steady_wall()));
            }
            drop(guard);
            result.err()
        });
        match submitted.await {
            Ok(job) => Ok(SentJob::New(Box::new(job))),
            // The sender was dropped, so the order has ended before a node had its job.
            Err(error) => match running.await.map_err(task_ended)? {
                Some(failure) => Err(failure),
                None => Err(task_ended(error).into()),
            },
        }
    }
}
