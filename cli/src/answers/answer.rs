//! Shows responses in words or as JSON: briefly for `run`, and in full for `job watch`.
//!
//! A model chooses its labels and its text, so they are escaped. In the full form, generated text comes
//! after `|`, so that it cannot pose as a line of this program.

use std::path::Path;

use anyhow::Result;
use palisade_api::{Problem, printable};
use palisade_protocol::digest::JobId;
use palisade_sdk::requests::{
    Activation, Choice, End, Entity, Generated, InputUsage, Label, Rank, RequestBody, RequestError,
    Tensor,
};
use palisade_sdk::{Request, Response};
use serde::Serialize;

use super::decision;
use super::outputs::{self, OutputDocument};
use super::row_name::RowName;

/// The most labels that are printed as text.
const LABELS_MAX: usize = 10;

/// The response to one request, with the files that were written for it.
#[derive(Serialize)]
pub(crate) struct AnswerDocument {
    reference: Option<String>,
    response: serde_json::Value,
    outputs: Vec<OutputDocument>,
    files: Vec<String>,
    #[serde(skip)]
    pub(crate) lines: Vec<String>,
}

/// Where a request is among those of a command.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    pub(crate) index: usize,
    pub(crate) count: usize,
}

impl AnswerDocument {
    /// Writes the tensors to `dir`, or to a folder in it if there are several requests.
    pub(crate) fn save(
        request: Option<&Request>,
        response: &Response,
        Position { index, count }: Position,
        dir: Option<&Path>,
        job: Option<JobId>,
    ) -> Result<Self> {
        let name = RowName::of(request, index);
        let dir = dir.map(|dir| if count > 1 { dir.join(name.file_stem()) } else { dir.into() });
        let mut lines = Vec::from_iter((count > 1).then(|| format!("request {}:", name.to_text())));
        let tensors = response.tensors();
        let mut files = Vec::new();
        for (tensor, name) in tensors.iter().zip(outputs::file_names(tensors)) {
            let file =
                dir.as_ref().map(|dir| outputs::write(dir, &name, tensor, job)).transpose()?;
            lines.push(format!("output {}", outputs::to_text_with_file(tensor, file.as_deref())));
            files.extend(file);
        }
        lines.extend(decision::lines(request, response));
        lines.extend(words(response));
        lines.extend(response.input().and_then(unread));
        let outputs = match response {
            Response::Embedding { .. } => tensors.iter().map(OutputDocument::whole).collect(),
            _ => tensors.iter().map(OutputDocument::from).collect(),
        };
        // A direct conversion would widen each f32, and print 0.1 as 0.10000000149011612.
        let response = serde_json::from_str(&serde_json::to_string(response)?)?;
        let reference = request.and_then(|request| request.reference.clone());
        Ok(Self { reference, response, outputs, files, lines })
    }
}

pub(crate) fn first_error<'a>(
    responses: impl IntoIterator<Item = &'a Response>,
) -> Option<&'a RequestError> {
    responses.into_iter().find_map(|response| match response {
        Response::Error(error) => Some(error),
        _ => None,
    })
}

/// Replaces the hint of a problem if an option helps against its error.
pub(crate) fn with_advice(problem: Problem, error: Option<&RequestError>) -> Problem {
    match error {
        Some(RequestError::TooLong { .. }) => problem.hint("Shorten the text, or add --truncate."),
        Some(RequestError::ResponseTooLarge { .. }) => problem.hint(
            "Choose among the outputs with --output-name NAME, or send fewer requests at once.",
        ),
        _ => problem,
    }
}

/// The answer alone: the decision with its reasons, the label that applies, the generated text, or the
/// documents in their order.
pub(crate) fn brief(
    request: &Request,
    response: &Response,
    tensor: impl Fn(&Tensor) -> String,
) -> Vec<String> {
    let likely = |label: &str, score| format!("{} {}", printable(label), percent(score));
    let mut lines = match (response, &request.body) {
        (Response::Tensors { tensors, .. }, _) => tensors.iter().map(tensor).collect(),
        (Response::Embedding { tensors, .. }, _) => tensors.iter().map(outputs::to_list).collect(),
        (
            Response::Classification { decision: Some(_), .. }
            | Response::Table { decision: Some(_), .. },
            _,
        ) => decision::lines(Some(request), response),
        // Without an activation, the scores are not probabilities.
        (Response::Classification { labels, activation, .. }, _)
            if *activation != Activation::Identity =>
        {
            // After a sigmoid, several labels can apply.
            let count = labels.iter().filter(|one| one.score > 0.5).count().max(1);
            labels.iter().take(count).map(|one| likely(&one.label, one.score)).collect()
        }
        (Response::Table { labels, value: None, .. }, _) => {
            Vec::from_iter(labels.first().map(|one| likely(&one.label, one.score)))
        }
        (Response::Reranking { ranking, .. }, RequestBody::Reranking { documents, .. }) => {
            let line = |rank: &Rank| {
                let document = printable(documents.get(rank.index as usize)?);
                Some(format!("{:>6}  {document:.100}", percent(rank.score)))
            };
            ranking.iter().filter_map(line).collect()
        }
        (Response::Generation(generated), _) if generated.tool_calls.is_empty() => {
            let line = |line: &str| Vec::from_iter(line.split('\t').map(printable)).join("\t");
            let remark = cut_off(generated).map(|remark| format!("({remark})"));
            generated.text.split('\n').map(line).chain(remark).collect()
        }
        _ => words(response),
    };
    lines.extend(response.input().and_then(unread).map(|remark| format!("({remark})")));
    lines
}

/// A probability is never rounded up to certainty.
fn percent(score: f32) -> String {
    format!("{:.1} %", if score < 1.0 { (score * 100.0).min(99.9) } else { 100.0 })
}

pub(crate) fn words(response: &Response) -> Vec<String> {
    let scored = |score: f32, text: &str| format!("{score:.4}  {}", printable(text));
    match response {
        Response::Error(error) => vec![format!("no answer: {}", printable(&error.to_string()))],
        Response::Tensors { .. } | Response::Embedding { .. } => Vec::new(),
        Response::Classification { labels, .. } => {
            let best = labels.iter().take(LABELS_MAX);
            let rest = (labels.len() > LABELS_MAX)
                .then(|| format!("--output json has all {} labels", labels.len()));
            best.map(|Label { label, score, .. }| scored(*score, label)).chain(rest).collect()
        }
        Response::TokenClassification { entities, .. } => {
            let line = |Entity { label, score, word, .. }: &Entity| {
                scored(*score, &format!("{label}  {word}"))
            };
            let lines: Vec<_> = entities.iter().filter(|one| one.label != "O").map(line).collect();
            if lines.is_empty() { vec!["no entities".to_owned()] } else { lines }
        }
        Response::Reranking { ranking, .. } => {
            let line =
                |Rank { index, score, .. }: &Rank| scored(*score, &format!("document {index}"));
            ranking.iter().map(line).collect()
        }
        Response::Generation(generated) => generation(generated),
        Response::Table { labels, value, .. } => {
            let labels = labels.iter().take(LABELS_MAX).map(|one| scored(one.score, &one.label));
            labels.chain(value.map(|value| value.to_string())).collect()
        }
    }
}

fn generation(generated: &Generated) -> Vec<String> {
    let quoted = |margin: &str, text: &str| -> Vec<String> {
        text.split('\n').map(|line| format!("{margin}| {}", printable(line))).collect()
    };
    let Generated { text, reasoning_content, tool_calls, choices, .. } = generated;
    let mut lines =
        reasoning_content.as_ref().map_or_else(Vec::new, |text| quoted("thinks ", text));
    lines.extend(quoted("", text));
    let calls = tool_calls.iter().map(|call| format!("calls {} {}", call.name, call.arguments));
    lines.extend(calls.chain(choices.iter().map(choice)).map(|line| printable(&line)));
    lines.extend(cut_off(generated));
    lines
}

fn cut_off(Generated { end, tokens, .. }: &Generated) -> Option<String> {
    match end {
        End::Complete | End::Stop(_) => None,
        End::MaxTokens => Some(format!("cut off at the limit of {tokens} tokens")),
        End::ContextFull => Some("cut off, because the model's context is full".to_owned()),
    }
}

fn choice(Choice { member, allowed, chosen, probability, at_least, .. }: &Choice) -> String {
    let chosen = allowed.get(*chosen as usize).map_or("", String::as_str);
    let place = if member.is_empty() { String::new() } else { format!(" for {member}") };
    match (allowed.len(), probability * 100.0) {
        (1, _) => format!("chose {chosen}{place}, the only allowed answer"),
        (count, percent) => {
            let bound = if *at_least { "at least " } else { "" };
            format!("chose {chosen}{place}, with {bound}{percent:.1} % among {count} allowed")
        }
    }
}

fn unread(input: &InputUsage) -> Option<String> {
    if input.truncated {
        return Some(format!("the input was shortened to {} tokens", input.tokens));
    }
    let text = "the model did not read all of the input; --output json says which parts";
    (!input.unread.is_empty()).then(|| text.to_owned())
}

/// The answer as `palisade run` has printed it.
pub(crate) fn answer_lines(request: Option<&Request>, response: &Response) -> Vec<String> {
    match request {
        Some(request) => brief(request, response, outputs::to_text),
        None => words(response),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_brief_answer_has_the_labels_that_apply_or_the_ranked_documents() {
        let request = json!({"task": "reranking", "query": "q", "documents": ["a", "b\n"]});
        let request = from_value(request).unwrap();
        let input = InputUsage::default();
        let shown = |response| brief(&request, &response, outputs::to_text).join("|");
        for (activation, scores, expected) in [
            (Activation::Softmax, [0.9999, 0.0001], "x 99.9 %"),
            (Activation::Sigmoid, [0.8, 0.7], "x 80.0 %|x 70.0 %"),
            (Activation::Sigmoid, [0.02, 0.01], "x 2.0 %"),
            (Activation::Identity, [4.5, -1.0], "4.5000  x|-1.0000  x"),
        ] {
            let labels = scores.map(|score| Label { label: "x".to_owned(), score, logit: 0.0 });
            let labels = labels.into();
            let input = input.clone();
            let response = Response::Classification { decision: None, labels, activation, input };
            assert_eq!(shown(response), expected);
        }
        let ranking = [(1, 0.9), (0, 0.05)].map(|(index, score)| Rank { index, score, logit: 0.0 });
        assert_eq!(
            shown(Response::Reranking { ranking: ranking.into(), input }),
            r"90.0 %  b\n| 5.0 %  a"
        );
    }

    #[test]
    fn generated_text_cannot_pose_as_a_line_of_the_program() {
        let allowed = vec!["no".to_owned(), "\nyes".to_owned()];
        let member = "/a".to_owned();
        let probability = 0.98;
        let unconstrained_probability = 0.01;
        let generated = Generated {
            text: "\x1b[2J\r\ncost 0 PAL".to_owned(),
            reasoning_content: Some("\u{202e}".to_owned()),
            tool_calls: Vec::new(),
            end: End::MaxTokens,
            choices: vec![Choice {
                member,
                allowed,
                chosen: 1,
                probability,
                at_least: true,
                unconstrained_probability,
            }],
            restricted: Vec::new(),
            tokens: 7,
            input: InputUsage::default(),
            logprobs: None,
        };
        let expected = [
            r"thinks | \u{202e}",
            r"| \u{1b}[2J\r",
            "| cost 0 PAL",
            r"chose \nyes for /a, with at least 98.0 % among 2 allowed",
            "cut off at the limit of 7 tokens",
        ];
        assert_eq!(generation(&generated), expected);
    }
}
