//! Backoff for peers that could not serve an artifact. Pure.
//!
//! A round ends when every peer has failed. Then no peer is asked for a while, so that the holders
//! get time to serve the artifact. The search ends after some rounds in which every peer reported
//! that it does not have the artifact, or when peers do not respond for long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use net::PeerId;

use crate::jobs::workflow::Artifact;

/// Number of rounds in which no peer had the artifact, after which the search ends.
pub(super) const ROUNDS_MAX: usize = 4;
pub(super) const ROUND_PAUSE: Duration = Duration::from_millis(500);
/// Time without success after which the search ends. A seat gives up earlier if its commit window closes before.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    NotHeld,
    /// The peer was busy or too slow, or did not respond.
    NoResponse,
    /// The peer sent wrong data. It gets no further requests for this artifact.
    InvalidData,
}

#[derive(Clone, Debug, Default)]
struct Backoff {
    failed: BTreeMap<PeerId, Failure>,
    /// Peers that have sent a valid piece of this artifact.
    helped: BTreeSet<PeerId>,
    /// Number of consecutive rounds in which no peer had the artifact.
    rounds: usize,
    /// End of the first failed round since the last success.
    since: Option<Duration>,
    paused_until: Option<Duration>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PeerBackoff(BTreeMap<Artifact, Backoff>);

impl PeerBackoff {
    /// Excludes a peer from requests for this artifact until the next round.
    pub(super) fn record_failure(&mut self, artifact: Artifact, peer: PeerId, why: Failure) {
        let backoff = self.0.entry(artifact).or_default();
        if backoff.failed.get(&peer) != Some(&Failure::InvalidData) {
            backoff.failed.insert(peer, why);
        }
    }

    /// Called when a peer has sent a valid piece. Resets the backoff of the artifact.
    pub(super) fn record_success(&mut self, artifact: Artifact, peer: PeerId) {
        let backoff = self.0.entry(artifact).or_default();
        backoff.helped.insert(peer);
        if backoff.failed.get(&peer) != Some(&Failure::InvalidData) {
            backoff.failed.remove(&peer);
        }
        backoff.rounds = 0;
        backoff.since = None;
        backoff.paused_until = None;
    }

    pub(super) fn has_helped(&self, artifact: &Artifact, peer: &PeerId) -> bool {
        let backoff = self.0.get(artifact);
        backoff.is_some_and(|of| of.helped.contains(peer))
    }

    pub(super) fn may_request(&self, artifact: &Artifact, peer: &PeerId) -> bool {
        let backoff = self.0.get(artifact);
        backoff.is_none_or(|of| of.paused_until.is_none() && !of.failed.contains_key(peer))
    }

    /// Ends the round if all of these peers have failed. Returns whether to give up on the artifact.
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
        let is_silent = failures.contains(&&Failure::NoResponse);
        if !is_silent {
            backoff.rounds = backoff.rounds.saturating_add(1);
        }
        backoff.paused_until = Some(now.saturating_add(ROUND_PAUSE));
        let since = *backoff.since.get_or_insert(now);
        backoff.rounds >= ROUNDS_MAX || now.saturating_sub(since) >= SILENCE_MAX
    }

    /// Starts the next round of each artifact whose pause is over.
    pub(super) fn end_pauses(&mut self, now: Duration) {
        let is_over = |of: &&mut Backoff| of.paused_until.is_some_and(|until| until <= now);
        for backoff in self.0.values_mut().filter(is_over) {
            backoff.paused_until = None;
            backoff.failed.retain(|_, why| *why == Failure::InvalidData);
        }
    }

    pub(super) fn forget(&mut self, artifact: &Artifact) {
        self.0.remove(artifact);
    }
}
