//! Builds the chain parameters of a testnet: a [`Preset`], overridden by the keys of the manifest's
//! section `[genesis]`.

use clap::ValueEnum;
use palisade_protocol::genesis::is_local_name;
use palisade_protocol::params::{self, Params};
use palisade_protocol::units::{Amount, TimeMs};
use serde::{Deserialize, Serialize};

use super::{Manifest, ManifestError, invalid_value, param_value};

/// Up to this many nodes, a testnet has the block intervals and timeouts of its preset.
const NODES_AT_PRESET_PACE: usize = 16;
/// Time of a block in a larger testnet, divided by the square of the number of nodes. Each node
/// verifies the votes of all others, and they all share one machine.
const BLOCK_MS_PER_PAIR: u64 = 2;

/// Who may validate, submit jobs and get weights on a testnet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// Anybody who has the money.
    #[default]
    Open,
    /// Only members. The operators and the development clients belong to members; the faucet does not.
    Members,
}

/// The rules from which those of a testnet start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Preset {
    /// [`Params::local`].
    #[default]
    Local,
    /// [`Params::network`], except for the terms that no testnet would see the end of:
    /// unbonding, age of evidence, slash hold, jail for downtime and those of governance are those of
    /// [`Params::local`].
    Network,
}

impl Preset {
    pub(super) fn params(self) -> Params {
        let local = Params::local();
        match self {
            Self::Local => local,
            Self::Network => Params {
                unbonding_blocks: local.unbonding_blocks,
                unbonding_ms: local.unbonding_ms,
                evidence_age_blocks: local.evidence_age_blocks,
                evidence_age_ms: local.evidence_age_ms,
                slash_hold_blocks: local.slash_hold_blocks,
                slash_hold_ms: local.slash_hold_ms,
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
        let access = match self.access {
            Access::Open => params::Access::Open,
            Access::Members => params::Access::Members,
        };
        let mut params = Params { access, ..self.paced_preset(access) };
        if self.node.len() > NODES_AT_PRESET_PACE {
            self.adapt_to_many_nodes(&mut params);
        }
        self.adapt_to_idle_interval(&mut params);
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

    /// Enlarges the validator set to hold all nodes, and slows the chain down so that one machine
    /// can keep up. A block interval from the manifest is kept.
    fn adapt_to_many_nodes(&self, params: &mut Params) {
        let raise = |time: &mut TimeMs, ms: u64| time.0 = time.0.max(ms);
        let nodes = self.node.len() as u64;
        let block_ms = BLOCK_MS_PER_PAIR * nodes * nodes;
        params.validators_max = params.validators_max.max(nodes);
        let configured = &self.genesis.params;
        if !configured.contains_key("block_time") && !configured.contains_key("block_interval_ms") {
            raise(&mut params.block_interval_ms, block_ms);
            raise(&mut params.idle_block_interval_ms, block_ms);
        }
        raise(&mut params.vote_timeout_ms, block_ms);
        raise(&mut params.propose_timeout_ms, 2 * block_ms);
        raise(&mut params.rebroadcast_timeout_ms, 4 * block_ms);
        raise(&mut params.timeout_max_ms, 8 * block_ms);
    }

    /// Lets the periods for evidence and unbonding span as many idle blocks as they do in the preset.
    fn adapt_to_idle_interval(&self, params: &mut Params) {
        let configured = self.genesis.params.get("idle_block_time").and_then(param_value);
        let idle_ms = configured.unwrap_or(params.idle_block_interval_ms.0);
        let preset_ms = self.genesis.preset.params().idle_block_interval_ms.0;
        for period in [&mut params.evidence_age_ms, &mut params.unbonding_ms] {
            period.0 = period.0.max(period.0.saturating_mul(idle_ms) / preset_ms);
        }
    }

    /// Returns the preset, adapted to `block_time` by [`Params::with_block_interval`], which scales
    /// the periods that are counted in blocks. If the manifest sets `block_interval_ms` instead, the
    /// periods are not scaled. If it sets either key, the idle interval defaults to the same value.
    fn paced_preset(&self, access: params::Access) -> Params {
        let configured = |key: &str| self.genesis.params.get(key).and_then(param_value).map(TimeMs);
        let preset = self.genesis.preset.params();
        match (configured("block_interval_ms"), configured("block_time")) {
            (Some(interval), _) => Params { idle_block_interval_ms: interval, ..preset },
            (None, Some(interval)) => {
                Params { idle_block_interval_ms: interval, ..preset.with_block_interval(interval) }
            }
            (None, None) => match self.genesis.preset {
                Preset::Local => preset,
                Preset::Network => preset.with_block_interval(access.block_interval()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{default_names, nodes_max};

    fn with_nodes(count: usize) -> Manifest {
        Manifest::of_names(&default_names(count).unwrap(), "palisade-local-1")
    }

    #[test]
    fn the_network_preset_has_the_pace_of_a_founded_chain() {
        for (access, interval_ms) in [("open", 500), ("members", 100)] {
            let text = format!(
                "chain_name = 'palisade-local-1'\naccess = '{access}'\n\
                 [genesis]\npreset = 'network'\n[node.alice]\n"
            );
            let params = Manifest::parse(&text).unwrap().params().unwrap();
            assert_eq!(params.block_interval_ms, TimeMs(interval_ms));
            assert_eq!(params.idle_block_interval_ms, Params::network().idle_block_interval_ms);
        }
    }

    #[test]
    fn every_number_of_nodes_has_valid_names_and_parameters() {
        for count in 1..=nodes_max() {
            for preset in [Preset::Local, Preset::Network] {
                let mut manifest = with_nodes(count);
                manifest.genesis.preset = preset;
                assert_eq!(manifest.check(), Ok(()), "{count} nodes");
                let params = manifest.params().unwrap();
                assert!(params.validators_max >= count as u64);
                assert_eq!(params == preset.params(), count <= NODES_AT_PRESET_PACE);
            }
        }
        assert!(default_names(nodes_max() + 1).is_err());
    }

    #[test]
    fn a_long_idle_interval_is_valid_and_keeps_the_pace_of_jobs() {
        for count in [1, 4, nodes_max()] {
            let mut manifest = with_nodes(count);
            let busy = manifest.params().unwrap().block_interval_ms;
            manifest.genesis.params.insert("idle_block_time".into(), "20s".into());
            let params = manifest.params().unwrap();
            assert_eq!(params.block_interval_ms, busy);
            assert_eq!(params.idle_block_interval_ms, TimeMs(20_000));
        }
    }

    #[test]
    fn many_nodes_have_slower_blocks_unless_the_manifest_sets_the_time() {
        let mut manifest = with_nodes(32);
        assert!(manifest.params().unwrap().block_interval_ms > TimeMs(1_000));
        for ms in [300_u32, 30_000] {
            manifest.genesis.params.insert("block_time".into(), ms.into());
            let params = manifest.params().unwrap();
            assert_eq!(
                [params.block_interval_ms, params.idle_block_interval_ms],
                [TimeMs(ms.into()); 2]
            );
        }
    }
}
