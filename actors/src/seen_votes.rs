//! The newest vote that this node has seen of each validator, which tells who is online.
//!
//! Commit certificates alone do not: they hold only the first quorum, so a validator that is far away
//! may be in none of them. Nor do connections, which outlast a dead peer for a while.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::RECENT_BLOCKS;
use palisade_protocol::signing::SignPoint;
use palisade_protocol::units::Height;
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::{CommitCertificate, Vote};
use parking_lot::Mutex;

/// How long a vote may be overdue before its validator counts as silent. That covers a restart, and leaves
/// Prometheus the time to alert within a minute.
const OVERDUE_MAX: Duration = Duration::from_secs(20);

/// The consensus actor writes it. Clones share it.
#[derive(Clone, Debug)]
pub struct SeenVotes(Arc<Mutex<NewestVotes>>);

#[derive(Debug)]
struct NewestVotes {
    newest: BTreeMap<PublicKey, SignPoint>,
    /// When the newest vote of a key arrived, or since when this node could have received one.
    heard_at: BTreeMap<PublicKey, Instant>,
    started_at: Instant,
    changed_at: Instant,
}

impl SeenVotes {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(NewestVotes {
            newest: BTreeMap::new(),
            heard_at: BTreeMap::new(),
            started_at: palisade_clock::now(),
            changed_at: palisade_clock::now(),
        })))
    }

    /// Records a vote whose signature is verified.
    pub(crate) fn add(&self, vote: &Vote) {
        let mut votes = self.0.lock();
        let point = vote.point();
        if votes.newest.get(&vote.signer).is_none_or(|newest| *newest < point) {
            votes.newest.insert(vote.signer, point);
            votes.heard_at.insert(vote.signer, palisade_clock::now());
            votes.changed_at = palisade_clock::now();
        }
    }

    /// Records the votes for a committed block, and forgets keys that have long been silent.
    pub(crate) fn add_commit(&self, certificate: &CommitCertificate) {
        certificate.signatures.iter().for_each(|part| self.add(&certificate.vote(part.signer)));
        let oldest = certificate.height.minus(RECENT_BLOCKS);
        self.0.lock().newest.retain(|_, newest| newest.height >= oldest);
    }

    /// Starts to wait for the keys that are new in `set`, which follows the block at `height`. It must be
    /// called before [`Self::add_commit`].
    ///
    /// An old block for which no vote has arrived shows that this node is catching up, so the wait then starts
    /// again for all. The age alone does not show that: after a long halt, the times of new blocks lag too.
    pub(crate) fn expect_votes(&self, set: &ValidatorSet, height: Height, block_age: Duration) {
        let is_catching_up = block_age > OVERDUE_MAX && !self.has_voted_since(height, |_| true);
        let mut votes = self.0.lock();
        let now = palisade_clock::now();
        if is_catching_up {
            votes.heard_at.clear();
        }
        let keys = set.members().iter().map(|member| member.consensus_key);
        votes.heard_at = keys.map(|key| (key, *votes.heard_at.get(&key).unwrap_or(&now))).collect();
    }

    /// The consensus keys of `set` whose next vote is long overdue. `open` is the height that is being
    /// decided, `own` is this node's key, and `block_interval` is that of the idle chain.
    ///
    /// When the chain stands still, nobody casts new votes. So a key owes none if it has come as far at the
    /// open height as this node.
    #[must_use]
    pub fn silent_keys(
        &self,
        set: &ValidatorSet,
        open: Height,
        own: Option<&PublicKey>,
        block_interval: Duration,
    ) -> Vec<PublicKey> {
        let votes = self.0.lock();
        let own_point = own.and_then(|key| votes.newest.get(key));
        let is_current = |point: &SignPoint| point.height >= open && Some(point) >= own_point;
        let is_silent = |key: &PublicKey| {
            let silence = votes.heard_at.get(key).unwrap_or(&votes.started_at).elapsed();
            silence > block_interval.saturating_add(OVERDUE_MAX)
                && !votes.newest.get(key).is_some_and(is_current)
        };
        set.members().iter().map(|member| member.consensus_key).filter(is_silent).collect()
    }

    /// The height of the newest vote of this consensus key.
    #[must_use]
    pub fn height_of(&self, key: &PublicKey) -> Option<Height> {
        self.0.lock().newest.get(key).map(|newest| newest.height)
    }

    /// Whether a key that matches `is_voter` has voted at this height or a later one.
    pub fn has_voted_since(&self, height: Height, is_voter: impl Fn(&PublicKey) -> bool) -> bool {
        self.0.lock().newest.iter().any(|(key, newest)| newest.height >= height && is_voter(key))
    }

    /// Time since any validator has cast a new vote, or since the node started. Rounds that fail have
    /// votes too, so this grows only while too few validators take part.
    #[must_use]
    pub fn silence(&self) -> Duration {
        self.0.lock().changed_at.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::{Digest, ValidatorId};
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::units::Round;
    use palisade_protocol::validators::ValidatorEntry;
    use palisade_protocol::vote::VoteKind;

    use super::*;

    const OPEN: u64 = 100;
    const INTERVAL: Duration = Duration::from_secs(600);

    fn key(seed: u8) -> PublicKey {
        SecretKey::from_bytes(&[seed; 32]).unwrap().public()
    }

    fn set(count: u8) -> ValidatorSet {
        let entry = |seed| ValidatorEntry {
            id: ValidatorId(Digest([seed; 32])),
            consensus_key: key(seed),
            power: 1,
        };
        ValidatorSet::new((1..=count).map(entry).collect())
    }

    fn vote(seed: u8, kind: VoteKind, height: u64) -> Vote {
        Vote { kind, height: Height(height), round: Round::ZERO, block: None, signer: key(seed) }
    }

    /// Long ago, 3 has stopped within the open height, and 4 before it.
    fn stalled() -> SeenVotes {
        let seen = SeenVotes::new();
        seen.add(&vote(1, VoteKind::Precommit, OPEN));
        seen.add(&vote(2, VoteKind::Precommit, OPEN));
        seen.add(&vote(3, VoteKind::Prevote, OPEN));
        seen.add(&vote(4, VoteKind::Precommit, OPEN - 9));
        seen.0.lock().started_at -= 2 * INTERVAL;
        seen.0.lock().heard_at.values_mut().for_each(|at| *at -= 2 * INTERVAL);
        seen
    }

    fn silent(seen: &SeenVotes, count: u8) -> Vec<PublicKey> {
        seen.silent_keys(&set(count), Height(OPEN), Some(&key(1)), INTERVAL)
    }

    #[test]
    fn a_stalled_chain_is_blamed_only_on_those_that_owe_a_vote() {
        assert_eq!(silent(&stalled(), 4), [key(3), key(4)]);
    }

    #[test]
    fn a_late_vote_ends_the_silence_and_a_replayed_one_does_not() {
        let seen = stalled();
        seen.add(&vote(3, VoteKind::Prevote, OPEN));
        seen.add(&vote(4, VoteKind::Prevote, OPEN - 5));
        assert_eq!(silent(&seen, 4), [key(3)]);
    }

    #[test]
    fn silence_counts_only_while_a_vote_could_have_arrived() {
        let seen = stalled();
        seen.expect_votes(&set(5), Height(OPEN), 2 * OVERDUE_MAX);
        assert_eq!(silent(&seen, 5), [key(3), key(4)], "5 has just joined");
        seen.expect_votes(&set(5), Height(OPEN + 1), 2 * OVERDUE_MAX);
        assert_eq!(silent(&seen, 5), [], "this node is catching up");
    }
}
