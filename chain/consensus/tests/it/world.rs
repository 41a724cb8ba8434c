//! Simulated network for the consensus tests. A [`ConsensusWorld`] holds the nodes and a queue of events,
//! which it delivers in the order of virtual time.
//!
//! `driver.rs` performs the effects of the machines and checks these invariants:
//! - O1: all nodes commit the same block at a height.
//! - O2: each commit certificate verifies against the validator set of its height.
//! - O3: no honest key signs two values for one height, round and step, even across crashes.
//! - W: a node sends a message or commits a block only after the write-ahead log records and the
//!   last-signed watermark that it depends on are durable.
//! - A1: no honest validator is accused of equivocation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use palisade_consensus::message_admission::MessageAdmission;
use palisade_consensus::{
    CertifiedBlock, Input, Machine, OutgoingMessage, Peer, ReceivedMessage, TimerId, Timing, WalSeq,
};
use palisade_protocol::digest::{BlockId, ChainId, Digest, ValidatorId, sha256};
use palisade_protocol::envelope::{EnvelopeHeader, seal_proposal, seal_vote};
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::params::Params;
use palisade_protocol::roster::{Priorities, Roster};
use palisade_protocol::signed::Signed;
use palisade_protocol::signing::{Guard, SignPoint};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};
use palisade_protocol::vote::{Certificate, CommitCertificate, RelayedCertificate};

use crate::node::ConsensusNode;

/// A message on the simulated network.
#[derive(Clone, Debug)]
pub(crate) enum NetworkMessage {
    Gossip(OutgoingMessage),
    BodyRequest(BlockId),
    Body(BlockId, Arc<[u8]>),
    /// Block sync: a request for the decided blocks from this height on.
    HeightRequest(Height),
    /// The answer to a `HeightRequest`.
    Synced(Height, Vec<CertifiedBlock>),
}

#[derive(Clone, Debug)]
pub(crate) enum WorldEvent {
    Deliver {
        from: usize,
        to: usize,
        wire: NetworkMessage,
    },
    /// An event within one node. It is dropped if the node has crashed or restarted since.
    Local {
        node: usize,
        incarnation: u64,
        event: LocalEvent,
    },
}

#[derive(Clone, Debug)]
pub(crate) enum LocalEvent {
    Timer(TimerId),
    Durable(WalSeq),
    Input(Box<Input>),
    Committed(Height),
}

/// The faults of a run. They are pure functions, so that a run depends only on its seed.
pub(crate) struct InjectedFaults {
    /// Whether the network drops a message.
    pub(crate) lose: fn(now: u64, from: usize, to: usize, &NetworkMessage) -> bool,
    /// Whether the block built for this height and round fails validation.
    pub(crate) is_invalid: fn(Height, Round) -> bool,
    /// How far the timestamp of that block is ahead of the local clock.
    pub(crate) early_by_ms: fn(now: u64, Height, Round) -> u64,
    /// Whether a request for decided blocks is dropped, given how many heights the node is behind.
    pub(crate) drop_block_request: fn(gap: u64) -> bool,
    /// The validator set of each height.
    pub(crate) set: fn(Height) -> ValidatorSet,
    /// Maximum time until a log batch is durable, in milliseconds.
    pub(crate) disk_ms: u64,
    /// Time until a signature arrives; `None` while the signer is down.
    pub(crate) signer_ms: fn(now: u64, node: usize) -> Option<u64>,
}

impl Default for InjectedFaults {
    fn default() -> Self {
        Self {
            lose: |_, _, _, _| false,
            is_invalid: |_, _| false,
            early_by_ms: |_, _, _| 0,
            drop_block_request: |_| false,
            set: |_| members(4),
            disk_ms: 8,
            signer_ms: |_, _| Some(0),
        }
    }
}

pub(crate) struct ConsensusWorld {
    /// Virtual time in milliseconds.
    pub(crate) now: u64,
    pub(crate) nodes: Vec<ConsensusNode>,
    pub(crate) faults: InjectedFaults,
    /// The remote signers, by their keys.
    pub(crate) guards: BTreeMap<PublicKey, Guard>,
    /// The block that was committed first at each height (invariant O1).
    pub(crate) ids: BTreeMap<Height, BlockId>,
    /// Running hash of all effects, for comparing runs.
    pub(crate) trace: Digest,
    /// Number of messages rejected with `MessageAdmission::NotAllowed`.
    pub(crate) not_allowed: u64,
    /// Number of messages that were broadcast again.
    pub(crate) repeated: u64,
    /// Nodes whose machines are not started; the test sends their messages itself.
    pub(crate) byzantine: BTreeSet<usize>,
    /// Nodes that answer requests for decided blocks with one block, after 1.7 s.
    pub(crate) slow: BTreeSet<usize>,
    /// Heights at which any node prevoted nil.
    pub(crate) nil_prevotes: BTreeSet<Height>,
    /// Pending events by time and sequence number.
    events: BTreeMap<(u64, u64), WorldEvent>,
    last_event_seq: u64,
    /// State of the random number generator.
    pub(crate) random: u64,
    /// Digest of each message sent, by signer and by height, round and step (invariant O3).
    pub(crate) signed: BTreeMap<(PublicKey, SignPoint), Digest>,
}

pub(crate) fn chain() -> ChainId {
    ChainId::of_genesis(b"palisade-local")
}

pub(crate) fn secret(index: usize) -> SecretKey {
    SecretKey::from_bytes(&[u8::try_from(index + 1).unwrap(); 32]).unwrap()
}

pub(crate) fn peer(index: usize) -> Peer {
    Peer::new(&[index as u8])
}

/// A block sync answer that contains one block.
pub(crate) fn blocks_response(
    peer: Peer,
    block: Arc<[u8]>,
    certificate: CommitCertificate,
) -> Input {
    Input::BlocksResponse {
        peer,
        from: certificate.height,
        blocks: vec![CertifiedBlock { block, certificate }],
    }
}

pub(crate) fn member(index: usize, power: u64) -> ValidatorEntry {
    let id = ValidatorId(sha256(&[index as u8]));
    ValidatorEntry { id, consensus_key: secret(index).public(), power }
}

pub(crate) fn members(count: usize) -> ValidatorSet {
    ValidatorSet::new((0..count).map(|index| member(index, 10)).collect())
}

/// The proposer order of a height.
pub(crate) fn roster(set: fn(Height) -> ValidatorSet, height: Height) -> Roster {
    let mut priorities = Priorities::default();
    for earlier in 1..height.0 {
        priorities.advance(&set(Height(earlier)));
    }
    Roster::new(height, priorities.advance(&set(height)), set(height))
}

pub(crate) fn timing() -> Timing {
    let interval = palisade_protocol::units::TimeMs(500);
    Timing::from(&Params {
        block_interval_ms: interval,
        idle_block_interval_ms: interval,
        ..Params::local()
    })
}

impl ConsensusWorld {
    pub(crate) fn new(count: usize, seed: u64, faults: InjectedFaults) -> Self {
        let mut world = Self {
            now: 0,
            nodes: Vec::new(),
            faults,
            guards: BTreeMap::new(),
            ids: BTreeMap::new(),
            trace: Digest::ZERO,
            not_allowed: 0,
            repeated: 0,
            byzantine: BTreeSet::new(),
            slow: BTreeSet::new(),
            nil_prevotes: BTreeSet::new(),
            events: BTreeMap::new(),
            last_event_seq: 0,
            random: seed,
            signed: BTreeMap::new(),
        };
        for index in 0..count {
            world.nodes.push(ConsensusNode::validator(index));
        }
        world
    }

    pub(crate) fn boot_all(&mut self) {
        (0..self.nodes.len())
            .filter(|n| !self.byzantine.contains(n))
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|n| self.boot(n));
    }

    /// Starts four validators without faults.
    pub(crate) fn started(seed: u64) -> Self {
        let mut world = Self::new(4, seed, InjectedFaults::default());
        world.boot_all();
        world
    }

    pub(crate) fn machine(&self, node: usize) -> &Machine {
        self.nodes[node].machine.as_ref().unwrap()
    }

    pub(crate) fn boot(&mut self, node: usize) {
        let effects = self.nodes[node].boot(self.faults.set);
        self.perform(node, effects);
        if self.nodes[node].doppelganger_check {
            self.connect(node);
        }
    }

    /// Exchanges heights between a node and all other running nodes, as their handshakes would.
    fn connect(&mut self, node: usize) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            if self.nodes[other].machine.is_none() {
                continue;
            }
            for (to, from) in [(node, other), (other, node)] {
                let peer = peer(from);
                let tip = self.tip(from);
                self.step(to, Input::Status { peer, tip });
            }
        }
    }

    /// Returns a pseudo-random number in `0..bound` (splitmix64).
    pub(crate) fn draw(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound
    }

    fn schedule(&mut self, delay: u64, event: WorldEvent) {
        self.last_event_seq += 1;
        self.events.insert((self.now + delay, self.last_event_seq), event);
    }

    /// Schedules an event within a node, `delay` milliseconds from now.
    pub(crate) fn local(&mut self, node: usize, delay: u64, event: LocalEvent) {
        let incarnation = self.nodes[node].incarnation;
        self.schedule(delay, WorldEvent::Local { node, incarnation, event });
    }

    pub(crate) fn send(&mut self, from: usize, to: usize, wire: NetworkMessage) {
        if !(self.faults.lose)(self.now, from, to, &wire) {
            let delay = 5 + self.draw(20);
            self.schedule(delay, WorldEvent::Deliver { from, to, wire });
        }
    }

    pub(crate) fn send_all(&mut self, from: usize, message: &OutgoingMessage) {
        for to in (0..self.nodes.len()).filter(|to| *to != from) {
            self.send(from, to, NetworkMessage::Gossip(message.clone()));
        }
    }

    /// Runs until `done` holds. Returns false if `limit_ms` passes or the events run out first.
    pub(crate) fn run_until(&mut self, limit_ms: u64, done: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + limit_ms;
        while !done(self) {
            let Some(((time, _), event)) = self.events.pop_first() else {
                return false;
            };
            if time > end {
                self.schedule(time - self.now, event);
                self.now = end;
                return false;
            }
            self.now = time;
            self.handle(event);
        }
        true
    }

    pub(crate) fn run_for(&mut self, ms: u64) {
        self.run_until(ms, |_| false);
    }

    /// The heights, rounds and steps at which this key has signed a message.
    pub(crate) fn signed_by(&self, key: PublicKey) -> Vec<SignPoint> {
        let own = self.signed.keys().filter(|(signer, _)| *signer == key);
        own.map(|(_, point)| *point).collect()
    }

    pub(crate) fn tip(&self, node: usize) -> Height {
        self.nodes[node].tip()
    }

    fn handle(&mut self, event: WorldEvent) {
        match event {
            WorldEvent::Deliver { from, to, wire } => self.deliver(from, to, wire),
            WorldEvent::Local { node, incarnation, event }
                if self.nodes[node].incarnation == incarnation =>
            {
                match event {
                    LocalEvent::Timer(id) => self.step(node, Input::Timeout(id)),
                    LocalEvent::Durable(seq) => {
                        self.nodes[node].sync_disk(seq);
                        self.step(node, Input::Durable(seq));
                    }
                    LocalEvent::Input(input) => self.step(node, *input),
                    LocalEvent::Committed(height) => {
                        let roster = roster(self.faults.set, height.plus(2));
                        self.step(node, Input::Committed { height, roster });
                    }
                }
            }
            WorldEvent::Local { .. } => {}
        }
    }

    pub(crate) fn step(&mut self, node: usize, input: Input) {
        let Some(machine) = self.nodes[node].machine.as_mut() else {
            return;
        };
        machine.set_time(std::time::Duration::from_millis(self.now));
        let effects = machine.step(input);
        self.perform(node, effects);
    }

    fn deliver(&mut self, from: usize, to: usize, wire: NetworkMessage) {
        let sender = peer(from);
        match wire {
            NetworkMessage::Gossip(message) => self.gossip(sender, to, message),
            NetworkMessage::BodyRequest(id) => {
                let block = self.nodes[to].machine.as_ref().and_then(|m| m.window().block(&id));
                if let Some(block) = block.or_else(|| self.nodes[to].block_of(id)) {
                    self.send(to, from, NetworkMessage::Body(id, block));
                }
            }
            NetworkMessage::Body(id, block) => self.step(to, Input::Block(sender, id, block)),
            NetworkMessage::HeightRequest(height) => {
                let mut blocks = self.nodes[to].decided_from(height);
                if self.slow.contains(&to) {
                    blocks.truncate(1);
                    let wire = NetworkMessage::Synced(height, blocks);
                    self.schedule(1_700, WorldEvent::Deliver { from: to, to: from, wire });
                } else {
                    self.send(to, from, NetworkMessage::Synced(height, blocks));
                }
            }
            NetworkMessage::Synced(from, blocks) => {
                let peer = sender;
                self.step(to, Input::BlocksResponse { peer, from, blocks });
            }
        }
    }

    /// Delivers a gossip message at once, with the checks of the real network: first admission by
    /// header, then verification of the signature.
    pub(crate) fn gossip(&mut self, sender: Peer, to: usize, message: OutgoingMessage) {
        let header = match &message {
            OutgoingMessage::Vote(vote) => EnvelopeHeader::parse(&seal_vote(vote)).ok(),
            OutgoingMessage::Proposal(proposal, _) => {
                EnvelopeHeader::parse(&seal_proposal(proposal, &[])).ok()
            }
            OutgoingMessage::Certificate(_) => None,
        };
        let Some(machine) = &self.nodes[to].machine else {
            return;
        };
        if let Some(header) = header {
            match machine.window().admit(&header) {
                MessageAdmission::Admit | MessageAdmission::Late => {}
                MessageAdmission::Ahead => {
                    let tip = header.height.previous();
                    return self.step(to, Input::Status { peer: sender, tip });
                }
                MessageAdmission::NotAllowed => {
                    self.not_allowed += 1;
                    return;
                }
                _ => return,
            }
        }
        match message {
            OutgoingMessage::Vote(vote) => {
                if let Ok(vote) = vote.verify(&chain()) {
                    self.step(to, Input::Message(sender, ReceivedMessage::Vote(vote)));
                }
            }
            OutgoingMessage::Proposal(proposal, block) => {
                let id = proposal.message.block;
                if let Ok(proposal) = proposal.verify(&chain()) {
                    self.step(
                        to,
                        Input::Message(sender.clone(), ReceivedMessage::Proposal(proposal)),
                    );
                    if let Some(block) = block {
                        self.step(to, Input::Block(sender, id, block));
                    }
                }
            }
            OutgoingMessage::Certificate(certificate) => self.relay(sender, to, certificate),
        }
    }

    /// Delivers a certificate in an envelope that is signed with a key specific to `sender`.
    pub(crate) fn relay(&mut self, sender: Peer, to: usize, certificate: Certificate) {
        let relay = secret(100 + usize::from(sender.as_bytes()[0]));
        let message = RelayedCertificate { certificate, signer: relay.public() };
        let verified = Signed::sign(message, &relay, &chain()).verify(&chain()).unwrap();
        self.step(to, Input::Message(sender, ReceivedMessage::Certificate(verified)));
    }
}
