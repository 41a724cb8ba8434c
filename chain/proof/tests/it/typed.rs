//! Texts as people type them into forms must raise nothing, or readers learn to ignore the marks.

use palisade_proof::report::{Mark, ProofContent};
use palisade_proof::{Expected, ExpectedModel};
use serde_json::json;

use crate::chain::prove;
use crate::jobs::{SampleJob, input, unread};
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

/// Formatting that comes along with pasted text raises nothing, unless it changes what a reader or the
/// model makes of the text. `removed` is what a tokenizer like BERT's drops.
pub(crate) fn add_pasted_cases(folder: &mut VectorFolder) {
    let none: &[u32] = &[];
    for (name, text, removed, verdict) in [
        ("phone", "Call \u{202a}+49 30 1234\u{202c}, please", none, "proven"),
        ("phone-removed", "Call \u{202d}030\u{202c} now", &[5, 9], "proven"),
        ("phone-isolated", "Call \u{200e}\u{2066}+1 555\u{2069}\u{200e}", none, "proven"),
        ("phone-reversed", "Call \u{202e}030\u{202c} now", &[5, 9], "proven invisible removed"),
        ("order-beside-hebrew", "\u{5d0} 900 \u{200e} 52000", none, "proven invisible"),
        ("mark-in-number", "Debt 52\u{200e}000", none, "proven invisible"),
        ("run-of-marks", "Hi \u{200e}\u{202a}\u{202c} you", none, "proven invisible"),
        ("byte-order-mark", "\u{feff}Hello", none, "proven"),
        ("soft-hyphen-removed", "Kredit\u{ad}antrag", &[6], "proven"),
        ("soft-hyphen-read", "I will ki\u{ad}ll you", none, "proven invisible"),
        ("joiners-removed", "می\u{200c}خواهم \u{2764}\u{fe0e} cafe\u{301}", &[2, 10, 16], "proven"),
    ] {
        let spans = removed.iter().map(|at| unread("/text", Some([*at, at + 1]), "removed"));
        let job = SampleJob::classification(text).answer("/input", input(&Vec::from_iter(spans)));
        folder.add_job(&format!("pasted-{name}"), &job, verdict);
    }
    let case = SampleJob::classification("Hello").ask("/reference", "\u{202a}2027-114\u{202c}");
    folder.add_job("pasted-reference", &case, "proven formatting");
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
