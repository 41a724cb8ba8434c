//! Finds out why a node did not start: its last error, its exit code, or a full disk.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

use palisade_api::{ErrorCode, Problem, StorageFault};

use crate::error;
use crate::files::NetDir;

/// Number of bytes that are read from the end of a log to find its last line.
const LOG_END_BYTES: u64 = 64 << 10;
/// What precedes a fatal error in the log of `nats-server`.
const BROKER_FATAL: &str = " [FTL] ";
/// Free space below which a disk counts as full.
const FREE_BYTES_MIN: u64 = 1 << 20;

/// Error for a node, broker or worker that ended before the testnet was ready.
pub(super) fn startup_failure(dir: &NetDir, node: &str, exit_code: Option<i32>) -> Problem {
    let home = dir.home(node);
    let exit = match exit_code {
        Some(code) => format!("exit code {code}"),
        None => "killed by a signal".to_owned(),
    };
    let mut causes: Vec<String> = last_problem(&dir.log(node)).into_iter().collect();
    // Check the log too: after a large write fails, `is_full` can still see free space.
    let write_failed =
        causes.iter().any(|cause| StorageFault::quoted_in(cause) == Some(StorageFault::NoSpace));
    let full = write_failed || is_full(&home);
    if full && !write_failed {
        causes.push(no_space_message(&home));
    }
    if causes.is_empty() {
        causes.push(format!("see {}", dir.log(node).display()));
    }
    let detail = format!("{node} ended while starting, {exit}: {}", causes.join("; "));
    if full {
        return error::disk_full(detail);
    }
    let logged =
        last_line(&dir.log(node)).and_then(|line| serde_json::from_str::<Problem>(&line).ok());
    // The log of a worker without a sandbox has nothing to add to its own remedy.
    if let Some(problem) = logged.filter(|problem| problem.code == ErrorCode::SandboxTierTooLow) {
        return error::unavailable(detail, problem.hint);
    }
    let hint = format!("`palisade testnet logs {node}` shows its log");
    error::unavailable(detail, hint)
}

/// Error for nodes that run but commit no block.
pub(super) fn no_first_block(dir: &NetDir, seconds: u64) -> Problem {
    let detail = format!("no first block within {seconds} s");
    if is_full(dir.path()) {
        return error::disk_full(format!("{detail}: {}", no_space_message(dir.path())));
    }
    error::unavailable(detail, "`palisade testnet logs` shows the logs of the nodes")
}

/// Error for a node whose workers run, but do not join its pool.
pub(super) fn missing_workers(node: &str, seconds: u64) -> Problem {
    let detail = format!("the workers of {node} did not join its pool within {seconds} s");
    let hint = format!(
        "`palisade testnet logs {node}` and `palisade testnet logs {node}-worker-1` show why"
    );
    error::unavailable(detail, hint)
}

fn no_space_message(path: &Path) -> String {
    format!("no space is left on the disk of {}", path.display())
}

/// Whether the volume of a folder is full.
fn is_full(path: &Path) -> bool {
    nix::sys::statvfs::statvfs(path).is_ok_and(|volume| {
        let free = volume.blocks_available().saturating_mul(volume.fragment_size());
        free < FREE_BYTES_MIN
    })
}

/// Returns title and detail of the fatal error at the end of a node's log. A failing node prints a
/// JSON problem document as its last line.
pub(crate) fn last_problem(log: &Path) -> Option<String> {
    let last = last_line(log)?;
    if let Some((_, fatal)) = last.split_once(BROKER_FATAL) {
        return Some(fatal.to_owned());
    }
    serde_json::from_str::<Problem>(&last).ok().map(|problem| problem.to_string())
}

fn last_line(log: &Path) -> Option<String> {
    let mut file = File::open(log).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_END_BYTES))).ok()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    text.lines().rfind(|line| !line.trim().is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure_with_log(log: &str) -> Problem {
        let folder = tempfile::tempdir().unwrap();
        let dir = NetDir::at(folder.path());
        std::fs::create_dir_all(dir.home("bob")).unwrap();
        std::fs::write(dir.log("bob"), log).unwrap();
        let error = startup_failure(&dir, "bob", Some(76));
        // The command has its own exit code; that of the node appears only in the message.
        assert_eq!(error.exit_code, 4);
        error
    }

    #[test]
    fn the_last_logged_error_is_reported() {
        let detail = "cannot write x: No space left on device";
        let line = Problem::new(palisade_api::ErrorCode::StorageFailed, detail).to_json_line();
        let error = failure_with_log(&format!("{{\"message\":\"node_starting\"}}\n{line}\n\n"));
        assert!(error.detail.contains("bob ended while starting, exit code 76"), "{error}");
        assert!(error.detail.contains("cannot write x: No space left"), "{error}");
        assert!(error.hint.contains("--fresh"), "{}", error.hint);
    }

    #[test]
    fn a_worker_without_a_sandbox_keeps_its_remedy() {
        let folder = tempfile::tempdir().unwrap();
        let dir = NetDir::at(folder.path());
        std::fs::create_dir_all(dir.home("bob-worker-1")).unwrap();
        let logged = Problem::new(ErrorCode::SandboxTierTooLow, "no Landlock").hint("Upgrade.");
        std::fs::write(dir.log("bob-worker-1"), logged.to_json_line()).unwrap();
        let error = startup_failure(&dir, "bob-worker-1", Some(8));
        assert_eq!(error.hint, "Upgrade.");
        assert!(error.detail.ends_with("no Landlock"), "{error}");
    }

    #[test]
    fn the_fatal_error_of_a_broker_is_reported() {
        let error = failure_with_log("[7] 2026/09/21 14:13:20.123456 [FTL] address in use\n");
        assert!(error.detail.ends_with("76: address in use"), "{error}");
    }

    #[test]
    fn without_a_logged_error_the_log_path_is_reported() {
        for log in ["", "noise\n", "{\"message\":\"node_started\"}\n"] {
            let error = failure_with_log(log);
            assert!(error.detail.contains("log.jsonl"), "{error}");
        }
    }
}
