//! Builds the constraint that enforces `tool_choice`, `parallel_tool_calls` and `strict`.

use palisade_constraint::Constraint::{
    self, AnyOf, JsonObject, JsonSchema, List, Regex, Sequence, Text, TextWithout, Token,
};
use palisade_constraint::Json;
use palisade_text::CallSyntax;

use super::{Choice, Tools};
use crate::error::{Refusal, Result};

/// `None` if the model is free.
pub(super) fn of(
    tools: &Tools,
    syntax: &CallSyntax,
    format: Option<Constraint>,
) -> Result<Option<Constraint>> {
    let is_strict = tools.functions.iter().any(|function| function.strict);
    if tools.choice == Choice::Auto && format.is_none() && !is_strict && !tools.is_single_call {
        return Ok(None);
    }
    let calls = calls(tools, syntax)?;
    Ok(Some(match (tools.choice, format) {
        (Choice::Auto, Some(format)) => AnyOf(vec![calls, format]),
        (Choice::Auto, None) => after_or_instead_of_text(calls, syntax),
        _ => calls,
    }))
}

fn calls(tools: &Tools, syntax: &CallSyntax) -> Result<Constraint> {
    let literal = |text: &str| literal(text, syntax);
    let call_of =
        |name, arguments| Sequence(vec![name, literal(&syntax.before_arguments), arguments]);
    let (mut options, mut lenient) = (Vec::new(), Vec::new());
    for (at, function) in tools.functions.iter().enumerate() {
        let name = Text(function.name.clone());
        match tools.choice {
            Choice::Named(chosen) if chosen != at => {}
            Choice::Auto if !function.strict => lenient.push(name),
            _ => options.push(call_of(name, arguments(at, function.parameters.as_ref())?)),
        }
    }
    options.extend((!lenient.is_empty()).then(|| call_of(AnyOf(lenient), JsonObject)));
    let call = Sequence(vec![
        literal(&syntax.before_name),
        AnyOf(options),
        literal(&syntax.after_arguments),
    ]);
    let calls = match syntax.separator.as_ref().filter(|_| !tools.is_single_call) {
        Some(text) => List { item: call.into(), separator: literal(text).into() },
        None => call,
    };
    Ok(Sequence(vec![literal(&syntax.start), calls, literal(&syntax.end)]).after_optional_space())
}

fn arguments(at: usize, parameters: Option<&Json>) -> Result<Constraint> {
    let param = format!("tools[{at}]");
    let not_an_object = || Refusal::invalid(&param, "`parameters` must be a schema of type object");
    let mut schema = match parameters {
        Some(Json::Object(schema)) if !schema.is_empty() => schema.clone(),
        Some(Json::Object(_)) | None => return Ok(Text("{}".to_owned())),
        Some(_) => return Err(not_an_object()),
    };
    let object = Json::String("object".to_owned());
    if *schema.entry("type".to_owned()).or_insert_with(|| object.clone()) != object {
        return Err(not_an_object());
    }
    Ok(JsonSchema(Json::Object(schema)))
}

/// A part of the syntax, with its control tokens.
fn literal(text: &str, syntax: &CallSyntax) -> Constraint {
    let found = syntax.tokens.iter().find_map(|(id, name)| Some((*id, text.split_once(name)?)));
    let Some((id, (before, after))) = found else {
        return Text(text.to_owned());
    };
    // Some tokenizers put a space after a control token.
    Sequence(vec![
        literal(before, syntax),
        Token(id),
        literal(after, syntax).after_optional_space(),
    ])
}

/// The text is any in which the parser finds no call.
fn after_or_instead_of_text(calls: Constraint, syntax: &CallSyntax) -> Constraint {
    if syntax.marker().is_empty() {
        let opening = if syntax.start.contains('[') { r"\[" } else { "{" };
        return AnyOf(vec![calls, Regex(format!(r"[ \t\n\f\r]*([^ \t\n\f\r{opening}][\s\S]*)?"))]);
    }
    Sequence(vec![TextWithout(syntax.marker().to_owned()), AnyOf(vec![calls, Text(String::new())])])
}
