//! Tool calls, for chat completions and responses.
//!
//! ```text
//! Tools --- the model's CallSyntax ---> ToolPlan -> grammar: the job's constraint, if one is needed
//!                                                -> parser:  the calls in the proven tokens
//! ```
//! A constraint weakens a proof, because it can force an answer. So a job gets one only if the request asks
//! for a guarantee: that there is a call, that there is at most one, or that its arguments are valid.

mod grammar;
mod parser;
#[cfg(test)]
mod tests;
mod wire;

use palisade_constraint::Constraint;
use palisade_models::TextCodec;
use palisade_proof::Vocabulary;
use palisade_protocol::digest::JobId;
use palisade_text::CallSyntax;

pub(crate) use self::wire::{
    FunctionDefinition, Tool, ToolCall, ToolCallDelta, ToolChoice, ToolType, deltas, earlier_call,
};
use crate::error::{Refusal, Result};
use crate::json::TextOr;

/// OpenAI's limits.
const TOOLS_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 64;

/// The functions of a request, and the rules for calling them.
#[derive(Default)]
pub(crate) struct Tools {
    functions: Vec<FunctionDefinition>,
    choice: Choice,
    is_single_call: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Choice {
    #[default]
    None,
    Auto,
    Required,
    /// The index of a function.
    Named(usize),
}

/// How one model follows the [`Tools`] of a request.
pub(crate) struct ToolPlan {
    /// It includes the response format.
    pub(crate) constraint: Option<Constraint>,
    /// `None` if the answer cannot have calls.
    syntax: Option<CallSyntax>,
    names: Vec<String>,
}

/// An answer with at least one call.
pub(crate) struct Called {
    /// The text around the calls.
    pub(crate) content: Option<String>,
    pub(crate) calls: Vec<ToolCall>,
}

impl Tools {
    /// Takes the request's fields `tools`, `tool_choice` and `parallel_tool_calls`.
    pub(crate) fn new(
        tools: Vec<Tool>,
        choice: Option<ToolChoice>,
        parallel: Option<bool>,
    ) -> Result<Self> {
        let functions: Vec<_> = tools.into_iter().map(|tool| tool.function).collect();
        check_names(&functions)?;
        let invalid = |why| Refusal::invalid("tool_choice", why);
        let choice = match choice.unwrap_or_else(|| ToolChoice::mode("auto")).0 {
            TextOr::Text(mode) => match (mode.as_str(), functions.len()) {
                ("none", _) | ("auto", 0) => Choice::None,
                ("auto", _) => Choice::Auto,
                ("required", 0) => return Err(invalid("needs at least one function in `tools`")),
                ("required", _) => Choice::Required,
                _ => return Err(invalid("must be none, auto, required or a function")),
            },
            TextOr::Other(named) => {
                let at = functions.iter().position(|one| one.name == named.function.name);
                Choice::Named(at.ok_or_else(|| invalid("must name a function in `tools`"))?)
            }
        };
        let is_single_call = parallel == Some(false) || matches!(choice, Choice::Named(_));
        Ok(Self { functions, choice, is_single_call })
    }

    /// What the model is told. A model that must not call tools would still try if it saw them.
    pub(crate) fn definitions(&self) -> Vec<palisade_text::Tool> {
        let shown = self.functions.iter().filter(|_| self.choice != Choice::None).cloned();
        let tools = shown.map(|FunctionDefinition { name, description, parameters, .. }| {
            palisade_text::Tool {
                function: palisade_text::Function { name, description, parameters },
            }
        });
        tools.collect()
    }

    /// `format` applies to an answer without calls.
    pub(crate) fn plan(
        &self,
        codec: &TextCodec,
        vocabulary: &Vocabulary,
        format: Option<Constraint>,
    ) -> Result<ToolPlan> {
        if self.choice == Choice::None {
            return Ok(ToolPlan { constraint: format, syntax: None, names: Vec::new() });
        }
        let mut syntax = codec.tokenizer.call_syntax()?.ok_or_else(|| {
            Refusal::unsupported("tools", "this model's chat template writes calls in a syntax that is not supported; ask for a JSON schema instead, or use a model that writes calls in JSON")
        })?;
        // To a constraint, a token that the vocabulary shows as text is text.
        syntax.tokens.retain(|id, _| vocabulary.get(*id).is_some_and(|token| token.is_control));
        self.plan_for(syntax, format)
    }

    fn plan_for(&self, syntax: CallSyntax, format: Option<Constraint>) -> Result<ToolPlan> {
        let names = self.functions.iter().map(|function| function.name.clone()).collect();
        Ok(ToolPlan {
            constraint: grammar::of(self, &syntax, format)?,
            syntax: Some(syntax),
            names,
        })
    }
}

impl ToolPlan {
    /// The calls in an answer's tokens, before the first of `stop`. Whatever is not a complete call of a
    /// known function stays text.
    pub(crate) fn calls(
        &self,
        vocabulary: &Vocabulary,
        ids: &[u32],
        stop: &[String],
        job: JobId,
    ) -> Option<Called> {
        let syntax = self.syntax.as_ref()?;
        let tokens = ids.iter().filter_map(|id| {
            vocabulary.get(*id).filter(|token| !token.is_control || syntax.tokens.contains_key(id))
        });
        let bytes: Vec<u8> = tokens.flat_map(|token| &token.bytes).copied().collect();
        let text = String::from_utf8_lossy(&bytes);
        let end = stop.iter().filter_map(|stop| text.find(stop)).min().unwrap_or(text.len());
        let (content, calls) = parser::split(syntax, &self.names, &text[..end]);
        let calls: Vec<_> =
            (0..).zip(calls).map(|(at, call)| ToolCall::new(job, at, call)).collect();
        let content = Some(content).filter(|content| !content.is_empty());
        (!calls.is_empty()).then_some(Called { content, calls })
    }
}

/// Templates and grammars write a name without escaping it.
fn check_names(functions: &[FunctionDefinition]) -> Result<()> {
    if functions.len() > TOOLS_MAX {
        return Err(Refusal::invalid("tools", format!("must have at most {TOOLS_MAX} functions")));
    }
    for (at, FunctionDefinition { name, .. }) in functions.iter().enumerate() {
        let is_valid =
            (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_name_character);
        if !is_valid || functions[..at].iter().any(|earlier| earlier.name == *name) {
            let why = format!(
                "must have a unique name of 1 to {NAME_BYTES_MAX} letters, digits, `_`, `-` or `.`"
            );
            return Err(Refusal::invalid(&format!("tools[{at}]"), why));
        }
    }
    Ok(())
}

fn is_name_character(one: char) -> bool {
    one.is_ascii_alphanumeric() || "_-.".contains(one)
}
