//! Operators on string tensors: `StringConcat` and `StringNormalizer`. The operators that split
//! strings are in `tokens`.

use std::collections::HashSet;
use std::sync::Arc;

use super::tokens::READ_BYTE_MILLIFUEL;
use crate::call::Call;
use crate::dtype::STRING;
use crate::error::{Result, trap, unsupported};
use crate::graph::GraphNode;
use crate::operator::{Kind, Operator, Prepared, attribute, operator};
use crate::shape::{broadcast, broadcast_strides, gather};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("StringConcat", concat).since(20).types(STRING).inputs(2, 2),
    operator("StringNormalizer", normalize)
        .since(10)
        .types(STRING)
        .attributes(&[
            attribute("case_change_action", Kind::String),
            attribute("is_case_sensitive", Kind::Int),
            attribute("locale", Kind::String),
            attribute("stopwords", Kind::Strings),
        ])
        .prepare(prepare_stop_words),
];

// Case conversion uses the tables of the standard library. A compiler with other tables would give
// other results, so moving to one needs a new version of the engine.
const _: () = assert!(matches!(char::UNICODE_VERSION, (17, 0, 0)), "the engine needs Unicode 17.0");

/// `StringConcat`: concatenates the texts of two tensors element by element, with broadcasting.
fn concat(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let left = call.input(0)?;
    let right = call.input(1)?;
    let dims = broadcast(left.dims(), right.dims())?;
    let len = call.reserve_output(&dims, Dtype::String)?;
    let reserve_and_strides = |side: &Tensor| -> Result<_> {
        call.reserve_texts(len, side)?;
        // Reserves 8 bytes for a reference to each text, before and after broadcasting.
        call.reserve_scratch(side.len() + len, Dtype::I64)?;
        Ok(broadcast_strides(side.dims(), &dims))
    };
    let left_steps = reserve_and_strides(left)?;
    let right_steps = reserve_and_strides(right)?;
    let left: Vec<&String> = left.elements()?.iter().collect();
    let right: Vec<&String> = right.elements()?.iter().collect();
    let left = gather(&left, &dims, 0, &left_steps);
    let right = gather(&right, &dims, 0, &right_steps);
    let joined = left.iter().zip(&right).map(|(left, right)| [left.as_str(), right].concat());
    Ok(vec![Tensor::new(dims, joined.collect::<Vec<_>>())?])
}

/// The texts that `StringNormalizer` removes, in lower case if the comparison ignores case.
struct StopWords {
    words: HashSet<String>,
    case_sensitive: bool,
}

/// Builds the stop word set at load time. Only the C and US English locales are accepted, because
/// case conversion uses Unicode's locale-independent rules.
fn prepare_stop_words(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let locale = attributes.text("locale").unwrap_or("en_US");
    if !["", "C", "C.UTF-8", "en_US", "en_US.UTF-8", "en-US"].contains(&locale) {
        return Err(unsupported(format!("the locale {locale:?}")));
    }
    let case_sensitive = attributes.int("is_case_sensitive").is_some_and(|flag| flag != 0);
    let words = attributes
        .text_list("stopwords")
        .unwrap_or_default()
        .iter()
        .map(|word| if case_sensitive { word.clone() } else { word.to_lowercase() });
    Ok(Some(Arc::new(StopWords { words: words.collect(), case_sensitive })))
}

/// `StringNormalizer`: removes stop words and applies `case_change_action` to the other texts. If
/// no text is left, the output is one empty text.
fn normalize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let StopWords { words, case_sensitive } = call.prepared()?;
    let input = call.input(0)?;
    let ([_] | [1, _]) = input.dims() else {
        return Err(trap(format!(
            "the input must have shape [C] or [1, C], got {:?}",
            input.dims()
        )));
    };
    call.budget().charge(input.bytes(), READ_BYTE_MILLIFUEL)?;
    call.reserve_output(&[input.len().max(1)], Dtype::String)?;
    // Changing the case can triple a text's bytes. Space for 4 more texts covers the buffer that
    // grows while one text is converted.
    call.reserve_texts(input.len().saturating_mul(3).saturating_add(4), input)?;
    let is_stop_word = |text: &&String| match case_sensitive {
        true => words.contains(*text),
        false => !words.is_empty() && words.contains(&text.to_lowercase()),
    };
    let change: fn(&String) -> String = match call.text("case_change_action").unwrap_or("NONE") {
        "NONE" => String::clone,
        "LOWER" => |text| text.to_lowercase(),
        "UPPER" => |text| text.to_uppercase(),
        other => return Err(unsupported(format!("the case_change_action {other:?}"))),
    };
    let texts = input.elements::<String>()?.iter().filter(|text| !is_stop_word(text));
    // Allocates exact sizes, because the budget counts an output by length, not by capacity.
    let mut kept = Vec::with_capacity(texts.clone().count());
    for mut text in texts.map(change) {
        text.shrink_to_fit();
        kept.push(text);
    }
    if kept.is_empty() {
        kept.push(String::new());
    }
    let mut dims = input.dims().to_vec();
    dims[input.rank() - 1] = kept.len();
    Ok(vec![Tensor::new(dims, kept)?])
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    /// The first three pairs came with Unicode 17, 16 and 14. The others depend on context or grow.
    #[test]
    fn cases_are_those_of_unicode_17() {
        for (action, text, expected) in [
            ("LOWER", "\u{a7ce}\u{16ea0}", "\u{a7cf}\u{16ebb}"),
            ("UPPER", "\u{19b}\u{10d70}", "\u{a7dc}\u{10d50}"),
            ("LOWER", "\u{2c2f}", "\u{2c5f}"),
            ("LOWER", "ΟΔΟΣ Σ İ", "οδος σ i\u{307}"),
            ("UPPER", "ßŉﬃ", "SS\u{2bc}NFFI"),
        ] {
            let case = node("StringNormalizer").text("case_change_action", action);
            let [text, expected] = [text, expected].map(|text| tensor(&[1], [text.to_owned()]));
            assert_eq!(case.output(&[text]), expected);
        }
    }

    #[test]
    fn empty_input_gives_one_empty_string() {
        let empty = tensor::<String>(&[0], []);
        let outputs = node("StringNormalizer").run(vec![Some(empty)]);
        assert_eq!(outputs, Ok(vec![tensor(&[1], [String::new()])]));
    }
}
