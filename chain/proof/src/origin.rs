//! The published files from which a model was built, according to its author.
//!
//! Anybody can write any origin into a card. It is confirmed only by importing those files again and
//! getting the same root.

use std::fmt;

use bincode::{Decode, Encode};
use palisade_primitives::byte_enum;
use palisade_primitives::digest::Digest;

use crate::card::Task;

/// The longest name of an owner or a repository on the Hugging Face Hub.
const NAME_BYTES_MAX: usize = 96;
const COMMIT_DIGITS: usize = 40;
const OPTIONS_MAX: usize = 3;

byte_enum! {
    /// How the weights of a model are stored. Fewer bits change its answers.
    Precision, "not a precision" {
        F32 = 1, "f32";
        Int8 = 2, "int8";
        Int4 = 3, "int4";
    }
}

impl fmt::Display for Precision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// What an auditor needs to derive a model's root again. Its strings are untrusted.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Origin {
    /// `owner/name` on the Hugging Face Hub. It is empty for a local folder, and so is the commit.
    pub repository: String,
    pub commit: String,
    pub precision: Precision,
    /// The version of the rules by which the graph was written.
    pub recipe: u32,
    /// Further options of the import that the root depends on, such as `--pooling cls`.
    pub options: Vec<String>,
    /// The files that were read, sorted by name.
    pub files: Vec<SourceFile>,
}

/// A file of a model's source.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SourceFile {
    /// Its path within the repository or folder.
    pub name: String,
    pub sha256: Digest,
}

impl Origin {
    /// The command that imports the model again. Readers paste it into a shell, so it is `None` unless
    /// the repository is a plain name, the commit a full hash, and each option a known one. It sets
    /// a name, because the default one could replace that of a model which the reader trusts.
    #[must_use]
    pub fn import_command(&self, task: Task) -> Option<String> {
        let Self { repository, commit, precision, recipe, options, .. } = self;
        let is_safe = commit.len() == COMMIT_DIGITS
            && commit.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
            && repository.splitn(2, '/').all(is_plain_name)
            && options.len() <= OPTIONS_MAX
            && options.iter().all(|option| is_known_option(option));
        let command = format!(
            "palisade model import {repository} --revision {commit} --task {} \
             --precision {precision} --recipe {recipe} --name claimed",
            task.name()
        );
        is_safe.then(|| [&[command], &options[..]].concat().join(" "))
    }
}

fn is_known_option(option: &str) -> bool {
    match option.split_once(' ') {
        Some(("--pooling", kind)) => matches!(kind, "mean" | "cls" | "last-token"),
        Some(("--tokens-max", count)) => {
            (1..=10).contains(&count.len()) && count.bytes().all(|digit| digit.is_ascii_digit())
        }
        _ => option == "--no-chat-template",
    }
}

fn is_plain_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}
