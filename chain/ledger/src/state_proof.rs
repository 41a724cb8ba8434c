//! Merkle proofs of the present state. With them a client checks its nonce and the chain's parameters
//! against the state root in a certified header, and need not believe the node that it asks.

use palisade_protocol::codec::{CodecError, decode_canonical, encode};
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use thiserror::Error;

use crate::account::Account;
use crate::governance::{ChangedParams, Governance};
use crate::layout::SingletonKey;
use crate::root::{ProofError, TreeProof};
use crate::staking::Validator;
use crate::state::State;
use crate::table::leaf_key;

/// A record with the proof that the state contains it, or the proof that there is none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProvenRecord {
    /// Canonical bytes of an [`Account`], a [`Validator`], [`ChangedParams`] or [`Governance`].
    pub record: Option<Vec<u8>>,
    pub proof: TreeProof,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RecordError {
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Proof(#[from] ProofError),
}

impl State {
    /// Proves an account or its absence under the root of this state, which the next header contains.
    #[must_use]
    pub fn prove_account(&self, address: &Address) -> ProvenRecord {
        let record = self.accounts.get(address).map(encode);
        ProvenRecord { record, proof: self.prove::<Account>(address) }
    }

    /// Proves the record of a validator or its absence, under the root of this state.
    #[must_use]
    pub fn prove_validator(&self, id: &ValidatorId) -> ProvenRecord {
        let record = self.validators.get(id).map(encode);
        ProvenRecord { record, proof: self.prove::<Validator>(id) }
    }

    /// Proves the parameters that proposals have set, under the root of this state.
    #[must_use]
    pub fn prove_params(&self) -> ProvenRecord {
        let record = self.changed_params.get(&SingletonKey).map(encode);
        ProvenRecord { record, proof: self.prove::<ChangedParams>(&SingletonKey) }
    }

    /// Proves what else governance has decided, such as the protocol, under the root of this state.
    #[must_use]
    pub fn prove_governance(&self) -> ProvenRecord {
        let record = Some(encode(&self.governance()));
        ProvenRecord { record, proof: self.prove::<Governance>(&SingletonKey) }
    }
}

/// Verifies and decodes the result of [`State::prove_account`]. An address without a record has an
/// empty account.
///
/// # Errors
/// [`RecordError`] if the proof does not lead to this root, or the bytes are not a record.
pub fn verify_account(
    root: &Digest,
    address: &Address,
    record: Option<&[u8]>,
    proof: &TreeProof,
) -> Result<Account, RecordError> {
    proof.verify(root, &leaf_key::<Account>(address), record)?;
    Ok(record.map_or(Ok(Account::EMPTY), decode_canonical)?)
}

/// Verifies and decodes the result of [`State::prove_validator`]; `None` if no validator has this id.
///
/// # Errors
/// As [`verify_account`].
pub fn verify_validator(
    root: &Digest,
    id: &ValidatorId,
    record: Option<&[u8]>,
    proof: &TreeProof,
) -> Result<Option<Validator>, RecordError> {
    proof.verify(root, &leaf_key::<Validator>(id), record)?;
    Ok(record.map(decode_canonical).transpose()?)
}

/// Verifies and decodes the result of [`State::prove_params`].
///
/// # Errors
/// As [`verify_account`]. Every state has this record, so `None` is an error too.
pub fn verify_params(
    root: &Digest,
    record: Option<&[u8]>,
    proof: &TreeProof,
) -> Result<ChangedParams, RecordError> {
    proof.verify(root, &leaf_key::<ChangedParams>(&SingletonKey), record)?;
    Ok(decode_canonical(record.ok_or(ProofError::Leaf)?)?)
}

/// Verifies and decodes the result of [`State::prove_governance`].
///
/// # Errors
/// As [`verify_params`].
pub fn verify_governance(
    root: &Digest,
    record: Option<&[u8]>,
    proof: &TreeProof,
) -> Result<Governance, RecordError> {
    proof.verify(root, &leaf_key::<Governance>(&SingletonKey), record)?;
    Ok(decode_canonical(record.ok_or(ProofError::Leaf)?)?)
}
