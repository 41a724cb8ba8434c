//! Cache of transactions whose signatures have been verified.
//!
//! A transaction is verified when it enters the mempool. When a proposed block contains it, its
//! bytes are looked up here instead of being verified again. A transaction stays until a block
//! includes it, or until some time after it has left the mempool.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use palisade_protocol::digest::{ChainId, TxId};
use palisade_protocol::keys::Signature;
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{Tx, digest_of_bytes};
use parking_lot::Mutex;

/// Maximum number of cached transactions, a little more than the mempool can hold.
const ENTRIES_MAX: usize = 24_000;
/// Number of newer transactions after which one that has left the mempool is removed.
const UNPOOLED_MAX: usize = 512;

#[derive(Debug, Default)]
struct TxCache {
    cached: HashMap<TxId, Arc<Verified<Tx>>>,
    /// Ids in order of insertion. Ids of removed transactions stay until they are the oldest.
    order: VecDeque<TxId>,
}

/// The cache of verified transactions. Clones share their data.
#[derive(Clone, Debug, Default)]
pub struct VerifiedTxs {
    inner: Arc<Mutex<TxCache>>,
}

impl VerifiedTxs {
    /// Adds a transaction; removes the oldest ones if the cache is full.
    pub fn insert(&self, id: TxId, tx: Arc<Verified<Tx>>) {
        let mut inner = self.inner.lock();
        if inner.cached.insert(id, tx).is_none() {
            inner.order.push_back(id);
        }
        while inner.order.len() > ENTRIES_MAX {
            if let Some(oldest) = inner.order.pop_front() {
                inner.cached.remove(&oldest);
            }
        }
    }

    /// Removes transactions that a block has included.
    pub fn remove(&self, ids: &[TxId]) {
        let mut inner = self.inner.lock();
        for id in ids {
            inner.cached.remove(id);
        }
        // A transaction that only the cache holds has left the mempool, as a replaced report does.
        // The newest of them stay, because a proposed block may still contain them.
        while inner.order.front().is_some_and(|oldest| {
            let is_old = inner.order.len() > UNPOOLED_MAX;
            inner.cached.get(oldest).is_none_or(|tx| is_old && Arc::strong_count(tx) == 1)
        }) {
            if let Some(oldest) = inner.order.pop_front() {
                inner.cached.remove(&oldest);
            }
        }
    }

    /// Decodes a transaction and verifies its signature, unless the cache contains it. Returns
    /// `None` if the transaction is invalid. A cache hit also requires the same signature, because
    /// the transaction id does not cover the signature.
    pub fn verify(&self, bytes: &[u8], chain: &ChainId) -> Option<Verified<Tx>> {
        let (tx, signature) = bytes.split_last_chunk::<{ Signature::LEN }>()?;
        let id = TxId(digest_of_bytes(tx, chain));
        let cached = self.inner.lock().cached.get(&id).cloned();
        match cached.filter(|cached| cached.signature.0 == *signature) {
            Some(cached) => Some(Verified::clone(&cached)),
            None => Signed::<Tx>::from_bytes(bytes).ok()?.verify(chain).ok(),
        }
    }
}
