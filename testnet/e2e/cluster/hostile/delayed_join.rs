//! Attacks on a node that joins from a snapshot: a seed that is flooded with address records, and
//! peers that answer first and then send false chunks, or send them slowly.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{join_all, select};
use libp2p::multiaddr::Protocol;
use palisade_clock::{Stopwatch, wall};
use palisade_fixtures::benchmark::assert_meets_target;
use palisade_fixtures::client::get;
use palisade_fixtures::cluster::{Cluster, JOB_GENESIS, NAMES, WAIT_TIMEOUT, poll};
use palisade_fixtures::generated_chain;
use palisade_metrics::Registry;
use palisade_net::{
    BlobAccess, BlobChunk, BlobRequest, Blobs, Clock, Multiaddr, NetConfig, NodeInterface,
    RequestProtocol, Role,
};
use palisade_net_fixtures::raw::{RawPeer, frame, protocol_name, record};
use palisade_net_fixtures::support::{TestPeer, TestTransport, chain, next, unstaked};
use palisade_net_fixtures::world::FakeBackend;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Digest, ValidatorId, sha256};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::snapshot::{
    SNAPSHOT_CHUNK_BYTES_MAX, SnapshotOffer, SnapshotRequest, SnapshotResponse,
};
use palisade_protocol::units::{Height, TimeMs};
use palisade_testnet::address_slot::SLOTS;
use palisade_testnet::files::NetDir;
use palisade_testnet::manifest::Manifest;
use palisade_testnet::setup::NetSetup;

use super::honest::connect_unstaked_peer;
use super::honest_jobs::settle_during;
use crate::extra_node::ExtraNode;

const NET_NAME: &str = "delayed-join";
/// Length of the generated chain. The validators soon write a snapshot, at height 1,000.
const BLOCKS: u64 = 998;
/// Accounts of that chain, which fill more than one chunk.
const ACCOUNTS: u64 = 5_000;
const CHECKPOINT: Height = Height(900);
/// The address of all peers that flood the seed.
const FLOODER: Ipv4Addr = Ipv4Addr::new(127, 187, 1, 1);
/// Number of those peers. Each sends 32 records.
const FLOODERS: u16 = 31;
/// Length of the false list whose chunks come slowly.
const SLOW_CHUNKS: u16 = 256;
/// Limit on the join, with the creation of the home. The slow false list alone takes a minute.
const JOIN_TIME_MAX: Duration = Duration::from_secs(30);

/// Starts four validators on a generated chain.
fn long_net() -> Cluster {
    let mut cluster = Cluster::planned(NET_NAME);
    let sections = NAMES.map(|name| format!("[node.{name}]\n")).concat();
    let manifest = format!("chain_name = \"palisade-local-1\"\n[genesis]\n{JOB_GENESIS}{sections}");
    let dir = NetDir::at(cluster.file(""));
    let manifest = Manifest::parse(&manifest).unwrap();
    let genesis_time = TimeMs(wall().0 - 500 * BLOCKS);
    let setup = NetSetup::local(NET_NAME, &dir, &manifest, *SLOTS.start());
    NetSetup { genesis_time, ..setup }.write().unwrap();
    generated_chain::make(&dir, NAMES[0], BLOCKS, ACCOUNTS).unwrap();
    let data = |name| dir.home(name).join("data");
    for name in &NAMES[1..] {
        let files = ["blocks", "state"].map(|files| data(NAMES[0]).join(files));
        let copied = Command::new("cp").arg("-a").args(files).arg(data(name)).status();
        assert!(copied.unwrap().success());
    }
    cluster.start_again(&[]);
    cluster
}

/// Waits until the first validator offers a snapshot.
fn true_offer(net: &Cluster) -> SnapshotOffer {
    let mut peer = connect_unstaked_peer(net, 50, "127.188.0.1");
    let validator = net.endpoint(NAMES[0]).peer_id.parse().unwrap();
    let offer = poll(WAIT_TIMEOUT, || {
        peer.handle.request_snapshot(validator, 0, &SnapshotRequest::Offer(CHECKPOINT)).unwrap();
        let offer = next(&mut peer.events.snapshot, "an offer", Some).response?;
        match decode_canonical(&offer) {
            Ok(SnapshotResponse::Offer(offer)) => Some(*offer),
            _ => None,
        }
    });
    offer.expect("a snapshot is written")
}

fn config_at(seed: u8, ip: &str) -> NetConfig {
    let listen = vec![format!("/ip4/{ip}/udp/0/quic-v1").parse().unwrap()];
    NetConfig { listen, allow_private: true, ..unstaked(seed, TestTransport::Quic) }
}

/// The chunks of a hostile peer, each of which takes `delay`.
struct SlowChunks {
    chunks: HashMap<Digest, Vec<u8>>,
    delay: Duration,
    requests: AtomicUsize,
}

impl Blobs for SlowChunks {
    fn chunk(&self, request: BlobRequest, _: BlobAccess) -> Option<BlobChunk> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        std::thread::sleep(self.delay);
        let bytes = self.chunks.get(&request.key)?.clone();
        Some(BlobChunk { size: bytes.len() as u64, bytes })
    }

    fn may_read(&self, _: BlobRequest, _: &[ValidatorId]) -> bool {
        false
    }

    fn has_hash(&self, _: &[u8], _: &Digest) -> bool {
        false
    }
}

/// Starts a peer that passes on `offer` with a false list of this many chunks, or with the true list
/// if the number is zero.
fn offering_peer(
    seed: u8,
    mut offer: SnapshotOffer,
    (false_chunks, delay): (u16, Duration),
) -> (TestPeer, Arc<SlowChunks>) {
    let chunk = |number: u16| {
        let mut bytes = vec![seed; SNAPSHOT_CHUNK_BYTES_MAX];
        bytes[..2].copy_from_slice(&number.to_be_bytes());
        (sha256(&bytes), bytes)
    };
    let chunks: HashMap<_, _> = (0..false_chunks).map(chunk).collect();
    if false_chunks > 0 {
        offer.manifest.chunks = chunks.keys().copied().collect();
    }
    let blobs = Arc::new(SlowChunks { chunks, delay, requests: AtomicUsize::new(0) });
    let world = Arc::new(FakeBackend::default());
    let registry = Registry::new();
    *world.snapshot.lock() = SnapshotResponse::Offer(Box::new(offer));
    let interface = NodeInterface {
        blobs: blobs.clone(),
        chain: world.clone(),
        ..NodeInterface::without_chain(world.clone())
    };
    let config = config_at(seed, &format!("127.188.{seed}.1"));
    let metrics = palisade_net::Metrics::new(&registry).unwrap();
    let (handle, events) = palisade_net::start(config, interface, metrics).unwrap();
    let node = TestPeer { handle, events, registry, world };
    node.wait("listening", |view| !view.listening.is_empty());
    (node, blobs)
}

/// Starts a peer that has nothing but address records: its own, and those of 31 invented peers.
/// Returns its address and the future that runs it.
async fn flooder(number: u16) -> (Multiaddr, impl Future<Output = ()>) {
    let listen = format!("/ip4/{FLOODER}/udp/0/quic-v1").parse().ok();
    let peer = RawPeer::start(listen, protocol_name(RequestProtocol::Peers)).await;
    let Some(Protocol::Udp(port)) = peer.address().iter().nth(1) else {
        panic!("{}", peer.address());
    };
    let now_ms = Clock::system().unix_ms();
    let mut response = 32_u64.to_be_bytes().to_vec();
    response.extend(record(&peer.node_key(), &chain(), now_ms, (FLOODER, port)));
    for invented in number * 31..(number + 1) * 31 {
        let key = SecretKey::from_bytes(sha256(&invented.to_be_bytes()).as_bytes()).unwrap();
        let [high, low] = invented.to_be_bytes();
        response.extend(record(&key, &chain(), now_ms, (Ipv4Addr::new(127, 189, high, low), 9)));
    }
    (peer.address().with_p2p(peer.peer_id()).unwrap(), peer.serve(frame(&response)))
}

/// Joins with these static peers, and returns the time until the new node is in sync.
fn join(net: &Cluster, peers: &[Multiaddr]) -> Duration {
    let checkpoint = net.block(NAMES[0], CHECKPOINT.next().0).history;
    let peers: Vec<String> = peers.iter().map(|peer| format!("--peer {peer}")).collect();
    let script = format!(
        "set -eu
        (umask 077 && echo secret > password)
        palisade --home host init --chain $1 --genesis-hash $2 --role full \
            --listen /ip4/127.0.0.1/udp/0/quic-v1 --checkpoint {checkpoint} {}
        palisade --home host --password-file password keys new --role peer",
        peers.join(" "),
    );
    let clock = Stopwatch::start();
    let node = ExtraNode::start(net, &script);
    let took = clock.elapsed();
    assert_eq!(get(&node.api, "/v1/blocks/50").body["code"], "block.pruned");
    assert_answers_name_their_heights(&node.api);
    took
}

/// The node lacks the first blocks, and every answer from its index says so.
fn assert_answers_name_their_heights(api: &str) {
    let id = "ab".repeat(32);
    let account = palisade_protocol::digest::Address([1; 20]);
    let lists =
        ["jobs", "evidence", "slashes", "search?q=bob", &format!("tx/{id}")].map(str::to_owned);
    let earnings = get(api, &format!("/v1/accounts/{account}/earnings")).body;
    assert!(earnings["complete_from_ms"].as_u64() > Some(0), "{earnings}");
    for path in lists.into_iter().chain([format!("accounts/{account}/txs")]) {
        let body = get(api, &format!("/v1/{path}")).body;
        assert!(body["covers"]["from"].as_u64() > Some(50), "{path}: {body}");
    }
    for path in [
        "jobs/ID",
        "jobs/ID/events",
        "jobs/ID/statement",
        "jobs/abababab",
        "tx/abababab",
        "blocks/ID",
        "evidence/ID",
    ] {
        let body = get(api, &format!("/v1/{}", path.replace("ID", &id))).body;
        assert!(body["detail"].to_string().contains("lacks the earlier ones"), "{path}: {body}");
    }
}

#[test]
#[ignore = "long: generates 1,000 blocks and 5,000 accounts"]
fn long_a_node_joins_despite_hostile_peers_and_a_flooded_seed() {
    join_under_attack();
}

#[test]
#[ignore = "speed: the join takes at most 30 s"]
fn speed_hostile_peers_and_a_flooded_seed_do_not_delay_a_join() {
    assert_meets_target("time to join", join_under_attack(), JOIN_TIME_MAX);
}

/// One address gives a seed 992 records, before the seed knows any validator. The new node is
/// configured with that seed and with three hostile peers, which therefore answer first. Returns the time
/// of the join.
fn join_under_attack() -> Duration {
    let net = long_net();
    let offer = true_offer(&net);
    // Four chunks are requested at a time, so the first peer sends one per second.
    let seconds = Duration::from_secs;
    let attacks = [(SLOW_CHUNKS, seconds(4)), (0, seconds(9)), (2, seconds(0))];
    let hostile = (51..).zip(attacks).map(|(seed, way)| offering_peer(seed, offer.clone(), way));
    let hostile: Vec<(TestPeer, Arc<SlowChunks>)> = hostile.collect();

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (static_peers, flooders): (Vec<_>, Vec<_>) =
        runtime.block_on(join_all((0..FLOODERS).map(flooder))).into_iter().unzip();
    // A seed that dials the flooders gets their records at once, instead of within minutes.
    let config = NetConfig { role: Role::Seed, static_peers, ..config_at(60, "127.190.0.1") };
    let attack = || {
        let seed = TestPeer::start(config);
        let answers = [("protocol", "peers"), ("outcome", "ok")];
        seed.wait_metric("p2p_requests_total", &answers, |count| count >= f64::from(FLOODERS));
        let bootnode: Multiaddr = net.endpoint(NAMES[0]).p2p.parse().unwrap();
        let validator = net.endpoint(NAMES[0]).peer_id.parse().unwrap();
        net.wait_until("the seed is connected to a validator", || {
            seed.handle.dial(bootnode.clone()).unwrap();
            seed.handle.view().peers.iter().any(|row| row.peer == validator)
        });
        let peers = hostile.iter().map(|(node, _)| node).chain([&seed]).map(TestPeer::address);
        (join(&net, &peers.collect::<Vec<_>>()), seed.stop().known.lock().len())
    };
    let (took, known) = settle_during(&net, || {
        std::thread::scope(|scope| {
            // The flooders run on this thread, until the sender is dropped.
            let (is_running, ended) = tokio::sync::oneshot::channel::<()>();
            let attack = scope.spawn(move || (attack(), is_running).0);
            drop(runtime.block_on(select(ended, Box::pin(join_all(flooders)))));
            attack.join().unwrap()
        })
    });
    println!("joined in {took:?}; the seed knows {known} peers");
    let requests = hostile.iter().map(|(_, chunks)| chunks.requests.load(Ordering::Relaxed));
    let requests: Vec<usize> = requests.collect();
    assert!(!requests.contains(&0), "a hostile peer was not asked: {requests:?}");
    assert!(requests[0] < SLOW_CHUNKS.into(), "the node waited for the whole false list");
    assert!(known < 100, "{known}");
    took
}
