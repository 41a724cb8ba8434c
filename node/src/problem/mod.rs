//! The error type of the API and the command line: an RFC 9457 "problem details" object with the
//! additional members `code`, `hint` and `exit_code`. `registry` lists the codes.

mod registry;

use std::fmt;

use sandbox::SandboxError;
use serde::{Deserialize, Serialize};

pub(crate) use registry::{ERROR_CODES, find_error_code};

use crate::exit::Exit;
use crate::printable::printable;

/// An error with a stable code and a hint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Problem {
    /// URI that identifies the code (the member `type` of RFC 9457).
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// Short description of the code.
    pub(crate) title: String,
    /// HTTP status of an API response with this error.
    pub(crate) status: u16,
    pub(crate) code: String,
    /// Description of this occurrence, with the values that caused it.
    pub(crate) detail: String,
    /// What to do next.
    pub(crate) hint: String,
    /// Exit code of a command that fails with this error.
    #[serde(default)]
    pub(crate) exit_code: u8,
}

impl Problem {
    /// Creates a problem whose title, status, hint and exit code come from the registry entry of
    /// `code`. An unknown code is kept and reported as a rejection, with status 422.
    pub(crate) fn new(code: &str, detail: impl fmt::Display) -> Self {
        // The detail can quote untrusted files or responses.
        let detail = detail.to_string();
        let lines: Vec<String> = detail.lines().map(printable).collect();
        let detail = lines.join("\n");
        match find_error_code(code) {
            Some(entry) => Self {
                kind: format!("/v1/problems/{code}"),
                title: entry.title.to_owned(),
                status: entry.status,
                code: code.to_owned(),
                detail,
                hint: entry.hint.to_owned(),
                exit_code: entry.exit.code(),
            },
            // A node of another release can have codes that this one does not know.
            None => Self {
                kind: format!("/v1/problems/{code}"),
                title: "Refused".to_owned(),
                status: 422,
                code: code.to_owned(),
                detail,
                hint: "The detail says why.".to_owned(),
                exit_code: Exit::Rejected.code(),
            },
        }
    }

    /// Converts a storage error. The code is `storage.denied` if the cause is a missing permission,
    /// and `storage.failed` otherwise.
    pub(crate) fn from_storage_error(error: &(dyn std::error::Error + 'static)) -> Self {
        let mut causes = std::iter::successors(Some(error), |error| error.source());
        let is_denied = |error: &(dyn std::error::Error + 'static)| {
            let io = error.downcast_ref::<std::io::Error>();
            io.is_some_and(|io| io.kind() == std::io::ErrorKind::PermissionDenied)
        };
        match causes.any(is_denied) {
            true => Self::new("storage.denied", error),
            false => Self::new("storage.failed", error),
        }
    }

    /// Converts an error from opening the sandbox. The code is `sandbox.tier_too_low` if the host
    /// lacks an isolation layer, such as namespaces.
    pub(crate) fn from_sandbox_error(error: &SandboxError) -> Self {
        match error {
            SandboxError::Tier { .. } => Self::new("sandbox.tier_too_low", error),
            _ => Self::new("check.sandbox", error),
        }
    }

    /// Replaces the default hint from the registry.
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    /// Replaces the exit code.
    pub(crate) fn exit(mut self, exit: Exit) -> Self {
        self.exit_code = exit.code();
        self
    }

    /// Formats the JSON line that a failed command prints last on stderr.
    pub(crate) fn to_json_line(&self) -> String {
        serde_json::to_string(self).unwrap_or_else(|_| self.code.clone())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.title, self.detail)
    }
}

impl std::error::Error for Problem {}

/// Extracts the [`Problem`] from an error. Any other error type gets the code `internal`.
pub(crate) fn from_error(error: &anyhow::Error) -> Problem {
    match error.downcast_ref::<Problem>() {
        Some(problem) => problem.clone(),
        None => Problem::new("internal", format!("{error:#}")),
    }
}

/// Returns early with a [`Problem`], like `anyhow::bail!`. The arguments are the error code and a
/// format string for the detail.
macro_rules! refuse {
    ($code:literal, $($detail:tt)+) => {
        return Err($crate::problem::Problem::new($code, format!($($detail)+)).into())
    };
}
pub(crate) use refuse;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_line_has_all_members() {
        let line = Problem::new("job.unknown", "ab12").to_json_line();
        let value: serde_json::Value = serde_json::from_str(&line).unwrap();
        let members: Vec<&str> = value.as_object().unwrap().keys().map(String::as_str).collect();
        let mut expected = vec!["type", "title", "status", "code", "detail", "hint", "exit_code"];
        expected.sort_unstable();
        assert_eq!(members, expected);
        assert_eq!(value["exit_code"], 3);
    }

    #[test]
    fn a_missing_permission_is_not_a_failed_write() {
        let failed = |kind: std::io::ErrorKind| {
            let error = storage::home::HomeError::Io {
                action: "open",
                path: "run/lock".into(),
                source: kind.into(),
            };
            Problem::from_storage_error(&error).code
        };
        assert_eq!(failed(std::io::ErrorKind::PermissionDenied), "storage.denied");
        assert_eq!(failed(std::io::ErrorKind::StorageFull), "storage.failed");
    }

    #[test]
    fn missing_isolation_layer_has_its_own_code() {
        let code = |error| Problem::from_sandbox_error(&error).code;
        let missing =
            SandboxError::Tier { tier: "no-namespaces".to_owned(), missing: vec!["namespaces"] };
        assert_eq!(code(missing), "sandbox.tier_too_low");
        assert_eq!(code(SandboxError::Untested), "check.sandbox");
    }

    #[test]
    fn control_characters_in_details_are_escaped() {
        let problem = Problem::new("config.invalid", "field `\u{1b}[2J`\nline 2");
        assert_eq!(problem.detail, "field `\\u{1b}[2J`\nline 2");
    }

    #[test]
    fn unknown_codes_are_treated_as_ledger_rejections() {
        let problem = Problem::new("ledger.new_rule", "x");
        assert_eq!((problem.status, problem.exit_code), (422, 5));
    }
}
