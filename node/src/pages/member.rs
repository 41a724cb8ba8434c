//! Formats the members (fields) of the API's JSON documents as HTML for the explorer.
//!
//! A member name has the same meaning in all documents, so the name selects the format: `stake` is
//! always an amount, and `height` always links to a block. Callers identify a member by a *column*,
//! which is either its name or `name=key`. For example, `job=id` shows the member `id` with the
//! heading and format of `job`.

use api::amount::format_pal;
use serde_json::Value;

use super::markup::{Html, html};
use crate::clock::{rfc3339, unix_millis};
use crate::pages::number;

/// The form in which a member is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// An amount in the base unit upal, shown in PAL (1 PAL is 1,000,000 upal).
    Amount,
    /// Unix time in milliseconds, relative to now.
    Time,
    /// The length of a list.
    Count,
    /// A state name, which is also the CSS class that colours it.
    State,
    /// An id or height, as a link to its page below this path.
    Link(&'static str),
    /// A long id without a page.
    Id,
    Plain,
}

fn form_of(name: &str) -> Form {
    match name {
        "active_stake" | "amount" | "balance" | "burned" | "compensated" | "fee" | "locked"
        | "paid" | "paid_from_slashes" | "refunded" | "seat_locked" | "stake" => Form::Amount,
        "time_ms" | "until_ms" => Form::Time,
        "signatures" | "transactions" => Form::Count,
        "state" => Form::State,
        "client" | "from" | "operator" | "payer" | "reporter" | "to" => Form::Link("/accounts/"),
        "commit_height" | "end_height" | "height" | "inclusion_height" | "included_at"
        | "reveal_height" => Form::Link("/blocks/"),
        "evidence" => Form::Link("/evidence/"),
        "job" => Form::Link("/jobs/"),
        "model" => Form::Link("/models/"),
        "transaction" => Form::Link("/tx/"),
        "builder" | "validator" => Form::Link("/validators/"),
        "consensus_pk" | "hash" | "id" | "input" | "parent" | "peer_id" | "result_root"
        | "session_pk" | "sha256" | "state_root" => Form::Id,
        _ => Form::Plain,
    }
}

/// Splits a column into the name that selects the format and the key of the JSON member. Without
/// `=`, both are the same.
fn split(column: &str) -> (&str, &str) {
    column.split_once('=').unwrap_or((column, column))
}

/// The text above a column.
pub(super) fn heading(column: &str) -> String {
    let (name, _) = split(column);
    name.trim_end_matches("_ms").replace('_', " ")
}

/// The CSS class of a column's cells: `n` for numbers, which are aligned to the right.
pub(super) fn class(document: &Value, column: &str) -> &'static str {
    let (name, key) = split(column);
    let is_number = matches!(form_of(name), Form::Amount | Form::Time | Form::Count);
    if is_number || document[key].is_number() { "n" } else { "" }
}

/// Formats the member of `document` that `column` selects. A missing or null member is a dash.
pub(super) fn member(document: &Value, column: &str) -> Html {
    let (name, key) = split(column);
    let value = &document[key];
    match form_of(name) {
        _ if value.is_null() => html!("–"),
        Form::Amount => html!("{}", format_pal(number(document, key))),
        Form::Time => time(number(document, key), unix_millis()),
        Form::Count => html!("{}", value.as_array().map_or(0, Vec::len)),
        Form::State => html!(r#"<b class="{}">{}</b>"#, value, value),
        Form::Link(path) => html!(r#"<a href="{}{}">{}</a>"#, path, value, value),
        Form::Id => html!("<code>{}</code>", value),
        Form::Plain => html!("{}", value),
    }
}

/// A time relative to now, with the absolute one in its title.
fn time(ms: u64, now_ms: u64) -> Html {
    let utc = rfc3339(ms / 1_000);
    let relative = if ms > now_ms {
        format!("in {}", duration(ms - now_ms))
    } else {
        format!("{} ago", duration(now_ms - ms))
    };
    html!(r#"<time title="{}">{}</time>"#, utc, relative)
}

/// Formats a duration in the largest unit that fits into it at least twice.
pub(super) fn duration(ms: u64) -> String {
    // Length in seconds and symbol of each unit, largest first.
    const UNITS: [(u64, &str); 3] = [(86_400, "d"), (3_600, "h"), (60, "min")];
    let seconds = ms / 1_000;
    let unit = UNITS.iter().find(|(length, _)| seconds / length >= 2);
    match unit {
        Some((length, name)) => format!("{} {name}", seconds / length),
        None if seconds < 10 => format!("{seconds}.{} s", ms % 1_000 / 100),
        None => format!("{seconds} s"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn durations_have_one_unit() {
        for (ms, expected) in [
            (0, "0.0 s"),
            (560, "0.5 s"),
            (9_999, "9.9 s"),
            (10_000, "10 s"),
            (119_999, "119 s"),
            (120_000, "2 min"),
            (7_199_000, "119 min"),
            (7_200_000, "2 h"),
            (172_800_000, "2 d"),
        ] {
            assert_eq!(duration(ms), expected, "{ms}");
        }
        let shown = |ms| time(ms, 100_000).into_string();
        let expected = "<time title=\"1970-01-01T00:01:30Z\">10 s ago</time>";
        assert_eq!(shown(90_000), expected);
        assert!(shown(150_000).ends_with(">in 50 s</time>"));
    }

    #[test]
    fn members_are_shown_by_their_names() {
        let document = json!({
            "stake": "1500000", "id": "ab12", "txs": ["a", "b"], "state": "active", "misses": 0,
            "job": null, "moniker": "<i>",
        });
        for (column, class_expected, html_expected) in [
            ("stake", "n", "1.5 PAL"),
            ("job=id", "", "<a href=\"/jobs/ab12\">ab12</a>"),
            ("id", "", "<code>ab12</code>"),
            ("transactions=txs", "n", "2"),
            ("state", "", "<b class=\"active\">active</b>"),
            ("misses", "n", "0"),
            ("job", "", "–"),
            ("unknown", "", "–"),
            ("moniker", "", "&lt;i&gt;"),
        ] {
            assert_eq!(class(&document, column), class_expected, "{column}");
            let shown = member(&document, column).into_string();
            assert_eq!(shown, html_expected, "{column}");
        }
        assert_eq!(heading("until_ms=until"), "until");
        assert_eq!(heading("active_stake"), "active stake");
    }
}
