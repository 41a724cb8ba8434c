//! [`TextCodec`]: turns a prompt into the input of a job, and its tokens into an answer.
//!
//! Both directions depend only on the imported model and the request. Chat templates get no clock.

mod split;

use std::borrow::Cow;

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{Environment, ErrorKind};
use palisade_api::{ErrorCode, Problem};
use palisade_models::{ChatTemplate, ImportedModel, TextConfig};
use palisade_proof::{Card, InputAxis, ports};
use palisade_protocol::digest::sha256;
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::result::{Dtype, OutputTensor};
use palisade_protocol::units::Fuel;
use palisade_sdk::npy::Array;
use palisade_sdk::{Input, Result};
use serde::Serialize;
use serde_json::json;
use tokenizers::Tokenizer;

pub(crate) use self::split::check_split;
use crate::error::Refusal;

/// The most instructions of a chat template.
const TEMPLATE_FUEL: u64 = 10_000_000;
/// Far more than the average bytes of a token in any real text.
const TOKEN_BYTES_MAX: usize = 128;

pub(crate) struct TextCodec {
    pub(crate) card: Card,
    pub(crate) config: TextConfig,
    tokenizer: Tokenizer,
    manifest: ModelManifest,
}

/// One turn of a chat.
#[derive(Serialize)]
pub(crate) struct Message {
    pub(crate) role: String,
    pub(crate) content: String,
}

/// How the tokens of an answer are chosen.
pub(crate) struct Sampling {
    pub(crate) max_tokens: u32,
    /// With 0, the most likely token is taken.
    pub(crate) temperature: f32,
    /// Only the most likely tokens are considered that together have this probability.
    pub(crate) top_p: f32,
    /// The random numbers follow from it.
    pub(crate) seed: i64,
}

/// Generated text.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) text: String,
    /// The tokens that were generated and paid for.
    pub(crate) tokens: usize,
    /// Whether it has ended at a stop token or a stop text, and not at the limit of tokens.
    pub(crate) is_complete: bool,
}

impl TextCodec {
    /// `None` for a model that was imported without a tokenizer.
    pub(crate) fn of(imported: &ImportedModel) -> Result<Option<Self>> {
        let (Some(card), Some(config), Some(file)) =
            (imported.card(), imported.text_config(), &imported.tokenizer)
        else {
            return Ok(None);
        };
        let invalid = |error| Problem::new(ErrorCode::ModelRefused, format!("tokenizer: {error}"));
        let mut tokenizer = Tokenizer::from_bytes(file).map_err(invalid)?;
        // The file may pad and cut at other lengths than the model's.
        tokenizer.with_padding(None).with_truncation(None).map_err(invalid)?;
        Ok(Some(Self { card, config, tokenizer, manifest: imported.model.manifest.clone() }))
    }

    /// Refuses a text that is far too long, before the tokenizer spends time and memory on it.
    pub(crate) fn check_length(&self, param: &str, text: &str) -> Result<(), Refusal> {
        let (bytes, max) = (text.len(), self.config.tokens_max);
        if bytes / TOKEN_BYTES_MAX > max as usize {
            return Err(Refusal::too_long(
                param,
                format!("{bytes} bytes; the model takes {max} tokens"),
            ));
        }
        Ok(())
    }

    /// The tokens of one text, with those that the model expects around them.
    pub(crate) fn encode(&self, text: &str) -> Result<Vec<u32>> {
        self.tokenize(&self.fold_case(text), true)
    }

    fn fold_case<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if self.config.lowercase { text.to_lowercase().into() } else { text.into() }
    }

    pub(crate) fn encode_chat(&self, messages: &[Message]) -> Result<Vec<u32>> {
        let Some(ChatTemplate { source, bos_token, eos_token }) = &self.config.chat_template else {
            return Err(refused("the model has no chat template; use /v1/completions"));
        };
        let variables = json!({
            "messages": messages,
            "add_generation_prompt": true,
            "bos_token": bos_token,
            "eos_token": eos_token,
        });
        let text = render(source, &variables);
        self.tokenize(&text.map_err(|error| refused(format!("chat template: {error}")))?, false)
    }

    fn tokenize(&self, text: &str, add_special_tokens: bool) -> Result<Vec<u32>> {
        let encoding = self.tokenizer.encode_fast(text, add_special_tokens).map_err(refused)?;
        Ok(encoding.get_ids().to_vec())
    }

    /// Whether the card's formula, if it has one, allows `count` texts of `length` tokens, or `count` new
    /// tokens after a prompt of that length.
    pub(crate) fn fits(&self, count: usize, length: usize, fuel_max: Fuel) -> bool {
        let limit = self.card.fuel.limit_with(|InputAxis { input, axis }| {
            match (self.manifest.inputs.get(usize::from(input))?.name.as_str(), axis) {
                (ports::ATTENTION_MASK | ports::RANDOM, 0) => Some(count as u64),
                (ports::ATTENTION_MASK | ports::PROMPT, 1) => Some(length as u64),
                _ => None,
            }
        });
        limit.is_none_or(|fuel| fuel <= fuel_max)
    }

    /// Pads the rows on the right with token 0, which the mask hides.
    pub(crate) fn embedding_input(&self, rows: &[Vec<u32>]) -> Result<Input> {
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

    pub(crate) fn generation_input(
        &self,
        prompt: &[u32],
        sampling: &Sampling,
        stop_ids: &[u32],
    ) -> Result<Input> {
        if sampling.max_tokens > self.config.tokens_max {
            return Err(refused("more tokens are asked for than the model takes"));
        }
        let is_greedy = sampling.temperature == 0.0;
        let random = |step| if is_greedy { 0.0 } else { uniform(sampling.seed, step) };
        // No token is -1, and the list must not be empty.
        let stop = stop_ids.iter().map(|id| i64::from(*id)).chain([-1]);
        let tensors = [
            (ports::PROMPT, integers(&[1, prompt.len()], prompt.iter().map(|id| i64::from(*id)))),
            (ports::RANDOM, floats(&(0..sampling.max_tokens).map(random).collect::<Vec<_>>())),
            (ports::TEMPERATURE, floats(&[sampling.temperature])),
            (ports::TOP_P, floats(&[sampling.top_p])),
            (ports::STOP, integers(&[stop_ids.len() + 1], stop)),
        ];
        Input::new(
            &self.manifest,
            tensors.map(|(name, array)| (Some(name.to_owned()), array)).into(),
        )
    }

    /// The text that a job has generated, up to the first of `stop`.
    pub(crate) fn answer(&self, stop: &[String], outputs: &[OutputTensor]) -> Result<Answer> {
        let [output] = outputs else {
            return Err(refused("the model is for another task"));
        };
        let ids =
            output.elements.as_chunks().0.iter().map(|id| u32::try_from(i64::from_le_bytes(*id)));
        let mut ids = ids.collect::<Result<Vec<_>, _>>().map_err(refused)?;
        let tokens = ids.len();
        let has_stopped = ids.pop_if(|last| self.card.end_tokens.contains(last)).is_some();
        let mut text = self.tokenizer.decode(&ids, true).map_err(refused)?;
        let end = stop.iter().filter_map(|stop| text.find(stop)).min();
        text.truncate(end.unwrap_or(text.len()));
        Ok(Answer { text, tokens, is_complete: has_stopped || end.is_some() })
    }
}

/// Renders a template with the settings of `transformers`.
fn render(template: &str, variables: &serde_json::Value) -> Result<String, minijinja::Error> {
    let mut jinja = Environment::new();
    jinja.set_syntax(SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build()?);
    jinja.set_unknown_method_callback(minijinja_contrib::pycompat::unknown_method_callback);
    jinja.set_fuel(Some(TEMPLATE_FUEL));
    jinja.add_function("raise_exception", |why: String| -> Result<String, minijinja::Error> {
        Err(minijinja::Error::new(ErrorKind::InvalidOperation, why))
    });
    jinja.render_str(template, Serde(variables))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_have_the_methods_of_python_and_no_clock() {
        let render =
            |template| render(template, &json!({"text": " <a> "})).map_err(|e| e.to_string());
        assert_eq!(render("  {% if true %}\n{{ text.strip() }}{% endif %}").unwrap(), "<a>");
        assert_eq!(render("{% if strftime_now is defined %}now{% endif %}").unwrap(), "");
        assert!(render("{{ raise_exception('roles') }}").unwrap_err().contains("roles"));
        let endless =
            "{% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}";
        assert!(render(endless).unwrap_err().contains("fuel"));
    }
}
