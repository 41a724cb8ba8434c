//! Measures launches under load: many at the same time, and from a parent that uses much memory.

use std::process::Command;
use std::sync::Barrier;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use palisade_sandbox::{Profile, Program, Sandbox, Slot};

use crate::launch_methods::{by_fork, quantile, spawn_and_wait};
use crate::{PAUSE, run_job, testbed, timed};

/// Number of repetitions of the simultaneous launches.
const REPETITIONS: u32 = 5;
/// Time for the prepared launchers to become idle.
const SETTLE: Duration = Duration::from_millis(300);

/// Median times until the last of many simultaneous launches had ended.
pub(crate) struct SimultaneousLaunches {
    pub(crate) jobs: u32,
    pub(crate) ours: Duration,
    /// Time for plain processes, started with `posix_spawn`.
    pub(crate) processes: Duration,
    pub(crate) bwrap: Option<Duration>,
}

/// Runs one process to its end. Returns its slot, if any, to be dropped after the measurement.
type Launch = Box<dyn FnOnce() -> Option<Slot>>;

/// Prepares one launch in each of `jobs` threads, starts all of them at the same time, and measures the
/// time until the last one has ended.
fn time_simultaneous(jobs: u32, prepare: impl Fn(u32) -> Launch + Sync) -> Duration {
    let barrier = Barrier::new(usize::try_from(jobs).unwrap_or(0) + 1);
    let waiting = AtomicU32::new(0);
    thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs)
            .map(|n| {
                let barrier = &barrier;
                let waiting = &waiting;
                let prepare = &prepare;
                scope.spawn(move || {
                    let launch = prepare(n);
                    waiting.fetch_add(1, Ordering::SeqCst);
                    barrier.wait();
                    let slot = launch();
                    barrier.wait();
                    drop(slot);
                })
            })
            .collect();
        while waiting.load(Ordering::SeqCst) < jobs {
            thread::sleep(PAUSE);
        }
        thread::sleep(SETTLE);
        // The first wait releases the threads, and the second returns when all launches have ended.
        let time = timed(|| {
            barrier.wait();
            barrier.wait();
        });
        for thread in threads {
            thread.join().unwrap();
        }
        time
    })
}

/// Measures `jobs` simultaneous launches in this sandbox, without a sandbox, and in bubblewrap.
pub(crate) fn measure(sandbox: &Sandbox, jobs: u32) -> SimultaneousLaunches {
    let program = Program::open(&testbed()).unwrap();
    // Create each slot in the thread that uses it.
    let sandboxed = |n: u32| -> Launch {
        let mut slot = Slot::spawn(sandbox.slot(1000 + n).unwrap()).unwrap();
        let program = program.clone();
        Box::new(move || {
            run_job(&mut slot, &program, Profile::Runner, &["job", "exit", "0"], 0);
            Some(slot)
        })
    };
    let command = |mut command: Command| -> Launch {
        Box::new(move || {
            spawn_and_wait(&mut command);
            None
        })
    };
    let process = |_| {
        let mut process = Command::new(testbed());
        process.args(["exit", "0"]);
        command(process)
    };
    let bwrap = |_| {
        let mut process = Command::new("bwrap");
        process.args(["--unshare-all", "--ro-bind"]).arg(testbed());
        process.args(["/job", "/job", "exit", "0"]);
        command(process)
    };
    let has_bwrap = Command::new("bwrap").arg("--version").output().is_ok();
    let mut times: [Vec<Duration>; 3] = [Vec::new(), Vec::new(), Vec::new()];
    for _ in 0..REPETITIONS {
        times[0].push(time_simultaneous(jobs, sandboxed));
        times[1].push(time_simultaneous(jobs, process));
        if has_bwrap {
            times[2].push(time_simultaneous(jobs, bwrap));
        }
    }
    let [ours, processes, bwrap] = times.map(|mut times| quantile(&mut times, 0.5));
    SimultaneousLaunches {
        jobs,
        ours: ours.unwrap_or_default(),
        processes: processes.unwrap_or_default(),
        bwrap,
    }
}

/// Median launch times from a parent that uses `bytes` of memory, in this order: with `fork`, with
/// `posix_spawn`, and in this sandbox.
pub(crate) fn large_parent(sandbox: &Sandbox, bytes: usize) -> [Duration; 3] {
    let ballast = vec![1u8; bytes];
    let program = Program::open(&testbed()).unwrap();
    let mut slot = Slot::spawn(sandbox.slot(4).unwrap()).unwrap();
    let mut times: [Vec<Duration>; 3] = [Vec::new(), Vec::new(), Vec::new()];
    for _ in 0..15 {
        let file = testbed();
        thread::sleep(PAUSE);
        times[0].push(timed(|| spawn_and_wait(by_fork(&file).args(["exit", "0"]))));
        thread::sleep(PAUSE);
        times[1].push(timed(|| {
            spawn_and_wait(Command::new(&file).args(["exit", "0"]));
        }));
        thread::sleep(PAUSE);
        times[2].push(timed(|| {
            run_job(&mut slot, &program, Profile::Runner, &["job", "exit", "0"], 0);
        }));
    }
    assert!(std::hint::black_box(&ballast).len() == bytes);
    times.map(|mut times| quantile(&mut times, 0.5).unwrap())
}
