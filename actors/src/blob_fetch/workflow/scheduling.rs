//! Schedules the blob fetcher's requests: assigns missing pieces (manifests and chunks) to peers.
//! Pure.
//!
//! Inputs go before models, and artifacts of one kind take turns, so the size that a file claims gives it
//! no advantage. Jobs and registrations can name files that do not exist. An artifact that no peer had therefore
//! leaves half of the requests and most of the peers' rate limits to the others.

use std::time::Duration;

use palisade_net::PeerId;

use super::{Fetcher, Intent, PieceKey, TransferStage, request_for};
use crate::blob_fetch::Artifact;

/// Maximum number of pending requests to one peer. A peer refuses more simultaneous reads than this
/// (`DISK_READS_PER_PEER_MAX` in `net`).
pub(super) const PER_PEER_MAX: usize = 4;
/// How many of those may be for models. The last is for inputs, however slowly the peer sends models.
pub(super) const MODELS_PER_PEER_MAX: usize = PER_PEER_MAX - 1;
/// Maximum number of pending requests to all peers, not counting searches and late ones.
pub(super) const IN_FLIGHT_MAX: usize = 16;
/// Models that no seat needs are requested only while fewer requests than this are pending.
pub(super) const BACKGROUND_IN_FLIGHT_MAX: usize = IN_FLIGHT_MAX / 2;
/// Number of requests that one peer gets, from tick to tick, for artifacts that no peer had.
pub(super) const RETRIES_PER_TICK: usize = 8;
/// A model in the background gets one more request for each such time in which no piece has come.
const WIDEN_AFTER: Duration = Duration::from_secs(5);

/// The recent requests and responses of one transfer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TransferPace {
    /// The number of its last request among those of all transfers.
    last_request: u64,
    pub(super) last_piece_at: Duration,
    /// When the newest of its served requests was sent. Older ones are late because of their peers.
    overtaken_before: Duration,
}

impl TransferPace {
    pub(super) fn record_response(&mut self, now: Duration, took: Duration) {
        self.last_piece_at = now;
        self.overtaken_before = self.overtaken_before.max(now.saturating_sub(took));
    }
}

impl Fetcher {
    /// Returns requests for missing pieces.
    pub(super) fn schedule_requests(&mut self) -> Vec<Intent> {
        self.schedule(|_, _| true)
    }

    /// As [`Self::schedule_requests`], after a response. It helps another search only if that can go to the
    /// same peer. Trying every peer for every search would make a flood of jobs expensive.
    pub(super) fn schedule_after_response(
        &mut self,
        peer: &PeerId,
        answered: &Artifact,
    ) -> Vec<Intent> {
        self.schedule(|fetcher, artifact| {
            artifact == answered || !fetcher.is_search(artifact) || fetcher.may_ask(peer, artifact)
        })
    }

    fn schedule(&mut self, may_proceed: impl Fn(&Self, &Artifact) -> bool) -> Vec<Intent> {
        let mut intents = Vec::new();
        let pending = self.requests.in_time_by_artifact();
        let downloads = pending.iter().filter(|(artifact, _)| !self.is_search(artifact));
        let mut in_flight: usize = downloads.map(|(_, count)| count).sum();
        let mut turns: Vec<Artifact> = self.transfers.keys().copied().collect();
        turns.retain(|artifact| {
            !self.backoff.is_paused(artifact)
                || self.backoff.failed_peers(artifact) < self.ranking.peers().len()
        });
        turns.sort_by_cached_key(|artifact| {
            let last_request = self.paces.get(artifact).map(|pace| pace.last_request);
            (
                self.priority(artifact),
                pending.get(artifact).copied(),
                self.models.last_chunk_at(&artifact.root()),
                last_request,
            )
        });
        while !turns.is_empty() {
            turns.retain(|artifact| {
                if !may_proceed(self, artifact) {
                    return false;
                }
                let Some(request) = self.next_request(artifact, in_flight) else { return false };
                in_flight = in_flight.saturating_add(usize::from(!self.is_search(artifact)));
                intents.push(request);
                true
            });
        }
        intents
    }

    /// Lower goes first: inputs, models that seats need, and other models.
    pub(super) fn priority(&self, artifact: &Artifact) -> (bool, bool) {
        (!artifact.is_input(), self.background.contains(artifact))
    }

    /// Whether no validator is known to have the next piece. Most responses are then short denials, so
    /// only the limits for each peer apply, and a hundred validators are asked as quickly as four.
    fn is_search(&self, artifact: &Artifact) -> bool {
        matches!(self.transfers.get(artifact), Some(TransferStage::FetchingManifest))
            || self.backoff.has_failed_round(artifact)
    }

    /// Whether a model has as many requests as this node's link can be expected to carry. If all are late
    /// because that link has become slow, asking further peers would make every one of them time out.
    fn fills_link(&self, artifact: &Artifact) -> bool {
        let pace = self.paces.get(artifact).copied().unwrap_or_default();
        let pending = self.requests.count_since(artifact, pace.overtaken_before);
        let extra = pending.saturating_add(1).saturating_sub(BACKGROUND_IN_FLIGHT_MAX);
        let wait = WIDEN_AFTER.saturating_mul(extra.try_into().unwrap_or(u32::MAX));
        self.manifests.contains_key(artifact)
            && self.now.time.saturating_sub(pace.last_piece_at) < wait
    }

    fn next_request(&mut self, artifact: &Artifact, in_flight: usize) -> Option<Intent> {
        let is_retry = self.backoff.has_failed_round(artifact);
        let is_search = self.is_search(artifact);
        let is_background = self.background.contains(artifact);
        let limit = if is_background { BACKGROUND_IN_FLIGHT_MAX } else { IN_FLIGHT_MAX };
        if !is_search && in_flight >= limit || is_background && self.fills_link(artifact) {
            return None;
        }
        if !self.link_has_room(artifact) {
            return None;
        }
        // The more peers have failed, the more are asked at once, so that a search among a hundred
        // takes a few round trips.
        let width = if is_search { self.backoff.failed_peers(artifact) / 2 } else { 1 };
        let mut chosen = None;
        // Without a deadline, only the last pieces are worth requesting twice.
        let is_new = |piece: &PieceKey| !self.requests.is_piece_requested(piece);
        let skips_late = is_background && self.pieces_of(artifact).any(|piece| is_new(&piece));
        let pieces = self.pieces_of(artifact).filter(|piece| !skips_late || is_new(piece));
        // One piece suffices to learn whether a peer has the file by now.
        for piece in pieces.take(if is_retry { 1 } else { usize::MAX }) {
            if self.requests.needs_another_peer(&piece, width) {
                chosen = self.choose_peer(&piece).map(|peer| (peer, piece));
                // If no peer is left for a piece without requests, none is left for the others.
                if chosen.is_some() || !self.requests.is_piece_requested(&piece) {
                    break;
                }
            }
        }
        let (peer, piece) = chosen?;
        self.requests.add(peer, piece, self.now.time);
        self.request_count = self.request_count.saturating_add(1);
        self.paces.entry(*artifact).or_default().last_request = self.request_count;
        if is_retry {
            let retries = self.retries.entry(peer).or_default();
            *retries = retries.saturating_add(1);
        }
        Some(Intent::Request(peer, request_for(&piece)))
    }

    fn may_ask(&self, peer: &PeerId, artifact: &Artifact) -> bool {
        let may_retry = || {
            self.retries.get(peer).is_none_or(|sent| *sent < RETRIES_PER_TICK)
                && self.requests.artifacts_at(peer).all(|other| other != artifact)
        };
        self.backoff.may_request(artifact, peer)
            && (!self.backoff.has_failed_round(artifact) || may_retry())
            && self.has_capacity(peer, artifact)
    }

    fn choose_peer(&self, piece: &PieceKey) -> Option<PeerId> {
        let (artifact, ..) = piece;
        let can_serve = |peer: &PeerId| {
            self.may_ask(peer, artifact) && !self.requests.is_requested(peer, piece)
        };
        let has_served = |peer: &PeerId| self.backoff.has_served(artifact, peer);
        self.ranking.choose(has_served, |peer| self.backoff.is_holder(artifact, peer), can_serve)
    }

    /// Requests that the peer will probably deny leave capacity for those that it serves.
    fn has_capacity(&self, peer: &PeerId, artifact: &Artifact) -> bool {
        let is_doubtful = |it: &Artifact| {
            it.is_input() == artifact.is_input()
                && !self.backoff.has_served(it, peer)
                && (self.backoff.has_failed_round(it)
                    || self.background.contains(it) && self.is_search(it))
        };
        let doubtful = self.requests.artifacts_at(peer).filter(|other| is_doubtful(other));
        self.requests.has_capacity(peer, artifact)
            && self.peer_has_room(peer, artifact)
            && (!is_doubtful(artifact) || doubtful.count() < PER_PEER_MAX / 2)
    }

    /// Ends the round of an artifact (see `peer_backoff`) if all peers have failed. A peer that cannot
    /// be asked because it is silent about other requests does not hold up the next round.
    pub(super) fn end_round(&mut self, artifact: &Artifact) {
        if self.requests.is_any_in_time(artifact) {
            return;
        }
        let is_awaited =
            |peer: &&PeerId| self.has_capacity(peer, artifact) || !self.requests.is_stalled(peer);
        let peers: Vec<&PeerId> = self.ranking.peers().iter().filter(is_awaited).collect();
        self.backoff.end_round(artifact, peers.into_iter(), self.now.time);
    }
}
