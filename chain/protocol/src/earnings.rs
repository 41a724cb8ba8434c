//! What accounts earn and lose by staking, for their bookkeeping. Nodes derive it from each block; it is no
//! part of the state.

use bincode::{Decode, Encode};

use crate::digest::{Address, ValidatorId};
use crate::units::Amount;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub enum EarningKind {
    /// Payment for seats in jobs.
    Seats,
    /// The rewards of the blocks that a validator has built.
    Blocks,
    /// A part of another validator's slash, for reporting it.
    Compensation,
    /// Stake that a slash has taken.
    Slash,
}

/// The sum of one kind of payment or loss within a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Earning {
    /// The validator's operator. For a compensation, the account that received it.
    pub owner: Address,
    /// Differs from `owner` if the validator has a payout address.
    pub paid_to: Address,
    pub kind: EarningKind,
    /// For a compensation, the validator that was slashed.
    pub validator: ValidatorId,
    pub amount: Amount,
}
