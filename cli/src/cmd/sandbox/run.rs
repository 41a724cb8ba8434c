//! `palisade sandbox run`: runs any static program in the sandbox.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_sandbox::{
    CancelToken, Limits, OutputStream, Program, RunOutcome, RunReport, RunSpec, Sandbox, Scratch,
    SealedInput, Slot,
};
use serde::Serialize;

use super::{Context, ProfileName, elf, limits, sandbox_config};

/// Size limit of the scratch directory, and of the files collected from it.
const SCRATCH_BYTES: u64 = 16 << 20;
const SCRATCH_INODES: u64 = 1024;

/// Program, profile, limits and files of `sandbox run`.
#[derive(clap::Args, Debug)]
pub(crate) struct RunArgs {
    /// Sandbox profile; `sandbox profile NAME` prints its system calls and limits.
    #[arg(long, value_enum, default_value = "native")]
    profile: ProfileName,
    /// File that the program gets as an open descriptor, starting with descriptor 3.
    #[arg(long, value_name = "FILE")]
    input: Vec<PathBuf>,
    /// File for the program's standard input, or `-` for this command's stdin; empty by default.
    #[arg(long, value_name = "FILE")]
    stdin: Option<PathBuf>,
    /// Lower a limit, such as `wall=2s`, `cpu=1s`, `memory=64MiB`, `tasks=4`, `stdout=64KiB`.
    #[arg(long, value_name = "NAME=VALUE")]
    limit: Vec<String>,
    /// Copy /scratch/NAME out of the sandbox after the run, to FILE or to the current directory.
    #[arg(long, value_name = "NAME[=FILE]")]
    collect: Vec<String>,
    /// Set an environment variable; only `LANG` and `RUST_BACKTRACE` are allowed.
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Run in an empty root directory, without /scratch, /dev/null and /proc/self/exe.
    #[arg(long)]
    bare: bool,
    /// Static executable to run, and its arguments.
    #[arg(required = true, trailing_var_arg = true, value_name = "PROGRAM")]
    command: Vec<String>,
}

/// Runs the program and returns its exit code.
pub(super) fn run(context: &Context, args: &RunArgs) -> Result<u8> {
    let (spec, destinations) = run_spec(args)?;
    let (config, _dir) = sandbox_config(context)?;
    let report = run_in_sandbox(config, spec)?;
    for (file, path) in report.files.iter().zip(&destinations) {
        match &file.content {
            Ok(bytes) => std::fs::write(path, bytes).map_err(|error| {
                Problem::new(ErrorCode::SandboxFile, format!("{}: {error}", path.display()))
            })?,
            Err(errno) => context.output.progress(&format!(
                "/scratch/{} was not collected: {}",
                file.name,
                std::io::Error::from_raw_os_error(*errno)
            )),
        }
    }
    let code = exit_code(&report.outcome);
    print_report(context, args, &report, code);
    Ok(code)
}

/// Maps an outcome to the exit code of this command. `sandbox run --help` lists the codes.
fn exit_code(outcome: &RunOutcome) -> u8 {
    let byte = |number: i32| u8::try_from(number & 0xff).unwrap_or(u8::MAX);
    let signaled = |signal: i32| byte(128 + (signal & 0x7f));
    match outcome {
        RunOutcome::Exited(code) => byte(*code),
        RunOutcome::Signaled(signal) => signaled(*signal),
        // Each of these maps to the signal that would end the program outside the sandbox.
        RunOutcome::MemoryLimit => signaled(libc::SIGKILL),
        RunOutcome::OutputLimit { .. } => signaled(libc::SIGPIPE),
        RunOutcome::FileSizeLimit => signaled(libc::SIGXFSZ),
        RunOutcome::SeccompViolation => signaled(libc::SIGSYS),
        RunOutcome::Cancelled => signaled(libc::SIGINT),
        // The exit code of timeout(1).
        RunOutcome::WallTimeout | RunOutcome::CpuTimeout => 124,
        // Shells use this code for a program that cannot be executed.
        RunOutcome::SetupFailed { .. } => 126,
        // The last two codes are specific to this command.
        RunOutcome::LauncherLost => 125,
        RunOutcome::PidsLimit => 123,
    }
}

/// Builds the [`RunSpec`] from the arguments. Also returns the destination path of each `--collect`
/// file, in the same order.
fn run_spec(args: &RunArgs) -> Result<(RunSpec, Vec<PathBuf>)> {
    let profile = args.profile.profile();
    let name = args.command.first().map_or("", String::as_str);
    let path = elf::locate(name)?;
    elf::check(&path)?;
    let program = Program::open(&path).map_err(|error| unreadable(&path, &error))?;
    let argv: Vec<&str> = args.command.iter().map(String::as_str).collect();
    let mut spec = RunSpec::new(program, profile, &argv);
    let mut scratch = Scratch {
        bytes: SCRATCH_BYTES,
        inodes: SCRATCH_INODES,
        collect: Vec::new(),
        collect_bytes: SCRATCH_BYTES,
    };
    for text in &args.limit {
        limits::set(&mut spec.limits, text)?;
    }
    let mut destinations = Vec::new();
    for argument in &args.collect {
        let (name, destination) = match argument.split_once('=') {
            Some((name, path)) => (name, Path::new(path)),
            None => {
                let file_name = Path::new(argument).file_name();
                (argument.as_str(), file_name.map_or(argument.as_ref(), Path::new))
            }
        };
        scratch.collect.push(name.to_owned());
        destinations.push(destination.to_owned());
    }
    let has_scratch = profile == palisade_sandbox::Profile::Native && !args.bare;
    if !has_scratch && !destinations.is_empty() {
        refuse!(
            ErrorCode::SandboxSpec,
            "--collect needs /scratch: --profile native without --bare"
        );
    }
    spec.scratch = has_scratch.then_some(scratch);
    spec.env = args.env.iter().map(|entry| entry.clone().into_bytes()).collect();
    for path in &args.input {
        let file = File::open(path).map_err(|error| unreadable(path, &error))?;
        let input = SealedInput::copy_of(file).map_err(|error| unreadable(path, &error))?;
        spec.inputs.push(input);
    }
    spec.stdin = read_stdin(args.stdin.as_deref(), &spec.limits)?;
    spec.validate().map_err(|error| Problem::new(ErrorCode::SandboxSpec, error))?;
    Ok((spec, destinations))
}

/// Reads the program's standard input. Stops one byte after the limit, so that
/// [`RunSpec::validate`] rejects oversized input.
fn read_stdin(from: Option<&Path>, limits: &Limits) -> Result<Vec<u8>> {
    let max = limits.stdin_bytes.saturating_add(1);
    let mut bytes = Vec::new();
    match from {
        None => {}
        Some(path) if path == Path::new("-") => {
            std::io::stdin().lock().take(max).read_to_end(&mut bytes)?;
        }
        Some(path) => {
            let file = File::open(path).map_err(|error| unreadable(path, &error))?;
            file.take(max).read_to_end(&mut bytes).map_err(|error| unreadable(path, &error))?;
        }
    }
    Ok(bytes)
}

fn unreadable(path: &Path, error: &std::io::Error) -> Problem {
    Problem::new(ErrorCode::SandboxFile, format!("{}: {error}", path.display()))
}

fn run_in_sandbox(config: palisade_sandbox::SandboxConfig, spec: RunSpec) -> Result<RunReport> {
    let (sandbox, _) = Sandbox::open(config)
        .map_err(|error| palisade_node::problem::from_sandbox_error(&error))?;
    if !sandbox.allows(spec.profile) {
        let text =
            format!("profile {} does not run on tier {}", spec.profile.name(), sandbox.tier());
        return Err(Problem::new(ErrorCode::SandboxTierTooLow, text).into());
    }
    let mut slot = Slot::spawn(sandbox.slot(0)?)?;
    slot.run(spec, &CancelToken::new()?)
        .map_err(|error| Problem::new(ErrorCode::SandboxSpec, error).into())
}

fn print_report(context: &Context, args: &RunArgs, report: &RunReport, code: u8) {
    if context.output.format != crate::output::Format::Human {
        let document = run_document(args, report, code);
        context.output.document(&document, String::new);
        return;
    }
    // Write errors are ignored, because the reader may have closed the pipe.
    drop(std::io::stdout().lock().write_all(&report.stdout));
    drop(std::io::stderr().lock().write_all(&report.stderr));
    if !matches!(report.outcome, RunOutcome::Exited(_)) {
        let usage = &report.usage;
        context.output.progress(&format!(
            "sandbox: {} after {:.2} s, {:.2} s of CPU, {} KiB peak memory{}",
            report.outcome,
            usage.wall.as_secs_f64(),
            usage.cpu.as_secs_f64(),
            usage.peak_memory_bytes >> 10,
            hint(&report.outcome),
        ));
    }
}

fn hint(outcome: &RunOutcome) -> &'static str {
    match outcome {
        RunOutcome::SeccompViolation => "; `palisade sandbox profile` lists what is allowed",
        RunOutcome::SetupFailed { .. } => "; `palisade doctor --sandbox` says what this host lacks",
        _ => "",
    }
}

#[derive(Serialize)]
struct SandboxRunDocument<'a> {
    schema: &'static str,
    ok: bool,
    outcome: &'static str,
    #[serde(flatten)]
    details: Option<OutcomeDetails>,
    exit_code: u8,
    profile: &'static str,
    tier: String,
    usage: UsageDocument,
    setup_us: u64,
    files: Vec<CollectedFile<'a>>,
    /// The program's output is either text or, if it is not UTF-8, hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    stdout: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stdout_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stderr: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stderr_hex: Option<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum OutcomeDetails {
    Exited { code: i32 },
    Signaled { signal: i32 },
    SetupFailed { stage: String, errno: i32 },
    OutputLimit { stream: &'static str },
}

#[derive(Serialize)]
struct UsageDocument {
    wall_us: u64,
    cpu_us: u64,
    user_us: u64,
    system_us: u64,
    peak_memory_bytes: u64,
    minor_faults: u64,
    major_faults: u64,
    voluntary_switches: u64,
    involuntary_switches: u64,
    stdin_bytes: u64,
    output_bytes: u64,
}

#[derive(Serialize)]
#[serde(untagged)]
enum CollectedFile<'a> {
    Read { name: &'a str, bytes: usize },
    Unreadable { name: &'a str, errno: i32 },
}

fn run_document<'a>(
    args: &RunArgs,
    report: &'a RunReport,
    exit_code: u8,
) -> SandboxRunDocument<'a> {
    let details = match &report.outcome {
        RunOutcome::Exited(code) => Some(OutcomeDetails::Exited { code: *code }),
        RunOutcome::Signaled(signal) => Some(OutcomeDetails::Signaled { signal: *signal }),
        RunOutcome::SetupFailed { stage, errno } => {
            Some(OutcomeDetails::SetupFailed { stage: format!("{stage:?}"), errno: *errno })
        }
        RunOutcome::OutputLimit { stream } => {
            let stream = if *stream == OutputStream::Stdout { "stdout" } else { "stderr" };
            Some(OutcomeDetails::OutputLimit { stream })
        }
        _ => None,
    };
    let files = report.files.iter().map(|file| match &file.content {
        Ok(bytes) => CollectedFile::Read { name: &file.name, bytes: bytes.len() },
        Err(errno) => CollectedFile::Unreadable { name: &file.name, errno: *errno },
    });
    let stdout = std::str::from_utf8(&report.stdout).ok();
    let stderr = std::str::from_utf8(&report.stderr).ok();
    let usage = &report.usage;
    SandboxRunDocument {
        schema: "palisade.run/1",
        ok: report.outcome == RunOutcome::Exited(0),
        outcome: report.outcome.label(),
        details,
        exit_code,
        profile: args.profile.profile().name(),
        tier: report.tier.to_string(),
        usage: UsageDocument {
            wall_us: micros(usage.wall),
            cpu_us: micros(usage.cpu),
            user_us: micros(usage.user),
            system_us: micros(usage.system),
            peak_memory_bytes: usage.peak_memory_bytes,
            minor_faults: usage.minor_faults,
            major_faults: usage.major_faults,
            voluntary_switches: usage.voluntary_switches,
            involuntary_switches: usage.involuntary_switches,
            stdin_bytes: usage.stdin_bytes,
            output_bytes: usage.output_bytes,
        },
        setup_us: micros(report.setup),
        files: files.collect(),
        stdout,
        stdout_hex: stdout.is_none().then(|| hex::encode(&report.stdout)),
        stderr,
        stderr_hex: stderr.is_none().then(|| hex::encode(&report.stderr)),
    }
}

fn micros(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: exit codes stay stable, because scripts depend on them.
    #[test]
    fn exit_codes_mirror_the_outcome() {
        assert_eq!(exit_code(&RunOutcome::Exited(0)), 0);
        assert_eq!(exit_code(&RunOutcome::Exited(255)), 255);
        assert_eq!(exit_code(&RunOutcome::Signaled(11)), 139);
        assert_eq!(exit_code(&RunOutcome::WallTimeout), 124);
        assert_eq!(exit_code(&RunOutcome::CpuTimeout), 124);
        assert_eq!(exit_code(&RunOutcome::MemoryLimit), 137);
        assert_eq!(exit_code(&RunOutcome::SeccompViolation), 159);
        let stream = OutputStream::Stdout;
        assert_eq!(exit_code(&RunOutcome::OutputLimit { stream }), 141);
        assert_eq!(exit_code(&RunOutcome::FileSizeLimit), 153);
        assert_eq!(exit_code(&RunOutcome::Cancelled), 130);
    }
}
