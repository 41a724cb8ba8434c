//! The error type of the API and the command line: an RFC 9457 "problem details" object with the
//! additional members `code`, `hint` and `exit_code`. [`ErrorCode`] lists the codes.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::error_code::ErrorCode;
use crate::exit::Exit;
use crate::printable::printable;

/// An error with a stable code and a hint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// URI that identifies the code (the member `type` of RFC 9457).
    #[serde(rename = "type")]
    pub kind: String,
    /// Short description of the code.
    pub title: String,
    /// HTTP status of an API response with this error.
    pub status: u16,
    /// Stable name of the error, such as `tx.stale_nonce`. Later releases can add codes.
    #[schema(value_type = String)]
    pub code: ErrorCode,
    /// Description of this occurrence, with the values that caused it.
    pub detail: String,
    /// What to do next.
    pub hint: String,
    /// Exit code of a command that fails with this error.
    #[serde(default)]
    #[schema(required)]
    pub exit_code: u8,
}

/// The body of a response with an error, as RFC 9457 describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProblemResponse {
    #[serde(flatten)]
    pub problem: Problem,
    /// The `x-request-id` of the response, which the node's log has as well. Missing if there are
    /// too many connections: then no request was read.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub request_id: Option<String>,
}

impl Problem {
    /// Creates a problem with the title, status, hint and exit code of `code`.
    pub fn new(code: ErrorCode, detail: impl fmt::Display) -> Self {
        // The detail can quote untrusted files or responses.
        let lines: Vec<String> = detail.to_string().lines().map(printable).collect();
        let detail = lines.join("\n");
        let info = code.info();
        let fault = (code == ErrorCode::StorageFailed).then(|| StorageFault::quoted_in(&detail));
        Self {
            kind: format!("/v1/problems/{code}"),
            title: info.title.to_owned(),
            status: info.status,
            code,
            detail,
            hint: fault.flatten().map_or(info.hint, StorageFault::hint).to_owned(),
            exit_code: info.exit.code(),
        }
    }

    /// Converts a storage error. The code is `storage.denied` if the cause is a missing permission,
    /// and `storage.failed` otherwise.
    pub fn from_storage_error(error: &(dyn std::error::Error + 'static)) -> Self {
        let mut causes = std::iter::successors(Some(error), |error| error.source());
        let is_denied = |error: &(dyn std::error::Error + 'static)| {
            let io = error.downcast_ref::<std::io::Error>();
            io.is_some_and(|io| io.kind() == std::io::ErrorKind::PermissionDenied)
        };
        match causes.any(is_denied) {
            true => Self::new(ErrorCode::StorageDenied, error),
            false => Self::new(ErrorCode::StorageFailed, error),
        }
    }

    /// Replaces the default hint from the registry.
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    /// Appends to the detail what has led to the problem.
    pub fn with_causes(mut self, causes: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        for cause in causes {
            self.detail.extend(["; ", cause.as_ref()]);
        }
        self
    }

    /// Replaces the exit code.
    pub fn exit(mut self, exit: Exit) -> Self {
        self.exit_code = exit.code();
        self
    }

    /// Formats the JSON line that a failed command prints last on stderr.
    pub fn to_json_line(&self) -> String {
        serde_json::to_string(self).unwrap_or_else(|_| self.code.to_string())
    }
}

/// A cause of `storage.failed` that has a remedy of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageFault {
    NoSpace,
    FailingDisk,
    TooManyOpenFiles,
}

impl StorageFault {
    /// The fault that an error's text quotes. Such errors arrive only as text from sled, across threads
    /// and from other processes, so this is the one place that knows their wording.
    pub fn quoted_in(text: &str) -> Option<Self> {
        const PHRASES: [(StorageFault, &[&str]); 3] = [
            (
                StorageFault::NoSpace,
                &["No space left", "quota exceeded", "File too large", "of disk space are free"],
            ),
            (
                StorageFault::FailingDisk,
                &["Input/output error", "Read-only file system", "Structure needs cleaning"],
            ),
            (StorageFault::TooManyOpenFiles, &["Too many open files"]),
        ];
        let is_quoted = |phrase: &&str| text.contains(phrase);
        PHRASES
            .into_iter()
            .find_map(|(fault, phrases)| phrases.iter().any(is_quoted).then_some(fault))
    }

    fn hint(self) -> &'static str {
        match self {
            Self::NoSpace => {
                "Free space on the volume, then repeat the command; nothing was lost. palisade node check shows the free space."
            }
            Self::FailingDisk => {
                "The disk or its file system is failing: read the kernel's log (dmesg). To replace it, follow docs/operations/recovery.md#my-host-died."
            }
            Self::TooManyOpenFiles => {
                "Raise the limit of open files; palisade node check shows it."
            }
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.title, self.detail)
    }
}

impl std::error::Error for Problem {}

/// Returns early with a [`Problem`], like `anyhow::bail!`. The arguments are the error code and a
/// format string for the detail.
#[macro_export]
macro_rules! refuse {
    ($code:expr, $($detail:tt)+) => {
        return Err($crate::Problem::new($code, format!($($detail)+)).into())
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_line_has_all_members() {
        let line = Problem::new(ErrorCode::JobUnknown, "ab12").to_json_line();
        let value: serde_json::Value = serde_json::from_str(&line).unwrap();
        let members: Vec<&str> = value.as_object().unwrap().keys().map(String::as_str).collect();
        let mut expected = vec!["type", "title", "status", "code", "detail", "hint", "exit_code"];
        expected.sort_unstable();
        assert_eq!(members, expected);
        assert_eq!(value["exit_code"], 3);
    }

    #[test]
    fn control_characters_in_details_are_escaped() {
        let problem = Problem::new(ErrorCode::ConfigInvalid, "field `\u{1b}[2J`\nline 2");
        assert_eq!(problem.detail, "field `\\u{1b}[2J`\nline 2");
    }

    #[test]
    fn unknown_codes_are_treated_as_ledger_rejections() {
        let problem = Problem::new(ErrorCode::parse("ledger.new_rule"), "x");
        assert_eq!((problem.status, problem.exit_code), (422, 5));
    }

    #[test]
    fn the_hint_of_a_storage_error_follows_its_cause() {
        let eio = 5;
        let enospc = 28;
        let edquot = 122;
        let erofs = 30;
        let enoent = 2;
        let table = [
            (enospc, "Free space"),
            (edquot, "Free space"),
            (eio, "is failing"),
            (erofs, "is failing"),
            (enoent, "palisade node restore --from-peers"),
        ];
        for (errno, expected) in table {
            let problem = Problem::from_storage_error(&std::io::Error::from_raw_os_error(errno));
            assert!(problem.hint.contains(expected), "{problem}: {}", problem.hint);
        }
    }
}
