//! What this node knows about its peers. [`Peers`] is the table of the connected ones.
//!
//! A peer *belongs* to a validator if it is the validator's node or one of its sentries. This
//! table counts only peers that have shown that with a [`PeerProof`]. Points in time are readings
//! of [`crate::Clock`].

pub(crate) mod address_book;
pub(crate) mod bans;
pub(crate) mod dial_targets;
pub(crate) mod eviction;
pub(crate) mod peer_score;
mod source;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::keys::PublicKey;

use crate::identity::node_address::ip_address;
use crate::identity::pass::{Pass, PassRefusal};
use crate::identity::peer_proof::PeerProof;
use crate::identity::role::Role;
use crate::wire::messages::{PeerTip, SessionId};
use crate::wire::topic::Topic;

/// The data by which the network recognises the peers of a validator. The node passes it to
/// [`crate::NetHandle::set_validators`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidatorIdentity {
    pub validator: ValidatorId,
    /// The key that signs the [`PeerProof`]s of the validator.
    pub session_key: PublicKey,
    /// The key that signs its votes and proposals.
    pub consensus_key: PublicKey,
    /// The node that the validator has registered on the chain. It is protected from bans even
    /// without a proof.
    pub peer: Option<PeerId>,
}

/// Whether the peer (inbound) or this node (outbound) opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Inbound,
    Outbound,
}

/// State of a connected peer, as the API reports it at `/v1/peers`.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerInfo {
    pub peer: PeerId,
    pub address: Multiaddr,
    pub direction: Direction,
    /// The effective role. A validator or sentry without a valid proof counts as a full node.
    pub role: Role,
    /// The validator that it has proved to belong to.
    pub validator: Option<ValidatorId>,
    /// For a sentry of several validators, the others.
    pub further_validators: Vec<ValidatorId>,
    /// Whether it is a sentry of this node, even if this node's validator is not admitted.
    pub is_own_sentry: bool,
    /// Agent string, as received: printable ASCII.
    pub agent: String,
    /// The last block that it claims to have.
    pub tip: PeerTip,
    /// Peer score: 0, or less after offences.
    pub score: f64,
    /// Number of messages and requests above a rate limit.
    pub rate_limited: u64,
    /// Number of gossip topics that it subscribes to.
    pub topics: usize,
    /// `muted` while all its gossip is dropped, and `open` otherwise.
    pub standing: &'static str,
}

impl PeerInfo {
    /// Whether the peer has proved to be the node or a sentry of this validator.
    #[must_use]
    pub fn belongs_to(&self, validator: &ValidatorId) -> bool {
        self.validator.as_ref() == Some(validator) || self.further_validators.contains(validator)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct PeerConnection {
    pub(crate) id: ConnectionId,
    pub(crate) address: Multiaddr,
    pub(crate) direction: Direction,
}

/// Contents of a peer's last handshake message, and the result of their verification.
#[derive(Clone, Debug)]
pub(crate) struct Handshake {
    pub(crate) session: SessionId,
    pub(crate) claimed_role: Role,
    pub(crate) agent: String,
    pub(crate) tip: PeerTip,
    pub(crate) proof: Option<PeerProof>,
    /// The first validator that `proof` or `further_proofs` name and that is among those passed to
    /// [`crate::NetHandle::set_validators`]. It is set only if its proof was valid at the last check.
    pub(crate) validator: Option<ValidatorId>,
    pub(crate) further_proofs: Vec<PeerProof>,
    /// The other admitted validators that the valid ones of `further_proofs` name.
    pub(crate) further_validators: Vec<ValidatorId>,
    pub(crate) passes: Vec<Pass>,
}

impl Handshake {
    /// The effective role. A validator or sentry without a valid proof counts as a full node.
    pub(crate) fn role(&self) -> Role {
        match (self.validator, &self.proof, self.claimed_role) {
            (Some(validator), Some(proof), _) if proof.validator == validator => proof.role,
            (Some(_), _, _) => Role::Sentry,
            (_, _, Role::Validator | Role::Sentry) => Role::Full,
            (_, _, claimed) => claimed,
        }
    }
}

/// State of a connected peer.
#[derive(Debug)]
pub(crate) struct ConnectedPeer {
    pub(crate) connections: Vec<PeerConnection>,
    /// Time of the first connection.
    pub(crate) since: Duration,
    pub(crate) handshake: Option<Handshake>,
    /// Why this node does not serve the peer. It is set until the peer's first `Hello` is checked.
    pub(crate) our_refusal: Option<PassRefusal>,
    /// Why the peer says that it does not serve this node.
    pub(crate) their_refusal: Option<PassRefusal>,
    /// If the peer is recognised by a pass: its expiry, in milliseconds since 1970.
    pub(crate) pass_expires_ms: Option<u64>,
    /// This node's id of the session. That of the peer is in `handshake`.
    pub(crate) session: SessionId,
    /// Whether this node is closing its connections.
    pub(crate) is_closing: bool,
    /// Whether the proofs of its last `Hello` have yet to be verified.
    pub(crate) has_new_proofs: bool,
    /// When it last delivered a new valid message other than a wallet's, which anybody can create.
    pub(crate) useful_at: Option<Duration>,
    /// Whether it has sent a `status` request since this node last sent its own to all peers.
    pub(crate) has_asked_status: bool,
    pub(crate) muted_until: Option<Duration>,
    /// Number of messages and requests above a rate limit.
    pub(crate) rate_limited: u64,
    /// Number of responses to this peer that are being read from disk, unless it is an unstaked peer.
    pub(crate) disk_reads: usize,
    /// Number of consecutive silence windows without gossip ([`crate::NetConfig::silence_window`]).
    pub(crate) silent_windows: u32,
    /// The gossip topics that the peer subscribes to.
    pub(crate) topics: BTreeSet<Topic>,
    /// The IP address at which the peer sees this node.
    pub(crate) observed_ip: Option<IpAddr>,
    /// Earliest time of the next [`crate::ConsensusEvent::PeerAhead`] about this peer.
    pub(crate) next_ahead_event_at: Duration,
    /// The nodes whose own messages the peer says it gets directly (`crate::gossip::direct`).
    pub(crate) direct_links: BTreeSet<PeerId>,
    /// The same list of this node, as the peer knows it. `None` if a request has failed since.
    pub(crate) direct_links_sent: Option<BTreeSet<PeerId>>,
}

impl ConnectedPeer {
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        ip_address(&self.connections.first()?.address)
    }

    /// Its connections that were opened in this direction.
    pub(crate) fn opened(&self, direction: Direction) -> impl Iterator<Item = &PeerConnection> {
        self.connections.iter().filter(move |connection| connection.direction == direction)
    }

    /// Whether this node and the peer recognise each other.
    pub(crate) const fn is_mutual(&self) -> bool {
        self.our_refusal.is_none() && self.their_refusal.is_none()
    }

    /// The peer's refusal of this node, unless it comes from a stranger that has dialled in.
    pub(crate) fn credible_refusal(&self) -> Option<PassRefusal> {
        let is_dialled = self.opened(Direction::Outbound).next().is_some();
        self.their_refusal.filter(|_| is_dialled || self.our_refusal.is_none())
    }

    pub(crate) fn standing(&self) -> PeerStanding {
        if !self.is_mutual() {
            PeerStanding::NoHandshake
        } else if self.muted_until.is_some() {
            PeerStanding::Muted
        } else {
            PeerStanding::Open
        }
    }

    /// The validator that the peer has proved to belong to.
    pub(crate) fn validator(&self) -> Option<ValidatorId> {
        self.handshake.as_ref().and_then(|handshake| handshake.validator)
    }

    /// As [`Self::validator`], but `None` for a sentry.
    pub(crate) fn validator_of_node(&self) -> Option<ValidatorId> {
        self.handshake.as_ref().filter(|handshake| handshake.role() == Role::Validator)?.validator
    }
}

#[derive(Debug, Default)]
pub(crate) struct Peers {
    connected: HashMap<PeerId, ConnectedPeer>,
}

impl Peers {
    pub(crate) fn add_connection(
        &mut self,
        peer: PeerId,
        connection: PeerConnection,
        now: Duration,
    ) {
        let entry = self.connected.entry(peer).or_insert_with(|| ConnectedPeer {
            connections: Vec::new(),
            since: now,
            handshake: None,
            our_refusal: Some(PassRefusal::NoPass),
            their_refusal: None,
            pass_expires_ms: None,
            session: SessionId::random(),
            is_closing: false,
            has_new_proofs: false,
            useful_at: None,
            has_asked_status: false,
            muted_until: None,
            rate_limited: 0,
            disk_reads: 0,
            silent_windows: 0,
            topics: BTreeSet::new(),
            observed_ip: None,
            next_ahead_event_at: Duration::ZERO,
            direct_links: BTreeSet::new(),
            direct_links_sent: Some(BTreeSet::new()),
        });
        entry.connections.push(connection);
    }

    /// Removes a connection; returns the peer if that was its last one.
    pub(crate) fn remove_connection(
        &mut self,
        peer: &PeerId,
        connection: ConnectionId,
    ) -> Option<ConnectedPeer> {
        let entry = self.connected.get_mut(peer)?;
        entry.connections.retain(|open| open.id != connection);
        if !entry.connections.is_empty() {
            return None;
        }
        self.connected.remove(peer)
    }

    pub(crate) fn get(&self, peer: &PeerId) -> Option<&ConnectedPeer> {
        self.connected.get(peer)
    }

    pub(crate) fn get_mut(&mut self, peer: &PeerId) -> Option<&mut ConnectedPeer> {
        self.connected.get_mut(peer)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&PeerId, &ConnectedPeer)> {
        self.connected.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut ConnectedPeer)> {
        self.connected.iter_mut()
    }

    /// Whether the peer has proved to belong to a validator.
    pub(crate) fn is_validator(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(|peer| peer.validator().is_some())
    }

    /// All validators that the peer has proved to belong to.
    pub(crate) fn validators_of(&self, peer: &PeerId) -> Vec<ValidatorId> {
        let handshake = self.get(peer).and_then(|peer| peer.handshake.as_ref());
        let proved =
            |h: &Handshake| h.validator.iter().chain(&h.further_validators).copied().collect();
        handshake.map(proved).unwrap_or_default()
    }

    pub(crate) fn is_connected(&self, peer: &PeerId) -> bool {
        self.connected.contains_key(peer)
    }

    pub(crate) fn is_handshaked(&self, peer: &PeerId) -> bool {
        self.connected.get(peer).is_some_and(|peer| peer.handshake.is_some())
    }

    /// Whether this node serves the peer (`crate::connections::access_control`).
    pub(crate) fn is_recognised(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(|peer| peer.our_refusal.is_none())
    }

    /// See [`ConnectedPeer::is_mutual`].
    pub(crate) fn is_mutual(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(ConnectedPeer::is_mutual)
    }

    /// The [mutually recognised](ConnectedPeer::is_mutual) peers, in the order of [`Self::handshaked`].
    pub(crate) fn mutual(&self) -> Vec<PeerId> {
        self.handshaked().into_iter().filter(|peer| self.is_mutual(peer)).collect()
    }

    /// Peers whose handshake is complete, those that belong to validators first. Otherwise they have
    /// the order of the hash map, which a peer cannot influence by its choice of an id.
    pub(crate) fn handshaked(&self) -> Vec<PeerId> {
        let mut peers: Vec<(&PeerId, &ConnectedPeer)> =
            self.connected.iter().filter(|(_, peer)| peer.handshake.is_some()).collect();
        peers.sort_by_key(|(_, peer)| peer.validator().is_none());
        peers.into_iter().map(|(id, _)| *id).collect()
    }

    /// The nodes of validators that have the messages of `signer` without forwarding, including itself.
    pub(crate) fn reached_directly_by(&self, signer: &PeerId) -> Vec<PeerId> {
        self.iter()
            .filter(|(_, peer)| peer.validator_of_node().is_some())
            .filter(|(id, peer)| *id == signer || peer.direct_links.contains(signer))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Whether `peers` contains all subscribers of a topic.
    pub(crate) fn are_all_subscribers(&self, topic: Topic, peers: &[PeerId]) -> bool {
        let mut served = self.iter().filter(|(_, peer)| peer.is_mutual());
        served.all(|(id, peer)| !peer.topics.contains(&topic) || peers.contains(id))
    }

    /// Whether any mutually recognised peer subscribes to a topic.
    pub(crate) fn has_subscriber(&self, topic: Topic) -> bool {
        let subscribes = |peer: &ConnectedPeer| peer.is_mutual() && peer.topics.contains(&topic);
        self.connected.values().any(subscribes)
    }

    /// The IP address of this node that its outbound peers report most often. Inbound peers do not
    /// count, because an attacker can run any number of them.
    pub(crate) fn observed_ip(&self) -> Option<IpAddr> {
        let dialled =
            self.connected.values().filter(|peer| peer.opened(Direction::Outbound).count() > 0);
        let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
        for ip in dialled.filter_map(|peer| peer.observed_ip) {
            *counts.entry(ip).or_default() += 1;
        }
        counts.into_iter().max_by_key(|(_, count)| *count).map(|(ip, _)| ip)
    }

    /// Connected peers with a valid [`PeerProof`]. Being registered on the chain is not enough.
    pub(crate) fn validators(&self) -> HashSet<PeerId> {
        self.connected
            .iter()
            .filter(|(_, peer)| peer.validator().is_some())
            .map(|(id, _)| *id)
            .collect()
    }
}

/// Label of a peer's transport in metrics.
pub(crate) fn peer_transport_label(peer: &ConnectedPeer) -> &'static str {
    peer.connections.first().map_or("tcp", |connection| transport_label(&connection.address))
}

/// Label of the transport of an address in metrics.
pub(crate) fn transport_label(address: &Multiaddr) -> &'static str {
    let quic = address.iter().any(|part| matches!(part, Protocol::QuicV1));
    if quic { "quic" } else { "tcp" }
}

/// Determines which gossip messages a peer may send.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum PeerStanding {
    /// The peer may send nothing, and gets nothing: its handshake is not complete, or has
    /// ended in a refusal.
    #[default]
    NoHandshake,
    /// The peer may send on all topics, within its rate limits.
    Open,
    /// The peer exceeded a limit and may send nothing for a while. Messages that it sends anyway
    /// count as further offences.
    Muted,
}
