//! Goal: commands take texts, and each gets its own answer and proof. Method: the tiny text models of
//! `examples/demo`, which have one token for each letter and a context of 64.

use std::path::Path;
use std::process::Output;

use palisade_fixtures::cli::{arg, list, text};
use palisade_fixtures::command::{assert_contains, palisade, problem, run, run_line, stdout};
use palisade_fixtures::node::{SingleNode, client};
use palisade_fixtures::paths::example;
use serde_json::{Value, json};

#[track_caller]
fn document(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

/// Returns the model's root.
fn import(dir: &Path, name: &str) -> String {
    let source = example(&format!("demo/{name}"));
    let imported = run(dir, &["--output=json", "model", "import", arg(&source)]);
    text(&document(&imported)["root"]).to_owned()
}

#[test]
fn a_user_without_the_model_gets_an_answer_and_a_proof_for_each_text() {
    let node = SingleNode::start();
    let other = tempfile::tempdir().unwrap();
    let dir = node.dir.path();
    let api = format!("http://{}", node.api);
    let root = import(dir, "tiny-classifier");
    assert_eq!(document(&node.client(&["model", "push", "tiny-classifier"]))["root"], root);

    let other = other.path();
    std::os::unix::fs::symlink(dir.join("net"), other.join("net")).unwrap();
    let mut submit = client(other, &api);
    submit.args(["--key=client-1", "run", &root, "--output-dir=out"]);
    submit.args(["--text=apples", "--text", &"a ".repeat(70), "--text=pears"]);
    // A download or a trial run would need a temporary folder.
    let output = submit.env("TMPDIR", "/nowhere").output().unwrap();
    assert!(!output.status.success());
    assert_eq!(problem(&output).code.as_str(), "request.failed");
    assert_contains(&problem(&output).hint, "--truncate");
    let job = document(&output);
    let [apples, long, pears] = list(&job["results"]) else { panic!("{job}") };
    assert_eq!(long["response"]["code"], "too_long");
    assert_ne!(apples["response"], pears["response"]);

    for (result, own, foreign) in [(apples, "apples", "pears"), (pears, "pears", "apples")] {
        let alone =
            run_line(dir, &format!("--output=json run --local tiny-classifier --text={own}"));
        assert_eq!(result["response"], document(&alone)["results"][0]["response"]);
        let proof = text(&result["proof"]);
        let file = std::fs::read_to_string(other.join(proof)).unwrap();
        assert!(file.contains(own) && !file.contains(foreign), "{file}");
        let verify = format!("verify {proof} --checkpoint={api} --model={root} --text={own}");
        let verified = run_line(other, &verify);
        assert!(verified.status.success(), "{verified:?}");
    }
}

#[test]
fn options_and_lines_of_json_make_the_same_requests() {
    let dir = tempfile::tempdir().unwrap();
    import(dir.path(), "tiny-chat");
    let run = |options: &str| run_line(dir.path(), &format!("run --local tiny-chat {options}"));
    let messages = json!([{"role": "system", "content": "a"}, {"role": "user", "content": "b"}]);
    let chat = json!({
        "task": "generation",
        "prompt": {"chat": {"messages": messages}},
        "max_tokens": 32,
        "format": {"choices": ["yes", "no"]},
    });
    let plain = json!({"task": "generation", "prompt": {"text": "b"}, "max_tokens": 3});
    std::fs::write(dir.path().join("lines"), format!("{chat}\n\n{plain}\n")).unwrap();
    let lines = document(&run("--output=json --requests=lines"));
    let options = ["--system=a --text=b --choice=yes --choice=no", "--prompt=b --max-tokens=3"];
    for (index, options) in options.iter().enumerate() {
        let alone = document(&run(&format!("--output=json {options}")));
        assert_eq!(alone["results"][0]["response"]["type"], "generation");
        assert_eq!(alone["results"][0], lines["results"][index]);
    }
    assert!(stdout(&run("--text=b --choice=yes")).starts_with("yes\n"));
    let long = format!("--prompt={} --max-tokens=4 --truncate", "a".repeat(70));
    assert_contains(&stdout(&run(&long)), "the input was shortened to 60 tokens");
}

#[test]
fn nothing_that_a_user_asks_for_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    import(dir.path(), "tiny-classifier");
    let misspelt = json!({"task": "classification", "text": "a", "piar": "b"});
    std::fs::write(dir.path().join("lines"), format!("\n{misspelt}")).unwrap();
    for (options, why) in [
        ("--text=a --choice=b", "--choice is for generation"),
        ("--text=a --document=b", "--document is for reranking"),
        ("--requests=lines", "lines, line 2: unknown field `piar`"),
        ("--requests=lines --truncate", "cannot be used with"),
        ("--requests=lines --text=a", "cannot be used with"),
        ("--truncate", "there is no input"),
    ] {
        let output = run_line(dir.path(), &format!("run --local tiny-classifier {options}"));
        assert_contains(&problem(&output).detail, why);
    }
}

/// Each command works, and fails once the sandbox lacks its temporary folder.
#[test]
fn no_command_runs_a_model_outside_the_sandbox() {
    let node = SingleNode::start();
    let dir = node.dir.path();
    let api = format!("http://{}", node.api);
    std::os::unix::fs::symlink(example("demo"), dir.join("demo")).unwrap();
    document(&node.client(&["run", "demo/echo.onnx", "demo/echo-x.npy", "--proof=proof.json"]));
    for line in [
        "model import ./demo/tiny-chat",
        "run --local tiny-chat --text=a",
        &format!("--home=client --api={api} run demo/echo.onnx demo/echo-x.npy --estimate"),
        &format!("verify proof.json --checkpoint={api} --model=demo/echo.onnx --rerun"),
    ] {
        let output = run_line(dir, line);
        assert!(output.status.success(), "{output:?}");
        assert_contains(&String::from_utf8_lossy(&output.stderr), "in a sandbox");
        let output =
            palisade(dir).env("TMPDIR", "/nowhere").args(line.split(' ')).output().unwrap();
        assert!(!output.status.success(), "{line}");
        assert_contains(&String::from_utf8_lossy(&output.stderr), "the sandbox needs");
    }
}
