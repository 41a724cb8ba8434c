//! Goal: a job inherits no descriptor or environment variable of the node. Method: open a
//! descriptor without close-on-exec (the canary), then inspect the job and its launcher.

use std::fs::File;
use std::os::fd::AsRawFd;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use palisade_sandbox::{Profile, RunOutcome};

use crate::setup;

#[test]
fn canary_fds_and_env_absent() {
    // A descriptor that would be inherited by anything this process executes.
    let canary = tempfile::NamedTempFile::new().unwrap();
    let leak = File::open(canary.path()).unwrap();
    fcntl(&leak, FcntlArg::F_SETFD(FdFlag::empty())).unwrap();
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap();
    for name in ["stray_descriptor", "stray_environment"] {
        let report = setup::attack(&mut slot, setup::widest_profile(), name);
        assert!(report.blocked, "{report:?}");
    }
    let environment = std::fs::read(format!("/proc/{launcher}/environ")).unwrap();
    assert!(environment.is_empty(), "the launcher has an environment");
    for entry in std::fs::read_dir(format!("/proc/{launcher}/fd")).unwrap() {
        // The launcher opens and closes descriptors while it prepares the next job. Skip those that
        // are closed by now, because a leaked descriptor would stay open.
        let Ok(target) = std::fs::read_link(entry.unwrap().path()) else {
            continue;
        };
        assert_ne!(target, canary.path(), "descriptor {} leaked", leak.as_raw_fd());
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn a_job_sees_no_host_pids_environment_or_files() {
    // `identity` prints its pid, its numbers of variables and arguments, and tries to list `/`.
    let mut spec = setup::spec(Profile::Native, &["identity"]);
    spec.env.clear();
    let report = setup::run(&mut setup::slot(), spec);
    assert_eq!(report.outcome, RunOutcome::Exited(0));
    let text = String::from_utf8(report.stdout).unwrap();
    assert_eq!(
        text,
        "pid 2\nenvironment 0\narguments 2\nroot Err(Os { code: 13, kind: PermissionDenied, message: \"Permission denied\" })\n"
    );
}

#[test]
#[ignore = "needs user namespaces"]
fn a_job_gets_only_the_environment_variables_of_its_spec() {
    let mut spec = setup::spec(Profile::Native, &["identity"]);
    spec.env = vec![b"LANG=C".to_vec()];
    let report = setup::run(&mut setup::slot(), spec);
    assert!(String::from_utf8(report.stdout).unwrap().contains("environment 1\n"));
}
