//! [`SignedTx`]: a transaction signed with the key of an account, with the fields that the client
//! needs to track and resend it.

use std::sync::Arc;

use palisade_protocol::digest::{ChainId, JobId, TxId};
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::params::Params;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{KeyKind, TX_VERSION, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};

use crate::models::JobInput;

/// Number of blocks in which a transaction can be included, before it is scaled to the block interval.
/// [`SignedTx::valid_from`] relies on all clients of a user having the same number, because they
/// share a journal.
pub(crate) const VALID_BLOCKS: u64 = 200;

/// A signed transaction with its encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedTx {
    pub id: TxId,
    pub signer: PublicKey,
    pub nonce: u64,
    pub fee: Amount,
    /// The last height that may include it.
    pub valid_until: Height,
    /// Canonical encoding of the `Signed<Tx>`.
    pub bytes: Vec<u8>,
    /// The small input that is sent with the transaction of a job.
    pub(crate) input: Option<Arc<JobInput>>,
}

impl SignedTx {
    /// The number of blocks for which clients sign on a chain: at least 100 seconds.
    #[must_use]
    pub fn valid_blocks(params: &Params) -> u64 {
        params.scaled_blocks(VALID_BLOCKS)
    }

    /// Signs a transaction that pays the minimum fee and is valid for `valid_blocks` after `height`. A client
    /// can follow it only if that is [`Self::valid_blocks`] or less.
    #[must_use]
    pub fn sign(
        chain: &ChainId,
        key: &SecretKey,
        nonce: u64,
        height: Height,
        valid_blocks: u64,
        body: TxBody,
    ) -> Self {
        let mut tx = Tx {
            version: TX_VERSION,
            key_kind: KeyKind::Wallet,
            signer: key.public(),
            nonce,
            fee: Amount::ZERO,
            valid_until: height.plus(valid_blocks),
            anchor: None,
            body,
        };
        // The minimum fee depends on the encoded length, which setting the fee does not change.
        tx.fee = tx.fee_min();
        Self::of(chain, &Signed::sign(tx, key, chain))
    }

    /// Decodes a signed transaction without verifying the signature; `None` if the bytes are
    /// malformed or the signer is not an account's key.
    pub(crate) fn decode(chain: &ChainId, bytes: &[u8]) -> Option<Self> {
        let signed = Signed::<Tx>::from_bytes(bytes).ok()?;
        (signed.message.key_kind == KeyKind::Wallet).then(|| Self::of(chain, &signed))
    }

    fn of(chain: &ChainId, signed: &Signed<Tx>) -> Self {
        Self {
            id: signed.tx_id(chain),
            signer: signed.message.signer,
            nonce: signed.message.nonce,
            fee: signed.message.fee,
            valid_until: signed.message.valid_until,
            bytes: signed.to_bytes(),
            input: None,
        }
    }

    pub(crate) fn body(&self) -> Option<TxBody> {
        Some(Signed::<Tx>::from_bytes(&self.bytes).ok()?.message.body)
    }

    /// The id of the job that it submits, if it submits one.
    pub(crate) fn job_id(&self, chain: &ChainId) -> Option<JobId> {
        match self.body()? {
            TxBody::SubmitJob(job) => {
                Some(job.spec.job_id(chain, &self.signer.address(), self.nonce))
            }
            _ => None,
        }
    }

    /// The first height that may include the transaction, assuming that [`Self::sign`] created it.
    pub(crate) fn valid_from(&self, params: &Params) -> Height {
        self.valid_until.minus(Self::valid_blocks(params)).next()
    }
}
