//! Building blocks of the commit-reveal scheme for a seat, a validator's place in a job's
//! committee.
//!
//! The validator first commits to a salted hash of its result, and later reveals the result and the
//! salt. This module builds the reveal, derives the salt, and signs validator transactions.

use hmac::{Hmac, KeyInit, Mac};
use protocol::digest::{ChainId, Digest, Tag, ValidatorId, sha256, tagged_hash};
use protocol::fault_injection::InjectedFault;
use protocol::job::{CommitPreimage, Outcome, SeatRef, salt_input};
use protocol::keys::SecretKey;
use protocol::limits::INLINE_OUTPUT_BYTES_MAX;
use protocol::signed::Signed;
use protocol::tx::{KeyKind, RevealResult, RevealedOutput, TX_VERSION, Tx, TxBody};
use protocol::units::{Amount, Fuel, Height};

/// Result of running a seat's model, before the seat commits to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeatResult {
    pub outcome: Outcome,
    /// Root of the output tensors, or a fixed root for each kind of failure.
    pub result_root: Digest,
    /// Computational cost of the run, like gas.
    pub fuel: Fuel,
    /// The encoded output tensors; empty unless the outcome is `Ok`.
    pub output: Vec<u8>,
    /// Error code, for outcomes other than `Ok`.
    pub code: u32,
}

impl SeatResult {
    /// Creates the reveal that opens the commit with this preimage.
    #[must_use]
    pub fn reveal(&self, preimage: &CommitPreimage) -> RevealResult {
        let output = match self.outcome {
            Outcome::Ok if self.output.len() <= INLINE_OUTPUT_BYTES_MAX => {
                RevealedOutput::Inline(self.output.clone())
            }
            Outcome::Ok => RevealedOutput::Blob {
                sha256: sha256(&self.output),
                size: u64::try_from(self.output.len()).unwrap_or(u64::MAX),
            },
            _ => RevealedOutput::Code(self.code),
        };
        RevealResult {
            seat: preimage.seat,
            salt: preimage.salt,
            outcome: preimage.outcome,
            result_root: preimage.result_root,
            work_digest: preimage.work_digest,
            fuel: preimage.fuel,
            output,
        }
    }
}

/// Signs a validator transaction, which uses the session key and has nonce and fee zero. It
/// needs no nonce, because the ledger rejects a repeated step, such as a second commit of a seat.
/// `anchor` is the hash of the newest checkpoint of this node's audit log, which the transaction
/// records on the chain.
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

/// Derives the salt of a seat's commit from the session key. The salt is deterministic, so that a
/// restarted node can still reveal.
#[must_use]
pub fn salt(
    session: &SecretKey,
    chain: &ChainId,
    seat: &SeatRef,
    validator: &ValidatorId,
) -> Digest {
    let key = tagged_hash(Tag::SaltKey, &[session.expose().as_slice()]);
    // A deliberate bug, which only the simulator enables to test its invariant checks.
    if InjectedFault::ReusedSalt.is_active() {
        return hmac_sha256(&key, validator.as_ref());
    }
    hmac_sha256(&key, &salt_input(chain, seat, validator))
}

fn hmac_sha256(key: &Digest, input: &[u8]) -> Digest {
    // HMAC accepts keys of any length, so the second arm is unreachable.
    match Hmac::<sha2::Sha256>::new_from_slice(key.as_bytes()) {
        Ok(mut mac) => {
            mac.update(input);
            Digest(mac.finalize().into_bytes().into())
        }
        Err(_) => Digest::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 4231, test case 2.
    #[test]
    fn salts_are_hmac_sha256() {
        // HMAC pads a short key with zeros, so the padded key gives the same result.
        let mut key = [0; 32];
        key[..4].copy_from_slice(b"Jefe");
        let mac = hmac_sha256(&Digest(key), b"what do ya want for nothing?");
        let expected = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        assert_eq!(mac.to_string(), expected);
    }
}
