//! The registry of models. A model is sent to the validators once, before its jobs, so that no job waits
//! or pays for a download.
//!
//! ```text
//! unregistered -> pending        RegisterModel pays the rent of a lease
//! pending     <-> ready          holders with the memory for it have more than half of the voting power
//! pending      -> unregistered   the model has never been ready, and the time for its upload is over
//! any          -> unregistered   the lease has ended, and so have the model's jobs
//! ```
//! Hostile validators have less than a third, so an honest one holds every ready model and can supply the
//! others. Holding earns nothing, so nothing is gained by a false report.

use bincode::{Decode, Encode};
use palisade_protocol::attestation::Support;
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::limits::{LEASE_MS_MAX, VALIDATORS_MAX};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::counted_bytes;
use palisade_protocol::tx::RegisterModel;
use palisade_protocol::units::{Amount, TimeMs};

use crate::account::check_balance;
use crate::context::Context;
use crate::error::TxError;
use crate::money::{Compartment, Reason};
use crate::state::State;
use crate::table::Record;

/// The time that a new model has to become ready, besides a second for each MiB.
const UPLOAD_BASE_MS: u64 = 3_600_000;

/// A registered model. Its key is the model's root, which covers the length of the file, so a registration
/// with a false length is that of another model.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Lease {
    pub version: u8,
    pub model: ManifestRef,
    /// The block time from which no further job is accepted.
    pub until: TimeMs,
    /// The block time at which the lease is dropped, unless the model has become ready. A renewal does not
    /// change it. `None` once the model has been ready, and for the leases of a genesis.
    pub ready_by: Option<TimeMs>,
    /// The validators that have reported that they store the file, in ascending order. Some may have left
    /// the set since.
    pub holders: Vec<ValidatorId>,
}

impl Canonical for Lease {
    const BYTES_MAX: usize = 80 + VALIDATORS_MAX * 32;
}

impl Record for Lease {
    type Key = Digest;
    const MODULE: u8 = 7;
    const KIND: u8 = 0;
}

impl Lease {
    /// A lease without holders.
    #[must_use]
    pub const fn new(model: ManifestRef, until: TimeMs) -> Self {
        Self { version: 1, model, until, ready_by: None, holders: Vec::new() }
    }

    #[must_use]
    pub fn is_held_by(&self, validator: &ValidatorId) -> bool {
        self.holders.binary_search(validator).is_ok()
    }
}

impl State {
    /// The voting power in the next block of those holders of a model that have the memory for it.
    #[must_use]
    pub fn held_power(&self, lease: &Lease) -> Amount {
        let (set, bytes) = (self.starting_set(), lease.model.file_bytes);
        let holders = lease.holders.iter().filter(|id| self.has_memory_for(id, bytes));
        let holders = holders.filter_map(|id| set?.get(id));
        Support::of(holders.map(|member| Amount(member.power))).stake
    }

    /// Whether jobs may name the model with this root, at the time of the last block.
    #[must_use]
    pub fn is_ready(&self, model: &Digest) -> bool {
        self.check_ready(*model, self.head().time_ms).is_ok()
    }

    pub(crate) fn check_ready(&self, model: Digest, now: TimeMs) -> Result<(), TxError> {
        let lease = self.leases.get(&model).filter(|lease| now < lease.until);
        let lease = lease.ok_or(TxError::ModelNotRegistered { model })?;
        let (held, total) = (self.held_power(lease), self.starting_power());
        if held <= total.share(1, 2) {
            self.check_loadable(lease.model.file_bytes)?;
            return Err(TxError::ModelNotReady { model, percent: held.share(100, total.0).0 });
        }
        Ok(())
    }
}

/// Creates or extends a lease. A registration that adds no time succeeds without rent, because clients that
/// use a model for the first time cannot know of each other.
pub(crate) fn register(
    ctx: &mut Context,
    payer: Address,
    body: &RegisterModel,
) -> Result<(), TxError> {
    let (state, now) = (&ctx.state, ctx.block.time_ms);
    state.check_client(payer)?;
    let (params, model, bytes) = (state.params(), body.model.model_root(), body.model.file_bytes);
    if bytes == 0 || bytes > params.model_bytes_max {
        return Err(TxError::ModelLength { bytes, max: params.model_bytes_max });
    }
    let latest = now.saturating_add(TimeMs(LEASE_MS_MAX));
    if body.until > latest {
        return Err(TxError::LeaseTooLong { until: body.until, latest });
    }
    let old = state.leases.get(&model);
    let (from, until) = match old.filter(|lease| now < lease.until) {
        Some(lease) if body.until <= lease.until => return Ok(()),
        Some(lease) => (lease.until, body.until),
        None => {
            // Its sender would pay for a model that no job can use.
            state.check_not_paused()?;
            state.check_loadable(bytes)?;
            (now, body.until.max(now.saturating_add(params.lease_ms_min)))
        }
    };
    let others = state.registry_bytes().saturating_sub(old.map_or(0, |_| counted_bytes(bytes)));
    let rent = params.rent(others, bytes, until.saturating_sub(from)).ok_or_else(|| {
        let free = params.registry_bytes_max.saturating_sub(others);
        TxError::RegistryFull { bytes: counted_bytes(bytes), free }
    })?;
    if rent > body.max_rent {
        return Err(TxError::RentTooHigh { rent, max: body.max_rent });
    }
    check_balance(ctx, payer, rent)?;
    let upload_ms = UPLOAD_BASE_MS.saturating_add(bytes.saturating_mul(1_000).div_ceil(1 << 20));
    let ready_by = Some(now.saturating_add(TimeMs(upload_ms)));
    let lease = match old {
        Some(old) => Lease { until, ..old.clone() },
        None => Lease { ready_by, ..Lease::new(body.model, until) },
    };
    ctx.state.put_lease(lease);
    ctx.move_money(Compartment::Balance(payer), Compartment::RewardPool, rent, Reason::Rent)?;
    ctx.emit(Event::ModelRegistered { model, payer, until, rent });
    Ok(())
}

/// Records that a member of the set stores a model. Returns whether that had an effect.
pub(crate) fn add_holder(ctx: &mut Context, validator: ValidatorId, model: Digest) -> bool {
    let state = &ctx.state;
    let lease = state.leases.get(&model).filter(|lease| !lease.is_held_by(&validator));
    let Some(mut lease) = lease.filter(|_| state.is_member(&validator)).cloned() else {
        return false;
    };
    // This bounds the row by the size of a set. A validator that returns reports again.
    lease.holders.retain(|holder| state.is_member(holder));
    lease.holders.push(validator);
    lease.holders.sort_unstable();
    ctx.state.put_lease(lease);
    ctx.emit(Event::ModelHeld { model, validator });
    true
}

/// Records that a member of the set no longer stores a model. Returns whether that had an effect.
pub(crate) fn remove_holder(ctx: &mut Context, validator: ValidatorId, model: Digest) -> bool {
    let lease = ctx.state.leases.get(&model).filter(|lease| lease.is_held_by(&validator));
    let Some(mut lease) = lease.filter(|_| ctx.state.is_member(&validator)).cloned() else {
        return false;
    };
    lease.holders.retain(|holder| *holder != validator);
    ctx.state.put_lease(lease);
    ctx.emit(Event::ModelLost { model, validator });
    true
}

/// Notes which models have become ready. Removes the leases that have ended or have missed their
/// [`Lease::ready_by`], unless jobs still need their models.
pub(crate) fn end_block(ctx: &mut Context) {
    let (now, half) = (ctx.block.time_ms, ctx.state.starting_power().share(1, 2));
    for (&model, lease) in ctx.state.leases.clone().iter() {
        let has_jobs = |state: &State| state.has_undecided_jobs(&model);
        let mut ready_by = lease.ready_by;
        if ready_by.is_some() && (has_jobs(&ctx.state) || ctx.state.held_power(lease) > half) {
            ready_by = None;
            ctx.state.put_lease(Lease { ready_by, ..lease.clone() });
        }
        let is_over = lease.until <= now || ready_by.is_some_and(|time| time <= now);
        if is_over && (!has_jobs(&ctx.state) || InjectedFault::EarlyLeaseEnd.is_active()) {
            ctx.state.remove_lease(model);
            ctx.emit(Event::LeaseEnded { model });
        }
    }
}
