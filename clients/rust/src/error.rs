//! [`Result`], and what all layers say or ask about a [`Problem`].

use palisade_api::{ErrorCode, Exit, Problem};

/// The result of an operation of this crate. Every error has a stable code and a hint.
pub type Result<T, E = Problem> = std::result::Result<T, E>;

pub(crate) fn false_proof(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ProofFalse, detail)
}

/// Whether the same request may succeed later, or at another node. `is_ready` says whether the node
/// is in sync. If it is not, "not found" is retried too, because the node lacks the newest blocks.
pub(crate) fn is_retryable(problem: &Problem, is_ready: bool) -> bool {
    let is_misconfigured =
        [ErrorCode::ApiScheme, ErrorCode::ApiUntrusted, ErrorCode::CheckpointNeeded]
            .contains(&problem.code);
    let is_behind = problem.code == ErrorCode::CheckSync;
    let is_unavailable = problem.exit_code == Exit::Unavailable.code() && !is_misconfigured;
    is_unavailable || is_behind || (!is_ready && problem.exit_code == Exit::NotFound.code())
}
