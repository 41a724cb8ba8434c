//! [`Constraint`]: a description of the answers that a model may give.

use palisade_requests::{Format, Function, Generation, Json, ToolChoice, Tools};
use serde::Serialize;

use crate::automaton::{self, Automaton, END, MARK};
use crate::budget::{ConstraintBudget, at_most};
use crate::dfa::Dfa;
use crate::error::{ConstraintError, Result};
use crate::nfa::{Count, Nfa, NodeId};
use crate::pattern::{Encoding, Pattern, any_character};
use crate::prices;
use crate::schema;

const JSON_BYTES_MAX: usize = 128 << 10;

/// Finds out, without a model, whether validators can enforce a request's format and tools. It usually
/// takes milliseconds, and at worst about a second and 64 MB.
///
/// # Errors
/// They name what is not supported, and its place in the schema.
pub fn check(generation: &Generation) -> Result<()> {
    if !generation.is_constrained() {
        return Ok(());
    }
    let space = Constraint::Text(" ".to_owned());
    let call = generation.tools().map(|tools| Constraint::of_call(tools, &space)).transpose()?;
    let parts = call.into_iter().chain(generation.format.as_ref().map(Constraint::from));
    Constraint::AnyOf(parts.collect()).compile(&ConstraintBudget::default()).map(drop)
}

/// The answers that a model may give, as the bytes of their tokens. The variants from [`Self::Text`] on
/// are the parts from which the syntax of tool calls is built.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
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
    /// No text. At the end of an alternative, it lets [`Automaton::is_marked`] tell that from the others.
    Mark,
    Sequence(Vec<Constraint>),
    AnyOf(Vec<Constraint>),
    /// One item or more.
    List {
        item: Box<Constraint>,
        separator: Box<Constraint>,
    },
}

impl From<&Format> for Constraint {
    fn from(format: &Format) -> Self {
        // Many models begin with a space, which JSON parsers skip.
        match format.clone() {
            Format::JsonSchema(schema) => Self::JsonSchema(schema).after_optional_space(),
            Format::JsonObject => Self::JsonObject.after_optional_space(),
            Format::Choices(choices) => Self::Choices(choices),
            Format::Regex(source) => Self::Regex(source),
        }
    }
}

impl Constraint {
    /// The name of a function that may be called, then `between`, and then its arguments.
    ///
    /// # Errors
    /// If parameters that must be enforced are not those of an object.
    pub fn of_call(tools: &Tools, between: &Self) -> Result<Self> {
        let call = |name, arguments| Self::Sequence(vec![name, between.clone(), arguments]);
        let mut calls = Vec::new();
        let mut lenient = Vec::new();
        for function in &tools.functions {
            let name = Self::Text(function.name.clone());
            match &tools.choice {
                ToolChoice::Function(chosen) if *chosen != function.name => {}
                ToolChoice::Auto if !function.strict => lenient.push(name),
                _ => calls.push(call(name, Self::of_arguments(function)?)),
            }
        }
        calls.extend((!lenient.is_empty()).then(|| call(Self::AnyOf(lenient), Self::JsonObject)));
        Ok(Self::AnyOf(calls))
    }

    fn of_arguments(function: &Function) -> Result<Self> {
        let not_an_object = || ConstraintError::Parameters(function.name.clone());
        let mut schema = match &function.parameters {
            Some(Json::Object(schema)) if !schema.is_empty() => schema.clone(),
            Some(Json::Object(_)) | None => return Ok(Self::Text("{}".to_owned())),
            Some(_) => return Err(not_an_object()),
        };
        let object = Json::String("object".to_owned());
        if *schema.entry("type".to_owned()).or_insert_with(|| object.clone()) != object {
            return Err(not_an_object());
        }
        Ok(Self::JsonSchema(Json::Object(schema)))
    }

    /// Also allows the space that SentencePiece models put before their first word.
    #[must_use]
    pub fn after_optional_space(self) -> Self {
        Self::Sequence(vec![Self::Regex(" ?".to_owned()), self])
    }

    /// The automaton that allows these answers.
    ///
    /// # Errors
    /// If the constraint is not supported, allows nothing, or exceeds the budget.
    pub fn compile(&self, budget: &ConstraintBudget) -> Result<Automaton> {
        let bytes = serde_json::to_vec(self).expect("all keys are strings").len();
        budget.work(prices::JSON_BYTE_STEPS * bytes)?;
        at_most(bytes, JSON_BYTES_MAX, "bytes of JSON")?;
        let mut nfa = Nfa::new(budget);
        let accept = nfa.accept()?;
        let end = nfa.literal([END], accept)?;
        let start = self.write(&mut nfa, end)?;
        let dfa = Dfa::intersection(&nfa, &[start])?.ok_or(ConstraintError::Unsatisfiable)?;
        Ok(Automaton { dfa, options: nfa.options })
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
                let accept = nfa.accept()?;
                let reject = nfa.reject()?;
                let marker = nfa.literal(marker, reject)?;
                let end = nfa.fork(vec![accept, marker])?;
                let text = any_character(Count::ANY).write(nfa, Encoding::Plain, end)?;
                nfa.all_of(&[text], next)
            }
            Self::Token(id) => nfa.literal(automaton::control_bytes(*id), next),
            Self::Mark => {
                let marked = nfa.literal([MARK], next)?;
                nfa.fork(vec![marked, next])
            }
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
