//! Errors of `palisade testnet` and `palisade demo`: [`Problem`]s with a hint that fits the cause.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::path::Path;

use palisade_api::{ErrorCode, Problem};

/// A node is unreachable or not ready in time, a port is in use, or a file of the testnet cannot be
/// read or written.
pub(crate) fn unavailable(detail: impl Display, hint: impl Into<String>) -> Problem {
    Problem::new(ErrorCode::TestnetUnavailable, detail).hint(hint)
}

/// Converts an error with an I/O cause as [`io_failure`] does, keeping its context in the message.
/// Other errors stay unchanged.
pub(crate) fn from_io(error: anyhow::Error) -> anyhow::Error {
    let kind =
        error.chain().find_map(|cause| cause.downcast_ref::<io::Error>()).map(io::Error::kind);
    match kind {
        Some(kind) if !error.is::<Problem>() => io_failure(kind, format!("{error:#}")).into(),
        _ => error,
    }
}

/// A file of a testnet could not be read or written. The hint depends on the kind of the error.
pub(crate) fn io_failure(kind: ErrorKind, detail: impl Display) -> Problem {
    let hint = match kind {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => return disk_full(detail),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            "give your user write access to this path, or run the command in another folder"
        }
        _ => "fix the cause of this error, then run the command again",
    };
    unavailable(detail, hint)
}

/// The files of a testnet could not be written, because the disk is full.
pub(crate) fn disk_full(detail: impl Display) -> Problem {
    let hint = "free disk space, then start again: `palisade testnet up --fresh`, or \
                `testnet up --files-only` into an empty folder";
    unavailable(detail, hint)
}

/// Writing to stdout failed.
pub(crate) fn stdout_failed(error: &io::Error) -> Problem {
    Problem::new(ErrorCode::StorageFailed, format!("cannot write to stdout: {error}"))
        .hint("free disk space for the output; `palisade testnet status` lists the nodes")
}

/// A file of a testnet cannot be read or parsed.
pub(crate) fn unreadable_file(path: &Path, cause: &dyn Display) -> Problem {
    let hint = "restore the file; `palisade testnet down` stops the testnet without it, and \
                `palisade testnet up --fresh` starts a new one";
    unavailable(format!("{} cannot be read: {cause}", path.display()), hint)
}

/// `operation` needs byzantine profiles, which this build does not have.
pub(crate) fn needs_byzantine_feature(operation: &str) -> Problem {
    let detail = format!("{operation} needs byzantine profiles, which this build does not have");
    Problem::new(ErrorCode::TestnetLeftOut, detail)
        .hint("build with the feature `byzantine`, on by default in the repository")
}

/// The user has named something that does not exist.
pub(crate) fn not_found(detail: impl Display, hint: impl Into<String>) -> Problem {
    Problem::new(ErrorCode::TestnetNotFound, detail).hint(hint)
}

/// The manifest or an argument is invalid.
pub(crate) fn config(detail: impl Display, hint: impl Into<String>) -> Problem {
    Problem::new(ErrorCode::TestnetConfig, detail).hint(hint)
}

/// An error with its causes, as a part of another message. That message has its own title, so a
/// [`Problem`] contributes only its detail.
pub(crate) fn describe(error: &anyhow::Error) -> String {
    let causes = error.chain().map(|cause| match cause.downcast_ref::<Problem>() {
        Some(problem) => problem.detail.clone(),
        None => cause.to_string(),
    });
    causes.collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_fit_the_cause() {
        let hint = |kind: ErrorKind| {
            let error = anyhow::Error::new(io::Error::from(kind)).context("cannot write x");
            let error = from_io(error);
            error.downcast_ref::<Problem>().unwrap().hint.clone()
        };
        assert!(hint(ErrorKind::StorageFull).contains("free disk space"));
        assert!(hint(ErrorKind::PermissionDenied).contains("write access"));
        assert!(hint(ErrorKind::NotADirectory).contains("fix the cause"));
        let other = from_io(anyhow::anyhow!("no file"));
        assert!(!other.is::<Problem>());
    }
}
