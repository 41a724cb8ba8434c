//! The payout address of a validator: the account that receives its earnings, so that they can be
//! spent while the operator's key stays offline.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, TxId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::tx::{SetPayout, VALIDATOR_FEE};

use super::registration::operated_validator;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::fees;
use crate::state::State;
use crate::table::TableRow;

/// A validator without such a row is paid to its operator.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Payout {
    pub version: u8,
    pub to: Address,
}

impl Canonical for Payout {
    const BYTES_MAX: usize = 32;
}

impl TableRow for Payout {
    type Key = ValidatorId;
    const MODULE: u8 = 2;
    const KIND: u8 = 5;
}

impl State {
    /// The account that receives the earnings of a validator; `None` if there is no such validator.
    #[must_use]
    pub fn payout_of(&self, id: &ValidatorId) -> Option<Address> {
        let chosen = self.payouts.get(id).map(|row| row.to);
        chosen.or_else(|| self.validators.get(id).map(|row| row.operator))
    }
}

/// Executes a `SetPayout`. The storage fee covers the row, and the account that the first payment
/// may create.
pub(crate) fn set_payout(
    ctx: &mut ExecutionContext,
    operator: Address,
    &SetPayout { to }: &SetPayout,
    tx: TxId,
) -> Result<(), TxError> {
    let (validator, _) = operated_validator(ctx, &operator)?;
    fees::burn_storage_fee(ctx, operator, VALIDATOR_FEE, tx)?;
    ctx.state.payouts.put(validator, Payout { version: 1, to });
    ctx.emit(Event::PayoutChanged { validator, to });
    Ok(())
}
