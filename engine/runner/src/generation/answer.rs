//! [`AnswerWriter`]: what the model has written so far, and which tokens may follow.
//!
//! ```text
//! <think> reasoning </think> \n\n text and tool calls
//!         free                    format and stop texts apply
//! ```
//! It reads tokens byte by byte, because a tag, a stop text or a value can end inside a token.

use std::collections::BTreeSet;
use std::ops::Range;

use palisade_constraint::{Automaton, AutomatonState};
use palisade_requests::cost::{FORMAT_BYTE_FUEL, FORMAT_TOKEN_FUEL};
use palisade_requests::{End, RequestError};
use palisade_text::Vocabulary;

use crate::context::{RequestContext, TextModel};

pub(super) const THINKING_OPEN: &str = "<think>";
pub(super) const THINKING_CLOSE: &str = "</think>";
/// The length of [`THINKING_OPEN`] with the white space that a model may write before it.
const OPENING_BYTES_MAX: usize = 16;
/// Enough of a forced text to find its first token.
const FORCED_BYTES_MAX: usize = 32;

/// For all that happens to a byte of the answer: stop texts, the search for calls and values, and copies.
const BYTE_FUEL: u64 = 400;
/// The memory for a byte with its state and its copies, and for a token.
const BYTE_MEMORY: u64 = 64;

/// What an answer begins with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    /// More of the prompt's text.
    Continuation,
    /// The text of the assistant's message.
    Message,
    /// The same, unless the model writes [`THINKING_OPEN`].
    MessageOrThinking,
    /// Reasoning, which the prompt has opened.
    Thinking,
}

#[derive(Clone, Copy)]
enum Phase {
    /// The last bytes are this many of [`THINKING_CLOSE`].
    Thinking(usize),
    /// The model may write this white space before its text.
    Padding(&'static [u8]),
    Text(AutomatonState),
}

impl Phase {
    fn state(self) -> Option<AutomatonState> {
        match self {
            Self::Thinking(_) => None,
            Self::Padding(_) => Some(AutomatonState::default()),
            Self::Text(state) => Some(state),
        }
    }
}

pub(super) struct Written {
    pub(super) id: u32,
    /// Its position in [`AnswerWriter::bytes`].
    pub(super) start: usize,
    /// Only computed if there is a constraint.
    pub(super) logprob: f32,
}

pub(super) struct AnswerWriter<'a> {
    pub(super) automaton: Option<&'a Automaton>,
    pub(super) tokens: Vec<Written>,
    /// Those of all tokens, up to the end token or stop text. A control token has those of its name.
    pub(super) bytes: Vec<u8>,
    /// The state of the automaton before each byte.
    states: Vec<AutomatonState>,
    /// Where the text begins, after reasoning and padding.
    pub(super) text_start: usize,
    /// Whether the tokenizer puts a space before the first word, which is not part of the text.
    pub(super) has_first_space: bool,
    reasoning: Range<usize>,
    start: Start,
    phase: Phase,
    vocabulary: Vocabulary<'a>,
    end_tokens: BTreeSet<u32>,
    stop: &'a [String],
}

impl<'a> AnswerWriter<'a> {
    pub(super) fn new(
        model: TextModel<'a>,
        automaton: Option<&'a Automaton>,
        stop: &'a [String],
        start: Start,
    ) -> Self {
        let vocabulary = model.text.vocabulary();
        // Choices such as " Yes" and " No" mean the tokenizer's own space, not a second one.
        let needs_space = automaton.is_some_and(|automaton| {
            let can_begin =
                |byte: &u8| automaton.after_byte(AutomatonState::default(), *byte).is_some();
            (0..=u8::MAX).filter(can_begin).eq(*b" ")
        });
        let has_first_space =
            start != Start::Continuation && vocabulary.drops_first_space() && !needs_space;
        let phase = match start {
            Start::Thinking => Phase::Thinking(0),
            _ => Phase::Padding(if has_first_space { b" " } else { b"" }),
        };
        Self {
            automaton,
            tokens: Vec::new(),
            bytes: Vec::new(),
            states: Vec::new(),
            text_start: 0,
            has_first_space,
            reasoning: 0..0,
            start,
            phase,
            vocabulary,
            end_tokens: model.card.end_tokens.iter().copied().collect(),
            stop,
        }
    }

    /// Whether the constraint allows this token next.
    pub(super) fn allows(
        &self,
        context: &mut RequestContext<'_>,
        id: u32,
    ) -> Result<bool, RequestError> {
        let Some(automaton) = self.automaton else { return Ok(true) };
        let state = self.phase.state();
        let mut read = 0;
        let is_allowed = if self.end_tokens.contains(&id) {
            state.is_some_and(|state| automaton.can_end(state))
        } else if let Some(state) = state.filter(|_| self.vocabulary.is_control(id)) {
            automaton.after_control(state, id).is_some()
        } else {
            let mut bytes = self.vocabulary.bytes(id).iter().inspect(|_| read += 1);
            bytes.try_fold(self.phase, |phase, byte| self.after(phase, *byte)).is_some() && read > 0
        };
        context.charge(FORMAT_TOKEN_FUEL + FORMAT_BYTE_FUEL * read).map(|()| is_allowed)
    }

    /// The bytes of a token with the first of those that must follow it. `None` if nothing must.
    pub(super) fn with_forced(&self, id: u32) -> Option<Vec<u8>> {
        let automaton = self.automaton?;
        if self.vocabulary.is_control(id) || self.end_tokens.contains(&id) {
            return None;
        }
        let own = self.vocabulary.bytes(id);
        let phase = own.iter().try_fold(self.phase, |phase, byte| self.after(phase, *byte))?;
        let forced = Vec::from_iter(automaton.forced(phase.state()?).take(FORCED_BYTES_MAX));
        (!forced.is_empty()).then(|| [own, &forced].concat())
    }

    /// Appends a token that is allowed, and says whether it ends the answer.
    pub(super) fn push(
        &mut self,
        context: &mut RequestContext<'_>,
        id: u32,
        logprob: f32,
    ) -> Result<Option<End>, RequestError> {
        // An id that the tokenizer does not know must not vanish between two words.
        let bytes = Some(self.vocabulary.bytes(id)).filter(|bytes| !bytes.is_empty());
        let bytes = bytes.unwrap_or("\u{fffd}".as_bytes());
        context.charge(BYTE_FUEL * bytes.len() as u64)?;
        context.reserve(BYTE_MEMORY * (1 + bytes.len() as u64))?;
        self.tokens.push(Written { id, start: self.bytes.len(), logprob });
        if self.end_tokens.contains(&id) {
            return Ok(Some(End::Complete));
        }
        let is_control = self.vocabulary.is_control(id);
        if let Some(stop) = self.stop.iter().find(|stop| is_control && stop.as_bytes() == bytes) {
            return Ok(Some(End::Stop(stop.clone())));
        }
        if let Some((automaton, state)) = self.constraint().filter(|_| is_control) {
            let next = automaton.after_control(state, id);
            self.phase = Phase::Text(next.ok_or(RequestError::FormatRefused)?);
            self.bytes.extend(bytes);
            self.states.resize(self.bytes.len(), state);
        } else {
            for byte in bytes {
                self.push_byte(*byte)?;
                if let Some(stop) = self.remove_stop() {
                    return Ok(Some(End::Stop(stop)));
                }
            }
        }
        let finished = self.constraint().filter(|(automaton, state)| automaton.must_end(*state));
        Ok(finished.map(|_| End::Complete))
    }

    fn push_byte(&mut self, byte: u8) -> Result<(), RequestError> {
        let before = self.phase;
        self.phase = self.after(before, byte).ok_or(RequestError::FormatRefused)?;
        self.states.push(before.state().unwrap_or_default());
        self.bytes.push(byte);
        let length = self.bytes.len();
        match (before, self.phase) {
            (_, Phase::Thinking(_)) => self.reasoning.end = length,
            (Phase::Thinking(_), _) => self.reasoning.end = length - THINKING_CLOSE.len(),
            _ if self.opens_thinking() => {
                self.phase = Phase::Thinking(0);
                self.reasoning = length..length;
            }
            _ => {}
        }
        if !matches!(self.phase, Phase::Text(_)) {
            self.text_start = length;
        }
        Ok(())
    }

    fn opens_thinking(&self) -> bool {
        self.start == Start::MessageOrThinking
            && self.bytes.len() <= OPENING_BYTES_MAX
            && self.bytes.trim_ascii_start() == THINKING_OPEN.as_bytes()
    }

    /// Removes and returns the longest stop text with which the text ends.
    fn remove_stop(&mut self) -> Option<String> {
        let text = &self.bytes[self.text_start..];
        let found = self.stop.iter().filter(|stop| text.ends_with(stop.as_bytes()));
        let stop = found.max_by_key(|stop| stop.len())?;
        self.bytes.truncate(self.bytes.len() - stop.len());
        Some(stop.clone())
    }

    /// `None` if the byte is not allowed.
    fn after(&self, phase: Phase, byte: u8) -> Option<Phase> {
        let close = THINKING_CLOSE.as_bytes();
        Some(match (phase, self.automaton) {
            (Phase::Thinking(matched), _) if close[matched] != byte => {
                Phase::Thinking(usize::from(close[0] == byte))
            }
            (Phase::Thinking(matched), _) if matched + 1 < close.len() => {
                Phase::Thinking(matched + 1)
            }
            (Phase::Thinking(_), _) => Phase::Padding(b"\n\n"),
            (Phase::Padding([first, rest @ ..]), _) if *first == byte => Phase::Padding(rest),
            (_, Some(automaton)) => Phase::Text(automaton.after_byte(phase.state()?, byte)?),
            (_, None) => Phase::Text(AutomatonState::default()),
        })
    }

    /// `None` while the model is free.
    fn constraint(&self) -> Option<(&'a Automaton, AutomatonState)> {
        self.automaton.zip(self.phase.state())
    }

    pub(super) fn is_marked(&self) -> bool {
        self.constraint().is_some_and(|(automaton, state)| automaton.is_marked(state))
    }

    /// The state of the automaton before the byte at this position.
    pub(super) fn state_at(&self, position: usize) -> AutomatonState {
        self.states.get(position).copied().or(self.phase.state()).unwrap_or_default()
    }

    /// The number of tokens that begin before a position.
    pub(super) fn tokens_before(&self, position: usize) -> usize {
        self.tokens.partition_point(|token| token.start < position)
    }

    /// The index of the last token that begins at or before a position.
    pub(super) fn token_at(&self, position: usize) -> usize {
        self.tokens_before(position + 1).saturating_sub(1)
    }

    /// With its tool calls. Under a constraint, only an incomplete last character differs from the bytes.
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes[self.text_start..]).into_owned()
    }

    pub(super) fn reasoning(&self) -> Option<String> {
        let bytes = self.bytes[self.reasoning.clone()].trim_ascii();
        (!bytes.is_empty()).then(|| String::from_utf8_lossy(bytes).into_owned())
    }
}
