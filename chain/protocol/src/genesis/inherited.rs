//! The parts of a genesis that only a successor chain has: the pools of its validators, and the leases
//! of models.
//!
//! ```toml
//! [validator.pool]                 # power commission_bps payout, and optionally delegation_limit
//! [[validator.pool.delegation]]    # delegator = "pal1…", stake in upal
//! [[lease]]                        # manifest file_bytes until_ms
//! ```

use std::fmt::Write as _;

use serde::Deserialize;

use super::{GenesisError, GenesisValidator, check_unique, parse_field};
use crate::digest::Address;
use crate::limits::{COMMISSION_BPS_MAX, MODEL_BYTES_MAX};
use crate::manifest::ManifestRef;
use crate::params::Params;
use crate::units::{Amount, TimeMs};

/// What a validator keeps from the preceding chain, apart from its keys and its operator's bond.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GenesisPool {
    /// Its voting power at height 1. Stake that was not activated still needs a heartbeat.
    pub power: Amount,
    pub commission_bps: u16,
    /// The account that receives its earnings.
    pub payout: Address,
    pub delegation_limit: Option<Amount>,
    /// The bonded stake of each account other than the operator.
    pub delegations: Vec<(Address, Amount)>,
}

/// A model that is registered from the start. It has no holders until validators report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GenesisLease {
    pub model: ManifestRef,
    /// The block time at which the lease ends.
    pub until: TimeMs,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawPool {
    power: u64,
    commission_bps: u16,
    payout: String,
    delegation_limit: Option<u64>,
    #[serde(default)]
    delegation: Vec<RawDelegation>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawDelegation {
    delegator: String,
    stake: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawLease {
    manifest: String,
    file_bytes: u64,
    until_ms: u64,
}

impl GenesisPool {
    pub(super) fn read(raw: &RawPool) -> Result<Self, GenesisError> {
        let delegations = raw.delegation.iter().map(|row| {
            parse_field("delegator", &row.delegator).map(|address| (address, Amount(row.stake)))
        });
        Ok(Self {
            power: Amount(raw.power),
            commission_bps: raw.commission_bps,
            payout: parse_field("payout", &raw.payout)?,
            delegation_limit: raw.delegation_limit.map(Amount),
            delegations: delegations.collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn write_toml(&self, out: &mut String) -> std::fmt::Result {
        writeln!(out, "\n[validator.pool]\npower = {}", self.power)?;
        writeln!(out, "commission_bps = {}\npayout = \"{}\"", self.commission_bps, self.payout)?;
        if let Some(limit) = self.delegation_limit {
            writeln!(out, "delegation_limit = {limit}")?;
        }
        for (delegator, stake) in &self.delegations {
            writeln!(out, "\n[[validator.pool.delegation]]")?;
            writeln!(out, "delegator = \"{delegator}\"\nstake = {stake}")?;
        }
        Ok(())
    }

    pub(super) fn check(
        &self,
        validator: &GenesisValidator,
        params: &Params,
    ) -> Result<(), GenesisError> {
        let (min, max) =
            (params.self_bond_min, params.eligible_stake(validator.bonded(), validator.self_bond));
        if !(min..=max).contains(&self.power) {
            let reason = format!("{}, but its stake allows {min} to {max}", self.power);
            return Err(GenesisError::Value { key: "power", reason });
        }
        if self.commission_bps > COMMISSION_BPS_MAX {
            let reason = format!("{}, at most {COMMISSION_BPS_MAX} allowed", self.commission_bps);
            return Err(GenesisError::Value { key: "commission_bps", reason });
        }
        if let Some((delegator, _)) = validator.stakes().find(|(_, stake)| *stake == Amount::ZERO) {
            let reason = format!("that of {delegator} must not be zero");
            return Err(GenesisError::Value { key: "stake", reason });
        }
        check_unique("delegator", validator.stakes().map(|(delegator, _)| delegator))
    }
}

impl GenesisLease {
    pub(super) fn read(raw: &RawLease) -> Result<Self, GenesisError> {
        // Not `model_bytes_max`, which a proposal may have lowered since the registration.
        if !(1..=MODEL_BYTES_MAX).contains(&raw.file_bytes) {
            let reason = format!("{}, 1 to {MODEL_BYTES_MAX} allowed", raw.file_bytes);
            return Err(GenesisError::Value { key: "file_bytes", reason });
        }
        let model = ManifestRef::new(raw.file_bytes, parse_field("manifest", &raw.manifest)?);
        Ok(Self { model, until: TimeMs(raw.until_ms) })
    }

    pub(super) fn write_toml(&self, out: &mut String) -> std::fmt::Result {
        writeln!(out, "\n[[lease]]\nmanifest = \"{}\"", self.model.manifest)?;
        writeln!(out, "file_bytes = {}\nuntil_ms = {}", self.model.file_bytes, self.until)
    }
}
