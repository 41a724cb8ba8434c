//! The published files from which a model was built, according to its author.
//!
//! Anybody can write any origin into a model. It is confirmed only by importing those files again and
//! getting the same root.

use palisade_primitives::manifest::ModelOrigin;
use serde::Serialize;

/// The longest name of an owner or a repository on the Hugging Face Hub.
const NAME_BYTES_MAX: usize = 96;
const COMMIT_DIGITS: usize = 40;
const OPTIONS_MAX: usize = 3;

/// A [`ModelOrigin`] that is safe to print. A proof shows only that the model's author wrote it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ClaimedOrigin {
    pub repository: String,
    pub commit: String,
    pub precision: String,
    /// If the claim is true, this command prints the model's root.
    pub command: String,
}

impl ClaimedOrigin {
    /// `None` unless the origin names a well-formed public source.
    #[must_use]
    pub fn of(origin: &ModelOrigin) -> Option<Self> {
        let ModelOrigin { repository, commit, precision, .. } = origin.clone();
        Some(Self { repository, commit, precision, command: import_command(origin)? })
    }
}

/// The command that imports the model again. Readers paste it into a shell, so it is `None` unless
/// the repository is a plain name, the commit a full hash, and each option a known one. It sets
/// a name, because the default one could replace that of a model which the reader trusts.
#[must_use]
pub fn import_command(origin: &ModelOrigin) -> Option<String> {
    let ModelOrigin { repository, commit, task, precision, recipe, options } = origin;
    let is_safe = commit.len() == COMMIT_DIGITS
        && commit.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
        && repository.splitn(2, '/').chain([task.as_str(), precision]).all(is_plain_name)
        && options.len() <= OPTIONS_MAX
        && options.iter().all(|option| is_known_option(option));
    let command = format!(
        "palisade model import {repository} --revision {commit} --task {task} \
         --precision {precision} --recipe {recipe} --name claimed"
    );
    is_safe.then(|| [&[command], &options[..]].concat().join(" "))
}

fn is_known_option(option: &str) -> bool {
    match option.split_once(' ') {
        Some(("--pooling", kind)) => matches!(kind, "mean" | "cls" | "last-token"),
        Some(("--tokens-max", count)) => {
            (1..=10).contains(&count.len()) && count.bytes().all(|digit| digit.is_ascii_digit())
        }
        Some(("--policy", policy)) => {
            policy.starts_with(|first: char| first.is_ascii_alphanumeric())
                && policy
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"._-:=,".contains(&byte))
        }
        _ => option == "--no-chat-template",
    }
}

fn is_plain_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_shown_only_if_a_shell_takes_it_for_one_plain_word() {
        assert!(is_known_option("--policy identity_hate:keep=0,ask-a-human=0.5,remove=0.8"));
        for policy in
            ["", "--force", "a:b=0 --name own", "a:b=0;id", "a:$(id)=0", "a:~=0", "a:b=0\n"]
        {
            assert!(!is_known_option(&format!("--policy {policy}")), "{policy}");
        }
    }
}
