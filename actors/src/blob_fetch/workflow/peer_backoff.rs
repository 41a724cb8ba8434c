//! Backoff for peers that could not serve an artifact. Pure.
//!
//! The blob fetcher asks peers for an artifact in rounds. A round ends when every peer has failed.
//! The next round starts after `ROUND_PAUSE`, which gives peers time to obtain the artifact. The
//! fetch fails after `ROUNDS_MAX` rounds in which every peer responded, or after `SILENCE_MAX`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use net::PeerId;

use crate::jobs::workflow::Artifact;

/// Number of rounds in which no peer had the artifact, after which the search ends.
pub(super) const ROUNDS_MAX: usize = 4;
pub(super) const ROUND_PAUSE: Duration = Duration::from_millis(500);
/// Time from the first failed round after which the search ends, unless a valid piece arrives. The
/// jobs actor cancels the fetch earlier if no committee seat needs the artifact any more.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    NotHeld,
    /// The peer was busy or too slow, or its response was missing or malformed.
    NoResponse,
    /// The peer sent wrong data. Unlike other failures, this one lasts beyond the round.
    InvalidData,
}

#[derive(Clone, Debug, Default)]
struct Backoff {
    failed: BTreeMap<PeerId, Failure>,
    /// Peers that have sent a valid piece of this artifact. They are preferred for the rest.
    served_by: BTreeSet<PeerId>,
    /// Number of failed rounds since the last success. Rounds with a `NoResponse` do not count.
    rounds: usize,
    /// End of the first failed round since the last success.
    failing_since: Option<Duration>,
    paused_until: Option<Duration>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PeerBackoff(BTreeMap<Artifact, Backoff>);

impl PeerBackoff {
    /// Excludes a peer from requests for this artifact until the next round.
    pub(super) fn record_failure(&mut self, artifact: Artifact, peer: PeerId, failure: Failure) {
        let backoff = self.0.entry(artifact).or_default();
        if backoff.failed.get(&peer) != Some(&Failure::InvalidData) {
            backoff.failed.insert(peer, failure);
        }
    }

    /// Called when a peer has sent a valid piece. Resets the backoff of the artifact.
    pub(super) fn record_success(&mut self, artifact: Artifact, peer: PeerId) {
        let backoff = self.0.entry(artifact).or_default();
        backoff.served_by.insert(peer);
        if backoff.failed.get(&peer) != Some(&Failure::InvalidData) {
            backoff.failed.remove(&peer);
        }
        backoff.rounds = 0;
        backoff.failing_since = None;
        backoff.paused_until = None;
    }

    pub(super) fn has_served(&self, artifact: &Artifact, peer: &PeerId) -> bool {
        self.0.get(artifact).is_some_and(|entry| entry.served_by.contains(peer))
    }

    pub(super) fn may_request(&self, artifact: &Artifact, peer: &PeerId) -> bool {
        self.0
            .get(artifact)
            .is_none_or(|entry| entry.paused_until.is_none() && !entry.failed.contains_key(peer))
    }

    /// Ends the round if all of these peers have failed. Returns whether to give up on the
    /// artifact. Without peers no round ends, so the fetch waits until one connects.
    pub(super) fn end_round(
        &mut self,
        artifact: &Artifact,
        peers: &[PeerId],
        now: Duration,
    ) -> bool {
        let Some(backoff) = self.0.get_mut(artifact) else {
            return false;
        };
        let failures = peers.iter().map(|peer| backoff.failed.get(peer));
        let Some(failures) = failures.collect::<Option<Vec<_>>>() else {
            return false;
        };
        if failures.is_empty() || backoff.paused_until.is_some() {
            return false;
        }
        let any_unresponsive = failures.contains(&&Failure::NoResponse);
        if !any_unresponsive {
            backoff.rounds = backoff.rounds.saturating_add(1);
        }
        backoff.paused_until = Some(now.saturating_add(ROUND_PAUSE));
        let failing_since = *backoff.failing_since.get_or_insert(now);
        backoff.rounds >= ROUNDS_MAX || now.saturating_sub(failing_since) >= SILENCE_MAX
    }

    /// Starts the next round of each artifact whose pause is over.
    pub(super) fn end_pauses(&mut self, now: Duration) {
        let is_over = |entry: &&mut Backoff| entry.paused_until.is_some_and(|until| until <= now);
        for backoff in self.0.values_mut().filter(is_over) {
            backoff.paused_until = None;
            backoff.failed.retain(|_, failure| *failure == Failure::InvalidData);
        }
    }

    pub(super) fn forget(&mut self, artifact: &Artifact) {
        self.0.remove(artifact);
    }
}
