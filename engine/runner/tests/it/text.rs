//! The tasks that read a text once, with honest and hostile models. A token of these models is a byte.

use palisade_model_files::npy::Array;
use palisade_protocol::manifest::FileDigest;
use palisade_protocol::units::Fuel;
use palisade_requests::{
    Aggregation, Card, Dtype, Request, RequestBody, RequestError, Response, Side, Task, Truncate,
    Unread, UnreadReason,
};
use palisade_runner::RefusalReason;
use palisade_runner::conformance::text_model;
use palisade_text::TextFiles;

use crate::onnx::{Dim, EncodedGraph, FLOAT, INT64, floats, value_info};
use crate::requests::assert_each_runs_alone;
use crate::support::{
    TestJob, as_floats, error, fuel, invalid, manifest_of, outputs, refusal, request, response,
};

fn job_of(request: impl Into<Request>) -> TestJob {
    let request: Request = request.into();
    TestJob::new(text_model(request.body.task()).unwrap(), &[request])
}

fn classification(text: &str, truncate: Option<Truncate>) -> Request {
    RequestBody::Classification { text: text.into(), pair: None, truncate }.into()
}

pub(crate) fn classify(text: &str) -> TestJob {
    job_of(classification(text, None))
}

fn card_of(job: &TestJob) -> Card {
    Card::from_bytes(&job.model.card).unwrap()
}

fn with_card(mut job: TestJob, change: impl FnOnce(&mut Card)) -> TestJob {
    let mut card = card_of(&job);
    change(&mut card);
    job.model.card = card.to_bytes();
    job
}

/// The same request and card, for a graph that returns these numbers as logits and scores.
fn with_constant(job: TestJob, dims: &[i64], numbers: &[f32]) -> TestJob {
    let graph = EncodedGraph {
        inputs: vec![value_info("input_ids", INT64, &[Dim::Is(1), Dim::Named("length")])],
        weights: ["logits", "scores"].map(|name| floats(name, dims, numbers)).into(),
        outputs: ["logits", "scores"].map(|name| value_info(name, FLOAT, &[])).into(),
        ..EncodedGraph::default()
    };
    let file = [TextFiles::of_bytes(&[], &[], None).to_head(), graph.file()].concat();
    let mut model = manifest_of(&file);
    model.card.clone_from(&job.model.card);
    TestJob { model, file, ..job }
}

/// An output of the graph for the tokens of a text. The response says that the tokenizer was bypassed.
fn from_ids(task: Task, text: &str, output: &str) -> Vec<f32> {
    let (model, file) = text_model(task).unwrap();
    let elements = text.bytes().flat_map(|byte| i64::from(byte).to_le_bytes()).collect();
    let ids = Array { dtype: Dtype::I64, dims: vec![1, text.len() as u64], elements };
    let request = request(&model, &[ids], &[output]);
    let report = TestJob::new((model, file), &[request]).run();
    assert!(
        matches!(response(&report), Response::Tensors { model_task, .. } if model_task == task)
    );
    as_floats(&outputs(&report)[0])
}

#[test]
fn a_text_has_the_answer_of_its_own_tokens() {
    let text = "I assume you are <s>right.";
    let Response::Classification { labels, input, .. } = response(&classify(text).run()) else {
        panic!()
    };
    let mut expected = Vec::from_iter(["a", "b", "c"].into_iter().zip(from_ids(
        Task::Classification,
        text,
        "scores",
    )));
    expected.sort_by(|one, other| other.1.total_cmp(&one.1));
    assert_eq!(Vec::from_iter(labels.iter().map(|one| (&*one.label, one.score))), expected);
    assert_eq!((input.tokens, input.truncated, input.unread), (26, false, Vec::new()));

    let embedded = job_of(RequestBody::Embedding { text: text.into(), truncate: None }).run();
    assert_eq!(as_floats(&outputs(&embedded)[0]), from_ids(Task::Embedding, text, "embedding"));
}

#[test]
fn a_text_is_shortened_only_on_request_and_the_response_says_so() {
    let text = format!("{}insult", "x".repeat(32));
    assert!(matches!(
        error(&classify(&text).run()),
        Some(RequestError::TooLong { tokens_max: 32, .. })
    ));
    let report =
        job_of(classification(&text, Some(Truncate { tokens: 32, side: Side::Right }))).run();
    let input = response(&report).input().unwrap().clone();
    let unread =
        Unread { member: "/text".into(), span: Some([32, 38]), reason: UnreadReason::Truncated };
    assert_eq!((input.truncated, input.unread), (true, vec![unread]));
}

#[test]
fn texts_of_one_job_do_not_affect_each_other() {
    let mut requests =
        ["same", "", "same", "a longer text", "same"].map(|text| classification(text, None));
    requests[2].body = RequestBody::Embedding { text: "same".into(), truncate: None };
    requests[4].reference = Some("not read by the model".into());
    let job = TestJob::new(text_model(Task::Classification).unwrap(), &requests);
    let wrong_task = Some(RequestError::WrongTask { model_task: Task::Classification });
    assert_eq!(assert_each_runs_alone(&job), [None, invalid("/text"), wrong_task, None, None]);
    let responses = job.run().responses().unwrap();
    assert_eq!(responses[0], responses[4]);
}

#[test]
fn a_limit_for_too_few_tokens_is_answered_before_the_graph_runs() {
    let request = classification("eleven byte", None);
    let mut job = job_of(request.clone());
    let needed = request.fuel(&card_of(&job), &[11]).0;
    job.requests[0].0.fuel = Fuel(needed);
    let answered = job.run();
    assert_eq!(error(&answered), None);
    job.requests[0].0.fuel.0 -= 1;
    let refused = job.run();
    assert_eq!(error(&refused), Some(RequestError::FuelExhausted { needed: Some(needed) }));
    assert!(fuel(&refused) < fuel(&answered));
}

#[test]
fn documents_are_ranked_each_by_itself() {
    let query = "a long query".into();
    let documents = ["b", "c", "b"].map(String::from);
    let truncate = Some(Truncate { tokens: 7, side: Side::Right });
    let job = job_of(RequestBody::Reranking {
        query,
        documents: documents.to_vec(),
        truncate,
        document_tokens: None,
    });
    let Response::Reranking { ranking, input } = response(&job.run()) else { panic!() };
    assert!(ranking.is_sorted_by_key(|rank| (-rank.logit, rank.index)) && ranking.len() == 3);
    for rank in ranking {
        let pair = format!("a long{}", documents[rank.index as usize]);
        assert_eq!(from_ids(Task::Reranking, &pair, "logits"), [rank.logit]);
        assert!((rank.score - 1.0 / (1.0 + (-rank.logit).exp())).abs() < 1e-6);
    }
    assert_eq!((input.tokens, input.unread.len(), &*input.unread[0].member), (21, 1, "/query"));
}

#[test]
fn tokens_are_grouped_into_entities() {
    // The labels are O, B-X and I-X.
    let scores = [[0.0, 0.5, 0.25], [0.0, 0.0, 1.0], [0.0, 0.25, 0.0], [0.75, 0.75, 0.0]];
    for (aggregation, expected) in [
        (Aggregation::None, "a B-X 0.5 [0, 1]; b I-X 1 [1, 2]; c B-X 0.25 [2, 3]; d O 0.75 [3, 4]"),
        (Aggregation::Simple, "ab X 0.75 [0, 2]; c X 0.25 [2, 3]; d O 0.75 [3, 4]"),
        (Aggregation::First, "abcd X 0.5 [0, 4]"),
        (Aggregation::Average, "abcd X 0.375 [0, 4]"),
        (Aggregation::Max, "abcd X 1 [0, 4]"),
    ] {
        let job = job_of(RequestBody::TokenClassification {
            text: "abcd".into(),
            aggregation,
            truncate: None,
        });
        let report = with_constant(job, &[1, 4, 3], scores.as_flattened()).run();
        let Response::TokenClassification { entities, .. } = response(&report) else {
            panic!("{}", report.remark)
        };
        let found = entities
            .iter()
            .map(|one| format!("{} {} {} {:?}", one.word, one.label, one.score, one.span));
        assert_eq!(found.collect::<Vec<_>>().join("; "), expected);
    }
}

#[test]
fn outputs_that_do_not_fit_the_card_are_an_error() {
    let embed = || job_of(RequestBody::Embedding { text: "a".into(), truncate: None });
    let without_labels =
        with_card(classify("a"), |card| card.head.as_mut().unwrap().labels.clear());
    for job in [
        with_constant(classify("a"), &[1, 3], &[0.0, f32::NAN, 1.0]),
        with_constant(classify("a"), &[1, 3], &[0.0, f32::INFINITY, 1.0]),
        with_constant(classify("a"), &[3], &[0.0; 3]),
        with_constant(classify("a"), &[1, 4], &[0.0; 4]),
        with_constant(without_labels, &[1, 0], &[]),
        with_constant(embed(), &[1, 4], &[0.0; 4]),
        with_card(classify("a"), |card| card.head = None),
        with_card(embed(), |card| card.dimensions = Some(5)),
    ] {
        assert_eq!(error(&job.run()), Some(RequestError::BadOutput));
    }
}

#[test]
fn a_long_label_is_paid_for_at_every_token() {
    let text = "x".repeat(32);
    let aggregation = Aggregation::None;
    let job = job_of(RequestBody::TokenClassification { text, aggregation, truncate: None });
    let mut job =
        with_card(job, |card| card.head.as_mut().unwrap().labels.fill("x".repeat(40_000)));
    job.requests[0].0.response_bytes = 1_000;
    let report = job.run();
    assert!(matches!(error(&report), Some(RequestError::ResponseTooLarge { .. })));
    assert!(fuel(&report) - fuel(&job.run_on(b"")) > 32 * 40_000);
    job.requests[0].0.memory_bytes = 4 << 20;
    assert_eq!(error(&job.run()), Some(RequestError::MemoryExceeded));
}

#[test]
fn a_model_with_an_invalid_card_or_tokenizer_is_refused() {
    let with_head = |head: &[u8]| {
        let mut job = classify("a");
        job.file.splice(..palisade_text::head_bytes(&job.file).unwrap(), head.iter().copied());
        job.model.file = FileDigest::of(&job.file);
        job
    };
    let files = TextFiles::of_bytes(&[], &[], None);
    let mut malformed = classify("a");
    malformed.model.card.pop();
    let long = |card: &mut Card| card.fuel.terms = vec![card.fuel.terms[0].clone(); 33];
    for job in [malformed, with_card(classify("a"), long), with_head(b"")] {
        assert_eq!(refusal(&job.run()), Ok(RefusalReason::BadModel));
    }
    // The second head claims to be longer than the whole file.
    let blank = TextFiles { tokenizer: vec![b' '; 1 << 20], ..files }.to_head();
    for head in [&blank, &blank[..100]] {
        assert_eq!(refusal(&with_head(head).run()), Ok(RefusalReason::UnsupportedText));
    }
}
