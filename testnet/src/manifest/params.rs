//! Builds the chain parameters of a testnet: a [`Preset`], overridden by the keys of the manifest's
//! section `[genesis]`.

use palisade_protocol::genesis::is_local_name;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, TimeMs};
use serde::{Deserialize, Serialize};

use super::{Manifest, ManifestError, invalid_value, param_value};

/// The rules from which those of a testnet start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Preset {
    /// [`Params::local`].
    #[default]
    Local,
    /// [`Params::network`], except for the terms that no testnet would see the end of: activation,
    /// unbonding, age of evidence, slash hold, jail and those of governance are those of [`Params::local`].
    Network,
}

impl Preset {
    pub(super) fn params(self) -> Params {
        let local = Params::local();
        match self {
            Self::Local => local,
            Self::Network => Params {
                activation_blocks: local.activation_blocks,
                unbonding_blocks: local.unbonding_blocks,
                unbonding_ms: local.unbonding_ms,
                evidence_age_blocks: local.evidence_age_blocks,
                evidence_age_ms: local.evidence_age_ms,
                slash_hold_blocks: local.slash_hold_blocks,
                slash_hold_ms: local.slash_hold_ms,
                jail_wrong_blocks: local.jail_wrong_blocks,
                jail_absence_blocks: local.jail_absence_blocks,
                voting_blocks: local.voting_blocks,
                voting_ms: local.voting_ms,
                timelock_blocks: local.timelock_blocks,
                timelock_ms: local.timelock_ms,
                pause_blocks: local.pause_blocks,
                pause_ms: local.pause_ms,
                ..Params::network()
            },
        }
    }
}

impl Manifest {
    pub(crate) fn reward_pool(&self) -> Result<Amount, ManifestError> {
        let Some(value) = &self.genesis.reward_pool else {
            return Ok(self.genesis.preset.params().self_bond_min.share(10, 1));
        };
        param_value(value)
            .map(Amount)
            .ok_or_else(|| invalid_value("genesis.reward_pool", "not an amount"))
    }

    /// Returns the chain parameters.
    ///
    /// # Errors
    /// [`ManifestError`] with the name of the invalid parameter.
    pub(crate) fn params(&self) -> Result<Params, ManifestError> {
        let mut params = self.paced_preset();
        if !is_local_name(&self.chain_name) {
            // Clients of such a chain need a new checkpoint after each unbonding period without use.
            params.unbonding_ms = Params::network().unbonding_ms;
        }
        for (key, value) in &self.genesis.params {
            let key_path = || format!("genesis.{key}");
            // `features` is not a parameter, but the genesis file's list of protocol extensions.
            if key == "features" {
                if value.as_array().is_none_or(|list| !list.is_empty()) {
                    return Err(invalid_value(
                        key_path(),
                        "this release has no optional features: use []",
                    ));
                }
                continue;
            }
            let name = match key.as_str() {
                "block_time" => "block_interval_ms",
                "idle_block_time" => "idle_block_interval_ms",
                name => name,
            };
            if !Params::NAMES.contains(&name) {
                let near = crate::expect::nearest(name, Params::NAMES.iter().copied());
                let hint =
                    near.map_or_else(String::new, |near| format!(", did you mean `{near}`?"));
                return Err(invalid_value(key_path(), format!("no such parameter{hint}")));
            }
            let number = param_value(value)
                .ok_or_else(|| invalid_value(key_path(), "not a number, amount or duration"))?;
            params
                .set(name, number)
                .map_err(|error| invalid_value(key_path(), error.to_string()))?;
        }
        params.check().map_err(|error| invalid_value("genesis", error.to_string()))?;
        Ok(params)
    }

    /// Returns the preset, adapted to `block_time` by [`Params::with_block_interval`], which scales
    /// the periods that are counted in blocks. If the manifest sets `block_interval_ms` instead, the
    /// periods are not scaled. If it sets either key, the idle interval defaults to the same value.
    fn paced_preset(&self) -> Params {
        let configured = |key: &str| self.genesis.params.get(key).and_then(param_value).map(TimeMs);
        let preset = self.genesis.preset.params();
        match (configured("block_interval_ms"), configured("block_time")) {
            (Some(interval), _) => Params { idle_block_interval_ms: interval, ..preset },
            (None, Some(interval)) => {
                Params { idle_block_interval_ms: interval, ..preset.with_block_interval(interval) }
            }
            (None, None) => preset,
        }
    }
}
