//! Shared helpers of the network tests: [`Node`], which runs the real network stack on loopback
//! with an in-memory chain and storage ([`World`]), signed test messages, and functions that wait
//! for conditions.
//!
//! A `seed` is the number of a test node. All keys and ids of the node are derived from it. Every
//! node admits the validators with seeds 1 to 8.

use std::cell::Cell;
use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use palisade_metrics::Registry;
use palisade_protocol::block::Header;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{BlockId, ChainId, Digest, Tag, ValidatorId, sha256, tagged_hash};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round, TimeMs};
use palisade_protocol::vote::{BodyPlace, Proposal, Vote, VoteKind};
use tokio::sync::mpsc::{Receiver, channel};

use super::world::World;
use crate::{
    BlobRequest, Config, ConsensusEvent, EventQueues, Metrics, Multiaddr, NetHandle, NetworkView,
    NodeInterface, NodeKey, PeerProof, Role, TcpSecurity, Topic, ValidatorIdentity, start,
};

/// Timeout for all conditions, far longer than any of them needs.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Number of gossip topics. A peer that has subscribed to all of them is ready to receive gossip.
const TOPIC_COUNT: usize = Topic::ALL.len();

pub fn validator(seed: u8) -> ValidatorId {
    ValidatorId(Digest([seed; 32]))
}

/// The session key of validator `seed`.
pub fn session_key(seed: u8) -> SecretKey {
    key(seed, b"session")
}

/// The consensus key of validator `seed`.
pub fn consensus_key(seed: u8) -> SecretKey {
    key(seed, b"consensus")
}

fn key(seed: u8, purpose: &[u8]) -> SecretKey {
    let bytes = sha256(&[&[seed], purpose].concat());
    SecretKey::from_bytes(bytes.as_bytes()).unwrap()
}

/// The secret of [`node_key`].
pub fn node_secret(seed: u8) -> SecretKey {
    SecretKey::from_bytes(sha256(&[seed, 99]).as_bytes()).unwrap()
}

pub fn node_key(seed: u8) -> NodeKey {
    NodeKey::from_secret(&node_secret(seed)).unwrap()
}

/// The entry of validator `seed` in the list of admitted validators.
pub fn member(seed: u8) -> ValidatorIdentity {
    ValidatorIdentity {
        validator: validator(seed),
        session_key: session_key(seed).public(),
        consensus_key: consensus_key(seed).public(),
        peer: None,
    }
}

/// A proof that node `seed` is the node of validator `seed`.
pub fn proof(seed: u8) -> PeerProof {
    let now_ms = crate::Clock::system().unix_ms();
    let peer = node_key(seed).peer_id();
    PeerProof::sign(&session_key(seed), &chain(), Role::Validator, validator(seed), peer, now_ms)
}

/// A prevote of validator `seed` for the block whose id is the hash of `block`.
pub fn vote(seed: u8, height: u64, round: u32, block: &[u8]) -> Signed<Vote> {
    let key = consensus_key(seed);
    let message = Vote {
        kind: VoteKind::Prevote,
        height: Height(height),
        round: Round(round),
        block: Some(BlockId(sha256(block))),
        signer: key.public(),
    };
    Signed::sign(message, &key, &chain())
}

/// The header of a block with this body.
pub fn header(body: &[u8]) -> Header {
    Header {
        height: Height(5),
        time_ms: TimeMs(1),
        body_hash: tagged_hash(Tag::Body, &[body]),
        builder: validator(1),
        ..Header::ZERO
    }
}

/// The id and the encoding of a block with this body.
pub fn block(body: &[u8]) -> (BlockId, Vec<u8>) {
    let header = header(body);
    (header.id(), [encode(&header), body.to_vec()].concat())
}

/// A proposal of validator `seed` for height 5, marked as having its block inline.
pub fn proposal(seed: u8, round: u32, block: BlockId) -> Signed<Proposal> {
    let key = consensus_key(seed);
    let message = Proposal {
        height: Height(5),
        round: Round(round),
        pol_round: None,
        block,
        body: BodyPlace::Inline,
        signer: key.public(),
    };
    Signed::sign(message, &key, &chain())
}

/// The transport that a test node listens on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Quic,
    Noise,
    Tls,
}

/// A running test node. Dropping it shuts the node down.
pub struct Node {
    pub handle: NetHandle,
    pub events: EventQueues,
    pub registry: Registry,
    pub world: Arc<World>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.handle.shutdown();
    }
}

/// Configuration of node `seed`, with the proof that it is validator `seed`.
pub fn config(seed: u8, transport: Transport) -> Config {
    let mut config = Config::new(chain(), node_key(seed), Role::Validator);
    config.ip_exempt = HashSet::from([IpAddr::from([127, 0, 0, 1])]);
    let listen = match transport {
        Transport::Quic => "/ip4/127.0.0.1/udp/0/quic-v1",
        Transport::Noise | Transport::Tls => "/ip4/127.0.0.1/tcp/0",
    };
    config.listen = vec![listen.parse().unwrap()];
    config.tcp_security = match transport {
        Transport::Tls => TcpSecurity::Tls,
        Transport::Noise | Transport::Quic => TcpSecurity::NoiseThenTls,
    };
    config.proof = Some(proof(seed));
    config
}

/// Configuration of a client node, which has no proof that it belongs to a validator.
pub fn stranger(seed: u8, transport: Transport) -> Config {
    let mut config = config(seed, transport);
    config.role = Role::Client;
    config.proof = None;
    config
}

impl Node {
    pub fn start(config: Config) -> Self {
        Self::start_in(config, Arc::new(World::default()))
    }

    /// Starts a node with the chain and storage in `world`, and waits until it listens.
    pub fn start_in(config: Config, world: Arc<World>) -> Self {
        let registry = Registry::new();
        let node = NodeInterface {
            admission: world.clone(),
            peer_store: world.clone(),
            blobs: world.clone(),
            chain: world.clone(),
        };
        let metrics = Metrics::new(&registry).unwrap();
        let (handle, events) = start(config, node, metrics).unwrap();
        let node = Self { handle, events, registry, world };
        node.handle.set_validators((1..=8).map(member).collect()).unwrap();
        node.wait("listening", |view| !view.listening.is_empty());
        node
    }

    /// Starts a node that dials `host`.
    pub fn join(mut config: Config, host: &Self) -> Self {
        config.static_peers = vec![host.address()];
        Self::start(config)
    }

    /// Like [`Self::join`], but also waits until both nodes see each other's gossip subscriptions.
    pub fn connect(config: Config, host: &Self) -> Self {
        let node = Self::join(config, host);
        node.wait_for_peers(1);
        let id = node.handle.peer_id();
        host.wait("the new peer has subscribed", |view| {
            let mut peers = view.peers.iter();
            peers.any(|row| row.peer == id && row.topics == TOPIC_COUNT)
        });
        node
    }

    pub fn broadcast_vote(&self, vote: &Signed<Vote>) {
        self.handle.broadcast_vote(vote).unwrap();
    }

    pub fn publish(&self, topic: Topic, bytes: Vec<u8>) {
        self.handle.publish(topic, bytes).unwrap();
    }

    pub fn fetch_chunk(&self, host: &Self, request: BlobRequest) {
        let peer = host.handle.peer_id();
        self.handle.fetch_chunk(peer, request).unwrap();
    }

    /// Handles the input messages of strangers, and all requests for outputs, as a node without
    /// any job does.
    pub fn ignore_deliveries(&mut self) {
        let mut inputs = std::mem::replace(&mut self.events.input, channel(1).1);
        let mut outputs = std::mem::replace(&mut self.events.output, channel(1).1);
        self.handle.spawn(async move { while inputs.recv().await.is_some() {} });
        self.handle.spawn(async move {
            while let Some(event) = outputs.recv().await {
                event.reply.send(Vec::new()).unwrap();
            }
        });
    }

    /// Shuts the node down and returns its storage, for a restart with [`Self::start_in`].
    pub fn stop(self) -> Arc<World> {
        let (world, mut ended) = (Arc::clone(&self.world), self.handle.ended());
        drop(self);
        block_on(async {
            ended.wait_for(|ended| *ended).await.unwrap();
        });
        world
    }

    /// The address of the node, with its peer id.
    pub fn address(&self) -> Multiaddr {
        let view = self.handle.view();
        view.listening[0].clone().with_p2p(self.handle.peer_id()).unwrap()
    }

    /// Waits until the node's [`NetworkView`] satisfies the condition. On a timeout, it panics with
    /// `description`.
    pub fn wait(
        &self,
        description: &str,
        condition: impl Fn(&NetworkView) -> bool,
    ) -> Arc<NetworkView> {
        self.wait_within(WAIT_TIMEOUT, description, condition)
    }

    /// Like [`Self::wait`], with a custom timeout. Use it if a slower mechanism, such as a
    /// connection timeout, would also make the condition true.
    pub fn wait_within(
        &self,
        limit: Duration,
        description: &str,
        condition: impl Fn(&NetworkView) -> bool,
    ) -> Arc<NetworkView> {
        let mut views = self.handle.watch_view();
        block_on(async {
            let waited = tokio::time::timeout(limit, views.wait_for(|view| condition(view)));
            match waited.await {
                Ok(Ok(view)) => Arc::clone(&view),
                other => {
                    panic!("{description}: {:?}; view {:?}", other.is_ok(), self.handle.view())
                }
            }
        })
    }

    /// Waits until exactly `count` peers have subscribed to all topics.
    pub fn wait_for_peers(&self, count: usize) {
        self.wait("subscribed peers", |view| {
            view.peers.iter().filter(|row| row.topics == TOPIC_COUNT).count() == count
        });
    }

    /// Waits for the next consensus event for which `pick` returns a value, and skips others.
    pub fn next<T>(
        &mut self,
        description: &str,
        pick: impl FnMut(ConsensusEvent) -> Option<T>,
    ) -> T {
        next(&mut self.events.consensus, description, pick)
    }

    pub fn next_vote(&mut self) -> Vote {
        self.next("a vote", |event| match event {
            ConsensusEvent::Vote { vote, .. } => Some(*vote.message()),
            _ => None,
        })
    }

    /// Consumes queued consensus events until `pick` returns true for one, and returns whether it
    /// did. Does not wait for new events.
    pub fn has(&mut self, mut pick: impl FnMut(ConsensusEvent) -> bool) -> bool {
        while let Ok(event) = self.events.consensus.try_recv() {
            if pick(event) {
                return true;
            }
        }
        false
    }

    /// The sum of a metric over all series that have these labels. For a histogram, it is the
    /// number of observations.
    pub fn metric(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let families = self.registry.gather();
        let family = families.iter().find(|family| family.name() == format!("palisade_{name}"));
        family
            .unwrap_or_else(|| panic!("no metric {name}"))
            .get_metric()
            .iter()
            .filter(|row| {
                labels.iter().all(|(label, value)| {
                    row.get_label()
                        .iter()
                        .any(|pair| pair.name() == *label && pair.value() == *value)
                })
            })
            .map(|row| {
                let observations = row.get_histogram().get_sample_count() as f64;
                row.get_counter().get_value() + row.get_gauge().get_value() + observations
            })
            .sum()
    }

    /// Polls a metric until it has this value.
    pub fn wait_count(&self, name: &str, labels: &[(&str, &str)], expected: f64) {
        self.wait_metric(name, labels, |count| count == expected);
    }

    /// Polls a metric until it satisfies the condition.
    pub fn wait_metric(
        &self,
        name: &str,
        labels: &[(&str, &str)],
        condition: impl Fn(f64) -> bool,
    ) {
        poll(&format!("{name} {labels:?}"), || condition(self.metric(name, labels)));
    }
}

/// Polls a condition every ten milliseconds; fails the test after [`WAIT_TIMEOUT`].
pub fn poll(description: &str, mut condition: impl FnMut() -> bool) {
    block_on(async {
        let waited = tokio::time::timeout(WAIT_TIMEOUT, async {
            while !condition() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        assert!(waited.await.is_ok(), "{description}: not within {WAIT_TIMEOUT:?}");
    });
}

/// Waits for the next event in `queue` for which `pick` returns a value, and discards earlier
/// events.
pub fn next<E, T>(
    queue: &mut Receiver<E>,
    description: &str,
    mut pick: impl FnMut(E) -> Option<T>,
) -> T {
    block_on(async {
        let found = tokio::time::timeout(WAIT_TIMEOUT, async {
            while let Some(event) = queue.recv().await {
                if let Some(found) = pick(event) {
                    return Some(found);
                }
            }
            None
        });
        match found.await {
            Ok(Some(found)) => found,
            Ok(None) => panic!("{description}: the network ended"),
            Err(_) => panic!("{description}: not within {WAIT_TIMEOUT:?}"),
        }
    })
}

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// Starts validators `1..=count` and waits until all of them are connected to each other.
pub fn cluster(count: u8, transport: Transport) -> Vec<Node> {
    cluster_of(count, |seed| config(seed, transport))
}

/// As [`cluster`], with the configuration that `config_of` returns for each seed.
pub fn cluster_of(count: u8, config_of: impl Fn(u8) -> Config) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for seed in 1..=count {
        let mut config = config_of(seed);
        config.static_peers = nodes.iter().map(Node::address).collect();
        nodes.push(Node::start(config));
    }
    for node in &nodes {
        node.wait("all known as validators", |view| {
            view.peers
                .iter()
                .filter(|row| row.validator.is_some() && row.topics == TOPIC_COUNT)
                .count()
                == usize::from(count) - 1
        });
    }
    nodes
}

thread_local! {
    static CHAIN: Cell<ChainId> = Cell::new(ChainId::of_genesis(b"palisade-local-net-tests"));
}

/// The chain id of the peers and messages that are created on this thread.
pub fn chain() -> ChainId {
    CHAIN.get()
}

/// Sets [`chain`] for this thread only, so that its peers can connect to a running testnet.
pub fn set_chain(chain: ChainId) {
    CHAIN.set(chain);
}
