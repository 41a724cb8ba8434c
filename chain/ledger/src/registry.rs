//! The registry of models. A model is sent to the validators once, before its jobs, so that no job waits
//! or pays for a download. It is stored for as long as somebody keeps a [`Deposit`] on it.
//!
//! ```text
//! unregistered -> pending        RegisterModel locks the first deposit
//! pending     <-> ready          enough holders have the memory for it
//! any          -> unregistered   its last deposit is returned
//! ```
//! The ledger returns all deposits on an unlisted model by itself if that does not become ready in time, or
//! has had no job for `model_idle_ms`. A listed model stays.
//!
//! Enough holders are more than half of the voting power on an open chain. Hostile validators have less
//! than a third, so an honest one holds every ready model and can supply the others. Where only members
//! validate, they are more than two thirds, as many as a job needs. Holding earns nothing, so nothing is
//! gained by a false report.

mod deposits;

use bincode::{Decode, Encode};
use palisade_protocol::attestation::Support;
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::genesis::GenesisModel;
use palisade_protocol::limits::VALIDATORS_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::{Access, ModelPrice, counted_bytes};
use palisade_protocol::units::{Amount, Height, TimeMs};

pub use deposits::{Deposit, DepositState, Depositor};
pub(crate) use deposits::{confirm_claim, record_listing, register, remove, remove_deposits_of};

use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::money::InvariantBroken;
use crate::state::State;
use crate::table::TableRow;

/// The time that a new model has to become ready is this, and [`UPLOAD_MS_PER_MIB`] more.
const UPLOAD_BASE_MS: u64 = 3_600_000;
const UPLOAD_MS_PER_MIB: u64 = 1_000;
const BYTES_PER_MIB: u64 = 1 << 20;
/// Number of deposits of unused models that a block returns. Any number of accounts can have one on a model.
const RETURNS_MAX: usize = 256;

/// A registered model. Its key is the model's root, which covers the length of the file, so a registration
/// with a false length is that of another model.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RegisteredModel {
    pub version: u8,
    pub model: ManifestRef,
    /// The height of its first deposit; zero for the models of a genesis.
    pub registered: Height,
    /// The block time of its last job or deposit.
    pub used_ms: TimeMs,
    /// The block time at which it is dropped, unless it has become ready or is listed. Each new deposit
    /// renews it. `None` once the model has been ready, and for the models of a genesis.
    pub ready_by: Option<TimeMs>,
    /// The validators that have reported that they store the file, in ascending order. Some may have left
    /// the set since, or not have entered it yet.
    pub holders: Vec<ValidatorId>,
}

impl Canonical for RegisteredModel {
    const BYTES_MAX: usize = 89 + VALIDATORS_MAX * 32;
}

impl TableRow for RegisteredModel {
    type Key = Digest;
    const MODULE: u8 = 7;
    const KIND: u8 = 0;
}

impl RegisteredModel {
    /// A model without holders.
    #[must_use]
    pub const fn new(model: ManifestRef, used_ms: TimeMs) -> Self {
        Self {
            version: 1,
            model,
            registered: Height::ZERO,
            used_ms,
            ready_by: None,
            holders: Vec::new(),
        }
    }

    #[must_use]
    pub fn is_held_by(&self, validator: &ValidatorId) -> bool {
        self.holders.binary_search(validator).is_ok()
    }
}

/// The block time by which the validators must have a file that is pushed now.
fn upload_deadline(now: TimeMs, file_bytes: u64) -> TimeMs {
    let transfer_ms = file_bytes.saturating_mul(UPLOAD_MS_PER_MIB).div_ceil(BYTES_PER_MIB);
    now.saturating_add(TimeMs(UPLOAD_BASE_MS.saturating_add(transfer_ms)))
}

impl State {
    pub(crate) fn add_genesis_model(&mut self, inherited: &GenesisModel) {
        self.put_model(RegisteredModel::new(inherited.model, inherited.used_ms));
        for deposit in &inherited.deposits {
            self.add_genesis_deposit(inherited.model.model_root(), deposit);
        }
    }

    /// The voting power in the next block of those holders of a model that have the memory for it.
    #[must_use]
    pub fn held_power(&self, row: &RegisteredModel) -> Amount {
        let able = row.holders.iter().filter(|id| self.has_memory_for(id, row.model.file_bytes));
        self.power_of(able)
    }

    /// The voting power of these validators in the next block.
    fn power_of<'a>(&self, validators: impl Iterator<Item = &'a ValidatorId>) -> Amount {
        let set = self.starting_set();
        let members = validators.filter_map(|id| set?.get(id));
        Support::of(members.map(|member| Amount(member.power))).stake
    }

    /// The voting power that the holders of a ready model exceed.
    #[must_use]
    pub fn readiness_power(&self) -> Amount {
        self.params().access.contested_threshold().of(self.starting_power())
    }

    /// Whether jobs may name the model with this root.
    #[must_use]
    pub fn is_ready(&self, model: &Digest) -> bool {
        self.check_ready(*model).is_ok()
    }

    /// Whether all deposits on a registered model were removed, so that it is stored only until its open
    /// jobs have ended.
    #[must_use]
    pub fn is_being_removed(&self, model: &Digest) -> bool {
        self.deposits_on(*model).all(|(_, deposit)| deposit.is_removed())
    }

    pub(crate) fn check_ready(&self, model: Digest) -> Result<(), TxError> {
        let row = self.models.get(&model).filter(|_| !self.is_being_removed(&model));
        let row = row.ok_or(TxError::ModelNotRegistered { model })?;
        let held = self.held_power(row);
        if held <= self.readiness_power() {
            // If too few hosts have the memory, waiting does not help, and the client must be told
            // so.
            self.check_loadable(row.model.file_bytes)?;
            let percent = held.share(100, self.starting_power().0).0;
            let needed = self.params().access.contested_threshold().in_words();
            return Err(TxError::ModelNotReady { model, percent, needed });
        }
        Ok(())
    }

    /// What a new deposit on this model costs in the next block. A model that is stored already costs the
    /// same as if it were the newest, because this deposit may outlast the others.
    ///
    /// # Errors
    /// [`TxError::RegistryFull`].
    pub fn model_price(&self, model: &ManifestRef) -> Result<ModelPrice, TxError> {
        let bytes = counted_bytes(model.file_bytes);
        let own = if self.models.contains(&model.model_root()) { bytes } else { 0 };
        let others = self.registry_bytes().saturating_sub(own);
        let validators = self.starting_set().map_or(0, |set| set.len());
        let free = self.params().registry_bytes_max.saturating_sub(others);
        let price = self.params().model_price(others, bytes, validators);
        price.ok_or(TxError::RegistryFull { bytes, free })
    }

    /// The block time at which a model is dropped unless it gets a job; `None` if it is listed.
    #[must_use]
    pub fn idle_deadline(&self, root: &Digest, row: &RegisteredModel) -> Option<TimeMs> {
        let deadline = row.used_ms.saturating_add(self.params().model_idle_ms);
        (!self.is_listed(root)).then_some(deadline)
    }

    /// Whether the chain records which models this validator holds. Where only members validate, it does
    /// so from the registration on, because a newcomer gets the models before it gets voting power.
    ///
    /// In both cases these are at most `validators_max`, which bounds the rows that list them.
    #[must_use]
    pub fn may_hold_models(&self, id: &ValidatorId) -> bool {
        match self.params().access {
            Access::Open => self.is_member(id),
            Access::Members => self.validators.get(id).is_some_and(|row| row.exit.is_none()),
        }
    }

    /// Adds a validator to a sorted list, and drops those that [may not hold models](Self::may_hold_models)
    /// any more. One that returns reports again.
    fn add_to_reporters(&self, reporters: &mut Vec<ValidatorId>, validator: ValidatorId) {
        reporters.retain(|id| self.may_hold_models(id));
        reporters.push(validator);
        reporters.sort_unstable();
    }
}

/// Restarts the time after which an unlisted model is dropped.
pub(crate) fn record_use(ctx: &mut ExecutionContext, model: &Digest) {
    let now = ctx.block.time_ms;
    if let Some(row) = ctx.state.models.get_mut(model) {
        row.used_ms = now;
    }
}

/// Records that a validator stores a model. Returns whether that had an effect.
pub(crate) fn add_holder(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    model: Digest,
) -> bool {
    let state = &ctx.state;
    let row = state.models.get(&model).filter(|row| !row.is_held_by(&validator));
    let Some(mut row) = row.filter(|_| state.may_hold_models(&validator)).cloned() else {
        return false;
    };
    state.add_to_reporters(&mut row.holders, validator);
    ctx.state.put_model(row);
    ctx.emit(Event::ModelHeld { model, validator });
    true
}

/// Records that a validator no longer stores a model. Returns whether that had an effect.
pub(crate) fn remove_holder(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    model: Digest,
) -> bool {
    let row = ctx.state.models.get(&model).filter(|row| row.is_held_by(&validator));
    let Some(mut row) = row.filter(|_| ctx.state.may_hold_models(&validator)).cloned() else {
        return false;
    };
    row.holders.retain(|holder| *holder != validator);
    ctx.state.put_model(row);
    ctx.emit(Event::ModelLost { model, validator });
    true
}

/// Confirms and returns deposits, notes which models have become ready, and drops the unused ones.
pub(crate) fn end_block(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    deposits::settle_all(ctx)?;
    let now = ctx.block.time_ms;
    let readiness_power = ctx.state.readiness_power();
    let idle_ms = ctx.state.params().model_idle_ms;
    let mut returns_left = RETURNS_MAX;
    for (root, row) in ctx.state.models.clone().iter() {
        // A model with a job was ready when that was submitted, even if a holder has left in the same block.
        let has_jobs = |state: &State| state.has_undecided_jobs(root);
        let is_unused = match row.ready_by {
            Some(_) if has_jobs(&ctx.state) || ctx.state.held_power(row) > readiness_power => {
                ctx.state.put_model(RegisteredModel { ready_by: None, ..row.clone() });
                false
            }
            Some(deadline) => deadline <= now && !ctx.state.is_listed(root),
            None => row.used_ms.saturating_add(idle_ms) <= now && !ctx.state.is_listed(root),
        };
        // A model with more deposits than this block may return stays until later blocks have
        // returned the rest.
        if is_unused && !has_jobs(&ctx.state) {
            let owners = ctx.state.deposits_on(*root).take(returns_left);
            for depositor in owners.map(|(owner, _)| owner.clone()).collect::<Vec<_>>() {
                deposits::refund_deposit(ctx, (*root, depositor))?;
                returns_left = returns_left.saturating_sub(1);
            }
            drop_if_unpaid(ctx, *root);
        }
    }
    Ok(())
}

/// Drops a model whose last deposit has been returned.
fn drop_if_unpaid(ctx: &mut ExecutionContext, model: Digest) {
    if ctx.state.deposits_on(model).next().is_none() {
        ctx.state.remove_model(model);
        ctx.emit(Event::ModelDropped { model });
    }
}
