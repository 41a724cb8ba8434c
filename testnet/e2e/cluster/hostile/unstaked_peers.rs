//! Attacks of peers without stake: validators that were only registered, floods of requests for
//! public data, and silence when a seat searches for its input. They share one testnet with the rules
//! of the network preset, and a full node beside it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use libp2p::Multiaddr;
use palisade_api::validators::ValidatorState;
use palisade_fixtures::benchmark::assert_meets_target;
use palisade_fixtures::cli::{arg, list, text};
use palisade_fixtures::client::Client;
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::metrics::metric;
use palisade_fixtures::paths::example;
use palisade_net::{PeerProof, RequestProtocol, Role, Topic};
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame, hello, protocol_name};
use palisade_net_fixtures::support::{
    TestPeer, block_on, chain, consensus_key, node_key, session_key, set_chain,
};
use palisade_protocol::digest::{Digest, ValidatorId, sha256};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::tensor::Dtype;
use palisade_protocol::tx::{HostKeys, Registrant, TxBody, Unbond};
use palisade_sdk::npy;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::honest::connect_unstaked_peer;
use super::honest_jobs::{JobDelay, settle_during, settle_during_with};
use crate::extra_node::ExtraNode;

/// The seeds of the validators that are registered and never run.
const ENTRIES: std::ops::Range<u8> = 100..150;
const FULL_NODE_PORT: &str = "8651";

#[test]
fn registered_validators_get_no_privileges() {
    let net = start_net();
    settle_during(&net, || registered_validators_are_unstaked_peers(&net));
    net.assert_holds(&["supply_conserved", "slashes == 0"]);
}

#[test]
#[ignore = "long: floods two nodes for up to a minute"]
fn long_large_inputs_arrive_despite_floods_and_silence() {
    let net = start_net();
    send_large_inputs_among_hostile_peers(&net);
    net.assert_holds(&["supply_conserved", "slashes == 0"]);
}

/// How many blocks pass while 4 MiB are hashed, sent and run depends on the machine.
#[test]
#[ignore = "speed: a job with a large input takes at most ten more blocks"]
fn speed_peers_without_stake_get_no_privileges_and_delay_no_job() {
    let net = start_net();
    settle_during(&net, || registered_validators_are_unstaked_peers(&net));
    let delay = send_large_inputs_among_hostile_peers(&net);
    assert_meets_target("blocks for the slowest job", delay.slowest_blocks, delay.blocks_max());
}

fn start_net() -> Cluster {
    let funds =
        ENTRIES.map(|seed| format!("\"{}\" = \"10100 PAL\"\n", operator(seed).public().address()));
    let manifest = format!(
        "chain_name = \"palisade-local-1\"\n[genesis]\npreset = \"network\"\n\
         idle_block_time = \"500ms\"\n[genesis.fund]\n{}{}",
        funds.collect::<String>(),
        NAMES.map(|name| format!("[node.{name}]\n")).concat(),
    );
    let net = Cluster::of_manifest("unstaked", &manifest);
    net.wait("height >= 2 && agree && all(signing, validators)");
    net
}

fn operator(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32]).unwrap()
}

/// Registers all [`ENTRIES`]. All but the last then withdraw their stake.
fn register_entries(net: &Cluster) {
    let mut client = Client::new(net, "client-1");
    let bond = client.genesis.params.self_bond_min;
    let send = |client: &Client, body| {
        let tx = client.sign(client.tx(body));
        net.wait_until("the transaction is admitted", || client.send(&tx).status == 202);
    };
    for seed in ENTRIES {
        client.key = operator(seed);
        let operator = client.key.public().address();
        let consensus = &consensus_key(seed);
        let session = &session_key(seed);
        let keys = HostKeys { consensus, session };
        let moniker = format!("entry-{seed}");
        let peer = node_key(seed).peer_id().to_string();
        let registrant = Registrant { chain: client.chain, operator, nonce: 0 };
        send(&client, TxBody::RegisterValidator(registrant.register(moniker, peer, bond, keys)));
    }
    for seed in ENTRIES.start..ENTRIES.end - 1 {
        client.key = operator(seed);
        send(&client, TxBody::Unbond(Unbond { amount: bond }));
    }
    net.wait_until("the stake is withdrawn", || {
        let rows = net.validators("alice").into_values();
        rows.filter(|row| row.state == ValidatorState::Unbonding).count() == ENTRIES.len() - 1
    });
}

/// An entry that has withdrawn its stake, and one with the minimum bond, present valid proofs and then misbehave.
fn registered_validators_are_unstaked_peers(net: &Cluster) -> [TestPeer; 2] {
    register_entries(net);
    let peers = || net.ask("alice", &["status", "--peers"]);
    let find = |rows: &Value, node: &TestPeer| {
        list(rows).iter().find(|row| row["peer_id"] == node.handle.peer_id().to_string()).cloned()
    };
    let hellos = || requests(net, "hello", "served");
    [ENTRIES.start, ENTRIES.end - 1].map(|seed| {
        let before = hellos();
        let node = connect_unstaked_peer(net, seed, &format!("127.187.{seed}.1"));
        let id = ValidatorId::derive(&chain(), &operator(seed).public().address(), 0);
        let peer = node.handle.peer_id();
        let now = palisade_net::Clock::system().unix_ms();
        let proof = PeerProof::sign(&session_key(seed), &chain(), Role::Validator, id, peer, now);
        node.handle.set_proofs(proof, Vec::new()).unwrap();
        net.wait_until("alice has the proof", || hellos() >= before + 2.0);
        let document = peers();
        assert_eq!(find(&document["peers"], &node).unwrap()["validator"], Value::Null);
        let validators = list(&document["peers"]).iter().filter(|row| row["role"] == "validator");
        assert_eq!(validators.count(), NAMES.len() - 1, "{document}");
        // The peer of a validator would not be banned.
        net.wait_until("the entry is banned", || {
            let _is_queued = node.handle.publish(Topic::Consensus, vec![seed; 100]).is_ok();
            find(&peers()["bans"], &node).is_some()
        });
        node
    })
}

/// The number of requests at alice with this outcome.
fn requests(net: &Cluster, protocol: &str, outcome: &str) -> f64 {
    let labels = [("protocol", protocol), ("outcome", outcome)];
    metric(&net.endpoint("alice").metrics, "p2p_requests_total", &labels)
}

/// Alice and a full node take turns to accept jobs with an input of 4 MiB. Sixteen unstaked peers flood
/// each of them, and four at each validator never respond.
fn send_large_inputs_among_hostile_peers(net: &Cluster) -> JobDelay {
    set_chain(net.genesis().chain_id);
    let address = |name| net.endpoint(name).p2p.parse::<Multiaddr>().unwrap();
    let ip = net.endpoint("alice").p2p.split('/').nth(2).unwrap();
    let listen = format!("/ip4/{ip}/udp/{FULL_NODE_PORT}/quic-v1");
    let script = format!(
        "set -eu\n(umask 077 && echo secret > password)\n\
         palisade --home host init --chain $1 --genesis-hash $2 --role full --moniker own \
         --listen {listen} --peer $3\n\
         palisade --home host --password-file password keys new --role peer\n"
    );
    let full_node = ExtraNode::start(net, &script);

    // The model is the public file: `echo`, with a `doc_string` (field 6) of one chunk.
    let echo = std::fs::read(example("demo/echo.onnx")).unwrap();
    let file = [&echo[..], &[0x32, 0x80, 0x80, 0x10], &[b'x'; 1 << 18]].concat();
    let model = net.cli.path("echo.onnx");
    let input = net.cli.path("x.npy");
    std::fs::write(&model, &file).unwrap();
    let array = npy::Array { dtype: Dtype::F32, dims: vec![1 << 20], elements: vec![0; 4 << 20] };
    std::fs::write(&input, npy::write(&array).unwrap()).unwrap();

    let apis = [net.api("alice"), full_node.api.clone()];
    let submitted = AtomicUsize::new(0);
    let submit = || {
        let api = &apis[submitted.fetch_add(1, Ordering::SeqCst) % 2];
        let ran = net.try_ask_at(api, &["run", "--no-wait", arg(&model), "--input", arg(&input)]);
        assert_eq!(ran.code, 0, "{}", ran.stderr);
        text(&ran.document["job"]).to_owned()
    };
    let runtime = Runtime::new().unwrap();
    let hosts = AtomicUsize::new(0);
    let connect = async |address: Multiaddr, protocol| {
        let host = hosts.fetch_add(1, Ordering::SeqCst);
        let from = format!("/ip4/127.188.{}.{}/udp/0/quic-v1", host % 250, 1 + host / 250 % 250);
        let mut raw = RawPeer::dial(address, from.parse().ok(), protocol_name(protocol)).await?;
        matches!(raw.send_hello(frame(&hello())).await, RawReply::Answered(_)).then_some(raw)
    };
    let (silent, delay) = settle_during_with(net, submit, || {
        let targets = NAMES.repeat(4).into_iter().map(address);
        let silent = join_all(targets.map(|target| connect(target, RequestProtocol::Blob)));
        let silent: Vec<RawPeer> =
            runtime.block_on(silent).into_iter().map(Option::unwrap).collect();
        // A whole job goes through each node during the flood, unless one fails.
        let end = submitted.load(Ordering::SeqCst) + 3;
        let clock = palisade_net::Clock::system();
        let is_over = || submitted.load(Ordering::SeqCst) >= end || clock.now().as_secs() > 60;
        let flood = async |number: usize| {
            let target = [address("alice"), listen.parse().unwrap()][number % 2].clone();
            let (protocol, request, count) = costly_request(number / 2, sha256(&file));
            while !is_over() {
                let Some(raw) = &mut connect(target.clone(), protocol).await else { continue };
                for _ in 0..8 {
                    raw.send_requests(count, &frame(&request));
                    let _hangs_up = tokio::time::timeout(PAUSE, raw.disconnected()).await;
                }
            }
        };
        block_on(join_all((0..32).map(flood)));
        println!("the flood lasted {:?}", clock.now());
        silent
    });
    let served = requests(net, "blob", "served");
    println!("{} connections of unstaked peers; alice served {served} chunks", hosts.into_inner());
    assert!(served > 200.0, "the flood has not reached alice: {served}");
    let _in_its_runtime = runtime.enter();
    drop(silent);
    delay
}

/// Time between two bursts of a flooding peer.
const PAUSE: Duration = Duration::from_millis(500);

/// A request, and how many of them a peer may send in each [`PAUSE`] without exceeding its limits.
fn costly_request(number: usize, file: Digest) -> (RequestProtocol, Vec<u8>, usize) {
    match number {
        0 | 1 => (RequestProtocol::Sync, 1_u64.to_be_bytes().to_vec(), 2),
        2 => (RequestProtocol::Snapshot, vec![0; 8], 1),
        _ => (RequestProtocol::Blob, [file.as_ref(), &[0; 9]].concat(), 8),
    }
}
