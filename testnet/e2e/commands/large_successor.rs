//! Goal: nobody can prevent a successor by creating accounts. Method: a chain begins with as many as 10,000 PAL
//! of fees buy, stops, and continues as its successor.

use std::fmt::Write as _;
use std::time::Duration;

use palisade_fixtures::command::{run_line, stdout};
use palisade_fixtures::node::{SingleNode, home, make_home};
use palisade_protocol::digest::{Address, ChainId, sha256};

const ACCOUNTS: u32 = 1_000_000;

fn account(number: u32) -> Address {
    Address(*sha256(&number.to_be_bytes()).as_bytes().first_chunk().unwrap())
}

fn start(dir: tempfile::TempDir) -> SingleNode {
    let node = SingleNode::start_in(dir, &[]);
    let has_block = || (node.json("/v1/status")["height"].as_u64() > Some(0)).then_some(());
    palisade_clock::poll(Duration::from_secs(600), has_block).expect("a block");
    node
}

#[test]
#[ignore = "long: a million accounts"]
fn long_a_chain_with_a_million_accounts_has_a_successor() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    let succeeds = |dir: &std::path::Path, line: &str| {
        let output = run_line(dir, &format!("--home net/nodes/alice {line}"));
        assert!(output.status.success(), "{line}: {output:?}");
        stdout(&output)
    };
    let file = home(dir.path()).join("genesis.toml");
    let mut genesis = std::fs::read_to_string(&file).unwrap();
    for number in 0..ACCOUNTS {
        writeln!(genesis, "[[account]]\naddress = \"{}\"\nbalance = 1", account(number)).unwrap();
    }
    std::fs::write(&file, genesis).unwrap();
    std::fs::remove_dir_all(home(dir.path()).join("data")).unwrap();
    succeeds(dir.path(), "node sign-state --init-at 0");
    let dir = start(dir).into_stopped();

    succeeds(dir.path(), "chain genesis export --name palisade-local-2");
    let successor = std::fs::read(dir.path().join("successor.toml")).unwrap();
    assert!(successor.len() > 64 << 20);
    let hash = ChainId::of_genesis(&successor);
    succeeds(dir.path(), &format!("chain genesis adopt successor.toml --genesis-hash {hash}"));
    let node = start(dir);
    assert_eq!(node.json(&format!("/v1/accounts/{}", account(ACCOUNTS - 1)))["balance"], "1");
    let peak_mib = node.memory_mib("VmHWM");
    println!("peak memory of the node: {peak_mib} MiB");
    assert!(peak_mib < 3_000);
}
