//! Errors of `palisade testnet` and `palisade demo`: a stable code, an exit code, and a hint.

use std::borrow::Cow;
use std::io::{self, ErrorKind};

use thiserror::Error;

/// Exit code for features that this build lacks. Invalid values get [`EXIT_CONFIG`] instead.
const EXIT_USAGE: u8 = 2;
pub(crate) const EXIT_NOT_FOUND: u8 = 3;
/// Exit code if a node is unreachable or not ready, a wait times out, a port is in use, or a file
/// of the testnet cannot be read or written.
pub(crate) const EXIT_UNAVAILABLE: u8 = 4;
/// Exit code if an assertion is false or a check fails.
pub(crate) const EXIT_FALSE: u8 = 8;
/// Exit code for a failed write to stdout. It is also a node's code for a failed write, but the
/// files of a testnet get [`EXIT_UNAVAILABLE`].
pub(crate) const EXIT_STORAGE: u8 = 76;
pub(crate) const EXIT_CONFIG: u8 = 78;

/// An error of a command, with its exit code and a hint.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{detail}")]
pub struct CommandError {
    /// The process's exit code.
    pub exit: u8,
    /// Stable identifier for scripts, such as `testnet.unavailable`.
    pub code: Cow<'static, str>,
    /// Description of the error.
    pub detail: String,
    /// What to try next.
    pub hint: String,
}

impl CommandError {
    /// The testnet cannot be reached, or is not ready in time.
    pub(crate) fn unavailable(detail: impl Into<String>, hint: impl Into<String>) -> Self {
        let (detail, hint) = (detail.into(), hint.into());
        Self { exit: EXIT_UNAVAILABLE, code: "testnet.unavailable".into(), detail, hint }
    }

    /// Converts an error with an I/O cause as [`Self::io_failure`] does, keeping its context in the
    /// message. Other errors stay unchanged.
    #[must_use]
    pub fn from_io(error: anyhow::Error) -> anyhow::Error {
        let kind =
            error.chain().find_map(|cause| cause.downcast_ref::<io::Error>()).map(io::Error::kind);
        match kind {
            Some(kind) if !error.is::<Self>() => {
                Self::io_failure(kind, format!("{error:#}")).into()
            }
            _ => error,
        }
    }

    /// A file of a testnet could not be read or written. The hint depends on the kind of the error.
    #[must_use]
    pub fn io_failure(kind: ErrorKind, detail: impl Into<String>) -> Self {
        let hint = match kind {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => return Self::disk_full(detail),
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                "give your user write access to this path, or run the command in another folder"
            }
            _ => "fix the cause of this error, then run the command again",
        };
        Self::unavailable(detail, hint)
    }

    /// The files of a testnet could not be written, because the disk is full.
    #[must_use]
    pub(crate) fn disk_full(detail: impl Into<String>) -> Self {
        let hint = "free disk space, then start again: `palisade testnet up --fresh`, or \
                    `testnet init` into an empty folder";
        Self::unavailable(detail, hint)
    }

    /// Writing to stdout failed.
    #[must_use]
    pub(crate) fn stdout_failed(error: &std::io::Error) -> Self {
        Self {
            exit: EXIT_STORAGE,
            code: "storage.failed".into(),
            detail: format!("cannot write to stdout: {error}"),
            hint: "free disk space for the output; `palisade testnet status` lists the nodes"
                .into(),
        }
    }

    /// A file of a testnet cannot be read or parsed.
    #[must_use]
    pub(crate) fn unreadable_file(path: &std::path::Path, cause: &dyn std::fmt::Display) -> Self {
        let detail = format!("{} cannot be read: {cause}", path.display());
        let hint = "restore the file; `palisade testnet down` stops the testnet without it, and \
                    `palisade testnet up --fresh` starts a new one";
        Self::unavailable(detail, hint)
    }

    /// `operation` needs byzantine profiles, which this build does not have.
    pub(crate) fn needs_byzantine_feature(operation: &str) -> Self {
        Self {
            exit: EXIT_USAGE,
            code: "testnet.left_out".into(),
            detail: format!("{operation} needs byzantine profiles, which this build does not have"),
            hint: "build with the feature `byzantine`, on by default in the repository".into(),
        }
    }

    /// The user has named something that does not exist.
    pub(crate) fn not_found(detail: impl Into<String>, hint: impl Into<String>) -> Self {
        let (detail, hint) = (detail.into(), hint.into());
        Self { exit: EXIT_NOT_FOUND, code: "testnet.not_found".into(), detail, hint }
    }

    /// An assertion is not true.
    pub(crate) fn assertion(detail: impl Into<String>) -> Self {
        let hint = "see `palisade testnet status` and `palisade testnet logs`".into();
        Self { exit: EXIT_FALSE, code: "testnet.false".into(), detail: detail.into(), hint }
    }

    /// The manifest or an argument is invalid.
    pub(crate) fn config(detail: impl Into<String>, hint: impl Into<String>) -> Self {
        let (detail, hint) = (detail.into(), hint.into());
        Self { exit: EXIT_CONFIG, code: "testnet.config".into(), detail, hint }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_fit_the_cause() {
        let hint = |kind: ErrorKind| {
            let error = anyhow::Error::new(io::Error::from(kind)).context("cannot write x");
            let error = CommandError::from_io(error);
            error.downcast_ref::<CommandError>().unwrap().hint.clone()
        };
        assert!(hint(ErrorKind::StorageFull).contains("free disk space"));
        assert!(hint(ErrorKind::PermissionDenied).contains("write access"));
        assert!(hint(ErrorKind::NotADirectory).contains("fix the cause"));
        let other = CommandError::from_io(anyhow::anyhow!("no file"));
        assert!(!other.is::<CommandError>());
    }
}
