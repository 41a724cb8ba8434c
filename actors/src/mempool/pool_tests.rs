//! Tests of the mempool's transaction pool: nonces, replacement by fee, balances, limits per
//! signer, and removal after a block. The tests of eviction are in `pool/eviction_tests.rs`.

use ledger::{TxClass, TxSender};
use protocol::digest::ChainId;
use protocol::evidence::EvidenceKind;
use protocol::job::DeclineReason;
use protocol::keys::SecretKey;
use protocol::signed::Signed;
use protocol::tx::{Decline, SubmitEvidence, Transfer};

use super::*;
use crate::seat::sign_validator_tx;

#[path = "pool/eviction_tests.rs"]
mod eviction;

/// A new account that can pay for every transaction of these tests.
const RICH: AccountView = AccountView { nonce: 0, balance: Amount(1_000_000) };
const NEXT_HEIGHT: Height = Height(10);

impl Pool {
    /// Inserts a transaction as the ledger would admit it; transfers spend amount and fee.
    fn offer(&mut self, tx: Arc<Verified<Tx>>, view: AccountView) -> Result<TxId, PoolError> {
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
        self.insert(tx, &admitted).map(|()| admitted.id)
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

/// A validator transaction that declines this seat in a job's committee.
fn decline(seed: u8, seat: u16) -> Arc<Verified<Tx>> {
    let seat = SeatRef { job: protocol::digest::JobId(sha256(b"job")), attempt: 0, seat };
    validator_tx(seed, TxBody::Decline(Decline { seat, reason: DeclineReason::Unavailable }))
}

/// An evidence report with `bytes` bytes of dummy content.
fn evidence(seed: u8, bytes: usize) -> Arc<Verified<Tx>> {
    let (a, b) = (vec![seed; bytes], Vec::new());
    validator_tx(
        seed,
        TxBody::SubmitEvidence(SubmitEvidence { kind: EvidenceKind::DoubleVote, a, b }),
    )
}

/// The fees of all transactions in the pool, in order of arrival.
fn fees(pool: &Pool) -> Vec<u64> {
    let fee = |tx: &Arc<Verified<Tx>>| tx.message().fee.0;
    pool.candidates().iter().map(fee).collect()
}

#[test]
fn the_next_nonce_follows_waiting_transactions() {
    let mut pool = Pool::default();
    let view = AccountView { nonce: 5, ..RICH };
    pool.offer(transfer(1, 21, 700), view).unwrap();
    pool.offer(transfer(1, 5, 700), view).unwrap();
    assert_eq!(pool.next_nonce(&key(1).public().address(), view), 6);
    assert_eq!(pool.paid.gapped.len(), 1, "21 waits for 6 to 20");
}

#[test]
fn a_replacement_needs_a_ten_percent_higher_fee() {
    let mut pool = Pool::default();
    pool.offer(transfer(1, 0, 1_000), RICH).unwrap();
    let cheap = pool.offer(transfer(1, 0, 1_099), RICH);
    let needed = Amount(1_100);
    assert_eq!(cheap, Err(PoolError::ReplaceFee { needed, offered: Amount(1_099) }));
    pool.offer(transfer(1, 0, 1_100), RICH).unwrap();
    assert_eq!(fees(&pool), [1_100]);
}

#[test]
fn waiting_transactions_count_against_the_balance() {
    let mut pool = Pool::default();
    let poor = AccountView { nonce: 0, balance: Amount(1_700) };
    pool.offer(transfer(1, 0, 700), poor).unwrap();
    let spent = Amount(1_701);
    let refused = pool.offer(transfer(1, 1, 801), poor);
    assert_eq!(refused, Err(PoolError::Overspent { spent, balance: poor.balance }));
    pool.offer(transfer(1, 1, 800), poor).unwrap();
    pool.remove(&transfer(1, 1, 800).tx_id(&chain()));
    pool.offer(transfer(1, 1, 750), poor).unwrap();
}

#[test]
fn a_seat_has_one_transaction_in_the_pool() {
    let mut pool = Pool::default();
    pool.offer(decline(1, 0), RICH).unwrap();
    assert_eq!(pool.offer(decline(1, 0), RICH), Err(PoolError::SeatTaken));
    pool.offer(decline(1, 1), RICH).unwrap();
    pool.offer(decline(2, 0), RICH).unwrap();
}

#[test]
fn only_reports_of_evidence_are_limited_per_signer() {
    let mut pool = Pool::default();
    for number in 0..64 {
        pool.offer(evidence(1, 100 + number), RICH).unwrap();
    }
    let refused = pool.offer(evidence(1, 99), RICH);
    assert_eq!(refused, Err(PoolError::SignerFull));
    pool.offer(evidence(2, 99), RICH).unwrap();
    for seat in 0..100 {
        pool.offer(decline(1, seat), RICH).unwrap();
    }
}

#[test]
fn expired_and_used_transactions_are_removed() {
    let mut pool = Pool::default();
    for nonce in 0..3 {
        pool.offer(transfer(1, nonce, 700), RICH).unwrap();
    }
    pool.offer(decline(2, 0), RICH).unwrap();
    pool.advance(Height(11), |_| AccountView { nonce: 2, ..RICH });
    assert_eq!(fees(&pool), [700, 0]);
    pool.advance(Height(21), |_| AccountView { nonce: 2, ..RICH });
    assert!(pool.is_empty() && pool.size == 0 && pool.sessions.is_empty());
}

/// Goal: transactions that their account cannot pay are removed. Method: after a block with the first of four
/// transactions, the account can pay for two more.
#[test]
fn transactions_that_the_account_cannot_pay_are_removed() {
    let mut pool = Pool::default();
    for nonce in 0..4 {
        let fee = 700 + nonce;
        pool.offer(transfer(1, nonce, fee), RICH).unwrap();
    }
    let left = AccountView { nonce: 1, balance: Amount(1_700) };
    pool.advance(Height(11), |_| left);
    assert_eq!(fees(&pool), [701, 702]);
}
