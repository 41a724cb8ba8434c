//! Deposits: the money that keeps a model stored. Nobody renews one, and it is returned whole.
//!
//! ```text
//! (none)      -> Active         RegisterModel on an open chain
//! (none)      -> Unconfirmed    RegisterModel where only members have access
//! Unconfirmed -> Active         enough validators have checked that the member has the file
//! any         -> Removed        RemoveModel, or the expulsion of its member
//! ```
//! A removed deposit, and one that was not confirmed in time, is returned as soon as no open job depends on
//! it: when the model has no open job, or another deposit that is active or waits for these jobs too.
//!
//! Where only members have access, an active deposit is the right to run the model by its root. Without
//! the check, anybody who knows the root of a model that validators store could make a deposit on it, and
//! copy it by asking it.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::deposit::{FileClaim, NameHash};
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::genesis::GenesisDeposit;
use palisade_protocol::limits::VALIDATORS_MAX;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{RegisterModel, RemoveModel};
use palisade_protocol::units::{Amount, TimeMs};

use super::{RegisteredModel, drop_if_unpaid, upload_deadline};
use crate::account::check_balance;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::layout::DepositKey;
use crate::money::{Compartment, InvariantBroken, MoveReason};
use crate::state::State;
use crate::table::TableRow;

/// The owner of a deposit. That of a member survives a change of its wallets or its account.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Depositor {
    /// An account without a name, on an open chain.
    Account(Address),
    Member(MemberName),
}

/// The deposit of one owner on one model.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Deposit {
    pub version: u8,
    /// The account that has paid it. See [`State::recipient_of`] for who gets it back.
    pub payer: Address,
    pub amount: Amount,
    pub state: DepositState,
}

/// See the diagram of this module.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum DepositState {
    Unconfirmed {
        /// The member's [`file_proof`](palisade_protocol::deposit::file_proof).
        proof: Digest,
        /// The block time at which the deposit is returned, unless it has been confirmed.
        until: TimeMs,
        /// The validators that have found the proof true, in ascending order.
        confirmed_by: Vec<ValidatorId>,
    },
    Active {
        /// The block time of the first listing that rests on it.
        listed_ms: Option<TimeMs>,
    },
    Removed {
        /// The account that gets the money. It is fixed now, because the member may be gone by then.
        to: Address,
    },
}

impl Canonical for Deposit {
    const BYTES_MAX: usize = 96 + VALIDATORS_MAX * 32;
}

impl TableRow for Deposit {
    type Key = DepositKey;
    const MODULE: u8 = 7;
    const KIND: u8 = 2;
}

impl Deposit {
    /// Whether it counts: it keeps the model stored, and lets its owner run and list it.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        matches!(self.state, DepositState::Active { .. })
    }

    #[must_use]
    pub const fn is_removed(&self) -> bool {
        matches!(self.state, DepositState::Removed { .. })
    }

    /// The block time of the first listing that rests on it.
    #[must_use]
    pub const fn listed_ms(&self) -> Option<TimeMs> {
        match self.state {
            DepositState::Active { listed_ms } => listed_ms,
            _ => None,
        }
    }
}

impl State {
    pub(super) fn add_genesis_deposit(&mut self, model: Digest, inherited: &GenesisDeposit) {
        let GenesisDeposit { ref member, payer, amount, listed_ms } = *inherited;
        let depositor = member.clone().map_or(Depositor::Account(payer), Depositor::Member);
        let state = DepositState::Active { listed_ms };
        self.put_deposit((model, depositor), Deposit { version: 1, payer, amount, state });
    }

    /// The deposits on a model: those of accounts by address, and then those of members by name.
    pub fn deposits_on(&self, model: Digest) -> impl Iterator<Item = (&Depositor, &Deposit)> {
        self.deposits_from(model, Address([0; 20]))
    }

    fn deposits_from(
        &self,
        model: Digest,
        first: Address,
    ) -> impl Iterator<Item = (&Depositor, &Deposit)> {
        let rows = self.deposits.range_from((model, Depositor::Account(first)));
        rows.take_while(move |((root, _), _)| *root == model).map(|((_, owner), row)| (owner, row))
    }

    /// Whether a listing rests on a deposit on this model, which is then stored for ever.
    #[must_use]
    pub fn is_listed(&self, model: &Digest) -> bool {
        // Only members list. Starting at the last address skips the accounts, whose number has no bound.
        let mut of_members = self.deposits_from(*model, Address([u8::MAX; 20]));
        of_members.any(|(_, deposit)| deposit.listed_ms().is_some())
    }

    /// The owner of the deposits that this account makes.
    #[must_use]
    pub fn depositor_of(&self, address: Address) -> Depositor {
        self.name_of(&address).cloned().map_or(Depositor::Account(address), Depositor::Member)
    }

    /// The deposit on a model that this account's member has, or the account itself if it has no name.
    #[must_use]
    pub fn deposit_of(&self, address: Address, model: Digest) -> Option<&Deposit> {
        self.deposits.get(&(model, self.depositor_of(address)))
    }

    /// The deposit on a model that a `RemoveModel` of this account is about, and its owner. One that the
    /// account made before it got a name comes before that of its member, so that taking it back withdraws no
    /// listing. A removed deposit is the result only if there is no other.
    #[must_use]
    pub fn own_deposit(&self, address: Address, model: Digest) -> Option<(Depositor, &Deposit)> {
        let owners = [Depositor::Account(address), self.depositor_of(address)];
        let deposits = owners.into_iter().filter_map(|owner| {
            let row = self.deposits.get(&(model, owner.clone()))?;
            Some((owner, row))
        });
        deposits.min_by_key(|(_, row)| row.is_removed())
    }

    /// The account to which a deposit is returned: its payer, unless that has left the member that owns
    /// it. So neither a former wallet nor the thief of a replaced key gets it.
    #[must_use]
    pub fn recipient_of(&self, depositor: &Depositor, deposit: &Deposit) -> Address {
        match (&deposit.state, depositor) {
            (DepositState::Removed { to }, _) => *to,
            (_, Depositor::Member(name)) if self.name_of(&deposit.payer) != Some(name) => {
                self.members.get(name).map_or(deposit.payer, |member| member.account)
            }
            _ => deposit.payer,
        }
    }

    /// Checks that an account may run a model without naming a listing.
    ///
    /// # Errors
    /// [`TxError::NoDeposit`].
    pub fn check_right_to_run(&self, client: Address, model: Digest) -> Result<(), TxError> {
        if self.params().access == Access::Members
            && !self.deposit_of(client, model).is_some_and(Deposit::is_active)
        {
            return Err(TxError::NoDeposit { model });
        }
        Ok(())
    }

    /// The claims of depositors that wait for a check by this validator.
    pub fn claims_awaiting(&self, validator: ValidatorId) -> impl Iterator<Item = FileClaim> {
        self.unsettled_deposits().filter_map(move |(key, row)| claim_awaiting(key, row, &validator))
    }
}

fn claim_awaiting(key: &DepositKey, row: &Deposit, validator: &ValidatorId) -> Option<FileClaim> {
    let DepositState::Unconfirmed { proof, ref confirmed_by, .. } = row.state else {
        return None;
    };
    let Depositor::Member(name) = &key.1 else {
        return None;
    };
    let claim = FileClaim { model: key.0, member: NameHash::of(name), proof };
    confirmed_by.binary_search(validator).is_err().then_some(claim)
}

/// Executes a `RegisterModel`. It succeeds without a payment if the sender has a deposit already, because the
/// programs of one member cannot know of each other.
///
/// Every new deposit pays the fee, also on a model that is stored. Otherwise a member could have all
/// validators hash a large file again and again, for the price of a transaction.
pub(crate) fn register(
    ctx: &mut ExecutionContext,
    payer: Address,
    body: &RegisterModel,
) -> Result<(), TxError> {
    let state = &ctx.state;
    state.check_client(payer)?;
    let model = body.model.model_root();
    let key = (model, state.depositor_of(payer));
    if state.deposits.get(&key).is_some_and(|old| !old.is_removed()) {
        return Ok(());
    }
    let bytes = body.model.file_bytes;
    let max = state.params().model_bytes_max;
    if bytes == 0 || bytes > max {
        return Err(TxError::ModelLength { bytes, max });
    }
    // Its sender would pay for a model that no job can use.
    state.check_not_paused()?;
    state.check_loadable(bytes)?;
    let price = state.model_price(&body.model)?;
    // The price rises as the registry fills, also by transactions that a builder puts before this
    // one.
    if price.total() > body.max_price {
        return Err(TxError::ModelPriceTooHigh { price: price.total(), max: body.max_price });
    }
    // The new deposit takes the place of a removed one, for the jobs that this has waited for.
    if state.deposits.contains(&key) {
        refund_deposit(ctx, key.clone())?;
    }
    // After the refund, which may pay for the new deposit.
    check_balance(ctx, payer, price.total())?;

    let now = ctx.block.time_ms;
    let until = upload_deadline(now, bytes);
    if let Some(row) = ctx.state.models.get_mut(&model) {
        row.used_ms = now;
        // Otherwise anybody could register a root early, so that its owner pays and has no time to upload.
        row.ready_by = row.ready_by.and(Some(until));
    } else {
        let row = RegisteredModel::new(body.model, now);
        let registered = ctx.block.height;
        ctx.state.put_model(RegisteredModel { registered, ready_by: Some(until), ..row });
    }
    let state = match ctx.state.params().access {
        Access::Open => DepositState::Active { listed_ms: None },
        Access::Members => {
            DepositState::Unconfirmed { proof: body.file_proof, until, confirmed_by: Vec::new() }
        }
    };
    // The row starts empty, because only `move_money` may put money into it.
    ctx.state.put_deposit(key.clone(), Deposit { version: 1, payer, amount: Amount::ZERO, state });
    let from = Compartment::Balance(payer);
    ctx.move_money(from.clone(), Compartment::RewardPool, price.fee, MoveReason::ModelFee)?;
    ctx.move_money(from, Compartment::Deposit(model, key.1), price.deposit, MoveReason::Deposit)?;
    ctx.emit(Event::ModelRegistered { model, payer, fee: price.fee, deposit: price.deposit });
    Ok(())
}

/// Executes a `RemoveModel`.
pub(crate) fn remove(
    ctx: &mut ExecutionContext,
    sender: Address,
    &RemoveModel { model }: &RemoveModel,
) -> Result<(), TxError> {
    let state = &ctx.state;
    let own = state.own_deposit(sender, model).filter(|(_, row)| !row.is_removed());
    let (owner, row) = own.ok_or(TxError::NoDeposit { model })?;
    // The keys of wallets are on servers, and other members rely on a listing.
    if row.listed_ms().is_some() && state.member_with_account(&sender).is_none() {
        return Err(TxError::NotMemberAccount);
    }
    let row = row.clone();
    mark_removed(ctx, (model, owner), row);
    Ok(())
}

/// Ends the deposits of a member that is being expelled. Call it while the member still exists.
pub(crate) fn remove_deposits_of(ctx: &mut ExecutionContext, name: &MemberName) {
    let owner = Depositor::Member(name.clone());
    for (key, row) in ctx.state.deposits.clone().iter() {
        if key.1 == owner && !row.is_removed() {
            mark_removed(ctx, key.clone(), row.clone());
        }
    }
}

fn mark_removed(ctx: &mut ExecutionContext, key: DepositKey, row: Deposit) {
    let to = ctx.state.recipient_of(&key.1, &row);
    ctx.emit(Event::DepositRemoved { model: key.0, payer: row.payer });
    ctx.state.put_deposit(key, Deposit { state: DepositState::Removed { to }, ..row });
}

/// Notes that a listing rests on the deposit of a member, from this block on.
pub(crate) fn record_listing(
    ctx: &mut ExecutionContext,
    model: Digest,
    member: MemberName,
) -> Result<(), TxError> {
    let key = (model, Depositor::Member(member));
    let row = ctx.state.deposits.get(&key).filter(|row| row.is_active());
    let row = row.ok_or(TxError::NoDeposit { model })?;
    // The time of the first listing stays. A later one would make that listing count as withdrawn.
    let listed_ms = row.listed_ms().or(Some(ctx.block.time_ms));
    let row = Deposit { state: DepositState::Active { listed_ms }, ..*row };
    ctx.state.put_deposit(key, row);
    Ok(())
}

/// Records that a validator has found a claim true. Returns whether that had an effect.
///
/// The claim names member and proof, so the confirmation counts neither for a depositor that has copied the
/// proof, nor for a later deposit with another one.
pub(crate) fn confirm_claim(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    claim: &FileClaim,
) -> bool {
    let state = &ctx.state;
    let mut unsettled = state.unsettled_deposits();
    let found = unsettled.find(|(key, row)| claim_awaiting(key, row, &validator) == Some(*claim));
    drop(unsettled);
    let Some((key, row)) = found.filter(|_| state.may_hold_models(&validator)) else {
        return false;
    };
    let key = key.clone();
    let mut row = row.clone();
    if let DepositState::Unconfirmed { confirmed_by, .. } = &mut row.state {
        state.add_to_reporters(confirmed_by, validator);
    }
    ctx.state.put_deposit(key, row);
    true
}

/// Activates the deposits that enough validators have confirmed, and returns those that have ended.
pub(super) fn settle_all(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let before = ctx.state.clone();
    let mut ended = Vec::new();
    for (key, row) in before.unsettled_deposits() {
        match &row.state {
            // One honest check would do, but one lazy validator must not be enough.
            DepositState::Unconfirmed { confirmed_by, .. }
                if before.power_of(confirmed_by.iter()) > before.readiness_power() =>
            {
                let state = DepositState::Active { listed_ms: None };
                ctx.state.put_deposit(key.clone(), Deposit { state, ..*row });
                ctx.emit(Event::DepositConfirmed { model: key.0, payer: row.payer });
            }
            DepositState::Unconfirmed { until, .. } if ctx.block.time_ms < *until => {}
            _ => ended.push(key.clone()),
        }
    }
    // This pass follows the first, so that it sees the deposits which this block has activated.
    for key in ended {
        let model = key.0;
        // One deposit is enough to keep the model for its jobs. If all that are removed in one block waited,
        // every block would visit them, and their number has no bound.
        let is_needed = ctx.state.has_undecided_jobs(&model)
            && !ctx
                .state
                .deposits_on(model)
                .any(|(owner, other)| other.is_active() || (other.is_removed() && *owner != key.1));
        if !is_needed || InjectedFault::EarlyModelDrop.is_active() {
            refund_deposit(ctx, key)?;
            drop_if_unpaid(ctx, model);
        }
    }
    Ok(())
}

/// Pays a deposit back and deletes its row. The caller drops the model if that was its last.
pub(super) fn refund_deposit(
    ctx: &mut ExecutionContext,
    key: DepositKey,
) -> Result<(), InvariantBroken> {
    let model = key.0;
    let row = ctx.state.deposits.get(&key);
    let row = row.ok_or_else(|| InvariantBroken(format!("a deposit on {model} is missing")))?;
    let to = ctx.state.recipient_of(&key.1, row);
    let amount = row.amount;
    let from = Compartment::Deposit(model, key.1.clone());
    ctx.move_money(from, Compartment::Balance(to), amount, MoveReason::DepositReturn)?;
    ctx.state.remove_deposit(&key);
    ctx.emit(Event::DepositReturned { model, to, amount });
    Ok(())
}
