//! The table of used nonces, with which a node rejects replayed requests.
//!
//! The table is never full, so the requests of one key cannot cause those of another to be refused.
//! When it is crowded, a key with many nonces forgets its oldest one for each new one. Its
//! signatures up to that age are then refused, because they could be replays. Only keys with a role
//! are recorded, so the table has at most [`CROWDED`] nonces and [`SHARE`] more for each account of
//! the chain that has signed a request in the last minute.

use std::collections::{BTreeSet, HashMap};

use palisade_protocol::digest::sha256;
use palisade_protocol::keys::PublicKey;

use super::{CLOCK_SKEW_SECONDS_MAX, LIFETIME_SECONDS, ParsedSignature, SignatureParams};
use crate::error_code::ErrorCode;
use crate::problem::Problem;

/// Once the table has this many nonces, no key can grow beyond its [`SHARE`].
const CROWDED: usize = 10_000;
/// Number of nonces that a key can always have, and so its requests per second in a crowded table.
const SHARE: usize = 64;
/// Number of nonces beyond which no key grows, so that the upload of one model does not crowd the table.
const KEY_MAX: usize = CROWDED / 4;
/// Seconds between two removals of expired nonces.
const CLEANUP_SECONDS: u64 = 5;

/// The creation time of a signature, and a hash of its nonce. A collision can only refuse a request
/// of the same key in the same second.
type UsedNonce = (u64, [u8; 8]);

fn entry_of(params: &SignatureParams) -> UsedNonce {
    let hash = sha256(params.nonce.as_bytes());
    (params.created, hash.as_bytes().first_chunk().copied().unwrap_or_default())
}

#[derive(Debug, Default)]
struct NoncesOfKey {
    used: BTreeSet<UsedNonce>,
    /// Nonces of signatures that were created before this time may have been forgotten.
    complete_from: u64,
}

/// Used nonces of signatures that have not expired. A node starts with an empty table: signatures
/// for its earlier runs name another id.
#[derive(Debug, Default)]
pub struct UsedNonces {
    keys: HashMap<PublicKey, NoncesOfKey>,
    /// Number of nonces of all keys.
    count: usize,
    /// Unix time in seconds when expired nonces were last removed.
    last_cleanup: u64,
}

impl UsedNonces {
    /// Checks that a signature is not expired and its nonce is unused.
    pub fn check(&self, signature: &ParsedSignature, now: u64) -> Result<(), Problem> {
        let SignatureParams { created, expires, key, .. } = signature.params;
        // The client chooses both times. Their limits bound how long a nonce has to be remembered.
        let is_current = created <= now + CLOCK_SKEW_SECONDS_MAX
            && expires > created
            && expires <= created.saturating_add(LIFETIME_SECONDS)
            && expires >= now;
        if !is_current {
            let text = format!("created {created}, expires {expires}, now {now}");
            return Err(Problem::new(ErrorCode::AuthExpired, text));
        }
        let Some(nonces) = self.keys.get(&key) else { return Ok(()) };
        if nonces.used.contains(&entry_of(&signature.params)) {
            return Err(Problem::new(ErrorCode::AuthReplay, "nonce"));
        }
        if created < nonces.complete_from {
            let text = format!("this key has signed too many requests since {created}; sign again");
            return Err(Problem::new(ErrorCode::ApiRate, text));
        }
        Ok(())
    }

    /// Records the nonce of a verified signature as used. Of several requests with the same nonce,
    /// only the first succeeds.
    pub fn take(&mut self, signature: &ParsedSignature, now: u64) -> Result<(), Problem> {
        // Checked again, because another request may have taken the nonce while this signature was
        // verified.
        self.check(signature, now)?;
        if self.last_cleanup.saturating_add(CLEANUP_SECONDS) <= now {
            self.remove_expired(now);
        }
        let nonces = self.keys.entry(signature.params.key).or_default();
        nonces.used.insert(entry_of(&signature.params));
        let allowed = if self.count >= CROWDED { SHARE } else { KEY_MAX };
        if nonces.used.len() > allowed
            && let Some((created, _)) = nonces.used.pop_first()
        {
            // The forgotten nonce could be replayed, so all signatures up to its second are refused.
            nonces.complete_from = created + 1;
        } else {
            self.count += 1;
        }
        Ok(())
    }

    fn remove_expired(&mut self, now: u64) {
        self.last_cleanup = now;
        let oldest_valid = (now.saturating_sub(LIFETIME_SECONDS), [0; 8]);
        // Forgotten nonces are not newer than the others, so they have expired too when a key goes.
        self.keys.retain(|_, nonces| {
            nonces.used = nonces.used.split_off(&oldest_valid);
            !nonces.used.is_empty()
        });
        self.count = self.keys.values().map(|nonces| nonces.used.len()).sum();
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::keys::{SecretKey, Signature};

    use super::*;

    const NOW: u64 = 1_790_000_000;

    fn secret(number: u64) -> SecretKey {
        SecretKey::from_bytes(sha256(&number.to_be_bytes()).as_bytes()).unwrap()
    }

    /// A request of this key. The table does not look at the signature itself.
    fn request(key: PublicKey, created: u64, nonce: usize) -> ParsedSignature {
        let expires = created + LIFETIME_SECONDS;
        let params = SignatureParams { created, expires, nonce: nonce.to_string(), key };
        ParsedSignature { params, text: String::new(), signature: Signature([1; Signature::LEN]) }
    }

    /// Goal: whatever the number of flooding keys, another key is served, even with a slow clock; no
    /// request is accepted twice; and the table stays within its bound.
    #[test]
    fn a_flood_of_nonces_refuses_only_its_senders() {
        for (keys, each) in [(1, 30_000), (100, 3_100), (4_000, 80)] {
            let mut nonces = UsedNonces::default();
            let flooders: Vec<_> = (1..=keys).map(|number| secret(number).public()).collect();
            // The flood is dated as far ahead as is allowed, and lasts ten seconds.
            let flood = || {
                (0..each).flat_map(|number| {
                    let now = NOW + u64::try_from(number * 10 / each).unwrap();
                    flooders.iter().map(move |key| (request(*key, now + 5, number), now))
                })
            };
            let accepted = flood().filter(|(request, now)| nonces.take(request, *now).is_ok());
            assert!(accepted.count() >= CROWDED);
            let stored: usize = nonces.keys.values().map(|nonces| nonces.used.len()).sum();
            assert!(stored <= CROWDED + SHARE * flooders.len(), "{stored}");

            let honest = secret(0).public();
            for number in 0..1_000 {
                let now = NOW + 10 + u64::try_from(number / SHARE).unwrap();
                nonces.take(&request(honest, now - 50, number), now).unwrap();
            }
            assert!(flood().all(|(request, _)| nonces.check(&request, NOW + 30).is_err()));
        }
    }

    #[test]
    fn forgotten_nonces_stay_refused_until_they_expire() {
        let mut nonces = UsedNonces::default();
        let key = secret(0).public();
        let first = request(key, NOW, 0);
        nonces.take(&first, NOW).unwrap();
        for number in 1..=KEY_MAX {
            nonces.take(&request(key, NOW + 1, number), NOW + 1).unwrap();
        }
        let mut replay_at = |now| {
            nonces.remove_expired(now);
            (nonces.take(&first, now).unwrap_err().code, nonces.keys.len())
        };
        assert_eq!(replay_at(NOW + 60), (ErrorCode::ApiRate, 1));
        assert_eq!(replay_at(NOW + 62), (ErrorCode::AuthExpired, 0));
    }
}
