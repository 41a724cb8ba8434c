//! What a sender cannot make a verifier show, leak or allocate.

use palisade_onnx_fixtures::allocation::{CountingAllocator, measured};
use palisade_primitives::digest::{BlockId, Digest};
use palisade_primitives::history::StatementPath;
use palisade_primitives::manifest::{FileDigest, ModelKind, ModelManifest};
use palisade_primitives::statement::ListedName;
use palisade_proof::report::{Mark, ProofContent, Proven};
use palisade_proof::{
    Expected, ExpectedModel, Failure, JobProofs, Proof, ProofPart, Report, Verdict, verify,
};
use serde_json::json;

use crate::chain::{ProvingChain, prove};
use crate::jobs::{HOSTILE, SECRET, SampleJob, floats, input, unread};
use crate::vectors::ProofFile;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// The report of a recipient who trusts the proof's own checkpoint.
fn report(proof: &Proof, expected: &Expected) -> Report {
    verify(proof, &[proof.checkpoint().into()], expected, |_, _| None)
}

fn proven(job: &SampleJob, expected: &Expected) -> Proven {
    match report(&prove(job), expected) {
        Report::Proven(proven) => *proven,
        Report::NotProven(failure) => panic!("{failure}"),
    }
}

#[test]
fn names_count_only_in_a_trusted_history() {
    let forged = prove(&SampleJob {
        change: |of| {
            let name = "audit.example/loan".parse().unwrap();
            of.listing = Some(ListedName { name, time_ms: of.time_ms });
            of.client_name = "bank.example".parse().ok();
        },
        ..SampleJob::score()
    });
    assert!(report(&forged, &Expected::default()).is_conclusive());
    let content = ProofContent::unverified(&forged, &Expected::default()).unwrap();
    assert_eq!((content.model.confirmed, content.model.listing), (false, None));
    assert!(content.summary.starts_with("an unconfirmed model"), "{}", content.summary);
}

#[test]
fn every_value_of_a_request_is_shown() {
    let call = json!({"id": "<1>", "name": "<2>", "arguments": {"<3>": "<4>"}});
    let message = json!({
        "role": "assistant", "content": "<5>", "name": "<6>", "reasoning_content": "<7>",
        "tool_calls": [call], "tool_call_id": "<8>",
    });
    let tool = json!({"name": "<9>", "description": "<10>", "parameters": "<11>", "strict": true});
    let tools = json!({"functions": [tool], "choice": {"function": "<12>"}, "parallel": true});
    let job = SampleJob::chat()
        .ask("/prompt/chat/messages/0", message)
        .ask("/prompt/chat/tools", tools)
        .ask("/prompt/chat/date", "<13>")
        .ask("/prompt/chat/variables", json!({"<14>": null}))
        .ask("/stop", ["<15>"])
        .ask("/format", json!({"regex": "<16>"}))
        .ask("/reference", "<17>");
    let rows = proven(&job, &Expected::default()).content.rows;
    let shown = json!([rows.question, rows.settings]).to_string();
    assert!((1..=17).all(|number| shown.contains(&format!("<{number}>"))), "{shown}");
    assert!(!shown.contains("Other member"), "a new member of requests needs a label: {shown}");
}

#[test]
fn one_applicants_proof_does_not_serve_another() {
    let job = SampleJob::score();
    let proof = prove(&SampleJob::score());
    let expect = |x: [f32; 2]| Expected { inputs: vec![floats("x", &x)], ..Expected::default() };
    let shown = &proven(&job, &expect([52_000.0, 0.31])).content.rows.question[0];
    assert_eq!(shown.tensor.as_ref().unwrap().values, [52_000.0, 0.31]);
    assert!(shown.compared);
    let other = expect([12_000.0, 0.31]);
    assert_eq!(report(&proof, &other), Failure::OtherInput.into());
    assert_eq!(report(&proof.without_request(), &other), Failure::NotComparable.into());
}

#[test]
fn an_own_copy_of_the_model_confirms_neither_another_name_nor_another_card() {
    let own = ModelManifest {
        version: 1,
        kind: ModelKind::Onnx,
        name: "credit".into(),
        licence: "MIT".into(),
        origin: None,
        card: Vec::new(),
        file: FileDigest::of(b"weights"),
        inputs: Vec::new(),
        outputs: Vec::new(),
    };
    let model = Some(ExpectedModel::Manifest(Box::new(own.clone())));
    let expected = Expected { model, ..Expected::default() };
    let job = |model: ModelManifest| SampleJob { model: model.summary(), ..SampleJob::score() };
    assert!(proven(&job(own.clone()), &expected).content.model.name_confirmed);
    let renamed = job(ModelManifest { name: HOSTILE.into(), ..own.clone() });
    let shown = proven(&renamed, &expected).content.model;
    assert!(shown.confirmed && !shown.name_confirmed);
    assert_eq!(shown.name.unwrap(), r#""\u{a}Proven\u{d}\u{1b}[32m\u{202e}\\</p><img src=x>"#);
    let with_card = job(ModelManifest { card: b"{}".into(), ..own });
    assert_eq!(report(&prove(&with_card), &expected), Failure::OtherModel.into());
}

#[test]
fn a_proof_has_no_secret_and_only_the_salts_of_what_it_discloses() {
    let job = SampleJob { index: 1, count: 3, ..SampleJob::chat() };
    let found = |proof: Proof| {
        let parts =
            ["statement", "path", "model", "leaf"].map(|name| ProofFile::of(&proof).get(name));
        let bytes = [parts.concat(), proof.to_bytes()].concat();
        let has = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
        assert!(!has(&SECRET.0) && !has(b"customer"));
        let salts = [0, 1, 2].map(|index| {
            [SECRET.request_salt(&job.id(), index), SECRET.response_salt(&job.id(), index)]
        });
        let [before, own, after] = salts.map(|pair| pair.map(|salt| has(&salt.0)));
        assert_eq!([before, after], [[false; 2]; 2]);
        assert_eq!(own, [has(b"the sky"), has(b"complete")]);
        own
    };
    assert_eq!(found(prove(&job)), [true, true]);
    assert_eq!(found(prove(&job).without_request()), [false, true]);
    assert_eq!(found(prove(&job).without_response()), [true, false]);
    assert_eq!(found(prove(&job).without_request().without_response()), [false, false]);
}

#[test]
fn a_proof_with_neither_half_keeps_its_place_and_can_be_completed() {
    let proof = prove(&SampleJob { index: 1, count: 3, ..SampleJob::chat() });
    let erased = proof.clone().without_request().without_response();
    assert_eq!(proof.clone().without_response().without_request(), erased);
    assert_eq!(erased.clone().without_request().without_response(), erased);
    assert_eq!(Proof::parse(&erased.to_bytes()).unwrap(), erased);

    let trusted = [erased.checkpoint().into()];
    let report = verify(&erased, &trusted, &Expected::default(), |_, _| None);
    let Report::Proven(proven) = report else { panic!("{}", report.headline()) };
    assert!(!proven.is_conclusive());
    assert_eq!(proven.request.map(|request| (request.index, request.count)), Some((1, 3)));

    for other in [proof.clone().without_request(), proof.clone().without_response(), proof] {
        assert_eq!(erased.clone().merged(other.clone()), Some(other.clone()));
        assert_eq!(other.clone().merged(erased.clone()), Some(other));
    }
    assert_eq!(erased.merged(prove(&SampleJob { index: 2, count: 3, ..SampleJob::chat() })), None);
}

#[test]
fn proofs_are_made_only_from_the_files_of_their_job() {
    let job = SampleJob { count: 5, ..SampleJob::chat() };
    let other = SampleJob { count: 5, ..SampleJob::score() };
    let (input, output) = job.files();
    let (other_input, other_output) = other.files();
    assert_eq!(
        JobProofs::new(prove(&job), &other_output).err(),
        Some(Failure::Altered(ProofPart::Output))
    );
    let halves = JobProofs::new(prove(&job), &output).unwrap();
    assert_eq!(
        halves.clone().with_requests(&other_input).err(),
        Some(Failure::Altered(ProofPart::Input))
    );
    let whole = halves.clone().with_requests(&input).unwrap();
    for index in 0..5 {
        let half = halves.proof(index).unwrap();
        let proof = whole.proof(index).unwrap();
        assert_eq!(Proof::parse(&proof.to_bytes()).unwrap().without_request(), half);
        assert_eq!(half.clone().merged(prove(&job)).is_some(), index == 0);
        assert_eq!(half.merged(proof.clone().without_response()), Some(proof));
    }
    assert_eq!(whole.proof(5), None);

    // Validators have attested responses to other requests than the client's.
    let mut statement = job.statement();
    statement.run = other.statement().run;
    let lie = Proof::new(statement.clone(), ProvingChain::with(&statement).statement_path).unwrap();
    let proofs = JobProofs::new(lie, &other_output).unwrap();
    assert_eq!(proofs.with_requests(&input).err(), Some(Failure::Altered(ProofPart::Output)));
}

/// One of 1,024 requests, with four attesters, among 64 jobs in one of 16 million blocks.
#[test]
fn a_proof_has_at_most_4_kb_beyond_its_text() {
    let hashes = |count| vec![Digest::ZERO; count];
    let path = StatementPath {
        position: 0,
        count: 64,
        in_block: hashes(6),
        block: BlockId::ZERO,
        index: 0,
        size: 1 << 24,
        in_history: hashes(24),
    };
    let text = "Ça va? ".repeat(500);
    let schema =
        SampleJob::schema(&["refuse", "approve"]).ask("/prompt/chat/messages/0/content", &text);
    for job in [SampleJob::classification(&text), schema] {
        let job =
            SampleJob { count: 1_024, change: |of| of.attesters.extend_from_within(..), ..job };
        let beyond = job.proof(path.clone()).to_bytes().len() - text.len();
        assert!(beyond <= 4_096, "{beyond} bytes");
    }
}

#[test]
fn what_is_too_long_to_show_says_so() {
    let question = |job| proven(&job, &Expected::default()).content.rows.question.remove(0);
    assert_eq!(
        question(SampleJob::refused(&vec![b'x'; 3 << 20])).label,
        "Request, as sent (the first 65536 of 3145728 bytes)"
    );
    let last = question(SampleJob::classification(&"a\0".repeat(65_538))).text.pop().unwrap();
    assert_eq!((last.text.as_str(), last.marks), (r"\u{0}a\u{0}", vec![Mark::Excess]));
}

/// A few bytes do not affect the verdict, such as spaces, and the number of statements in the block.
#[test]
fn no_changed_byte_changes_what_is_proven() {
    let proof = prove(&SampleJob { count: 3, ..SampleJob::chat() });
    let file = proof.to_bytes();
    let original = report(&proof, &Expected::default());
    for (at, bit) in (0..file.len()).flat_map(|at| [(at, 1), (at, 4), (at, 32)]) {
        let mut changed = file.clone();
        changed[at] ^= bit;
        if let Ok(changed) = Proof::parse(&changed) {
            let found =
                verify(&changed, &[proof.checkpoint().into()], &Expected::default(), |_, _| None);
            assert!(found.verdict() != Verdict::Proven || found == original, "byte {at}");
        }
    }
}

#[test]
fn memory_is_proportional_to_the_file() {
    let asking = |request: String| SampleJob { request: request.into(), ..SampleJob::chat() };
    let spans = vec![unread("/text", Some([0, 500_000]), "unknown"); 10_000];
    let jobs = [
        SampleJob::classification(&"aж".repeat(300_000)).answer("/input", input(&spans)),
        SampleJob::refused(&b"a\xff".repeat(200_000)),
        asking(format!(r#"{{"documents":[{}0]}}"#, "0,".repeat(200_000))),
        asking(format!(r#"{{"{}":[{}0]}}"#, "x".repeat(100_000), "0,".repeat(4_000))),
        asking(format!(r#"{{"prompt":{}{}}}"#, "[".repeat(500_000), "]".repeat(500_000))),
    ];
    let mut files: Vec<_> = jobs.iter().map(|job| prove(job).to_bytes()).collect();
    files.push([&br#"{"leaf":"#[..], &vec![b'['; 500_000]].concat());
    let file = ProofFile::of(&prove(&SampleJob::chat()));
    for member in ["statement", "path", "model", "leaf"] {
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
