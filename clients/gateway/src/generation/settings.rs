//! [`Settings`]: what a request says about its answers.

use palisade_constraint::Constraint;
use palisade_models::Sampling;
use palisade_proof::Note;

use crate::error::{Refusal, Result};
use crate::metadata::NoteEntries;
use crate::payer::Salt;

/// OpenAI's limit for `top_logprobs`.
pub(crate) const ALTERNATIVES_MAX: u32 = 20;
const STOPS_MAX: usize = 16;
const STOP_BYTES_MAX: usize = 1024;

#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(crate) max_tokens: Option<u32>,
    /// 0 by default, because a client that samples can search for the seed of the answer that it wants.
    pub(crate) temperature: Option<f32>,
    pub(crate) top_p: Option<f32>,
    /// 0 allows all tokens.
    pub(crate) top_k: u32,
    pub(crate) seed: Option<i64>,
    pub(crate) stop: Vec<String>,
    /// How many of the most likely tokens are listed at each position.
    pub(crate) alternatives: u32,
    /// Whether the prompt's tokens get log-probabilities too.
    pub(crate) scores_prompt: bool,
    /// With the name of the parameter that it comes from.
    pub(crate) constraint: Option<(&'static str, Constraint)>,
    pub(crate) truncation: Option<Truncation>,
    /// The first entries of each job's note.
    pub(crate) note: NoteEntries,
    pub(crate) store: Option<bool>,
}

/// How many of a prompt's last tokens are kept.
#[derive(Clone, Copy)]
pub(crate) enum Truncation {
    Last(u32),
    /// As many as fit in the model's context together with the answer.
    ToFit,
}

impl Settings {
    pub(super) fn check(&self) -> Result<()> {
        for (param, value, max) in
            [("temperature", self.temperature, 2.0), ("top_p", self.top_p, 1.0)]
        {
            if value.is_some_and(|value| !(0.0..=max).contains(&value)) {
                return Err(Refusal::invalid(param, format!("must be between 0 and {max}")));
            }
        }
        if self.max_tokens == Some(0) && !self.scores_prompt {
            let why = "must be at least 1; to score a text, use /v1/completions with echo";
            return Err(Refusal::invalid("max_tokens", why));
        }
        if self.alternatives > ALTERNATIVES_MAX {
            return Err(Refusal::invalid(
                "top_logprobs",
                format!("must be at most {ALTERNATIVES_MAX}"),
            ));
        }
        let fits = |stop: &String| (1..=STOP_BYTES_MAX).contains(&stop.len());
        if self.stop.len() > STOPS_MAX || !self.stop.iter().all(fits) {
            let why = format!("must be up to {STOPS_MAX} strings of 1 to {STOP_BYTES_MAX} bytes");
            return Err(Refusal::invalid("stop", why));
        }
        if let Some((param, _)) = self.constraint
            && !self.stop.is_empty()
        {
            let why = format!("could cut the answer so that it violates {param}; omit one of them");
            return Err(Refusal::unsupported("stop", why));
        }
        Ok(())
    }

    /// For the job with number `part` of a request.
    pub(super) fn sampling(&self, salt: &Salt, part: usize) -> Sampling {
        // A seed of 32 bits survives every reader of JSON.
        let [a, b, c, d, ..] = salt.derive(&format!("seed {part}"));
        Sampling {
            temperature: self.temperature.unwrap_or(0.0),
            top_k: self.top_k,
            top_p: self.top_p.unwrap_or(1.0),
            seed: self.seed.unwrap_or(u32::from_le_bytes([a, b, c, d]).into()),
        }
    }

    /// What the job's tensors do not say about the settings.
    pub(super) fn note_entries(&self, sampling: &Sampling) -> NoteEntries {
        let mut entries = Vec::new();
        if let Some((_, constraint)) = &self.constraint {
            entries.push((Note::CONSTRAINT.to_owned(), constraint.to_note()));
        }
        let stops = self.stop.iter().enumerate();
        entries.extend(stops.map(|(at, stop)| (format!("stop[{at}]"), stop.clone())));
        if sampling.temperature > 0.0 {
            entries.push(("seed".to_owned(), sampling.seed.to_string()));
        }
        entries
    }
}
