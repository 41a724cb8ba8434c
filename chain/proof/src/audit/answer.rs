//! [`ReadAnswer`]: what an audit compares of a response.
//!
//! An answer has *choices*, where the model picked among known values: a decision, a best label, a
//! value of an `enum`. Its *free* part is text or numbers, which are rarely the same twice.

use std::collections::{BTreeMap, BTreeSet};

use palisade_primitives::digest::{Digest, sha256};
use palisade_primitives::tensor::{Dtype, Tensor};
use serde_json::Value;

use crate::content::Warning;
use crate::exchange::{DisclosedExchange, LeafHalf};
use crate::failure::Failure;
use crate::json::RawJson;
use crate::tensor::ShownTensor;

/// So much is kept of a choice, and shown of a free answer.
const KEPT_BYTES_MAX: usize = 128;
/// From this score on, a label that is scored by itself applies.
const LABEL_APPLIES_FROM: f64 = 0.5;

pub(super) struct ReadAnswer {
    pub(super) common: CommonAnswer,
    /// Of a decision or a best label, as the response has it.
    pub(super) score: Option<Box<str>>,
    pub(super) free: Option<Box<FreeAnswer>>,
}

/// What many requests have in common, and is therefore stored once.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CommonAnswer {
    pub(super) kind: ResponseKind,
    /// The chosen values by their place in the answer, which is empty for the answer as a whole.
    pub(super) choices: BTreeMap<String, String>,
    /// Sets apart the steps of one task, such as the parts of a long ranking, whose choices need not agree.
    pub(super) step: Option<Digest>,
    /// The choices in one text; `None` if there are none.
    pub(super) summary: Option<String>,
    /// The warnings of a verifier that the sender's settings have shaped the answer.
    pub(super) warnings: Vec<Warning>,
}

#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ResponseKind {
    /// Its one choice is the band of a policy.
    Decision,
    /// The code of the error.
    Error(String),
    #[default]
    Other,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FreeAnswer {
    pub(super) kind: FreeKind,
    hash: Digest,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FreeKind {
    /// Numbers beside a choice, or on the way to one.
    Scores,
    /// Numbers that are the whole answer, such as a regressor's, and so count as its decision.
    Estimate,
    Text,
}

/// The members of an object that has been read once, where [`RawJson::get`] would read it each time.
struct Members<'a>(Vec<(String, RawJson<'a>)>);

impl<'a> Members<'a> {
    fn of(object: RawJson<'a>) -> Self {
        Self(object.object().unwrap_or_default())
    }

    fn get(&self, name: &str) -> RawJson<'a> {
        self.0.iter().find(|(own, _)| own == name).map(|(_, value)| *value).unwrap_or_default()
    }
}

impl ReadAnswer {
    /// A response in an unknown form could hide a decision, and so is refused.
    pub(super) fn of(request: Option<&[u8]>, response: &[u8]) -> Result<Self, Failure> {
        let members = Members::of(RawJson(LeafHalf::RESPONSE.split(response).0));
        let kind = members.get("type").string().ok_or(Failure::UnknownVersion)?;
        let mut answer = Self { common: CommonAnswer::default(), score: None, free: None };
        match kind.as_str() {
            "error" => {
                answer.common.kind = ResponseKind::Error(members.get("code").text());
                return Ok(answer);
            }
            _ if !members.get("decision").is_empty() => answer.read_decision(&members)?,
            "classification" | "table" => answer.read_labels(&members),
            "token-classification" => answer.read_entities(&members),
            "reranking" => answer.read_ranking(&members, request),
            "generation" => answer.read_generation(&members, request),
            "tensors" => answer.read_tensors(response),
            // It decides nothing, and the parts of one document may share a reference.
            "embedding" => {}
            _ => answer.set_free(FreeKind::Estimate, response),
        }
        answer.common.summary = summary(&answer.common.choices);
        // A row has no settings, and looking for them would slow down the largest audits.
        if request.is_some() && kind != "table" {
            answer.common.warnings = Warning::of_exchange(request, response);
        }
        Ok(answer)
    }

    fn choose(&mut self, place: &str, value: &str) {
        self.common.choices.insert(abridged(place), abridged(value));
    }

    fn set_free(&mut self, kind: FreeKind, bytes: impl AsRef<[u8]>) {
        self.free = Some(Box::new(FreeAnswer { kind, hash: sha256(bytes.as_ref()) }));
    }

    fn read_decision(&mut self, members: &Members<'_>) -> Result<(), Failure> {
        let decision = Members::of(members.get("decision"));
        self.choose("", &decision.get("band").string().ok_or(Failure::UnknownVersion)?);
        self.common.kind = ResponseKind::Decision;
        self.score = Some(decision.get("score").0.into());
        Ok(())
    }

    fn read_labels(&mut self, members: &Members<'_>) {
        let labels = Vec::from_iter(members.get("labels").items());
        let activation = members.get("activation");
        let Some((best, others)) = labels.split_first() else {
            return self.set_free(FreeKind::Estimate, members.get("value").0);
        };
        self.score = Some(best.get("score").0.into());
        let name = best.get("label").text();
        if others.is_empty() && activation.is("identity") {
            self.set_free(FreeKind::Estimate, best.get("score").0);
        } else if !others.is_empty() && !activation.is("sigmoid") {
            self.choose("", &name);
        } else if applies(best) {
            let also = others.iter().filter(|label| applies(label));
            let also = BTreeSet::from_iter(also.map(|label| label.get("label").text()));
            self.choose("", &Vec::from_iter([name].into_iter().chain(also)).join(", "));
        } else {
            // Such a model gives `toxic` as the best label of a harmless text too.
            self.choose("", &format!("{name} below 50 %"));
        }
    }

    /// The kinds of entities that were found are the choice, and their words are free.
    fn read_entities(&mut self, members: &Members<'_>) {
        let mut kinds = BTreeSet::new();
        let mut words = String::new();
        for entity in members.get("entities").items().map(Members::of) {
            let label = entity.get("label").text();
            if label != "O" {
                let kind = label.strip_prefix("B-").or_else(|| label.strip_prefix("I-"));
                kinds.insert(kind.unwrap_or(&label).to_owned());
                words.extend([entity.get("label").0, entity.get("word").0]);
            }
        }
        let kinds = Vec::from_iter(kinds).join(", ");
        self.choose("", if kinds.is_empty() { "no entity" } else { &kinds });
        self.set_free(FreeKind::Text, words);
    }

    /// The best document is known by its text, because the sender sets its position.
    fn read_ranking(&mut self, members: &Members<'_>, request: Option<&[u8]>) {
        let documents = Vec::from_iter(json_of(request).get("documents").items());
        let best = members.get("ranking").first();
        let position = best.get("index").integer().and_then(|index| usize::try_from(index).ok());
        if let Some(document) = position.and_then(|position| documents.get(position))
            && documents.len() > 1
        {
            self.choose("", &document.text());
            // The gateway splits a long ranking, and each part has a best document of its own.
            let ranked = BTreeSet::from_iter(documents.iter().map(|document| document.0));
            self.common.step = Some(sha256(String::from_iter(ranked).as_bytes()));
        }
        self.set_free(FreeKind::Scores, best.get("score").0);
    }

    fn read_generation(&mut self, members: &Members<'_>, request: Option<&[u8]>) {
        // An agent calls one tool after the other for the same case.
        if !members.get("tool_calls").is_empty() {
            let messages = json_of(request).get("prompt/chat/messages").items();
            let results = messages.filter(|message| message.get("role").is("tool")).count();
            self.common.step = (results > 0).then(|| sha256(results.to_string().as_bytes()));
        }
        for choice in members.get("choices").items().map(Members::of) {
            let position = choice.get("chosen").integer().and_then(|at| usize::try_from(at).ok());
            if let Some(chosen) = position.and_then(|at| choice.get("allowed").items().nth(at)) {
                // A schema's values are JSON inside JSON.
                self.choose(&choice.get("member").text(), &RawJson(&chosen.text()).text());
            }
        }
        // An answer without tokens has only scored its prompt.
        if members.get("tokens").integer() == Some(0) {
            self.set_free(FreeKind::Scores, members.get("logprobs").0);
        } else {
            let written = [members.get("text").0, members.get("tool_calls").0];
            self.set_free(FreeKind::Text, written.concat());
        }
    }

    /// A plain ONNX classifier gives its label as an output of integers or strings.
    fn read_tensors(&mut self, response: &[u8]) {
        let (_, outputs) = LeafHalf::RESPONSE.read(response).unwrap_or_default();
        for output in outputs.iter().filter(|output| !is_float(output)) {
            let ShownTensor { count, values, .. } = ShownTensor::of(output);
            let is_whole = u64::try_from(values.len()) == Ok(count);
            let mut text = values_text(&values);
            text.extend((!is_whole).then(|| sha256(&output.elements).to_string()));
            self.choose(&output.name, &text);
        }
        let has_label = !self.common.choices.is_empty();
        self.set_free(if has_label { FreeKind::Scores } else { FreeKind::Estimate }, response);
    }
}

fn json_of(request: Option<&[u8]>) -> RawJson<'_> {
    RawJson(LeafHalf::REQUEST.split(request.unwrap_or_default()).0)
}

fn applies(label: &RawJson<'_>) -> bool {
    label.get("score").0.parse().is_ok_and(|score: f64| score >= LABEL_APPLIES_FROM)
}

const fn is_float(tensor: &Tensor) -> bool {
    matches!(tensor.dtype, Dtype::F16 | Dtype::Bf16 | Dtype::F32 | Dtype::F64)
}

fn values_text(values: &[Value]) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Vec::from_iter(values.iter().map(text)).join(", ")
}

fn summary(choices: &BTreeMap<String, String>) -> Option<String> {
    let parts = choices.iter().map(|(place, value)| match place.as_str() {
        "" => value.clone(),
        _ => format!("{}: {value}", place.trim_start_matches('/')),
    });
    (!choices.is_empty()).then(|| Vec::from_iter(parts).join("; "))
}

/// The beginning of what is free in an answer, for a reader who has to compare it.
pub(super) fn free_excerpt(exchange: &DisclosedExchange<'_>) -> String {
    let DisclosedExchange { answer, outputs, .. } = exchange;
    let parts = ["text", "tool_calls", "value", "entities", "labels", "ranking", "logprobs"];
    let parts = parts.into_iter().map(|name| answer.get(name)).filter(|part| !part.is_empty());
    let tensors = outputs.iter().map(|output| values_text(&ShownTensor::of(output).values));
    let text = Vec::from_iter(parts.map(RawJson::text).chain(tensors)).join(" ");
    shortened(text.trim(), KEPT_BYTES_MAX)
}

/// A text of bounded length that still differs from that of any other.
fn abridged(text: &str) -> String {
    if text.len() <= KEPT_BYTES_MAX {
        return text.to_owned();
    }
    format!("{} ({})", shortened(text, KEPT_BYTES_MAX), sha256(text.as_bytes()))
}

/// The text, or its first `bytes_max` bytes and an ellipsis.
pub(super) fn shortened(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let beginning = (0..=bytes_max).rev().find_map(|end| text.get(..end));
    format!("{}…", beginning.unwrap_or_default())
}
