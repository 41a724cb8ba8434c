//! [`TextCodec`]: turns tokens into the input of a job, and its output into an answer.

mod constraint;
mod encoder;
mod entities;
mod generation;
#[cfg(test)]
mod tests;
mod trial;

use palisade_api::{ErrorCode, Problem};
use palisade_proof::{Card, Vocabulary};
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::tensor::{Dtype, Tensor};
use palisade_sdk::Result;
use palisade_sdk::npy::Array;
use palisade_text::{ShownToken, TextSettings, Tokenizer, WorkerOptions};

pub use self::encoder::Label;
pub use self::entities::{Aggregation, Entity};
pub use self::generation::{Continuation, Generation, Sampling, ScoredToken};
use crate::{ImportedModel, TextConfig};

/// All that a client needs to use a text model. It does not read the weights.
#[derive(Debug)]
pub struct TextCodec {
    pub card: Card,
    pub config: TextConfig,
    /// It starts the running program in [`palisade_text::WORKER_MODE`] when it is first used.
    pub tokenizer: Tokenizer,
    manifest: ModelManifest,
}

impl TextCodec {
    /// `None` for a model that was imported without a tokenizer.
    pub fn of(imported: &ImportedModel) -> Result<Option<Self>> {
        let (Some(card), Some(config), Some(file)) =
            (imported.card(), TextConfig::read(&imported.model)?, &imported.tokenizer)
        else {
            return Ok(None);
        };
        let tokenizer =
            Tokenizer::new(file.clone(), config.settings.clone(), WorkerOptions::default());
        Ok(Some(Self { card, config, tokenizer, manifest: imported.model.manifest.clone() }))
    }
}

impl ImportedModel {
    /// Whether the model's tokenizer splits the text of each row into the same tokens. Its chat template
    /// is not run.
    ///
    /// # Errors
    /// If the model has no tokenizer, if that fails, or if a row is longer than the model's context.
    pub fn is_usual_split(&self, rows: &[Vec<u32>]) -> Result<bool> {
        let (Some(config), Some(vocabulary), Some(file)) =
            (TextConfig::read(&self.model)?, self.vocabulary()?, &self.tokenizer)
        else {
            return Err(refused("the model was imported without a tokenizer"));
        };
        let settings = TextSettings { chat_template: None, ..config.settings };
        let tokenizer = Tokenizer::new(file.clone(), settings, WorkerOptions::default());
        for row in rows {
            if !tokenizer.is_usual_split(show(row, &vocabulary, config.tokens_max)?)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn output<'a>(outputs: &'a [Tensor], name: &str) -> Result<&'a Tensor> {
    let found = outputs.iter().find(|output| output.name == name);
    found.ok_or_else(|| refused(format!("the job has no output {name}")))
}

/// The tokens as a proof shows them.
fn show(row: &[u32], vocabulary: &Vocabulary, tokens_max: u32) -> Result<Vec<ShownToken>> {
    if row.len() > tokens_max as usize {
        return Err(refused(format!(
            "a text has {} tokens; the model takes {tokens_max}",
            row.len()
        )));
    }
    let shown = row.iter().map(|&id| {
        let token = vocabulary.get(id).cloned().unwrap_or_default();
        ShownToken { id, is_control: token.is_control, bytes: token.bytes }
    });
    Ok(shown.collect())
}

fn integers(dims: &[usize], elements: impl Iterator<Item = i64>) -> Array {
    let dims = dims.iter().map(|length| *length as u64).collect();
    Array { dtype: Dtype::I64, dims, elements: elements.flat_map(i64::to_le_bytes).collect() }
}

fn refused(why: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::InputRefused, why)
}
