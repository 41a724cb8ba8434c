//! [`Recent`]: holds in memory, for a while, what must not be written to disk.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

/// An upper bound on the memory of an entry, without its value.
const ENTRY_BYTES: usize = 512;

/// A map that drops its oldest entries when it is full.
pub(super) struct Recent<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    bytes: usize,
    bytes_max: usize,
}

struct Entry<V> {
    value: V,
    bytes: usize,
    added: SystemTime,
}

impl<K: Ord + Clone, V> Recent<K, V> {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { entries: BTreeMap::new(), bytes: 0, bytes_max }
    }

    /// A value that could never fit is dropped, and displaces nothing.
    pub(super) fn insert(&mut self, key: K, value: V, bytes: usize, now: SystemTime) {
        self.remove(&key);
        let bytes = bytes + ENTRY_BYTES;
        if bytes > self.bytes_max {
            return;
        }
        while self.bytes + bytes > self.bytes_max
            && let Some(oldest) = self.oldest()
        {
            self.remove(&oldest);
        }
        self.bytes += bytes;
        self.entries.insert(key, Entry { value, bytes, added: now });
    }

    fn oldest(&self) -> Option<K> {
        self.times().min().map(|(_, key)| key.clone())
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// The value must keep its size.
    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key).map(|entry| &mut entry.value)
    }

    /// All keys, with the time when each was added.
    pub(super) fn times(&self) -> impl Iterator<Item = (SystemTime, &K)> {
        self.entries.iter().map(|(key, entry)| (entry.added, key))
    }

    /// Treats an entry as if it were added now.
    pub(super) fn renew(&mut self, key: &K, now: SystemTime) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.added = now;
        }
    }

    pub(super) fn remove(&mut self, key: &K) {
        self.bytes -= self.entries.remove(key).map_or(0, |entry| entry.bytes);
    }

    pub(super) fn remove_older_than(&mut self, age: Duration, now: SystemTime) {
        self.entries.retain(|_, entry| now <= entry.added + age);
        self.bytes = self.entries.values().map(|entry| entry.bytes).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entries_leave_when_memory_or_time_runs_out() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let keys = |all: &Recent<char, ()>| all.times().map(|(_, key)| key).collect::<String>();
        let mut recent = Recent::new(3 * (1_000 + ENTRY_BYTES));
        for (time, key) in (0..).zip("dcbba".chars()) {
            recent.insert(key, (), 1_000, at(time));
        }
        recent.insert('x', (), 10_000, at(5));
        assert_eq!(keys(&recent), "abc");
        recent.renew(&'c', at(5));
        recent.remove_older_than(Duration::from_secs(10), at(14));
        recent.insert('e', (), 1_000, at(14));
        assert_eq!(keys(&recent), "ace");
    }
}
