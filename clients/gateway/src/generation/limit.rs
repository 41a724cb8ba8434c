//! How long an answer may be, and how much of the gateway's memory its job needs.

use palisade_models::{Generation, TextCodec};
use palisade_proof::SCORES_MAX;
use palisade_protocol::limits::LONG_FUEL_MAX;
use palisade_protocol::units::Fuel;

use super::{Prompt, automata};
use crate::error::{Refusal, Result};
use crate::metadata::NoteEntries;

/// One log-probability in the outputs, the proof, the response's structs and its JSON.
const LOGPROB_BYTES: usize = 320;
/// An input is held by its job, its upload and its proof, which also encodes it as text.
const INPUT_COPIES: usize = 6;

/// The most tokens of the answer: as many as the request wants, or else a default that fits.
pub(super) fn max_tokens(
    codec: &TextCodec,
    prompt: &Prompt,
    generation: &Generation<'_>,
    wanted: Option<u32>,
    fuel_max: Fuel,
) -> Result<u32> {
    let (context, length) = (codec.config.tokens_max, generation.prompt.len());
    let most_within = |fuel_max| {
        let fits = |&max_tokens: &u32| {
            let generation = Generation { max_tokens, ..*generation };
            length + max_tokens as usize <= context as usize
                // Verifiers show no more than this in words.
                && logprobs(&generation) <= SCORES_MAX
                && codec.generation_fuel(&generation).is_none_or(|fuel| fuel <= fuel_max)
        };
        (0..=wanted.unwrap_or(prompt.default_max_tokens())).take_while(fits).last()
    };
    let limits = format!("the model's context of {context} and the limits of a job");
    let most = match (most_within(fuel_max), wanted.unwrap_or(1)) {
        (Some(most), needed) if most >= needed => most,
        (None | Some(0), _) => {
            let why = format!(
                "{length} tokens are too many for {limits}; shorten the text, or ask for truncation"
            );
            return Err(Refusal::too_long(prompt.param(), why));
        }
        (Some(most), needed) => {
            let why = format!(
                "after these {length} tokens, {limits} leave room for {most}, not for {needed}"
            );
            return Err(Refusal::too_long("max_tokens", why));
        }
    };
    // A job with more fuel may wait behind jobs of many minutes. Up to half of the default is given up
    // to avoid that.
    let modest =
        || most_within(Fuel(LONG_FUEL_MAX).min(fuel_max)).filter(|modest| *modest > most / 2);
    Ok(wanted.or_else(modest).unwrap_or(most))
}

/// What one job and its part of the response take at most.
pub(super) fn memory_bytes(generation: &Generation<'_>, note: &NoteEntries) -> usize {
    let note: usize = note.iter().map(|(name, value)| name.len() + value.len()).sum();
    let automaton = generation.automaton.map_or(0, automata::size_bytes);
    let input = size_of::<i64>() * generation.prompt.len() + automaton + note;
    INPUT_COPIES * input + LOGPROB_BYTES * logprobs(generation)
}

fn logprobs(generation: &Generation<'_>) -> usize {
    let positions = generation.scored + generation.max_tokens as usize;
    positions * (1 + generation.alternatives.max(1) as usize)
}
