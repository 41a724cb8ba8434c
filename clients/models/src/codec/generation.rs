//! The input and the outputs of a job that continues or scores a prompt. [`ports`] describes the tensors.

use palisade_constraint::Automaton;
use palisade_proof::{InputAxis, ports};
use palisade_protocol::digest::sha256;
use palisade_protocol::tensor::{Dtype, Tensor};
use palisade_protocol::units::Fuel;
use palisade_sdk::npy::Array;
use palisade_sdk::{Input, Result};

use super::{TextCodec, output, refused};

/// What one job generates and scores. By default it takes the most likely tokens, without a constraint.
#[derive(Clone, Copy, Debug, Default)]
pub struct Generation<'a> {
    pub prompt: &'a [u32],
    /// With 0, the job only scores the prompt.
    pub max_tokens: u32,
    pub sampling: Sampling,
    /// How many of the prompt's last tokens get a log-probability. The first token cannot have one.
    pub scored: usize,
    /// How many of the most likely tokens are listed at each position. One is always listed.
    pub alternatives: u32,
    pub automaton: Option<&'a Automaton>,
}

/// How the tokens of an answer are chosen.
#[derive(Clone, Copy, Debug)]
pub struct Sampling {
    /// With 0, the most likely token is taken.
    pub temperature: f32,
    /// Only this many of the most likely tokens are considered, or all if it is 0.
    pub top_k: u32,
    /// Of those, only the most likely are considered that together have this probability.
    pub top_p: f32,
    /// The random numbers follow from it.
    pub seed: i64,
}

impl Default for Sampling {
    fn default() -> Self {
        Self { temperature: 0.0, top_k: 0, top_p: 1.0, seed: 0 }
    }
}

/// A token with the natural logarithm of its probability, before temperature and constraint.
#[derive(Clone, Debug)]
pub struct ScoredToken {
    pub id: u32,
    pub logprob: f32,
    /// The most likely tokens at its position with their log-probabilities, the best first.
    pub top: Vec<(u32, f32)>,
}

/// The outputs of a job, as tokens.
#[derive(Debug)]
pub struct Continuation {
    /// The last tokens of the prompt, as many as were scored.
    pub scored: Vec<ScoredToken>,
    /// The new tokens, including an end token.
    pub tokens: Vec<ScoredToken>,
    /// Whether the last of them is an end token. If not, the job has reached its limit.
    pub has_ended: bool,
}

impl Continuation {
    /// The new tokens without the end token.
    #[must_use]
    pub fn text_ids(&self) -> Vec<u32> {
        let count = self.tokens.len() - usize::from(self.has_ended);
        self.tokens[..count].iter().map(|token| token.id).collect()
    }
}

impl TextCodec {
    /// The fuel limit that the card's formula gives, without building the input.
    #[must_use]
    pub fn generation_fuel(&self, generation: &Generation<'_>) -> Option<Fuel> {
        self.card.fuel.limit_with(|InputAxis { input, axis }| {
            let name = &self.manifest.inputs.get(usize::from(input))?.name;
            self.shape(generation, name).get(usize::from(axis)).copied()
        })
    }

    /// The input of a job that continues the prompt up to an end token.
    pub fn generation_input(&self, generation: &Generation<'_>) -> Result<Input> {
        let Generation { prompt, max_tokens, sampling, scored, alternatives, automaton } =
            *generation;
        if max_tokens > self.config.tokens_max {
            return Err(refused("more tokens are asked for than the model takes"));
        }
        let is_greedy = sampling.temperature == 0.0;
        let random = |step| if is_greedy { 0.0 } else { uniform(sampling.seed, step) };
        let ids = |ids: &[u32]| bytes(ids, |id| i64::from(*id).to_le_bytes());
        // No token is -1, and the list must not be empty.
        let stop = [ids(&self.card.end_tokens), (-1_i64).to_le_bytes().into()].concat();
        let classes = automaton.iter().flat_map(|automaton| &automaton.token_classes);
        let transitions = automaton.iter().flat_map(|automaton| &automaton.transitions);
        let tensors = [
            (ports::PROMPT, Dtype::I64, ids(prompt)),
            (ports::RANDOM, Dtype::F32, bytes((0..max_tokens).map(random), f32::to_le_bytes)),
            (ports::TEMPERATURE, Dtype::F32, sampling.temperature.to_le_bytes().into()),
            (ports::TOP_P, Dtype::F32, sampling.top_p.to_le_bytes().into()),
            (ports::STOP, Dtype::I64, stop),
            (ports::SCORING, Dtype::U8, vec![0; scored * alternatives as usize]),
            (ports::TOP_K, Dtype::I64, i64::from(sampling.top_k).to_le_bytes().into()),
            (ports::TOKEN_CLASSES, Dtype::U16, bytes(classes.copied(), u16::to_le_bytes)),
            (ports::TRANSITIONS, Dtype::I16, bytes(transitions.copied(), i16::to_le_bytes)),
        ];
        let arrays = tensors.map(|(name, dtype, elements)| {
            (Some(name.to_owned()), Array { dtype, dims: self.shape(generation, name), elements })
        });
        Input::new(&self.manifest, arrays.into())
    }

    fn shape(&self, generation: &Generation<'_>, input: &str) -> Vec<u64> {
        let [tokens, states, classes] = generation.automaton.map_or([0; 3], |automaton| {
            [automaton.token_classes.len(), automaton.states, automaton.classes]
        });
        match input {
            ports::PROMPT => vec![1, generation.prompt.len() as u64],
            ports::RANDOM => vec![generation.max_tokens.into()],
            ports::STOP => vec![self.card.end_tokens.len() as u64 + 1],
            ports::SCORING => vec![generation.scored as u64, generation.alternatives.into()],
            ports::TOKEN_CLASSES => vec![tokens as u64],
            ports::TRANSITIONS => vec![states as u64, classes as u64],
            _ => vec![1],
        }
    }

    /// Reads the outputs of a job. `prompt` must end with the tokens that were scored.
    ///
    /// # Errors
    /// `input.refused` if the model's logits were not numbers, or no token was allowed.
    pub fn continuation(&self, prompt: &[u32], outputs: &[Tensor]) -> Result<Continuation> {
        let logprobs = read_logprobs(outputs, ports::LOGPROBS)?;
        let top_logprobs = read_logprobs(outputs, ports::TOP_LOGPROBS)?;
        let (new, top) = (read_ids(outputs, ports::TOKENS)?, read_ids(outputs, ports::TOP_TOKENS)?);
        let top: Vec<_> = top.into_iter().zip(top_logprobs).collect();
        let columns = top.len().checked_div(logprobs.len()).unwrap_or(1);
        let given = (prompt.len() + new.len()).checked_sub(logprobs.len());
        let given = given.and_then(|first| prompt.get(first..)).filter(|_| columns > 0);
        let given = given.ok_or_else(|| refused("the job's outputs differ in length"))?;
        let rows = given.iter().chain(&new).zip(logprobs).zip(top.chunks(columns));
        let mut scored: Vec<_> = rows
            .map(|((&id, logprob), top)| ScoredToken { id, logprob, top: top.into() })
            .collect();
        let has_ended = new.last().is_some_and(|last| self.card.end_tokens.contains(last));
        Ok(Continuation { tokens: scored.split_off(given.len()), scored, has_ended })
    }

    /// The text that a job which scored nothing has added to `context`.
    pub fn generated_text(&self, context: &[u32], outputs: &[Tensor]) -> Result<String> {
        self.tokenizer.decode(context, &self.continuation(context, outputs)?.text_ids())
    }
}

fn read_ids(outputs: &[Tensor], name: &str) -> Result<Vec<u32>> {
    let ids = output(outputs, name)?.elements.as_chunks().0.iter();
    let ids: Result<_, _> = ids.map(|id| u32::try_from(i64::from_le_bytes(*id))).collect();
    ids.map_err(|_| refused("the model can choose no token that the constraint allows"))
}

fn read_logprobs(outputs: &[Tensor], name: &str) -> Result<Vec<f32>> {
    let numbers = output(outputs, name)?.elements.as_chunks().0.iter();
    let numbers: Vec<_> = numbers.map(|number| f32::from_le_bytes(*number)).collect();
    if numbers.iter().any(|number| number.is_nan()) {
        return Err(refused("the model's logits are NaN or infinite"));
    }
    Ok(numbers)
}

fn bytes<T, const N: usize>(
    elements: impl IntoIterator<Item = T>,
    encode: impl Fn(T) -> [u8; N],
) -> Vec<u8> {
    elements.into_iter().flat_map(encode).collect()
}

/// The random number of a step, in `[0, 1)`: the first 24 bits of the SHA-256 of seed and step, both
/// little-endian.
fn uniform(seed: i64, step: u32) -> f32 {
    let [a, b, c, ..] = sha256(&[&seed.to_le_bytes()[..], &step.to_le_bytes()].concat()).0;
    u32::from_be_bytes([0, a, b, c]) as f32 / 16_777_216.0
}
