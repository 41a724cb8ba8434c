//! Goal: an ordinary mistake gets a message that says what is wrong or what to do, and costs nothing.
//! Method: each line of `data/mistakes.txt` has a command, its error code, and parts of its message.

use std::fs;

use palisade_fixtures::command::{assert_contains, palisade, problem, run_line, stdout};
use palisade_fixtures::node::SingleNode;
use palisade_fixtures::paths::example;

#[test]
fn mistakes_are_explained_and_cost_nothing() {
    let node = SingleNode::start();
    let dir = node.dir.path();
    let api = format!("http://{}", node.api);
    std::os::unix::fs::symlink(example("demo"), dir.join("demo")).unwrap();
    for (name, contents) in [
        ("posts.csv", "id,body\n1,hello\n"),
        ("rows.csv", "a,b\n1,2\n3,many\n"),
        ("hashes.csv", "a#b\n1#2\n"),
        ("ragged.csv", "a,b\n1\n"),
        ("two.csv", "a,b\n1,2\n3,4\n"),
        ("cases.csv", "reference,a,b\n114,1,2\n"),
        ("twice.csv", "reference,a,b\n114,1,2\n115,1,2\n114,3,4\n"),
        ("gap.csv", "reference,a,b\n114,1,2\n,3,4\n"),
        ("header.csv", "a,b\n"),
        ("posts.xlsx", "PK\x03\x04"),
        ("long.txt", &"a ".repeat(40_000)),
        ("pointer.onnx", "version https://git-lfs.github.com/spec/v1\n"),
    ] {
        fs::write(dir.join(name), contents).unwrap();
    }
    for line in ["model import demo/tiny-classifier --name=posts", "model push posts"] {
        assert!(node.client(&Vec::from_iter(line.split(' '))).status.success(), "{line}");
    }
    let account =
        || stdout(&node.client(&["account", "show", "--transactions"])).matches("\"kind\"").count();
    assert_eq!(account(), 1);

    let mut failures = Vec::new();
    for line in include_str!("data/mistakes.txt").replace("NODE", &api).lines() {
        let [command, code, parts @ ..] = &Vec::from_iter(line.split(" | "))[..] else {
            assert!(line.is_empty() || line.starts_with('#'), "{line}");
            continue;
        };
        let output = palisade(dir)
            .env("HF_ENDPOINT", &api)
            .arg("--home=client")
            .args((!command.contains("--api")).then(|| format!("--api={api}")))
            .args(command.split(' '))
            .output()
            .unwrap();
        assert!(!output.status.success(), "{command}");
        let found = problem(&output);
        let message = format!("{found} {}", found.hint);
        if found.code.as_str() != *code || !parts.iter().all(|part| message.contains(part)) {
            failures.push(format!("{line}\n    {}: {message}", found.code));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_eq!(account(), 1);
    assert_contains(&problem(&run_line(dir, "run some/model hello")).hint, "palisade testnet up");
    let without_testnet = problem(&run_line(dir, "run audit.example/credit hello"));
    assert_contains(&without_testnet.hint, "palisade testnet up --detach --example");
}
