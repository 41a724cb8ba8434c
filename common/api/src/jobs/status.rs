//! The status of a job. Nodes, clients and metrics all derive it with [`JobStatus::of_outcome`].

use palisade_protocol::events::Event;
use palisade_protocol::statement::OUTCOME_OK;

use crate::printable;
use crate::wire::names;

names! {
    /// A job has `succeeded` if at least one of its requests was answered without an error. A `failed` job may still cost money.
    pub enum JobStatus {
        Queued = "queued",
        Running = "running",
        Succeeded = "succeeded",
        Failed = "failed",
    }
}

names! {
    /// Why a job has failed. `palisade explain REASON` says what to do.
    pub enum FailureReason {
        RequestsFailed = "requests_failed",
        LimitsTooLow = "limits_too_low",
        FuelExhausted = "fuel_exhausted",
        InputRefused = "input_refused",
        EngineRefused = "engine_refused",
        InputNotShown = "input_not_shown",
        InputMissing = "input_missing",
        RunAborted = "run_aborted",
        NotAttested = "not_attested",
        Upgrade = "upgrade",
        Cancelled = "cancelled",
        Expired = "expired",
        Displaced = "displaced",
    }
}

names! {
    /// `locked`: money of the job is still in escrow. `settled`: all of it was paid, burned or refunded.
    pub enum PaymentState {
        Locked = "locked",
        Settled = "settled",
    }
}

impl JobStatus {
    /// The status and the reason for the outcome in a job's statement or in the ledger's record of it. An
    /// outcome that a later release has added is a failure without a reason.
    #[must_use]
    pub fn of_outcome(outcome: &str) -> (Self, Option<FailureReason>) {
        match outcome {
            "queued" => (Self::Queued, None),
            "running" => (Self::Running, None),
            OUTCOME_OK => (Self::Succeeded, None),
            reason => (Self::Failed, FailureReason::from_name(reason)),
        }
    }

    /// The status and the reason with which this event finishes a job. Each job has one such event.
    #[must_use]
    pub fn of_event(event: &Event) -> Option<(Self, Option<FailureReason>)> {
        Some(Self::of_outcome(match event {
            Event::Final { answer, .. } => answer.outcome.name(),
            Event::Failed { code, .. } => code.name(),
            Event::Cancelled { .. } => FailureReason::Cancelled.name(),
            Event::Expired { .. } => FailureReason::Expired.name(),
            Event::Displaced { .. } => FailureReason::Displaced.name(),
            _ => return None,
        }))
    }

    /// An outcome for messages, such as `succeeded` or `failed: its client withdrew it (cancelled)`.
    #[must_use]
    pub fn describe(outcome: &str) -> String {
        match Self::of_outcome(outcome) {
            (status, Some(reason)) => format!("{status}: {} ({reason})", reason.meaning()),
            (status @ Self::Failed, None) => format!("{status}: {}", printable(outcome)),
            (status, None) => status.to_string(),
        }
    }

    /// The values of the labels `status` and `reason` in metrics of finished jobs and requests.
    #[must_use]
    pub fn labels(failure: Option<&'static str>) -> [&'static str; 2] {
        failure.map_or([Self::Succeeded.name(), ""], |reason| [Self::Failed.name(), reason])
    }

    /// Whether the status will not change again. It can be proven a block later.
    #[must_use]
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }
}

impl FailureReason {
    /// Completes the sentence "The job failed because".
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::RequestsFailed => "every request was answered with an error",
            Self::LimitsTooLow => "every request exceeded its limit of fuel or response bytes",
            Self::FuelExhausted => "the run needs more fuel than the job's limit",
            Self::InputRefused => "the input is not a list of requests that fit the job",
            Self::EngineRefused => "the engine does not support this model",
            Self::InputNotShown => "the client did not prove that it has the input",
            Self::InputMissing => "as many validators as a result needs did not get the input",
            Self::RunAborted => {
                "the sandboxes of as many validators as a result needs stopped the model"
            }
            Self::NotAttested => "too few validators attested the same result",
            Self::Upgrade => "it still ran when the chain was upgraded",
            Self::Cancelled => "its client withdrew it",
            Self::Expired => {
                "it could not start in time, or its price no longer covers a changed validator set"
            }
            Self::Displaced => "a job that ranks higher took its place in the full queue",
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::events::FailCode;
    use palisade_protocol::job::Outcome;

    use super::*;

    #[test]
    fn every_outcome_but_ok_is_a_failure_with_its_reason() {
        assert_eq!(JobStatus::of_outcome(Outcome::Ok.name()), (JobStatus::Succeeded, None));
        let runs = Outcome::ALL.iter().filter(|it| **it != Outcome::Ok).map(|it| it.name());
        for name in runs.chain(FailCode::ALL.iter().map(|code| code.name())) {
            let (status, reason) = JobStatus::of_outcome(name);
            assert_eq!((status, reason.map(FailureReason::name)), (JobStatus::Failed, Some(name)));
        }
        assert_eq!(JobStatus::describe("new\x1b"), "failed: new\\u{1b}");
    }
}
