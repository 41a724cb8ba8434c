//! Holds validator transactions, such as the reveal of a job's result, that arrived before the
//! block that makes them valid. The mempool offers them again after each block.
//!
//! Nodes apply a block at slightly different times, and gossip delivers a message only once. If this node
//! dropped a transaction that arrives too early, it could not include it in its own blocks.

use std::collections::{BTreeMap, VecDeque};

use protocol::keys::PublicKey;
use protocol::signed::Verified;
use protocol::tx::Tx;
use protocol::units::Height;

/// Maximum number of deferred transactions: enough for several validators when many jobs change their phase
/// at once.
const DEFERRED_MAX: usize = 512;
/// Number of blocks after which a transaction that is still invalid is dropped.
const DEFERRED_BLOCKS: u64 = 2;

/// Codes of errors that the next block may resolve. A heartbeat is also called stale if it names a
/// block that this node does not have yet.
const RETRYABLE_CODES: [&str; 4] =
    ["seat.wrong_phase", "seat.unknown", "job.unknown", "staking.stale_heartbeat"];

/// Deferred transactions in order of arrival, each with the height at which it arrived, and its source.
#[derive(Debug, Default)]
pub(crate) struct Deferred<S> {
    waiting: VecDeque<(Height, Verified<Tx>, S)>,
}

impl<S> Deferred<S> {
    pub(crate) const fn new() -> Self {
        Self { waiting: VecDeque::new() }
    }

    /// Whether a refused transaction may become valid with the next blocks.
    pub(crate) fn may_apply_later(tx: &Tx, code: &str) -> bool {
        tx.body.kind().is_validator_tx() && RETRYABLE_CODES.contains(&code)
    }

    /// Adds a transaction. If the queue is full, the signer with the most transactions loses its
    /// oldest one, so that a flood from one validator cannot evict the transactions of others.
    pub(crate) fn add(&mut self, arrived: Height, tx: Verified<Tx>, source: S) {
        self.waiting.push_back((arrived, tx, source));
        if self.waiting.len() <= DEFERRED_MAX {
            return;
        }
        let signer = |(_, tx, _): &(Height, Verified<Tx>, S)| tx.message().signer;
        let mut counts: BTreeMap<PublicKey, usize> = BTreeMap::new();
        for entry in &self.waiting {
            let count = counts.entry(signer(entry)).or_default();
            *count = count.saturating_add(1);
        }
        let largest = counts.into_iter().max_by_key(|(_, count)| *count);
        let oldest_of = |key| self.waiting.iter().position(|entry| signer(entry) == key);
        if let Some(oldest) = largest.and_then(|(key, _)| oldest_of(key)) {
            self.waiting.remove(oldest);
        }
    }

    /// Removes and returns all transactions that are not too old to try again.
    pub(crate) fn take(&mut self, now: Height) -> Vec<(Height, Verified<Tx>, S)> {
        let is_recent =
            |(arrived, _, _): &(Height, Verified<Tx>, S)| arrived.plus(DEFERRED_BLOCKS) >= now;
        std::mem::take(&mut self.waiting).into_iter().filter(is_recent).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::digest::{ChainId, Digest, JobId};
    use protocol::job::{DeclineReason, SeatRef};
    use protocol::keys::SecretKey;
    use protocol::tx::{Decline, TxBody};

    use crate::seat::sign_validator_tx;

    fn decline(seat: u16) -> Verified<Tx> {
        decline_by(9, seat)
    }

    fn decline_by(seed: u8, seat: u16) -> Verified<Tx> {
        let key = SecretKey::from_bytes(&[seed; 32]).unwrap();
        let chain = ChainId::of_genesis(b"early");
        let seat = SeatRef { job: JobId(Digest([1; 32])), attempt: 0, seat };
        let reason = DeclineReason::HostTimeout;
        let body = TxBody::Decline(Decline { seat, reason });
        let signed = sign_validator_tx(&key, &chain, body, Height(100), None);
        signed.verify(&chain).unwrap()
    }

    #[test]
    fn deferred_transactions_are_dropped_after_two_blocks() {
        let mut deferred = Deferred::new();
        deferred.add(Height(10), decline(1), ());
        let again = deferred.take(Height(11));
        assert_eq!(again.len(), 1);
        for (arrived, tx, source) in again {
            deferred.add(arrived, tx, source);
        }
        assert_eq!(deferred.take(Height(13)).len(), 0);
        assert_eq!(deferred.take(Height(11)).len(), 0, "dropped for good");
    }

    #[test]
    fn the_oldest_deferred_transaction_is_evicted() {
        let mut deferred = Deferred::new();
        for seat in 0..=u16::try_from(DEFERRED_MAX).unwrap() {
            deferred.add(Height(1), decline(seat), seat);
        }
        let kept = deferred.take(Height(1));
        assert_eq!((kept.len(), kept[0].2), (DEFERRED_MAX, 1));
    }

    /// Goal: a flood of transactions for unknown jobs does not evict those of other signers.
    #[test]
    fn a_flood_of_one_signer_does_not_evict_others() {
        let mut deferred = Deferred::new();
        deferred.add(Height(1), decline_by(1, 0), "honest");
        for seat in 0..=u16::try_from(DEFERRED_MAX).unwrap() {
            deferred.add(Height(1), decline_by(2, seat), "flood");
        }
        let kept = deferred.take(Height(1));
        assert_eq!((kept.len(), kept[0].2), (DEFERRED_MAX, "honest"));
    }

    #[test]
    fn only_errors_that_the_next_block_may_resolve_are_deferred() {
        let tx = decline(0);
        assert!(Deferred::<()>::may_apply_later(tx.message(), "seat.wrong_phase"));
        assert!(!Deferred::<()>::may_apply_later(tx.message(), "seat.not_yours"));
    }
}
