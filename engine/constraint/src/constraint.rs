//! [`Constraint`]: a description of the answers that a job may give.

use palisade_proof::Vocabulary;
use serde::{Deserialize, Serialize};

use crate::automaton::{self, Automaton, END};
use crate::budget::{Budget, at_most};
use crate::dfa::Dfa;
use crate::error::{ConstraintError, Result};
use crate::json::Json;
use crate::nfa::{Count, Nfa, NodeId};
use crate::pattern::{Encoding, Pattern, any_character};
use crate::schema;

const NOTE_BYTES_MAX: usize = 128 << 10;

/// The answers that a job may give, as the bytes of their tokens. The variants from [`Self::Text`] on
/// are the parts from which the syntax of tool calls is built.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Constraint {
    /// JSON that validates against the schema.
    JsonSchema(Json),
    /// Any JSON object, to a bounded depth.
    JsonObject,
    Choices(Vec<String>),
    /// Text that the regular expression matches from start to end.
    Regex(String),
    /// Exactly this text.
    Text(String),
    /// Any text that does not contain this one.
    TextWithout(String),
    /// The control token with this id. No other variant allows one.
    Token(u32),
    Sequence(Vec<Constraint>),
    AnyOf(Vec<Constraint>),
    /// One item or more.
    List {
        item: Box<Constraint>,
        separator: Box<Constraint>,
    },
}

impl Constraint {
    /// The automaton that allows these answers, each followed by one of `end_tokens`. It usually takes
    /// milliseconds, and at worst about a second and 64 MB.
    pub fn compile(&self, vocabulary: &Vocabulary, end_tokens: &[u32]) -> Result<Automaton> {
        let (dfa, options) = self.to_dfa()?;
        Automaton::new(&dfa, &options, vocabulary, end_tokens)
    }

    /// Finds those errors of [`Self::compile`] that do not depend on the model.
    pub fn check(&self) -> Result<()> {
        self.to_dfa().map(drop)
    }

    /// Also allows the space that SentencePiece models put before their first word.
    #[must_use]
    pub fn after_optional_space(self) -> Self {
        Self::Sequence(vec![Self::Regex(" ?".to_owned()), self])
    }

    /// The value of the entry `constraint` in a job's note, such as `{"choices":["yes","no"]}`.
    #[must_use]
    pub fn to_note(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    /// Decodes [`Self::to_note`].
    pub fn from_note(note: &str) -> Result<Self> {
        at_most(note.len(), NOTE_BYTES_MAX, "bytes of JSON")?;
        serde_json::from_str(note).map_err(|error| ConstraintError::Unreadable(error.to_string()))
    }

    /// The automaton over bytes, and [`Nfa::options`].
    pub(crate) fn to_dfa(&self) -> Result<(Dfa, Vec<String>)> {
        // This bounds size and depth, and refuses what a verifier could not read.
        Self::from_note(&self.to_note())?;
        let budget = Budget::default();
        let mut nfa = Nfa::new(&budget);
        let accept = nfa.accept()?;
        let end = nfa.repeat(Count::at_least(1), accept, |nfa, next| nfa.literal([END], next))?;
        let mut start = self.write(&mut nfa, end)?;
        if matches!(self, Self::JsonSchema(_) | Self::JsonObject) {
            // SentencePiece models begin with a space, which JSON parsers skip.
            start = nfa.optional(" ", start)?;
        }
        let dfa = Dfa::intersection(&nfa, &[start])?.ok_or(ConstraintError::Unsatisfiable)?;
        Ok((dfa, nfa.options))
    }

    fn write(&self, nfa: &mut Nfa, next: NodeId) -> Result<NodeId> {
        match self {
            Self::JsonSchema(root) => schema::write(nfa, root, next),
            Self::JsonObject => schema::write_any_object(nfa, next),
            Self::Choices(choices) => nfa.any_of(choices, |nfa, choice| nfa.option(choice, next)),
            Self::Regex(source) => {
                Pattern::whole(source, nfa.budget)?.write(nfa, Encoding::Plain, next)
            }
            Self::Text(text) => nfa.option(text, next),
            Self::TextWithout(marker) => {
                let (accept, reject) = (nfa.accept()?, nfa.reject()?);
                let marker = nfa.literal(marker, reject)?;
                let end = nfa.fork(vec![accept, marker])?;
                let text = any_character(Count::ANY).write(nfa, Encoding::Plain, end)?;
                nfa.all_of(&[text], next)
            }
            Self::Token(id) => nfa.literal(automaton::control_bytes(*id), next),
            Self::Sequence(parts) => {
                parts.iter().try_rfold(next, |next, part| part.write(nfa, next))
            }
            Self::AnyOf(parts) => nfa.any_of(parts, |nfa, part| part.write(nfa, next)),
            Self::List { item, separator } => nfa.list(
                next,
                |nfa, next| item.write(nfa, next),
                |nfa, next| separator.write(nfa, next),
            ),
        }
    }
}
