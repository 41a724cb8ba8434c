//! Makes the error for an injected [`Fault`]. Only its cause is made up: status, code, headers and advice come
//! from the functions that report the real failure.

use palisade_api::jobs::{FailureReason, JobStatus};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::units::Amount;
use palisade_sdk::JobOrder;

use super::run::Planned;
use super::{Attempt, Payer};
use crate::error::{Refusal, Result};
use crate::faults::Fault;
use crate::receipt::{Finished, Receipt};

const CAUSE: &str = "a test has injected this failure";

impl Payer {
    /// Fails a call with a fault. `planned` is its first job, which `run` pays for if the real failure would
    /// come after the payment. Faults of the connection are left to the server, and return `Ok`.
    pub(super) fn inject(
        &self,
        fault: Fault,
        attempt: &Attempt,
        planned: &Planned<'_>,
        run: impl Fn() -> Result<Finished>,
    ) -> Result<()> {
        let quote =
            |order: &JobOrder<'_>| self.client.quote(order).map_err(|error| self.explain(error));
        let of_sdk = |code| self.explain(Problem::new(code, CAUSE));
        let paid = |code| Err(of_sdk(code).of_job(run()?.proof.statement().job));
        match fault {
            Fault::NoFunds => Err(of_sdk(ErrorCode::TxInsufficientBalance)),
            Fault::DailyLimit => {
                self.spending.check_free(quote(&planned.order)?.price, Amount::ZERO)
            }
            Fault::RequestLimit => {
                self.spending.reserve(quote(&planned.order)?.price, Amount::ZERO).map(drop)
            }
            Fault::PriceLimit => {
                quote(&JobOrder { max_price: Some(Amount::ZERO), ..planned.order }).map(drop)
            }
            Fault::Busy => Err(Refusal::busy(CAUSE)),
            Fault::QueueFull => Err(of_sdk(ErrorCode::JobQueueFull)),
            Fault::Unavailable => Err(of_sdk(ErrorCode::ApiUnreachable)),
            Fault::Expired => {
                let refusal = as_failed(run()?, FailureReason::Expired);
                attempt.give_up(planned.job_key)?;
                Err(refusal)
            }
            Fault::JobFailed => Err(as_failed(run()?, FailureReason::RunAborted)),
            Fault::FalseProof => paid(ErrorCode::ProofFalse),
            Fault::InDoubt => paid(ErrorCode::JobInDoubt),
            Fault::Timeout | Fault::AnswerLost => Ok(()),
        }
    }
}

/// Reports a job as failed. The proof file in its receipt still shows how it has really ended.
fn as_failed(finished: Finished, reason: FailureReason) -> Refusal {
    let job = finished.proof.statement().job;
    let receipt = Receipt {
        status: JobStatus::Failed,
        reason: Some(reason),
        has_responses: false,
        ..finished.receipt()
    };
    let refusal = Refusal::of_outcome(job, reason.name(), Amount(receipt.cost));
    Refusal { receipt: Some(Box::new(receipt)), ..refusal }
}
