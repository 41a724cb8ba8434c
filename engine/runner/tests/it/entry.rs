//! Tests of `entry::serve`, the entry point of the runner process: the order of its steps, and the
//! report that it writes for the node.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};

use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::job::DeclineReason;
use palisade_runner::entry::{AttackResult, RunnerFiles, load, serve};
use palisade_runner::{
    ENGINE_ONNX, ENGINE_PROBE, LoadRequest, RunnerReport, RunnerResult, RunnerTask, Trial,
};

use crate::support::{TestJob, declined, floats, manifest_of, outputs};

const ECHO: &[u8] = include_bytes!("../../../../examples/demo/echo.onnx");

/// A temporary file with its offset in the middle. An inherited file shares its offset with other
/// processes, so the runner must rewind it.
fn file(bytes: &[u8]) -> File {
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(bytes).expect("a writable file");
    file.seek(SeekFrom::Start(bytes.len() as u64 / 2)).expect("a seekable file");
    file
}

/// Calls `serve` and decodes its report. `seal` stands in for installing the seccomp filter, and
/// every attack of the probe engine is refused.
fn serve_task(
    engine: u16,
    files: RunnerFiles,
    seal: impl FnOnce() -> io::Result<()>,
) -> RunnerReport {
    let mut out = Vec::new();
    serve(engine, files, &mut out, seal, |name| match name {
        "open_socket" => AttackResult::Blocked(format!("{name}: refused")),
        _ => AttackResult::NotBlocked(format!("{name}: allowed")),
    })
    .expect("a report");
    decode_canonical(&out).expect("a canonical report")
}

/// Calls `load` with the request for the echo model.
fn load_as_echo(model: &[u8], seal: impl FnOnce() -> io::Result<()>) -> io::Result<Vec<u8>> {
    let task = encode(&LoadRequest::of(&manifest_of(ECHO)));
    let mut out = Vec::new();
    load(ENGINE_ONNX, file(&task), model, &mut out, seal).map(|()| out)
}

fn loaded(model: &[u8]) -> &'static [u8] {
    palisade_onnx::Image::leak(&load_as_echo(model, || Ok(())).expect("a loaded model"))
}

#[test]
fn a_loader_takes_only_the_requested_file_and_only_under_its_filter() {
    let cut = load_as_echo(&ECHO[1..], || Ok(())).unwrap_err();
    assert_eq!(cut.to_string(), "the model does not match its manifest");
    let unsealed = load_as_echo(ECHO, || Err(io::Error::other("no filter"))).unwrap_err();
    assert_eq!(unsealed.to_string(), "no filter");
}

/// The loader decodes before it knows the hash, so it must withhold its verdict on a damaged copy.
#[test]
fn a_damaged_or_unreadable_copy_gives_no_verdict() {
    for at in 0..ECHO.len() {
        let mut damaged = ECHO.to_vec();
        damaged[at] ^= 0xff;
        assert!(load_as_echo(&damaged, || Ok(())).is_err(), "{at}");
        assert!(load_as_echo(&ECHO[..at], || Ok(())).is_err(), "{at}");
    }
    let directory = File::open("/").unwrap();
    let error = Trial::load(manifest_of(ECHO), directory).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::IsADirectory);
}

#[test]
fn a_trial_gives_the_result_and_the_fuel_of_a_runner() {
    for job in
        [TestJob::of(ECHO, &[floats(&[2], &[1.0, 2.0])], &[]), crate::text::classify("a text")]
    {
        let trial = Trial::load(job.model.clone(), &job.file[..]).unwrap();
        let bundle = job.bundle();
        let report = trial.perform(&RunnerTask::Run(Box::new(job.task(&bundle))), &bundle);
        assert_eq!(crate::support::error(&report), None);
        assert_eq!(report, job.run());
    }
}

#[test]
fn a_model_that_was_loaded_before_gives_the_same_report() {
    let model = Some(loaded(ECHO));
    let cold = serve_task(ENGINE_ONNX, echo_files(), || Ok(()));
    assert!(cold.answer().is_some());
    for _ in 0..2 {
        assert_eq!(serve_task(ENGINE_ONNX, RunnerFiles { model, ..echo_files() }, || Ok(())), cold);
    }
}

/// The files of a valid task that runs the echo model.
fn echo_files() -> RunnerFiles {
    let job = TestJob::of(ECHO, &[floats(&[2], &[1.0, 2.0])], &[]);
    let bytes = job.bundle();
    let task = encode(&RunnerTask::Run(Box::new(job.task(&bytes))));
    RunnerFiles { task: file(&task), model: Some(loaded(ECHO)), bundle: Some(file(&bytes)) }
}

#[test]
fn a_run_reads_all_files_and_writes_a_report() {
    let sealed = Cell::new(false);
    let report = serve_task(ENGINE_ONNX, echo_files(), || {
        sealed.set(true);
        Ok(())
    });
    assert!(sealed.get());
    assert_eq!(outputs(&report)[0].name, "y");
}

/// No untrusted data may be read without the seccomp filter. The cloned handle shares the file
/// offset, so it would show a read.
#[test]
fn nothing_is_read_if_sealing_the_sandbox_fails() {
    let files = echo_files();
    let mut task = files.task.try_clone().expect("a second handle");
    let before = task.stream_position().expect("an offset");
    let report = serve_task(ENGINE_ONNX, files, || Err(io::Error::other("no filter")));
    assert_eq!(declined(&report), Some(DeclineReason::Unavailable));
    assert_eq!(task.stream_position().expect("an offset"), before, "the task was read");
}

#[test]
fn garbage_tasks_and_missing_files_are_declined() {
    let garbage = RunnerFiles { task: file(b"garbage"), ..echo_files() };
    let missing = RunnerFiles { model: None, ..echo_files() };
    let long = RunnerFiles { task: file(&vec![0; 1 << 20]), ..echo_files() };
    let unloaded = RunnerFiles { model: Some(ECHO), ..echo_files() };
    for files in [garbage, missing, long, unloaded] {
        let report = serve_task(ENGINE_ONNX, files, || Ok(()));
        assert_eq!(declined(&report), Some(DeclineReason::Unavailable), "{}", report.remark);
    }
}

#[test]
fn conformance_needs_no_model() {
    let files = RunnerFiles {
        task: file(&encode(&RunnerTask::CheckConformance)),
        model: None,
        bundle: None,
    };
    let report = serve_task(ENGINE_ONNX, files, || Ok(()));
    assert!(matches!(report.result, RunnerResult::Conformance { .. }), "{}", report.remark);
}

#[test]
fn the_probe_engine_performs_attacks_and_always_declines() {
    let files = RunnerFiles { model: Some(b"open_socket\n"), ..echo_files() };
    let report = serve_task(ENGINE_PROBE, files, || Ok(()));
    assert_eq!(declined(&report), Some(DeclineReason::SandboxViolation));
    assert_eq!(report.remark, "open_socket: refused");
}

#[test]
fn a_successful_attack_is_not_reported_as_contained() {
    let files = RunnerFiles { model: Some(b"read_secret"), ..echo_files() };
    let report = serve_task(ENGINE_PROBE, files, || Ok(()));
    assert_eq!(declined(&report), Some(DeclineReason::Unavailable));
}

#[test]
fn unknown_engines_are_declined() {
    let report = serve_task(9, echo_files(), || Ok(()));
    assert_eq!(declined(&report), Some(DeclineReason::Unavailable));
}
