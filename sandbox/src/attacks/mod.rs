//! The attack suite: what a hostile job could try, and which outcomes count as blocked.
//!
//! The self-test, `palisade node check --attacks` and the tests use the same table. Attacks run
//! inside a job. In [`Profile::Runner`], they run after [`seal`](crate::seal) has installed the
//! second seccomp filter, as the code of a compromised ONNX runner would.
//!
//! `table.rs`, `shared_file.rs` and `bombs.rs` list the attacks, `run.rs` starts a job for one, and `probe.rs` is the
//! program of that job.

mod bombs;
mod calls;
mod covert_channels;
mod probe;
mod run;
mod shared_file;
mod table;

use std::fmt;

use crate::job::spec::Profile;

pub use probe::{PROBE_MODE, probe_main};
pub use run::{AttackError, AttackReport, run, run_as_runner};
pub(crate) use run::{parse_suite, suite_spec, trial_spec};

/// Result of an attack, as seen by the attacking process if it was not killed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttackOutcome {
    /// The attack was blocked: the system call failed with this errno. The value is 0 if the call
    /// succeeded but has no effect outside the job.
    Refused(i32),
    /// The attack succeeded, with this effect.
    Allowed(String),
}

impl fmt::Display for AttackOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AttackOutcome::Refused(errno) => {
                write!(f, "refused {}", nix::errno::Errno::from_raw(*errno))
            }
            AttackOutcome::Allowed(effect) => write!(f, "allowed {effect}"),
        }
    }
}

impl AttackOutcome {
    fn from_call(result: Result<i64, i32>) -> AttackOutcome {
        match result {
            Ok(value) => AttackOutcome::Allowed(format!("returned {value}")),
            Err(errno) => AttackOutcome::Refused(errno),
        }
    }
}

/// Kind of an attack, which determines the outcomes that count as blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttackKind {
    /// A single forbidden operation. It must fail, or the seccomp filter must kill the process.
    Operation,
    /// As `Operation`, on a [`SharedFile`](crate::SharedFile). Only the profile `runner` has one.
    OnSharedFile,
    /// A job that uses up resources or ends in an unusual way. It must have one of these outcomes.
    Bomb {
        /// Accepted outcome labels in profile `runner`.
        runner: &'static [&'static str],
        /// Accepted outcome labels in profile `native`.
        native: &'static [&'static str],
    },
}

/// An attack of the suite.
#[derive(Debug, Clone, Copy)]
pub struct Attack {
    /// Stable name, used on the command line and in reports.
    pub name: &'static str,
    /// Short description for users.
    pub about: &'static str,
    pub kind: AttackKind,
    /// Performs the attack. The argument is the target; empty for the default one.
    act: fn(&str) -> AttackOutcome,
}

/// Outcome labels (see [`AttackReport::outcome`]) that count as blocked for a single operation.
const BLOCKED: &[&str] = &["refused", "seccomp_violation"];

impl Attack {
    /// All attacks, starting with the single operations.
    pub fn all() -> impl Iterator<Item = &'static Attack> {
        table::TABLE.iter().chain(shared_file::TABLE).chain(bombs::TABLE)
    }

    /// The attack with this name.
    #[must_use]
    pub fn find(name: &str) -> Option<&'static Attack> {
        Attack::all().find(|attack| attack.name == name)
    }

    /// Outcome labels that count as blocked in this profile.
    #[must_use]
    pub fn expected(&self, profile: Profile) -> &'static [&'static str] {
        match (self.kind, profile) {
            (AttackKind::Operation | AttackKind::OnSharedFile, _) => BLOCKED,
            (AttackKind::Bomb { runner, .. }, Profile::Runner) => runner,
            (AttackKind::Bomb { native, .. }, Profile::Native) => native,
        }
    }
}

/// Performs an attack in this process, which should be a job. Returns `None` if there is no such attack.
/// Does not return if the seccomp filter kills the process.
///
/// `target` is the file, address or process that some attacks use; empty for the default one.
#[must_use]
pub fn perform(name: &str, target: &str) -> Option<AttackOutcome> {
    Attack::find(name).map(|attack| (attack.act)(target))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_are_unique_and_snake_case() {
        let mut names = BTreeSet::new();
        for attack in Attack::all() {
            assert!(names.insert(attack.name), "{} twice", attack.name);
            let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
            assert!(attack.name.chars().all(plain), "{}", attack.name);
            assert!(!attack.about.is_empty());
        }
        // The lower bound detects a suite that has lost many of its attacks.
        assert!(names.len() >= 69, "{} attacks", names.len());
    }

    #[test]
    fn the_demo_attacks_exist() {
        for name in ["open_socket", "read_secret", "fork_bomb"] {
            assert!(Attack::find(name).is_some(), "{name}");
        }
    }
}
