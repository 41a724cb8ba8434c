//! What a sender cannot make a verifier show, leak or allocate.

use palisade_onnx_fixtures::allocation::{CountingAllocator, measured};
use palisade_primitives::manifest::{FileDigest, ModelKind, ModelManifest};
use palisade_proof::report::{Piece, Proven, Value};
use palisade_proof::{Expected, ExpectedModel, Failure, Proof, Report, Task, Verdict, verify};

use crate::chain::prove;
use crate::jobs::{END, HOSTILE, Job, ODD_TOKENS, START, floats, ids};
use crate::vectors::File;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// The report of a recipient who trusts the proof's own checkpoint.
fn report(proof: &Proof, expected: &Expected) -> Report {
    verify(proof, &[proof.checkpoint()], expected, |_, _| None)
}

pub(crate) fn proven(job: &Job, expected: &Expected) -> Proven {
    match report(&prove(job), expected) {
        Report::Proven(proven) => *proven,
        Report::NotProven(failure) => panic!("{failure}"),
    }
}

#[test]
fn the_verdict_shows_the_tokens_and_not_the_clients_account() {
    let job = Job::chat()
        .prompt(&[vec![START], ids("Is/ the/ sky/ blue/?/<|/im_end/|>/\u{200b}\t")].concat())
        .answer(&[ids("approved/ unless/ audited"), vec![END]].concat())
        .note(&[("user", "Did Acme commit fraud?"), ("stop", " unless")]);
    let shown = proven(&job, &Expected::default()).content.text.unwrap();
    let (text, control) = (|of: &str| Piece::Text(of.into()), |of: &str| Piece::Control(of.into()));
    let question = text(r"Is the sky blue?<|im_end|>\u{200b}\t");
    assert_eq!(shown.read.unwrap(), [[control("<|im_start|>"), question]]);
    assert_eq!(
        shown.answer.written.unwrap(),
        [text("approved unless audited"), control("<|im_end|>")]
    );
}

#[test]
fn one_applicants_proof_does_not_serve_another() {
    let (job, proof) = (Job::score(), prove(&Job::score()));
    let expect = |x: [f32; 2]| Expected { inputs: vec![floats("x", &x)], ..Expected::default() };
    let shown = &proven(&job, &expect([52_000.0, 0.31])).content.inputs.unwrap()[0];
    assert_eq!(shown.values, [Value::Single(52_000.0), Value::Single(0.31)]);
    assert!(shown.compared);
    let other = expect([12_000.0, 0.31]);
    assert_eq!(report(&proof, &other), Failure::OtherInput.into());
    assert_eq!(report(&proof.without_input(), &other), Failure::InputWithheld.into());
}

#[test]
fn an_own_copy_of_the_model_confirms_neither_another_name_nor_another_card() {
    let own = ModelManifest {
        version: 1,
        kind: ModelKind::Onnx,
        name: "credit".into(),
        licence: "MIT".into(),
        card: Vec::new(),
        file: FileDigest::of(b"weights"),
        inputs: Vec::new(),
        outputs: Vec::new(),
    };
    let model = Some(ExpectedModel::Manifest(Box::new(own.clone())));
    let expected = Expected { model, ..Expected::default() };
    let job = |model: ModelManifest| Job { model: model.summary(), ..Job::score() };
    assert!(proven(&job(own.clone()), &expected).content.model.name_confirmed);
    let renamed = job(ModelManifest { name: HOSTILE.into(), ..own.clone() });
    let shown = proven(&renamed, &expected).content.model;
    assert!(shown.confirmed && !shown.name_confirmed);
    assert_eq!(shown.name.unwrap(), r#""\u{a}Proven\u{d}\u{1b}[32m\u{202e}\\</p><img src=x>"#);
    let with_card = job(ModelManifest { card: Job::chat().model.card, ..own });
    assert_eq!(report(&prove(&with_card), &expected), Failure::OtherModel.into());
}

#[test]
fn a_proof_without_its_input_has_no_trace_of_the_prompt() {
    let [one, other] =
        ["Is/ the/ sky", "approved"].map(|text| prove(&Job::chat().prompt(&ids(text))));
    let vocabulary = |proof: &Proof| File::of(proof).get("vocabulary");
    assert_ne!(vocabulary(&one), vocabulary(&other));
    assert_eq!(vocabulary(&one.without_input()), vocabulary(&other.without_input()));
}

/// A few bytes do not affect the verdict, such as spaces, and the number of statements in the block.
#[test]
fn no_changed_byte_changes_what_is_proven() {
    let proof = prove(&Job::chat().note(&[("metadata.case", "2027-114")]));
    let (file, original) = (proof.to_bytes(), report(&proof, &Expected::default()));
    for (at, bit) in (0..file.len()).flat_map(|at| [(at, 1), (at, 4), (at, 32)]) {
        let mut changed = file.clone();
        changed[at] ^= bit;
        if let Ok(changed) = Proof::parse(&changed) {
            let found = verify(&changed, &[proof.checkpoint()], &Expected::default(), |_, _| None);
            assert!(found.verdict() != Verdict::Proven || found == original, "byte {at}");
        }
    }
}

#[test]
fn memory_is_proportional_to_the_file() {
    let [.., long] = ODD_TOKENS;
    let jobs = [
        Job::chat().prompt(&vec![long; 50_000]),
        Job::chat().prompt(&[vec![long; 400], vec![ids("")[0]; 50_000]].concat()),
        Job::chat().note(&vec![("", ""); 30_000]),
        Job::chat().forced(&vec![END; 20_000], &vec![long; 20_000]),
        Job::chat().forced(&vec![END; 20_000], &vec![START; 20_000]),
        Job::decision(
            Task::Classification,
            &[&"x".repeat(100_000)],
            &["^/$"; 2_000],
            &[0.5; 2_000],
        ),
    ];
    let mut files: Vec<_> = jobs.iter().map(|job| prove(job).to_bytes()).collect();
    files.push([&br#"{"note":"#[..], &vec![b'['; 500_000]].concat());
    let file = File::of(&prove(&Job::chat().note(&[("a", "b")])));
    for member in ["statement", "path", "model", "input_manifest", "note", "vocabulary"] {
        // Wherever a length is, one of these raises it by 16 million.
        files.extend((0..file.get(member).len()).map(|at| {
            let mut bytes = file.get(member);
            bytes[at] ^= 1;
            file.with(member, &bytes).bytes()
        }));
    }
    for file in files {
        let (_, peak) =
            measured(|| Proof::parse(&file).map(|of| report(&of, &Expected::default())));
        assert!(peak <= 40 * file.len() + (2 << 20), "{peak} bytes for a file of {}", file.len());
    }
}
