//! The fatal error of a supervisor, which it reports to the command that started it.

use std::io::{Error, ErrorKind};

use palisade_api::Problem;
use serde::{Deserialize, Serialize};

use crate::error;

/// Error that ended a supervisor, as one line of JSON on its stdout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupervisorFailure {
    pub detail: String,
    /// What to try next, if the cause is known.
    pub hint: Option<String>,
}

impl SupervisorFailure {
    /// Maximum number of bytes that a command reads from the supervisor's stdout.
    pub(crate) const BYTES_MAX: u64 = 64 << 10;

    /// Converts an error, with a hint if its cause is a [`Problem`] or a full disk.
    #[must_use]
    pub fn from_error(error: &anyhow::Error) -> Self {
        let command_error = error.downcast_ref::<Problem>().cloned();
        let is_disk_full = |cause: &&(dyn std::error::Error + 'static)| {
            let kind = cause.downcast_ref::<Error>().map(Error::kind);
            matches!(kind, Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
        };
        let detail = error::describe(error);
        let disk_full_error = error.chain().find(is_disk_full).map(|_| error::disk_full(&detail));
        Self { detail, hint: command_error.or(disk_full_error).map(|error| error.hint) }
    }

    /// Encodes the failure as the line that the supervisor prints.
    #[must_use]
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).unwrap_or_else(|_| self.detail.clone())
    }

    /// Parses the output of a supervisor, which is empty if it was killed.
    #[must_use]
    pub(crate) fn parse(output: &str) -> Self {
        let last = output.trim().lines().last().unwrap_or_default();
        serde_json::from_str(last).unwrap_or_else(|_| Self {
            detail: match last {
                "" => "its supervisor ended without an error message".to_owned(),
                text => text.to_owned(),
            },
            hint: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_arrive_with_their_hints() {
        let plain = anyhow::anyhow!("no space").context("cannot write x");
        let failure = SupervisorFailure::from_error(&plain);
        assert_eq!(failure.detail, "cannot write x: no space");
        assert_eq!(SupervisorFailure::parse(&format!("{}\n", failure.to_line())), failure);
        let full = anyhow::Error::new(Error::from(ErrorKind::StorageFull)).context("x");
        let hint = SupervisorFailure::from_error(&full).hint;
        assert!(hint.is_some_and(|hint| hint.contains("--fresh")));
        let command_error = error::unavailable("taken", "end it").into();
        assert_eq!(SupervisorFailure::from_error(&command_error).hint.as_deref(), Some("end it"));
    }

    #[test]
    fn output_that_is_not_json_becomes_the_detail() {
        assert!(SupervisorFailure::parse("").detail.contains("without an error message"));
        assert_eq!(SupervisorFailure::parse("thread panicked\n").detail, "thread panicked");
    }
}
