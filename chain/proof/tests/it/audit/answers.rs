//! Models without a policy: what is compared of their answers, and what the sender's settings do to them.

use palisade_primitives::tensor::Dtype;
use palisade_proof::audit::AuditVerdict::{Clean, Failed};
use palisade_proof::report::Warning;
use palisade_requests::{InputUsage, Response};
use serde_json::{Value, json};

use super::month::AuditedMonth;
use crate::jobs::{SampleJob, choice, floats, input, tensor, unread};

const MODEL: &str = "judge";

fn scores(labels: &[(&str, f32)]) -> Value {
    labels
        .iter()
        .map(|(label, score)| json!({"label": label, "score": score, "logit": 0}))
        .collect()
}

pub(super) fn classified(activation: &str, labels: &[(&str, f32)]) -> SampleJob {
    SampleJob::classification("a post")
        .answer("/activation", activation)
        .answer("/labels", scores(labels))
}

pub(super) fn row(labels: &[(&str, f32)], value: Option<f32>) -> SampleJob {
    SampleJob::of(
        json!({"task": "table", "row": {"income": 1}}),
        json!({"type": "table", "labels": scores(labels), "value": value}),
    )
}

fn tagged(entities: &[(&str, &str)]) -> SampleJob {
    let entities = Vec::from_iter(entities.iter().map(|(label, word)| {
        json!({"label": label, "score": 1, "word": word, "span": [0, 1], "token": 1})
    }));
    SampleJob::of(
        json!({"task": "token-classification", "text": "a letter"}),
        json!({"type": "token-classification", "entities": entities, "input": input(&[])}),
    )
}

/// The first document is the best.
fn ranked(documents: [&str; 2]) -> SampleJob {
    let ranking = [0, 1].map(|index| json!({"index": index, "score": 0.5, "logit": 0}));
    SampleJob::of(
        json!({"task": "reranking", "query": "who fits?", "documents": documents}),
        json!({"type": "reranking", "ranking": ranking, "input": input(&[])}),
    )
}

/// The first answer is chosen.
fn chosen(allowed: &[&str]) -> SampleJob {
    SampleJob::chat()
        .ask("/format", json!({"choices": allowed}))
        .answer("/text", allowed[0])
        .answer("/choices", [choice("", allowed)])
}

pub(super) fn written(text: &str) -> SampleJob {
    SampleJob::chat().answer("/text", text)
}

fn labelled(label: i64) -> SampleJob {
    let output = tensor("label", Dtype::I64, &[1], &label.to_le_bytes());
    SampleJob::tensors(vec![floats("x", &[0.5])], output)
}

fn computed(value: f32) -> SampleJob {
    SampleJob::tensors(vec![floats("x", &[0.5])], floats("y", &[value]))
}

/// A chat that calls the first tool, after so many results of earlier calls.
fn called(tools: [&str; 2], results: usize) -> SampleJob {
    let mut messages = vec![json!({"role": "user", "content": "A loan?"})];
    messages.extend(vec![json!({"role": "tool", "content": "done"}); results]);
    SampleJob::chat()
        .ask("/prompt/chat/messages", messages)
        .answer("/text", "")
        .answer("/tool_calls", [json!({"name": tools[0], "arguments": "{}"})])
        .answer("/choices", [choice("/tool_calls/0/name", &tools)])
}

fn asked_about_one_case(requests: [SampleJob; 2]) -> AuditedMonth {
    let mut month = AuditedMonth::new();
    for request in requests {
        month.ask(MODEL, &[request.ask("/reference", "x")]);
    }
    month
}

#[test]
fn differing_labels_or_choices_are_a_finding_for_each_kind_of_model() {
    let opposite = [[("ham", 0.9), ("spam", 0.1)], [("spam", 0.9), ("ham", 0.1)]];
    let toxic = |score, insult| classified("sigmoid", &[("toxic", score), ("insult", insult)]);
    for (requests, expected) in [
        (opposite.map(|labels| classified("softmax", &labels)), "ham spam"),
        (opposite.map(|labels| row(&labels, None)), "ham spam"),
        ([toxic(0.9, 0.0), toxic(0.1, 0.0)], "toxic toxic below 50 %"),
        ([toxic(0.9, 0.8), toxic(0.9, 0.1)], "toxic, insult toxic"),
        ([tagged(&[("B-PER", "ann")]), tagged(&[("O", "ann")])], "PER no entity"),
        ([ranked(["ann", "bob"]), ranked(["bob", "ann"])], "ann bob"),
        ([chosen(&["no", "yes"]), chosen(&["yes", "later"])], "no yes"),
        (
            [SampleJob::schema(&["no", "yes"]), SampleJob::schema(&["yes", "no"])],
            "decision: no decision: yes",
        ),
        (
            [called(["no", "yes"], 1), called(["yes", "no"], 1)],
            "tool_calls/0/name: no tool_calls/0/name: yes",
        ),
        ([labelled(4), labelled(7)], "label: 4 label: 7"),
        ([row(&[], Some(0.25)), row(&[], Some(0.75))], "0.25 0.75"),
        ([computed(0.25), computed(0.75)], "0.25 0.75"),
    ] {
        let first = requests[0].clone();
        asked_about_one_case(requests).assert(Failed, &[&format!("case x: {expected}")]);
        let honest = asked_about_one_case([first.clone(), first]);
        honest.assert(Clean, &[]);
        assert_eq!(honest.findings().totals.repeated_cases, 1);
    }
}

#[test]
fn other_scores_for_the_same_label_are_no_finding() {
    let requests = [0.9, 0.6].map(|score| classified("softmax", &[("ham", score), ("spam", 0.1)]));
    asked_about_one_case(requests).assert(Clean, &[]);
}

#[test]
fn long_choices_are_compared_in_full() {
    let requests = ["a", "b"].map(|end| chosen(&[&("€".repeat(100) + end), "no"]));
    assert_eq!(asked_about_one_case(requests).findings().differing_cases.count, 1);
}

#[test]
fn free_texts_and_numbers_that_differ_are_listed_and_are_no_finding() {
    let explained = |text: &str| SampleJob::schema(&["no", "yes"]).answer("/text", text);
    for (requests, expected) in [
        ([written("No."), written("Yes.")], "texts x: No. Yes."),
        ([chosen(&["no", "yes"]), written("Yes.")], "texts x: no Yes."),
        ([explained("too young"), explained("too poor")], "texts x: too young too poor"),
        ([labelled(4), computed(0.75)], "numbers x: 4 0.75"),
    ] {
        asked_about_one_case(requests).assert(Clean, &[expected]);
    }
}

#[test]
fn the_steps_of_one_task_need_not_agree() {
    for requests in [
        [ranked(["ann", "bob"]), ranked(["cem", "dan"]).answer("/ranking/0/score", 0.75)],
        [called(["look_up", "grant"], 0), called(["grant", "look_up"], 1)],
    ] {
        let findings = asked_about_one_case(requests).findings();
        let listed = [findings.cases_with_several_numbers, findings.cases_with_several_texts];
        assert_eq!((findings.verdict, listed[0].count + listed[1].count), (Clean, 1));
    }
}

#[test]
fn embeddings_are_compared_with_nothing() {
    let embedded = |value| {
        let tensors = vec![floats("embedding", &[value])];
        let response = Response::Embedding { tensors, input: InputUsage::default() }.to_bytes();
        SampleJob { response, ..SampleJob::classification("a page").ask("/reference", "x") }
    };
    let mut month = AuditedMonth::new();
    month.ask("small", &[embedded(0.25), embedded(0.5)]);
    month.ask("large", &[embedded(0.75)]);
    month.ask(MODEL, &[computed(0.25).ask("/reference", "x")]);
    month.assert(Clean, &[]);
    assert_eq!(month.findings().totals.repeated_cases, 0);
}

#[test]
fn labels_without_a_case_are_counted() {
    let mut month = AuditedMonth::new();
    month.ask(MODEL, &[labelled(4), computed(0.5), written("Hello.")]);
    month.assert(Clean, &[]);
    assert_eq!(month.findings().totals.choices_without_case, 2);
}

/// A request that has this warning, and no other.
fn shaped(warning: Warning) -> SampleJob {
    let chat = SampleJob::chat();
    match warning {
        Warning::Sampled => {
            chat.ask("/sampling", json!({"temperature": 1, "top_k": 0, "top_p": 1, "seed": 7}))
        }
        Warning::TokenIds => chat.ask("/prompt", json!({"tokens": [1, 2]})),
        Warning::ShortenedInput => SampleJob::classification("hello you idiot")
            .ask("/truncate", json!({"tokens": 3, "side": "right"}))
            .answer("/input", input(&[unread("/text", Some([6, 15]), "truncated")])),
        Warning::ShortenedAnswer => chat.answer("/end", "max_tokens"),
        Warning::DictatedAnswer => chosen(&["declined"]),
        Warning::PatternedAnswer => chat.ask("/format", json!({"regex": "declined {0,20}"})),
        other => panic!("{other:?} is not about settings"),
    }
}

#[test]
fn a_warning_is_a_finding_unless_it_is_accepted_for_its_model() {
    for warning in Warning::OF_SETTINGS {
        let mut month = AuditedMonth::new();
        month.ask(MODEL, &[written("Hello."), shaped(warning), chosen(&["no", "yes"])]);
        let others = Warning::OF_SETTINGS.into_iter().filter(|other| *other != warning);
        month.approve(MODEL).accepted_warnings.extend(others);
        month.approve("another").accepted_warnings.insert(warning);
        month.assert(Failed, &[&format!("{} [1..2]", warning.code())]);
        assert_eq!(month.findings().totals.shaped, 1);

        month.approve(MODEL).accepted_warnings.insert(warning);
        month.assert(Clean, &[]);
        let findings = month.findings();
        assert_eq!((findings.totals.shaped, findings.totals.accepted), (0, 1));
        let total = &findings.warnings[0];
        assert_eq!((total.warning, total.accepted, total.answers), (warning, true, 1));
    }
}

#[test]
fn a_setting_that_changed_nothing_is_no_finding() {
    let allowed_cut = SampleJob::classification("short")
        .ask("/truncate", json!({"tokens": 512, "side": "right"}));
    let mut month = AuditedMonth::new();
    month.ask(MODEL, &[allowed_cut, written("Yes").ask("/stop", ["never"])]);
    month.assert(Clean, &[]);
}

#[test]
fn an_accepted_warning_excuses_no_differing_choice() {
    let mut month = asked_about_one_case([chosen(&["declined"]), chosen(&["approved"])]);
    month.approve(MODEL).accepted_warnings.insert(Warning::DictatedAnswer);
    month.assert(Failed, &["case x: declined approved"]);
}
