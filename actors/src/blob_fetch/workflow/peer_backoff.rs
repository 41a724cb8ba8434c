//! Backoff for peers that could not serve an artifact. Pure.
//!
//! The blob fetcher asks validators for an artifact in rounds. A round ends when each has failed.
//! The next round starts after a pause, which gives peers time to obtain the artifact.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_net::PeerId;

use crate::blob_fetch::Artifact;

/// The first pause is short, because a peer serves an input only once it has the block with the seat.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(50);
pub(super) const ROUND_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PieceFailure {
    /// The peer lacks the piece, was busy or too slow, or its response was malformed.
    NotServed,
    /// The peer sent wrong data. Unlike other failures, this one lasts beyond the round.
    InvalidData,
}

#[derive(Clone, Debug, Default)]
struct Backoff {
    failed: BTreeMap<PeerId, PieceFailure>,
    /// Peers that have sent a valid piece of this artifact. They are preferred for the rest.
    served_by: BTreeSet<PeerId>,
    /// Peers of validators that have reported on the chain that they hold this model.
    holders: BTreeSet<PeerId>,
    /// Whether a round has failed since the last success.
    has_failed_round: bool,
    paused_until: Option<Duration>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PeerBackoff(BTreeMap<Artifact, Backoff>);

impl PeerBackoff {
    /// Excludes a peer from requests for this artifact until the next round.
    pub(super) fn record_failure(
        &mut self,
        artifact: Artifact,
        peer: PeerId,
        failure: PieceFailure,
    ) {
        let backoff = self.0.entry(artifact).or_default();
        if backoff.failed.get(&peer) != Some(&PieceFailure::InvalidData) {
            backoff.failed.insert(peer, failure);
        }
    }

    /// Called when a peer has sent a valid piece. Resets the backoff of the artifact.
    pub(super) fn record_success(&mut self, artifact: Artifact, peer: PeerId) {
        let backoff = self.0.entry(artifact).or_default();
        backoff.served_by.insert(peer);
        if backoff.failed.get(&peer) != Some(&PieceFailure::InvalidData) {
            backoff.failed.remove(&peer);
        }
        backoff.has_failed_round = false;
        backoff.paused_until = None;
    }

    pub(super) fn has_served(&self, artifact: &Artifact, peer: &PeerId) -> bool {
        self.0.get(artifact).is_some_and(|entry| entry.served_by.contains(peer))
    }

    /// A peer that had no capacity during a round may be asked during the pause, too.
    pub(super) fn may_request(&self, artifact: &Artifact, peer: &PeerId) -> bool {
        self.0.get(artifact).is_none_or(|entry| !entry.failed.contains_key(peer))
    }

    /// A new holder may be asked at once, although it has denied the model in this round.
    pub(super) fn set_holders(&mut self, artifact: Artifact, holders: BTreeSet<PeerId>) {
        let backoff = self.0.entry(artifact).or_default();
        for new in holders.difference(&backoff.holders) {
            if backoff.failed.get(new) == Some(&PieceFailure::NotServed) {
                backoff.failed.remove(new);
                backoff.paused_until = None;
            }
        }
        backoff.holders = holders;
    }

    pub(super) fn is_holder(&self, artifact: &Artifact, peer: &PeerId) -> bool {
        self.0.get(artifact).is_some_and(|entry| entry.holders.contains(peer))
    }

    /// Number of peers that have failed in this round.
    pub(super) fn failed_peers(&self, artifact: &Artifact) -> usize {
        self.0.get(artifact).map_or(0, |entry| entry.failed.len())
    }

    pub(super) fn has_failed_round(&self, artifact: &Artifact) -> bool {
        self.0.get(artifact).is_some_and(|entry| entry.has_failed_round)
    }

    pub(super) fn is_paused(&self, artifact: &Artifact) -> bool {
        self.0.get(artifact).is_some_and(|entry| entry.paused_until.is_some())
    }

    /// Ends the round if all of these peers have failed.
    pub(super) fn end_round<'a>(
        &mut self,
        artifact: &Artifact,
        mut peers: impl Iterator<Item = &'a PeerId>,
        now: Duration,
    ) {
        if let Some(backoff) = self.0.get_mut(artifact)
            && backoff.paused_until.is_none()
            && !backoff.failed.is_empty()
            && peers.all(|peer| backoff.failed.contains_key(peer))
        {
            let pause = if backoff.has_failed_round { ROUND_PAUSE } else { FIRST_PAUSE };
            backoff.paused_until = Some(now.saturating_add(pause));
            backoff.has_failed_round = true;
        }
    }

    /// Starts the next round of each artifact whose pause is over.
    pub(super) fn end_pauses(&mut self, now: Duration) {
        let is_over = |entry: &&mut Backoff| entry.paused_until.is_some_and(|until| until <= now);
        for backoff in self.0.values_mut().filter(is_over) {
            backoff.paused_until = None;
            backoff.failed.retain(|_, failure| *failure == PieceFailure::InvalidData);
        }
    }

    pub(super) fn forget(&mut self, artifact: &Artifact) {
        self.0.remove(artifact);
    }
}
