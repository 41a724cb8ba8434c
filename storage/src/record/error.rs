//! Errors of a record file (an append-only log, see the parent module), with their exit codes.

use std::io;
use std::path::PathBuf;

use super::recovery::RecoveryError;
use crate::exit::ExitKind;

/// Why a record file cannot be opened, read or extended.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// Reading, writing or syncing failed.
    #[error("{action} {path}: {source}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// The content is damaged, or belongs to another kind of file or another chain.
    #[error("{dir}: {refused}")]
    Refused { dir: PathBuf, refused: RecoveryError },
    /// The payload is longer than this file allows.
    #[error("payload of {found} bytes, limit {limit}")]
    PayloadTooLong { found: usize, limit: usize },
    /// The configured segment size is too small for a record of the maximum size.
    #[error("segments of {found} bytes cannot hold the longest record, which needs {needed}")]
    SegmentTooSmall { found: u64, needed: u64 },
    /// An earlier write or sync failed. The kernel may have dropped the data, so a retry could
    /// falsely succeed. The log refuses every operation instead.
    #[error("{dir}: an earlier write failed")]
    Poisoned { dir: PathBuf },
}

impl LogError {
    /// Whether records that were acknowledged are damaged.
    pub(crate) const fn is_damage(&self) -> bool {
        matches!(self, Self::Refused { refused: RecoveryError::Acknowledged { .. }, .. })
    }

    /// The exit code that this error requires; `None` if only the request failed.
    #[must_use]
    pub const fn exit(&self) -> Option<ExitKind> {
        use super::format::HeaderError;
        match self {
            Self::Io { .. } | Self::Poisoned { .. } => Some(ExitKind::Durability),
            Self::Refused { refused, .. } => Some(match refused {
                RecoveryError::Header { error: HeaderError::OtherGenesis { .. }, .. } => {
                    ExitKind::Configuration
                }
                RecoveryError::Header { error: HeaderError::NewerFormat { .. }, .. } => {
                    ExitKind::NewerLayout
                }
                _ => ExitKind::Durability,
            }),
            Self::PayloadTooLong { .. } => None,
            Self::SegmentTooSmall { .. } => Some(ExitKind::Configuration),
        }
    }
}
