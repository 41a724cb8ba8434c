//! Recovers votes and proposals that gossip did not deliver, with [`RequestProtocol::Voteset`].
//!
//! There are two triggers:
//! - Consensus asks for an exchange of votes when a round takes long.
//! - This node drops a consensus message, for example because a queue is full. It then marks the
//!   round as incomplete and requests the round's messages on a later tick.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use libp2p::PeerId;
use palisade_protocol::codec::encode;
use palisade_protocol::envelope::EnvelopeHeader;
use palisade_protocol::units::{Height, Round};

use super::message_history::signed_part;
use super::vote_slots::has_slot;
use crate::connections::Connections;
use crate::environment::Environment;
use crate::peers::Peers;
use crate::requests::outbound::{OutboundRequests, RequestKind};
use crate::wire::messages::{Envelopes, VoteKey, VotesetRequest};
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::topic::{Topic, topic_of};
use crate::wire::{List, WireError};

/// Maximal number of rounds marked as incomplete; the lowest rounds are dropped first.
const INCOMPLETE_ROUNDS_MAX: usize = 64;
/// Maximal number of rounds requested again in one tick.
const ROUNDS_PER_TICK: usize = 4;

/// The result of serving a [`VotesetRequest`].
pub(crate) struct ServedVoteset {
    /// The encoded response: the votes and proposals of the round that the peer lacks.
    pub(crate) response: Vec<u8>,
    /// The envelopes that the peer has offered and this node lacks. They are not validated yet.
    pub(crate) offered: Vec<Vec<u8>>,
}

/// Both sides of the exchange of votes.
pub(crate) struct MissingVotes {
    env: Arc<Environment>,
    /// Rounds whose votes are requested again, because this node has dropped some.
    incomplete_rounds: BTreeSet<(Height, Round)>,
    /// Counts the requests for incomplete rounds, so that each goes to different peers.
    incomplete_round_requests: usize,
}

impl MissingVotes {
    pub(super) const fn new(env: Arc<Environment>) -> Self {
        Self { env, incomplete_rounds: BTreeSet::new(), incomplete_round_requests: 0 }
    }

    /// Exchanges the votes and proposal of a round with all peers that belong to validators. If no
    /// such peer is connected, it exchanges them with all peers. Only the first few
    /// messages are offered, which need not include our own; a peer gets the rest when it asks.
    pub(crate) fn exchange_votes(
        &self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        height: Height,
        round: Round,
    ) {
        let validators: HashSet<PeerId> = connections.peers().validators();
        let held = self.env.node.chain.round_messages(height, round);
        let have = held.iter().filter_map(|bytes| VoteKey::of(bytes)).collect();
        let bytes_left =
            RequestProtocol::Voteset.request_bytes_max() - encode(&(height, round, &have)).len();
        let offered = List::fitting(held, bytes_left);
        let request = encode(&VotesetRequest { height, round, have, offered });
        for peer in connections.peers().mutual() {
            if validators.is_empty() || validators.contains(&peer) {
                outbound.request(connections, peer, request.clone(), RequestKind::Voteset);
            }
        }
        if connections.peers().mutual().is_empty() {
            self.env.metrics.count_request(RequestProtocol::Voteset, "failed");
        }
    }

    /// Marks the round of a dropped message as incomplete, if it is a consensus message.
    pub(super) fn mark_round_incomplete(&mut self, header: &EnvelopeHeader) {
        if topic_of(header.kind) == Topic::Consensus {
            self.incomplete_rounds.insert((header.height, header.round));
        }
        if self.incomplete_rounds.len() > INCOMPLETE_ROUNDS_MAX {
            self.incomplete_rounds.pop_first();
        }
    }

    /// Requests the votes of up to [`ROUNDS_PER_TICK`] incomplete rounds, each from two peers.
    /// Rounds of committed heights are discarded.
    pub(super) fn request_missing_votes(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
    ) {
        let tip = self.env.node.chain.tip().height;
        let rounds = std::mem::take(&mut self.incomplete_rounds);
        if connections.peers().mutual().is_empty() {
            self.incomplete_rounds = rounds;
            return;
        }
        let mut requested = 0;
        let mut postponed = BTreeSet::new();
        for (height, round) in rounds {
            if height <= tip {
                continue;
            }
            if requested >= ROUNDS_PER_TICK {
                postponed.insert((height, round));
                continue;
            }
            requested += 1;
            self.incomplete_round_requests = self.incomplete_round_requests.wrapping_add(1);
            let held = self.env.node.chain.round_messages(height, round);
            let have = held.iter().filter_map(|bytes| VoteKey::of(bytes)).collect();
            let request =
                encode(&VotesetRequest { height, round, have, offered: List(Vec::new()) });
            for peer in peers_for_round(connections.peers(), self.incomplete_round_requests) {
                outbound.request(connections, peer, request.clone(), RequestKind::Voteset);
            }
        }
        self.incomplete_rounds.append(&mut postponed);
    }

    /// Answers the request of a peer. It may offer votes and proposals of the round that it asks
    /// for; offering anything else is an error.
    ///
    /// An offered message is skipped if this node already has one with the same signed content,
    /// because `validate_requested` would verify such a duplicate again.
    pub(crate) fn serve_voteset(
        &self,
        request: VotesetRequest,
    ) -> Result<ServedVoteset, WireError> {
        let round = (request.height, request.round);
        let is_of_round = |bytes: &Vec<u8>| {
            EnvelopeHeader::parse(bytes)
                .is_ok_and(|header| has_slot(header.kind) && (header.height, header.round) == round)
        };
        if !request.offered.0.iter().all(is_of_round) {
            return Err(WireError::Value("kind or round of an offered message"));
        }
        let held = self.env.node.chain.round_messages(request.height, request.round);
        let mut known: HashSet<&[u8]> =
            held.iter().filter_map(|bytes| parse_signed(bytes)).collect();
        let offered = request
            .offered
            .0
            .iter()
            .filter_map(|bytes| {
                let is_new = parse_signed(bytes).is_none_or(|signed| known.insert(signed));
                is_new.then(|| bytes.clone())
            })
            .collect();
        let mut missing = held;
        missing
            .retain(|bytes| VoteKey::of(bytes).is_some_and(|key| !request.have.0.contains(&key)));
        let missing = Envelopes::fitting(missing, RequestProtocol::Voteset.response_bytes_max());
        Ok(ServedVoteset { response: encode(&missing), offered })
    }
}

/// Chooses two peers to request votes from, among those that belong to validators if there are
/// any. Successive values of `request_number` rotate through the peers.
fn peers_for_round(connected: &Peers, request_number: usize) -> Vec<PeerId> {
    let validators = connected.validators();
    let mut peers = connected.mutual();
    if !validators.is_empty() {
        peers.retain(|peer| validators.contains(peer));
    }
    let first = request_number.checked_rem(peers.len()).unwrap_or(0);
    peers.rotate_left(first);
    peers.truncate(2);
    peers
}

/// The signed part of an envelope; `None` if it is malformed.
fn parse_signed(bytes: &[u8]) -> Option<&[u8]> {
    signed_part(&EnvelopeHeader::parse(bytes).ok()?, bytes)
}
