//! Reads the checks in a node's status: which of them fail, and whether somebody has to act.

use anyhow::Result;
use palisade_api::status::{Check, CheckScope, Status};
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_node::config::NodeRole;
use palisade_sdk::faulty_node;

/// The checks that can come to pass without this node's operator.
const PASSING_BY_THEMSELVES: [ErrorCode; 20] = [
    ErrorCode::CheckActive,
    ErrorCode::CheckAttested,
    ErrorCode::CheckAvailable,
    ErrorCode::CheckBroker,
    ErrorCode::CheckChainTime,
    ErrorCode::CheckClock,
    ErrorCode::CheckCommitAge,
    ErrorCode::CheckDoppelganger,
    ErrorCode::CheckHeldSlash,
    ErrorCode::CheckKeys,
    ErrorCode::CheckModelsMissing,
    ErrorCode::CheckNoModels,
    ErrorCode::CheckPeers,
    ErrorCode::CheckRefused,
    ErrorCode::CheckSentries,
    ErrorCode::CheckSigning,
    ErrorCode::CheckSync,
    ErrorCode::CheckTurns,
    ErrorCode::CheckWatermark,
    ErrorCode::CheckWorkers,
];

pub fn is_validator(status: &Status) -> bool {
    status.role == NodeRole::Validator.name()
}

pub fn is_healthy(status: &Status) -> bool {
    status.reason.is_none() && (status.can_earn || !is_validator(status))
}

/// The failing checks that are about other nodes. No command waits for them, or refuses because of them.
pub fn network_warnings(status: &Status) -> impl Iterator<Item = &Check> {
    status.checks.iter().filter(|check| !check.ok && check.scope == CheckScope::Network)
}

pub fn passes_all_checks(status: &Status) -> bool {
    is_healthy(status) && network_warnings(status).next().is_none()
}

pub fn needs_person(check: &Check) -> bool {
    !check.ok
        && check.scope != CheckScope::Network
        && check.code.is_none_or(|code| !PASSING_BY_THEMSELVES.contains(&code))
}

pub fn lacks_workers(check: &Check) -> bool {
    check.code == Some(ErrorCode::CheckWorkers)
}

/// The failing check to show. A lack of workers comes before the others that pass by themselves, because a
/// newcomer gets neither models nor voting power without a worker.
pub fn obstacle_to_earning<'a>(failing: &[&'a Check]) -> Option<&'a Check> {
    let needing_person = failing.iter().find(|check| needs_person(check));
    let workers = failing.iter().find(|check| lacks_workers(check));
    needing_person.or(workers).or(failing.first()).copied()
}

/// Fails if the node could not earn even if it were registered, until somebody repairs it.
pub fn check_fit_to_register(status: &Status) -> Result<(), Problem> {
    check_role(status)?;
    let mut checks = status.checks.iter();
    let broken = checks.find(|it| needs_person(it) && it.code != Some(ErrorCode::CheckRegistered));
    broken.map_or(Ok(()), |check| Err(first_failing_check(check.code, &status.checks)))
}

pub fn check_role(status: &Status) -> Result<(), Problem> {
    if is_validator(status) {
        return Ok(());
    }
    let text = format!("a node with the role {} earns nothing", printable(&status.role));
    Err(Problem::new(ErrorCode::Usage, text).hint(
        "Set role = \"validator\" in node.toml, or wait with palisade status --until synced.",
    ))
}

pub fn find_failing(code: Option<ErrorCode>, checks: &[Check]) -> Option<&Check> {
    checks.iter().find(|check| !check.ok && check.code == code)
}

/// Converts the first failing check, whose code is `reason`, to an error.
pub fn first_failing_check(reason: Option<ErrorCode>, checks: &[Check]) -> Problem {
    let failing = find_failing(reason, checks);
    let problem = match reason {
        Some(code) => Problem::new(code, failing.map_or("", |check| &check.detail)),
        None => faulty_node("the node cannot earn, and names no reason"),
    };
    let hint = failing.and_then(|check| check.fix.as_deref()).map(printable);
    let hint = hint.unwrap_or_else(|| problem.hint.clone());
    problem.hint(hint).exit(Exit::CheckFailed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_workers_is_shown_before_the_activation_that_it_blocks() {
        let failed = |name: &str, code: ErrorCode| Check {
            check: name.to_owned(),
            scope: CheckScope::Seats,
            ok: false,
            code: Some(code),
            detail: String::new(),
            fix: None,
        };
        let active = failed("active", ErrorCode::CheckActive);
        let workers = failed("workers", ErrorCode::CheckWorkers);
        let disk = failed("disk", ErrorCode::CheckDisk);
        assert_eq!(obstacle_to_earning(&[&active]).unwrap().check, "active");
        assert_eq!(obstacle_to_earning(&[&active, &workers]).unwrap().check, "workers");
        assert_eq!(obstacle_to_earning(&[&active, &workers, &disk]).unwrap().check, "disk");
    }

    /// Goal: the error on stderr has the code of the failing check.
    #[test]
    fn the_first_failing_check_becomes_the_error() {
        let check = |name: &str, code: Option<ErrorCode>, detail: &str| Check {
            check: name.to_owned(),
            scope: CheckScope::Seats,
            ok: code.is_none(),
            code,
            detail: detail.to_owned(),
            fix: None,
        };
        let reason = Some(ErrorCode::CheckQuiesce);
        let checks = [check("keys", None, "found"), check("quiesce", reason, "drained")];
        let problem = first_failing_check(reason, &checks);
        assert_eq!((problem.code, problem.exit_code), (ErrorCode::CheckQuiesce, 8));
        assert_eq!(
            (problem.detail.as_str(), problem.hint.as_str()),
            ("drained", "palisade node drain --off")
        );
        // A node of another release can have checks that this one does not know.
        let unknown = first_failing_check(Some(ErrorCode::parse("check.new")), &[]);
        assert_eq!((unknown.code.as_str(), unknown.exit_code), ("check.new", 8));
    }

    #[test]
    fn an_absent_validator_keeps_nobody_from_joining() {
        let check = Check {
            check: "validators".to_owned(),
            scope: CheckScope::Network,
            ok: false,
            code: Some(ErrorCode::CheckValidators),
            detail: String::new(),
            fix: None,
        };
        assert!(!needs_person(&check));
    }
}
