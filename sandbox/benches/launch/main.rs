//! Measures the time to launch a program in this sandbox and in others, interleaved in one run.
//!
//! The compared program is this crate's test binary with `exit 0`. A pause between two launches
//! lets each sandbox clean up, and lets this one prepare its next process. Further measurements
//! cover launches without pauses, launches under load, and the `palisade` binary.
#![forbid(unsafe_code)]

mod launch_methods;
mod load;
mod page;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use palisade_sandbox::{
    CancelToken, Degradation, Profile, Program, RunOutcome, RunReport, RunSpec, Sandbox,
    SandboxConfig, Slot,
};

use page::Page;

/// Number of measured launches of each method.
const ROUNDS: usize = 150;
/// Number of unmeasured rounds before the measured rounds.
const WARM_UP: usize = 10;
/// Pause between two launches, in which all sandboxes can clean up.
const PAUSE: Duration = Duration::from_millis(8);

#[expect(clippy::disallowed_methods, reason = "a benchmark measures time")]
fn timed(launch: impl FnOnce()) -> Duration {
    let started = Instant::now();
    launch();
    started.elapsed()
}

fn testbed() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_sandbox-testbed"))
}

/// The `palisade` binary: `PALISADE_BIN`, or the one built with the same profile.
fn palisade() -> Option<PathBuf> {
    let sibling = testbed().with_file_name("palisade");
    let path = std::env::var_os("PALISADE_BIN").map_or(sibling, PathBuf::from);
    path.exists().then_some(path)
}

fn open(work: &Path, launcher: PathBuf) -> Sandbox {
    let mut config = SandboxConfig::new(work);
    config.launcher = launcher;
    config.allow_degraded = vec![Degradation::Cgroup];
    Sandbox::open(config).unwrap().0
}

/// Runs one job in our sandbox and checks its exit code.
fn run_job(
    slot: &mut Slot,
    program: &Program,
    profile: Profile,
    args: &[&str],
    exit_code: i32,
) -> RunReport {
    let spec = RunSpec::new(program.clone(), profile, args);
    let report = slot.run(spec, &CancelToken::new().unwrap()).unwrap();
    assert_eq!(report.outcome, RunOutcome::Exited(exit_code));
    report
}

fn main() {
    let work = tempfile::tempdir().unwrap();
    let sandbox = open(work.path(), testbed());
    let mut page = Page::new(&sandbox);
    let mut methods = launch_methods::all(&sandbox, work.path());
    for round in 0..WARM_UP + ROUNDS {
        for method in &mut methods {
            std::thread::sleep(PAUSE);
            let time = timed(|| (method.launch)());
            if round >= WARM_UP {
                method.times.push(time);
            }
        }
    }
    page.launch_methods(&mut methods);
    drop(methods);
    page.setup_stages(&sandbox);
    page.back_to_back(&sandbox);
    page.real_binary(work.path());
    page.conformance_run(work.path());
    page.simultaneous_launches(&load::measure(&sandbox, 100));
    page.large_parent(&load::large_parent(&sandbox, 2 << 30));
    page.print();
}
