//! The three verdicts, and the reasons for which a proof is not proven.
//!
//! No message quotes the file. A root or an address from it would lead the recipient to the forger's.

use std::fmt;

use serde::Serialize;
use thiserror::Error;

/// What a verifier concludes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Proven,
    /// The file contradicts itself, the checkpoint, or what the recipient expects.
    False,
    /// Something is missing. The file may be true or forged.
    Undecided,
}

/// A part of a proof that a hash covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    Statement,
    Model,
    Output,
    Input,
    Note,
    Vocabulary,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Statement => "record of the job",
            Self::Model => "description of the model",
            Self::Output => "output",
            Self::Input => "input",
            Self::Note => "client's note",
            Self::Vocabulary => "vocabulary",
        })
    }
}

/// Why a proof is false or undecided.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum Failure {
    #[error("the file is not a proof, or it is damaged")]
    Malformed,
    #[error("the {0} in the file does not match its hash")]
    Altered(Part),
    #[error(
        "the job is not in the history of your checkpoint, so it is forged or of another chain"
    )]
    NotInHistory,
    #[error("the proof is for another job than the one you expect")]
    OtherJob,
    #[error("the proof is for another model than the one you expect")]
    OtherModel,
    #[error("the proof is for another input than the one you expect")]
    OtherInput,
    #[error(
        "the file needs a newer verifier; get one from a source you trust, not from the sender"
    )]
    UnknownVersion,
    #[error("ask a source you trust, not the sender, for the checkpoint of size {size}")]
    NoCheckpoint { size: u64 },
    #[error(
        "the file places the job after your checkpoint; ask a source you trust, not the sender, for \
         the checkpoint of size {size}"
    )]
    EarlyCheckpoint { size: u64 },
    #[error(
        "the path from the job to your checkpoint is missing; get it from any copy of the history, or \
         ask a source you trust, not the sender, for the checkpoint of size {size}"
    )]
    NoPath { size: u64 },
    #[error("the path between your checkpoints is missing; get it from any copy of the history")]
    CheckpointsUnlinked,
    #[error("your checkpoints contradict each other, so one of their sources is wrong")]
    CheckpointsConflict,
    #[error("the proof does not disclose the input; ask the sender for one that does")]
    InputWithheld,
}

impl Failure {
    #[must_use]
    pub const fn verdict(self) -> Verdict {
        self.class().0
    }

    /// The stable name in JSON.
    #[must_use]
    pub const fn code(self) -> &'static str {
        self.class().1
    }

    const fn class(self) -> (Verdict, &'static str) {
        match self {
            Self::Malformed => (Verdict::False, "malformed"),
            Self::Altered(_) => (Verdict::False, "altered"),
            Self::NotInHistory => (Verdict::False, "not_in_history"),
            Self::OtherJob => (Verdict::False, "other_job"),
            Self::OtherModel => (Verdict::False, "other_model"),
            Self::OtherInput => (Verdict::False, "other_input"),
            Self::UnknownVersion => (Verdict::Undecided, "unknown_version"),
            Self::NoCheckpoint { .. } => (Verdict::Undecided, "no_checkpoint"),
            Self::EarlyCheckpoint { .. } => (Verdict::Undecided, "early_checkpoint"),
            Self::NoPath { .. } => (Verdict::Undecided, "no_path"),
            Self::CheckpointsUnlinked => (Verdict::Undecided, "checkpoints_unlinked"),
            Self::CheckpointsConflict => (Verdict::Undecided, "checkpoints_conflict"),
            Self::InputWithheld => (Verdict::Undecided, "input_withheld"),
        }
    }

    /// The size of the checkpoint that would decide the proof without a path.
    #[must_use]
    pub const fn needed_size(self) -> Option<u64> {
        match self {
            Self::NoCheckpoint { size }
            | Self::EarlyCheckpoint { size }
            | Self::NoPath { size } => Some(size),
            _ => None,
        }
    }
}
