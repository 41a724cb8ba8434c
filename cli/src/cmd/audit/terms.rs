//! What the auditor has declared and accepted, in words. A verdict rests on it, so every report repeats it.

use palisade_sdk::proof::audit::{ApprovedPeriod, ModelTerms};

use super::conclusion::day;

/// A phrase for each kind of term that the model has.
pub(super) fn describe(terms: &ModelTerms) -> Vec<String> {
    let periods = Vec::from_iter(terms.periods.iter().filter_map(days));
    let questions = Vec::from_iter(terms.questions.iter().map(|name| format!("\"{name}\"")));
    let accepted = Vec::from_iter(terms.accepted_warnings.iter().map(|it| it.code().to_owned()));
    let kinds = [
        ("approved", periods),
        ("answers the question", questions),
        ("accepted with the warning", accepted),
    ];
    let given = kinds.into_iter().filter(|(_, items)| !items.is_empty());
    given.map(|(lead, items)| format!("{lead} {}", items.join(" and "))).collect()
}

/// `None` for a period without limits.
fn days(period: &ApprovedPeriod) -> Option<String> {
    let last = period.end_ms.map(|end_ms| day(end_ms.saturating_sub(1)));
    match (period.start_ms.map(day), last) {
        (Some(first), Some(last)) => Some(format!("from {first} to the end of {last} UTC")),
        (Some(first), None) => Some(format!("from {first} UTC")),
        (None, Some(last)) => Some(format!("to the end of {last} UTC")),
        (None, None) => None,
    }
}
