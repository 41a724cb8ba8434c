//! Conformance vectors: small models that check whether a build and a processor compute the same
//! results as every other validator. A node runs them as the task `RunnerTask::CheckConformance`, and
//! compares their digest with the one in the genesis.
//!
//! There is one model for each family of operators. They run on constants, including NaN, infinities,
//! zeros of both signs and subnormal numbers. One digest covers all outputs, the samples and the fuel
//! used. It also covers tokenizers, templates and Unicode tables, and whole requests for each task.
//! That of this release is [`palisade_protocol::engine::CONFORMANCE_DIGEST`].

mod requests;

use std::error::Error;

use palisade_onnx::{Budget, Image, Limits, Model};
use palisade_protocol::digest::{Digest, Tag, sha256, tagged_hash};
use palisade_protocol::job::DeclineReason;

pub use self::requests::{
    REQUESTS, deciding_model, ranged_model, request_reports, run_requests, text_model,
};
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
pub(crate) const FUEL_MAX: u64 = 1 << 32;
pub(crate) const MEMORY_BYTES_MAX: u64 = 1 << 28;

/// Runs the vectors on this host. Returns a line for each output, and for the samples and the fuel of
/// each model. The lines for text and for requests follow.
///
/// # Errors
/// If a model fails.
pub fn run_vectors() -> Result<Vec<String>, Box<dyn Error>> {
    let mut lines = Vec::new();
    for (name, file) in VECTORS {
        // Jobs run from an image. Unlike theirs, this one has no folded nodes, which give no samples.
        let mut image = Vec::new();
        Model::load(*file, &Limits::default())?.write_image(&mut image)?;
        let image = Image::new(Image::leak(&image))?;
        let model = image.open()?;
        let mut budget = Budget::new(FUEL_MAX, MEMORY_BYTES_MAX);
        let mut samples = Vec::new();
        let mut sink = |bytes: &[u8]| samples.extend_from_slice(bytes);
        let outputs = model.run_sampled(Vec::new(), &mut budget, &mut sink)?;
        for (info, output) in model.outputs().iter().zip(&outputs) {
            let dtype = output.dtype();
            let dims = output.dims();
            let hash = sha256(&output.to_bytes());
            lines.push(format!("{name}/{} {dtype}{dims:?} {hash}", info.name));
        }
        lines.push(format!("{name}/samples {} {}", samples.len(), sha256(&samples)));
        lines.push(format!("{name}/fuel {} {}", image.fuel(), budget.fuel_used()));
    }
    lines.extend(palisade_text::conformance_lines());
    for (protocol, requests) in (1..).zip(REQUESTS) {
        lines.extend(run_requests(requests, protocol)?);
    }
    Ok(lines)
}

/// The digest of all lines of [`run_vectors`].
#[must_use]
pub fn digest_of(engine: u16, lines: &[String]) -> Digest {
    let text = lines.join("\n");
    tagged_hash(Tag::Conformance, &[&engine.to_be_bytes(), text.as_bytes()])
}

/// Runs the vectors and reports the digest of their results.
pub(crate) fn check(engine: u16) -> RunnerReport {
    match run_vectors() {
        Ok(lines) => {
            let result = RunnerResult::Conformance { digest: digest_of(engine, &lines) };
            RunnerReport::new(engine, result, &describe_differences(&lines))
        }
        Err(error) => {
            RunnerReport::declined(engine, DeclineReason::NotConforming, &error.to_string())
        }
    }
}

/// Names the results that differ from [`EXPECTED`]. If none does, a node whose digest is not that
/// of its chain runs the wrong release; otherwise its build or its processor is faulty.
fn describe_differences(lines: &[String]) -> String {
    let expected: Vec<&str> = EXPECTED.lines().collect();
    let differing = lines.iter().filter(|line| !expected.contains(&line.as_str()));
    let names: Vec<&str> = differing.filter_map(|line| line.split(' ').next()).collect();
    match names.as_slice() {
        [] => "all results are those that this release expects".to_owned(),
        _ => format!("results that this release does not expect: {}", names.join(" ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_differing_result_is_named() {
        let mut lines: Vec<String> = EXPECTED.lines().map(str::to_owned).collect();
        assert!(describe_differences(&lines).starts_with("all results"));
        lines[0] = "functions/Exp-0 f32[1] 00".to_owned();
        assert!(describe_differences(&lines).ends_with("expect: functions/Exp-0"));
    }
}
