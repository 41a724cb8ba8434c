//! Schedules the blob fetcher's requests: assigns missing pieces (manifests and chunks) to peers,
//! and gives up on artifacts that no peer has. Pure.

use std::collections::BTreeSet;

use net::{BlobRequest, PeerId};

use super::{Fetcher, Intent, PieceKey, Stage};
use crate::jobs::workflow::Artifact;

/// Maximum number of pending requests to one peer. A peer refuses more simultaneous reads than this
/// (`DISK_READS_PER_PEER_MAX` in `net`).
pub(super) const PER_PEER_MAX: usize = 4;
/// Maximum number of pending requests to all peers, not counting late ones (`pending_requests`).
pub(super) const IN_FLIGHT_MAX: usize = 16;
/// Prefetched artifacts are requested only while fewer requests than this are pending.
pub(super) const PREFETCH_IN_FLIGHT_MAX: usize = IN_FLIGHT_MAX / 2;

impl Fetcher {
    /// Returns requests for missing pieces, and `Intent::Finished` for artifacts that are given up.
    pub(super) fn schedule_requests(&mut self) -> Vec<Intent> {
        let mut intents = Vec::new();
        let mut pieces: Vec<PieceKey> = self.pieces.keys().copied().collect();
        // Sort prefetches last. The sort is stable, so the pieces of an artifact stay in order.
        pieces.sort_by_key(|(artifact, ..)| self.prefetches.contains(artifact));
        let mut in_flight = self.requests.in_time_count();
        let mut without_peer = BTreeSet::new();
        for piece in pieces {
            let (artifact, key, offset) = piece;
            let limit = if self.prefetches.contains(&artifact) {
                PREFETCH_IN_FLIGHT_MAX
            } else {
                IN_FLIGHT_MAX
            };
            if in_flight >= limit {
                break;
            }
            while in_flight < limit
                && !without_peer.contains(&artifact)
                && self.requests.needs_another_peer(&piece)
            {
                let Some(peer) = self.choose_peer(&piece) else {
                    // If no peer is left for a piece without requests, none is left for the artifact's
                    // other pieces either.
                    if !self.requests.is_piece_requested(&piece) {
                        without_peer.insert(artifact);
                    }
                    break;
                };
                self.requests.add(peer, piece, self.now);
                self.set_source(&artifact, peer);
                in_flight = in_flight.saturating_add(1);
                intents.push(Intent::Request(peer, BlobRequest { key, offset }));
            }
        }
        intents.extend(self.end_rounds());
        intents
    }

    fn choose_peer(&self, piece: &PieceKey) -> Option<PeerId> {
        let (artifact, ..) = piece;
        let source = match self.transfers.get(artifact) {
            Some(Stage::FetchingOutput { source, .. }) => *source,
            _ => None,
        };
        let can_serve = |peer: &PeerId| {
            source.is_none_or(|source| source == *peer)
                && self.requests.count_for(peer) < PER_PEER_MAX
                && !self.requests.is_requested(peer, piece)
                && self.backoff.may_request(artifact, peer)
        };
        let has_served = |peer: &PeerId| self.backoff.has_served(artifact, peer);
        self.ranking.choose(has_served, can_serve)
    }

    /// Ends the round (see `peer_backoff`) of each artifact for which all peers have failed.
    fn end_rounds(&mut self) -> Vec<Intent> {
        let incomplete: BTreeSet<Artifact> = self.pieces.keys().map(|(owner, ..)| *owner).collect();
        let mut intents = Vec::new();
        for artifact in incomplete {
            let peers = self.ranking.peers();
            if !self.requests.is_any_in_time(&artifact)
                && self.backoff.end_round(&artifact, peers, self.now)
            {
                intents.extend(self.finish(artifact, false));
            }
        }
        intents
    }
}
