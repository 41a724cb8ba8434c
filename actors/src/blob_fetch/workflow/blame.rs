//! Decides when a job's input counts as missing. Its client then pays a penalty, so the node must
//! be sure that the fault is not its own. Pure.
//!
//! An input can be late because of this host, its network link, or the validator that has it, so
//! elapsed time alone proves nothing. A peer *denies* an input when it responds that it does not
//! have it. After the chain's `file_wait_blocks`, an input is missing only if all of this holds:
//!
//! 1. This node was free to take it for half of that time: its timer ran, validators responded promptly,
//!    and its link was not busy with pieces that the input may have waited for.
//! 2. No connected validator has sent a piece of it, or said that it is busy, without denying it since.
//! 3. Validators with more than half of the voting power, this one included, have denied it in the second
//!    half of the wait. So has every other validator that responds to this node at all.
//!
//! A validator that responds to nothing counts as offline. Otherwise one frozen host would make all jobs
//! without an input free. Identities are free, so unstaked peers delay the verdict only by sending
//! data, or until each prompt one has been asked once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_net::{FetchFailure, PeerId};

use super::pending_requests::LATE_AFTER;
use super::{Fetcher, Moment};
use crate::blob_fetch::{Artifact, SLOW_DIVISOR};

/// The most that the time between two ticks counts. During a longer gap this host did not run.
const TICK_MAX: Duration = Duration::from_millis(200);
/// How long one prompt response shows that this node's link and threads keep up.
const PROMPT_FOR: Duration = Duration::from_millis(1_500);
/// Time in which a sentry's response is prompt. It waits a second for its own peers.
const SENTRY_PROMPT_WITHIN: Duration = Duration::from_millis(1_500);
/// A validator whose denials take longer than this is not waited for.
const RESPONSIVE_WITHIN: Duration = Duration::from_secs(2);

/// How long an input may take.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InputDeadlines {
    pub(crate) wait: Moment,
    /// The rate that the chain expects of a host, or that of this host's link if it is lower.
    pub(crate) bytes_per_second: u32,
}

/// The voting power behind the peers that can deny an input.
#[derive(Clone, Debug, Default)]
pub(crate) struct Witnesses {
    pub(crate) own_power: u64,
    /// The power of each other validator of the set, and the connected peers that respond for it.
    pub(crate) others: Vec<(u64, Vec<PeerId>)>,
}

impl Witnesses {
    fn has_majority(&self, agrees: impl Fn(&PeerId) -> bool) -> bool {
        let mut agreeing = self.own_power;
        let mut rest = 0_u64;
        for (power, peers) in &self.others {
            let side = if peers.iter().any(&agrees) { &mut agreeing } else { &mut rest };
            *side = side.saturating_add(*power);
        }
        agreeing > rest
    }
}

/// What a peer has last said about an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerAnswer {
    MayHave,
    /// In the first half of the wait, when it may not have seen the seat yet.
    DeniedEarly,
    Denied,
}

#[derive(Clone, Debug, Default)]
struct InputWait {
    since: Moment,
    /// The time in which this node was free to take the input.
    free: Duration,
    claims: BTreeMap<PeerId, PeerAnswer>,
    /// Unstaked peers that were connected from the start and respond promptly, but whose turn to be
    /// asked for this input has not come. In a flood of jobs, one of them may be the node that has
    /// it.
    unasked: Vec<PeerId>,
    /// Whether a piece has arrived.
    has_begun: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct InputBlame {
    patience: InputDeadlines,
    pub(super) witnesses: Witnesses,
    waits: BTreeMap<Artifact, InputWait>,
    /// Until when each validator's peer counts as responding.
    responsive_until: BTreeMap<PeerId, Duration>,
    prompt_until: Duration,
    last_tick: Duration,
}

impl InputBlame {
    pub(super) fn new(patience: InputDeadlines) -> Self {
        Self { patience, ..Self::default() }
    }

    fn half_wait(&self) -> Duration {
        self.patience.wait.time.checked_div(2).unwrap_or_default()
    }

    pub(super) fn begin(&mut self, input: Artifact, since: Moment, unasked: Vec<PeerId>) {
        self.waits.insert(input, InputWait { since, unasked, ..InputWait::default() });
    }

    pub(super) fn forget(&mut self, artifact: &Artifact) {
        self.waits.remove(artifact);
    }

    fn record(&mut self, artifact: &Artifact, peer: PeerId, claim: PeerAnswer) {
        if let Some(wait) = self.waits.get_mut(artifact) {
            wait.claims.insert(peer, claim);
        }
    }

    pub(super) fn record_denial(&mut self, artifact: &Artifact, peer: PeerId, now: Duration) {
        let is_early = |wait: &InputWait| now.saturating_sub(wait.since.time) < self.half_wait();
        let is_early = self.waits.get(artifact).is_some_and(is_early);
        self.record(
            artifact,
            peer,
            if is_early { PeerAnswer::DeniedEarly } else { PeerAnswer::Denied },
        );
    }

    /// A peer that has sent false data is not asked again, so its denial lasts.
    pub(super) fn record_false_data(&mut self, artifact: &Artifact, peer: PeerId) {
        self.record(artifact, peer, PeerAnswer::Denied);
    }

    /// Records a valid piece of any artifact. It has taken bandwidth from the inputs that are arriving,
    /// and from those that its sender may have.
    pub(super) fn record_piece(
        &mut self,
        artifact: &Artifact,
        peer: PeerId,
        bytes: usize,
        now: Duration,
    ) {
        self.record(artifact, peer, PeerAnswer::MayHave);
        self.responsive_until.insert(peer, now.saturating_add(self.patience.wait.time));
        let busy = Duration::from_secs(bytes.try_into().unwrap_or(u64::MAX))
            .saturating_mul(SLOW_DIVISOR)
            .checked_div(self.patience.bytes_per_second)
            .unwrap_or(Duration::MAX);
        for (input, wait) in &mut self.waits {
            if input == artifact && !wait.has_begun {
                wait.has_begun = true;
                wait.free = Duration::ZERO;
            }
            if wait.has_begun || !wait.claims.contains_key(&peer) {
                wait.free = wait.free.saturating_sub(busy);
            }
        }
    }
}

impl Fetcher {
    /// Records how a validator's peer has responded to a request that it did not serve.
    pub(super) fn note_failure(
        &mut self,
        artifact: &Artifact,
        peer: PeerId,
        failure: FetchFailure,
        took: Duration,
    ) {
        let blame = &mut self.blame;
        let now = self.now.time;
        match failure {
            FetchFailure::Busy => blame.record(artifact, peer, PeerAnswer::MayHave),
            FetchFailure::NotHeld if artifact.is_input() => {
                blame.record_denial(artifact, peer, now);
                if took <= RESPONSIVE_WITHIN {
                    blame.responsive_until.insert(peer, now.saturating_add(blame.half_wait()));
                }
                if took
                    <= if self.sentries.contains(&peer) { SENTRY_PROMPT_WITHIN } else { LATE_AFTER }
                {
                    blame.prompt_until = now.saturating_add(PROMPT_FOR);
                }
            }
            _ => {}
        }
    }

    /// Counts the time since the last tick, and returns the inputs that are missing.
    pub(super) fn missing_inputs(&mut self) -> Vec<Artifact> {
        let now = self.now;
        let elapsed =
            now.time.saturating_sub(std::mem::replace(&mut self.blame.last_tick, now.time));
        self.blame.responsive_until.retain(|_, until| now.time < *until);
        let mut waits = std::mem::take(&mut self.blame.waits);
        let blame = &self.blame;
        let validators = self.ranking.peers();
        let is_only_witness = validators.is_empty() && blame.witnesses.has_majority(|_| false);
        let is_free = now.time < blame.prompt_until || is_only_witness;
        let is_responding = |peer: &&PeerId| {
            blame.responsive_until.contains_key(peer)
                || self.requests.artifacts_at(peer).any(|it| self.backoff.has_served(it, peer))
        };
        let responding: Vec<&PeerId> = validators.iter().filter(is_responding).collect();
        let connected: BTreeSet<&PeerId> = validators.iter().chain(&self.unstaked.peers).collect();
        let mut prompt = connected.clone();
        prompt.retain(|peer| !self.unstaked.requests.is_stalled(peer));
        let mut missing = Vec::new();
        for (input, wait) in &mut waits {
            wait.claims.retain(|peer, _| connected.contains(peer));
            wait.unasked
                .retain(|peer| prompt.contains(peer) && !self.unstaked.has_responded(input, peer));
            let may_come =
                validators.iter().any(|peer| wait.claims.get(peer) == Some(&PeerAnswer::MayHave));
            let is_at_disk = self.pieces_of(input).next().is_none();
            if !is_free || may_come || is_at_disk {
                continue;
            }
            wait.free = wait.free.saturating_add(elapsed.min(TICK_MAX));
            let has_denied = |peer: &PeerId| wait.claims.get(peer) == Some(&PeerAnswer::Denied);
            if now.is_after(wait.since, blame.patience.wait)
                && wait.unasked.is_empty()
                && wait.free >= blame.half_wait()
                && blame.witnesses.has_majority(has_denied)
                && responding.iter().copied().all(has_denied)
            {
                missing.push(*input);
            }
        }
        self.blame.waits = waits;
        missing
    }
}

#[cfg(test)]
mod tests;
