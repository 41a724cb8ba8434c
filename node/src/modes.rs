//! Internal modes of the binary for helper processes. They are matched first in `main`, before the
//! command line parser, threads, logging and the panic hook are set up.

use std::ffi::{CString, OsString};
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::ExitCode;

use runner::entry::{AttackResult, RunnerFiles};
use sandbox::attacks::Attempt;

use crate::exit::Exit;

/// Mode `__runner ENGINE`: runs one job inside the sandbox.
pub(crate) const RUNNER_MODE: &str = "__runner";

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
        testnet::supervisor::SUPERVISOR_MODE => Some(supervise(args)),
        _ => None,
    }
}

/// Mode `__supervise DIR [--tied PID]`: the supervisor process of a testnet. With `--tied` it ends
/// when that process does.
fn supervise(args: &[OsString]) -> ExitCode {
    crate::panic::install();
    set_process_name(args);
    let Some(dir) = args.get(2) else {
        return ExitCode::from(Exit::Usage.code());
    };
    let parent = match args.get(3).and_then(|option| option.to_str()) {
        Some("--tied") => args
            .get(4)
            .and_then(|pid| pid.to_str())
            .and_then(|pid| pid.parse().ok()),
        _ => None,
    };
    let dir = testnet::files::NetDir::at(std::path::PathBuf::from(dir));
    match testnet::supervisor::supervise(&dir, parent) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // A full disk takes no log, so the error is also sent to the process that waits for the
            // testnet.
            let last_error = testnet::supervisor::SupervisorFailure::from_error(&error).to_line();
            drop(writeln!(io::stdout(), "{last_error}"));
            drop(writeln!(io::stderr(), "{error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Sets the process name that `ps` shows, which is `exe` for children started by `/proc/self/exe`.
pub(crate) fn set_process_name(args: &[OsString]) {
    let program = args.first().map(Path::new).and_then(Path::file_name);
    if let Some(name) = program.and_then(|name| CString::new(name.as_bytes()).ok()) {
        let set = nix::sys::prctl::set_name(&name);
        debug_assert!(set.is_ok(), "a name in our own memory is always taken");
    }
}

fn run_job(engine: Option<&OsString>) -> ExitCode {
    // If this fails, models only run more slowly.
    let _kept = crate::heap::keep_for_tensors();
    let engine = engine
        .and_then(|text| text.to_str())
        .and_then(|text| text.parse().ok());
    let mut files = sandbox::inherited().into_iter().map(File::from);
    let (Some(engine), Some(task)) = (engine, files.next()) else {
        return ExitCode::from(Exit::Usage.code());
    };
    let files = RunnerFiles {
        task,
        model: files.next(),
        bundle: files.next(),
    };
    let seal = || sandbox::seal().map_err(io::Error::other);
    let mut out = io::stdout().lock();
    match runner::entry::serve(engine, files, &mut out, seal, attack) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Runs an attack from within the sandbox, to test it. Only `ENGINE_PROBE` does this: its model file has the name
/// of the attack and a target.
fn attack(name: &str) -> AttackResult {
    let (name, target) = name.split_once(' ').unwrap_or((name, ""));
    match sandbox::attacks::perform(name, target.trim()) {
        Some(attempt @ Attempt::Refused(_)) => AttackResult::Blocked(attempt.to_string()),
        Some(attempt @ Attempt::Allowed(_)) => AttackResult::NotBlocked(attempt.to_string()),
        None => AttackResult::NotBlocked(format!("no attack named {name}")),
    }
}
