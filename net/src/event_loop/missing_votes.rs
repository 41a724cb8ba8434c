//! Recovers votes and proposals that gossip did not deliver, with [`RequestProtocol::Voteset`].
//!
//! There are two triggers:
//! - Consensus asks for an exchange of votes when a round takes long.
//! - This node drops a consensus message, for example because a queue is full. It then marks the
//!   round as incomplete and requests the round's messages on a later tick.

use std::collections::{BTreeSet, HashSet};

use libp2p::PeerId;
use protocol::envelope::EnvelopeHeader;
use protocol::units::{Height, Round};

use super::EventLoop;
use crate::gossip::topic::Topic;
use crate::gossip::verify::topic_of;
use crate::requests::messages::OFFERED_MAX;
use crate::requests::request_protocol::RequestProtocol;

/// Maximal number of rounds marked as incomplete; the lowest rounds are dropped first.
const INCOMPLETE_ROUNDS_MAX: usize = 64;
/// Maximal number of rounds requested again in one tick.
const ROUNDS_PER_TICK: usize = 4;

impl EventLoop {
    /// Exchanges the votes and proposal of a round with all peers that belong to validators. If no
    /// such peer is connected, it exchanges them with all peers. Only the first [`OFFERED_MAX`]
    /// messages are offered, which need not include our own; a peer gets the rest when it asks.
    pub(super) fn exchange_votes(&mut self, height: Height, round: Round) {
        let validators: HashSet<PeerId> = self.peers.validators();
        let held = self.node.chain.round_messages(height, round);
        let offered: Vec<Vec<u8>> = held.iter().take(OFFERED_MAX).cloned().collect();
        for peer in self.peers.handshaked() {
            if validators.is_empty() || validators.contains(&peer) {
                self.request_voteset(peer, height, round, &held, offered.clone());
            }
        }
        if self.peers.handshaked().is_empty() {
            self.metrics.count_request(RequestProtocol::Voteset, "failed");
        }
    }

    /// Marks the round of a dropped message as incomplete, if it is a consensus message.
    pub(super) fn mark_round_incomplete(&mut self, header: &EnvelopeHeader) {
        if topic_of(header.kind) == Topic::Consensus {
            self.mark_incomplete(header.height, header.round);
        }
    }

    /// Marks round 0 of the next height as incomplete. This is a guess for messages that
    /// `crate::gossip::filter` dropped without reading their height and round.
    pub(super) fn mark_next_height_incomplete(&mut self) {
        let next = Height(self.node.chain.tip().height.0.saturating_add(1));
        self.mark_incomplete(next, Round(0));
    }

    fn mark_incomplete(&mut self, height: Height, round: Round) {
        self.incomplete_rounds.insert((height, round));
        if self.incomplete_rounds.len() > INCOMPLETE_ROUNDS_MAX {
            self.incomplete_rounds.pop_first();
        }
    }

    /// Requests the votes of up to [`ROUNDS_PER_TICK`] incomplete rounds, each from two peers.
    /// Rounds of committed heights are discarded.
    pub(super) fn request_missing_votes(&mut self) {
        let tip = self.node.chain.tip().height;
        let rounds = std::mem::take(&mut self.incomplete_rounds);
        if self.peers.handshaked().is_empty() {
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
            let held = self.node.chain.round_messages(height, round);
            for peer in self.peers_for_round(self.incomplete_round_requests) {
                self.request_voteset(peer, height, round, &held, Vec::new());
            }
        }
        self.incomplete_rounds.append(&mut postponed);
    }
}
