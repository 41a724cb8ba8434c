//! Goal: a failure in a job's setup is reported with its `SetupStage`. Method: start the launcher
//! with a seccomp filter that makes one system call fail, or kills the process that makes it.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use palisade_sandbox::{RunOutcome, RunReport, Sandbox, SetupStage, Slot};
use serde_json::{Value, json};

use crate::setup;

/// A seccomp condition that argument `index` equals `value`. It selects one call among several uses
/// of the same system call.
fn arg_equals(index: u32, value: u64) -> Value {
    json!([{"index": index, "type": "dword", "op": "eq", "val": value, "comment": "this one"}])
}

/// Setup stages, each with a system call that it needs and the arguments that identify that call.
pub(crate) fn stage_syscalls() -> Vec<(SetupStage, &'static str, Value)> {
    let mount_flags = |flags: libc::c_ulong| arg_equals(3, flags);
    let prctl = |option: i32| arg_equals(0, u64::from(option.unsigned_abs()));
    // `std::fs::write` opens `uid_map` and `gid_map` with these flags. The launcher opens nothing
    // else for writing.
    let for_writing = libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC | libc::O_CLOEXEC;
    vec![
        (SetupStage::Clone, "clone3", Value::Null),
        (SetupStage::IdMap, "openat", arg_equals(2, u64::from(for_writing.unsigned_abs()))),
        // Inside its user namespace, a job has the user and group id 1000.
        (SetupStage::Identity, "setresgid", arg_equals(0, 1000)),
        (SetupStage::Identity, "setresuid", arg_equals(0, 1000)),
        (SetupStage::ParentDeath, "poll", arg_equals(1, 1)),
        (SetupStage::Session, "setsid", Value::Null),
        (SetupStage::Hostname, "sethostname", Value::Null),
        (SetupStage::Priority, "getpriority", Value::Null),
        (SetupStage::Priority, "setpriority", Value::Null),
        (SetupStage::MountPrivate, "mount", mount_flags(libc::MS_REC | libc::MS_PRIVATE)),
        (SetupStage::Root, "mount_setattr", Value::Null),
        (SetupStage::Root, "open_tree", Value::Null),
        (SetupStage::Pivot, "pivot_root", Value::Null),
        (SetupStage::Pivot, "umount2", Value::Null),
        (SetupStage::Mdwe, "prctl", prctl(libc::PR_SET_MDWE)),
        (SetupStage::Capabilities, "prctl", prctl(libc::PR_SET_SECUREBITS)),
        (SetupStage::Capabilities, "prctl", prctl(libc::PR_CAPBSET_DROP)),
        (SetupStage::Capabilities, "capset", Value::Null),
        (
            SetupStage::Scratch,
            "mount",
            mount_flags(libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC),
        ),
        (SetupStage::Rlimit, "prlimit64", arg_equals(1, u64::from(libc::RLIMIT_NPROC))),
        (SetupStage::Landlock, "landlock_add_rule", Value::Null),
        (SetupStage::Landlock, "landlock_restrict_self", Value::Null),
        (SetupStage::Descriptors, "dup3", Value::Null),
        (SetupStage::Init, "clone", arg_equals(0, u64::from(libc::SIGCHLD.unsigned_abs()))),
        (SetupStage::Seccomp, "seccomp", arg_equals(0, u64::from(libc::SECCOMP_SET_MODE_FILTER))),
        (SetupStage::Exec, "execveat", Value::Null),
    ]
}

/// Creates a launcher that runs, with its jobs, under a seccomp filter that injects a fault. It is a
/// symlink to the test binary, which reads the filter from a JSON file next to the link.
pub(crate) fn faulty_launcher(
    directory: &Path,
    action: &Value,
    call: &str,
    arguments: &Value,
) -> PathBuf {
    let path = directory.join("launcher");
    symlink(setup::testbed(), &path).unwrap();
    let mut rule = json!({"syscall": call, "comment": "the step under test"});
    if !arguments.is_null() {
        rule["args"] = arguments.clone();
    }
    let filter = json!({"rig": {
        "mismatch_action": "allow", "match_action": action, "filter": [rule],
    }});
    std::fs::write(path.with_extension("json"), filter.to_string()).unwrap();
    path
}

/// A slot with a [`faulty_launcher`].
struct FaultySlot {
    _directory: tempfile::TempDir,
    slot: Slot,
}

impl FaultySlot {
    fn new(index: u32, action: &Value, call: &str, arguments: &Value) -> FaultySlot {
        let directory = tempfile::tempdir().unwrap();
        let path = faulty_launcher(directory.path(), action, call, arguments);
        let sandbox: &Sandbox = setup::sandbox();
        let config = sandbox.slot(index).unwrap().with_launcher(path);
        FaultySlot { _directory: directory, slot: Slot::spawn(config).unwrap() }
    }

    /// Runs a job that goes through every setup stage.
    fn run(&mut self) -> RunReport {
        setup::run(&mut self.slot, setup::with_scratch(&["exit", "0"]))
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn every_stage_that_fails_is_named_with_its_errno() {
    for (index, (stage, call, arguments)) in (400..).zip(stage_syscalls()) {
        // An errno that none of these calls returns otherwise.
        let action = json!({"errno": libc::EL2HLT});
        let mut faulty = FaultySlot::new(index, &action, call, &arguments);
        let expected = RunOutcome::SetupFailed { stage, errno: libc::EL2HLT };
        // Run twice: after the process created in advance (the spare) failed, and without a spare.
        for _ in 0..2 {
            let report = faulty.run();
            assert_eq!(report.outcome, expected, "{call}");
        }
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn a_job_killed_at_any_stage_is_reported_and_the_launcher_survives() {
    for (index, (stage, call, arguments)) in (440..).zip(stage_syscalls()) {
        if matches!(stage, SetupStage::Clone | SetupStage::IdMap) {
            // The launcher makes these calls, so it would be killed itself.
            continue;
        }
        let action = json!("kill_process");
        let mut faulty = FaultySlot::new(index, &action, call, &arguments);
        let launcher = faulty.slot.launcher_pid();
        for _ in 0..2 {
            let report = faulty.run();
            let ended = matches!(
                report.outcome,
                RunOutcome::SeccompViolation | RunOutcome::Signaled(libc::SIGSYS)
            );
            assert!(ended, "{call}: {:?}", report.outcome);
        }
        assert_eq!(faulty.slot.launcher_pid(), launcher, "{call}");
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn a_launcher_killed_by_its_own_step_is_replaced() {
    for (index, call) in (470..).zip(["clone3"]) {
        let mut faulty = FaultySlot::new(index, &json!("kill_process"), call, &Value::Null);
        for _ in 0..3 {
            assert_eq!(faulty.run().outcome, RunOutcome::LauncherLost);
        }
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn a_failure_to_duplicate_job_descriptors_is_reported_as_stage_request() {
    let duplicate = arg_equals(1, u64::from(libc::F_DUPFD_CLOEXEC.unsigned_abs()));
    let mut rule = duplicate.as_array().unwrap().clone();
    // 65 is `request::JOB_FD_FLOOR`, the lowest number for the duplicates of a job's descriptors.
    rule.push(json!({"index": 2, "type": "dword", "op": "eq", "val": 65, "comment": "the job's"}));
    let action = json!({"errno": libc::EMFILE});
    let mut faulty = FaultySlot::new(480, &action, "fcntl", &Value::Array(rule));
    let expected = RunOutcome::SetupFailed { stage: SetupStage::Request, errno: libc::EMFILE };
    assert_eq!(faulty.run().outcome, expected);
}

/// Goal: a node with too many open files does not lose its launcher. Method: run a job from a
/// separate process whose limit of open files is lowered.
#[test]
fn a_failure_to_create_pipes_is_reported_as_stage_request() {
    let work = tempfile::tempdir().unwrap();
    let output = Command::new(setup::testbed())
        .args(["run-without-pipes", work.path().to_str().unwrap()])
        .output()
        .unwrap();
    let outcome = format!("setup_failed at Request, errno {}\n", libc::EMFILE);
    assert_eq!(String::from_utf8_lossy(&output.stdout), outcome);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn every_setup_stage_is_tested() {
    let exceptions = [
        // The two tests above cover this stage.
        SetupStage::Request,
        // This cannot fail, because the launcher has set the same flag before.
        SetupStage::NoNewPrivileges,
    ];
    for stage in SetupStage::ALL {
        let tested = stage_syscalls().iter().any(|(tested, _, _)| *tested == stage);
        assert!(tested || exceptions.contains(&stage), "{stage:?}");
    }
}
