//! Goal: `upgrade try` executes the chain of a running node with another binary, and reports a release that
//! cannot. The drill of governance tries a release with a newer protocol.

use std::time::Duration;

use palisade_fixtures::command::{assert_fails, run, stdout};
use palisade_fixtures::node::{SingleNode, home};

#[test]
fn a_release_is_tried_on_a_copy_of_a_running_nodes_data() {
    let node = SingleNode::start();
    let has_blocks = || (node.json("/v1/status")["height"].as_u64() >= Some(3)).then_some(());
    palisade_clock::poll(Duration::from_secs(120), has_blocks).expect("three blocks");
    let dir = node.dir.path();
    let try_in = |home: &str, binary: &str| {
        run(dir, &["--home", home, "--output", "json", "upgrade", "try", binary])
    };
    let binary = env!("CARGO_BIN_EXE_palisade");
    let output = try_in("net/nodes/alice", binary);
    assert!(output.status.success(), "{output:?}");
    let report: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert!(report["replayed_through"].as_u64() >= Some(3), "{report}");
    for other in ["net/genesis.toml", "/bin/true"] {
        assert_fails(&try_in("net/nodes/alice", other), "upgrade.trial_failed", 8);
    }

    // A release that cannot read the blocks fails as this one does with those of another chain.
    let genesis = home(dir).join("genesis.toml");
    std::fs::write(&genesis, std::fs::read_to_string(&genesis).unwrap() + "\n").unwrap();
    assert_fails(&try_in("net/nodes/alice", binary), "upgrade.trial_failed", 8);
    assert_eq!(node.stop(), Some(0));
}
