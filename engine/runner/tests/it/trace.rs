//! Tests of what a run derives from the job secret: the trace and the salt of the output.

use palisade_protocol::attestation::{Trace, TraceHasher};
use palisade_protocol::digest::{Digest, JobId, Tag, ValidatorId, tagged_hash};
use palisade_protocol::job::Outcome;
use palisade_protocol::manifest::FileDigest;
use palisade_protocol::units::Fuel;
use palisade_runner::{RefusalReason, RunRequest, RunnerReport, RunnerResult};

use crate::onnx::{node, x_to_y_graph};
use crate::support::{
    JOB, SECRET, engine, floats, fuel, manifest_of, outputs, refusal, request, run,
};

/// `y = |-x|`.
fn model() -> Vec<u8> {
    x_to_y_graph(vec![node("Neg", &["x"], &["inner"]), node("Abs", &["inner"], &["y"])], vec![])
        .file()
}

/// Runs the model on 1 and 2, after a change to request and bundle.
fn run_with(change: impl FnOnce(&mut RunRequest, &mut Vec<u8>)) -> RunnerReport {
    let (mut request, mut bundle) =
        request(manifest_of(&model()), vec![(None, floats(&[2], &[1.0, 2.0]))]);
    change(&mut request, &mut bundle);
    request.input.bundle = FileDigest::of(&bundle);
    engine().run(&request, model(), &bundle)
}

fn trace_of(samples: &[f32], output: &[u8]) -> Option<Trace> {
    let mut hasher = TraceHasher::new(&JOB, &SECRET);
    samples.iter().for_each(|sample| hasher.update(&sample.to_le_bytes()));
    Some(hasher.finish(output))
}

#[test]
fn the_trace_covers_inner_values_and_the_output_begins_with_the_salt() {
    let report = run_with(|_, _| {});
    assert_eq!(report.trace, trace_of(&[-1.0, -2.0, 1.0, 2.0], report.result.blob()));
    let RunnerResult::Completed { blob, .. } = &report.result else { panic!("{report:?}") };
    assert!(blob.starts_with(SECRET.output_salt(&JOB).as_ref()));
    assert_eq!(report.answer().unwrap().output_bytes as usize, blob.len());
}

/// Method: the lazy seat runs only the sampled rows, and has the public answer of an honest one.
#[test]
fn a_seat_that_computes_64_of_16384_rows_and_copies_the_answer_has_no_valid_seal() {
    let run_rows = |rows: &[f32]| run(&model(), &[floats(&[rows.len() as u64], rows)]);
    let rows: Vec<f32> = (1..=16_384_u16).map(f32::from).collect();
    let sampled: Vec<f32> = rows.iter().copied().step_by(256).collect();
    let (honest, lazy) = (run_rows(&rows), run_rows(&sampled));
    // The short run does give all samples of the long one.
    let samples = [sampled.iter().map(|x| -x).collect(), sampled].concat();
    assert_eq!(lazy.trace, trace_of(&samples, lazy.result.blob()));
    assert_eq!(honest.trace, trace_of(&samples, honest.result.blob()));

    let root = honest.answer().unwrap().result_root;
    let bytes: Vec<u8> = samples.iter().flat_map(|sample| sample.to_le_bytes()).collect();
    let with_root = tagged_hash(Tag::Trace, &[JOB.as_ref(), &SECRET.0, &bytes, root.as_ref()]);
    let seal = |trace: Option<Trace>| trace.unwrap().seal(&ValidatorId::ZERO);
    for guess in [lazy.trace, trace_of(&samples, root.as_ref()), Some(Trace(with_root))] {
        assert_ne!(seal(guess), seal(honest.trace));
    }
}

#[test]
fn another_job_or_secret_changes_root_and_trace_but_not_the_outputs() {
    let first = run_with(|_, _| {});
    let other_job = run_with(|request, _| request.job = JobId(Digest([2; 32])));
    let other_secret = run_with(|_, bundle| bundle[31] ^= 1);
    for other in [other_job, other_secret] {
        assert_eq!(outputs(&other), outputs(&first));
        assert_ne!(other.trace, first.trace);
        assert_ne!(other.answer().unwrap().result_root, first.answer().unwrap().result_root);
    }
}

#[test]
fn a_failed_run_has_the_trace_of_the_nodes_that_ran() {
    let needed = fuel(&run_with(|_, _| {}));
    // This is more than returning the output costs, and less than that and the last node.
    let short_by = 2_200;
    let exhausted = run_with(|request, _| request.fuel_limit = Fuel(needed - short_by));
    assert_eq!(exhausted.answer().unwrap().outcome, Outcome::FuelExhausted);
    assert_eq!(exhausted.trace, trace_of(&[-1.0, -2.0], &[]));
    assert_eq!(run_with(|request, _| request.fuel_limit = Fuel(1)).trace, trace_of(&[], &[]));
}

#[test]
fn a_bundle_without_a_secret_is_refused() {
    let report = run_with(|request, bundle| {
        bundle.drain(..32);
        request.input.inputs[0].offset = 0;
    });
    assert_eq!(refusal(&report), Ok(RefusalReason::ShapeMismatch));
    assert!(report.answer().is_some());
}
