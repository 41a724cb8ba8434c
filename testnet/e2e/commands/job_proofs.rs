//! Goal: the proof that a real job saves is all that a recipient needs besides a checkpoint. Method:
//! a node runs the digits model. The recipient has only the files, in another folder.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Output;

use palisade_fixtures::cli::text;
use palisade_fixtures::command::{
    assert_contains, assert_fails, palisade, problem, run_line, stdout,
};
use palisade_fixtures::node::SingleNode;
use palisade_fixtures::paths::example;
use palisade_protocol::digest::Digest;
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{encode_input, encode_output, root_of_output};
use palisade_protocol::manifest::InputManifest;
use palisade_sdk::proof::{JobProofs, Proof};
use palisade_sdk::{read_array, read_proof};
use serde_json::Value;

use crate::verify::names_in;

const RUN: &str = "run digits.onnx --input four.npy";

fn copy_examples(dir: &Path) {
    for (name, source) in [
        ("digits.onnx", "digits/digits.onnx"),
        ("echo.onnx", "demo/echo.onnx"),
        ("four.npy", "digits/samples/digit-00.npy"),
        ("other.npy", "digits/samples/digit-01.npy"),
    ] {
        fs::copy(example(source), dir.join(name)).unwrap();
    }
}

#[track_caller]
fn document(output: &Output, exit: i32) -> Value {
    assert_eq!(output.status.code(), Some(exit), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[track_caller]
fn client(node: &SingleNode, line: &str) -> Value {
    document(&node.client(&line.split(' ').collect::<Vec<_>>()), 0)
}

#[track_caller]
fn verify(dir: &Path, arguments: &str, exit: i32) -> Value {
    document(&run_line(dir, &format!("--output json verify {arguments}")), exit)
}

/// A node whose folder has the `proof.json` of a job.
fn node_with_proof() -> (SingleNode, Proof) {
    let node = SingleNode::start();
    copy_examples(node.dir.path());
    assert_eq!(
        client(&node, &format!("{RUN} --proof proof.json"))["results"][0]["proof"],
        "proof.json"
    );
    let proof = read_proof(&node.dir.path().join("proof.json")).unwrap();
    (node, proof)
}

/// A recipient's folder with `proof.json`, whose node has stopped.
fn recipient() -> (tempfile::TempDir, Proof) {
    let dir = tempfile::tempdir().unwrap();
    let (node, proof) = node_with_proof();
    copy_examples(dir.path());
    fs::copy(node.dir.path().join("proof.json"), dir.path().join("proof.json")).unwrap();
    (dir, proof)
}

#[test]
fn the_saved_proof_is_small_and_proves_the_values_of_its_input_offline() {
    let (dir, proof) = recipient();
    let dir = dir.path();
    let own = format!("proof.json --checkpoint {}", proof.checkpoint());
    let file = dir.join("proof.json").metadata().unwrap();
    assert!(file.len() <= 4_000, "{} bytes", file.len());
    assert_eq!(file.permissions().mode() & 0o777, 0o600);

    let report =
        verify(dir, &format!("{own} --model digits.onnx --input four.npy --extract out"), 0);
    assert_eq!(report["question"][0]["compared"], true);
    let name = text(&report["question"][0]["text"][0]["text"]);
    let extracted = format!("input-{name}.npy");
    assert_eq!(
        names_in(&dir.join("out")),
        [&extracted, "output-label.npy", "output-probs.npy", "request.json", "response.json"]
    );
    let four = read_array(&dir.join("four.npy")).unwrap();
    assert_eq!(read_array(&dir.join("out").join(extracted)).unwrap(), four);

    let shown = stdout(&run_line(dir, &format!("verify {own}")));
    let values = four
        .elements
        .as_chunks()
        .0
        .iter()
        .map(|bytes| format!(" {:?}", f32::from_le_bytes(*bytes)));
    assert_contains(&shown.replace("\n              | ", ""), &values.collect::<String>());
    assert_contains(&shown, "| label\n    type      i64 [1]\n    values    | 4\n");

    // The sender's file with the name of the whole argument does not replace the recipient's.
    let named = format!("{name}=other.npy");
    fs::copy(dir.join("four.npy"), dir.join(&named)).unwrap();
    for input in ["other.npy", &named, "unknown=four.npy"] {
        assert_eq!(verify(dir, &format!("{own} --input {input}"), 8)["reason"], "other_input");
    }
    assert_no_file_poses_as_the_expected_model(dir, &own);
}

/// The job ran the sender's model, of which the working directory has copies under tempting names.
fn assert_no_file_poses_as_the_expected_model(dir: &Path, own: &str) {
    let root = Digest::ZERO.to_string();
    for name in ["mine", &root] {
        fs::copy(dir.join("digits.onnx"), dir.join(name)).unwrap();
    }
    assert_fails(&run_line(dir, &format!("verify {own} --model mine")), "model.unknown", 3);
    assert!(run_line(dir, "model import echo.onnx --name mine").status.success());
    for name in ["mine", &root] {
        assert_eq!(verify(dir, &format!("{own} --model {name}"), 8)["reason"], "other_model");
    }
    assert_eq!(verify(dir, &format!("{own} --model ./mine"), 0)["model"]["name_confirmed"], false);

    // Without a home directory, the folder of imports would be ./palisade.
    assert!(run_line(dir, "model import digits.onnx --name mine").status.success());
    verify(dir, &format!("{own} --model mine"), 0);
    fs::rename(dir.join("xdg/palisade"), dir.join("palisade")).unwrap();
    let homeless =
        palisade(dir).env_clear().args(format!("verify {own} --model mine").split(' ')).output();
    assert_fails(&homeless.unwrap(), "model.unknown", 3);
}

/// The proof of a chain whose validators attested another label, with an engine of this digest.
fn with_wrong_answer(proof: &Proof, conformance: Digest) -> Proof {
    let mut statement = proof.statement().clone();
    let secret = JobSecret([0; 32]);
    let request = proof.request().unwrap();
    let mut response = proof.response().unwrap().to_vec();
    *response.last_mut().unwrap() ^= 1;
    let input = encode_input(&secret, &[request]).unwrap();
    let output = encode_output(&[request.respond(&secret, &statement.job, 0, &response)]).unwrap();
    statement.run.as_mut().unwrap().result_root = root_of_output(&output).unwrap();
    statement.input_root = InputManifest::of(&input).root();
    statement.conformance = conformance;
    let forged = Proof::new(statement, proof.path().clone()).unwrap();
    JobProofs::new(forged, &output).unwrap().with_requests(&input).unwrap().proof(0).unwrap()
}

#[test]
fn a_rerun_has_a_verdict_of_its_own() {
    let (dir, proof) = recipient();
    let dir = dir.path();
    let rerun = "proof.json --rerun --model digits.onnx";
    let statement = proof.statement();
    let both = verify(dir, &format!("{rerun} --checkpoint {}", proof.checkpoint()), 0);
    assert_eq!([&both["verdict"], &both["rerun"]["verdict"]], ["proven", "reproduced"]);

    let alone = verify(dir, &format!("{rerun} --extract reproduced"), 10);
    assert_eq!([&alone["verdict"], &alone["rerun"]["verdict"]], ["undecided", "reproduced"]);
    assert_eq!(alone["rerun"]["answer"], both["answer"]);
    assert_eq!(names_in(&dir.join("reproduced")).len(), 5);
    let shown = stdout(&run_line(dir, &format!("verify {rerun}"))) + &alone.to_string();
    assert!(shown.starts_with("Reproduced: "), "{shown}");
    let claims =
        [&both["chain"]["id"], &both["chain"]["name"], &both["job"]["client"], &both["checkpoint"]];
    for claim in claims.map(text).into_iter().chain(["roven", "UTC", "time_ms"]) {
        assert!(!shown.contains(claim), "{claim}: {shown}");
    }

    let wrong = with_wrong_answer(&proof, statement.conformance);
    let other = Digest([7; 32]);
    let recorded = format!(" --checkpoint {}", wrong.checkpoint());
    for (file, options, exit, reason, part) in [
        (&wrong, "", 8, "rerun_differs", "False: "),
        (&wrong, &recorded, 8, "rerun_differs_from_chain", "the chain recorded it"),
        (&with_wrong_answer(&proof, other), "", 10, "rerun_other_engine", &other.to_string()),
        (&proof.clone().without_request(), "", 10, "rerun_withheld", "Undecided: "),
    ] {
        fs::write(dir.join("proof.json"), file.to_bytes()).unwrap();
        let report = verify(dir, &format!("{rerun} --extract out{options}"), exit);
        assert_eq!(report["reason"], reason);
        assert_contains(text(&report["headline"]), part);
        assert!(!report.to_string().contains("label") && !dir.join("out").exists(), "{report}");
    }
    let not_imported = format!("verify proof.json --rerun --model {}", statement.model_root);
    assert_fails(&run_line(dir, &not_imported), "model.unknown", 3);
}

#[test]
fn saving_a_proof_never_loses_an_input() {
    let (node, first) = node_with_proof();
    let saved = |name: &Value| read_proof(&node.dir.path().join(text(name))).unwrap();
    let submitted = client(&node, &format!("{RUN} --no-wait"));
    let second = text(&submitted["job"]);
    // Only the database that has recorded the job has its request.
    let watch = format!("job watch {second} --proof .");
    let name = &client(&node, &format!("--database other.db {watch}"))["results"][0]["proof"];
    assert_eq!(*name, format!("./proof-{second:.12}-0.json"));
    assert!(saved(name).inputs().is_none());
    client(&node, &watch);
    assert_eq!(saved(name).inputs(), first.inputs());

    for command in [format!("{RUN} --proof"), format!("job watch {second} --proof")] {
        let args: Vec<_> = command.split_whitespace().chain(["proof.json"]).collect();
        assert_eq!(problem(&node.client(&args)).code.as_str(), "file.exists");
    }

    let job = first.statement().job.to_string();
    assert_eq!(
        saved(&client(&node, &format!("--database other.db job watch {job}-0 --proof ."))["proof"]),
        first
    );
    assert_eq!(
        problem(&node.client(&["job", "watch", &format!("{job}-1")])).code.as_str(),
        "usage"
    );
    for option in ["--key=client-5", "--no-answers"] {
        let public =
            saved(&client(&node, &format!("job watch {job} {option} --proof public"))["proof"]);
        assert_eq!(
            (public.model(), public.inputs(), public.outputs()),
            (first.model(), None, None)
        );
    }

    fs::write(node.dir.path().join("keystore"), "{}").unwrap();
    for (command, file) in [
        (format!("job watch {job} --proof"), "keystore"),
        ("proof redact proof.json --to".to_owned(), "keystore"),
        (format!("job watch {second} --proof"), "public"),
        (format!("job watch {job} --no-answers --proof"), "proof.json"),
    ] {
        let contents = || fs::read(node.dir.path().join(file)).unwrap();
        let before = contents();
        let args: Vec<_> = command.split_whitespace().chain([file]).collect();
        assert_eq!(problem(&node.client(&args)).code.as_str(), "file.exists", "{command}");
        assert_eq!(contents(), before, "{command}");
    }
    for wait in [None, Some("--wait")] {
        let args: Vec<_> = ["chain", "show", &job].into_iter().chain(wait).collect();
        assert_eq!(problem(&node.client(&args)).hint, format!("palisade job show {job}"));
    }
}

#[test]
fn a_site_proves_and_updates_a_proof_after_the_node_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let (node, proof) = node_with_proof();
    let dir = dir.path();
    let own = proof.checkpoint();
    fs::write(dir.join("proof.json"), proof.to_bytes()).unwrap();
    let mirror =
        format!("chain site {0}/tiles --origin a.example --key-file {0}/key", dir.display());
    let earlier = client(&node, &mirror);
    client(&node, &format!("{RUN} --checkpoint {own}"));
    let later = client(&node, &mirror);
    assert_ne!(earlier["checkpoint"], later["checkpoint"]);
    assert_eq!(
        client(&node, &format!("chain checkpoint --size {}", own.size))["checkpoint"],
        own.to_string()
    );
    let online = run_line(dir, &format!("verify proof.json --checkpoint http://{}", node.api));
    assert_contains(&stdout(&online), &format!("from        http://{}", node.api));
    node.stop();

    let later = format!("--checkpoint {}", text(&later["checkpoint"]));
    assert_eq!(verify(dir, &format!("proof.json {later}"), 10)["reason"], "no_path");
    let model = proof.statement().model_root;
    let before = verify(dir, &format!("proof.json {later} --history tiles --model {model}"), 0);
    let updated =
        run_line(dir, &format!("proof update proof.json {later} --history tiles --to new.json"));
    assert!(updated.status.success(), "{updated:?}");
    assert_eq!(verify(dir, &format!("new.json {later} --model {model}"), 0), before);
    assert_eq!(read_proof(&dir.join("proof.json")).unwrap(), proof);
}
