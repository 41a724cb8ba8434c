//! Makes the error for an injected [`Fault`]. Only its cause is made up: status, code, headers and advice come
//! from the functions that report the real failure.

use palisade_api::jobs::{FailureReason, JobStatus};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::units::Amount;
use palisade_sdk::Quote;

use super::call::{Call, CheckedRequests};
use super::meter::{check_daily_limit, check_request_limit};
use crate::calls::faults::Fault;
use crate::calls::finished::FinishedRequest;
use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::receipt::Receipt;

const CAUSE: &str = "a test has injected this failure";

impl Call<'_> {
    /// Fails a call with a fault, and pays for it if the real failure would come after the payment. Faults of the
    /// connection are left to the server, and return `Ok`.
    pub(super) async fn inject(&self, fault: Fault, work: &CheckedRequests) -> Result<()> {
        let payer = self.payer;
        let of_sdk = |code| payer.explain(Problem::new(code, CAUSE));
        let paid =
            |code, finished: FinishedRequest| of_sdk(code).of_job(finished.proof.statement().job);
        match fault {
            Fault::NoFunds => Err(of_sdk(ErrorCode::TxInsufficientBalance)),
            Fault::DailyLimit => {
                let price = self.quote(work, None).await?.price;
                check_daily_limit(price, Amount::ZERO, payer.limits.daily)
            }
            Fault::RequestLimit => {
                check_request_limit(self.quote(work, None).await?.price, Amount::ZERO)
            }
            Fault::PriceLimit => self.quote(work, Some(Amount::ZERO)).await.map(drop),
            Fault::Busy => Err(HttpRefusal::busy(CAUSE)),
            Fault::QueueFull => Err(of_sdk(ErrorCode::JobQueueFull)),
            Fault::Unavailable => Err(of_sdk(ErrorCode::ApiUnreachable)),
            Fault::Expired => {
                // After a real expiry a retry pays for a new job, so it must not find this one.
                let finished = self.detached(work)?.run_for_fault(work).await?;
                Err(as_failed(finished, FailureReason::Expired))
            }
            Fault::JobFailed => {
                Err(as_failed(self.run_for_fault(work).await?, FailureReason::RunAborted))
            }
            Fault::FalseProof => Err(paid(ErrorCode::ProofFalse, self.run_for_fault(work).await?)),
            Fault::InDoubt => Err(paid(ErrorCode::JobInDoubt, self.run_for_fault(work).await?)),
            Fault::Timeout | Fault::AnswerLost => Ok(()),
        }
    }

    /// The terms of the call's first job.
    async fn quote(&self, work: &CheckedRequests, max_price: Option<Amount>) -> Result<Quote> {
        let mut order = self.orders_of_all(work).await?.swap_remove(0);
        order.terms.max_price = max_price.or(order.terms.max_price);
        let payer = self.payer.clone();
        blocking::on_nodes(move || order.quote(&payer)).await?
    }
}

/// Reports a job as failed. The proof file in its receipt still shows how it has really ended.
fn as_failed(finished: FinishedRequest, reason: FailureReason) -> HttpRefusal {
    let job = finished.proof.statement().job;
    let receipt = Receipt {
        status: JobStatus::Failed,
        reason: Some(reason),
        has_responses: false,
        ..finished.receipt()
    };
    let refusal = HttpRefusal::of_outcome(job, reason.name(), Amount(receipt.cost));
    HttpRefusal { receipt: Some(Box::new(receipt)), ..refusal }
}
