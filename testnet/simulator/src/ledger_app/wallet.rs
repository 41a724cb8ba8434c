//! The wallet of a simulated client. It signs transactions with consecutive nonces and keeps them
//! until they are in a block, so that `clients` can resend those that the network lost.

use std::sync::Arc;

use palisade_ledger::{State, TxError};
use palisade_protocol::digest::Address;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Registrant, Tx, TxBody, VALIDATOR_FEE};
use palisade_protocol::units::{Amount, Height};

/// Number of blocks for which a new transaction is valid.
const VALID_BLOCKS: u64 = 30;
/// Limit of pending transactions, each of which is resent every second.
const PENDING_MAX: usize = 16;

/// A signed transaction that is not in a block yet.
#[derive(Debug)]
struct PendingTx {
    nonce: u64,
    valid_until: Height,
    cost: Amount,
    bytes: Arc<[u8]>,
}

#[derive(Debug)]
pub(super) struct SimulatedWallet {
    key: SecretKey,
    address: Address,
    pending: Vec<PendingTx>,
}

impl SimulatedWallet {
    pub(super) fn new(key: SecretKey) -> Self {
        let address = key.public().address();
        Self { key, address, pending: Vec::new() }
    }

    pub(super) const fn address(&self) -> Address {
        self.address
    }

    /// Describes the oldest transaction that is not in a block, if there is one.
    pub(super) fn describe_oldest_pending(&self, state: &State) -> Option<String> {
        let next = state.account(&self.address).nonce;
        let oldest = self.pending.iter().find(|tx| tx.nonce >= next)?;
        let address = self.address;
        let nonce = oldest.nonce;
        let until = oldest.valid_until;
        let kind = Signed::<Tx>::from_bytes(&oldest.bytes).ok()?.message.body.kind().name();
        let admission = refusal(state, &oldest.bytes)
            .map_or_else(|| "admissible".to_owned(), |error| error.to_string());
        Some(format!(
            "{kind} of {address} (nonce {nonce}, next {next}, valid until {until}): {admission}"
        ))
    }

    /// Drops the transactions that are in a block. If the rest has a nonce gap or an expired
    /// transaction, drops them all, so that the wallet starts again at the account's nonce.
    fn prune_pending(&mut self, state: &State) {
        let next = state.account(&self.address).nonce;
        let height = state.height().next();
        self.pending.retain(|tx| tx.nonce >= next);
        let gap = self.pending.first().is_some_and(|tx| tx.nonce != next);
        if gap || self.pending.iter().any(|tx| tx.valid_until < height) {
            self.pending.clear();
        }
    }

    pub(super) fn next_nonce(&mut self, state: &State) -> u64 {
        self.prune_pending(state);
        let next = state.account(&self.address).nonce;
        self.pending.last().map_or(next, |tx| tx.nonce + 1)
    }

    /// The signer of proofs of possession for the next transaction.
    pub(super) fn registrant(&mut self, state: &State) -> Registrant {
        Registrant {
            chain: state.chain_id(),
            operator: self.address,
            nonce: self.next_nonce(state),
        }
    }

    /// Drops all pending transactions if the ledger refuses the oldest.
    pub(super) fn give_up_if_refused(&mut self, state: &State) {
        self.prune_pending(state);
        if self.pending.first().is_some_and(|tx| refusal(state, &tx.bytes).is_some()) {
            self.pending.clear();
        }
    }

    /// Signs a transaction that pays `extra_fee` above the minimum fee. Returns `None` if too many
    /// transactions are pending, or if the balance does not cover them and the new one.
    pub(super) fn sign(
        &mut self,
        state: &State,
        extra_fee: Amount,
        body: TxBody,
    ) -> Option<Arc<[u8]>> {
        let nonce = self.next_nonce(state);
        let tx = self.tx(state, nonce, extra_fee, body);
        let cost = cost(&tx);
        let balance = state.account(&self.address).balance;
        let costs = self.pending.iter().map(|tx| tx.cost);
        let available = costs.fold(balance, Amount::saturating_sub);
        if self.pending.len() >= PENDING_MAX || available < cost {
            return None;
        }
        let bytes = self.sign_and_encode(tx, state);
        let valid_until = state.height().plus(VALID_BLOCKS);
        self.pending.push(PendingTx { nonce, valid_until, cost, bytes: bytes.clone() });
        Some(bytes)
    }

    /// Signs a transaction with the given nonce. The wallet does not keep it for resending.
    pub(super) fn sign_at(
        &self,
        state: &State,
        nonce: u64,
        extra_fee: Amount,
        body: TxBody,
    ) -> Arc<[u8]> {
        self.sign_and_encode(self.tx(state, nonce, extra_fee, body), state)
    }

    fn tx(&self, state: &State, nonce: u64, extra_fee: Amount, body: TxBody) -> Tx {
        let valid_until = state.height().plus(VALID_BLOCKS);
        let mut tx = Tx::of_account(self.key.public(), nonce, valid_until, body);
        tx.fee = tx.fee.saturating_add(extra_fee);
        tx
    }

    fn sign_and_encode(&self, tx: Tx, state: &State) -> Arc<[u8]> {
        let signed = Signed::sign(tx, &self.key, &state.chain_id());
        signed.to_bytes().into()
    }

    /// Returns the pending transactions, oldest first.
    pub(super) fn waiting(&mut self, state: &State) -> Vec<Arc<[u8]>> {
        self.prune_pending(state);
        self.pending.iter().map(|tx| tx.bytes.clone()).collect()
    }
}

/// Why a mempool with this state would refuse a transaction that a wallet has signed.
pub(super) fn refusal(state: &State, bytes: &[u8]) -> Option<TxError> {
    let tx = Signed::<Tx>::from_bytes(bytes).ok()?.verify(&state.chain_id()).ok()?;
    state.admit(&tx).err()
}

/// Estimates the balance that a transaction needs: its fee, plus the amount that it spends. The
/// storage fees of a new account and of a registration are not counted, so a nearly empty wallet
/// may sign a transaction that the ledger rejects for lack of funds.
fn cost(tx: &Tx) -> Amount {
    let spent = match &tx.body {
        TxBody::Transfer(transfer) => transfer.amount,
        TxBody::Bond(bond) => bond.amount,
        TxBody::RegisterValidator(register) => register.self_bond,
        TxBody::RotateKey(_) => VALIDATOR_FEE,
        TxBody::RegisterModel(register) => register.max_price,
        TxBody::SubmitJob(job) => job.spec.max_price,
        _ => Amount::ZERO,
    };
    tx.fee.saturating_add(spent)
}
