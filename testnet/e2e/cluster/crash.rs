//! Goal: a validator that is killed at any moment recovers without losing data or signing twice.
//! Method: kill each node in turn while clients send transfers. Every transfer that was reported as
//! included must be on all nodes afterwards, at the reported height.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use palisade_fixtures::cli::{Cli, number, text};
use palisade_fixtures::cluster::{Cluster, NAMES};

/// Number of kills in the long test.
const MANY_KILLS: usize = 30;
/// Paying accounts. Each thread has its own, so that no thread waits for the nonce of another.
const CLIENTS: [&str; 3] = ["client-1", "client-2", "client-3"];

/// A transfer that a node reported as included, with the reported height.
struct ReportedTransfer {
    tx: String,
    height: u64,
}

#[test]
fn killed_nodes_lose_nothing_and_sign_nothing_twice() {
    kill_during_payments(NAMES.len());
}

#[test]
#[ignore = "long: kills each node at least three times"]
fn long_repeatedly_killed_nodes_lose_nothing() {
    kill_during_payments(MANY_KILLS);
}

fn kill_during_payments(kills: usize) {
    let net = Cluster::start("crash", &["--doppelganger-check"]);
    let faucet = net.account("faucet").address.clone();
    let apis: Vec<(&str, String)> = NAMES.iter().map(|node| (*node, net.api(node))).collect();
    let genesis = net.file("genesis.toml");
    // The name of the node that is down, or an empty string.
    let victim = Mutex::new("");
    let stop = AtomicBool::new(false);
    let paid = AtomicUsize::new(0);
    let reported = std::thread::scope(|scope| {
        let clients: Vec<_> = CLIENTS
            .iter()
            .map(|client| {
                let apis = &apis;
                let victim = &victim;
                let signals = (&stop, &paid);
                let faucet = &faucet;
                let genesis = &genesis;
                scope.spawn(move || pay(client, faucet, genesis, apis, victim, signals))
            })
            .collect();
        // Catch a panic to stop the clients first. Otherwise the scope would wait for them forever.
        let kill_result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            kill_in_turn(&net, kills, &victim, &paid);
        }));
        stop.store(true, Ordering::Relaxed);
        let reported: Vec<ReportedTransfer> =
            clients.into_iter().flat_map(|thread| thread.join().unwrap()).collect();
        if let Err(panic) = kill_result {
            std::panic::resume_unwind(panic);
        }
        reported
    });
    eprintln!("{} transfers under {kills} kills", reported.len());
    assert!(
        reported.len() >= kills,
        "only {} transfers under {kills} kills: no load",
        reported.len()
    );
    let max_height = reported.iter().map(|transfer| transfer.height).max().unwrap_or_default();
    net.wait(&format!("height > {max_height} && agree && all(synced, validators)"));
    assert_transfers_are_included(&net, &reported);
    net.assert_no_penalties(&NAMES);
    net.assert_holds(&["agree", "audit_ok"]);
}

/// Kills and restarts the nodes one after another. After each restart, waits until the node has a
/// new block and the clients have made at least one transfer per kill.
fn kill_in_turn(net: &Cluster, kills: usize, victim: &Mutex<&'static str>, paid: &AtomicUsize) {
    for round in 0..kills {
        let node = NAMES[round % NAMES.len()];
        *victim.lock().unwrap() = node;
        let height = net.height(node);
        net.testnet("fault", &["kill", node]);
        assert_eq!(net.process(node)["state"], "killed", "round {round}");
        // Every third node stays down for two blocks. The others restart immediately.
        if round % 3 == 2 {
            net.wait(&format!("height >= {}", height + 2));
        }
        net.testnet("fault", &["resume", node]);
        net.wait(&format!("height({node}) > {height} && height > {height}"));
        let after = net.process(node);
        assert_eq!(after["state"], "running", "{node} after round {round}: {after}");
        assert_eq!(number(&after["restarts"]), 1 + (round / NAMES.len()) as u64, "{after}");
        *victim.lock().unwrap() = "";
        net.wait_until("another payment", || paid.load(Ordering::Relaxed) > round);
    }
}

/// Sends transfers until `stop` is set and counts them in `paid`. It uses the nodes in turn, except
/// for `victim`.
fn pay(
    client: &str,
    to: &str,
    genesis: &std::path::Path,
    apis: &[(&'static str, String)],
    victim: &Mutex<&'static str>,
    (stop, paid): (&AtomicBool, &AtomicUsize),
) -> Vec<ReportedTransfer> {
    let cli = Cli::new();
    let home = cli.path("home");
    std::fs::create_dir_all(&home).unwrap();
    std::fs::copy(genesis, home.join("genesis.toml")).unwrap();
    let mut reported = Vec::new();
    let mut node_index = client.len();
    while !stop.load(Ordering::Relaxed) {
        node_index += 1;
        let (node, api) = &apis[node_index % apis.len()];
        if *victim.lock().unwrap() == *node {
            continue;
        }
        let home = home.to_str().unwrap();
        let args =
            ["--home", home, "--api", api, "--key", client, "account", "transfer", to, "1upal"];
        let output = cli.run(&args);
        // If a node is killed during a request, the command fails and the outcome is unknown.
        if output.code == 0 {
            assert_eq!(output.document["result"]["applied"], true, "{}", output.document);
            let tx = text(&output.document["tx"]).to_owned();
            paid.fetch_add(1, Ordering::Relaxed);
            reported.push(ReportedTransfer { tx, height: number(&output.document["height"]) });
        }
    }
    reported
}

/// Checks that each transaction is exactly once in the reported block, on every node.
fn assert_transfers_are_included(net: &Cluster, reported: &[ReportedTransfer]) {
    let mut heights: Vec<u64> = reported.iter().map(|transfer| transfer.height).collect();
    heights.sort_unstable();
    heights.dedup();
    for node in NAMES {
        for height in &heights {
            let block = net.block(node, *height);
            for transfer in reported.iter().filter(|transfer| transfer.height == *height) {
                let found = block.txs.iter().filter(|tx| tx.to_string() == transfer.tx).count();
                assert_eq!(found, 1, "{node}: {} at height {height}: {block:?}", transfer.tx);
            }
        }
    }
}
