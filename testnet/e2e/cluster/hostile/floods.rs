//! Goal: as many unstaked peers as a node accepts, each within its own rate limits, cost little memory
//! and crowd nobody out. Method: 64 peers from 64 networks send gossip that needs no signature and is
//! no offence: votes of a height far ahead, and gossipsub's control messages.

use std::io;
use std::time::Duration;

use futures::future::join_all;
use futures::{AsyncRead, AsyncWrite, AsyncWriteExt, StreamExt};
use libp2p::identity::Keypair;
use libp2p::request_response::{self, Behaviour, Codec, Event, ProtocolSupport};
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, StreamProtocol, Swarm, SwarmBuilder};
use palisade_fixtures::cluster::NAMES;
use palisade_net::{RequestProtocol, Topic};
use palisade_net_fixtures::raw::{RawCodec, frame, hello, protocol_name};
use palisade_net_fixtures::support::{WAIT_TIMEOUT, block_on, vote};
use palisade_protocol::envelope::seal_vote;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::founded_chain::{FoundedChain, PHASE, PhaseMeasurements};
use super::rpc::{
    graft, idontwant, ihave, iwant, prune, publish, rpc, subscribe, topic_name, unsubscribe,
};

const PEERS: u8 = 64;
/// Time between the dials of two peers, because a node limits its pending handshakes.
const DIAL_INTERVAL: Duration = Duration::from_millis(30);
/// Time between two RPCs of a peer.
const RPC_INTERVAL: Duration = Duration::from_millis(125);

#[derive(Clone, Copy, Debug)]
enum FloodKind {
    IgnoredMessages,
    ControlMessages,
}

impl FloodKind {
    /// Nodes count messages, so those among the control messages show that their RPCs were decoded.
    const fn messages_per_rpc(self) -> u32 {
        match self {
            // A third of a peer's rate limit, because the attackers share the processor with the nodes.
            Self::IgnoredMessages => 64,
            Self::ControlMessages => 4,
        }
    }
}

/// Generates the RPCs of one peer.
#[derive(Debug)]
struct Rpcs {
    flood: FloodKind,
    peer: u8,
    topic: String,
    /// A vote, of which only the signature is changed.
    vote: Vec<u8>,
    counter: u64,
}

impl Rpcs {
    fn new(flood: FloodKind, peer: u8) -> Self {
        let counter = u64::from_be_bytes(palisade_keystore::format::random().unwrap());
        let vote = seal_vote(&vote(1, 1 << 40, 0, b"block"));
        Self { flood, peer, topic: topic_name(Topic::Consensus), vote, counter }
    }

    /// Overwrites the end of `bytes`, so that no node has seen them before.
    fn unique(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        self.counter = self.counter.wrapping_add(1);
        *bytes.last_chunk_mut().unwrap() = self.counter.to_be_bytes();
        bytes
    }

    fn ids(&mut self, count: usize, length: usize) -> Vec<Vec<u8>> {
        (0..count).map(|_| self.unique(vec![0; length])).collect()
    }

    /// Less than the 4 KiB that a node decodes. Each peer keeps to one kind, because some kinds
    /// lower its score until gossipsub ignores all others.
    fn control_messages(&mut self) -> Vec<u8> {
        let topic = &self.topic.clone();
        let unknown_topic = &format!("{:01200}", self.counter);
        match self.peer % 8 {
            0 => ihave(topic, &self.ids(180, 20)),
            1 => ihave(topic, &self.ids(1, 4_000)),
            2 => iwant(&self.ids(180, 20)),
            3 => idontwant(&self.ids(180, 20)),
            4 => idontwant(&self.ids(1, 4_000)),
            5 => [graft(topic), prune(topic, 3_600)].concat().repeat(3),
            6 => [subscribe(unknown_topic), graft(unknown_topic), prune(unknown_topic, 3_600)]
                .concat(),
            _ => [unsubscribe(topic), subscribe(topic)].concat().repeat(3),
        }
    }

    fn next(&mut self) -> Vec<u8> {
        let mut fields = match self.flood {
            FloodKind::IgnoredMessages => Vec::new(),
            FloodKind::ControlMessages => self.control_messages(),
        };
        for _ in 0..self.flood.messages_per_rpc() {
            let vote = self.unique(self.vote.clone());
            fields.extend(publish(&self.topic, &vote));
        }
        rpc(&fields)
    }
}

/// Treats a gossip stream as a request without end, because a node accepts only a few such streams on a
/// connection. What the node sends is discarded.
#[derive(Clone, Copy, Debug)]
struct GossipStream;

impl Codec for GossipStream {
    type Protocol = StreamProtocol;
    type Request = Rpcs;
    type Response = ();

    async fn write_request<T>(
        &mut self,
        _: &StreamProtocol,
        io: &mut T,
        mut rpcs: Rpcs,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        io.write_all(&rpc(&Topic::ALL.map(|topic| subscribe(&topic_name(topic))).concat())).await?;
        let mut pace = interval(RPC_INTERVAL);
        pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            pace.tick().await;
            io.write_all(&rpcs.next()).await?;
            io.flush().await?;
        }
    }

    async fn read_request<T>(&mut self, _: &StreamProtocol, io: &mut T) -> io::Result<Rpcs>
    where
        T: AsyncRead + Unpin + Send,
    {
        futures::io::copy(io, &mut futures::io::sink()).await?;
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    async fn read_response<T>(&mut self, _: &StreamProtocol, _: &mut T) -> io::Result<()>
    where
        T: AsyncRead + Unpin + Send,
    {
        Ok(())
    }

    async fn write_response<T>(&mut self, _: &StreamProtocol, _: &mut T, (): ()) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        Ok(())
    }
}

#[derive(NetworkBehaviour)]
struct GossipFlooder {
    hello: Behaviour<RawCodec>,
    gossip: Behaviour<GossipStream>,
}

/// Starts a peer with a new identity, in a network of its own.
fn start_peer(number: u8) -> Swarm<GossipFlooder> {
    let config = request_response::Config::default().with_request_timeout(WAIT_TIMEOUT);
    let hello = [(protocol_name(RequestProtocol::Hello), ProtocolSupport::Outbound)];
    let gossip = [(StreamProtocol::new("/meshsub/1.2.0"), ProtocolSupport::Full)];
    let behaviour = GossipFlooder {
        hello: Behaviour::with_codec(RawCodec, hello, config.clone()),
        gossip: Behaviour::with_codec(GossipStream, gossip, config),
    };
    let builder = SwarmBuilder::with_existing_identity(Keypair::generate_secp256k1()).with_tokio();
    let mut swarm = builder.with_quic().with_behaviour(|_| behaviour).unwrap().build();
    let address = format!("/ip4/127.{}.0.1/udp/0/quic-v1", 100 + number);
    swarm.listen_on(address.parse().unwrap()).unwrap();
    swarm
}

/// Floods a node until it closes the connection.
async fn flood_node(
    swarm: &mut Swarm<GossipFlooder>,
    node: Multiaddr,
    flood: FloodKind,
    number: u8,
) {
    sleep(DIAL_INTERVAL * number.into()).await;
    swarm.dial(node).unwrap();
    loop {
        match swarm.select_next_some().await {
            SwarmEvent::ConnectionEstablished { peer_id, .. } => {
                swarm.behaviour_mut().hello.send_request(&peer_id, frame(&hello()));
            }
            SwarmEvent::Behaviour(GossipFlooderEvent::Hello(Event::Message { peer, .. })) => {
                swarm.behaviour_mut().gossip.send_request(&peer, Rpcs::new(flood, number));
            }
            SwarmEvent::ConnectionClosed { .. } | SwarmEvent::OutgoingConnectionError { .. } => {
                return;
            }
            _ => {}
        }
    }
}

/// Divides the peers among `nodes` for a phase. Also returns the share of the flood that has arrived.
fn measure(chain: &FoundedChain, flood: FloodKind, nodes: &[&str]) -> (PhaseMeasurements, f64) {
    let run_peer = async |number: u8| {
        let node = nodes[usize::from(number) % nodes.len()];
        let mut swarm = chain.beside(node, || start_peer(number));
        let address = chain.cluster.endpoint(node).p2p.parse().unwrap();
        timeout(PHASE, flood_node(&mut swarm, address, flood, number)).await.is_err()
    };
    let received = || chain.metric(nodes, "p2p_gossip_copies_total", &[]);
    let before = received();
    let mut stayed = 0;
    let figures = chain.measure(&format!("{flood:?} at {nodes:?}"), || {
        let peers = block_on(join_all((0..PEERS).map(run_peer)));
        stayed = peers.into_iter().filter(|has_stayed| *has_stayed).count();
    });
    let arrived = received() - before;
    let rpcs = f64::from(PEERS) * PHASE.div_duration_f64(RPC_INTERVAL);
    let planned = rpcs * f64::from(flood.messages_per_rpc());
    println!("{arrived} of {planned} messages arrived, and {stayed} peers stayed connected");
    (figures, arrived / planned)
}

/// At one validator, the peers take the most memory. At all four, the full node cannot avoid them.
#[test]
#[ignore = "long: compares block rates; needs root"]
fn long_floods_of_unstaked_peers_cost_little_memory_and_no_job() {
    let chain = FoundedChain::start(&[]);
    let usual = chain.measure("before", || ());
    let floods = [
        measure(&chain, FloodKind::ControlMessages, &["carol"]),
        measure(&chain, FloodKind::IgnoredMessages, &["alice"]),
        measure(&chain, FloodKind::IgnoredMessages, &NAMES),
    ];
    for (figures, arrived_share) in floods {
        figures.assert_unharmed(&usual);
        // Nodes may slow a flood down by reading less of it.
        assert!(arrived_share > 0.5, "too little of the flood has arrived");
    }
}
