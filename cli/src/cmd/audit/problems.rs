//! Why an audit could not get its checkpoint or its period, in words for somebody who runs no node.
//!
//! None of this says anything about the sender, so none may have the exit code of a verdict against it.

use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::units::TimeMs;
use palisade_sdk::proof::audit::Period;

use super::conclusion::day;

pub(super) fn checkpoint_needed() -> Problem {
    Problem::new(ErrorCode::Usage, "an audit needs a checkpoint that you trust").hint(
        "Name a node that the audited party does not control: palisade audit EXPORT --checkpoint URL",
    )
}

pub(super) fn node_needed() -> Problem {
    Problem::new(ErrorCode::Usage, "an audit needs a node from which to fetch the period")
        .hint("Name a node with --api URL. You need not trust it: your checkpoint exposes a lie.")
}

/// For an error in getting the trusted checkpoint.
pub(super) fn of_checkpoint(problem: Problem) -> Problem {
    of_node(problem, "Check the address, or name another node with --checkpoint URL.")
}

/// For an error in fetching the statements of `period`.
pub(super) fn of_period(problem: Problem, period: Period, now: TimeMs) -> Problem {
    match problem.code {
        ErrorCode::ProofUndecided => unfinished(period, now).unwrap_or_else(|| {
            let hint = match period.end {
                Some(_) => " Without --to, an audit runs up to the checkpoint.",
                None => "",
            };
            undecided(&problem.detail, &(problem.hint + hint))
        }),
        ErrorCode::ProofFalse => undecided(
            &format!("the node and your checkpoint contradict each other ({})", problem.detail),
            "This says nothing about the sender. The checkpoint may be mistyped or of another chain, \
             or the node lies. Compare the checkpoint with its source, then name another node with \
             --api URL.",
        ),
        ErrorCode::HistoryUnknown | ErrorCode::CheckSync => undecided(
            &format!("the node has not reached your checkpoint ({})", problem.detail),
            "The checkpoint may be mistyped or of another chain, or the node is behind. Compare the \
             checkpoint with its source, then wait or name another node with --api URL.",
        ),
        _ => of_node(problem, "Check the address, or name another node with --api URL."),
    }
}

/// `None` if a checkpoint that is late enough for the period can exist by now.
fn unfinished(period: Period, now: TimeMs) -> Option<Problem> {
    if now < period.start {
        let detail = format!("the day {} has not begun in UTC", day(period.start.0));
        return Some(undecided(&detail, "Give an earlier day as --from."));
    }
    let end = period.end.filter(|end| now < *end)?;
    Some(undecided(
        &format!("the day {} is not over in UTC", day(end.0.saturating_sub(1))),
        "Give an earlier day as --to, or leave --to out to audit up to the checkpoint.",
    ))
}

fn of_node(problem: Problem, hint: &str) -> Problem {
    let is_like_verdict =
        [Exit::CheckFailed, Exit::OnlyErased].iter().any(|exit| exit.code() == problem.exit_code);
    if is_like_verdict {
        return undecided(&problem.detail, hint);
    }
    // The usual hints for these are for the node's operator.
    let is_unavailable = matches!(problem.code, ErrorCode::ApiUnreachable | ErrorCode::ApiTimeout);
    if is_unavailable && problem.hint == problem.code.info().hint {
        return problem.hint(hint);
    }
    problem
}

fn undecided(detail: &str, hint: &str) -> Problem {
    Problem::new(ErrorCode::AuditUndecided, detail).hint(hint)
}
