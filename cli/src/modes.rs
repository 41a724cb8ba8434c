//! Internal modes in which the binary starts itself as a helper process: the sandbox's launcher and
//! probe, the loader of a model, the runner of a job, and the supervisor of a testnet. They
//! are matched first in `main`, before the command line parser, threads, logging and the panic hook are set up.

use std::ffi::{CString, OsString};
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::ExitCode;

use palisade_api::Exit;
use palisade_executor::{EXIT_HOST_FAILED, LOADER_MODE, RUNNER_MODE};
use palisade_node::modes::{SUPERVISOR_MODE, TIED_MODE};
use palisade_runner::entry::{AttackResult, RunnerFiles};
use palisade_sandbox::attacks::AttackOutcome;

/// Runs an internal mode if the arguments select one.
pub(crate) fn run(args: &[OsString]) -> Option<ExitCode> {
    let mode = args.get(1)?.to_str()?;
    match mode {
        palisade_sandbox::LAUNCHER_MODE => palisade_sandbox::launcher_main(run_sandboxed),
        palisade_sandbox::PROBE_MODE | LOADER_MODE | RUNNER_MODE => {
            Some(run_sandboxed(args).into())
        }
        SUPERVISOR_MODE => Some(supervise(args)),
        TIED_MODE => {
            let Err(error) = palisade_testnet::supervisor::exec_tied(&args[2..]);
            drop(writeln!(io::stderr(), "{error:#}"));
            Some(ExitCode::FAILURE)
        }
        _ => None,
    }
}

/// Runs a mode that is the program of a sandbox, and returns its exit code.
fn run_sandboxed(args: &[OsString]) -> u8 {
    match args.get(1).and_then(|mode| mode.to_str()) {
        Some(palisade_sandbox::PROBE_MODE) => palisade_sandbox::probe_main(args),
        Some(LOADER_MODE) => load_model(args.get(2)),
        Some(RUNNER_MODE) => run_job(args.get(2)),
        _ => Exit::Usage.code(),
    }
}

/// Mode `__supervise DIR [--tied PID]`: the supervisor process of a testnet. With `--tied`, it
/// exits when the process `PID` exits.
fn supervise(args: &[OsString]) -> ExitCode {
    palisade_node::panic::install();
    set_process_name(args);
    let Some(dir) = args.get(2) else {
        return ExitCode::from(Exit::Usage.code());
    };
    let parent = match args.get(3).and_then(|option| option.to_str()) {
        Some("--tied") => args.get(4).and_then(|pid| pid.to_str()).and_then(|pid| pid.parse().ok()),
        _ => None,
    };
    let dir = palisade_testnet::files::NetDir::at(std::path::PathBuf::from(dir));
    match palisade_testnet::supervisor::supervise(&dir, parent) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Stderr goes to a log file, which cannot be written if the disk is full. The error is
            // therefore also printed on stdout, for the process that waits for the testnet.
            let failure =
                palisade_testnet::supervisor::SupervisorFailure::from_error(&error).to_line();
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

/// Loads one model with the given engine number. The task is an inherited file descriptor, the model's
/// file is read from stdin, and the loaded model is written to stdout.
fn load_model(engine: Option<&OsString>) -> u8 {
    let (Some(engine), Some(task)) = (engine_number(engine), palisade_sandbox::inherited().pop())
    else {
        return Exit::Usage.code();
    };
    // Weights that were written must go back to the system. If this fails, loading only takes more memory.
    let _is_small = palisade_heap::keep_small();
    let mut out = io::BufWriter::new(io::stdout().lock());
    exit_code(palisade_runner::entry::load(engine, task.into(), io::stdin().lock(), &mut out, seal))
}

/// Runs one job with the given engine number. The task, the loaded model and the input bundle are
/// inherited file descriptors, in this order, and the report is written to stdout.
fn run_job(engine: Option<&OsString>) -> u8 {
    // The runner catches panics and reports them. Their messages must not use up the limit of stderr.
    std::panic::set_hook(Box::new(|_| {}));
    // If this fails, models only run more slowly.
    let _kept = palisade_heap::keep_for_tensors();
    let mut files = palisade_sandbox::inherited().into_iter();
    let (Some(engine), Some(task)) = (engine_number(engine), files.next()) else {
        return Exit::Usage.code();
    };
    // Without its model, the runner declines.
    let model = files.next().and_then(|file| palisade_sandbox::map_shared(file).ok());
    let files = RunnerFiles { task: task.into(), model, bundle: files.next().map(File::from) };
    exit_code(palisade_runner::entry::serve(engine, files, &mut io::stdout().lock(), seal, attack))
}

fn engine_number(argument: Option<&OsString>) -> Option<u16> {
    argument?.to_str()?.parse().ok()
}

/// Tightens the seccomp filter. Loader and runner call this before they read untrusted data.
fn seal() -> io::Result<()> {
    palisade_sandbox::seal().map_err(io::Error::other)
}

fn exit_code(result: io::Result<()>) -> u8 {
    result.map_or(EXIT_HOST_FAILED, |()| 0)
}

/// Attempts an attack from inside the sandbox, to test its isolation, and describes the result.
/// Only the test engine `ENGINE_PROBE` calls this. `request` is the content of its model file: the
/// name of the attack, optionally followed by a space and a target.
fn attack(request: &str) -> AttackResult {
    let (name, target) = request.split_once(' ').unwrap_or((request, ""));
    match palisade_sandbox::attacks::perform(name, target.trim()) {
        Some(attempt @ AttackOutcome::Refused(_)) => AttackResult::Blocked(attempt.to_string()),
        Some(attempt @ AttackOutcome::Allowed(_)) => AttackResult::NotBlocked(attempt.to_string()),
        None => AttackResult::NotBlocked(format!("no attack named {name}")),
    }
}
