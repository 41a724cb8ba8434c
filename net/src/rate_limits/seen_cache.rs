//! Cache of the digests of verified messages, to detect duplicates that gossipsub does not detect.
//!
//! Gossipsub recognizes a message for two minutes, but not a transaction that is repeated in
//! another bundle (a message with several transactions). Without this cache anybody could repeat a
//! valid message to make nodes verify and forward it again, and to use up its signer's rate limit.

use std::collections::HashSet;
use std::time::Duration;

use palisade_protocol::digest::Digest;

/// Default lifetime of a generation.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
/// Maximal number of digests in a generation. A new generation starts early at this size.
const GENERATION_MAX: usize = 65_536;

/// The first half of a digest, to save memory. An attacker could at best find a collision between
/// two of its own messages, which would suppress only those.
type ShortDigest = [u8; 16];

fn shorten(digest: &Digest) -> ShortDigest {
    let mut short = ShortDigest::default();
    short.copy_from_slice(&digest.as_bytes()[..16]);
    short
}

/// A set of digests in two generations. New digests enter the current generation, and a rotation
/// drops the previous one, so each digest is kept for one to two lifetimes, or less if
/// generations fill up ([`GENERATION_MAX`]).
#[derive(Debug)]
pub(crate) struct SeenCache {
    current: HashSet<ShortDigest>,
    previous: HashSet<ShortDigest>,
    /// Start of the current generation.
    since: Duration,
    /// Time after which a new generation starts.
    lifetime: Duration,
}

impl Default for SeenCache {
    fn default() -> Self {
        Self::with_lifetime(DEFAULT_LIFETIME)
    }
}

impl SeenCache {
    /// Creates a cache that starts a new generation after each `lifetime`.
    pub(crate) fn with_lifetime(lifetime: Duration) -> Self {
        Self { current: HashSet::new(), previous: HashSet::new(), since: Duration::ZERO, lifetime }
    }

    pub(crate) fn contains(&self, digest: &Digest) -> bool {
        let digest = shorten(digest);
        self.current.contains(&digest) || self.previous.contains(&digest)
    }

    /// Adds the digest of a message. The message must be verified, or a forgery could suppress a
    /// valid message.
    pub(crate) fn insert(&mut self, digest: &Digest, now: Duration) {
        self.rotate(now);
        self.current.insert(shorten(digest));
    }

    pub(crate) fn remove(&mut self, digest: &Digest) {
        self.current.remove(&shorten(digest));
        self.previous.remove(&shorten(digest));
    }

    /// Starts a new generation if the current one is too old or full.
    pub(crate) fn rotate(&mut self, now: Duration) {
        let is_old = now.saturating_sub(self.since) >= self.lifetime;
        if is_old || self.current.len() >= GENERATION_MAX {
            self.since = now;
            self.previous = std::mem::take(&mut self.current);
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;

    use super::*;

    #[test]
    fn digests_are_kept_for_one_to_two_minutes() {
        let mut seen = SeenCache::default();
        let value = sha256(b"tx");
        assert!(!seen.contains(&value));
        seen.insert(&value, Duration::from_secs(59));
        seen.rotate(Duration::from_secs(60));
        assert!(seen.contains(&value));
        seen.rotate(Duration::from_secs(119));
        assert!(seen.contains(&value));
        seen.rotate(Duration::from_secs(120));
        assert!(!seen.contains(&value));
    }

    #[test]
    fn size_is_bounded() {
        let mut seen = SeenCache::default();
        for number in 0..3 * GENERATION_MAX as u64 {
            seen.insert(&sha256(&number.to_be_bytes()), Duration::ZERO);
        }
        assert!(seen.current.len() + seen.previous.len() <= 2 * GENERATION_MAX);
        let last = sha256(&(3 * GENERATION_MAX as u64 - 1).to_be_bytes());
        assert!(seen.contains(&last));
    }
}
