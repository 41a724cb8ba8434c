//! The three verdicts, and the reasons for which a proof is not proven.
//!
//! No message quotes the file. A root or an address from it would lead the recipient to the forger's.
//! The exception is the listing of a job that the recipient's own chain has recorded.

use std::fmt;

use palisade_primitives::names::ListingName;
use serde::Serialize;
use thiserror::Error;

/// What a verifier concludes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Proven,
    /// The file contradicts itself, the checkpoint, or what the recipient expects.
    False,
    /// Something is missing or damaged. The file may be true or forged.
    Undecided,
}

/// A part of a proof that a hash covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProofPart {
    Statement,
    Model,
    Leaf,
    /// The files of a job, from which its proofs are made.
    Output,
    Input,
}

impl fmt::Display for ProofPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Statement => "record of the job",
            Self::Model => "description of the model",
            Self::Output => "output",
            Self::Input => "input",
            Self::Leaf => "request or response",
        })
    }
}

/// Why a proof is false or undecided.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Failure {
    #[error("the file is not a proof")]
    NotAProof,
    #[error("the file is a web page, not a proof")]
    WebPage,
    #[error("the end of the file is missing")]
    CutOff,
    #[error("line breaks were added to the file, as mail programs do")]
    Wrapped,
    #[error("a program has changed the file's spaces or the encoding of its characters")]
    Reencoded,
    #[error("the file is damaged, or something was added to it")]
    Malformed,
    #[error("the file needs a newer verifier")]
    UnknownVersion,
    #[error("the {0} in the file does not match its hash")]
    Altered(ProofPart),
    #[error("a checkpoint is needed")]
    NoCheckpoint { size: u64 },
    #[error("the file places the job after your checkpoint")]
    EarlyCheckpoint { size: u64 },
    #[error("the path from the job to your checkpoint is missing")]
    NoPath { size: u64 },
    #[error("the path between your checkpoints is missing")]
    CheckpointsUnlinked,
    #[error("your checkpoints contradict each other")]
    CheckpointsConflict,
    #[error("the file and your checkpoint have different histories")]
    OtherHistory,
    #[error("the chain has not recorded this job where the file says")]
    NotInHistory,
    #[error("the proof is for another job or request than the one you expect")]
    OtherJob,
    #[error("the proof is for another model than the one you expect")]
    OtherModel,
    #[error("the job named the listing {0}, not the one you expect")]
    OtherListing(ListingName),
    #[error("the job named its model by a root, not by a listing")]
    NoListing,
    #[error("the proof is for another input than the one you expect")]
    OtherInput,
    #[error("the model did not get exactly your text")]
    OtherText,
    #[error("the text in the file differs from yours in spaces or line breaks")]
    OtherSpacing,
    #[error("your text is only a part of a longer text in the file")]
    TextWithin,
    #[error("the model did not read all of your text")]
    TextUnread,
    #[error("the file does not show what the model got")]
    NotComparable,
}

impl Failure {
    #[must_use]
    pub const fn verdict(&self) -> Verdict {
        self.class().0
    }

    /// The stable name in JSON.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        self.class().1
    }

    const fn class(&self) -> (Verdict, &'static str) {
        match self {
            Self::NotAProof => (Verdict::Undecided, "not_a_proof"),
            Self::WebPage => (Verdict::Undecided, "web_page"),
            Self::CutOff => (Verdict::Undecided, "cut_off"),
            Self::Wrapped => (Verdict::Undecided, "wrapped"),
            Self::Reencoded => (Verdict::Undecided, "reencoded"),
            Self::Malformed => (Verdict::Undecided, "malformed"),
            Self::UnknownVersion => (Verdict::Undecided, "unknown_version"),
            Self::Altered(_) => (Verdict::False, "altered"),
            Self::NoCheckpoint { .. } => (Verdict::Undecided, "no_checkpoint"),
            Self::EarlyCheckpoint { .. } => (Verdict::Undecided, "early_checkpoint"),
            Self::NoPath { .. } => (Verdict::Undecided, "no_path"),
            Self::CheckpointsUnlinked => (Verdict::Undecided, "checkpoints_unlinked"),
            Self::CheckpointsConflict => (Verdict::Undecided, "checkpoints_conflict"),
            Self::OtherHistory => (Verdict::Undecided, "other_history"),
            Self::NotInHistory => (Verdict::False, "not_in_history"),
            Self::OtherJob => (Verdict::False, "other_job"),
            Self::OtherModel => (Verdict::False, "other_model"),
            Self::OtherListing(_) => (Verdict::Undecided, "other_listing"),
            Self::NoListing => (Verdict::Undecided, "no_listing"),
            Self::OtherInput => (Verdict::False, "other_input"),
            Self::OtherText => (Verdict::False, "other_text"),
            Self::OtherSpacing => (Verdict::Undecided, "other_spacing"),
            Self::TextWithin => (Verdict::Undecided, "text_within"),
            Self::TextUnread => (Verdict::Undecided, "text_unread"),
            Self::NotComparable => (Verdict::Undecided, "not_comparable"),
        }
    }

    /// What the recipient can do next.
    #[must_use]
    pub fn advice(&self) -> String {
        let advice: &str = match self {
            Self::NotAProof => {
                "It may be an error message that was saved in its place. Ask the sender for the \
                 proof file."
            }
            Self::WebPage => {
                "Download the proof file itself, not the page that shows it. You may have to \
                 sign in first."
            }
            Self::CutOff => {
                "Download it again, or ask the sender for the original file as an attachment."
            }
            Self::Wrapped | Self::Malformed => {
                "Ask the sender for the original file as an attachment."
            }
            Self::Reencoded => {
                "Ask the sender for the original file as an attachment, and do not save it from \
                 an editor."
            }
            Self::UnknownVersion => "Get one from a source you trust, not from the sender.",
            Self::Altered(_) => "Do not rely on this file. Ask the sender for the original.",
            Self::NoCheckpoint { size } => &format!(
                "Ask a source you trust, not the sender, for the checkpoint of size {size}."
            ),
            Self::EarlyCheckpoint { size } => &format!(
                "Ask a source you trust, not the sender, for the checkpoint of size {size}. If \
                 it has none, the file is of another chain, of a test chain that was since \
                 restarted, or forged."
            ),
            Self::NoPath { size } => &format!(
                "Get it from any node or site of your checkpoint's chain, or ask a source you \
                 trust, not the sender, for the checkpoint of size {size}."
            ),
            Self::CheckpointsUnlinked => "Get it from any node or site of their chain.",
            Self::CheckpointsConflict => {
                "They are of different chains, or one of their sources is wrong."
            }
            Self::OtherHistory => {
                "The file is of another chain, of a test chain that was since restarted, or \
                 forged. If your checkpoint is of the right chain, do not rely on the file. \
                 Never take a checkpoint from the sender."
            }
            Self::NotInHistory => "Do not rely on this file.",
            Self::OtherJob => "Ask the sender for the proof of your request.",
            Self::OtherModel => "Ask the sender which model was used, and why.",
            Self::OtherListing(_) => {
                "Do not rely on it, even if the names look alike. To find out whether it is the \
                 same model, ask the member that listed yours for its root, and expect that."
            }
            Self::NoListing => {
                "It may be the same model. Ask the member that listed yours for its root, and \
                 expect that."
            }
            Self::OtherInput => "Verify it without your input to see what the model got.",
            Self::OtherText | Self::TextWithin => {
                "Verify it without your text to see what the model got."
            }
            Self::OtherSpacing => {
                "Copying can cause that, but it can also change an answer. Verify it without \
                 your text to see what the model got."
            }
            Self::TextUnread => "Verify it without your text to see which parts were not read.",
            Self::NotComparable => {
                "Ask the sender for a proof with both the request and its answer."
            }
        };
        advice.to_owned()
    }

    /// The size of the checkpoint that would decide the proof without a path.
    #[must_use]
    pub const fn needed_size(&self) -> Option<u64> {
        match self {
            Self::NoCheckpoint { size }
            | Self::EarlyCheckpoint { size }
            | Self::NoPath { size } => Some(*size),
            _ => None,
        }
    }
}
