//! [`RefusedItem`]: what is wrong with one text or row of a call. An error lists all of them, so that a
//! caller can correct a batch in one go.

use palisade_api::printable;
use serde::Serialize;
use utoipa::ToSchema;

use crate::shared::error::{HttpRefusal, MESSAGE_CHARS_MAX, RefusalCode, Result};

/// Leaves room in a message for the number of items that are not listed.
const LISTED_CHARS_MAX: usize = MESSAGE_CHARS_MAX - 64;
const LINE_CHARS_MAX: usize = 1_500;

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RefusedItem {
    /// Its position among the items of the call.
    pub(crate) index: usize,
    pub(crate) reference: Option<String>,
    pub(crate) message: String,
}

impl RefusedItem {
    pub(crate) fn new(index: usize, reference: Option<&str>, message: impl Into<String>) -> Self {
        let reference = reference.filter(|it| !it.trim().is_empty()).map(str::to_owned);
        Self { index, reference, message: message.into() }
    }
}

/// All items, or an error with a line for each refused one, as far as a message has room. `name` is the
/// caller's for a position.
pub(crate) fn refuse_any<T>(
    checked: impl Iterator<Item = Result<T, RefusedItem>>,
    name: impl Fn(usize) -> String,
) -> Result<Vec<T>> {
    let mut items = Vec::new();
    let accepted = checked.filter_map(|one| one.map_err(|item| items.push(item)).ok()).collect();
    let Some(first) = items.first() else { return Ok(accepted) };
    let line = |item: &RefusedItem| {
        let case = item.reference.as_ref().map(|it| format!(" (case \"{:.80}\")", printable(it)));
        let place = name(item.index) + &case.unwrap_or_default();
        format!("{place}: {:.LINE_CHARS_MAX$}", item.message)
    };
    let mut chars = 0;
    let fits = |line: &String| {
        chars += line.chars().count() + 1;
        chars <= LISTED_CHARS_MAX
    };
    let mut lines = Vec::from_iter(items.iter().map(line).take_while(fits));
    if lines.len() < items.len() {
        lines.push(format!("and {} more", items.len() - lines.len()));
    }
    Err(HttpRefusal::new(RefusalCode::InvalidValue, lines.join("\n")).of_param(&name(first.index)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_ends_with_the_number_of_the_rest() {
        let item = |at| Err::<(), _>(RefusedItem::new(at, (at == 1).then_some("A\n7"), "is bad"));
        let items = (0..5_000).map(item);
        let message = refuse_any(items, |at| format!("rows[{at}]")).unwrap_err().message;
        let lines = Vec::from_iter(message.lines());
        assert_eq!(lines[..2], ["rows[0]: is bad", r#"rows[1] (case "A\n7"): is bad"#]);
        assert_eq!(lines[lines.len() - 1], format!("and {} more", 5_001 - lines.len()));
    }
}
