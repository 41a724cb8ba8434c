//! [`HttpRefusal`]: why a request gets no answer, and whether a client should retry it.

use std::fmt::Display;

use palisade_api::amount::format_pal;
use palisade_api::jobs::{FailureReason, JobStatus};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::digest::JobId;
use palisade_protocol::units::Amount;
use palisade_records::RecordId;
use palisade_sdk::ProvenJob;

use crate::shared::receipt::Receipt;

/// The advice for a job that did not get through the queue.
pub(crate) const OUTBID: &str = "; try again, or start the gateway with a higher --priority-fee";

/// A fee helps only against a queue, and a proof does not tell that from validators that went missing.
const NOT_STARTED: &str = "; try again, and if validators are missing, the error will name them; if they are only busy, \
    start the gateway with a higher --priority-fee";

/// Stock clients get no hint, and that of the SDK is for the command line.
const NO_NODE: &str = "; try again, and if it lasts, have the gateway's owner check its nodes: palisade --api URL status";

/// A message may quote the request, and is outside the memory budget.
pub(crate) const MESSAGE_CHARS_MAX: usize = 4096;

/// The cause of a [`HttpRefusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalCode {
    InvalidBody,
    InvalidJson,
    InvalidValue,
    UnsupportedParameter,
    ContextLengthExceeded,
    InvalidApiKey,
    DailyLimit,
    RequestLimit,
    PrivateOnly,
    LocalOnly,
    WrongRole,
    /// A browser has sent a form of another site.
    CrossSite,
    UnknownUrl,
    ModelNotFound,
    ProofNotFound,
    MethodNotAllowed,
    Timeout,
    IdempotencyKeyReused,
    AnswerNotStored,
    /// The records of the call that this one repeats were erased.
    Erased,
    RequestTooLarge,
    /// A job has run, and its response to this request is not an answer.
    RequestFailed,
    /// A job has failed without responses. The reason is the name that clients see.
    JobFailed {
        reason: Option<FailureReason>,
        status: u16,
    },
    RateLimitExceeded,
    Internal,
    NotReady,
    /// The response is too large to be sent with its length.
    Http11Required,
    /// The database has not said for some time which tokens are valid.
    TokensUnavailable,
    /// An error of the SDK or of a node, which keeps its own code.
    Sdk {
        code: ErrorCode,
        status: u16,
    },
}

impl RefusalCode {
    /// The stable name that clients see.
    pub(crate) fn name(&self) -> &str {
        self.status_and_name().1
    }

    fn status_and_name(&self) -> (u16, &str) {
        match self {
            Self::InvalidBody => (400, "invalid_body"),
            Self::InvalidJson => (400, "invalid_json"),
            Self::InvalidValue => (400, "invalid_value"),
            Self::UnsupportedParameter => (400, "unsupported_parameter"),
            Self::ContextLengthExceeded => (400, "context_length_exceeded"),
            Self::InvalidApiKey => (401, "invalid_api_key"),
            Self::DailyLimit => (402, "daily_limit"),
            Self::RequestLimit => (402, "request_limit"),
            Self::PrivateOnly => (403, "private_only"),
            Self::LocalOnly => (403, "local_only"),
            Self::WrongRole => (403, "wrong_role"),
            Self::CrossSite => (403, "cross_site"),
            Self::UnknownUrl => (404, "unknown_url"),
            Self::ModelNotFound => (404, "model_not_found"),
            Self::ProofNotFound => (404, "proof_not_found"),
            Self::MethodNotAllowed => (405, "method_not_allowed"),
            Self::Timeout => (408, "timeout"),
            Self::IdempotencyKeyReused => (400, "idempotency_key_reused"),
            Self::AnswerNotStored => (410, "answer_not_stored"),
            Self::Erased => (410, "erased"),
            Self::RequestTooLarge => (413, "request_too_large"),
            Self::RequestFailed => (422, "request_failed"),
            Self::JobFailed { reason, status } => {
                (*status, reason.map_or("job_failed", FailureReason::name))
            }
            Self::RateLimitExceeded => (429, "rate_limit_exceeded"),
            Self::Internal => (500, "internal"),
            Self::NotReady => (503, "not_ready"),
            Self::Http11Required => (505, "http_1_1_required"),
            Self::TokensUnavailable => (503, ErrorCode::RecordsUnavailable.as_str()),
            Self::Sdk { code, status } => (*status, code.as_str()),
        }
    }
}

/// A response with an error.
#[derive(Clone, Debug)]
pub(crate) struct HttpRefusal {
    pub(crate) code: RefusalCode,
    pub(crate) message: String,
    /// The field of the request that is at fault.
    pub(crate) param: Option<String>,
    /// The request that was paid for, or may have been.
    pub(crate) id: Option<RecordId>,
    /// The SDK's advice, which only Palisade's own clients get.
    pub(crate) hint: Option<String>,
    /// The receipt, if the job is proven to have ended without an answer.
    pub(crate) receipt: Option<Box<Receipt>>,
}

pub(crate) type Result<T, E = HttpRefusal> = std::result::Result<T, E>;

impl HttpRefusal {
    pub(crate) fn new(code: RefusalCode, message: impl Display) -> Self {
        Self {
            code,
            message: format!("{:.MESSAGE_CHARS_MAX$}", message.to_string()),
            param: None,
            id: None,
            hint: None,
            receipt: None,
        }
    }

    pub(crate) fn invalid(param: &str, why: impl Display) -> Self {
        Self::new(RefusalCode::InvalidValue, format!("{param}: {why}")).of_param(param)
    }

    pub(crate) fn unsupported(param: &str, why: impl Display) -> Self {
        Self::new(RefusalCode::UnsupportedParameter, format!("{param}: {why}")).of_param(param)
    }

    pub(crate) fn too_long(param: &str, why: impl Display) -> Self {
        Self::new(RefusalCode::ContextLengthExceeded, format!("{param}: {why}")).of_param(param)
    }

    pub(crate) fn too_large(bytes_max: usize) -> Self {
        Self::new(
            RefusalCode::RequestTooLarge,
            format!("at most {bytes_max} bytes are allowed here"),
        )
    }

    pub(crate) fn busy(why: impl Display) -> Self {
        Self::new(
            RefusalCode::RateLimitExceeded,
            format!("{why}; try again, or send fewer at once"),
        )
    }

    pub(crate) fn panicked() -> Self {
        Self::new(RefusalCode::Internal, "the gateway's log has the cause")
    }

    /// For a proven response that validators of this release do not give to such a request.
    pub(crate) fn unexpected(id: RecordId) -> Self {
        let text = "the response is not of a kind that this gateway knows; upgrade the gateway";
        Self { id: Some(id), ..Self::new(RefusalCode::RequestFailed, text) }
    }

    pub(crate) fn of_param(self, param: &str) -> Self {
        Self { param: Some(format!("{param:.MESSAGE_CHARS_MAX$}")), ..self }
    }

    pub(crate) fn of_job(self, job: JobId) -> Self {
        Self { id: Some(job.into()), ..self }
    }

    pub(crate) fn with_receipt(self, job: &ProvenJob, receipt: Receipt) -> Self {
        let hint = job.require_outputs().err().map(|problem| problem.hint);
        let cause = if job.ended_in_disagreement() { "the validators disagreed, so " } else { "" };
        let message = format!("{cause}{}", self.message);
        Self { message, hint, receipt: Some(Box::new(receipt)), ..self }
    }

    pub(crate) fn status(&self) -> u16 {
        self.code.status_and_name().0
    }

    /// For a job that is proven to have ended without outputs. It is temporary only if the job's price
    /// was refunded, because a retry then pays for a new job.
    pub(crate) fn of_outcome(job: JobId, outcome: &str, cost: Amount) -> Self {
        let (_, reason) = JobStatus::of_outcome(outcome);
        let (status, advice) = match reason {
            Some(FailureReason::Displaced) => (429, OUTBID),
            Some(FailureReason::Expired) => (503, NOT_STARTED),
            Some(FailureReason::NotAttested | FailureReason::Upgrade) => (503, "; try again"),
            _ => (422, ""),
        };
        let end = JobStatus::describe(outcome);
        let cost = format_pal(cost.0);
        let text = format!("the job {end}; {cost} was charged{advice}: palisade job show {job}");
        Self::new(RefusalCode::JobFailed { reason, status }, text).of_job(job)
    }

    /// Whether the same request may succeed later. It then joins a job that is still open.
    pub(crate) fn is_temporary(&self) -> bool {
        self.status() == 429 || self.status() >= 500
    }

    /// Whether the job was charged although it failed, and a retry would fail in the same way.
    pub(crate) fn is_paid_failure(&self) -> bool {
        self.status() == 422 || (self.status() == 400 && self.receipt.is_some())
    }

    /// Whether another node may answer differently, and has not been waited for yet.
    pub(crate) fn should_try_next_node(&self) -> bool {
        let waits = [
            ErrorCode::ApiUnreachable,
            ErrorCode::JobInDoubt,
            ErrorCode::JobNoValidators,
            ErrorCode::TxInDoubt,
            ErrorCode::ModelNotReady,
        ];
        match self.code {
            RefusalCode::Sdk {
                code:
                    ErrorCode::AuthRole
                    | ErrorCode::MemberRequired
                    | ErrorCode::ListingSuspended
                    | ErrorCode::ListingWithdrawn
                    | ErrorCode::ModelNeedsUpgrade
                    | ErrorCode::ModelNotRegistered
                    | ErrorCode::ModelNoDeposit,
                ..
            } => true,
            RefusalCode::Sdk { code, status: 429 | 502 | 503 } => !waits.contains(&code),
            _ => false,
        }
    }
}

impl From<Problem> for HttpRefusal {
    fn from(problem: Problem) -> Self {
        let status = match problem.code {
            ErrorCode::InputRefused | ErrorCode::OutputRefused | ErrorCode::ModelRefused => 400,
            ErrorCode::Usage | ErrorCode::FileUnreadable => 400,
            ErrorCode::TxInsufficientBalance
            | ErrorCode::JobPriceLimit
            | ErrorCode::AuthRole
            | ErrorCode::ModelPriceTooHigh => 402,
            ErrorCode::MemberRequired
            | ErrorCode::ModelNoDeposit
            | ErrorCode::ModelNeedsUpgrade
            | ErrorCode::MemberNotAccount => 403,
            // The SDK has pushed the model if it could, so a retry would not help.
            ErrorCode::ListingSuspended
            | ErrorCode::ListingWithdrawn
            | ErrorCode::ModelNotRegistered => 404,
            ErrorCode::RecordsDailyLimit => {
                let refusal = Self::new(RefusalCode::DailyLimit, &problem);
                return Self { hint: Some(problem.hint), ..refusal };
            }
            // Only the gateway's owner can choose a period, so a retry would not help.
            ErrorCode::RecordsRetention => 409,
            ErrorCode::RecordsDamaged => 500,
            ErrorCode::JobQueueFull => 429,
            ErrorCode::JobFailed => 422,
            ErrorCode::Internal | ErrorCode::StorageFailed | ErrorCode::StorageDenied => 500,
            // The SDK's own requests are well-formed, so the node or its answer is at fault.
            ErrorCode::ApiBadRequest => {
                return Self::new(
                    RefusalCode::Sdk { code: problem.code, status: 502 },
                    problem.detail,
                );
            }
            _ if problem.exit_code == Exit::CheckFailed.code() => 502,
            _ => 503,
        };
        let advice = if problem.code == ErrorCode::ApiUnreachable { NO_NODE } else { "" };
        let code = RefusalCode::Sdk { code: problem.code, status };
        let refusal = Self::new(code, format_args!("{problem}{advice}"));
        Self { hint: Some(problem.hint), ..refusal }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_is_told_what_to_do_about_a_frozen_node() {
        use palisade_sdk::{Timeouts, Transport, TransportOptions};

        let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", frozen.local_addr().unwrap());
        let timeouts = Timeouts::within(std::time::Duration::from_millis(10));
        let options = TransportOptions { timeouts, ..TransportOptions::default() };
        let problem = Transport::new(&[&url], options).unwrap().status().unwrap_err();
        let refusal = HttpRefusal::from(problem);
        assert_eq!(refusal.code.name(), "api.unreachable");
        let message = refusal.message;
        assert!(message.contains(&format!("{url} did not answer in time")), "{message}");
        assert!(message.ends_with(NO_NODE), "{message}");
    }

    #[test]
    fn only_a_refunded_job_invites_a_retry() {
        for (outcome, status, code) in [
            ("displaced", 429, "displaced"),
            ("expired", 503, "expired"),
            ("not_attested", 503, "not_attested"),
            ("upgrade", 503, "upgrade"),
            ("input_missing", 422, "input_missing"),
            ("run_aborted", 422, "run_aborted"),
            ("fuel_exhausted", 422, "fuel_exhausted"),
            ("a later outcome", 422, "job_failed"),
        ] {
            let refusal = HttpRefusal::of_outcome(JobId::ZERO, outcome, Amount(1));
            assert_eq!((refusal.status(), refusal.code.name()), (status, code), "{outcome}");
        }
    }
}
