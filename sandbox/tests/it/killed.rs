//! Goal: a job is killed when it is cancelled, or when its launcher or its node dies. Method: send
//! SIGKILL to the launcher, or to a test binary that stands in for the node.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_sandbox::{CancelToken, Profile, RunOutcome, Slot};

use crate::setup;

pub(crate) fn is_running(pid: i32) -> bool {
    // A zombie counts as ended.
    match std::fs::read_to_string(format!("/proc/{pid}/stat")) {
        Ok(stat) => !stat.contains(") Z "),
        Err(_) => false,
    }
}

/// The current children of a launcher: its template, and then the process of a job if there is one.
pub(crate) fn children_now(pid: u32) -> Vec<i32> {
    let path = format!("/proc/{pid}/task/{pid}/children");
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let words = text.split_whitespace();
    words.filter_map(|word| word.parse().ok()).collect()
}

/// Whether this process or a descendant executes the sleeping job.
fn runs_sleep_job(pid: i32) -> bool {
    let cmdline = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let cmdline = String::from_utf8_lossy(&cmdline);
    let children = children_now(pid.unsigned_abs());
    cmdline.contains("sleep") || children.into_iter().any(runs_sleep_job)
}

/// Waits until a launcher runs the sleeping job, and returns its children other than the template.
/// Until then such a child may be a spare, which exists before any job is submitted.
pub(crate) fn wait_for_jobs(launcher: u32) -> Vec<i32> {
    wait_while(|| !children_now(launcher).into_iter().any(runs_sleep_job));
    children_now(launcher).split_off(1)
}

/// Maximum time until a job has ended after its launcher or node was killed.
const KILL_DELAY_MAX: Duration = Duration::from_secs(1);

/// Waits until `condition` is false, and returns how long that took. Panics after a timeout.
pub(crate) fn wait_while(condition: impl Fn() -> bool) -> Duration {
    let started = palisade_clock::now();
    while condition() {
        assert!(started.elapsed() < setup::TIMEOUT, "timed out");
        thread::yield_now();
    }
    started.elapsed()
}

/// Kills a launcher and returns how long its job continues.
fn kill_a_launcher(profile: Profile) -> Duration {
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap();
    let killer = thread::spawn(move || {
        let jobs = wait_for_jobs(launcher);
        assert_eq!(jobs.len(), 1, "one job of launcher {launcher}");
        kill(Pid::from_raw(launcher.cast_signed()), Signal::SIGKILL).unwrap();
        wait_while(|| is_running(jobs[0]))
    });
    let report = setup::run(&mut slot, setup::probe(profile, "sleep"));
    let took = killer.join().unwrap();
    assert_eq!(report.outcome, RunOutcome::LauncherLost, "{profile:?}");
    // The slot starts another launcher.
    let next = setup::run(&mut slot, setup::spec(profile, &["exit", "5"]));
    assert_eq!(next.outcome, RunOutcome::Exited(5));
    assert_ne!(slot.launcher_pid(), Some(launcher));
    took
}

#[test]
fn killing_the_launcher_kills_the_job() {
    for profile in setup::profiles() {
        kill_a_launcher(profile);
    }
}

#[test]
fn killing_the_node_kills_launcher_and_job() {
    kill_a_node();
}

#[test]
#[ignore = "speed: a job ends within 1 s of its launcher or node"]
fn speed_a_job_ends_soon_after_its_launcher_or_node() {
    let delays: Vec<_> = setup::profiles().map(kill_a_launcher).chain([kill_a_node()]).collect();
    assert!(delays.iter().all(|delay| *delay < KILL_DELAY_MAX), "{delays:?}");
}

/// Starts the test binary with the command `mode`, in which it runs jobs as a node does. Returns
/// the process and the pid of its launcher.
fn start_node(mode: &str, work: &Path) -> (Child, u32) {
    spawn_node(Command::new(setup::testbed()).arg(mode).arg(work))
}

/// As [`start_node`], with a prepared command.
pub(crate) fn spawn_node(command: &mut Command) -> (Child, u32) {
    let mut node = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(node.stdout.take().unwrap());
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    let launcher = line.trim().strip_prefix("launcher ").unwrap();
    (node, launcher.parse().unwrap())
}

/// Kills a node and returns how long its launcher and job continue.
fn kill_a_node() -> Duration {
    let work = tempfile::tempdir().unwrap();
    let (mut node, launcher) = start_node("run-forever", work.path());
    let jobs = wait_for_jobs(launcher);
    assert_eq!(jobs.len(), 1, "one job of launcher {launcher}");
    node.kill().unwrap();
    node.wait().unwrap();
    wait_while(|| is_running(launcher.cast_signed()) || is_running(jobs[0]))
}

/// Running processes of a user.
fn processes_of(uid: u32) -> Vec<i32> {
    let is_live_and_owned = |pid: &i32| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let is_dead = status.lines().any(|line| line.starts_with("State:\tZ"));
        let uids = status.lines().find_map(|line| line.strip_prefix("Uid:"));
        let owner = uids.and_then(|line| line.split_whitespace().next()?.parse::<u32>().ok());
        owner == Some(uid) && !is_dead
    };
    let names = std::fs::read_dir("/proc").unwrap().flatten();
    let pids = names.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(is_live_and_owned).collect()
}

/// Waits without yielding the processor, because the times are very short.
fn spin(time: Duration) {
    let until = palisade_clock::now() + time;
    while palisade_clock::now() < until {
        std::hint::spin_loop();
    }
}

/// Goal: nothing remains if the launcher is killed at any time while a job starts. Method: kill it a little
/// later each time.
#[test]
#[ignore = "needs root"]
fn as_root_launcher_killed_at_any_moment_leaves_nothing() {
    const INDEX: u32 = 500;
    let config = setup::sandbox().slot(INDEX).unwrap();
    let uid = config.uid().expect("only under root does a slot have a user of its own");
    let mut slot = Slot::spawn(config).unwrap();
    let mut completed = 0u32;
    let mut lost = 0u32;
    for round in 0..60u32 {
        let launcher = slot.launcher_pid().map(u32::cast_signed);
        let killer = thread::spawn(move || {
            spin(Duration::from_micros(u64::from(round) * 60));
            if let Some(launcher) = launcher {
                // The launcher may already have been killed in an earlier round.
                kill(Pid::from_raw(launcher), Signal::SIGKILL).ok();
            }
        });
        let profile = [Profile::Runner, Profile::Native][round as usize % 2];
        let report = setup::run(&mut slot, setup::spec(profile, &["exit", "0"]));
        killer.join().unwrap();
        match report.outcome {
            RunOutcome::Exited(0) => completed += 1,
            RunOutcome::LauncherLost => lost += 1,
            other => panic!("round {round}: {other:?}"),
        }
        // If the kill came after the run, the next run may report the loss. The run after that must
        // succeed.
        let next = setup::run(&mut slot, setup::spec(profile, &["exit", "5"]));
        let is_expected = matches!(next.outcome, RunOutcome::Exited(5) | RunOutcome::LauncherLost);
        assert!(is_expected, "round {round}: {:?}", next.outcome);
        let next = setup::run(&mut slot, setup::spec(profile, &["exit", "6"]));
        assert_eq!(next.outcome, RunOutcome::Exited(6), "round {round}");
    }
    eprintln!("{completed} ran to their end, {lost} were lost");
    drop(slot);
    wait_while(|| !processes_of(uid).is_empty());
}

/// Slot of the command `start-forever`. No other test may use it.
const NODE_SLOT: u32 = 8;

/// Kills a node while it runs one short job after another, and returns how long its processes
/// continue.
fn kill_a_busy_node(after: Duration) -> Duration {
    let config = setup::sandbox().slot(NODE_SLOT).unwrap();
    let uid = config.uid().expect("only under root does a slot have a user of its own");
    let work = tempfile::tempdir().unwrap();
    let (mut node, _) = start_node("start-forever", work.path());
    spin(after);
    node.kill().unwrap();
    node.wait().unwrap();
    wait_while(|| !processes_of(uid).is_empty())
}

#[test]
#[ignore = "needs root"]
fn as_root_node_killed_at_any_moment_leaves_nothing() {
    for round in 0..8 {
        kill_a_busy_node(Duration::from_micros(500 * round));
    }
}

#[test]
#[ignore = "speed: the processes of a busy node end within 1 s of it (as root)"]
fn speed_the_processes_of_a_busy_node_end_soon_after_it() {
    let delay = kill_a_busy_node(Duration::from_millis(2));
    assert!(delay < KILL_DELAY_MAX, "{delay:?}");
}

#[test]
fn cancel_ends_a_run_from_another_thread() {
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap();
    let cancel = CancelToken::new().unwrap();
    let token = cancel.clone();
    let thread = thread::spawn(move || {
        wait_for_jobs(launcher);
        token.cancel();
    });
    let started = palisade_clock::now();
    let report = slot.run(setup::probe(setup::widest_profile(), "sleep"), &cancel).unwrap();
    thread.join().unwrap();
    assert_eq!(report.outcome, RunOutcome::Cancelled);
    assert!(started.elapsed() < setup::TIMEOUT);
    // A token that is cancelled before the start also ends the run.
    let report = slot.run(setup::probe(Profile::Runner, "sleep"), &cancel).unwrap();
    assert_eq!(report.outcome, RunOutcome::Cancelled);
}

#[test]
fn a_launcher_that_cannot_start_is_an_error() {
    let mut config = setup::config();
    config.launcher = "/bin/true".into();
    let mut sandbox = palisade_sandbox::Sandbox::probe(config).unwrap();
    let error = sandbox.self_test().unwrap_err();
    assert!(matches!(error, palisade_sandbox::SandboxError::Spawn(_)), "{error}");
}

#[test]
fn a_dropped_slot_ends_its_launcher() {
    let slot: Slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap().cast_signed();
    assert!(is_running(launcher));
    drop(slot);
    assert!(!is_running(launcher));
}
