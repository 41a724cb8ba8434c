//! Internal modes in which the binary starts itself as a helper process: the sandbox's launcher and
//! probe, the runner of a job, and the supervisor of a testnet. They are matched first in `main`,
//! before the command line parser, threads, logging and the panic hook are set up.

use std::ffi::{CString, OsString};
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::ExitCode;

use api::Exit;
use node::modes::{RUNNER_MODE, SUPERVISOR_MODE};
use runner::entry::{AttackResult, RunnerFiles};
use sandbox::attacks::Attempt;

/// Runs an internal mode if the arguments select one.
pub(crate) fn run(args: &[OsString]) -> Option<ExitCode> {
    let mode = args.get(1)?.to_str()?;
    // The sandbox's own modes do not return.
    if mode == sandbox::LAUNCHER_MODE {
        sandbox::launcher_main();
    }
    if mode == sandbox::PROBE_MODE {
        sandbox::probe_main();
    }
    match mode {
        RUNNER_MODE => Some(run_job(args.get(2))),
        SUPERVISOR_MODE => Some(supervise(args)),
        _ => None,
    }
}

/// Mode `__supervise DIR [--tied PID]`: the supervisor process of a testnet. With `--tied`, it
/// exits when the process `PID` exits.
fn supervise(args: &[OsString]) -> ExitCode {
    node::panic::install();
    set_process_name(args);
    let Some(dir) = args.get(2) else {
        return ExitCode::from(Exit::Usage.code());
    };
    let parent = match args.get(3).and_then(|option| option.to_str()) {
        Some("--tied") => args.get(4).and_then(|pid| pid.to_str()).and_then(|pid| pid.parse().ok()),
        _ => None,
    };
    let dir = testnet::files::NetDir::at(std::path::PathBuf::from(dir));
    match testnet::supervisor::supervise(&dir, parent) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Stderr goes to a log file, which cannot be written if the disk is full. The error is
            // therefore also printed on stdout, for the process that waits for the testnet.
            let failure = testnet::supervisor::SupervisorFailure::from_error(&error).to_line();
            drop(writeln!(io::stdout(), "{failure}"));
            drop(writeln!(io::stderr(), "{error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Sets the process name that `ps` shows to the file name in `argv[0]`. Children started through
/// `/proc/self/exe` would otherwise be named `exe`.
pub(crate) fn set_process_name(args: &[OsString]) {
    let program = args.first().map(Path::new).and_then(Path::file_name);
    if let Some(name) = program.and_then(|name| CString::new(name.as_bytes()).ok()) {
        let result = nix::sys::prctl::set_name(&name);
        debug_assert!(result.is_ok(), "prctl fails only for an invalid pointer");
    }
}

/// Runs one job with the given engine number. The task, the model and the input bundle are
/// inherited file descriptors, in this order, and the report is written to stdout.
fn run_job(engine: Option<&OsString>) -> ExitCode {
    // If this fails, models only run more slowly.
    let _kept = node::heap::keep_for_tensors();
    let engine = engine.and_then(|text| text.to_str()).and_then(|text| text.parse().ok());
    let mut files = sandbox::inherited().into_iter().map(File::from);
    let (Some(engine), Some(task)) = (engine, files.next()) else {
        return ExitCode::from(Exit::Usage.code());
    };
    let files = RunnerFiles { task, model: files.next(), bundle: files.next() };
    // The runner calls `seal` to tighten its seccomp filter before it reads untrusted data.
    let seal = || sandbox::seal().map_err(io::Error::other);
    let mut out = io::stdout().lock();
    match runner::entry::serve(engine, files, &mut out, seal, attack) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Attempts an attack from inside the sandbox, to test its isolation, and describes the result.
/// Only the test engine `ENGINE_PROBE` calls this. `request` is the content of its model file: the
/// name of the attack, optionally followed by a space and a target.
fn attack(request: &str) -> AttackResult {
    let (name, target) = request.split_once(' ').unwrap_or((request, ""));
    match sandbox::attacks::perform(name, target.trim()) {
        Some(attempt @ Attempt::Refused(_)) => AttackResult::Blocked(attempt.to_string()),
        Some(attempt @ Attempt::Allowed(_)) => AttackResult::NotBlocked(attempt.to_string()),
        None => AttackResult::NotBlocked(format!("no attack named {name}")),
    }
}
