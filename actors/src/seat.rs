//! The result of a seat, and the signing of validator transactions.

use std::fmt;

use protocol::attestation::{Answer, Trace};
use protocol::digest::{ChainId, Digest};
use protocol::keys::SecretKey;
use protocol::signed::Signed;
use protocol::tx::{KeyKind, TX_VERSION, Tx, TxBody};
use protocol::units::{Amount, Height};

/// Result of running a seat's model.
#[derive(Clone, PartialEq, Eq)]
pub struct SeatResult {
    pub answer: Answer,
    /// Secret until the job is final.
    pub trace: Trace,
    /// The output blob, which only the client may read. Empty unless the outcome is `Ok`.
    pub output: Vec<u8>,
}

impl fmt::Debug for SeatResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SeatResult").field("answer", &self.answer).finish_non_exhaustive()
    }
}

/// Signs a validator transaction, which uses the session key and has nonce and fee zero. It
/// needs no nonce, because the ledger rejects a repetition. `anchor` is the hash of the newest
/// checkpoint of this node's audit log, which the transaction records on the chain.
#[must_use]
pub fn sign_validator_tx(
    session: &SecretKey,
    chain: &ChainId,
    body: TxBody,
    valid_until: Height,
    anchor: Option<Digest>,
) -> Signed<Tx> {
    let tx = Tx {
        version: TX_VERSION,
        key_kind: KeyKind::Session,
        signer: session.public(),
        nonce: 0,
        fee: Amount::ZERO,
        valid_until,
        anchor,
        body,
    };
    Signed::sign(tx, session, chain)
}
