//! Tests of jobs that exhaust a resource, such as fork bombs and memory bombs. Each must end with
//! the right outcome and leave the host unaffected.

use std::process::Command;
use std::time::Duration;

use palisade_sandbox::attacks::{Attack, AttackKind};
use palisade_sandbox::{Degradation, Profile, RunOutcome};

use crate::setup;

#[test]
fn bombs_have_typed_outcomes() {
    let mut slot = setup::slot();
    for attack in Attack::all().filter(|attack| matches!(attack.kind, AttackKind::Bomb { .. })) {
        for profile in setup::profiles() {
            let report = setup::attack(&mut slot, profile, attack.name);
            assert!(report.blocked, "{report:?}");
        }
        // The host can still start processes.
        assert!(Command::new("/bin/true").status().unwrap().success());
    }
}

#[test]
#[ignore = "needs root and control groups"]
fn as_root_a_control_group_names_the_limit_that_a_bomb_reached() {
    setup::require(Degradation::Cgroup);
    let mut slot = setup::slot();
    for (profile, name, outcome) in [
        (Profile::Native, "memory_bomb", "memory_limit"),
        (Profile::Runner, "memory_bomb", "memory_limit"),
        (Profile::Native, "fork_bomb", "pids_limit"),
    ] {
        let report = setup::attack(&mut slot, profile, name);
        assert_eq!(report.outcome, outcome, "{report:?}");
    }
}

/// Runs a sleeping job into its wall-clock limit, and returns how long it ran.
fn sleep_until_killed(wall_ms: u64) -> Duration {
    let mut spec = setup::probe(setup::widest_profile(), "sleep");
    spec.limits.wall_ms = wall_ms;
    let report = setup::run(&mut setup::slot(), spec);
    assert_eq!(report.outcome, RunOutcome::WallTimeout);
    report.usage.wall
}

#[test]
fn a_job_is_not_killed_before_its_wall_clock_limit() {
    let ran = sleep_until_killed(300);
    assert!(ran >= Duration::from_millis(300), "{ran:?}");
}

#[test]
#[ignore = "speed: killed within 100 ms of the wall-clock limit"]
fn speed_a_job_is_killed_soon_after_its_wall_clock_limit() {
    let ran = sleep_until_killed(300);
    assert!(ran < Duration::from_millis(400), "{ran:?}");
}

/// Runs a spinning job into its CPU limit, and returns the CPU time that it used.
fn spin_until_killed(profile: Profile, cpu_ms: u64) -> Duration {
    let mut spec = setup::probe(profile, "spin");
    spec.limits.cpu_ms = cpu_ms;
    let report = setup::run(&mut setup::slot(), spec);
    assert_eq!(report.outcome, RunOutcome::CpuTimeout, "{profile:?}");
    report.usage.cpu
}

#[test]
fn a_spinning_job_is_killed_at_its_cpu_limit() {
    for profile in setup::profiles() {
        let used = spin_until_killed(profile, 50);
        assert!(used >= Duration::from_millis(49), "{profile:?}: {used:?}");
    }
}

/// The kernel enforces the limit by sampled ticks, which overestimate the CPU time on a busy machine.
#[test]
#[ignore = "speed: a job gets 750 ms of a CPU limit of 1 s"]
fn speed_a_spinning_job_gets_most_of_its_cpu_limit() {
    for profile in setup::profiles() {
        let used = spin_until_killed(profile, 1_000);
        assert!(used >= Duration::from_millis(750), "{profile:?}: {used:?}");
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn a_daemon_dies_with_its_job() {
    let mut slot = setup::slot();
    let started = palisade_clock::now();
    let report = setup::run(&mut slot, setup::probe(Profile::Native, "daemon"));
    assert_eq!(report.outcome, RunOutcome::Exited(setup::EXIT_BLOCKED), "{report:?}");
    // The run waits for the end of stdout, which the daemon held open, so the daemon is dead.
    assert!(started.elapsed() < setup::TIMEOUT);
    let next = setup::run(&mut slot, setup::spec(Profile::Native, &["exit", "0"]));
    assert_eq!(next.outcome, RunOutcome::Exited(0));
}

/// The kernel's own limit counts whole seconds.
#[test]
#[ignore = "speed: a CPU limit of 50 ms is enforced within 900 ms"]
fn speed_a_runner_is_stopped_at_a_cpu_limit_of_milliseconds() {
    let used = spin_until_killed(Profile::Runner, 50);
    assert!(used < Duration::from_millis(900), "{used:?}");
}
