//! Eviction policy: which transactions leave a full mempool.
//!
//! A new transaction evicts, in this order:
//! 1. *Gapped* transactions: those after a missing nonce. No block can include them, so they would
//!    fill the pool without paying a fee.
//! 2. Paid transactions with the lowest fee per byte, if the new one is free or pays
//!    [`REPLACE_PERCENT`] percent more.
//! 3. If the new one is free, the newest free transactions of the signer that takes the most space.
//!
//! *Free* transactions are signed with a validator's session key and pay no fee. They may take the
//! space of paid ones, but not the other way round.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Amount;

use super::{POOL_BYTES_MAX, PoolEntry, PoolError, PoolKey, REPLACE_PERCENT, TxPool};

/// Default of [`PoolLimits::paid`]: three quarters of the pool.
const PAID_BYTES_MAX: usize = POOL_BYTES_MAX / 4 * 3;
/// Default of [`PoolLimits::gapped`].
const GAPPED_TXS_MAX: usize = 4_096;
/// Gives a fee per byte 20 fractional bits, so that small fees do not all round to the same rank.
const FEE_SCALE: u128 = 1 << 20;

/// Size limits of the pool.
#[derive(Clone, Copy, Debug)]
pub(super) struct PoolLimits {
    /// Maximum size of all transactions in bytes.
    pub(super) all: usize,
    /// Maximum size of paid transactions in bytes. The rest is reserved for free ones.
    pub(super) paid: usize,
    /// Maximum number of transactions after a missing nonce.
    pub(super) gapped: usize,
}

impl Default for PoolLimits {
    fn default() -> Self {
        Self { all: POOL_BYTES_MAX, paid: PAID_BYTES_MAX, gapped: GAPPED_TXS_MAX }
    }
}

/// Eviction order, lowest first: fee per byte (fixed point with 20 fractional bits), then arrival
/// number. At equal fees the newest is evicted.
pub(super) type EvictionRank = (u128, Reverse<u64>);

/// Index of the paid transactions, by the order of their eviction.
#[derive(Clone, Debug, Default)]
pub(super) struct PaidTxs {
    ranks: BTreeMap<EvictionRank, TxId>,
    /// Transactions after a missing nonce, by arrival.
    pub(super) gapped: BTreeMap<u64, TxId>,
    pub(super) size: usize,
}

/// The free transactions of one session key.
#[derive(Clone, Debug, Default)]
pub(super) struct SessionTxs {
    by_arrival: BTreeMap<u64, TxId>,
    /// How many of them are evidence of double signing.
    evidence: usize,
    size: usize,
}

impl PoolEntry {
    fn rank(&self) -> EvictionRank {
        let bytes = u128::try_from(self.bytes).unwrap_or(u128::MAX).max(1);
        let fee = u128::from(self.fee.0).saturating_mul(FEE_SCALE);
        (fee.checked_div(bytes).unwrap_or(0), Reverse(self.arrival))
    }

    fn evidence_count(&self) -> usize {
        usize::from(matches!(self.key, PoolKey::Evidence { .. }))
    }
}

/// Cross product of a fee and the other transaction's length, for comparing fees per byte without
/// rounding. `percent` scales the fee: 100 for the fee itself, 110 for a tenth more.
fn fee_by_bytes(fee: Amount, other_bytes: usize, percent: u64) -> u128 {
    let bytes = u128::try_from(other_bytes).unwrap_or(u128::MAX);
    let fee = u128::from(fee.0).saturating_mul(u128::from(percent));
    fee.saturating_mul(bytes)
}

impl PaidTxs {
    pub(super) fn insert(&mut self, id: TxId, entry: &PoolEntry) {
        self.ranks.insert(entry.rank(), id);
        self.size = self.size.saturating_add(entry.size());
    }

    pub(super) fn remove(&mut self, entry: &PoolEntry) {
        self.ranks.remove(&entry.rank());
        self.gapped.remove(&entry.arrival);
        self.size = self.size.saturating_sub(entry.size());
    }
}

impl SessionTxs {
    pub(super) fn insert(&mut self, id: TxId, entry: &PoolEntry) {
        self.by_arrival.insert(entry.arrival, id);
        self.evidence = self.evidence.saturating_add(entry.evidence_count());
        self.size = self.size.saturating_add(entry.size());
    }

    pub(super) fn remove(&mut self, entry: &PoolEntry) {
        self.by_arrival.remove(&entry.arrival);
        self.evidence = self.evidence.saturating_sub(entry.evidence_count());
        self.size = self.size.saturating_sub(entry.size());
    }

    pub(super) const fn evidence(&self) -> usize {
        self.evidence
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_arrival.is_empty()
    }
}

/// Transactions to evict, and the space that this frees.
#[derive(Default)]
struct Evicted {
    ids: BTreeSet<TxId>,
    freed: usize,
    freed_paid: usize,
}

impl Evicted {
    fn add(&mut self, id: TxId, entry: &PoolEntry) {
        if self.ids.insert(id) {
            self.freed = self.freed.saturating_add(entry.size());
            if matches!(entry.key, PoolKey::Wallet { .. }) {
                self.freed_paid = self.freed_paid.saturating_add(entry.size());
            }
        }
    }
}

impl TxPool {
    /// Returns the transactions to evict so that `entry` fits, including `replaced`. `next_nonce`
    /// is the nonce of the sender's account on the chain.
    ///
    /// # Errors
    /// [`PoolError::Full`] if that would not free enough space.
    pub(super) fn evicted_by(
        &self,
        entry: &PoolEntry,
        replaced: Option<TxId>,
        next_nonce: u64,
    ) -> Result<BTreeSet<TxId>, PoolError> {
        let mut evicted = Evicted::default();
        if let Some((id, replaced)) = replaced.and_then(|id| Some((id, self.entries.get(&id)?))) {
            evicted.add(id, replaced);
        }
        if self.fits(entry, &evicted) {
            return Ok(evicted.ids);
        }
        let gapped = self.paid.gapped.values();
        let by_fee = self.paid.ranks.values();
        match entry.key {
            PoolKey::Wallet { account, nonce } => {
                // No block can include a gapped transaction, so its fee counts as zero.
                let missing = self.wallets.get(&account).map_or(next_nonce, |own| own.missing);
                let offered_fee = if nonce > missing { Amount::ZERO } else { entry.fee };
                let cheap = by_fee.take_while(|id| self.is_outbid(id, entry.bytes, offered_fee));
                // Transactions of the same account are not evicted: the new one may depend on their nonces.
                let candidates = gapped.chain(cheap).filter(|id| !self.belongs_to(id, &account));
                self.evict_until_it_fits(entry, candidates, &mut evicted);
            }
            PoolKey::Report { signer }
            | PoolKey::Activation { signer }
            | PoolKey::Evidence { signer, .. } => {
                let free = self.newest_of_largest(&signer, entry.size());
                self.evict_until_it_fits(entry, gapped.chain(by_fee).chain(free), &mut evicted);
            }
        }
        if self.fits(entry, &evicted) { Ok(evicted.ids) } else { Err(PoolError::Full) }
    }

    fn fits(&self, entry: &PoolEntry, evicted: &Evicted) -> bool {
        let size_after = |size: usize, freed: usize| {
            let left = size.saturating_sub(freed);
            left.saturating_add(entry.size())
        };
        let is_paid = matches!(entry.key, PoolKey::Wallet { .. });
        size_after(self.size, evicted.freed) <= self.limits.all
            && (!is_paid || size_after(self.paid.size, evicted.freed_paid) <= self.limits.paid)
    }

    /// Adds candidates to the evicted ones until the entry fits.
    fn evict_until_it_fits<'a>(
        &self,
        entry: &PoolEntry,
        candidates: impl Iterator<Item = &'a TxId>,
        evicted: &mut Evicted,
    ) {
        for id in candidates {
            if self.fits(entry, evicted) {
                return;
            }
            if let Some(other) = self.entries.get(id) {
                evicted.add(*id, other);
            }
        }
    }

    /// Whether the transaction `id` is outbid by a new one of `bytes` and `offered_fee`, which must
    /// pay at least [`REPLACE_PERCENT`] percent more per byte.
    fn is_outbid(&self, id: &TxId, bytes: usize, offered_fee: Amount) -> bool {
        self.entries.get(id).is_some_and(|victim| {
            let needed = fee_by_bytes(victim.fee, bytes, REPLACE_PERCENT.saturating_add(100));
            needed <= fee_by_bytes(offered_fee, victim.bytes, 100)
        })
    }

    fn belongs_to(&self, id: &TxId, account: &Address) -> bool {
        let key = self.entries.get(id).map(|entry| entry.key);
        matches!(key, Some(PoolKey::Wallet { account: owner, .. }) if owner == *account)
    }

    /// Returns the transactions of the signer that takes the most space, newest first. Returns none
    /// unless that signer takes more than `signer` would after adding `size` bytes.
    fn newest_of_largest(&self, signer: &PublicKey, size: usize) -> impl Iterator<Item = &TxId> {
        let own = self.sessions.get(signer).map_or(0, |session| session.size).saturating_add(size);
        let largest = self
            .sessions
            .values()
            .filter(move |session| session.size > own)
            .max_by_key(|session| session.size);
        largest.into_iter().flat_map(|session| session.by_arrival.values().rev())
    }

    /// Moves the missing nonce of an account past the transactions that follow without a gap.
    pub(super) fn close_gap(&mut self, account: &Address) {
        let Some(wallet) = self.wallets.get_mut(account) else {
            return;
        };
        while let Some(id) = wallet.waiting.get(&wallet.missing)
            && let Some(entry) = self.entries.get(id)
            && let Some(next) = wallet.missing.checked_add(1)
        {
            self.paid.gapped.remove(&entry.arrival);
            wallet.missing = next;
        }
    }

    /// Marks the transactions after `nonce` as gapped, if the removal of that one has left a gap.
    pub(super) fn open_gap(&mut self, account: &Address, nonce: u64) {
        let wallet = self.wallets.get_mut(account);
        let Some(wallet) = wallet.filter(|wallet| (wallet.next..wallet.missing).contains(&nonce))
        else {
            return;
        };
        for (_, id) in wallet.waiting.range(nonce..wallet.missing) {
            if let Some(entry) = self.entries.get(id) {
                self.paid.gapped.insert(entry.arrival, *id);
            }
        }
        wallet.missing = nonce;
    }

    /// Evicts the oldest transactions after a missing nonce if there are too many, and returns the
    /// account of each. Gossip reorders transactions only for a moment, so an old gap is less likely
    /// to be filled.
    pub(super) fn evict_gapped(&mut self) -> Vec<Address> {
        let mut accounts = Vec::new();
        while self.paid.gapped.len() > self.limits.gapped
            && let Some((_, id)) = self.paid.gapped.pop_first()
        {
            if let Some(PoolKey::Wallet { account, .. }) = self.entries.get(&id).map(|e| e.key) {
                accounts.push(account);
            }
            self.remove(&id);
        }
        accounts
    }
}
