//! Tests of what a run derives from the job secret: the trace and the salts of the output.

use palisade_protocol::attestation::{Trace, TraceHasher};
use palisade_protocol::digest::{Digest, JobId, Tag, ValidatorId, tagged_hash};
use palisade_protocol::job::Outcome;
use palisade_protocol::job_files::{decode_input, decode_output};
use palisade_requests::cost::RESPONSE_BYTE_FUEL;
use palisade_runner::RunRequest;

use crate::onnx::{node, x_to_y_graph};
use crate::support::{JOB, SECRET, TestJob, engine, floats, fuel, outputs, response, run};

/// `y = |-x|`.
fn model() -> Vec<u8> {
    x_to_y_graph(vec![node("Neg", &["x"], &["inner"]), node("Abs", &["inner"], &["y"])], vec![])
        .file()
}

fn job() -> TestJob {
    TestJob::of(&model(), &[floats(&[2], &[1.0, 2.0])], &[])
}

fn trace_of(samples: &[f32], output: &[u8]) -> Option<Trace> {
    let mut hasher = TraceHasher::new(&JOB, &SECRET);
    samples.iter().for_each(|sample| hasher.update(&sample.to_le_bytes()));
    Some(hasher.finish(output))
}

#[test]
fn the_trace_covers_inner_values_and_the_output_is_salted() {
    let report = job().run();
    assert_eq!(report.trace, trace_of(&[-1.0, -2.0, 1.0, 2.0], report.result.blob()));
    let bundle = job().bundle();
    let blob = report.result.blob();
    let record = decode_output(blob).unwrap()[0];
    assert_eq!(record, decode_input(&bundle).unwrap()[0].respond(&SECRET, &JOB, 0, record.bytes));
    assert_eq!(report.answer().unwrap().output_bytes as usize, blob.len());
}

/// Method: the lazy seat runs only the sampled rows, and has the public answer of an honest one.
#[test]
fn a_seat_that_computes_64_of_16384_rows_and_copies_the_answer_has_no_valid_seal() {
    let run_rows = |rows: &[f32]| run(&model(), &[floats(&[rows.len() as u64], rows)]);
    let rows: Vec<f32> = (1..=16_384_u16).map(f32::from).collect();
    let sampled: Vec<f32> = rows.iter().copied().step_by(256).collect();
    let honest = run_rows(&rows);
    let lazy = run_rows(&sampled);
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
    let first = job().run();
    let mut bundle = job().bundle();
    let task = RunRequest { job: JobId(Digest([2; 32])), ..job().task(&bundle) };
    let other_job = engine().run(&task, model(), &bundle);
    bundle[31] ^= 1;
    let other_secret = job().run_on(&bundle);
    for other in [other_job, other_secret] {
        assert_eq!(outputs(&other), outputs(&first));
        assert_ne!(other.trace, first.trace);
        assert_ne!(other.answer().unwrap().result_root, first.answer().unwrap().result_root);
    }
}

#[test]
fn a_failed_run_has_the_trace_of_the_nodes_that_ran() {
    let needed = fuel(&job().run());
    // This is more than returning the output costs, and less than that and the last node.
    let short_by = response(&job().run()).to_bytes().len() as u64 * RESPONSE_BYTE_FUEL + 1_150;
    let exhausted = job().with_fuel(needed - short_by).run();
    assert_eq!(exhausted.answer().unwrap().outcome, Outcome::FuelExhausted);
    assert_eq!(exhausted.trace, trace_of(&[-1.0, -2.0], &[]));
    assert_eq!(job().with_fuel(1).run().trace, trace_of(&[], &[]));
}
