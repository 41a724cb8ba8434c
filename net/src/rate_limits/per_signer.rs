//! Rate limits of gossip for each signing key, whichever peers relay its messages.
//!
//! Only verified messages take tokens, so that a forged header cannot use up another key's limit.
//! `gossip` therefore calls [`SignerBuckets::may_send`] before it checks a
//! signature, and [`SignerBuckets::charge`] afterwards.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use parking_lot::Mutex;

use crate::clock::Clock;
use crate::rate_limits::Rate;
use crate::rate_limits::token_bucket::TokenBuckets;

/// The compressed public key in the header of a message.
type SignerKey = [u8; 33];

/// The token buckets of all signers on one topic.
#[derive(Debug)]
pub(crate) struct SignerBuckets<K: Copy + Eq + Hash = SignerKey> {
    buckets: TokenBuckets<K>,
    /// Signers that have exceeded their limit, and when they get the next token.
    limited_until: HashMap<K, Duration>,
}

impl<K: Copy + Eq + Hash> SignerBuckets<K> {
    pub(crate) fn new(rate: Rate, clock: &Clock) -> Self {
        Self { buckets: TokenBuckets::new(rate, clock), limited_until: HashMap::new() }
    }

    /// `false` from a failed [`Self::charge`] until the signer gets its next token. Takes no token,
    /// because the message may be forged.
    pub(crate) fn may_send(&self, signer: &K, now: Duration) -> bool {
        self.limited_until.get(signer).is_none_or(|until| *until <= now)
    }

    /// Counts a verified message; `false` if its signer exceeds the limit.
    pub(crate) fn charge(&mut self, signer: &K) -> bool {
        match self.buckets.take_one(signer) {
            Ok(()) => true,
            Err(until) => {
                self.limited_until.insert(*signer, until);
                false
            }
        }
    }

    /// Frees the entries of inactive signers.
    pub(crate) fn prune(&mut self, now: Duration) {
        self.buckets.prune();
        self.limited_until.retain(|_, until| *until > now);
        self.limited_until.shrink_to_fit();
    }
}

/// The budget of each peer for signature checks that fail, which honest peers never touch. Nothing is
/// verified for a peer that has used it up, even if it is a validator. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct FailedChecks(Arc<Mutex<SignerBuckets<PeerId>>>);

impl FailedChecks {
    /// Failed checks of one peer.
    const RATE: Rate = Rate::per_second(1, 16);

    pub(crate) fn new(clock: &Clock) -> Self {
        Self(Arc::new(Mutex::new(SignerBuckets::new(Self::RATE, clock))))
    }

    pub(crate) fn allows(&self, peer: &PeerId, now: Duration) -> bool {
        self.0.lock().may_send(peer, now)
    }

    pub(crate) fn charge(&self, peer: &PeerId) {
        self.0.lock().charge(peer);
    }

    pub(crate) fn prune(&self, now: Duration) {
        self.0.lock().prune(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: SignerKey = [2; 33];

    fn buckets(clock: &Clock) -> SignerBuckets {
        SignerBuckets::new(Rate::per_second(1, 3), clock)
    }

    #[test]
    fn unverified_messages_take_no_tokens() {
        let clock = Clock::manual();
        let mut signers = buckets(&clock);
        assert!((0..1_000).all(|_| signers.may_send(&ALICE, clock.now())));
        let taken = (0..10).filter(|_| signers.charge(&ALICE)).count();
        assert_eq!(taken, 3, "the whole burst is still there");
    }

    #[test]
    fn signers_above_their_limit_wait_for_the_next_token() {
        let clock = Clock::manual();
        let mut signers = buckets(&clock);
        while signers.charge(&ALICE) {}
        assert!(!signers.may_send(&ALICE, clock.now()));
        assert!(signers.may_send(&[3; 33], clock.now()), "others may");
        clock.advance(Duration::from_secs(1));
        assert!(signers.may_send(&ALICE, clock.now()));
        assert!(signers.charge(&ALICE));
        assert!(!signers.charge(&ALICE), "one a second");
    }

    #[test]
    fn pruning_removes_signers_below_their_limit() {
        let clock = Clock::manual();
        let mut signers = buckets(&clock);
        while signers.charge(&ALICE) {}
        signers.prune(clock.now());
        assert!(!signers.may_send(&ALICE, clock.now()));
        clock.advance(Duration::from_secs(5));
        signers.prune(clock.now());
        assert_eq!((signers.limited_until.len(), signers.buckets.len()), (0, 0));
    }
}
