//! Authorization: which account or validator signed a transaction, and which kinds its key may sign.
//!
//! A wallet key controls an account and pays fees. A session key is held by a validator's node and
//! signs only validator transactions, such as reports, which are free. Both may submit
//! evidence.

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::tx::{KeyKind, Tx, TxKind};

use crate::error::TxError;
use crate::state::State;

/// The sender of a transaction, resolved from its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TxSender {
    Wallet(Address),
    /// A validator that signed with its session key.
    Session {
        validator: ValidatorId,
        operator: Address,
    },
}

impl TxSender {
    /// The account of a wallet, which pays fees, or that of a validator's operator.
    #[must_use]
    pub const fn account(&self) -> Address {
        match self {
            Self::Wallet(address) => *address,
            Self::Session { operator, .. } => *operator,
        }
    }
}

const fn may_sign(key: KeyKind, kind: TxKind) -> bool {
    match (key, kind) {
        (_, TxKind::SubmitEvidence) => true,
        (KeyKind::Session, kind) => kind.is_validator_tx(),
        (KeyKind::Wallet, kind) => !kind.is_validator_tx(),
    }
}

/// Resolves the sender of a transaction.
///
/// # Errors
/// [`TxError::WrongKey`] if this kind of key may not sign this kind of transaction,
/// [`TxError::UnknownSession`] if no validator has this session key.
pub(crate) fn resolve(state: &State, tx: &Tx) -> Result<TxSender, TxError> {
    let kind = tx.body.kind();
    if !may_sign(tx.key_kind, kind) {
        return Err(TxError::WrongKey { kind: kind.name() });
    }
    match tx.key_kind {
        KeyKind::Wallet => Ok(TxSender::Wallet(tx.signer.address())),
        KeyKind::Session => {
            // Only the current session key counts: a replaced one may have been stolen.
            let validator = state.session_holder(&tx.signer).ok_or(TxError::UnknownSession)?;
            let row = state.validators.get(&validator).ok_or(TxError::UnknownSession)?;
            Ok(TxSender::Session { validator, operator: row.operator })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_signed_by_one_kind_of_key_except_evidence() {
        for kind in TxKind::ALL {
            let wallet = may_sign(KeyKind::Wallet, kind);
            let session = may_sign(KeyKind::Session, kind);
            match kind {
                TxKind::SubmitEvidence => assert!(wallet && session),
                kind if kind.is_validator_tx() => assert!(session && !wallet, "{kind:?}"),
                kind => assert!(wallet && !session, "{kind:?}"),
            }
        }
    }
}
