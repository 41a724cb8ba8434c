//! Goal: a killed node recovers, signs again, and never signs conflicting messages. Method: three
//! nodes run in this process and the fourth in another one, which is killed at varying moments.

use std::io::Read;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use palisade_actors::byzantine::{NoProfiles, Profiles};
use palisade_net::Multiaddr;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Height;

use crate::cluster::{InProcessCluster, genesis, is_signed_by};
use crate::fake::{FakeEngine, RunGate};
use crate::node::start_node;

/// Environment variables that pass the home directory and the peers to the child process.
const HOME_VAR: &str = "PALISADE_TEST_HOME";
const PEERS_VAR: &str = "PALISADE_TEST_PEERS";
const FOURTH: usize = 3;

/// Entry point of the child process. It runs the fourth node until the parent closes stdin.
fn run_fourth_node(home: &Path) {
    let peers = std::env::var(PEERS_VAR).unwrap();
    let peers: Vec<Multiaddr> = peers.split(',').map(|text| text.parse().unwrap()).collect();
    let profiles: Arc<dyn Profiles> = Arc::new(NoProfiles);
    let _node = start_node(
        &genesis(4),
        home,
        FOURTH,
        (peers, |_, _| ()),
        None,
        &profiles,
        FakeEngine { gate: RunGate::default(), memory_bytes: u64::MAX },
    )
    .unwrap();
    let mut buffer = [0];
    while std::io::stdin().read(&mut buffer).is_ok_and(|count| count > 0) {}
}

/// Starts the fourth node in a child process, by running this test binary again.
fn spawn(cluster: &InProcessCluster) -> Child {
    let peers: Vec<String> = cluster.addresses().iter().map(Multiaddr::to_string).collect();
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "killed::a_killed_node_comes_back_and_signs", "--nocapture"])
        .env(HOME_VAR, cluster.home(FOURTH))
        .env(PEERS_VAR, peers.join(","))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// Waits until a block above this height carries the fourth node's signature.
fn wait_signature(cluster: &InProcessCluster, key: PublicKey, above: Height) -> Height {
    let signed = cluster.wait(0, "a signature of the killed node", |snapshot| {
        snapshot.height > above && is_signed_by(snapshot, key)
    });
    signed.height
}

#[test]
fn a_killed_node_comes_back_and_signs() {
    if let Some(path) = std::env::var_os(HOME_VAR) {
        return run_fourth_node(Path::new(&path));
    }
    let mut cluster = InProcessCluster::new(4);
    for index in 0..FOURTH {
        cluster.start_node(index);
    }
    let key = cluster.genesis.validators[FOURTH].consensus_pk;
    let mut child = spawn(&cluster);
    let mut height = wait_signature(&cluster, key, Height(0));
    for round in 0..5 {
        // Vary the number of blocks between the node's first signature and the kill.
        cluster.wait(0, "the height of the kill", |s| s.height >= height.plus(round % 3));
        child.kill().unwrap();
        child.wait().unwrap();
        let killed_at = cluster.node(0).snapshot().height;
        cluster.wait(0, "two blocks without the killed node", |s| s.height >= killed_at.plus(2));
        let restarted_at = cluster.node(0).snapshot().height;
        child = spawn(&cluster);
        height = wait_signature(&cluster, key, restarted_at);
    }
    child.kill().unwrap();
    child.wait().unwrap();
    cluster.assert_no_faults();
    // Check that it has the same blocks on disk as the others.
    cluster.start_node(FOURTH);
    let tip = cluster.node(0).snapshot().height;
    cluster.wait_height(tip.0);
    cluster.assert_agreement();
}
