//! Goal: `node upgrade` executes the chain of a running node with another binary, and reports a release that
//! cannot. The drill of governance tries a release with a newer protocol.

use std::process::Command;
use std::time::Duration;

use palisade_fixtures::command::{assert_contains, assert_fails, run, stdout};
use palisade_fixtures::node::{SingleNode, home};

#[test]
fn a_release_is_tried_on_a_copy_of_a_running_nodes_data() {
    let node = SingleNode::start();
    let has_blocks = || (node.json("/v1/status")["height"].as_u64() >= Some(3)).then_some(());
    palisade_clock::poll(Duration::from_secs(120), has_blocks).expect("three blocks");
    let dir = node.dir.path();
    let try_in = |home: &str, binary: &str| {
        run(dir, &["--home", home, "--output", "json", "node", "upgrade", "--dry-run", binary])
    };
    let binary = env!("CARGO_BIN_EXE_palisade");
    let output = try_in("net/nodes/alice", binary);
    assert!(output.status.success(), "{output:?}");
    let report: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert!(report["replayed_through"].as_u64() >= Some(3), "{report}");
    for other in ["net/genesis.toml", "/bin/true"] {
        assert_fails(&try_in("net/nodes/alice", other), "upgrade.trial_failed", 8);
    }

    // The next binary is stored beside the installed one, so that must not be the one in `target`.
    let installed = dir.join("palisade");
    assert!(Command::new("cp").arg(binary).arg(&installed).status().unwrap().success());
    let prepare = |args: &[&str]| {
        let mut command = Command::new(&installed);
        command.arg("--home").arg(home(dir)).args(["node", "upgrade"]).args(args);
        command.output().unwrap()
    };
    let next = dir.join("palisade.next");
    assert_eq!(prepare(&["/bin/true"]).status.code(), Some(8));
    assert!(!next.exists(), "a release that has failed its trial was prepared");
    assert!(prepare(&["--no-trial", "/bin/true"]).status.success());
    assert!(next.exists());
    assert_contains(&stdout(&prepare(&[binary])), "passed: ");
    assert_eq!(next.metadata().unwrap().len(), installed.metadata().unwrap().len());

    // A release that cannot read the blocks fails as this one does with those of another chain.
    let genesis = home(dir).join("genesis.toml");
    std::fs::write(&genesis, std::fs::read_to_string(&genesis).unwrap() + "\n").unwrap();
    assert_fails(&try_in("net/nodes/alice", binary), "upgrade.trial_failed", 8);
    assert_eq!(node.stop(), Some(0));
}
