//! Transactions: the only inputs of the ledger, each signed by exactly one key.
//!
//! ```text
//! version  key kind  signer  nonce  fee  valid_until  anchor?   body            | signature
//! u8 = 1   u8        33      u64    u64  u64          1 or more u32 kind, fields | 64
//! \________________________ Tx, the signed bytes _________________________________/
//! ```
//! The second row gives types or lengths in bytes. The chain id is signed but not sent.
//! `Signed<Tx>` has the same encoding on the wire, in blocks and in the API: the bytes of the
//! transaction, then the signature.
//!
//! Accounts sign with a wallet key and pay a fee. Validator transactions, such as reports on
//! jobs, are signed with the validator's session key, which stays on its node, and are free.

mod body;
mod registration;
mod report;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use thiserror::Error;

pub use body::*;
pub use registration::{HostKeys, Registrant};
pub use report::{HostStatus, Report, ReportEntry, SeatStatement, SeatTimes, UnavailableReason};

use crate::audit::AnchorUpdate;
use crate::codec::{Canonical, CodecError, decode_canonical, encode};
use crate::digest::{ChainId, Digest, Tag, TxId, tagged_hash};
use crate::keys::{PublicKey, Signature};
use crate::limits::SIGNED_TX_BYTES_MAX;
use crate::signed::{Message, Signed};
use crate::units::{Amount, Height};

/// Version of the layout above.
pub const TX_VERSION: u8 = 1;
/// Base fee of every wallet transaction, in upal (millionths of a PAL).
pub const FEE_BASE: u64 = 100;
/// Additional fee for each byte of `Signed<Tx>`, in upal.
pub const FEE_PER_BYTE: u64 = 2;
/// Additional fee for each of [`TxBody::signature_checks`], in upal.
pub const FEE_PER_SIGNATURE: u64 = 500;

/// Kind of the key that signs a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum KeyKind {
    /// The key of an account; the account's address is derived from it.
    Wallet,
    /// The session key of a validator.
    Session,
}

impl KeyKind {
    const fn code(self) -> u8 {
        match self {
            Self::Wallet => 0,
            Self::Session => 1,
        }
    }
}

impl Encode for KeyKind {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.code().encode(encoder)
    }
}

impl<Context> Decode<Context> for KeyKind {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        match u8::decode(decoder)? {
            0 => Ok(Self::Wallet),
            1 => Ok(Self::Session),
            _ => Err(DecodeError::Other("not a key kind")),
        }
    }
}

bincode::impl_borrow_decode!(KeyKind);

/// A transaction without its signature.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Tx {
    /// Layout version; must be [`TX_VERSION`].
    pub version: u8,
    pub key_kind: KeyKind,
    pub signer: PublicKey,
    /// The account's next sequence number, against replay; 0 for session keys.
    pub nonce: u64,
    /// Fee, charged in full except for accepted evidence; 0 for session keys.
    pub fee: Amount,
    /// The last height that may include it. The ledger refuses a value that is more than
    /// [`VALID_UNTIL_BLOCKS_MAX`](crate::limits::VALID_UNTIL_BLOCKS_MAX) blocks ahead,
    /// [scaled](crate::params::Params::scaled_blocks) to the block interval.
    pub valid_until: Height,
    /// A new anchor of a validator's audit log (docs/reference/audit-trail.md). It is ignored
    /// unless a session key has signed.
    pub anchor: Option<Box<AnchorUpdate>>,
    pub body: TxBody,
}

impl Tx {
    /// Creates a wallet transaction with the lowest valid fee.
    #[must_use]
    pub fn of_account(signer: PublicKey, nonce: u64, valid_until: Height, body: TxBody) -> Self {
        let mut tx = Self {
            version: TX_VERSION,
            key_kind: KeyKind::Wallet,
            signer,
            nonce,
            fee: Amount::ZERO,
            valid_until,
            anchor: None,
            body,
        };
        // The fee field has a fixed width, so setting it does not change the length that it pays
        // for.
        tx.fee = tx.fee_min();
        tx
    }

    /// The lowest fee with which this transaction is valid; zero for session keys.
    #[must_use]
    pub fn fee_min(&self) -> Amount {
        match self.key_kind {
            KeyKind::Session => Amount::ZERO,
            KeyKind::Wallet => {
                let len = encode(self).len().saturating_add(Signature::LEN);
                fee_for(len, self.body.signature_checks())
            }
        }
    }
}

impl Canonical for Tx {
    const BYTES_MAX: usize = SIGNED_TX_BYTES_MAX - Signature::LEN;
}

impl Canonical for TxBody {
    const BYTES_MAX: usize = Tx::BYTES_MAX;
}

impl Canonical for RegisterValidator {
    const BYTES_MAX: usize = Tx::BYTES_MAX;
}

impl Message for Tx {
    fn signing_digest(&self, chain: &ChainId) -> Digest {
        digest_of_bytes(&encode(self), chain)
    }

    fn signer(&self) -> PublicKey {
        self.signer
    }
}

/// The digest that is signed, for the encoded bytes of a transaction.
#[must_use]
pub fn digest_of_bytes(tx: &[u8], chain: &ChainId) -> Digest {
    tagged_hash(Tag::Tx, &[chain.as_ref(), tx])
}

/// Why bytes are not a signed transaction.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TxDecodeError {
    /// Longer than any transaction may be; nothing was decoded.
    #[error("{len} bytes, at most {SIGNED_TX_BYTES_MAX} allowed")]
    TooLong { len: usize },
    #[error("{0} bytes are too few for a signed transaction")]
    TooShort(usize),
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A layout this release does not know.
    #[error("transaction version {found}, expected {TX_VERSION}")]
    Version { found: u8 },
}

impl TxDecodeError {
    /// The stable, machine-readable code of this error.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Self::TooLong { .. } => "tx.too_long",
            Self::TooShort(_) | Self::Codec(_) => "tx.malformed",
            Self::Version { .. } => "tx.version",
        }
    }
}

impl Signed<Tx> {
    /// The encoding: transaction bytes, then the signature.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = encode(&self.message);
        bytes.extend_from_slice(&self.signature.0);
        bytes
    }

    /// Decodes exactly one signed transaction; the signature is not checked.
    ///
    /// # Errors
    /// [`TxDecodeError`] if the bytes are not the canonical encoding of a signed transaction.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, TxDecodeError> {
        if bytes.len() > SIGNED_TX_BYTES_MAX {
            return Err(TxDecodeError::TooLong { len: bytes.len() });
        }
        let short = TxDecodeError::TooShort(bytes.len());
        let split = bytes.len().checked_sub(Signature::LEN).ok_or(short.clone())?;
        let (tx, signature) = bytes.split_at_checked(split).ok_or(short.clone())?;
        match tx.first() {
            Some(&TX_VERSION) => {}
            Some(&found) => return Err(TxDecodeError::Version { found }),
            None => return Err(short),
        }
        let signature = Signature::from_slice(signature).map_err(|_| short)?;
        Ok(Self { message: decode_canonical(tx)?, signature })
    }

    /// The transaction's id: its signed digest, so it does not depend on the signature.
    #[must_use]
    pub fn tx_id(&self, chain: &ChainId) -> TxId {
        TxId(self.message.signing_digest(chain))
    }

    /// Length of the transaction with its signature, as in [`Self::to_bytes`].
    #[must_use]
    pub fn byte_len(&self) -> usize {
        encode(&self.message).len().saturating_add(Signature::LEN)
    }

    /// The lowest fee with which this transaction is valid; zero for session keys.
    #[must_use]
    pub fn fee_min(&self) -> Amount {
        self.message.fee_min()
    }
}

/// Storage fee for the first transfer to an address, in addition to the transaction fee. It is
/// burned, and deters the creation of accounts, which nodes store for ever. It is about ten times
/// the fee of a transfer.
pub const ACCOUNT_FEE: Amount = Amount(10_000);
/// Storage fee for a registration, a change of keys or a payout address, burned like [`ACCOUNT_FEE`].
/// It is higher because a validator's rows are about twelve times as long as an account's; the others
/// add at most as many bytes.
pub const VALIDATOR_FEE: Amount = Amount(ACCOUNT_FEE.0 * 15);
/// Storage fee for a listing, burned like [`ACCOUNT_FEE`].
pub const LISTING_FEE: Amount = Amount(ACCOUNT_FEE.0 * 10);

/// The transaction fee for this many bytes of `Signed<Tx>` and signature checks.
#[must_use]
pub fn fee_for(bytes: usize, signatures: u64) -> Amount {
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX).saturating_mul(FEE_PER_BYTE);
    let signatures = signatures.saturating_mul(FEE_PER_SIGNATURE);
    Amount(FEE_BASE.saturating_add(bytes).saturating_add(signatures))
}

#[cfg(test)]
mod tests;
