//! Entry points of the loader and the runner process, which are hidden modes of the node's binary.
//!
//! The runner catches and reports a panic of the engine. It must therefore not install the node's
//! panic hook, which ends the process.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use palisade_protocol::codec::{Canonical as _, decode_canonical, encode};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::limits::INPUT_BYTES_MAX;

use crate::ENGINE_PROBE;
use crate::prepared::{PrepareError, perform, prepare};
use crate::report::RunnerReport;
use crate::request::{LoadRequest, RunnerTask, TASK_BYTES_MAX};

/// The files that a runner process inherits.
#[derive(Debug)]
pub struct RunnerFiles {
    /// A [`RunnerTask`] in canonical encoding.
    pub task: File,
    /// What [`load`] has written, mapped at a page boundary. Not needed for a conformance check.
    pub model: Option<&'static [u8]>,
    /// The job's input file. Only needed for a run.
    pub bundle: Option<File>,
}

/// Result of an attack on the sandbox, with a description for the log.
#[derive(Debug)]
pub enum AttackResult {
    Blocked(String),
    /// The attack succeeded, or no attack has the requested name.
    NotBlocked(String),
}

/// Loads the model in `file`, and writes it in the form that runners map. `task` holds a
/// [`LoadRequest`], and `seal` is as for [`serve`]. A model that the engine refuses is no error.
///
/// # Errors
/// If this host has failed, or the file is not that of the request. The output is then incomplete.
pub fn load(
    engine: u16,
    task: File,
    mut file: impl Read,
    out: &mut impl Write,
    seal: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let prepared = prepare(engine).map_err(io::Error::other)?;
    // The stricter filter must be in place before the first byte of the model is parsed.
    seal()?;
    let task = read(Some(task), LoadRequest::BYTES_MAX as u64);
    let task = task.map_err(|(_, remark)| io::Error::other(remark))?;
    let request: LoadRequest = decode_canonical(&task).map_err(io::Error::other)?;
    prepared.load(&request, &mut file, out)?;
    out.flush()
}

/// Performs one task and writes one [`RunnerReport`]. If the host causes a failure, the report
/// declines the task with a [`DeclineReason`].
///
/// `seal` installs the sandbox's second, stricter seccomp filter, before untrusted data is read.
/// `attack` is only for the test engine [`ENGINE_PROBE`]: it performs the sandbox attack that the
/// model file names.
///
/// # Errors
/// Only if the report cannot be written.
pub fn serve(
    engine: u16,
    files: RunnerFiles,
    out: &mut impl Write,
    seal: impl FnOnce() -> io::Result<()>,
    attack: impl FnOnce(&str) -> AttackResult,
) -> io::Result<()> {
    let report = perform_task(engine, files, seal, attack)
        .unwrap_or_else(|(reason, remark)| RunnerReport::declined(engine, reason, &remark));
    out.write_all(&encode(&report))?;
    out.flush()
}

/// The reason and remark of a declined task.
type Declined = (DeclineReason, String);

fn perform_task(
    engine: u16,
    files: RunnerFiles,
    seal: impl FnOnce() -> io::Result<()>,
    attack: impl FnOnce(&str) -> AttackResult,
) -> Result<RunnerReport, Declined> {
    prepare(engine).map_err(prepare_failed)?;
    seal().map_err(|error| unavailable(format!("cannot seal the sandbox: {error}")))?;
    // Not an error yet: the conformance check and the measurement of speed have no model.
    let model = files.model.ok_or_else(|| unavailable("missing model".to_owned()));
    if engine == ENGINE_PROBE {
        // There is nothing to sign, so the task is declined. The reason tells the client whether
        // the sandbox has contained the attack.
        return Err(match attack(String::from_utf8_lossy(model?).trim()) {
            AttackResult::Blocked(remark) => (DeclineReason::SandboxViolation, remark),
            AttackResult::NotBlocked(remark) => unavailable(remark),
        });
    }
    let task = read(Some(files.task), TASK_BYTES_MAX as u64)?;
    let task = decode_canonical::<RunnerTask>(&task)
        .map_err(|error| unavailable(format!("malformed task: {error}")))?;
    let bundle = match task {
        RunnerTask::Run(_) => read(files.bundle, INPUT_BYTES_MAX)?,
        _ => Vec::new(),
    };
    Ok(perform(&task, model.ok().and_then(crate::load::read), &bundle, Some(thread_cpu_time)))
}

/// On a host without this clock, only the sandbox limits a job's time.
fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}

fn unavailable(remark: String) -> Declined {
    (DeclineReason::Unavailable, remark)
}

fn prepare_failed(error: PrepareError) -> Declined {
    let reason = match error {
        PrepareError::UnsupportedCpu(_) => DeclineReason::UnsupportedCpu,
        PrepareError::UnknownEngine(_) => DeclineReason::Unavailable,
    };
    (reason, error.to_string())
}

/// Reads a whole inherited file of at most `bytes_max`.
fn read(file: Option<File>, bytes_max: u64) -> Result<Vec<u8>, Declined> {
    let mut file = file.ok_or_else(|| unavailable("missing inherited file".to_owned()))?;
    // Another process may have moved the shared file offset. A pipe can neither tell its length nor be
    // rewound, so errors are ignored.
    let length = file.seek(io::SeekFrom::End(0)).unwrap_or(0).min(bytes_max);
    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
    let _at_start = file.rewind().is_ok();
    // One more byte tells a file of exactly this length from a longer one.
    match file.take(bytes_max + 1).read_to_end(&mut bytes) {
        Ok(length) if length as u64 <= bytes_max => Ok(bytes),
        Ok(_) => Err(unavailable(format!("a file is longer than {bytes_max} bytes"))),
        Err(error) => Err(unavailable(format!("cannot read a file: {error}"))),
    }
}
