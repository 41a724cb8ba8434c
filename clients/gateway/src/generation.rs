//! [`Generator`]: continues or scores prompts, with one job for each, whichever API has asked.
//!
//! ```text
//! check the settings -> compile the constraint -> tokenize -> limit the answer -> pay -> decode
//! ```
//! Everything that can be refused is refused before the first job is paid.

mod automata;
mod limit;
mod prompt;
mod settings;
pub(crate) mod spelling;

use std::sync::Arc;

use palisade_api::{ErrorCode, Problem};
use palisade_constraint::Constraint;
use palisade_models::{Continuation, Generation, TextCodec};
use palisade_proof::{Note, Task, Vocabulary};
use palisade_protocol::digest::{Digest, JobId};
use palisade_text::Chat;

pub(crate) use self::automata::Automata;
pub(crate) use self::prompt::Prompt;
pub(crate) use self::settings::{ALTERNATIVES_MAX, Settings, Truncation};
use crate::Gateway;
use crate::catalog::Served;
use crate::error::{Code, Refusal, Result};
use crate::openai::job_of;
use crate::payer::Proven;
use crate::request::Request;

/// A model that generates text.
pub(crate) struct Generator<'a> {
    gateway: &'a Gateway,
    served: Arc<Served>,
    pub(crate) vocabulary: Arc<Vocabulary>,
}

/// The verified answer to one prompt.
pub(crate) struct Generated {
    pub(crate) job: JobId,
    /// The tokens that the model read.
    pub(crate) prompt: Vec<u32>,
    pub(crate) is_truncated: bool,
    pub(crate) continuation: Continuation,
    /// Up to the first stop string.
    pub(crate) text: String,
    /// How many of the new tokens are part of `text`.
    pub(crate) text_tokens: usize,
    /// Whether it has ended at an end token or a stop string, and not at the limit of tokens.
    pub(crate) is_complete: bool,
}

impl<'a> Generator<'a> {
    pub(crate) fn open(gateway: &'a Gateway, name: &str) -> Result<Self> {
        let served = gateway.catalog.get(name)?;
        served.codec(&[Task::Generation])?;
        Ok(Self { vocabulary: gateway.catalog.vocabulary(&served.model.root())?, gateway, served })
    }

    pub(crate) fn codec(&self) -> &TextCodec {
        self.served.text.as_ref().expect("checked when it was opened")
    }

    pub(crate) fn root(&self) -> Digest {
        self.served.model.root()
    }

    /// Generates the assistant's next message.
    pub(crate) fn chat(
        &self,
        request: &Request,
        chat: Chat,
        settings: &Settings,
    ) -> Result<Generated> {
        let spaced = self.with_spaced_choices(settings)?;
        let settings = spaced.as_ref().unwrap_or(settings);
        let mut generated = self.generate(request, &[Prompt::Chat(chat)], settings)?.remove(0);
        if spaced.is_some() && generated.text.starts_with(' ') {
            generated.text.remove(0);
        }
        Ok(generated)
    }

    /// Some models begin a message with a space that their decoder drops. Choices must allow it, or the
    /// model would have to choose among tokens that it never uses there.
    fn with_spaced_choices(&self, settings: &Settings) -> Result<Option<Settings>> {
        let Some((param, constraint @ Constraint::Choices(choices))) = &settings.constraint else {
            return Ok(None);
        };
        let is_word =
            |id: &u32| matches!(spelling::bytes(&self.vocabulary, *id), [b' ', b'a'..=b'z', ..]);
        let Some(word) = (0..self.vocabulary.size()).find(is_word) else {
            return Ok(None);
        };
        let word = self.codec().tokenizer.decode(&[], &[word])?;
        if choices.iter().chain([&word]).any(|text| text.starts_with(' ')) {
            return Ok(None);
        }
        let constraint = Some((*param, constraint.clone().after_optional_space()));
        Ok(Some(Settings { constraint, ..settings.clone() }))
    }

    /// Returns an answer for each prompt, in the same order.
    pub(crate) fn generate(
        &self,
        request: &Request,
        prompts: &[Prompt],
        settings: &Settings,
    ) -> Result<Vec<Generated>> {
        settings.check()?;
        let (Gateway { payer, automata, .. }, codec) = (self.gateway, self.codec());
        let mut automaton = None;
        if let Some((param, constraint)) = &settings.constraint {
            let compile = || constraint.compile(&self.vocabulary, &codec.card.end_tokens);
            let compiled = automata.get(self.root(), constraint, compile);
            let compiled = compiled.map_err(|error| Refusal::unsupported(param, error))?;
            request.reserve(automata::size_bytes(&compiled))?;
            automaton = Some(compiled);
        }
        let mut encoded = Vec::new();
        let proven = payer.run(request.attempt(), &self.served, settings.store, |salt| {
            let (fuel_max, mut jobs) = (payer.params()?.job_fuel_max, Vec::new());
            for (part, prompt) in prompts.iter().enumerate() {
                let tokens = prompt.encode(codec, settings, salt.unix_seconds)?;
                let mut generation = Generation {
                    prompt: &tokens.ids,
                    max_tokens: 0,
                    sampling: settings.sampling(salt, part),
                    scored: if settings.scores_prompt { tokens.ids.len() - 1 } else { 0 },
                    alternatives: settings.alternatives.min(self.vocabulary.size()),
                    automaton: automaton.as_deref(),
                };
                generation.max_tokens =
                    limit::max_tokens(codec, prompt, &generation, settings.max_tokens, fuel_max)?;
                let mut note = settings.note.clone();
                note.extend(prompt.note_entries(&tokens));
                note.extend(settings.note_entries(&generation.sampling));
                if prompts.len() > 1 {
                    let which = format!("prompt {} of {}", part + 1, prompts.len());
                    note.push((Note::PART.to_owned(), which));
                }
                request.reserve(limit::memory_bytes(&generation, &note))?;
                jobs.push(job_of(&codec.generation_input(&generation)?, note, salt, part));
                encoded.push(tokens);
            }
            Ok(jobs)
        })?;
        let answers = prompts.iter().zip(encoded).zip(proven).map(|((prompt, tokens), proven)| {
            self.decode(prompt, tokens, &proven, settings).map_err(|problem| {
                let refusal = match problem.code {
                    ErrorCode::Internal => problem.into(),
                    _ => Refusal::new(Code::JobFailed, problem.detail),
                };
                refusal.of_job(proven.id)
            })
        });
        answers.collect()
    }

    fn decode(
        &self,
        prompt: &Prompt,
        tokens: prompt::Encoded,
        proven: &Proven,
        settings: &Settings,
    ) -> Result<Generated, Problem> {
        let continuation = self.codec().continuation(&tokens.ids, &proven.outputs)?;
        let ids = continuation.text_ids();
        let mut text = match (&settings.constraint, prompt) {
            // The constraint holds for the tokens' bytes, and a decoder may add or remove spaces.
            (Some(_), _) => spelling::text(&self.vocabulary, &ids),
            (None, Prompt::Chat(_)) => self.codec().tokenizer.decode(&[], &ids)?,
            (None, _) => self.codec().tokenizer.decode(&tokens.ids, &ids)?,
        };
        let stop = settings.stop.iter().filter_map(|stop| text.find(stop)).min();
        let text_tokens = stop.map_or(ids.len(), |stop| {
            let kept = text[..stop].chars().count();
            spelling::offsets(&self.vocabulary, &ids, &text).partition_point(|at| *at < kept)
        });
        text.truncate(stop.unwrap_or(text.len()));
        Ok(Generated {
            job: proven.id,
            is_truncated: tokens.dropped > 0,
            prompt: tokens.ids,
            is_complete: continuation.has_ended || stop.is_some(),
            continuation,
            text,
            text_tokens,
        })
    }
}
