//! The first sentence of a verdict: date, client, model and answer.
//!
//! The answer comes last and apart, and a model's name only if it is at most three plain words, such as
//! `bert reranking (f32)`. So neither can pose as the rest of the sentence.

use palisade_primitives::names::MemberName;
use time::{Date, UtcDateTime};

use crate::content::{ReportedModel, Warning};
use crate::decision::ReportedDecision;
use crate::exchange::DisclosedExchange;
use crate::json::RawJson;
use crate::marks::{Marker, TextPiece};
use crate::rows::{ScoreScale, choice_size, document_number};

const QUOTE_CHARACTERS_MAX: usize = 200;
const REFERENCE_CHARACTERS_MAX: usize = 48;
/// The longest name of a model that a headline repeats.
const NAME_WORDS_MAX: usize = 3;
const NAME_BYTES_MAX: usize = 64;

/// The start of the reference's first line. The whole of it is among the settings.
pub(crate) fn reference(exchange: &DisclosedExchange<'_>) -> Vec<TextPiece> {
    let reference = exchange.request.get("reference");
    let whole = if reference.is_empty() { String::new() } else { reference.text() };
    let line = whole.chars().take_while(|character| !matches!(character, '\r' | '\n'));
    let mut start: String = line.take(REFERENCE_CHARACTERS_MAX).collect();
    if start.len() < whole.len() {
        start.push('…');
    }
    Marker::default().pieces(&start, &[])
}

/// What the model did, and the answer that completes the sentence.
pub(crate) fn summary(
    client: Option<&MemberName>,
    model: &ReportedModel,
    exchange: &DisclosedExchange<'_>,
    decision: Option<&ReportedDecision>,
    warnings: &[Warning],
) -> (String, Vec<TextPiece>) {
    let mut subject = subject(model);
    if let Some(client) = client {
        subject = format!("{client} asked {subject}, which");
    }
    if warnings.contains(&Warning::ResponseWithheld) {
        return (subject + " was sent a request whose response is withheld.", Vec::new());
    }
    if !exchange.answer.is_present() {
        return (format!("{subject} gave no answer{}.", cause(exchange.error)), Vec::new());
    }
    if let Some(decision) = decision {
        return (subject + " made this decision:", decision.band.clone());
    }
    let (event, answer) = event(exchange);
    let answer = answer.string().unwrap_or_default();
    let quote: String = answer.chars().take(QUOTE_CHARACTERS_MAX).collect();
    let end = match quote.len() {
        0 => ".",
        length if length < answer.len() => ", beginning:",
        _ => ":",
    };
    (format!("{subject} {event}{end}"), Marker::default().pieces(quote.trim_end_matches(' '), &[]))
}

fn subject(model: &ReportedModel) -> String {
    let listing = model.listing.as_ref().filter(|listing| listing.confirmed);
    if let Some((_, name)) = listing.and_then(|listing| listing.name.split_once('/')) {
        return format!("the model “{name}”");
    }
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._/() -".contains(&byte);
    let name = model.name.as_deref().filter(|name| name.split(' ').count() <= NAME_WORDS_MAX);
    match name
        .filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain))
    {
        Some(name) if model.name_confirmed => format!("the model “{name}”"),
        _ if model.confirmed => "the model that you expect".to_owned(),
        Some(name) => format!("an unconfirmed model that calls itself “{name}”"),
        None => "an unconfirmed model".to_owned(),
    }
}

fn cause(error: RawJson<'_>) -> &'static str {
    match error.string().unwrap_or_default().as_str() {
        "too_long" => ", because the text was too long",
        "malformed" | "invalid" | "wrong_task" | "chat_refused" | "format_refused" => {
            ", because it does not take such a request"
        }
        "fuel_exhausted" | "memory_exceeded" | "response_too_large" => {
            ", because the sender's limits were too low"
        }
        _ => "",
    }
}

fn event<'a>(exchange: &DisclosedExchange<'a>) -> (String, RawJson<'a>) {
    let answer = exchange.answer;
    let best = answer.get("labels").first();
    let score =
        ScoreScale::of(answer).show(best.get("score")).filter(|_| best.get("label").is_present());
    let document = document_number(answer.get("ranking").first());
    let event = match (answer.get("type").text().as_str(), score, document) {
        ("classification" | "table", Some(score), _) => {
            return (format!("gave its highest score, {score}, to the label"), best.get("label"));
        }
        ("table", ..) if let Some(number) = ScoreScale::Raw.show(answer.get("value")) => {
            &format!("computed the number {number}")
        }
        ("reranking", _, Some(number)) => &format!("ranked document {number} first"),
        ("token-classification", ..) => "labelled the words of a text",
        ("embedding", ..) => "computed the embedding of a text",
        ("generation", ..) if exchange.is_scoring() => "scored a text that the sender wrote",
        ("generation", ..) => return generation(exchange),
        _ => "computed the output below",
    };
    (event.to_owned(), RawJson::default())
}

/// Names whatever restricted the answer. The response lists its choices, so withholding the request
/// does not hide them.
fn generation<'a>(exchange: &DisclosedExchange<'a>) -> (String, RawJson<'a>) {
    let DisclosedExchange { request, answer, .. } = *exchange;
    let text = answer.get("text");
    let calls = answer.get("tool_calls");
    let choices = answer.get("choices");
    let whole = Some(choices.first()).filter(|choice| choice.get("member").is(""));
    let (mut event, quote) = match whole.map(choice_size) {
        Some(1) => ("gave the only allowed answer".to_owned(), text),
        Some(size) => (format!("chose among {size} allowed answers"), text),
        None if calls.is_empty() => ("answered".to_owned(), text),
        None => {
            let quote = if text.is("") { calls.first().get("name") } else { text };
            ("called one of the sender's tools".to_owned(), quote)
        }
    };
    let format = request.get("format");
    if format.get("json_schema").is_present() {
        event += " within the sender's JSON schema";
    } else if format.get("regex").is_present() {
        event += " within the sender's regular expression";
    } else if whole.is_none() && calls.is_empty() && !(format.is_empty() && choices.is_empty()) {
        event += " within the sender's format";
    }
    if exchange.is_call_required() {
        event += " (a call was required)";
    }
    if whole.is_none() && exchange.has_forced_choice() {
        event += " (in part the only allowed answer)";
    }
    // A regular expression restricts the whole answer, which is said above.
    if !answer.get("restricted").is_empty() && !format.get("regex").is_present() {
        event += " (in part limited by a pattern or range)";
    }
    (event, quote)
}

/// The day in UTC, as in `31 January 2027`, and at most the last of the year 9999.
pub(crate) fn date(time_ms: u64) -> String {
    let seconds = i64::try_from(time_ms / 1_000).unwrap_or(i64::MAX);
    let date = UtcDateTime::from_unix_timestamp(seconds).map_or(Date::MAX, UtcDateTime::date);
    format!("{} {} {}", date.day(), date.month(), date.year())
}
