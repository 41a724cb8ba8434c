//! [`ShownRows`]: a request and its response as labelled texts.
//!
//! Invariant: every member that is not empty is in a row. What this release does not know is shown as it
//! is written, so a later kind of request can hide nothing from it.

use std::collections::{BTreeMap, BTreeSet};

use palisade_primitives::tensor::Tensor;
use serde::Serialize;

use self::RowSection::{Answer, Details, Question, Settings};
use crate::content::Comparison;
use crate::decision::ReportedDecision;
use crate::exchange::DisclosedExchange;
use crate::failure::Failure;
use crate::format::annotation_spans;
use crate::json::RawJson;
use crate::marks::{Mark, Marker, TextPiece, UnreadSpan, escape, is_wording};
use crate::tensor::ShownTensor;
use crate::verify::Expected;

/// So much is shown of a request that validators have refused, which can be 64 MiB of any bytes.
const RAW_BYTES_MAX: usize = 65_536;
/// A choice with more values has one row for all of them.
const ALLOWED_ROWS_MAX: usize = 16;
pub(crate) const NUMBER: &str = "Number";
pub(crate) const MISSING_VALUE: &str = "Missing value";

/// Only the details may be folded away.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct ShownRows {
    pub question: Vec<ShownRow>,
    pub answer: Vec<ShownRow>,
    pub settings: Vec<ShownRow>,
    pub details: Vec<ShownRow>,
}

/// One value. Only `column`, `text` and the strings of a tensor are the words of a sender or a model.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct ShownRow {
    /// A JSON pointer into the request or the response.
    pub member: String,
    pub label: String,
    /// The name of the value in the row of a table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    pub text: Vec<TextPiece>,
    /// The role of the chat message that it belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub score: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tensor: Option<ShownTensor>,
    /// Whether it equals a text or tensor of the recipient.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub compared: bool,
}

#[derive(Clone, Copy)]
enum RowSection {
    Question,
    Answer,
    Settings,
    Details,
}

/// The name of a role, and the label of its messages.
type RoleLabel = (&'static str, &'static str);
const ROLES: [RoleLabel; 4] = [
    ("system", "Instructions"),
    ("user", "User"),
    ("assistant", "Assistant, according to the sender"),
    ("tool", "Tool result, according to the sender"),
];

fn request_label(
    parent: &str,
    name: &str,
    role: Option<RoleLabel>,
) -> Option<(RowSection, &'static str)> {
    let within = if parent.contains("/tool_calls/") { "call" } else { "message" };
    Some(match (role.map_or(parent, |_| within), name) {
        ("", "task") => (Details, "Task"),
        ("", "text") => (Question, "Text"),
        ("", "row") => (Question, "Row"),
        ("", "pair") => (Question, "Second text"),
        ("", "query") => (Question, "Query"),
        ("", "documents") => (Question, "Documents"),
        ("", "prompt") | ("/prompt", "text") => (Question, "Prompt"),
        ("/prompt", "tokens") => (Question, "Token ids"),
        ("/prompt", "chat") => (Question, "Chat"),
        ("/prompt/chat", "messages") => (Question, "Messages"),
        ("message", "content") => (Question, role?.1),
        ("message", "name") => (Question, "Name"),
        ("message", "reasoning_content") => (Question, "Reasoning, according to the sender"),
        ("message", "tool_calls") => (Question, "Tool calls"),
        ("message", "tool_call_id") => (Question, "Result of the call"),
        ("call", "id") => (Question, "Id of the call"),
        ("call", "name") => (Question, "Tool call, according to the sender"),
        ("call", "arguments") => (Question, "Arguments"),
        ("/prompt/chat", "tools") => (Settings, "Tools"),
        ("/prompt/chat", "thinking") => (Settings, "Thinking"),
        ("/prompt/chat", "date") => (Settings, "Date, according to the sender"),
        ("/prompt/chat", "variables") => (Settings, "Template variables"),
        ("", "format") => (Settings, "Required format"),
        ("/format", "json_schema") => (Settings, "Required JSON schema"),
        ("/format", "choices") => (Settings, "Allowed answers"),
        ("/format", "regex") => (Settings, "Required regular expression"),
        ("", "stop") => (Settings, "Stop texts"),
        ("", "sampling") => (Settings, "Random sampling"),
        ("", "max_tokens") => (Settings, "Most tokens in the answer"),
        ("", "truncate") => (Settings, "Allowed truncation"),
        ("", "document_tokens") => (Settings, "Most tokens of a document"),
        ("", "aggregation") => (Settings, "Grouping of tokens"),
        ("", "outputs") => (Settings, "Selected outputs"),
        ("", "logprobs") => (Details, "Requested log-probabilities"),
        ("", "reference") => (Settings, "The sender's reference, which the model did not read"),
        _ => return None,
    })
}

fn response_label(name: &str, value: RawJson<'_>) -> Option<(RowSection, &'static str)> {
    Some(match name {
        "text" => (Answer, "Answer"),
        "value" => (Answer, "Number"),
        "decision" => (Answer, "Decision"),
        "reasons" => (Answer, "Reasons"),
        "reasoning_content" => (Answer, "The model's reasoning"),
        "tool_calls" => (Answer, "Tool calls"),
        "restricted" => (Answer, "Values that a pattern or range of the sender has limited"),
        "end" => (if value.is("complete") { Details } else { Answer }, "Why the answer ended"),
        "type" => (Details, "Type of response"),
        "model_task" => (Details, "The model's task"),
        "activation" => (Details, "Activation"),
        "tokens" => (Details, "Tokens written"),
        "input" => (Details, "What the model read"),
        "logprobs" => (Details, "Log-probabilities"),
        "labels" | "entities" | "ranking" | "choices" => (Answer, "Exact scores"),
        _ => return None,
    })
}

/// The rows of a proof, and what follows from the texts in them.
pub(crate) struct RowLayout {
    pub(crate) rows: ShownRows,
    /// `None` unless the recipient has given an input.
    pub(crate) comparison: Option<Comparison>,
}

/// Whether the model has missed more of the request than it does of honest ones.
pub(crate) fn is_shortened(exchange: &DisclosedExchange<'_>) -> bool {
    let has_missed =
        || !LayoutBuilder::of_request(exchange, &Expected::default()).missed_members().is_empty();
    !exchange.answer.get("input/truncated").is_empty()
        || (!exchange.answer.get("input/unread").is_empty() && has_missed())
}

impl RowLayout {
    /// # Errors
    /// If the model did not get one of the expected texts.
    pub(crate) fn of(
        exchange: &DisclosedExchange<'_>,
        expected: &Expected,
        decision: Option<&ReportedDecision>,
    ) -> Result<Self, Failure> {
        let mut builder = LayoutBuilder::of_request(exchange, expected);
        let missed = builder.missed_members();
        expected.texts.iter().try_for_each(|own| builder.compare(own, &missed))?;
        let unplaced: Vec<&str> = builder.unread.unplaced.values().copied().collect();
        // What the model did not read must be shown even if no row of the request can carry the
        // mark.
        if !unplaced.is_empty() {
            let text = unplaced.join("\n");
            builder.push(Settings, row("/input/unread", "Not read by the model"), &text, &[]);
        }
        match (exchange.answer.object(), exchange.response_bytes) {
            (Some(members), _) => builder.response_members(members, decision),
            (None, Some(response)) => builder.raw(Answer, "Response, as written", response),
            (None, None) => {}
        }
        Ok(Self {
            comparison: expected.has_input().then(|| builder.comparison()),
            rows: builder.rows,
        })
    }
}

fn row(member: &str, label: &str) -> ShownRow {
    ShownRow { member: member.to_owned(), label: label.to_owned(), ..ShownRow::default() }
}

struct LayoutBuilder<'a> {
    exchange: &'a DisclosedExchange<'a>,
    expected: &'a Expected,
    unread: UnreadParts<'a>,
    rows: ShownRows,
    marker: Marker,
    /// The pointers and texts with which those of the recipient are compared.
    texts: Vec<(String, String)>,
}

impl<'a> LayoutBuilder<'a> {
    /// A builder that has the rows of the request.
    fn of_request(exchange: &'a DisclosedExchange<'a>, expected: &'a Expected) -> Self {
        let mut builder = Self {
            exchange,
            expected,
            unread: UnreadParts::of(exchange.answer),
            rows: ShownRows::default(),
            marker: Marker::default(),
            texts: Vec::new(),
        };
        match (exchange.request.object(), exchange.request_bytes) {
            (Some(members), _) => builder.request_members("", members, None),
            (None, Some(request)) => builder.raw(Question, "Request, as sent", request),
            (None, None) => {}
        }
        builder
    }

    fn push(&mut self, section: RowSection, row: ShownRow, text: &str, unread: &[UnreadSpan]) {
        let rows = match section {
            Question => &mut self.rows.question,
            Answer => &mut self.rows.answer,
            Settings => &mut self.rows.settings,
            Details => &mut self.rows.details,
        };
        rows.push(ShownRow { text: self.marker.pieces(text, unread), ..row });
    }

    fn raw(&mut self, section: RowSection, label: &str, bytes: &[u8]) {
        let mut row = row("", label);
        let start = bytes.get(..RAW_BYTES_MAX).unwrap_or(bytes);
        if start.len() < bytes.len() {
            row.label = format!("{label} (the first {RAW_BYTES_MAX} of {} bytes)", bytes.len());
        }
        self.push(section, row, &String::from_utf8_lossy(start), &[]);
    }

    fn unknown(&mut self, section: RowSection, parent: &str, name: &str, value: RawJson<'_>) {
        self.push(section, row(parent, "Other member"), &format!("{name}: {}", value.0), &[]);
    }

    fn tensors(&mut self, section: RowSection, label: &str, tensors: &[Tensor], own: &[Tensor]) {
        for (index, tensor) in tensors.iter().enumerate() {
            let mut row = row(&format!("/tensors/{index}"), label);
            row.tensor = Some(ShownTensor::of(tensor));
            row.compared = own.contains(tensor);
            self.push(section, row, &tensor.name, &[]);
        }
    }

    fn request_members(
        &mut self,
        parent: &str,
        all: Vec<(String, RawJson<'_>)>,
        role: Option<RoleLabel>,
    ) {
        let Self { exchange, expected, .. } = *self;
        for (name, value) in all {
            let member = format!("{parent}/{name}");
            match request_label(parent, &name, role) {
                // Even the empty schema restricts the answer, to JSON.
                Some(_) if value.is_empty() && parent != "/format" => {}
                Some((section, label)) => {
                    let row = ShownRow { role: role.map(|role| role.0), ..row(&member, label) };
                    self.request_value(section, row, value);
                }
                None if name == "role" && role.is_some() && !parent.contains("/tool_calls/") => {}
                None if member == "/tensors" => {
                    self.tensors(Question, "Input tensor", &exchange.inputs, &expected.inputs);
                }
                None => self.unknown(Settings, parent, &name, value),
            }
        }
    }

    /// Opens the known containers, so the recursion is at most six levels deep.
    fn request_value(&mut self, section: RowSection, mut own: ShownRow, value: RawJson<'_>) {
        let member = own.member.as_str();
        let (parent, name) = member.rsplit_once('/').unwrap_or_default();
        let is_message =
            parent == "/prompt/chat/messages" && value.get("content").string().is_some();
        let is_call = parent.ends_with("/tool_calls");
        let role = ROLES.into_iter().find(|&(role, _)| {
            (is_message && value.get("role").is(role)) || (is_call && own.role == Some(role))
        });
        if (role.is_some() || matches!(member, "/prompt" | "/prompt/chat" | "/format"))
            && let Some(members) = value.object()
        {
            return self.request_members(member, members, role);
        }
        if let Some(columns) = value.object().filter(|_| member == "/row") {
            for (name, value) in columns {
                let (label, text) = cell(value);
                let row = ShownRow { column: Some(escape(&name)), ..row(member, label) };
                self.push(section, row, &text, &[]);
            }
            return;
        }
        if matches!(name, "documents" | "messages" | "tool_calls")
            && let Some(items) = value.list()
        {
            let noun = own.label.trim_end_matches('s');
            for ((index, item), number) in items.into_iter().enumerate().zip(1_u32..) {
                let row = row(&format!("{member}/{index}"), &format!("{noun} {number}"));
                self.request_value(section, ShownRow { role: own.role, ..row }, item);
            }
            return;
        }
        if (parent == "/documents" || matches!(name, "text" | "pair" | "query" | "content"))
            && let Some(text) = value.string()
        {
            own.compared = self.expected.texts.contains(&text);
            self.texts.push((member.to_owned(), text));
        }
        let mut unread = self.unread.place(member, value);
        if member == "/format/json_schema" {
            unread.extend(annotation_spans(value));
        }
        self.push(section, own, &value.text(), &unread);
    }

    /// The `member` of each unread entry, except of those that honest requests have too: an optional part
    /// of a chat that the template drops, or an emoji that the tokenizer does not know.
    fn missed_members(&self) -> BTreeSet<Option<String>> {
        const OPTIONAL: [&str; 6] =
            ["/reasoning_content", "/id", "/tool_call_id", "/name", "/date", "/thinking"];
        let is_optional = |member: &str| {
            member.starts_with("/prompt/chat/variables")
                || (OPTIONAL.iter().any(|name| member.ends_with(name))
                    && !member.contains("/arguments/"))
        };
        let texts =
            self.texts.iter().filter(|(member, _)| self.unread.members.contains_key(member));
        let wording: BTreeMap<&str, Vec<u64>> =
            texts.map(|(member, text)| (member.as_str(), wording_positions(text))).collect();
        let has_no_wording = |member: &str, span: RawJson<'_>| {
            let [start, end] = span_of(span)?;
            let positions = wording.get(member)?;
            let first = positions.get(positions.partition_point(|at| *at < start));
            Some(first.is_none_or(|at| *at >= end))
        };
        let is_minor = |entry: &RawJson<'_>| {
            let member = entry.get("member").string().unwrap_or_default();
            match entry.get("reason").text().as_str() {
                "omitted" => is_optional(&member),
                "unknown" | "removed" => has_no_wording(&member, entry.get("span")) == Some(true),
                _ => false,
            }
        };
        let entries = self.exchange.answer.get("input/unread").items();
        entries.filter(|entry| !is_minor(entry)).map(|entry| entry.get("member").string()).collect()
    }

    /// A model answers differently if a text is repeated, or if it seems to have written that itself.
    fn comparison(&self) -> Comparison {
        let request = self.exchange.request;
        let is_own = |row: &ShownRow| row.compared && matches!(row.role, None | Some("user"));
        // A format can make the model write, and so read, any words before it decides.
        let more =
            ["format/regex", "format/json_schema", "prompt/chat/tools", "prompt/chat/variables"];
        let is_whole = self.rows.question.iter().all(is_own)
            && self.texts.iter().map(|(_, text)| text).eq(&self.expected.texts)
            && more.iter().all(|member| request.get(member).is_empty());
        if is_whole { Comparison::Whole } else { Comparison::Part }
    }

    fn compare(&self, own: &str, missed: &BTreeSet<Option<String>>) -> Result<(), Failure> {
        let mut equal = self.texts.iter().filter(|(_, text)| text == own).peekable();
        if equal.peek().is_none() {
            let words = own.split_ascii_whitespace();
            let texts = || self.texts.iter().map(|(_, text)| text);
            return Err(if texts().any(|text| text.split_ascii_whitespace().eq(words.clone())) {
                Failure::OtherSpacing
            } else if texts().any(|text| text.contains(own)) {
                Failure::TextWithin
            } else {
                Failure::OtherText
            });
        }
        let mut members = equal.flat_map(|(member, _)| with_ancestors(member));
        if members.any(|member| missed.contains(&Some(member.to_owned()))) {
            return Err(Failure::TextUnread);
        }
        Ok(())
    }

    fn response_members(
        &mut self,
        members: Vec<(String, RawJson<'_>)>,
        decision: Option<&ReportedDecision>,
    ) {
        let DisclosedExchange { answer, outputs, .. } = self.exchange;
        let scale = ScoreScale::of(*answer);
        for (name, value) in members {
            match response_label(&name, value) {
                Some(_) if value.is_empty() => {}
                Some((section, label)) => {
                    let items = item_rows(&name, value, scale);
                    let is_in_decision =
                        decision.is_some() && matches!(name.as_str(), "decision" | "reasons");
                    let section = if items.is_some() || is_in_decision { Details } else { section };
                    for (row, text) in items.into_iter().flatten() {
                        self.push(Answer, row, &text, &[]);
                    }
                    let text = ScoreScale::Raw.show(value).unwrap_or_else(|| value.text());
                    self.push(section, row(&format!("/{name}"), label), &text, &[]);
                }
                None if name == "tensors" => self.tensors(Answer, "Output tensor", outputs, &[]),
                None => self.unknown(Answer, "", &name, value),
            }
        }
    }
}

/// The label and the text of a value in a table's row.
pub(crate) fn cell(value: RawJson<'_>) -> (&'static str, String) {
    match (value.0, ScoreScale::Raw.show(value)) {
        ("" | "null", _) => (MISSING_VALUE, String::new()),
        (_, Some(number)) => (NUMBER, number),
        (_, None) => ("Value", value.text()),
    }
}

/// The rows of a list of scores or calls, with their texts; `None` unless it has a known form.
fn item_rows(name: &str, list: RawJson<'_>, scale: ScoreScale) -> Option<Vec<(ShownRow, String)>> {
    let has_rows = matches!(name, "labels" | "entities" | "ranking" | "choices" | "tool_calls");
    let items = has_rows.then(|| list.list())??;
    let mut rows = Vec::new();
    for ((index, item), rank) in items.into_iter().enumerate().zip(1_u32..) {
        let text =
            |name| Some(item.get(name)).filter(|value| value.is_present()).map(RawJson::text);
        let mut push = |label: &str, text, score| {
            rows.push((ShownRow { score, ..row(&format!("/{name}/{index}"), label) }, text));
        };
        if name == "tool_calls" {
            push("Tool call", text("name")?, None);
            push("Arguments", text("arguments")?, None);
            continue;
        }
        let score =
            scale.show(item.get(if name == "choices" { "probability" } else { "score" }))?;
        match name {
            "labels" => push("Label", text("label")?, Some(score)),
            "entities" => {
                let word = text("word")?;
                let label = text("label")?;
                if label != "O" {
                    push("Words", word, None);
                    push("Label", label, Some(score));
                }
            }
            "ranking" => {
                let document = format!("Document {}", document_number(item)?);
                push(&format!("Rank {rank}"), document, Some(score));
            }
            _ => {
                let place = text("member")?;
                let mut allowed = item.get("allowed").array()?;
                let chosen = usize::try_from(item.get("chosen").integer()?).ok()?;
                let chosen = (chosen < allowed.len()).then(|| allowed.remove(chosen).text())?;
                if !place.is_empty() {
                    push("Choice at", place, None);
                }
                let bound = if item.get("at_least").is_empty() { "" } else { "at least " };
                let score = format!("{bound}{score}");
                match choice_size(item) {
                    1 => push("The only allowed answer", chosen, None),
                    _ => push("Chosen among the allowed answers", chosen, Some(score)),
                }
                if allowed.len() >= ALLOWED_ROWS_MAX {
                    allowed = vec![item.get("allowed")];
                }
                allowed.iter().for_each(|other| push("Also allowed", other.text(), None));
            }
        }
    }
    Some(rows)
}

pub(crate) fn document_number(rank: RawJson<'_>) -> Option<u128> {
    u128::from(rank.get("index").integer()?).checked_add(1)
}

/// Repeating a value does not make a choice.
pub(crate) fn choice_size(choice: RawJson<'_>) -> usize {
    BTreeSet::from_iter(choice.get("allowed").items()).len()
}

/// What the scores of a response are.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum ScoreScale {
    Probability,
    Raw,
}

impl ScoreScale {
    pub(crate) fn of(answer: RawJson<'_>) -> Self {
        if answer.get("activation").is("identity") { Self::Raw } else { Self::Probability }
    }

    /// Never rounds to "impossible" or "certain".
    #[expect(clippy::float_arithmetic, reason = "only for display")]
    pub(crate) fn show(self, score: RawJson<'_>) -> Option<String> {
        let number: f64 = score.0.parse().ok().filter(|_| score.0.len() <= 32)?;
        Some(match (number * 10_000.0 + 0.5).floor() {
            _ if self == Self::Raw || !(0.0..=1.0).contains(&number) => unambiguous(score.0),
            ..1.0 => "< 0.01 %".to_owned(),
            10_000.0.. => "> 99.99 %".to_owned(),
            hundredths => format!("{:.2} %", hundredths / 100.0),
        })
    }
}

/// Many countries read `52.125` as fifty-two thousand, but none reads `52.1250` so.
fn unambiguous(number: &str) -> String {
    let (digits, exponent) = number.split_at(number.find(['e', 'E']).unwrap_or(number.len()));
    match digits.trim_start_matches('-').split_once('.') {
        Some((whole, decimals)) if whole != "0" && decimals.len() == 3 => {
            format!("{digits}0{exponent}")
        }
        _ => number.to_owned(),
    }
}

/// The parts of a request that the model did not get, according to its response.
#[derive(Default)]
struct UnreadParts<'a> {
    members: BTreeMap<String, UnreadMember>,
    /// The entries that no row shows so far, by their position in the response.
    unplaced: BTreeMap<usize, &'a str>,
}

/// The entries for one member, with their positions.
#[derive(Default)]
struct UnreadMember {
    whole: BTreeMap<Mark, Vec<usize>>,
    spans: Vec<(UnreadSpan, usize)>,
}

impl<'a> UnreadParts<'a> {
    fn of(answer: RawJson<'a>) -> Self {
        let mut unread = Self::default();
        for (position, entry) in answer.get("input/unread").items().enumerate() {
            unread.unplaced.insert(position, entry.0);
            let Some(member) = entry.get("member").string() else { continue };
            let member = unread.members.entry(member).or_default();
            let reason = entry.get("reason").text();
            let span = entry.get("span");
            let Some(mark) = Mark::UNREAD.into_iter().find(|mark| mark.code() == reason) else {
                continue;
            };
            if span.is_empty() {
                member.whole.entry(mark).or_default().push(position);
            } else if let Some([start, end]) = span_of(span) {
                member.spans.push((UnreadSpan { start, end, mark }, position));
            }
        }
        unread
    }

    /// The spans to mark in the row of a value.
    fn place(&mut self, member: &str, value: RawJson<'_>) -> Vec<UnreadSpan> {
        let mut spans = Vec::new();
        let mut placed = Vec::new();
        for pointer in with_ancestors(member) {
            let Some(entries) = self.members.get_mut(pointer) else { continue };
            for (&mark, positions) in &mut entries.whole {
                spans.push(UnreadSpan { start: 0, end: u64::MAX, mark });
                placed.append(positions);
            }
            if pointer == member && value.string().is_some() {
                spans.extend(entries.spans.iter().map(|(span, _)| span));
                placed.extend(entries.spans.iter().map(|(_, position)| position));
            }
        }
        for position in placed {
            self.unplaced.remove(&position);
        }
        spans
    }
}

fn span_of(span: RawJson<'_>) -> Option<[u64; 2]> {
    span.items().map(RawJson::integer).collect::<Option<Vec<_>>>()?.try_into().ok()
}

fn wording_positions(text: &str) -> Vec<u64> {
    (0..).zip(text.chars()).filter(|(_, one)| is_wording(*one)).map(|(at, _)| at).collect()
}

fn with_ancestors(pointer: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(pointer), |pointer| Some(pointer.rsplit_once('/')?.0))
}
