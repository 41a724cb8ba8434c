//! [`TextCodec`]: turns tokens into the input of a job, and its output into an answer.

#[cfg(test)]
mod tests;
mod trial;

use palisade_api::{ErrorCode, Problem};
use palisade_proof::{Card, InputAxis, Vocabulary, ports};
use palisade_protocol::digest::sha256;
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::result::{Dtype, OutputTensor};
use palisade_protocol::units::Fuel;
use palisade_sdk::npy::Array;
use palisade_sdk::{Input, Result};
use palisade_text::{ShownToken, TextSettings, Tokenizer, WorkerOptions};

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

/// How the tokens of an answer are chosen.
#[derive(Clone, Copy, Debug)]
pub struct Sampling {
    pub max_tokens: u32,
    /// With 0, the most likely token is taken.
    pub temperature: f32,
    /// Only the most likely tokens are considered that together have this probability.
    pub top_p: f32,
    /// The random numbers follow from it.
    pub seed: i64,
}

/// Generated text.
#[derive(Debug)]
pub struct Answer {
    pub text: String,
    /// The tokens that were generated and paid for.
    pub tokens: usize,
    /// Whether it has ended at a stop token or a stop text, and not at the limit of tokens.
    pub is_complete: bool,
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

    /// Whether the card's formula, if it has one, allows `count` texts of `length` tokens, or `count` new
    /// tokens after a prompt of that length.
    #[must_use]
    pub fn fits(&self, count: usize, length: usize, fuel_max: Fuel) -> bool {
        let limit = self.card.fuel.limit_with(|InputAxis { input, axis }| {
            match (self.manifest.inputs.get(usize::from(input))?.name.as_str(), axis) {
                (ports::INPUT_IDS | ports::ATTENTION_MASK | ports::RANDOM, 0) => Some(count as u64),
                (ports::INPUT_IDS | ports::ATTENTION_MASK | ports::PROMPT, 1) => {
                    Some(length as u64)
                }
                (ports::SCORING, _) => Some(0),
                (ports::STOP, 0) => Some(self.card.end_tokens.len() as u64 + 1),
                _ => None,
            }
        });
        limit.is_none_or(|fuel| fuel <= fuel_max)
    }

    /// Pads the rows on the right with token 0, which the mask hides.
    pub fn encoder_input(&self, rows: &[Vec<u32>]) -> Result<Input> {
        let length = rows.iter().map(Vec::len).max().unwrap_or(0);
        let tensor = |name: &str| {
            let element = |id: Option<&u32>| match (name, id) {
                (ports::INPUT_IDS, Some(id)) => i64::from(*id),
                (ports::ATTENTION_MASK, Some(_)) => 1,
                _ => 0,
            };
            let elements = rows.iter().flat_map(|row| (0..length).map(|at| element(row.get(at))));
            (Some(name.to_owned()), integers(&[rows.len(), length], elements))
        };
        let tensors = self.manifest.inputs.iter().map(|input| tensor(&input.name));
        Input::new(&self.manifest, tensors.collect())
    }

    /// The input of a job that continues `prompt` up to an end token, and scores nothing.
    pub fn generation_input(&self, prompt: &[u32], sampling: &Sampling) -> Result<Input> {
        if sampling.max_tokens > self.config.tokens_max {
            return Err(refused("more tokens are asked for than the model takes"));
        }
        let is_greedy = sampling.temperature == 0.0;
        let random = |step| if is_greedy { 0.0 } else { uniform(sampling.seed, step) };
        let stop_ids = &self.card.end_tokens;
        // No token is -1, and the list must not be empty.
        let stop = stop_ids.iter().map(|id| i64::from(*id)).chain([-1]);
        let tensors = [
            (ports::PROMPT, integers(&[1, prompt.len()], prompt.iter().map(|id| i64::from(*id)))),
            (ports::RANDOM, floats(&(0..sampling.max_tokens).map(random).collect::<Vec<_>>())),
            (ports::TEMPERATURE, floats(&[sampling.temperature])),
            (ports::TOP_P, floats(&[sampling.top_p])),
            (ports::STOP, integers(&[stop_ids.len() + 1], stop)),
            (ports::SCORING, Array { dtype: Dtype::U8, dims: vec![0, 0], elements: Vec::new() }),
        ];
        Input::new(
            &self.manifest,
            tensors.map(|(name, array)| (Some(name.to_owned()), array)).into(),
        )
    }

    /// The text that a job has added to `context`, up to the first of `stop`. The context of a completion
    /// is its prompt, and a message of a chat has none.
    pub fn answer(
        &self,
        context: &[u32],
        stop: &[String],
        outputs: &[OutputTensor],
    ) -> Result<Answer> {
        let ids = output(outputs, ports::TOKENS)?.elements.as_chunks().0.iter();
        let ids: Result<Vec<_>, _> = ids.map(|id| u32::try_from(i64::from_le_bytes(*id))).collect();
        let mut ids = ids.map_err(|_| refused("the model's logits are NaN or infinite"))?;
        let tokens = ids.len();
        let has_stopped = ids.pop_if(|last| self.card.end_tokens.contains(last)).is_some();
        let mut text = self.tokenizer.decode(context, &ids)?;
        let end = stop.iter().filter_map(|stop| text.find(stop)).min();
        text.truncate(end.unwrap_or(text.len()));
        Ok(Answer { text, tokens, is_complete: has_stopped || end.is_some() })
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

fn output<'a>(outputs: &'a [OutputTensor], name: &str) -> Result<&'a OutputTensor> {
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

/// The random number of a step, in `[0, 1)`: the first 24 bits of the SHA-256 of seed and step, both
/// little-endian.
fn uniform(seed: i64, step: u32) -> f32 {
    let [a, b, c, ..] = sha256(&[&seed.to_le_bytes()[..], &step.to_le_bytes()].concat()).0;
    u32::from_be_bytes([0, a, b, c]) as f32 / 16_777_216.0
}

fn integers(dims: &[usize], elements: impl Iterator<Item = i64>) -> Array {
    let dims = dims.iter().map(|length| *length as u64).collect();
    Array { dtype: Dtype::I64, dims, elements: elements.flat_map(i64::to_le_bytes).collect() }
}

fn floats(values: &[f32]) -> Array {
    let elements = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    Array { dtype: Dtype::F32, dims: vec![values.len() as u64], elements }
}

fn refused(why: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::InputRefused, why)
}
