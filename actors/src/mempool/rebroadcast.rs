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
#[path = "rebroadcast_tests.rs"]
mod tests;
