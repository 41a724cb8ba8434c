//! Results and salts of committee seats, and transactions signed with the session key.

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

/// Signs a validator transaction: it is signed with the session key, and nonce and fee are zero. `anchor` is the hash
/// of the newest checkpoint of this node's audit log, which the transaction records on the chain.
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

/// Derives the salt of a seat's commit, so that a restarted node can still open the commit.
#[must_use]
pub fn salt(
    session: &SecretKey,
    chain: &ChainId,
    seat: &SeatRef,
    validator: &ValidatorId,
) -> Digest {
    let key = tagged_hash(Tag::SaltKey, &[session.expose().as_slice()]);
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
        let mut mac = Hmac::<sha2::Sha256>::new_from_slice(b"Jefe").unwrap();
        mac.update(b"what do ya want for nothing?");
        let known = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        assert_eq!(
            Digest(mac.finalize().into_bytes().into()).to_string(),
            known
        );
        assert_ne!(
            hmac_sha256(&Digest::ZERO, b"a"),
            hmac_sha256(&Digest::ZERO, b"b")
        );
    }
}
