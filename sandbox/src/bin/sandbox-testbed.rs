//! Helper binary of the sandbox's integration tests. It is not shipped.
//!
//! Its first argument selects a role: the launcher, a program that runs as a job (such as `echo`),
//! or a stand-in for the node that runs jobs itself (the commands that take a work directory).
//!
//! A command that fails exits with an errno, or with an arbitrary nonzero code (mostly 90 to 99)
//! that only identifies the step that failed.
#![forbid(unsafe_code)]

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::process::exit;
use std::thread;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

// Under root, a slot's index determines its user id. These commands use different slots, so that a
// test can count the processes of one user. `tests/it/killed.rs` repeats `SHORT_JOBS_SLOT`.
const ENDLESS_JOB_SLOT: u32 = 7;
const SHORT_JOBS_SLOT: u32 = 8;
const TIMEOUT_SLOT: u32 = 9;
const NO_PIPES_SLOT: u32 = 10;

/// Arguments of a job that never ends: the probe performs the one attack `sleep`, without a target.
const SLEEPING_JOB: &[&str] = &["job", palisade_sandbox::PROBE_MODE, "one", "sleep", ""];

pub(crate) fn main() {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    if arguments.get(1).is_some_and(|mode| mode == palisade_sandbox::LAUNCHER_MODE) {
        install_filters(arguments[0].to_str().unwrap_or_default());
        palisade_sandbox::launcher_main(run);
    }
    exit(run(&arguments).into());
}

fn run(arguments: &[OsString]) -> u8 {
    let words: Vec<&str> = arguments.iter().skip(1).filter_map(|word| word.to_str()).collect();
    match words[..] {
        [palisade_sandbox::PROBE_MODE, ..] => palisade_sandbox::probe_main(arguments),
        ["identity"] => print_identity(arguments),
        _ => u8::try_from(run_command(&words)).unwrap_or(u8::MAX),
    }
}

fn run_command(words: &[&str]) -> i32 {
    match words {
        ["exit", code] => code.parse().unwrap_or(99),
        ["echo"] => exit_code(io::copy(&mut io::stdin(), &mut io::stdout())),
        ["say", stdout, stderr] => {
            print!("{stdout}");
            eprint!("{stderr}");
            0
        }
        ["inputs"] => print_inputs(),
        ["sum-shared"] => exit_code(print_sum_of_shared_file()),
        ["mark-input"] => modify_input(),
        ["seal"] => i32::from(palisade_sandbox::seal().is_err()),
        ["seal", "then", attack] => attack_sealed(attack),
        ["threads", count] => sum_in_threads(count.parse().unwrap_or(1)),
        ["wait"] => wait(),
        ["tier", work_dir, allowed] => print_tier(work_dir, allowed),
        ["run-late", work_dir, profile] => run_until_timeout(work_dir, profile),
        ["run-without-pipes", work_dir] => run_without_pipes(work_dir),
        ["run-forever", work_dir] => run_forever(work_dir, Workload::OneEndlessJob),
        ["start-forever", work_dir] => run_forever(work_dir, Workload::ShortJobs),
        ["churn", work_dir, sequential, concurrent] => {
            let number = |word: &str| word.parse().unwrap_or(0);
            run_many(work_dir, number(sequential), number(concurrent))
        }
        ["read-one-byte"] => exit_code(io::stdin().read_exact(&mut [0u8; 1])),
        ["write-scratch", name, bytes] => write_scratch(name, bytes.parse().unwrap_or(0)),
        ["count-scratch"] => count_scratch_files(),
        ["attempts"] => print_attack_names(),
        ["attack", name, target] => match palisade_sandbox::attacks::perform(name, target) {
            Some(attempt) => {
                println!("{attempt}");
                0
            }
            None => 98,
        },
        _ => 97,
    }
}

/// Prints the names of the attacks that try one forbidden operation, for `sandbox/compare.sh`.
fn print_attack_names() -> i32 {
    let all = palisade_sandbox::attacks::Attack::all();
    for attack in
        all.filter(|attack| attack.kind == palisade_sandbox::attacks::AttackKind::Operation)
    {
        println!("{}", attack.name);
    }
    0
}

/// Installs the seccomp filters in the file `<own_path>.json`, if it exists. Tests use them to make
/// individual system calls of the launcher and its jobs fail.
fn install_filters(own_path: &str) {
    let Ok(json) = std::fs::read(std::path::Path::new(own_path).with_extension("json")) else {
        return;
    };
    let arch = if cfg!(target_arch = "aarch64") {
        seccompiler::TargetArch::aarch64
    } else {
        seccompiler::TargetArch::x86_64
    };
    let Ok(filters) = seccompiler::compile_from_json(json.as_slice(), arch) else {
        exit(94);
    };
    for filter in filters.values() {
        if seccompiler::apply_filter(filter).is_err() {
            exit(93);
        }
    }
}

fn exit_code<T>(result: io::Result<T>) -> i32 {
    match result {
        Ok(_) => 0,
        Err(error) => error.raw_os_error().unwrap_or(96),
    }
}

/// Prints length and first byte of every input, then how many inputs a second call of
/// `palisade_sandbox::inherited` returns.
fn print_inputs() -> i32 {
    for fd in palisade_sandbox::inherited() {
        let mut bytes = Vec::new();
        if let Err(error) = File::from(fd).read_to_end(&mut bytes) {
            println!("error {error}");
            return 1;
        }
        println!("{} {:?}", bytes.len(), bytes.first());
    }
    println!("second call {}", palisade_sandbox::inherited().len());
    0
}

fn print_sum_of_shared_file() -> io::Result<()> {
    for fd in palisade_sandbox::inherited() {
        let bytes = palisade_sandbox::map_shared(fd)?;
        println!("{}", bytes.iter().map(|byte| u64::from(*byte)).sum::<u64>());
    }
    Ok(())
}

/// Tries to change mode and length of its input, and then reads it.
fn modify_input() -> i32 {
    for fd in palisade_sandbox::inherited() {
        nix::sys::stat::fchmod(&fd, nix::sys::stat::Mode::S_IRUSR).ok();
        println!("{:?}", nix::unistd::ftruncate(&fd, 1));
        if let Err(error) = io::copy(&mut File::from(fd), &mut io::sink()) {
            return exit_code::<()>(Err(error));
        }
    }
    0
}

/// Prints what the job can learn about itself.
fn print_identity(arguments: &[OsString]) -> u8 {
    println!("pid {}", std::process::id());
    println!("environment {}", std::env::vars_os().count());
    println!("arguments {}", arguments.len());
    println!("root {:?}", std::fs::read_dir("/").map(Iterator::count));
    0
}

/// Installs the stricter seccomp filter that the runner adds after startup (`palisade_sandbox::seal`), then
/// performs the attack and prints its result.
fn attack_sealed(attack: &str) -> i32 {
    if palisade_sandbox::seal().is_err() {
        return 95;
    }
    match palisade_sandbox::attacks::perform(attack, "") {
        Some(attempt) => {
            println!("{attempt}");
            0
        }
        None => 98,
    }
}

fn sum_in_threads(count: usize) -> i32 {
    let all: Vec<_> = (0..count).map(|n| thread::spawn(move || n)).collect();
    let sum: usize = all.into_iter().filter_map(|thread| thread.join().ok()).sum();
    println!("sum {sum}");
    0
}

/// Prints `ready` and waits until standard input is closed. Tests try to signal this process.
fn wait() -> i32 {
    println!("ready");
    exit_code(io::copy(&mut io::stdin(), &mut io::sink()))
}

/// Opens the strongest sandbox of this host, with this binary as launcher.
fn open_sandbox(
    work_dir: &str,
) -> Result<palisade_sandbox::Sandbox, palisade_sandbox::SandboxError> {
    let mut config = palisade_sandbox::SandboxConfig::new(work_dir);
    config.allow_degraded = palisade_sandbox::Degradation::ALL.to_vec();
    palisade_sandbox::Sandbox::open(config).map(|(sandbox, _)| sandbox)
}

/// The native profile, or the runner profile on a host that cannot run native programs.
fn widest_profile(slot: &palisade_sandbox::Slot) -> palisade_sandbox::Profile {
    match slot.tier().has(palisade_sandbox::Degradation::Namespaces) {
        true => palisade_sandbox::Profile::Runner,
        false => palisade_sandbox::Profile::Native,
    }
}

/// Opens the sandbox with the comma-separated `allowed` as `allow_degraded`. Prints the isolation
/// tier and which profiles can run.
fn print_tier(work_dir: &str, allowed: &str) -> i32 {
    let mut config = palisade_sandbox::SandboxConfig::new(work_dir);
    config.allow_degraded =
        allowed.split(',').filter_map(palisade_sandbox::Degradation::from_allow_name).collect();
    let sandbox = match palisade_sandbox::Sandbox::open(config) {
        Ok((sandbox, _)) => sandbox,
        Err(error) => {
            println!("{error}");
            return 1;
        }
    };
    println!("tier {}", sandbox.tier());
    let Ok(mut slot) = sandbox.slot(1).map(palisade_sandbox::Slot::spawn) else {
        return 2;
    };
    let Ok(slot) = slot.as_mut() else { return 3 };
    for profile in [palisade_sandbox::Profile::Runner, palisade_sandbox::Profile::Native] {
        let (Ok(program), Ok(cancel)) =
            (palisade_sandbox::Program::current(), palisade_sandbox::CancelToken::new())
        else {
            return 4;
        };
        let spec = palisade_sandbox::RunSpec::new(program, profile, &["job", "exit", "4"]);
        match slot.run(spec, &cancel) {
            Ok(report) => println!("{} {}", profile.name(), report.outcome),
            Err(_) => println!("{} refused", profile.name()),
        }
    }
    0
}

#[derive(Clone, Copy, PartialEq)]
enum Workload {
    OneEndlessJob,
    ShortJobs,
}

/// Prints the pid of the launcher, then runs the workload until a test kills this process.
fn run_forever(work_dir: &str, workload: Workload) -> i32 {
    let slot_index = match workload {
        Workload::OneEndlessJob => ENDLESS_JOB_SLOT,
        Workload::ShortJobs => SHORT_JOBS_SLOT,
    };
    let Ok(config) = open_sandbox(work_dir).and_then(|sandbox| sandbox.slot(slot_index)) else {
        return 90;
    };
    let Ok(mut slot) = palisade_sandbox::Slot::spawn(config) else {
        return 91;
    };
    let (Ok(program), Ok(cancel)) =
        (palisade_sandbox::Program::current(), palisade_sandbox::CancelToken::new())
    else {
        return 92;
    };
    let spec = palisade_sandbox::RunSpec::new(program, widest_profile(&slot), SLEEPING_JOB);
    println!("launcher {}", slot.launcher_pid().unwrap_or(0));
    if workload == Workload::ShortJobs {
        loop {
            run_jobs_in_slot(&mut slot, 1);
        }
    }
    i32::from(slot.run(spec, &cancel).is_err())
}

/// Runs a job that exceeds its wall-clock limit, and prints the outcome. The limit leaves a test on a
/// busy machine enough time to stop this process first.
fn run_until_timeout(work_dir: &str, profile: &str) -> i32 {
    let Ok(Ok(mut slot)) = open_sandbox(work_dir)
        .map(|sandbox| sandbox.slot(TIMEOUT_SLOT).map(palisade_sandbox::Slot::spawn))
    else {
        return 90;
    };
    let (Ok(slot), Ok(program), Ok(cancel)) =
        (slot.as_mut(), palisade_sandbox::Program::current(), palisade_sandbox::CancelToken::new())
    else {
        return 91;
    };
    let profile = match profile {
        "native" => palisade_sandbox::Profile::Native,
        _ => palisade_sandbox::Profile::Runner,
    };
    let mut spec = palisade_sandbox::RunSpec::new(program, profile, SLEEPING_JOB);
    spec.limits.wall_ms = 5_000;
    println!("launcher {}", slot.launcher_pid().unwrap_or(0));
    match slot.run(spec, &cancel) {
        Ok(report) => println!("{}", report.outcome),
        Err(_) => return 92,
    }
    0
}

/// Runs a job while this process can open no more files, and prints the outcome. Fails if the launcher was
/// replaced, or cannot run the next job.
fn run_without_pipes(work_dir: &str) -> i32 {
    let Ok(Ok(mut slot)) = open_sandbox(work_dir)
        .map(|sandbox| sandbox.slot(NO_PIPES_SLOT).map(palisade_sandbox::Slot::spawn))
    else {
        return 90;
    };
    let (Ok(slot), Ok(program), Ok(cancel), Ok((soft, hard))) = (
        slot.as_mut(),
        palisade_sandbox::Program::current(),
        palisade_sandbox::CancelToken::new(),
        getrlimit(Resource::RLIMIT_NOFILE),
    ) else {
        return 91;
    };
    let launcher = slot.launcher_pid();
    let spec = palisade_sandbox::RunSpec::new(
        program,
        palisade_sandbox::Profile::Runner,
        &["job", "exit", "0"],
    );
    // Files that are open already remain usable.
    setrlimit(Resource::RLIMIT_NOFILE, 3, hard).ok();
    let report = slot.run(spec, &cancel);
    setrlimit(Resource::RLIMIT_NOFILE, soft, hard).ok();
    match report {
        Ok(report) => println!("{}", report.outcome),
        Err(_) => return 92,
    }
    i32::from(slot.launcher_pid() != launcher || run_jobs_in_slot(slot, 1) != 1)
}

fn write_scratch(name: &str, bytes: usize) -> i32 {
    exit_code(std::fs::write(format!("/scratch/{name}"), vec![b'x'; bytes]))
}

/// Exits with the number of files in the scratch directory.
fn count_scratch_files() -> i32 {
    let files = std::fs::read_dir("/scratch").expect("a scratch directory");
    files.count().try_into().unwrap_or(i32::MAX)
}

/// Counts open descriptors, children, mounts below the work directory, and control groups of this process.
fn count_resources(work_dir: &str) -> [usize; 4] {
    let count = |path: &str| std::fs::read_dir(path).map_or(0, Iterator::count);
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mounts = mounts.lines().filter(|line| line.contains(work_dir));
    let pid = std::process::id();
    let children = std::fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|task| std::fs::read_to_string(task.path().join("children")).ok())
        .map(|text| text.split_whitespace().count())
        .sum();
    let count_with_prefix = |directory: &str, prefix: String| {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)).count()
    };
    // Control groups of both versions, if this process is in the root group.
    let groups = count_with_prefix("/sys/fs/cgroup/pids", format!("palisade-slot-{pid}-"))
        + count_with_prefix("/sys/fs/cgroup", format!("palisade-slot-{pid}-"));
    [count("/proc/self/fd"), children, mounts.count(), groups]
}

/// Runs `sequential` jobs in one slot, then `concurrent` jobs in one slot each. Fails if a job
/// fails or a resource leaks.
fn run_many(work_dir: &str, sequential: u32, concurrent: u32) -> i32 {
    // Raise the limit of open files: for users other than root, descriptors that are in transit on
    // a socket also count towards it.
    if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard).ok();
    }
    let before = count_resources(work_dir);
    let sandbox = match open_sandbox(work_dir) {
        Ok(sandbox) => sandbox,
        Err(error) => {
            println!("{error}");
            return 90;
        }
    };
    let mut succeeded = run_jobs(&sandbox, 0, sequential);
    thread::scope(|scope| {
        let all: Vec<_> = (1..=concurrent)
            .map(|index| (index, &sandbox))
            .map(|(index, sandbox)| scope.spawn(move || run_jobs(sandbox, index, 1)))
            .collect();
        succeeded += all.into_iter().filter_map(|thread| thread.join().ok()).sum::<u32>();
    });
    drop(sandbox);
    let after = count_resources(work_dir);
    if succeeded != sequential + concurrent || before != after {
        println!("{succeeded} ran, before {before:?}, after {after:?}");
        return 91;
    }
    println!("{succeeded} ran, nothing left");
    0
}

/// Runs `times` jobs in a new slot and returns how many succeeded.
fn run_jobs(sandbox: &palisade_sandbox::Sandbox, index: u32, times: u32) -> u32 {
    if times == 0 {
        return 0;
    }
    let config = sandbox.slot(index).map_err(|error| error.to_string());
    let slot = config.and_then(|config| {
        palisade_sandbox::Slot::spawn(config).map_err(|error| format!("slot {index}: {error}"))
    });
    match slot {
        Ok(mut slot) => run_jobs_in_slot(&mut slot, times),
        Err(reason) => {
            eprintln!("{reason}");
            0
        }
    }
}

/// Runs `times` jobs, alternating between the profiles, and returns how many succeeded.
fn run_jobs_in_slot(slot: &mut palisade_sandbox::Slot, times: u32) -> u32 {
    let mut succeeded = 0;
    for number in 0..times {
        let profile =
            if number % 2 == 0 { palisade_sandbox::Profile::Runner } else { widest_profile(slot) };
        let (Ok(program), Ok(cancel)) =
            (palisade_sandbox::Program::current(), palisade_sandbox::CancelToken::new())
        else {
            eprintln!("no descriptors left");
            break;
        };
        let spec = palisade_sandbox::RunSpec::new(program, profile, &["job", "exit", "0"]);
        match slot.run(spec, &cancel) {
            Ok(report) if report.outcome == palisade_sandbox::RunOutcome::Exited(0) => {
                succeeded += 1
            }
            Ok(report) => eprintln!("{}", report.outcome),
            Err(error) => eprintln!("{error}"),
        }
    }
    succeeded
}
