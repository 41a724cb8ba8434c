//! Texts as people type them into forms must raise nothing, or readers learn to ignore the marks.

use palisade_proof::report::{Mark, ProofContent};
use palisade_proof::{Expected, ExpectedModel};
use serde_json::json;

use crate::chain::prove;
use crate::jobs::{SampleJob, input};
use crate::vectors::VectorFolder;

/// By language. The file has escapes for all that an editor would hide or normalise.
fn texts() -> Vec<String> {
    let languages: std::collections::BTreeMap<String, Vec<String>> =
        serde_json::from_str(include_str!("typed.json")).unwrap();
    assert!(languages.len() >= 12);
    languages.into_values().flatten().collect()
}

fn raised(text: &str) -> Vec<Mark> {
    let proof = prove(&SampleJob::classification(text));
    let model = Some(ExpectedModel::Root(proof.statement().model_root));
    let content =
        ProofContent::unverified(&proof, &Expected { model, ..Expected::default() }).unwrap();
    assert_eq!(content.warnings, [], "{text:?}");
    content.marks.into_iter().collect()
}

#[test]
fn at_most_two_of_200_typed_texts_raise_anything() {
    let texts = texts();
    assert_eq!(texts.len(), 200);
    let alarms = Vec::from_iter(texts.iter().filter(|text| !raised(text).is_empty()));
    assert!(alarms.len() <= 2, "{alarms:?}");
}

/// All texts as the documents of one request, so that every verifier must mark them alike.
pub(crate) fn add_case(folder: &mut VectorFolder) {
    let job = SampleJob::of(
        json!({"task": "reranking", "query": "complaints", "documents": texts()}),
        json!({"type": "reranking", "ranking": [], "input": input(&[])}),
    );
    folder
        .add_job("typed-texts", &job, "proven invisible lookalike")
        .says("Hello,[↵]\nmy order never arrived.");
}
