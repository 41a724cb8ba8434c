//! Shared test setup: the sandbox of this host, slots, and jobs to run.

use std::io::Write as _;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use palisade_sandbox::attacks::{self, AttackReport};
use palisade_sandbox::{
    CancelToken, Degradation, Profile, Program, RunReport, RunSpec, Sandbox, SandboxConfig, Slot,
};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Timeout for operations that should finish at once, generous enough for a busy machine. It is
/// below a job's wall-clock limit, so a test cannot pass merely because that limit ended the job.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// Exit code of a [`probe`] job whose attack was blocked.
pub(crate) const EXIT_BLOCKED: i32 = 10;

/// Path of the test binary `sandbox-testbed`, which serves as the launcher and as the jobs'
/// program. `SANDBOX_TESTBED` names a copy, for tests that run where the build is out of reach.
pub(crate) fn testbed() -> PathBuf {
    let copy = std::env::var_os("SANDBOX_TESTBED");
    copy.unwrap_or_else(|| env!("CARGO_BIN_EXE_sandbox-testbed").into()).into()
}

/// Without a user namespace, the task limit of a job counts all processes of its user. So tests that start
/// hundreds of processes must not run at the same time as tests whose jobs have no namespaces.
static PROCESSES: RwLock<()> = RwLock::new(());

/// Returns the guard that a test must hold while it runs jobs without namespaces.
pub(crate) fn few_processes() -> RwLockReadGuard<'static, ()> {
    PROCESSES.read()
}

/// Returns the guard that a test must hold while it starts hundreds of processes at once.
pub(crate) fn many_processes() -> RwLockWriteGuard<'static, ()> {
    PROCESSES.write()
}

/// Settings that accept any tier, with a work directory that all tests share.
pub(crate) fn config() -> SandboxConfig {
    static WORK: OnceLock<tempfile::TempDir> = OnceLock::new();
    let work = WORK.get_or_init(|| tempfile::tempdir().unwrap());
    let mut config = SandboxConfig::new(work.path());
    config.launcher = testbed();
    config.allow_degraded = Degradation::ALL.to_vec();
    config
}

/// The sandbox of this host. Its self-test runs once for all tests.
pub(crate) fn sandbox() -> &'static Sandbox {
    static SANDBOX: OnceLock<Sandbox> = OnceLock::new();
    SANDBOX.get_or_init(|| {
        let (sandbox, _) = Sandbox::open(config()).expect("this host cannot run the sandbox");
        if let Some(warning) = sandbox.tier().warning() {
            let untested = match sandbox.allows(Profile::Native) {
                true => "",
                false => "; native programs are not tested",
            };
            // Unlike `eprintln!`, this is not captured by the test harness.
            std::io::stderr().write_all(format!("{warning}{untested}\n").as_bytes()).unwrap();
        }
        sandbox
    })
}

/// A new slot with an unused index. Tests that choose an index use one below 20 or from 300.
pub(crate) fn slot() -> Slot {
    static NEXT: AtomicU32 = AtomicU32::new(20);
    let index = NEXT.fetch_add(1, Ordering::Relaxed);
    Slot::spawn(sandbox().slot(index).unwrap()).unwrap()
}

/// The profiles that this host can run. Native programs need user namespaces.
pub(crate) fn profiles() -> impl Iterator<Item = Profile> {
    let native = sandbox().allows(Profile::Native).then_some(Profile::Native);
    std::iter::once(Profile::Runner).chain(native)
}

/// The most permissive of [`profiles`].
pub(crate) fn widest_profile() -> Profile {
    profiles().last().unwrap()
}

/// Fails the test if the sandbox of this host has this degradation.
#[track_caller]
pub(crate) fn require(feature: Degradation) {
    let tier = sandbox().tier();
    assert!(!tier.has(feature), "this test needs {}, but the tier is {tier}", feature.allow_name());
}

/// Runs one attack against its default target.
pub(crate) fn attack(slot: &mut Slot, profile: Profile, name: &str) -> AttackReport {
    match profile {
        Profile::Runner => attacks::run_as_runner(slot, name, "").unwrap(),
        Profile::Native => attacks::run(slot, name, "").unwrap(),
    }
}

/// A job that runs the test binary with the command `args`. A native job gets an environment, so that it
/// executes the binary as it would any other program.
pub(crate) fn spec(profile: Profile, args: &[&str]) -> RunSpec {
    let mut arguments = vec!["job"];
    arguments.extend(args);
    let mut spec = RunSpec::new(Program::open(&testbed()).unwrap(), profile, &arguments);
    spec.env.extend((profile == Profile::Native).then(|| b"LANG=C".to_vec()));
    spec
}

/// A native job with a scratch directory.
pub(crate) fn with_scratch(args: &[&str]) -> RunSpec {
    RunSpec { has_scratch: true, ..spec(Profile::Native, args) }
}

/// A job that runs one attack, without [`palisade_sandbox::seal`].
pub(crate) fn probe(profile: Profile, attack: &str) -> RunSpec {
    spec(profile, &[palisade_sandbox::PROBE_MODE, "one", attack, ""])
}

pub(crate) fn run(slot: &mut Slot, spec: RunSpec) -> RunReport {
    slot.run(spec, &CancelToken::new().unwrap()).unwrap()
}

/// Runs one command of the test binary in a new slot.
pub(crate) fn job(profile: Profile, args: &[&str]) -> RunReport {
    run(&mut slot(), spec(profile, args))
}
