//! Money: the compartments that hold it, and `move_money`, the only function that moves it. Every
//! movement has a source and a target, so the supply is constant (`invariants.rs`).

use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::units::Amount;
use thiserror::Error;

use crate::account::Account;
use crate::context::ExecutionContext;
use crate::layout::SingletonKey;
use crate::registry::Depositor;

/// A part of the state that holds money. The sum of all compartments is the supply.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Compartment {
    Balance(Address),
    Bond(ValidatorId),
    /// The [`Unbonding`](crate::staking::Unbonding) entry with this number.
    Unbonding(ValidatorId, u64),
    Escrow(JobId),
    /// A deposit on the model with this root.
    Deposit(Digest, Depositor),
    RewardPool,
    Treasury,
    Burned,
}

/// Why money was moved.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MoveReason {
    Transfer,
    /// Fee of a transaction; see `fees` for its receivers.
    Fee,
    Bond,
    /// Stake that begins its unbonding period.
    Unbond,
    /// The reward of a block.
    Reward,
    /// Payment of withdrawn stake after the unbonding period.
    Matured,
    /// The price of a job, moved into escrow.
    Lock,
    /// The reward of a validator for its seat in a job.
    SeatPay,
    ProtocolFee,
    /// For fuel that a job has reserved and not used.
    ReservationFee,
    PriorityFee,
    /// For sending a model to the validators.
    ModelFee,
    Deposit,
    DepositReturn,
    /// Paid from the treasury to a member.
    Grant,
    Refund,
    /// Burned for a job that is to blame for having no result.
    WastedWork,
    StorageFee,
    /// The part of a slash that nobody receives. The other `Slash` variants name the receiver.
    SlashBurn,
    SlashReporter,
}

/// One movement of money during a block.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    pub from: Compartment,
    pub to: Compartment,
    pub amount: Amount,
    pub reason: MoveReason,
}

/// An invariant of the ledger is broken. No input can cause this: it indicates a bug, and the node
/// must stop.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("ledger invariant broken: {0}")]
pub struct InvariantBroken(pub String);

impl ExecutionContext {
    /// Moves money between compartments.
    ///
    /// # Errors
    /// [`InvariantBroken`] if the source holds less or the target overflows; callers check balances first.
    pub(crate) fn move_money(
        &mut self,
        from: Compartment,
        to: Compartment,
        amount: Amount,
        reason: MoveReason,
    ) -> Result<(), InvariantBroken> {
        // Returning early also means that a payment of zero creates no account.
        if amount == Amount::ZERO || from == to {
            return Ok(());
        }
        // Checked, because saturating would create or destroy money. If only the second step fails,
        // the state is left short, but the node stops on that error.
        self.change(&from, |held| held.checked_sub(amount))
            .ok_or_else(|| InvariantBroken(format!("{from:?} lacks {amount} for {reason:?}")))?;
        self.change(&to, |held| held.checked_add(amount)).ok_or_else(|| {
            InvariantBroken(format!("{to:?} cannot take {amount} for {reason:?}"))
        })?;
        self.moves.push(Move { from, to, amount, reason });
        Ok(())
    }

    /// Changes the amount in a compartment; `None` if it does not exist or `update` fails.
    fn change(
        &mut self,
        compartment: &Compartment,
        update: impl FnOnce(Amount) -> Option<Amount>,
    ) -> Option<()> {
        let state = &mut self.state;
        let held = match *compartment {
            Compartment::Balance(address) => {
                // Any address can be paid. Every other compartment must have its row already.
                if !state.accounts.contains(&address) {
                    state.accounts.put(address, Account::EMPTY);
                }
                &mut state.accounts.get_mut(&address)?.balance
            }
            Compartment::Bond(id) => &mut state.validators.get_mut(&id)?.bond,
            Compartment::Unbonding(id, number) => {
                &mut state.unbonding.get_mut(&(id, number))?.amount
            }
            Compartment::Deposit(model, ref depositor) => {
                &mut state.deposits.get_mut(&(model, depositor.clone()))?.amount
            }
            Compartment::Treasury => &mut state.pools.get_mut(&SingletonKey)?.treasury,
            Compartment::Escrow(job) => &mut state.jobs.get_mut(&job)?.amounts.held,
            Compartment::RewardPool => &mut state.pools.get_mut(&SingletonKey)?.reward_pool,
            Compartment::Burned => &mut state.pools.get_mut(&SingletonKey)?.burned,
        };
        *held = update(*held)?;
        Some(())
    }
}
