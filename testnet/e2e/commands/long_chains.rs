//! Goal: the start time of a node does not depend on the length of the chain, and the API serves
//! its whole history. Method: start a node on a short and a long generated chain and count the
//! blocks that it reads. Further tests cover a home without a chain index, a damaged block, and a
//! new node that joins a chain of 5,000 blocks from a snapshot.
//!
//! A generated chain has a transfer in every 50th block, and in every 500th a job that the same
//! block cancels. The account `faucet` signs all of these transactions.
//!
//! The last test also measures how long joining takes. `PALISADE_TEST_BLOCKS` and
//! `PALISADE_TEST_ACCOUNTS` set the size of its chain.

use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::Duration;

use palisade_clock::timestamp::parse_date;
use palisade_clock::{Stopwatch, poll};
use palisade_fixtures::command::run;
use palisade_fixtures::generated_chain;
use palisade_fixtures::node::{SingleNode, home, make_home_of_age, make_home_with_validators};
use palisade_storage::kv::sled::SledKv;
use palisade_storage::kv::{Kv as _, ScanFlow, WriteBatch};
use palisade_testnet::files::NetDir;
use serde_json::{Value, json};

use crate::pages;

/// Maximum number of blocks that a node may read at start: the last hundred, whose signers it
/// needs, and a margin for those that are committed meanwhile.
const BLOCKS_READ_MAX: u64 = 150;
/// Default length of the chain that a node joins. The serving node soon reaches height 5,000, at
/// which it writes a snapshot.
const JOINED_BLOCKS: u64 = 4_998;
/// Default number of accounts of that chain. Their rows fill several chunks of a snapshot.
const JOINED_ACCOUNTS: u64 = 10_000;
/// Time from one block to the next on a local chain.
const BLOCK_MS: u64 = 500;
/// First byte of the database keys of the chain index (`palisade_storage::chain_index`).
const CHAIN_INDEX_PREFIX: u8 = 0xF3;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The number in an environment variable, or `default` if the variable is not set.
fn env_number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// The first transfer of the chain, looked up by its id in the chain index.
fn first_transfer(node: &SingleNode) -> Value {
    let block = node.json("/v1/blocks/50");
    let id = block["txs"][0].as_str().unwrap();
    node.json(&format!("/v1/tx/{id}"))
}

/// Asserts that a block and a job are found by their full id and by its first 24 hex digits. Such a
/// prefix must not be taken for a height, even if it has no letters.
fn assert_ids_are_found_by_prefix(node: &SingleNode, job: &str) {
    let block = node.json("/v1/blocks/50");
    let id = block["id"].as_str().unwrap();
    for digits in [24, 64] {
        assert_eq!(node.json(&format!("/v1/blocks/{}", &id[..digits])), block);
        let shown = node.json(&format!("/v1/jobs/{}", &job[..digits]));
        assert_eq!(shown["id"], job);
        for (kind, route, id) in [("block", "blocks", id), ("job", "jobs", job)] {
            let found = node.json(&format!("/v1/search?q={}", &id[..digits]));
            let path = format!("/v1/{route}/{id}");
            let row = json!({"kind": kind, "id": id, "path": path});
            assert_eq!(found["results"], json!([row]));
        }
    }
}

/// The API path that lists the transactions of `faucet`.
fn txs_path(node: &SingleNode) -> String {
    let (key, _) = node.account("faucet");
    format!("/v1/accounts/{}/txs", key.public().address())
}

/// Asserts that the paginated list of `faucet` has all transactions of the chain, and that the list
/// of the newest recipient has its transfer.
fn assert_accounts_list_their_transactions(node: &SingleNode, blocks: u64) {
    let path = txs_path(node);
    let mut listed = Vec::new();
    let mut query = "?limit=20".to_owned();
    loop {
        let page = node.json(&format!("{path}{query}"));
        listed.extend(page["txs"].as_array().unwrap().iter().cloned());
        let Some(after) = page["after"].as_str() else {
            break;
        };
        query = format!("?limit=20&after={after}");
    }
    let heights = listed.iter().map(|tx| tx["height"].as_u64().unwrap());
    // A job takes three transactions: its cancellation, its submission, and the registration of its model.
    let txs_at = |at: u64| if at.is_multiple_of(500) { vec![at, at, at - 2] } else { vec![at] };
    let expected = (1..=blocks).rev().filter(|height| height.is_multiple_of(50)).flat_map(txs_at);
    assert!(heights.eq(expected), "{listed:?}");
    let newest = &listed[0];
    assert_eq!(newest["kind"], "transfer");
    assert_eq!(newest["amount"], blocks.to_string());
    assert_eq!(newest["error"], Value::Null);
    let to = newest["to"].as_str().unwrap();
    let limit = ["--limit", "1"];
    let output = node.client(&[&["account", "show", "--transactions", to][..], &limit].concat());
    let received: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(received["txs"], json!([newest]));
}

fn assert_list_from_above_the_tip_is_not_empty(node: &SingleNode) {
    let page = node.json("/v1/blocks?limit=3&after=999999999");
    assert_eq!(page["blocks"].as_array().unwrap().len(), 3, "{page}");
}

fn home_with_chain(blocks: u64) -> tempfile::TempDir {
    home_with_chain_and_accounts(blocks, 0)
}

/// Creates a home with a generated chain of this many blocks and additional accounts.
fn home_with_chain_and_accounts(blocks: u64, accounts: u64) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    // Block times must increase and must not lie in the future, so the genesis is dated back.
    make_home_of_age(dir.path(), Duration::from_millis(BLOCK_MS * blocks));
    let net = NetDir::at(dir.path().join("net"));
    generated_chain::make(&net, "alice", blocks, accounts).unwrap();
    dir
}

#[test]
fn start_reads_a_bounded_number_of_blocks() {
    for blocks in [200, 1_050] {
        let node = SingleNode::start_in(home_with_chain(blocks), &[]);
        assert!(node.started["height"].as_u64().unwrap() >= blocks);
        assert_eq!(node.get("/readyz").0, 200);
        let transfer = first_transfer(&node);
        assert_eq!(transfer["height"], 50);
        assert_eq!(transfer["result"], json!({"applied": true}));
        assert_accounts_list_their_transactions(&node, blocks);
        if blocks > 500 {
            let jobs = node.json("/v1/jobs");
            let reasons = jobs["jobs"].as_array().unwrap().iter();
            let reasons: Vec<_> = reasons.map(|job| job["reason"].as_str().unwrap()).collect();
            assert_eq!(reasons, ["cancelled"; 2]);
            for (status, count) in [("failed", 2), ("succeeded", 0)] {
                let page = node.json(&format!("/v1/jobs?status={status}"));
                assert_eq!(page["jobs"].as_array().unwrap().len(), count, "{status}");
            }
            let job = jobs["jobs"][0]["id"].as_str().unwrap();
            let statement = node.json(&format!("/v1/jobs/{job}/statement"));
            assert!(statement["statement"].is_string(), "{statement}");
            assert_ids_are_found_by_prefix(&node, job);
        }
        let read = node.started["blocks_read"].as_u64().unwrap();
        assert!(read <= BLOCKS_READ_MAX, "{read} of {blocks} blocks read");
    }
}

#[test]
fn missing_chain_index_is_built() {
    let dir = home_with_chain(200);
    let kv = SledKv::open(&home(dir.path()).join("data/state")).unwrap();
    let mut batch = WriteBatch::new();
    kv.scan(&[CHAIN_INDEX_PREFIX], &mut |key, _| {
        batch.delete(key.to_vec()).unwrap();
        ScanFlow::Continue(())
    })
    .unwrap();
    kv.commit(&batch).unwrap();
    drop(kv);
    let node = SingleNode::start_in(dir, &[]);
    // The route fails until the index is built, because its list would be incomplete.
    let built = || (node.get(&txs_path(&node)).0 == 200).then_some(());
    poll(TIMEOUT, built).expect("the index is built");
    assert_accounts_list_their_transactions(&node, 200);
    assert_list_from_above_the_tip_is_not_empty(&node);
    assert_eq!(first_transfer(&node)["status"], "included");
}

/// The chain begins twenty hours before the end of the quarter, and each block advances its time by an hour.
#[test]
fn a_quarter_of_earnings_is_exported_after_its_blocks_are_pruned() {
    let dir = tempfile::tempdir().unwrap();
    make_home_with_validators(
        dir.path(),
        1,
        (parse_date("2020-04-01").unwrap() - 20 * 3_600) * 1_000,
    );
    generated_chain::make(&NetDir::at(dir.path().join("net")), "alice", 600, 0).unwrap();
    let export = |node: &SingleNode, through: &str| {
        let operator = node.account("operator-alice").0.public().address().to_string();
        node.client(&[
            "validator",
            "earnings",
            &operator,
            "--from",
            "2020-01-01",
            "--through",
            through,
        ])
    };
    let exported = |node: &SingleNode| {
        let output = export(node, "2020-03-31");
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice::<Value>(&output.stdout).unwrap()["rows"].clone()
    };
    let error = |node: &SingleNode, through: &str| {
        let output = export(node, through);
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };

    let node = SingleNode::start_in(dir, &[("PALISADE__STORAGE__ARCHIVE", "true")]);
    let quarter = exported(&node);
    let [row] = &quarter.as_array().unwrap()[..] else { panic!("{quarter}") };
    assert_eq!((&row["date"], &row["last_height"]), (&json!("2020-03-31"), &json!(19)));
    assert!(error(&node, "2020-06-30").contains("leave out --through"));

    let pruning = [
        ("PALISADE__STORAGE__ARCHIVE", "false"),
        ("PALISADE__STORAGE__BLOCK_RETENTION", "1s"),
        ("PALISADE__STORAGE__SNAPSHOT_INTERVAL", "10"),
    ];
    let node = SingleNode::start_in(node.into_stopped(), &pruning);
    let is_pruned = || node.get("/v1/blocks/300").1.contains("block.pruned").then_some(());
    poll(TIMEOUT, is_pruned).expect("the blocks of the quarter are pruned");
    assert_eq!(exported(&node), quarter);

    // The state is rebuilt from a snapshot, and no blocks are left to compute the sums from.
    let dir = node.into_stopped();
    std::fs::remove_dir_all(home(dir.path()).join("data/state")).unwrap();
    let node = SingleNode::start_in(dir, &pruning);
    let is_refused = || error(&node, "2020-03-31").contains("all earnings only from").then_some(());
    poll(TIMEOUT, is_refused).expect("the error names the first complete day");
}

/// Changes a byte in the record of a block, which the node then cannot read any more.
fn damage_block(node: &SingleNode, id: &str) {
    let id = hex::decode(id).unwrap();
    let folder = home(node.dir.path()).join("data/blocks");
    let mut damaged = false;
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let bytes = std::fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(id.len()).position(|found| found == id) {
            let file = std::fs::File::options().write(true).open(&path).unwrap();
            file.write_all_at(&[!id[0]], at as u64).unwrap();
            damaged = true;
        }
    }
    assert!(damaged);
}

/// Goal: a list of transactions ends before a damaged block and then reports an error, instead of
/// silently skipping the block.
#[test]
fn lists_do_not_skip_lost_blocks() {
    let node = SingleNode::start_in(home_with_chain(200), &[]);
    let lost = node.json("/v1/blocks/100");
    damage_block(&node, lost["id"].as_str().unwrap());
    let path = txs_path(&node);
    let page = node.json(&path);
    let txs = page["txs"].as_array().unwrap().iter();
    let heights: Vec<u64> = txs.map(|tx| tx["height"].as_u64().unwrap()).collect();
    assert_eq!(heights, [200, 150]);
    let after = page["after"].as_str().unwrap();
    let (status, text) = node.get(&format!("{path}?after={after}"));
    assert!(status == 503 && text.contains("check.sync"), "{text}");
}

/// Creates the home of a full node that joins the chain of `server`, with the history up to `height` as
/// its trusted checkpoint. Returns the path of its password file.
fn make_joining_home(dir: &Path, server: &SingleNode, height: u64) -> String {
    let password = dir.join("password");
    std::fs::write(&password, "secret").unwrap();
    std::fs::set_permissions(&password, std::fs::Permissions::from_mode(0o600)).unwrap();
    let json = ["--home", "net/nodes/alice", "--output", "json"];
    let peers = run(server.dir.path(), &[&json[..], &["status", "--peers"]].concat());
    let peers: Value = serde_json::from_slice(&peers.stdout).unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let address = text(&peers["listening"][0]);
    let id = text(&server.started["peer_id"]);
    let (_, response) = server.get(&format!("/v1/history/checkpoint?size={height}"));
    let (_, chain) = server.account("faucet");
    let genesis = server.dir.path().join("net/genesis.toml");
    let hash = chain.to_string();
    let peer = format!("{address}/p2p/{id}");
    let checkpoint = response.lines().last().unwrap();
    let init = [
        &json[..],
        &["init", "--chain", genesis.to_str().unwrap()],
        &["--genesis-hash", &hash, "--role", "full"],
        &["--listen", "/ip4/127.0.0.1/tcp/0", "--peer", &peer],
        &["--checkpoint", checkpoint],
    ];
    let password = password.to_str().unwrap();
    let keys = [&json[..], &["--password-file", password], &["keys", "new", "--role", "peer"]];
    for args in [init.concat(), keys.concat()] {
        let output = run(dir, &args);
        assert!(output.status.success(), "{output:?}");
    }
    password.to_owned()
}

/// How much writing the snapshot delayed a block, in milliseconds: the longest block interval after
/// height `snapshot`, minus the interval just before it.
fn longest_delay_ms(server: &SingleNode, snapshot: u64) -> u64 {
    let time = |height: u64| {
        let block = server.json(&format!("/v1/blocks/{height}"));
        block["time_ms"].as_u64().unwrap()
    };
    let interval = |height: u64| time(height) - time(height - 1);
    let last = server.json("/v1/status")["height"].as_u64().unwrap();
    let longest = (snapshot + 1..=last).map(interval).max().unwrap_or_default();
    longest.saturating_sub(interval(snapshot))
}

#[test]
#[ignore = "long: generates 5,000 blocks and 10,000 accounts"]
fn long_a_node_joins_a_long_chain_by_a_snapshot() {
    let blocks = env_number("PALISADE_TEST_BLOCKS", JOINED_BLOCKS);
    let accounts = env_number("PALISADE_TEST_ACCOUNTS", JOINED_ACCOUNTS);
    let server = SingleNode::start_in(home_with_chain_and_accounts(blocks, accounts), &[]);
    // Nodes write a snapshot every 1,000 blocks.
    let snapshot = blocks.next_multiple_of(1_000);
    let written = || {
        let metric = "palisade_storage_snapshots_total{outcome=\"written\"} 1";
        let has_later_blocks = server.get(&format!("/v1/blocks/{}", snapshot + 2)).0 == 200;
        (has_later_blocks && server.scrape().contains(metric)).then_some(())
    };
    poll(TIMEOUT, written).expect("a snapshot is written");
    let delay_ms = longest_delay_ms(&server, snapshot);
    pages::assert_all_pages_are_complete(&server);
    let dir = tempfile::tempdir().unwrap();
    let password = make_joining_home(dir.path(), &server, blocks - 98);
    let variables = [
        ("PALISADE__API__LISTEN", "127.0.0.1:0"),
        ("PALISADE__METRICS__LISTEN", "127.0.0.1:0"),
        ("PALISADE__KEYS__PASSWORD_FILE", password.as_str()),
    ];
    let clock = Stopwatch::start();
    let node = SingleNode::start_in(dir, &variables);
    let synced = || (node.json("/v1/status")["sync"]["state"] == "synced").then_some(());
    poll(TIMEOUT, synced).expect("the new node syncs");
    eprintln!(
        "joined a chain of {snapshot} blocks and {accounts} accounts in {:.1} s, with {} MiB at most; its peer has {} \
         MiB, and its snapshot delayed a block by {delay_ms} ms at most",
        clock.seconds(),
        node.memory_mib("VmHWM"),
        server.memory_mib("VmRSS"),
    );
    let height = node.started["height"].as_u64().unwrap();
    assert!(height >= snapshot, "{height}");
    let read = node.started["blocks_read"].as_u64().unwrap();
    assert!(read <= BLOCKS_READ_MAX, "{read} blocks read");
    let (status, text) = node.get("/v1/blocks/50");
    assert!(status == 404 && text.contains("block.pruned"), "{text}");
    let path = format!("/v1/blocks/{}", height + 3);
    let follows = || (node.get(&path).0 == 200).then(|| node.json(&path));
    let block = poll(TIMEOUT, follows).expect("the new node follows the chain");
    assert_eq!(block["id"], server.json(&path)["id"]);
}
