//! Whether the sender's format, and not the model, has decided an answer.
//!
//! A response lists each value at which the model was not free, including an empty list or object.

use crate::exchange::DisclosedExchange;
use crate::json::RawJson;
use crate::marks::{Mark, UnreadSpan};
use crate::rows::choice_size;

/// The engine nests at most 40 schemas, and each takes up to two levels of JSON.
const SCHEMA_DEPTH_MAX: usize = 96;
/// A choice among these is none: each says that there is nothing.
const EMPTY_VALUES: [&str; 4] = ["null", "[]", "{}", "\"\""];
/// The keywords of a schema that can hold any words, and restrict nothing. So can those with `x-`.
const ANNOTATIONS: [&str; 13] = [
    "$anchor",
    "$comment",
    "$id",
    "default",
    "deprecated",
    "description",
    "discriminator",
    "enumNames",
    "example",
    "examples",
    "id",
    "markdownDescription",
    "title",
];

impl DisclosedExchange<'_> {
    /// Whether there was a place in the answer at which only one value was allowed, or only ways to say
    /// nothing. A model with one tool has no choice of its name, but may still have been free not to
    /// call it.
    pub(crate) fn has_forced_choice(&self) -> bool {
        let has_calls = !self.answer.get("tool_calls").is_empty();
        let is_tool_name = |choice: RawJson<'_>| {
            let member = choice.get("member").text();
            matches!(Vec::from_iter(member.splitn(4, '/'))[..], ["", "tool_calls", _, "name"])
        };
        let mut choices = self.answer.get("choices").items();
        choices.any(|choice| is_forced(choice) && !(has_calls && is_tool_name(choice)))
    }

    pub(crate) fn is_call_required(&self) -> bool {
        let choice = self.request.get("prompt/chat/tools/choice");
        choice.is_present() && !choice.is("auto")
    }

    /// Whether the format has left the model no choice in the answer, or in a part of it.
    pub(crate) fn is_dictated(&self) -> bool {
        let calls = self.answer.get("tool_calls");
        // If a call is required and has no arguments, its name is the whole answer.
        let is_bare_call = self.is_call_required()
            && calls.items().any(|call| compact(call.get("arguments")) == "{}")
            && self.answer.get("choices").items().all(|choice| choice_size(choice) == 1);
        self.has_forced_choice() || is_bare_call
    }

    /// Whether a regular expression has shaped text whose alternatives the response does not list. It can
    /// spell out any answer, and pose as open by allowing padding, as `declined {0,20}` does.
    pub(crate) fn is_patterned(&self) -> bool {
        if self.request.get("format/regex").is_present() {
            return !self.answer.get("choices").first().get("member").is("");
        }
        let has_calls = !self.answer.get("tool_calls").is_empty();
        let schemas = if has_calls { "prompt/chat/tools/functions" } else { "format/json_schema" };
        !self.answer.get("restricted").is_empty()
            && has_pattern(self.request.get(schemas), SCHEMA_DEPTH_MAX)
    }
}

fn is_forced(choice: RawJson<'_>) -> bool {
    let is_nothing = |value: RawJson<'_>| EMPTY_VALUES.iter().any(|empty| value.is(empty));
    let size = choice_size(choice);
    size == 1 || (size > 1 && choice.get("allowed").items().all(is_nothing))
}

fn compact(value: RawJson<'_>) -> String {
    value.text().replace([' ', '\t', '\n', '\r'], "")
}

/// Looks everywhere, because `$ref` can make a schema of any object. What cannot be read could hide the
/// pattern, and so counts as having it.
fn has_pattern(value: RawJson<'_>, depth_left: usize) -> bool {
    if !value.0.starts_with(['[', '{']) {
        return false;
    }
    let Some(depth_left) = depth_left.checked_sub(1) else { return true };
    let search = |child| has_pattern(child, depth_left);
    match value.array() {
        Some(items) => items.into_iter().any(search),
        None => value.object().is_none_or(|members| {
            members.into_iter().any(|(name, child)| {
                (name == "pattern" && child.string().is_some()) || search(child)
            })
        }),
    }
}

/// The values of a schema's annotations, in its source. They look like instructions, but a schema only
/// restricts the answer, and is not part of the prompt.
pub(crate) fn annotation_spans(schema: RawJson<'_>) -> Vec<UnreadSpan> {
    let mut values = Vec::new();
    find_annotations(schema, SCHEMA_DEPTH_MAX, &mut values);
    // The values are slices of the source, in their order. Spans count code points, and not bytes.
    let mut addresses = (0..)
        .zip(schema.0.char_indices())
        .map(|(position, (offset, _))| (position, schema.0.as_ptr().addr().saturating_add(offset)));
    let spans = values.into_iter().filter_map(|value| {
        let mut position_of = |address| Some(addresses.find(|one| one.1 == address)?.0);
        let bytes = value.0.as_bytes().as_ptr_range();
        let start = position_of(bytes.start.addr())?;
        Some(UnreadSpan { start, end: position_of(bytes.end.addr())?, mark: Mark::Annotation })
    });
    spans.collect()
}

fn find_annotations<'a>(schema: RawJson<'a>, depth_left: usize, found: &mut Vec<RawJson<'a>>) {
    let Some(depth_left) = depth_left.checked_sub(1) else { return };
    for item in schema.items() {
        find_annotations(item, depth_left, found);
    }
    for (keyword, value) in schema.object().unwrap_or_default() {
        match keyword.as_str() {
            "const" | "enum" => {}
            // Their members are names, and a property may well be called "description".
            "properties" | "patternProperties" | "$defs" | "definitions" => {
                for (_, named) in value.object().unwrap_or_default() {
                    find_annotations(named, depth_left, found);
                }
            }
            name if ANNOTATIONS.contains(&name) || name.starts_with("x-") => found.push(value),
            _ => find_annotations(value, depth_left, found),
        }
    }
}
