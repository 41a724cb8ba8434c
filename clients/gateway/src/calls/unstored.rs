//! [`UnstoredProofs`]: holds the proofs of calls with `store: false` in memory, for a while.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use palisade_api::Problem;
use palisade_proof::Proof;
use palisade_records::{RecordId, UNSTORED_AGE_MAX};

use super::Payer;

pub(super) const AGE_MAX: Duration = UNSTORED_AGE_MAX;
const BYTES_MAX: usize = 64 << 20;
/// An upper bound on the memory of a proof, without its request and its response.
const PROOF_BYTES: usize = 4 << 10;

pub(super) type UnstoredProofs = RecentMap<RecordId, Arc<Proof>>;

/// A map that drops its oldest entries when it is full.
pub(super) struct RecentMap<K, V> {
    values: BTreeMap<K, V>,
    /// The oldest is first.
    entries: VecDeque<RecentEntry<K>>,
    bytes: usize,
}

struct RecentEntry<K> {
    key: K,
    bytes: usize,
    added: Instant,
}

impl UnstoredProofs {
    pub(super) fn add(&mut self, proof: &Proof) {
        let request_bytes = proof.request().map_or(0, |request| request.bytes.len());
        let bytes = PROOF_BYTES + request_bytes + proof.response().map_or(0, <[u8]>::len);
        self.insert(RecordId::of(proof), || Arc::new(proof.clone()), bytes, palisade_clock::now());
    }
}

impl Payer {
    /// The proofs of recent requests with `store: false` that this process has answered, unless any process
    /// has erased them. This blocks.
    pub(crate) fn unstored_proofs(&self, ids: &[RecordId]) -> Result<Vec<Option<Proof>>, Problem> {
        let held = Vec::from_iter(ids.iter().map(|id| self.unstored.lock().get(id).cloned()));
        let erased = self.database.erased_among(held.iter().flatten().map(Arc::as_ref))?;
        let unless_erased = |proof: Option<Arc<Proof>>| {
            proof.filter(|proof| !erased.contains(&RecordId::of(proof))).map(Arc::unwrap_or_clone)
        };
        Ok(held.into_iter().map(unless_erased).collect())
    }

    /// Drops those that are too old, or were erased. This blocks.
    pub(crate) fn forget_unstored(&self) -> Result<(), Problem> {
        self.unstored.lock().remove_expired(palisade_clock::now());
        let held = Vec::from_iter(self.unstored.lock().values.values().cloned());
        let erased = self.database.erased_among(held.iter().map(Arc::as_ref))?;
        if erased.is_empty() {
            return Ok(());
        }
        self.unstored.lock().remove_if(|proof| erased.contains(&RecordId::of(proof)));
        self.database.erase_unstored(&erased)
    }
}

impl<K: Ord + Copy, V> RecentMap<K, V> {
    pub(super) const fn new() -> Self {
        Self { values: BTreeMap::new(), entries: VecDeque::new(), bytes: 0 }
    }

    /// A value that could never fit is dropped, and displaces nothing.
    fn insert(&mut self, key: K, value: impl FnOnce() -> V, bytes: usize, now: Instant) {
        if bytes > BYTES_MAX || self.values.contains_key(&key) {
            return;
        }
        while self.bytes + bytes > BYTES_MAX {
            self.remove_oldest();
        }
        self.bytes += bytes;
        self.values.insert(key, value());
        self.entries.push_back(RecentEntry { key, bytes, added: now });
    }

    fn get(&self, key: &K) -> Option<&V> {
        self.values.get(key)
    }

    fn remove_if(&mut self, mut is_removed: impl FnMut(&V) -> bool) {
        self.values.retain(|_, value| !is_removed(value));
        self.entries.retain(|entry| self.values.contains_key(&entry.key));
        self.bytes = self.entries.iter().map(|entry| entry.bytes).sum();
    }

    fn remove_expired(&mut self, now: Instant) {
        while self.entries.front().is_some_and(|entry| entry.added + AGE_MAX < now) {
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.values.remove(&entry.key);
            self.bytes -= entry.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entries_leave_when_memory_or_time_runs_out() {
        let start = palisade_clock::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let keys = |recent: &RecentMap<char, char>| recent.values.keys().collect::<String>();
        let mut recent = RecentMap::new();
        for (seconds, key) in (0..).zip("dcbba".chars()) {
            recent.insert(key, || key, BYTES_MAX / 3, at(seconds));
        }
        recent.insert('x', || 'x', BYTES_MAX + 1, at(5));
        assert_eq!(keys(&recent), "abc");
        recent.remove_if(|value| *value == 'b');
        recent.insert('e', || 'e', BYTES_MAX / 3, at(6));
        assert_eq!(keys(&recent), "ace");
        recent.remove_expired(at(5) + AGE_MAX);
        assert_eq!(keys(&recent), "e");
    }
}
