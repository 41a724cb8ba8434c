//! Avoids forwarding votes, proposals and reports between validators that are directly connected. A
//! validator sends its own messages to all its peers, so forwarded copies are almost always
//! redundant.
//!
//! 1. A validator tells the others which nodes deliver their messages to it directly ([`links`]).
//!    They stop forwarding to it what they get from those signers themselves.
//! 2. Twice a second it sends one of them an inventory of its [`recent_messages`], and gets back
//!    those that it lacks: messages that were lost or withheld, and the other half of a double vote.
//! 3. A message that was repaired in this way is forwarded like any gossip, and its signer leaves
//!    the list of step 1 for a while.
//!
//! A list changes only what its own sender receives, so a false one harms nobody else. Sentries and
//! full nodes take no part: they receive and forward everything.
//! `docs/design/network.md` says which alternatives fail.

mod links;
mod recent_messages;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::MessageId;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::envelope::{EnvelopeHeader, EnvelopeKind};
use palisade_protocol::units::Height;

use self::links::DirectLinks;
use self::recent_messages::{RecentMessage, RecentMessages};
use super::message_history::message_digest;
use super::validation_results::PendingMessages;
use super::verify::{EnvelopeSource, VerifyJob};
use super::vote_slots::has_slot;
use crate::connections::Connections;
use crate::environment::Environment;
use crate::identity::node_key::WirePeerId;
use crate::identity::role::Role;
use crate::peers::{ConnectedPeer, PeerStanding, Peers, ValidatorIdentity};
use crate::requests::outbound::{OutboundRequests, RequestKind};
use crate::swarm::gossip_settings::message_id;
use crate::wire::messages::{Envelopes, RepairRequest};
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::topic::{Topic, topic_of};
use crate::wire::{LENGTH_BYTES, WireError};

/// Number of peers that get a changed list at a time. When a validator of a large set restarts, the
/// lists of all others change at once.
const LISTS_AT_A_TIME: usize = 8;
/// A node that has not voted for this many heights forwards everything. It would otherwise send no
/// gossip at all, and its peers would take its connections for broken.
const SILENT_HEIGHTS_MAX: u64 = 3;
/// The interval between inventories while this node has no recent message, as between the blocks of an idle
/// testnet. Peers offer a message for longer than this, so a node that has missed all of them still finds out.
const QUIET_INTERVAL: Duration = Duration::from_secs(2);

/// The header of a vote, proposal or validator transaction. Certificates and evidence are rare, and
/// are always forwarded.
pub(super) fn repairable_header(envelope: &[u8]) -> Option<EnvelopeHeader> {
    EnvelopeHeader::parse(envelope).ok().filter(is_repairable)
}

fn is_repairable(header: &EnvelopeHeader) -> bool {
    has_slot(header.kind) || header.kind == EnvelopeKind::ValidatorTx
}

pub(crate) struct DirectDelivery {
    env: Arc<Environment>,
    /// The admitted validators by their consensus keys and session keys.
    signers: HashMap<[u8; 33], ValidatorId>,
    links: DirectLinks,
    recent: RecentMessages,
    /// Messages from responses that may still await verification, each with the peer that sent it.
    repaired: HashSet<(PeerId, MessageId)>,
    /// The peers that have had an inventory since the last time that all had one.
    compared: HashSet<PeerId>,
    compared_at: Duration,
    last_voted: Option<Height>,
}

impl DirectDelivery {
    pub(super) fn new(env: Arc<Environment>) -> Self {
        Self {
            env,
            signers: HashMap::new(),
            links: DirectLinks::default(),
            recent: RecentMessages::default(),
            repaired: HashSet::new(),
            compared: HashSet::new(),
            compared_at: Duration::ZERO,
            last_voted: None,
        }
    }

    pub(crate) fn set_validators(&mut self, identities: &[ValidatorIdentity]) {
        let keys = |identity: &ValidatorIdentity| {
            [identity.consensus_key, identity.session_key]
                .map(|key| (*key.as_bytes(), identity.validator))
        };
        self.signers = identities.iter().flat_map(keys).collect();
    }

    /// Records a message of this node.
    pub(super) fn on_published(&mut self, envelope: &[u8]) {
        if let Some(header) = repairable_header(envelope)
            && let Some(digest) = message_digest(&header, envelope)
            && self.env.config.role == Role::Validator
        {
            self.remember(&header, digest, envelope);
            if has_slot(header.kind) {
                self.last_voted = Some(header.height);
            }
        }
    }

    /// Records a new message whose signature is verified, even if its height is over.
    pub(super) fn on_verified(&mut self, peers: &Peers, job: &VerifyJob) {
        if !is_repairable(&job.header) || self.env.config.role != Role::Validator {
            return;
        }
        self.remember(&job.header, job.digest, &job.bytes);
        let (EnvelopeSource::Gossip(id), Some(validator)) =
            (&job.source, self.signers.get(&job.header.signer))
        else {
            return;
        };
        if self.repaired.contains(&(job.peer, id.clone())) {
            self.env.metrics.pull_repairs.inc();
            self.links.on_loss(validator, self.env.now());
        } else if self.is_signer(peers, &job.peer, &job.header) {
            self.links.on_delivery(*validator, job.peer);
        }
    }

    fn remember(&mut self, header: &EnvelopeHeader, digest: Digest, envelope: &[u8]) {
        let envelope = envelope.to_vec();
        let received_at = self.env.now();
        self.recent.add(RecentMessage { signer: header.signer, digest, envelope, received_at });
    }

    /// Whether `peer` is the node of the validator that has signed a message.
    fn is_signer(&self, peers: &Peers, peer: &PeerId, header: &EnvelopeHeader) -> bool {
        let validator = peers.get(peer).and_then(ConnectedPeer::validator_of_node);
        validator.is_some_and(|validator| self.signers.get(&header.signer) == Some(&validator))
    }

    /// The peers that need no copy of a message that `source` has just delivered. There are none if
    /// the message could not be kept for a repair.
    pub(super) fn peers_to_skip(
        &self,
        peers: &Peers,
        source: &PeerId,
        envelope: &[u8],
    ) -> Vec<PeerId> {
        let is_recent =
            |voted: Height| voted.plus(SILENT_HEIGHTS_MAX) > self.env.node.chain.tip().height;
        let may_skip = repairable_header(envelope)
            .is_some_and(|header| self.is_signer(peers, source, &header))
            && !self.recent.is_full()
            && self.last_voted.is_some_and(is_recent);
        if may_skip { peers.reached_directly_by(source) } else { Vec::new() }
    }

    /// Sends an inventory to the next validator, and the list of direct links to some that lack it.
    pub(crate) fn send_requests(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
    ) {
        let partners: BTreeSet<PeerId> = (connections.peers().iter())
            .filter(|(_, peer)| peer.validator_of_node().is_some())
            .filter(|(_, peer)| peer.standing() == PeerStanding::Open)
            .map(|(id, _)| *id)
            .collect();
        self.recent.expire(self.env.now());
        self.links.update(&partners, self.env.now());
        let working = self.links.working();
        let none = BTreeSet::new();
        self.env.metrics.direct_validators.set(i64::try_from(working.len()).unwrap_or(i64::MAX));

        let random = RandomState::new();
        let mut idle = connections.peers().mutual();
        idle.retain(|peer| outbound.is_idle(*peer, RequestProtocol::Repair));
        idle.sort_by_cached_key(|peer| random.hash_one(peer));
        let compared = self.next_to_compare(idle.iter().filter(|peer| partners.contains(peer)));
        // Mesh peers get the list first, because they are the ones that forward.
        let mesh = connections.behaviour().gossip_filter.mesh(Topic::Consensus);
        idle.sort_by_key(|peer| !mesh.contains(peer));
        let mut lists_left = LISTS_AT_A_TIME;
        for id in idle {
            let Some(peer) = connections.peers_mut().get_mut(&id) else { continue };
            let mut request = RepairRequest::default();
            // A peer that is never asked for repairs must forward everything.
            let list = if partners.contains(&id) { &working } else { &none };
            if lists_left > 0 && peer.direct_links_sent.as_ref() != Some(list) {
                lists_left -= 1;
                peer.direct_links_sent = Some(list.clone());
                request.direct = Some(list.iter().copied().map(WirePeerId).collect());
            }
            if compared == Some(id) {
                request.inventory = Some(self.recent.inventory(random.hash_one("salt")));
            }
            if request != RepairRequest::default() {
                outbound.request(connections, id, encode(&request), RequestKind::Repair);
            }
        }
    }

    /// Gives each candidate a turn before any has a second one.
    fn next_to_compare<'a>(
        &mut self,
        candidates: impl Iterator<Item = &'a PeerId>,
    ) -> Option<PeerId> {
        let now = self.env.now();
        let is_due = !self.recent.is_empty() || now >= self.compared_at + QUIET_INTERVAL;
        if self.links.is_empty() || !is_due {
            return None;
        }
        let next = *candidates.min_by_key(|peer| self.compared.contains(*peer))?;
        if self.compared.contains(&next) {
            self.compared.clear();
        }
        self.compared.insert(next);
        self.compared_at = now;
        Some(next)
    }

    /// Answers a request. Only the nodes of validators get messages, as only they are skipped.
    pub(crate) fn serve(&self, peers: &mut Peers, id: &PeerId, request: RepairRequest) -> Vec<u8> {
        let mut missing = Vec::new();
        if let Some(peer) = peers.get_mut(id) {
            if let Some(direct) = request.direct {
                peer.direct_links = direct.0.into_iter().map(|link| link.0).collect();
            }
            if let Some(inventory) = &request.inventory
                && peer.validator_of_node().is_some()
            {
                missing = self.recent.missing_from(inventory, self.env.now());
            }
        }
        // Envelopes that do not fit are skipped, so that a long one does not hold up the others.
        let mut bytes_left = RequestProtocol::Repair.response_bytes_max() - LENGTH_BYTES;
        missing.retain(|envelope| {
            let rest = bytes_left.checked_sub(LENGTH_BYTES + envelope.len());
            rest.inspect(|rest| bytes_left = *rest).is_some()
        });
        encode(&Envelopes::from_iter(missing))
    }

    /// Passes the envelopes of a response to gossipsub, so that they are deduplicated, validated
    /// and forwarded as if the peer had gossiped them.
    pub(super) fn on_response(
        &mut self,
        connections: &mut Connections,
        pending: &PendingMessages,
        peer: PeerId,
        envelopes: Vec<Vec<u8>>,
    ) -> Result<(), WireError> {
        let standing = connections.peers().get(&peer).map(ConnectedPeer::standing);
        if envelopes.is_empty() || standing != Some(PeerStanding::Open) {
            return Ok(());
        }
        self.repaired.retain(|(_, id)| pending.contains(id));
        for envelope in envelopes {
            let header =
                repairable_header(&envelope).ok_or(WireError::Value("repaired message"))?;
            let topic = topic_of(header.kind);
            let id = message_id(self.env.topics.hash(topic).as_str(), &envelope);
            if !pending.contains(&id) {
                self.repaired.insert((peer, id));
                connections.behaviour_mut().gossip_filter.inject(peer, topic, envelope);
            }
        }
        Ok(())
    }
}
