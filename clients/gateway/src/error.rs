//! [`Refusal`]: why a request gets no answer, and whether a client should repeat it.

use std::fmt::Display;

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::digest::JobId;
use palisade_protocol::units::Amount;

/// The advice for a job that did not get through the queue.
pub(crate) const OUTBID: &str = "; try again, or start the gateway with a higher --priority-fee";

/// A response with an error.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) status: u16,
    /// A stable name, such as `spending_limit`.
    pub(crate) code: String,
    pub(crate) message: String,
    /// The field of the request that is at fault.
    pub(crate) param: Option<String>,
    /// The job that was paid for, or may have been.
    pub(crate) job: Option<JobId>,
}

pub(crate) type Result<T, E = Refusal> = std::result::Result<T, E>;

impl Refusal {
    pub(crate) fn new(status: u16, code: &str, message: impl Display) -> Self {
        Self { status, code: code.to_owned(), message: message.to_string(), param: None, job: None }
    }

    pub(crate) fn invalid(param: &str, why: impl Display) -> Self {
        Self::of_field("invalid_value", param, why)
    }

    pub(crate) fn unsupported(param: &str, why: impl Display) -> Self {
        Self::of_field("unsupported_parameter", param, why)
    }

    pub(crate) fn too_long(param: &str, why: impl Display) -> Self {
        Self::of_field("context_length_exceeded", param, why)
    }

    fn of_field(code: &str, param: &str, why: impl Display) -> Self {
        Self { param: Some(param.to_owned()), ..Self::new(400, code, format!("{param}: {why}")) }
    }

    /// For a job that is proven to have ended without outputs. It is temporary only if the job's price
    /// was refunded, because a retry then pays for a new job.
    pub(crate) fn of_outcome(job: JobId, outcome: &str, cost: Amount) -> Self {
        let (status, code, advice) = match outcome {
            "displaced" => (429, "job_displaced", OUTBID),
            "expired" => (503, "job_not_run", OUTBID),
            "not_attested" | "upgrade" => (503, "job_not_run", "; try again"),
            "input_missing" => (422, "job_input_missing", "; the node did not deliver the input"),
            "run_aborted" => {
                (422, "job_run_aborted", "; the validators' sandboxes stopped the run")
            }
            _ => (422, "job_failed", ""),
        };
        let cost = format_pal(cost.0);
        let text = format!(
            "the job has ended as {outcome}, for {cost}{advice}: palisade job explain {job}"
        );
        Self { job: Some(job), ..Self::new(status, code, text) }
    }

    /// Whether the same request may succeed later. It then joins a job that is still open.
    pub(crate) fn is_temporary(&self) -> bool {
        self.status == 429 || self.status >= 500
    }

    /// Whether another node may answer differently, and has not been waited for yet.
    pub(crate) fn is_word_of_one_node(&self) -> bool {
        let waits = [
            ErrorCode::ApiUnreachable,
            ErrorCode::JobInDoubt,
            ErrorCode::TxInDoubt,
            ErrorCode::ModelNotReady,
        ];
        let is_of_node =
            matches!(self.status, 429 | 502 | 503) || self.code == ErrorCode::AuthRole.as_str();
        is_of_node && waits.iter().all(|code| code.as_str() != self.code)
    }
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        let status = match problem.code {
            ErrorCode::InputRefused | ErrorCode::OutputRefused | ErrorCode::ModelRefused => 400,
            ErrorCode::TxInsufficientBalance
            | ErrorCode::AuthRole
            | ErrorCode::ModelRentTooHigh => 402,
            ErrorCode::JobQueueFull => 429,
            ErrorCode::JobNotPaid => 422,
            ErrorCode::Internal | ErrorCode::StorageFailed | ErrorCode::StorageDenied => 500,
            // The SDK's own requests are well-formed, so the node or its answer is at fault.
            ErrorCode::ApiBadRequest => {
                return Self::new(502, problem.code.as_str(), problem.detail);
            }
            _ if problem.exit_code == Exit::CheckFailed.code() => 502,
            _ => 503,
        };
        Self::new(status, problem.code.as_str(), &problem)
    }
}

#[cfg(test)]
mod tests {
    use palisade_api::jobs::JobState;
    use palisade_protocol::events::FailCode;
    use palisade_protocol::job::Outcome;

    use super::*;

    #[test]
    fn only_a_refunded_job_invites_a_retry() {
        for (outcome, status, code) in [
            (JobState::Displaced.name(), 429, "job_displaced"),
            (JobState::Expired.name(), 503, "job_not_run"),
            (FailCode::NotAttested.name(), 503, "job_not_run"),
            (FailCode::Upgrade.name(), 503, "job_not_run"),
            (FailCode::InputMissing.name(), 422, "job_input_missing"),
            (FailCode::RunAborted.name(), 422, "job_run_aborted"),
            (Outcome::FuelExhausted.name(), 422, "job_failed"),
            ("a later outcome", 422, "job_failed"),
        ] {
            let refusal = Refusal::of_outcome(JobId::ZERO, outcome, Amount(1));
            assert_eq!((refusal.status, refusal.code.as_str()), (status, code), "{outcome}");
        }
    }
}
