//! Tests of spares. A spare is a process that the launcher creates in advance for the next job.
//!
//! Goal: a spare behaves like a process that is created on demand, and losing it causes no error.
//! Method: kill spares, or request a job that needs another configuration.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_sandbox::{Profile, RunOutcome, RunReport, SetupStage};

use crate::killed::{children_now, wait_while};
use crate::setup::{self, with_scratch};

/// The pid of a launcher's spare, once it waits for a job.
fn spare_of(launcher: u32) -> i32 {
    let deadline = palisade_clock::now() + setup::TIMEOUT;
    loop {
        assert!(palisade_clock::now() < deadline, "no spare");
        let Some(pid) = children_now(launcher).get(1).copied() else {
            std::thread::yield_now();
            continue;
        };
        // An empty capability bounding set shows that the spare has completed its setup.
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let caps = status.lines().find(|line| line.starts_with("CapBnd:"));
        if caps.is_some_and(|line| line.ends_with("0000000000000000")) {
            return pid;
        }
        std::thread::yield_now();
    }
}

fn has_pidfd(pid: u32) -> bool {
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten();
    let mut targets = descriptors.filter_map(|entry| std::fs::read_link(entry.path()).ok());
    targets.any(|target| target.to_string_lossy().contains("pidfd"))
}

/// Whether the process of a job had completed this stage before it received the job.
fn completed_in_advance(report: &RunReport, stage: SetupStage) -> bool {
    let time = |target| {
        let mut times = report.stage_times.iter();
        times.find(|(stage, _)| *stage == target).unwrap().1
    };
    time(stage) < time(SetupStage::Request)
}

#[test]
#[ignore = "needs user namespaces"]
fn a_job_runs_in_the_process_that_waited_for_it() {
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap();
    for _ in 0..3 {
        let spare = spare_of(launcher);
        let report = setup::run(&mut slot, setup::spec(Profile::Runner, &["exit", "3"]));
        assert_eq!(report.outcome, RunOutcome::Exited(3));
        // A spare runs only one job, so the next spare is a new process.
        assert_ne!(spare_of(launcher), spare);
        assert!(completed_in_advance(&report, SetupStage::Clone));
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn a_job_runs_after_its_spare_was_killed() {
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap();
    for profile in setup::profiles() {
        let spare = spare_of(launcher);
        kill(Pid::from_raw(spare), Signal::SIGKILL).unwrap();
        // The launcher reaps the spare, then tells the slot, and only then closes its pidfd.
        wait_while(|| std::path::Path::new(&format!("/proc/{spare}")).exists());
        wait_while(|| has_pidfd(launcher));
        let report = setup::run(&mut slot, setup::spec(profile, &["exit", "4"]));
        assert_eq!(report.outcome, RunOutcome::Exited(4), "{profile:?}");
        assert_eq!(slot.launcher_pid(), Some(launcher));
    }
}

/// For a native program, the init process is also created in advance.
#[test]
#[ignore = "needs user namespaces"]
fn the_init_of_a_native_job_waited_for_it() {
    let mut slot = setup::slot();
    for _ in 0..3 {
        let report = setup::run(&mut slot, setup::spec(Profile::Native, &["exit", "3"]));
        assert_eq!(report.outcome, RunOutcome::Exited(3));
        spare_of(slot.launcher_pid().unwrap());
    }
    let report = setup::run(&mut slot, setup::spec(Profile::Native, &["identity"]));
    let stdout = String::from_utf8(report.stdout.clone()).unwrap();
    assert!(stdout.starts_with("pid 2\n"), "{stdout}");
    assert!(completed_in_advance(&report, SetupStage::Init));
}

/// A spare with another configuration never receives the job, so the job runs however the spare ends.
#[test]
#[ignore = "needs user namespaces"]
fn killing_an_unsuitable_spare_does_not_affect_the_job() {
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap();
    for round in 0..20 {
        kill(Pid::from_raw(spare_of(launcher)), Signal::SIGKILL).unwrap();
        let profile = [Profile::Native, Profile::Runner][round % 2];
        let report = setup::run(&mut slot, setup::spec(profile, &["exit", "4"]));
        assert_eq!(report.outcome, RunOutcome::Exited(4), "round {round}");
        assert_eq!(slot.launcher_pid(), Some(launcher), "round {round}");
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn killing_a_spare_while_it_receives_a_job_does_not_hang_the_slot() {
    let mut slot = setup::slot();
    for _ in 0..20 {
        let spare = spare_of(slot.launcher_pid().unwrap());
        kill(Pid::from_raw(spare), Signal::SIGKILL).unwrap();
        let started = palisade_clock::now();
        let report = setup::run(&mut slot, setup::spec(Profile::Runner, &["exit", "4"]));
        let ended = matches!(
            report.outcome,
            RunOutcome::Exited(4) | RunOutcome::LauncherLost | RunOutcome::Signaled(libc::SIGKILL)
        );
        assert!(ended, "{:?}", report.outcome);
        assert!(started.elapsed() < setup::TIMEOUT);
        let report = setup::run(&mut slot, setup::spec(Profile::Runner, &["exit", "5"]));
        assert_eq!(report.outcome, RunOutcome::Exited(5));
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn a_spare_with_another_configuration_is_discarded() {
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap();
    for _ in 0..2 {
        let report = setup::run(&mut slot, with_scratch(&["write-scratch", "made", "7"]));
        assert_eq!(report.outcome, RunOutcome::Exited(0), "{report:?}");
        let report =
            setup::run(&mut slot, setup::spec(Profile::Native, &["write-scratch", "made", "7"]));
        assert_eq!(report.outcome, RunOutcome::Exited(libc::ENOENT));
    }
    assert_eq!(slot.launcher_pid(), Some(launcher));
}

#[test]
#[ignore = "needs user namespaces"]
fn the_launcher_leaks_no_descriptors_over_many_jobs() {
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap();
    let open_fds = || {
        spare_of(launcher);
        let descriptors = std::fs::read_dir(format!("/proc/{launcher}/fd")).unwrap();
        descriptors.count()
    };
    // A single count can fall between two spares, when the launcher has fewer descriptors than at rest.
    let mut before = open_fds();
    for _ in 0..3 {
        setup::run(&mut slot, setup::spec(Profile::Runner, &["exit", "0"]));
        before = before.max(open_fds());
    }
    for round in 0..60 {
        let spec = if round % 3 == 0 {
            with_scratch(&["exit", "0"])
        } else {
            setup::spec(Profile::Runner, &["exit", "0"])
        };
        assert_eq!(setup::run(&mut slot, spec).outcome, RunOutcome::Exited(0));
    }
    // The spare can be ready before the launcher has closed the descriptors that it made for it.
    let deadline = palisade_clock::now() + setup::TIMEOUT;
    while open_fds() > before {
        assert!(palisade_clock::now() < deadline, "{} descriptors, {before} before", open_fds());
        std::thread::yield_now();
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn a_dropped_slot_leaves_no_spare() {
    let slot = setup::slot();
    let spare = spare_of(slot.launcher_pid().unwrap());
    drop(slot);
    // The launcher has reaped the spare, so not even a zombie remains.
    assert!(!std::path::Path::new(&format!("/proc/{spare}")).exists());
}
