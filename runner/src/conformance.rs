//! Conformance vectors: small models that check whether a build and a processor compute the same
//! results as every other validator. Tests, a benchmark and the example `conformance` run them,
//! directly or as the task `RunnerTask::CheckConformance`.
//!
//! The node does not request this task. A host that computes differently therefore still reveals
//! its results, and can be slashed for them. `cargo test -p palisade-runner` checks a host beforehand.
//!
//! There is one model for each family of operators. They run on constants, including NaN, infinities,
//! zeros of both signs and subnormal numbers. One digest covers all outputs and the fuel used.
//! [`conformance_digest`] returns the expected digest of each engine.

use onnx::{Budget, Limits, Model};
use protocol::digest::{Digest, Tag, sha256, tagged_hash};
use protocol::engine::conformance_digest;
use protocol::job::DeclineReason;

use crate::report::{RunnerReport, RunnerResult};

macro_rules! vectors {
    ($($name:literal)+) => {
        &[$(($name, include_bytes!(concat!("../vectors/", $name, ".onnx")))),+]
    };
}

/// Names and files of the models, which have no inputs. `vectors/build.py` creates them.
const VECTORS: &[(&str, &[u8])] = vectors! {
    "functions" "elementwise" "products" "windows" "reductions" "recurrent" "layout" "quantized" "types"
    "control" "trees"
};
/// The expected lines of [`run_vectors`], to find out which outputs differ.
const EXPECTED: &str = include_str!("../vectors/expected.txt");

/// Fuel and memory limits for each model, far above what the models need.
const FUEL_MAX: u64 = 1 << 32;
const MEMORY_BYTES_MAX: u64 = 1 << 28;

/// Runs the vectors on this host. Returns a line for each output and one for the fuel of each model.
///
/// # Errors
/// If a model fails.
pub fn run_vectors() -> Result<Vec<String>, onnx::ModelError> {
    let mut lines = Vec::new();
    for (name, file) in VECTORS {
        let model = Model::load(*file, &Limits::default())?;
        let mut budget = Budget::new(FUEL_MAX, MEMORY_BYTES_MAX);
        let outputs = model.run(Vec::new(), &mut budget)?;
        for (info, output) in model.outputs().iter().zip(&outputs) {
            let (dtype, dims) = (output.dtype(), output.dims());
            let hash = sha256(&output.to_bytes());
            lines.push(format!("{name}/{} {dtype}{dims:?} {hash}", info.name));
        }
        lines.push(format!("{name}/fuel {}", budget.fuel_used()));
    }
    Ok(lines)
}

/// The digest of all lines of [`run_vectors`].
#[must_use]
pub fn digest_of(engine: u16, lines: &[String]) -> Digest {
    let text = lines.join("\n");
    tagged_hash(Tag::Conformance, &[&engine.to_be_bytes(), text.as_bytes()])
}

/// Runs the vectors and compares the digest of their results with the expected one.
pub(crate) fn check(engine: u16) -> RunnerReport {
    let lines = run_vectors().map_err(|error| error.to_string());
    let digest = lines.and_then(|lines| {
        let digest = digest_of(engine, &lines);
        match conformance_digest(engine) {
            Some(expected) if expected == digest => Ok(digest),
            _ => Err(describe_differences(&lines)),
        }
    });
    match digest {
        Ok(digest) => RunnerReport::new(engine, RunnerResult::Conformed { digest }, ""),
        Err(error) => RunnerReport::declined(engine, DeclineReason::NotConforming, &error),
    }
}

/// Names the outputs that differ from [`EXPECTED`].
fn describe_differences(lines: &[String]) -> String {
    let expected: Vec<&str> = EXPECTED.lines().collect();
    let differing = lines.iter().filter(|line| !expected.contains(&line.as_str()));
    let names: Vec<&str> = differing.filter_map(|line| line.split(' ').next()).collect();
    format!("unexpected results: {}", names.join(" "))
}
