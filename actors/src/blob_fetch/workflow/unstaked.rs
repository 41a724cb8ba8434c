//! The search for pieces among *unstaked peers*: peers that belong to no validator. Pure.
//!
//! The node that accepted a job may be an unstaked peer, so these peers must be asked too. But an
//! attacker can create any number of them, and could fill a shared queue with peers that never
//! respond. Each unstaked peer is therefore asked on its own schedule. It cannot affect the
//! requests to any other peer, except by delivering a piece.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_net::PeerId;

use super::peer_backoff::{FIRST_PAUSE, PieceFailure, ROUND_PAUSE};
use super::pending_requests::{LATE_AFTER, PendingRequests};
use super::scheduling::PER_PEER_MAX;
use super::{Fetcher, Intent, PieceKey, request_for};
use crate::blob_fetch::Artifact;

/// Number of requests that one unstaked peer gets, from tick to tick, for artifacts that it did not
/// have.
const RETRIES_PER_TICK: usize = 2;

/// The requests to one unstaked peer for one artifact so far.
#[derive(Clone, Copy, Debug, Default)]
struct PeerAttempts {
    /// Until an unstaked peer has sent a valid piece, it is asked for only one at a time.
    has_served: bool,
    /// Number of pauses since the last success. Each is twice as long as the one before.
    pauses: u32,
    paused_until: Duration,
}

#[derive(Clone, Debug, Default)]
struct ArtifactSearch {
    /// When the fetch began, or a validator last sent a piece.
    unserved_since: Duration,
    attempts: BTreeMap<PeerId, PeerAttempts>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct UnstakedPeers {
    pub(super) peers: Vec<PeerId>,
    pub(super) requests: PendingRequests,
    searches: BTreeMap<Artifact, ArtifactSearch>,
    /// Number of repeated requests to each unstaked peer since the last tick.
    retries: BTreeMap<PeerId, usize>,
}

impl UnstakedPeers {
    /// Gives the validators [`Fetcher::late_after`] to send the next piece before new unstaked peers are asked.
    pub(super) fn wait_for_validators(&mut self, artifact: Artifact, now: Duration) {
        self.searches.entry(artifact).or_default().unserved_since = now;
    }

    pub(super) fn has_responded(&self, artifact: &Artifact, peer: &PeerId) -> bool {
        self.searches.get(artifact).is_some_and(|search| search.attempts.contains_key(peer))
    }

    pub(super) fn record_success(&mut self, artifact: Artifact, peer: PeerId) {
        let attempts = PeerAttempts { has_served: true, ..PeerAttempts::default() };
        self.searches.entry(artifact).or_default().attempts.insert(peer, attempts);
    }

    pub(super) fn record_failure(
        &mut self,
        artifact: &Artifact,
        peer: PeerId,
        failure: PieceFailure,
        now: Duration,
    ) {
        let Some(search) = self.searches.get_mut(artifact) else { return };
        let attempts = search.attempts.entry(peer).or_default();
        if failure == PieceFailure::InvalidData {
            attempts.paused_until = Duration::MAX;
        } else if attempts.paused_until <= now {
            let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(attempts.pauses));
            attempts.paused_until = now.saturating_add(pause.min(ROUND_PAUSE));
            attempts.pauses = attempts.pauses.saturating_add(1);
        }
    }

    /// Renews the allowance of retries, and forgets lost requests and disconnected peers.
    pub(super) fn tick(&mut self, now: Duration) {
        self.retries.clear();
        self.requests.mark_late(now, |_| LATE_AFTER);
        let peers = &self.peers;
        for search in self.searches.values_mut() {
            if search.attempts.len() > peers.len() {
                search.attempts.retain(|peer, _| peers.contains(peer));
            }
        }
    }

    pub(super) fn forget(&mut self, artifact: &Artifact) {
        self.searches.remove(artifact);
    }
}

impl Fetcher {
    /// Returns the requests that are due to one unstaked peer or all, for one artifact or all.
    pub(super) fn ask_unstaked_peers(
        &mut self,
        peer: Option<PeerId>,
        artifact: Option<Artifact>,
    ) -> Vec<Intent> {
        let peers = peer.map_or_else(|| self.unstaked.peers.clone(), |peer| vec![peer]);
        let mut artifacts: Vec<Artifact> =
            artifact.map_or_else(|| self.transfers.keys().copied().collect(), |one| vec![one]);
        artifacts.retain(|artifact| self.pieces_of(artifact).next().is_some());
        let mut counts = self.unstaked.requests.count_by_piece();
        let mut intents = Vec::new();
        for peer in peers {
            while let Some((piece, is_retry)) = self.next_piece(&peer, &artifacts, &counts) {
                self.unstaked.requests.add(peer, piece, self.now.time);
                let count = counts.entry(piece).or_default();
                *count = count.saturating_add(1);
                let retries = self.unstaked.retries.entry(peer).or_default();
                *retries = retries.saturating_add(usize::from(is_retry));
                intents.push(Intent::Request(peer, request_for(&piece)));
            }
        }
        intents
    }

    /// The next piece to request from an unstaked peer, and whether it has denied that artifact before.
    /// A request to another unstaked peer does not reserve a piece; `counts` only spreads them.
    fn next_piece(
        &self,
        peer: &PeerId,
        artifacts: &[Artifact],
        counts: &BTreeMap<PieceKey, usize>,
    ) -> Option<(PieceKey, bool)> {
        let UnstakedPeers { requests, searches, retries, .. } = &self.unstaked;
        let now = self.now.time;
        if requests.count_for(peer) >= PER_PEER_MAX {
            return None;
        }
        let may_retry = retries.get(peer).is_none_or(|sent| *sent < RETRIES_PER_TICK);
        let turn_of = |artifact: &Artifact| {
            let search = searches.get(artifact)?;
            let attempts = search.attempts.get(peer).copied().unwrap_or_default();
            let pending = requests.artifacts_at(peer).filter(|other| *other == artifact).count();
            let next = self.pieces_of(artifact).next()?;
            let is_unserved = self.ranking.peers().is_empty()
                || self.backoff.has_failed_round(artifact)
                || now.saturating_sub(search.unserved_since) >= self.late_after(&next);
            let is_due = attempts.paused_until <= now
                && (attempts.pauses == 0 || may_retry)
                && requests.has_capacity(peer, artifact);
            // An input that is arriving goes before the search for others, which may be a flood.
            let turn = (
                self.priority(artifact),
                pending,
                attempts.pauses,
                (
                    artifact.is_input() && !attempts.has_served,
                    self.models.last_chunk_at(&artifact.root()),
                ),
                *artifact,
            );
            (is_due && (attempts.has_served || is_unserved && pending == 0)).then_some(turn)
        };
        let mut turns: Vec<_> = artifacts.iter().filter_map(turn_of).collect();
        turns.sort_unstable();
        turns.into_iter().find_map(|(_, _, pauses, _, artifact)| {
            let open = || self.pieces_of(&artifact).filter(|it| !requests.is_requested(peer, it));
            let piece = open().find(|piece| !counts.contains_key(piece));
            Some((piece.or_else(|| open().min_by_key(|piece| counts.get(piece)))?, pauses > 0))
        })
    }
}

#[cfg(test)]
mod tests;
