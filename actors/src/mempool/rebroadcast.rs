//! Schedules the gossip of the transactions that this node signs as a validator, such as commits
//! and reveals of job results. The mempool actor calls [`Rebroadcast::next`] and sends them. Pure.
//!
//! Peers forward a limited number of messages per signer (`net::RateLimits`) and drop the rest. So a
//! node stays below this limit and sends the most urgent transactions first. Gossip can also lose
//! messages to full queues and restarts. So the actors sign a transaction again until a block
//! includes it, and the newest copy is broadcast at most every `REBROADCAST_BLOCKS`.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use net::Rate;
use protocol::codec::encode;
use protocol::digest::{Digest, sha256};
use protocol::signed::Verified;
use protocol::tx::Tx;
use protocol::units::Height;

use crate::mempool::token_bucket::TokenBucket;

/// Blocks until a transaction is broadcast again. One would be too few, because the next proposer may have
/// built its block already.
const REBROADCAST_BLOCKS: u64 = 2;
/// Maximum number of waiting transactions; far more than one validator needs. Beyond it, the least
/// urgent one is dropped, and its actor submits it again later.
const OWN_MAX: usize = 2_048;

/// Order of broadcast, lowest first: deadline, number of broadcasts so far, arrival.
type Urgency = (Height, u32, u64);

#[derive(Clone, Debug)]
struct OwnTx {
    tx: Arc<Verified<Tx>>,
    /// The last block for which it is broadcast. Earlier deadlines are more urgent.
    deadline: Height,
    arrival: u64,
    /// Number of broadcasts so far.
    broadcasts: u32,
    /// Height of the last broadcast.
    last_sent: Option<Height>,
    /// Whether this signed copy has not been sent yet. Each copy is sent only once, because gossip
    /// drops identical bytes.
    is_unsent: bool,
    /// Whether a block could have included it at some height.
    was_valid: bool,
}

/// When a block may include a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// The next block may include it.
    Now,
    /// The ledger refuses it with an error such as "wrong phase" or "unknown job". Either it is too
    /// early, or, if it was valid before, it has been included or the job has moved on without it.
    Later,
    /// No block can include it.
    Never,
}

impl OwnTx {
    const fn urgency(&self) -> Urgency {
        (self.deadline, self.broadcasts, self.arrival)
    }

    fn is_due(&self, height: Height) -> bool {
        let has_waited = |sent: Height| sent.plus(REBROADCAST_BLOCKS) <= height;
        self.is_unsent && self.last_sent.is_none_or(has_waited)
    }
}

/// Result of [`Rebroadcast::next`]: what the caller has to do.
#[derive(Clone, Debug)]
pub enum NextBroadcast {
    /// Broadcast this transaction, then call again.
    Send(Arc<Verified<Tx>>),
    /// The rate limit is reached. Call again after this time.
    Wait(Duration),
    /// No transaction is due at this height.
    Idle,
}

/// Own transactions that no block has included yet. After a restart, the actors submit them again.
#[derive(Clone, Debug)]
pub struct Rebroadcast {
    rate: TokenBucket,
    /// By hash of the body, because the signed bytes are different at each height.
    waiting: BTreeMap<Digest, OwnTx>,
    arrivals: u64,
}

impl Rebroadcast {
    /// Creates an empty schedule. `peer_limit` is the rate at which peers forward the messages of
    /// one signer.
    #[must_use]
    pub fn new(peer_limit: Rate) -> Self {
        Self { rate: TokenBucket::new(peer_limit.sending()), waiting: BTreeMap::new(), arrivals: 0 }
    }

    /// Adds a transaction, or replaces the copy that waits. `deadline` is the last block for which it is broadcast.
    pub fn add(&mut self, tx: Arc<Verified<Tx>>, deadline: Height) {
        let body_hash = sha256(&encode(&tx.message().body));
        if let Some(own) = self.waiting.get_mut(&body_hash) {
            own.is_unsent |= own.tx.signature != tx.signature;
            (own.tx, own.deadline) = (tx, deadline);
            return;
        }
        self.arrivals = self.arrivals.saturating_add(1);
        let own = OwnTx {
            tx,
            deadline,
            arrival: self.arrivals,
            broadcasts: 0,
            last_sent: None,
            is_unsent: true,
            was_valid: false,
        };
        self.waiting.insert(body_hash, own);
        if self.waiting.len() > OWN_MAX {
            let least_urgent = self.waiting.iter().max_by_key(|(_, own)| own.urgency());
            if let Some(key) = least_urgent.map(|(key, _)| *key) {
                self.waiting.remove(&key);
            }
        }
    }

    /// Called after the block of this height. Removes transactions that are included, are invalid,
    /// or have reached their deadline.
    pub fn retain(&mut self, height: Height, validity: impl Fn(&Verified<Tx>) -> Validity) {
        self.waiting.retain(|_, own| {
            let validity = validity(&own.tx);
            own.was_valid |= validity == Validity::Now;
            let is_early = validity == Validity::Later && !own.was_valid;
            own.deadline > height && (validity == Validity::Now || is_early)
        });
    }

    /// The next transaction to broadcast at this height. `now` is monotonic time.
    pub fn next(&mut self, height: Height, now: Duration) -> NextBroadcast {
        let due = self.waiting.values_mut().filter(|own| own.is_due(height));
        let Some(own) = due.min_by_key(|own| own.urgency()) else {
            return NextBroadcast::Idle;
        };
        if let Err(wait) = self.rate.take(now) {
            return NextBroadcast::Wait(wait);
        }
        own.broadcasts = own.broadcasts.saturating_add(1);
        (own.last_sent, own.is_unsent) = (Some(height), false);
        NextBroadcast::Send(own.tx.clone())
    }
}

#[cfg(test)]
mod tests {
    //! Tests of [`Rebroadcast`], which schedules the gossip of the transactions that this node signs as
    //! a validator: by urgency, within the rate limit of its peers, and until a block includes them.

    use protocol::digest::{ChainId, JobId};
    use protocol::job::{DeclineReason, SeatRef};
    use protocol::keys::SecretKey;
    use protocol::tx::{Decline, TxBody};

    use super::*;

    const PEER_LIMIT: Rate = Rate::per_second(10, 40);
    const NOW: Duration = Duration::from_secs(5);
    const NONE: [u16; 0] = [];

    /// Signs a transaction for a committee seat, whose number identifies it in these tests. The signed
    /// bytes differ with `height`, and the body does not.
    fn own_tx(seat: u16, height: u64) -> Arc<Verified<Tx>> {
        let key = SecretKey::from_bytes(&[9; 32]).unwrap();
        let chain = ChainId::of_genesis(b"own");
        let seat = SeatRef { job: JobId(sha256(b"job")), attempt: 0, seat };
        let reason = DeclineReason::Unavailable;
        let body = TxBody::Decline(Decline { seat, reason });
        let signed = crate::seat::sign_validator_tx(&key, &chain, body, Height(height + 16), None);
        Arc::new(signed.verify(&chain).unwrap())
    }

    fn seat_of(tx: &Verified<Tx>) -> u16 {
        tx.message().body.seat().unwrap().seat
    }

    /// Returns the seats whose transactions are sent now.
    fn sent(schedule: &mut Rebroadcast, height: u64, now: Duration) -> Vec<u16> {
        let next = || match schedule.next(Height(height), now) {
            NextBroadcast::Send(tx) => Some(seat_of(&tx)),
            NextBroadcast::Wait(_) | NextBroadcast::Idle => None,
        };
        std::iter::from_fn(next).collect()
    }

    /// Goal: if there are more transactions than the rate limit allows, those with the nearest deadline are sent
    /// first. Method: add 40 transactions with decreasing deadlines.
    #[test]
    fn the_most_urgent_transactions_are_sent_first() {
        let mut schedule = Rebroadcast::new(PEER_LIMIT);
        for seat in 0..40 {
            schedule.add(own_tx(seat, 1), Height(100 - u64::from(seat)));
        }
        // The node uses four fifths of its peers' burst limit, which is 32 transactions.
        let first: Vec<u16> = (8..40).rev().collect();
        assert_eq!(sent(&mut schedule, 1, NOW), first);
        let NextBroadcast::Wait(wait) = schedule.next(Height(1), NOW) else {
            panic!("eight are left");
        };
        assert_eq!(sent(&mut schedule, 1, NOW + wait), [7]);
        let rest: Vec<u16> = (0..7).rev().collect();
        assert_eq!(sent(&mut schedule, 1, NOW + Duration::from_secs(2)), rest);
        assert!(matches!(schedule.next(Height(1), NOW), NextBroadcast::Idle));
    }

    /// Goal: a transaction is sent again until a block includes it.
    #[test]
    fn missing_transactions_are_rebroadcast_with_new_bytes() {
        let mut schedule = Rebroadcast::new(PEER_LIMIT);
        // Processes a block, after which the seats in `missing` are still not included and those in
        // `signed_again` submit a new copy. Returns the seats whose transactions are sent.
        let mut after_block = |height: u64, signed_again: &[u16], missing: &[u16]| {
            schedule.retain(Height(height), |tx| match missing.contains(&seat_of(tx)) {
                true => Validity::Now,
                false => Validity::Never,
            });
            for seat in signed_again {
                schedule.add(own_tx(*seat, height), Height(50));
            }
            sent(&mut schedule, height, NOW)
        };
        assert_eq!(after_block(1, &[1, 2], &[]), [1, 2]);
        assert_eq!(after_block(2, &[1, 2], &[1, 2]), NONE, "not sent again after only one block");
        assert_eq!(after_block(3, &[2], &[2]), [2]);
        assert_eq!(after_block(6, &[], &[2]), NONE, "the same signed bytes are sent only once");
        assert_eq!(after_block(7, &[2], &[2]), [2]);
        assert_eq!(after_block(9, &[], &[]), NONE);
    }

    /// Goal: a node never exceeds the rate limit of its peers. Method: random bursts and pauses, with a token
    /// bucket like that of a peer.
    #[test]
    fn the_rate_limit_of_peers_is_never_exceeded() {
        let mut schedule = Rebroadcast::new(PEER_LIMIT);
        let mut peer_bucket = TokenBucket::new(PEER_LIMIT);
        // `below` draws a number below its bound from a linear congruential generator.
        let mut random = 3_u64;
        let mut below = |bound: u64| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % bound
        };
        let (mut now, mut received) = (NOW, 0);
        for height in 1..300 {
            for _ in 0..below(12) {
                let seat = u16::try_from(below(60)).unwrap();
                schedule.add(own_tx(seat, height), Height(height + below(20)));
            }
            now += Duration::from_millis(below(900));
            for _ in sent(&mut schedule, height, now) {
                assert!(peer_bucket.take(now).is_ok(), "message {received} at height {height}");
                received += 1;
            }
            // Every second block includes all waiting transactions.
            schedule.retain(Height(height), |_| match height.is_multiple_of(2) {
                true => Validity::Now,
                false => Validity::Never,
            });
        }
        assert!(received > 300, "too few messages were tested: {received}");
    }

    #[test]
    fn the_least_urgent_transaction_is_dropped() {
        let mut schedule = Rebroadcast::new(PEER_LIMIT);
        let max = u16::try_from(OWN_MAX).unwrap();
        for seat in 0..max + 10 {
            schedule.add(own_tx(seat, 1), Height(10_000 - u64::from(seat)));
        }
        assert_eq!(schedule.waiting.len(), OWN_MAX);
        assert_eq!(sent(&mut schedule, 1, NOW)[0], max + 9);
    }

    /// Goal: included and expired transactions do not use up the rate limit. Method: the first
    /// transaction is too early at first and is included later; the second reaches its deadline.
    #[test]
    fn included_and_expired_transactions_are_removed() {
        let mut schedule = Rebroadcast::new(PEER_LIMIT);
        schedule.add(own_tx(1, 1), Height(50));
        schedule.add(own_tx(2, 1), Height(4));
        let mut waiting_after = |height: u64, validity: Validity| {
            schedule.retain(Height(height), |_| validity);
            schedule.waiting.len()
        };
        assert_eq!(waiting_after(1, Validity::Later), 2, "both may become valid");
        assert_eq!(waiting_after(2, Validity::Now), 2);
        assert_eq!(waiting_after(4, Validity::Now), 1, "the second has expired");
        assert_eq!(waiting_after(5, Validity::Later), 0, "the first was included");
    }
}
