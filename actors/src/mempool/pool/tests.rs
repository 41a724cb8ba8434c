//! Tests of the mempool's transaction pool: nonces, replacement by fee, balances, limits per
//! signer, removal after a block, and eviction.
//!
//! *Paid* transactions are signed by wallets and pay a fee. *Free* ones are signed by validators:
//! reports and evidence. A *gapped* transaction follows a
//! missing nonce.

use std::collections::BTreeSet;

use palisade_ledger::{TxClass, TxSender};
use palisade_protocol::digest::ChainId;
use palisade_protocol::evidence::EvidenceKind;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{HostStatus, Report, SubmitEvidence, Transfer};

use super::*;
use crate::validator_tx::sign_validator_tx;

/// A new account that can pay for every transaction of these tests.
const RICH: SenderAccount = SenderAccount { nonce: 0, balance: Amount(1_000_000) };
const NEXT_HEIGHT: Height = Height(10);

impl TxPool {
    /// Inserts a transaction as the ledger would admit it; transfers spend amount and fee.
    fn offer(&mut self, tx: Arc<Verified<Tx>>, view: SenderAccount) -> Result<TxId, PoolError> {
        let message = tx.message();
        let amount = match &message.body {
            TxBody::Transfer(transfer) => transfer.amount,
            _ => Amount::ZERO,
        };
        let admitted = AdmittedTx {
            id: tx.tx_id(&chain()),
            sender: TxSender::Wallet(message.signer.address()),
            class: TxClass::of(&message.body),
            next_nonce: view.nonce,
            balance: view.balance,
            spends: amount.saturating_add(message.fee),
        };
        self.insert(tx, &admitted).map(|_| admitted.id)
    }
}

fn chain() -> ChainId {
    ChainId::of_genesis(b"pool")
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32]).unwrap()
}

fn sign(tx: Tx, key: &SecretKey) -> Arc<Verified<Tx>> {
    Arc::new(Signed::sign(tx, key, &chain()).verify(&chain()).unwrap())
}

/// A transfer of 100 upal from the account with this key seed, valid until height 20.
fn transfer(seed: u8, nonce: u64, fee: u64) -> Arc<Verified<Tx>> {
    let key = key(seed);
    let body = TxBody::Transfer(Transfer { to: Address([9; 20]), amount: Amount(100) });
    let mut tx = Tx::of_account(key.public(), nonce, Height(20), body);
    tx.fee = Amount(fee);
    sign(tx, &key)
}

/// A validator transaction, which is signed with a session key and pays no fee.
fn validator_tx(seed: u8, body: TxBody) -> Arc<Verified<Tx>> {
    let signed = sign_validator_tx(&key(seed), &chain(), body, Height(20), None);
    Arc::new(signed.verify(&chain()).unwrap())
}

fn report(seed: u8, seen: u64, number: u8) -> Arc<Verified<Tx>> {
    let availability = Some(HostStatus::Available);
    let report = Report { seen: Height(seen), number, availability, ..Report::default() };
    validator_tx(seed, TxBody::Report(report))
}

/// Evidence with `bytes` bytes of dummy content.
fn evidence(seed: u8, bytes: usize) -> Arc<Verified<Tx>> {
    let a = vec![seed; bytes];
    let b = Vec::new();
    validator_tx(
        seed,
        TxBody::SubmitEvidence(SubmitEvidence { kind: EvidenceKind::DoubleVote, a, b }),
    )
}

/// The fees of all transactions in the pool, in order of arrival.
fn fees(pool: &TxPool) -> Vec<u64> {
    let fee = |tx: &Arc<Verified<Tx>>| tx.message().fee.0;
    pool.candidates().iter().map(fee).collect()
}

#[test]
fn the_next_nonce_follows_waiting_transactions() {
    let mut pool = TxPool::default();
    let view = SenderAccount { nonce: 5, ..RICH };
    pool.offer(transfer(1, 21, 700), view).unwrap();
    pool.offer(transfer(1, 5, 700), view).unwrap();
    assert_eq!(pool.next_nonce(&key(1).public().address(), view), 6);
    assert_eq!(pool.paid.gapped.len(), 1, "21 waits for 6 to 20");
}

#[test]
fn a_replacement_needs_a_ten_percent_higher_fee() {
    let mut pool = TxPool::default();
    pool.offer(transfer(1, 0, 1_000), RICH).unwrap();
    let cheap = pool.offer(transfer(1, 0, 1_099), RICH);
    let needed = Amount(1_100);
    assert_eq!(cheap, Err(PoolError::ReplaceFee { needed, offered: Amount(1_099) }));
    pool.offer(transfer(1, 0, 1_100), RICH).unwrap();
    assert_eq!(fees(&pool), [1_100]);
}

#[test]
fn waiting_transactions_count_against_the_balance() {
    let mut pool = TxPool::default();
    let poor = SenderAccount { nonce: 0, balance: Amount(1_700) };
    pool.offer(transfer(1, 0, 700), poor).unwrap();
    let spent = Amount(1_701);
    let refused = pool.offer(transfer(1, 1, 801), poor);
    assert_eq!(refused, Err(PoolError::Overspent { spent, balance: poor.balance }));
    pool.offer(transfer(1, 1, 800), poor).unwrap();
    pool.remove(&transfer(1, 1, 800).tx_id(&chain()));
    pool.offer(transfer(1, 1, 750), poor).unwrap();
}

#[test]
fn a_newer_report_replaces_the_older() {
    let mut pool = TxPool::default();
    for (seen, number) in [(4, 0), (4, 1), (5, 0)] {
        pool.offer(report(1, seen, number), RICH).unwrap();
    }
    for (seen, number) in [(4, 9), (5, 0)] {
        assert_eq!(pool.offer(report(1, seen, number), RICH), Err(PoolError::Superseded));
    }
    pool.offer(report(2, 1, 0), RICH).unwrap();
    assert_eq!(pool.candidates(), [report(1, 5, 0), report(2, 1, 0)]);
}

#[test]
fn evidence_is_limited_per_signer() {
    let mut pool = TxPool::default();
    for number in 0..64 {
        pool.offer(evidence(1, 100 + number), RICH).unwrap();
    }
    let refused = pool.offer(evidence(1, 99), RICH);
    assert_eq!(refused, Err(PoolError::SignerFull));
    pool.offer(evidence(2, 99), RICH).unwrap();
    assert_eq!(pool.offer(evidence(2, 99), RICH), Err(PoolError::Superseded));
    pool.offer(report(1, 0, 0), RICH).unwrap();
}

#[test]
fn expired_and_used_transactions_are_removed() {
    let mut pool = TxPool::default();
    for nonce in 0..3 {
        pool.offer(transfer(1, nonce, 700), RICH).unwrap();
    }
    pool.offer(report(2, 0, 0), RICH).unwrap();
    pool.advance(Height(11), |_| SenderAccount { nonce: 2, ..RICH });
    assert_eq!(fees(&pool), [700, 0]);
    pool.advance(Height(21), |_| SenderAccount { nonce: 2, ..RICH });
    assert!(pool.is_empty() && pool.size == 0 && pool.sessions.is_empty());
}

/// Goal: transactions that their account cannot pay are removed. Method: after a block with the first of four
/// transactions, the account can pay for two more.
#[test]
fn transactions_that_the_account_cannot_pay_are_removed() {
    let mut pool = TxPool::default();
    for nonce in 0..4 {
        let fee = 700 + nonce;
        pool.offer(transfer(1, nonce, fee), RICH).unwrap();
    }
    let left = SenderAccount { nonce: 1, balance: Amount(1_700) };
    pool.advance(Height(11), |_| left);
    assert_eq!(fees(&pool), [701, 702]);
}

/// A pool with space for this many paid transactions of the minimum size.
fn small_pool(txs: usize) -> TxPool {
    let mut pool = TxPool::default();
    pool.limits.paid = txs * TX_SIZE_MIN;
    pool
}

/// Goal: paid transactions cannot keep free ones out of the pool. Method: paid transactions fill
/// their share of it.
#[test]
fn free_transactions_enter_a_pool_full_of_paid_ones() {
    let limits = TxPool::default().limits;
    assert!(limits.paid < limits.all);
    let mut pool = small_pool(4);
    for nonce in 0..4 {
        pool.offer(transfer(1, nonce, 700), RICH).unwrap();
    }
    let refused = pool.offer(transfer(1, 4, 9_000), RICH);
    assert_eq!(refused, Err(PoolError::Full), "a sender cannot evict its own transactions");
    pool.offer(report(2, 0, 0), RICH).unwrap();
    pool.offer(evidence(3, 10), RICH).unwrap();
}

#[test]
fn a_ten_percent_higher_fee_evicts_the_lowest() {
    let mut pool = small_pool(3);
    for (seed, fee) in [(1, 2_000), (2, 1_000), (3, 1_000)] {
        pool.offer(transfer(seed, 0, fee), RICH).unwrap();
    }
    let refused = pool.offer(transfer(4, 0, 1_099), RICH);
    assert_eq!(refused, Err(PoolError::Full));
    assert_eq!(pool.len(), 3, "a refusal changes nothing");
    pool.offer(transfer(4, 0, 1_100), RICH).unwrap();
    assert_eq!(fees(&pool), [2_000, 1_000, 1_100]);
    assert!(
        pool.contains(&transfer(2, 0, 1_000).tx_id(&chain())),
        "at equal fees the newer transaction is evicted"
    );
}

/// Goal: transactions that cannot be included do not keep out others. Method: transactions with high fees after
/// missing nonces fill the pool; others with low fees evict them.
#[test]
fn transactions_after_a_missing_nonce_are_evicted_first() {
    let mut pool = small_pool(3);
    for seed in 1..4 {
        pool.offer(transfer(seed, 1, 50_000), RICH).unwrap();
    }
    pool.offer(transfer(4, 0, 700), RICH).unwrap();
    assert_eq!(fees(&pool), [50_000, 50_000, 700]);
    for seed in 5..7 {
        pool.offer(transfer(seed, 0, 700), RICH).unwrap();
    }
    assert_eq!(fees(&pool), [700, 700, 700]);
    let gapped_offer = pool.offer(transfer(7, 1, 50_000), RICH);
    assert_eq!(gapped_offer, Err(PoolError::Full), "a gapped transaction cannot evict by its fee");
}

#[test]
fn the_number_of_transactions_after_a_gap_is_bounded() {
    let mut pool = TxPool::default();
    pool.limits.gapped = 2;
    pool.offer(transfer(1, 1, 700), RICH).unwrap();
    pool.offer(transfer(1, 0, 700), RICH).unwrap();
    for seed in 2..5 {
        pool.offer(transfer(seed, 1, 700), RICH).unwrap();
    }
    assert!(
        !pool.contains(&transfer(2, 1, 700).tx_id(&chain())),
        "the oldest gapped transaction is evicted"
    );
    assert!(pool.contains(&transfer(1, 1, 700).tx_id(&chain())), "its gap was filled");
    // Removing nonce 0 makes nonce 1 gapped again. It is the oldest, so it is evicted next.
    pool.remove(&transfer(1, 0, 700).tx_id(&chain()));
    pool.offer(transfer(5, 1, 700), RICH).unwrap();
    assert!(!pool.contains(&transfer(1, 1, 700).tx_id(&chain())));
}

/// Finds the gapped transactions by scanning the pool, without its index.
fn scan_gapped(pool: &TxPool) -> BTreeSet<TxId> {
    let gapped_of = |wallet: &WalletTxs| {
        let missing = (wallet.next..).find(|nonce| !wallet.waiting.contains_key(nonce));
        wallet.waiting.range(missing.unwrap_or(u64::MAX)..).map(|(_, id)| *id).collect::<Vec<_>>()
    };
    pool.wallets.values().flat_map(gapped_of).collect()
}

/// Goal: the index of transactions after a missing nonce is always exact, because eviction depends on it.
/// Method: random arrivals, replacements, removals and heights.
#[test]
fn the_index_of_gapped_transactions_is_exact() {
    let mut pool = small_pool(12);
    pool.limits.gapped = 6;
    // `below` draws a number below its bound from a linear congruential generator.
    let mut random = 7_u64;
    let mut below = |bound: u64| {
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % bound
    };
    let mut nonces = [0_u64; 4];
    let mut seen_gaps = 0;
    for _ in 0..1_500 {
        let sender = usize::try_from(below(4)).unwrap();
        let seed = u8::try_from(sender + 1).unwrap();
        let view = SenderAccount { nonce: nonces[sender], ..RICH };
        let tx = transfer(seed, nonces[sender] + below(5), 700 + 100 * below(9));
        match below(8) {
            0 => pool.remove(&tx.tx_id(&chain())),
            1 => {
                nonces[sender] += below(3);
                let nonce_of = |account: &Address| {
                    let known = |seed: &u8| key(*seed).public().address() == *account;
                    nonces[usize::from((1..5).find(known).unwrap() - 1)]
                };
                pool.advance(NEXT_HEIGHT, |account| SenderAccount {
                    nonce: nonce_of(account),
                    ..RICH
                });
            }
            _ => {
                let _may_be_refused = pool.offer(tx, view);
            }
        }
        let indexed: BTreeSet<TxId> = pool.paid.gapped.values().copied().collect();
        assert_eq!(indexed, scan_gapped(&pool));
        seen_gaps += indexed.len();
    }
    assert!(seen_gaps > 1_000, "too few gaps were tested: {seen_gaps}");
}

/// A paid transaction with evidence of this length.
fn long_tx(seed: u8, nonce: u64, fee: u64, bytes: usize) -> Arc<Verified<Tx>> {
    let report = evidence(seed, bytes).message().body.clone();
    let tx = Tx { body: report, ..transfer(seed, nonce, fee).message().clone() };
    sign(tx, &key(seed))
}

/// Goal: a replacement needs space like any other transaction. Method: short transactions fill the
/// pool, and then a long one is offered in place of the first.
#[test]
fn a_replacement_does_not_bypass_the_size_limit() {
    let mut pool = small_pool(4);
    for seed in 1..5 {
        let fee = 5_000 * u64::from(seed);
        pool.offer(transfer(seed, 0, fee), RICH).unwrap();
    }
    let cheap = pool.offer(long_tx(1, 0, 20_000, 2 * TX_SIZE_MIN), RICH);
    assert_eq!(cheap, Err(PoolError::Full), "its fee per byte is too low");
    assert_eq!(fees(&pool), [5_000, 10_000, 15_000, 20_000]);
    let expensive = long_tx(1, 0, 500_000, 2 * TX_SIZE_MIN);
    pool.offer(expensive, RICH).unwrap();
    assert_eq!(fees(&pool), [20_000, 500_000], "the cheapest transactions are evicted");
}

/// Recomputes the sizes of the pool and checks its limits.
fn check_bounds(pool: &TxPool) {
    let size = |is_counted: fn(&PoolEntry) -> bool| {
        pool.entries
            .values()
            .filter(|entry| is_counted(entry))
            .map(|entry| entry.tx.byte_len().max(TX_SIZE_MIN))
            .sum()
    };
    let is_paid = |entry: &PoolEntry| entry.tx.message().key_kind == KeyKind::Wallet;
    let all: usize = size(|_| true);
    let paid: usize = size(is_paid);
    assert_eq!((all, paid), (pool.size, pool.paid.size));
    assert!(all <= pool.limits.all && paid <= pool.limits.paid);
    assert!(pool.paid.gapped.len() <= pool.limits.gapped);
}

/// Goal: after any sequence of insertions, replacements and removals, the pool is within its
/// limits, a refused transaction has changed nothing, and an honest validator's report is admitted.
/// Method: the pool has space for 40 transactions. Four honest validators (seeds 20 to 23) send
/// reports, a faulty one (seed 25) floods the pool, and six accounts pay random fees.
#[test]
fn the_pool_keeps_its_bounds_and_admits_reports() {
    const { assert!(POOL_BYTES_MAX / TX_SIZE_MIN <= POOL_TXS_MAX) };
    // `below` draws a number below its bound from a linear congruential generator.
    let mut random = 11_u64;
    let mut below = |bound: u64| {
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % bound
    };
    let mut pool = small_pool(30);
    pool.limits.all = 40 * TX_SIZE_MIN;
    pool.limits.gapped = 6;
    let mut full = 0;
    for step in 0..4_000 {
        let seed = u8::try_from(1 + below(6)).unwrap();
        let nonce = below(6);
        let fee = 700 + 100 * below(2_000);
        let bytes = usize::try_from(below(6_000)).unwrap();
        let tx = match below(16) {
            0..4 => transfer(seed, nonce, fee),
            4..8 => long_tx(seed, nonce, fee, bytes),
            8..10 => evidence(25, bytes),
            10..12 => report(25, below(60), 0),
            12..15 => {
                pool.offer(report(20 + seed % 4, step, 0), RICH).unwrap();
                check_bounds(&pool);
                continue;
            }
            _ => {
                let waiting = pool.candidates();
                let index = usize::try_from(below(50)).unwrap();
                if let Some(tx) = waiting.get(index) {
                    pool.remove(&tx.tx_id(&chain()));
                }
                continue;
            }
        };
        let before = pool.candidates();
        let result = pool.offer(tx, RICH);
        if result.is_err() {
            assert_eq!(pool.candidates(), before, "{result:?}");
        }
        full += usize::from(result == Err(PoolError::Full));
        check_bounds(&pool);
    }
    assert!(full > 100, "too few cases: {full} refused");
}
