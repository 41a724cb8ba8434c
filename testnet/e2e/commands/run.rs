//! Goal: `palisade run` takes each kind of model and input, and prints the answer and one more line.
//! Method: the tiny models of `examples/demo`, on a chain with one validator.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use palisade_fixtures::cli::{list, text};
use palisade_fixtures::command::{assert_contains, palisade, run_line, stdout};
use palisade_fixtures::node::{SingleNode, client};
use palisade_fixtures::paths::example;
use serde_json::Value;

use crate::verify::names_in;

fn start() -> SingleNode {
    let node = SingleNode::start();
    std::os::unix::fs::symlink(example("demo"), node.dir.path().join("demo")).unwrap();
    // This creates the client's home.
    client(node.dir.path(), "");
    node
}

/// The lines of stdout. Hugging Face cannot be reached.
#[track_caller]
fn run(node: &SingleNode, args: &[&str], stdin: &[u8]) -> Vec<String> {
    let dir = node.dir.path();
    let api = format!("--api=http://{}", node.api);
    fs::write(dir.join("stdin"), stdin).unwrap();
    let output = palisade(dir)
        .args(["--home=client", &api, "run"])
        .args(args)
        .env("HF_ENDPOINT", "http://127.0.0.1:1")
        .stdin(fs::File::open(dir.join("stdin")).unwrap())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("registering"), "{output:?}");
    stdout(&output).lines().map(str::to_owned).collect()
}

#[test]
fn a_folder_is_imported_once_and_each_answer_keeps_its_proof() {
    let node = start();
    let dir = node.dir.path();
    fs::create_dir(dir.join("model")).unwrap();
    for file in fs::read_dir(example("demo/tiny-classifier")).unwrap().flatten() {
        fs::copy(file.path(), dir.join("model").join(file.file_name())).unwrap();
    }
    let [answer, receipt] = &run(&node, &["model", "red apples", "--proof=proof.json"], b"")[..]
    else {
        panic!()
    };
    assert!(answer.ends_with(" %"), "{answer}");
    assert_contains(receipt, " PAL model fee + ");
    assert!(receipt.ends_with(" PAL deposit · signed by alice.example · proof.json"), "{receipt}");

    let root = &stdout(&run_line(dir, "model list --local"))[..64];
    let stored = dir.join(format!("xdg/palisade/models/{root}/model.onnx"));
    let inode = stored.metadata().unwrap().ino();
    let second = run(&node, &["model", "-", "--proof=."], b"pears\n");
    assert_eq!(stored.metadata().unwrap().ino(), inode);
    let (_, name) = second[1].split_once(" PAL · signed by alice.example · ").unwrap();
    for (proof, model, asked) in [("proof.json", root, "red apples"), (name, "./model", "pears")] {
        let checkpoint = format!("--checkpoint=http://{}", node.api);
        let args = ["verify", proof, &checkpoint, "--model", model, "--text", asked];
        let output = palisade(dir).args(args).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fs::write(dir.join("posts.csv"), "id,text\n7,red apples\n8,pears\n").unwrap();
    let lines = run(&node, &[root, "posts.csv", "--proof=proofs"], b"");
    assert_eq!(lines[..2], [format!("1  {answer}"), format!("2  {}", second[0])]);
    assert!(lines[2].ends_with(" · proofs"), "{lines:?}");
    // A file has the number that is printed before its answer.
    let files = names_in(&dir.join("proofs"));
    assert_eq!(files.len(), 2);
    for (end, asked) in [("-row1.json", "red apples"), ("-row2.json", "pears")] {
        let file = files.iter().find(|name| name.ends_with(end)).unwrap();
        assert_contains(&fs::read_to_string(dir.join("proofs").join(file)).unwrap(), asked);
    }

    let config = dir.join("model/config.json");
    let label = answer.split(' ').next().unwrap();
    let renamed =
        fs::read_to_string(&config).unwrap().replace(&format!("{label:?}"), "\"renamed\"");
    fs::write(config, renamed).unwrap();
    assert_contains(&stdout(&run_line(dir, "run --local model pears")), "renamed");
}

#[test]
fn chats_rows_and_tensors_get_their_answers() {
    let node = start();
    assert!(
        node.client(&["model", "import", "demo/tiny-chat", "--name=org/chat"]).status.success()
    );
    assert_eq!(run(&node, &["org/chat", "Well?", "--choice=yes"], b"")[0], "yes");

    let rows = run(&node, &["demo/table.onnx", "-", r#"{"a": 0, "b": 2}"#], b"b,id,a\n0,x,1\n");
    assert_eq!(rows[..2], ["1  a 73.1 %", "2  b 88.1 %"]);
    let request = r#"{"task": "table", "row": {"a": 0, "b": 2}}"#;
    let json = run(&node, &["demo/table.onnx", request, "--output=json"], b"").concat();
    let job: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(list(&job["results"])[0]["response"]["labels"][0]["label"], "b");
    assert_eq!(job["proof"], Value::Null);
    assert!(node.client(&["job", "show", text(&job["results"][0]["id"])]).status.success());

    let piped = fs::read(example("demo/spin-x.npy")).unwrap();
    let tensors = run(&node, &["demo/echo.onnx", "demo/echo-x.npy", "-"], &piped);
    assert_eq!(tensors[..2], ["1  y f32 [4] = 1.0 -2.5 0.0 3.25", "2  y f32 [1] = 0.5"]);
}
