//! Reports why a node has halted, that is, stopped because of a fatal error. The reason is written
//! to `run/halt.json` and printed on stderr. `lifecycle` also exposes it as a metric.

use std::time::Duration;

use actors::supervisor::{Fatal, HaltReason};
use api::{ErrorCode, Exit, Problem};
use keystore::file::write_private;
use serde_json::json;

use crate::clock;
use crate::home::Home;

/// How long a halted node keeps serving metrics: three scrapes at the 15 s interval of
/// `deploy/prometheus/prometheus.yml`, so that the alert `PalisadeHalted` can fire.
pub(crate) const METRICS_TIME: Duration = Duration::from_secs(45);

/// Writes the halt reason to `run/halt.json`, which `palisade status` prints.
pub(crate) fn write_file(home: &Home, fatal: &Fatal) {
    let halt = json!({
        "schema": "palisade.halt/1",
        "reason": fatal.reason.name(),
        "detail": fatal.detail,
        "code": fatal.reason.exit_code(),
        "height": fatal.height,
        "evidence": fatal.evidence,
        "time": clock::rfc3339(clock::unix_seconds()),
    });
    if let Err(problem) = write_private(&home.halt_file(), halt.to_string().as_bytes()) {
        tracing::error!(detail = %problem.detail, "halt_note_failed");
    }
}

/// Converts the halt reason to the error that is printed on stderr. All reasons but `Durability`
/// share the error code `internal`; the exit code tells them apart. `Durability` keeps the default
/// hint of `storage.failed`, because a full disk may have left no room for `halt.json`.
pub(crate) fn problem(fatal: &Fatal) -> Problem {
    let detail = format!("{}: {}", fatal.reason.name(), fatal.detail);
    let problem = match fatal.reason {
        HaltReason::Durability => Problem::new(ErrorCode::StorageFailed, detail),
        _ => Problem::new(ErrorCode::Internal, detail)
            .hint("palisade status shows run/halt.json; do not delete sign-state"),
    };
    problem.exit(Exit::of(fatal.reason.exit_code()))
}

/// Removes the halt file when the node starts again.
pub(crate) fn remove_file(home: &Home) {
    drop(std::fs::remove_file(home.halt_file()));
}
