//! The models that a successor chain inherits, with their deposits.
//!
//! ```toml
//! [[model]]            # manifest file_bytes used_ms
//! [[model.deposit]]    # payer = "pal1…", amount in upal, and optionally member and listed_ms
//! ```

use std::fmt::Write as _;

use serde::Deserialize;

use super::{Genesis, GenesisError, check_unique, parse_field};
use crate::digest::Address;
use crate::limits::MODEL_BYTES_MAX;
use crate::manifest::ManifestRef;
use crate::names::MemberName;
use crate::units::{Amount, TimeMs};

/// A model that is registered from the start. It has no holders until validators report it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GenesisModel {
    pub model: ManifestRef,
    /// The block time of its last job or deposit.
    pub used_ms: TimeMs,
    /// At least one. They count without a further check.
    pub deposits: Vec<GenesisDeposit>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GenesisDeposit {
    /// The member to which it belongs. Without one, it belongs to `payer`.
    pub member: Option<MemberName>,
    pub payer: Address,
    pub amount: Amount,
    /// The block time of the first listing that rests on it.
    pub listed_ms: Option<TimeMs>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawModel {
    manifest: String,
    file_bytes: u64,
    used_ms: u64,
    #[serde(default)]
    deposit: Vec<RawDeposit>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawDeposit {
    member: Option<String>,
    payer: String,
    amount: u64,
    listed_ms: Option<u64>,
}

impl GenesisModel {
    pub(super) fn read(raw: &RawModel) -> Result<Self, GenesisError> {
        // Not `model_bytes_max`, which a proposal may have lowered since the registration.
        if !(1..=MODEL_BYTES_MAX).contains(&raw.file_bytes) {
            let reason = format!("{}, 1 to {MODEL_BYTES_MAX} allowed", raw.file_bytes);
            return Err(GenesisError::Value { key: "file_bytes", reason });
        }
        Ok(Self {
            model: ManifestRef::new(raw.file_bytes, parse_field("manifest", &raw.manifest)?),
            used_ms: TimeMs(raw.used_ms),
            deposits: raw.deposit.iter().map(GenesisDeposit::read).collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn write_toml(&self, out: &mut String) -> std::fmt::Result {
        writeln!(out, "\n[[model]]\nmanifest = \"{}\"", self.model.manifest)?;
        writeln!(out, "file_bytes = {}\nused_ms = {}", self.model.file_bytes, self.used_ms)?;
        self.deposits.iter().try_for_each(|deposit| deposit.write_toml(out))
    }
}

impl GenesisDeposit {
    fn read(raw: &RawDeposit) -> Result<Self, GenesisError> {
        Ok(Self {
            member: raw.member.as_ref().map(|name| parse_field("member", name)).transpose()?,
            payer: parse_field("payer", &raw.payer)?,
            amount: Amount(raw.amount),
            listed_ms: raw.listed_ms.map(TimeMs),
        })
    }

    fn write_toml(&self, out: &mut String) -> std::fmt::Result {
        writeln!(out, "\n[[model.deposit]]\npayer = \"{}\"\namount = {}", self.payer, self.amount)?;
        if let Some(member) = &self.member {
            writeln!(out, "member = \"{member}\"")?;
        }
        if let Some(time) = self.listed_ms {
            writeln!(out, "listed_ms = {time}")?;
        }
        Ok(())
    }
}

impl Genesis {
    pub(super) fn check_models(&self) -> Result<(), GenesisError> {
        let invalid = |reason| Err(GenesisError::Value { key: "deposit", reason });
        check_unique("model", self.models.iter().map(|row| row.model.model_root()))?;
        for GenesisModel { model, deposits, .. } in &self.models {
            if deposits.is_empty() {
                return invalid(format!("model {} has none", model.model_root()));
            }
            let named = deposits.iter().filter_map(|deposit| deposit.member.as_ref());
            let unnamed = deposits.iter().filter(|deposit| deposit.member.is_none());
            check_unique("depositor", named.clone())?;
            check_unique("depositor", unnamed.map(|deposit| deposit.payer))?;
            for name in named {
                if !self.members.iter().any(|member| member.name == *name) {
                    return invalid(format!("{name} is no member"));
                }
            }
        }
        Ok(())
    }
}
