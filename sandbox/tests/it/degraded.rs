//! Goal: a host without user namespaces runs only jobs of the runner profile, and only if
//! `allow_degraded` contains `namespaces`. Method: run the test binary in a user namespace whose
//! `user.max_user_namespaces` is 0.

use std::process::Command;

use crate::setup;

/// Runs the test binary's command `tier` where no namespace can be created, and returns its output:
/// the isolation tier and the outcome of a job in each profile. Returns `None` if this host cannot
/// simulate that.
fn without_namespaces(allow_degraded: &str) -> Option<String> {
    let work = tempfile::tempdir().unwrap();
    let script = "echo 0 > /proc/sys/user/max_user_namespaces && exec \"$0\" \"$@\"";
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "sh", "-c", script])
        .arg(setup::testbed())
        .args(["tier", work.path().to_str().unwrap(), allow_degraded])
        .output();
    match output {
        Ok(output) if !output.stdout.is_empty() => {
            Some(String::from_utf8_lossy(&output.stdout).into_owned())
        }
        failed => {
            setup::skip(&format!("no user namespace in which to forbid others: {failed:?}"));
            None
        }
    }
}

#[test]
fn without_namespaces_no_job_runs_unless_allowed() {
    if let Some(text) = without_namespaces("cgroup") {
        assert!(text.contains("needs allow_degraded = [\"namespaces\"]"), "{text}");
    }
}

#[test]
fn if_allowed_only_runner_jobs_run_without_namespaces() {
    if let Some(text) = without_namespaces("namespaces") {
        assert!(text.contains("no-namespaces"), "{text}");
        assert!(text.contains("runner exited 4\n"), "{text}");
        assert!(text.contains("native refused\n"), "{text}");
    }
}
