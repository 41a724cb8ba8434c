//! The newest vote that this node has seen of each validator, which tells who is online.
//!
//! Commit certificates alone do not: they hold only the first quorum, so a validator that is far away
//! may be in none of them. Nor do connections, which outlast a dead peer for a while.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::RECENT_BLOCKS;
use palisade_protocol::signing::SignPoint;
use palisade_protocol::units::Height;
use palisade_protocol::vote::{CommitCertificate, Vote};

/// The consensus actor writes it. Clones share it.
#[derive(Clone, Debug)]
pub struct SeenVotes(Arc<Mutex<Votes>>);

#[derive(Debug)]
struct Votes {
    newest: BTreeMap<PublicKey, SignPoint>,
    changed_at: Instant,
}

impl SeenVotes {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(Votes {
            newest: BTreeMap::new(),
            changed_at: palisade_clock::now(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Votes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a vote whose signature is verified.
    pub(crate) fn add(&self, vote: &Vote) {
        let (mut votes, point) = (self.lock(), vote.point());
        if votes.newest.get(&vote.signer).is_none_or(|newest| *newest < point) {
            votes.newest.insert(vote.signer, point);
            votes.changed_at = palisade_clock::now();
        }
    }

    /// Records the votes for a committed block, and forgets keys that have long been silent.
    pub(crate) fn add_commit(&self, certificate: &CommitCertificate) {
        certificate.signatures.iter().for_each(|part| self.add(&certificate.vote(part.signer)));
        let oldest = certificate.height.minus(RECENT_BLOCKS);
        self.lock().newest.retain(|_, newest| newest.height >= oldest);
    }

    /// The height of the newest vote of this consensus key.
    #[must_use]
    pub fn height_of(&self, key: &PublicKey) -> Option<Height> {
        self.lock().newest.get(key).map(|newest| newest.height)
    }

    /// Whether a key that matches `is_voter` has voted at this height or a later one.
    pub fn has_voted_since(&self, height: Height, is_voter: impl Fn(&PublicKey) -> bool) -> bool {
        self.lock().newest.iter().any(|(key, newest)| newest.height >= height && is_voter(key))
    }

    /// Time since any validator has cast a new vote, or since the node started. Rounds that fail have
    /// votes too, so this grows only while too few validators take part.
    #[must_use]
    pub fn silence(&self) -> Duration {
        self.lock().changed_at.elapsed()
    }
}
