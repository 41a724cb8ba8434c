//! Reports why a node has halted, that is, stopped because of a fatal error. The reason is written
//! to `run/halt.json` and printed on stderr. `lifecycle` also exposes it as a metric.

use std::time::Duration;

use palisade_actors::supervisor::{Fatal, HaltReason};
use palisade_api::governance::Upgrade;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::Home;
use palisade_keystore::file::write_private;
use serde::{Deserialize, Serialize};

use crate::upgrade::own_hash;

/// How long a halted node keeps serving metrics: three scrapes at the 15 s interval of
/// `deploy/prometheus/prometheus.yml`, so that the alert `PalisadeHalted` can fire.
pub(crate) const METRICS_TIME: Duration = Duration::from_secs(45);

/// How long a node that stops for an upgrade stays connected, so that its peers get its last votes and block.
pub(crate) const HANDOVER_TIME: Duration = Duration::from_secs(2);

/// The content of `run/halt.json`. The members are in alphabetical order, as in other documents.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HaltFile {
    /// SHA-256 of the binary that has halted.
    pub binary: Option<String>,
    /// Exit code of the node.
    pub code: u8,
    pub detail: String,
    /// Signed messages that prove the error, in hexadecimal.
    pub evidence: Vec<String>,
    pub height: Option<u64>,
    pub reason: String,
    pub schema: String,
    /// Time of the halt, in the format of RFC 3339.
    pub time: String,
    /// The upgrade for which the node has stopped.
    pub upgrade: Option<Upgrade>,
}

impl HaltFile {
    /// What the operator should do.
    pub fn hint(&self) -> String {
        let reason = HaltReason::ALL.into_iter().find(|reason| reason.name() == self.reason);
        problem(&Fatal::new(reason.unwrap_or(HaltReason::InvariantBroken), &self.detail)).hint
    }

    /// Reads the file of a node that has halted and has not been started since.
    pub fn read(home: &Home) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(home.halt_file()).ok()?).ok()
    }

    /// Removes the file, when the node starts again or its data is replaced.
    pub fn remove(home: &Home) {
        drop(std::fs::remove_file(home.halt_file()));
    }
}

/// Writes the halt reason to `run/halt.json`, which `palisade status` prints. A state that has
/// diverged is marked, so that the next start rebuilds it.
pub(crate) fn record(home: &Home, fatal: &Fatal) {
    if fatal.reason == HaltReason::Divergence
        && let Err(error) = palisade_storage::maintenance::mark_diverged(&home.data_dir())
    {
        tracing::error!(%error, "divergence_not_marked");
    }
    let halt = HaltFile {
        binary: own_hash().ok().map(|hash| hash.to_string()),
        code: fatal.reason.exit_code(),
        detail: fatal.detail.clone(),
        evidence: fatal.evidence.clone(),
        height: fatal.height,
        reason: fatal.reason.name().to_owned(),
        schema: "palisade.halt/1".to_owned(),
        time: palisade_clock::timestamp::rfc3339(palisade_clock::unix_seconds()),
        upgrade: fatal.upgrade.as_deref().cloned().map(Into::into),
    };
    let written = serde_json::to_vec(&halt)
        .map_err(|error| Problem::new(ErrorCode::Internal, error))
        .and_then(|bytes| write_private(&home.halt_file(), &bytes));
    // The disk may be the reason for the halt. The exit code and stderr still report it.
    if let Err(problem) = written {
        tracing::error!(detail = %problem.detail, "halt_note_failed");
    }
}

/// Converts the halt reason to the error that is printed on stderr. `Durability` keeps the hint of
/// `storage.failed`, because a full disk may have left no space for `halt.json`.
pub(crate) fn problem(fatal: &Fatal) -> Problem {
    let code = match fatal.reason {
        HaltReason::Stuck => ErrorCode::HaltStuck,
        HaltReason::InvariantBroken => ErrorCode::HaltInvariant,
        HaltReason::OwnKeyInEvidence => ErrorCode::HaltOwnEvidence,
        HaltReason::Doppelganger => ErrorCode::HaltDoppelganger,
        HaltReason::Divergence => ErrorCode::HaltDivergence,
        HaltReason::Upgrade => ErrorCode::UpgradeNeeded,
        HaltReason::SignState => ErrorCode::HaltSignState,
        HaltReason::Durability => ErrorCode::StorageFailed,
        HaltReason::Fork => ErrorCode::HaltFork,
        HaltReason::Configuration => ErrorCode::ConfigInvalid,
    };
    let detail = match fatal.reason {
        HaltReason::Upgrade => fatal.detail.clone(),
        reason => format!("{}: {}", reason.name(), fatal.detail),
    };
    Problem::new(code, detail).exit(Exit::of(fatal.reason.exit_code()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_halt_has_a_title_of_its_own_and_the_exit_code_of_its_error() {
        let mut titles = BTreeSet::from([ErrorCode::Internal.info().title.to_owned()]);
        for reason in HaltReason::ALL {
            let problem = problem(&Fatal::new(reason, "detail"));
            assert_eq!(problem.code.info().exit.code(), reason.exit_code(), "{reason:?}");
            assert!(titles.insert(problem.title), "{reason:?}");
        }
    }
}
