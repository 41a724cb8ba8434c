//! The trial answer that ends an import, so that nobody pays to publish a model that cannot answer.

use std::io::ErrorKind;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_models::TextCodec;
use palisade_protocol::params::Params;
use palisade_protocol::tensor::decode_blob;
use palisade_runner::{RunnerResult, Trial, check_cpu_features};
use palisade_sdk::Model;

use crate::cmd::Context;

/// The model's answer, in one line. `None`, after a notice, if this host cannot run the
/// model: validators still can.
pub(super) fn answer(
    context: &Context,
    model: &Model,
    codec: &TextCodec,
) -> Result<Option<String>> {
    let input = codec.trial_input()?;
    context.output.progress("loading the model for a trial answer");
    let trial = match Trial::load(model.manifest.clone(), model.file.reader()) {
        Ok(trial) => trial,
        Err(error) if error.kind() == ErrorKind::OutOfMemory || check_cpu_features().is_err() => {
            context
                .output
                .notice(&format!("the model is imported without a trial answer: {error}"));
            return Ok(None);
        }
        Err(error) => refuse!(ErrorCode::StorageFailed, "{error}"),
    };
    context.output.progress("computing the trial answer");
    let report = trial.run(&input.manifest, &input.bundle, &[], &Params::network());
    let RunnerResult::Completed { blob, .. } = report.result else {
        refuse!(ErrorCode::ModelRefused, "the model fails on a trial text: {}", report.remark)
    };
    let outputs = decode_blob(&blob).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    Ok(Some(codec.trial_answer(&outputs)?))
}
