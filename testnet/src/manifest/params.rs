//! Builds the chain parameters of a testnet: the preset [`Params::local`], overridden by the keys
//! of the manifest's section `[genesis]`.

use protocol::params::Params;
use protocol::units::TimeMs;

use super::{Manifest, ManifestError, invalid_value, param_value};

/// Default block interval under load. It is short enough for a job to take less than a second.
const BLOCK_TIME: TimeMs = TimeMs(100);
/// Default block interval without transactions. It is longer to save CPU time.
const IDLE_BLOCK_TIME: TimeMs = TimeMs(1_000);

impl Manifest {
    /// Returns the chain parameters. Unless `[genesis]` sets the committee size `k`, it is capped
    /// at the number of nodes.
    ///
    /// # Errors
    /// [`ManifestError`] with the name of the invalid parameter.
    pub(crate) fn params(&self) -> Result<Params, ManifestError> {
        let mut params = self.preset();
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
        if !self.genesis.params.contains_key("k") {
            let nodes = u16::try_from(self.node.len()).unwrap_or(u16::MAX);
            params.k = params.k.min(nodes.max(1));
        }
        params.check().map_err(|error| invalid_value("genesis", error.to_string()))?;
        Ok(params)
    }

    /// Returns [`Params::local`] adapted to `block_time` by [`Params::with_block_interval`], which
    /// scales the periods that are counted in blocks. If the manifest sets `block_interval_ms`
    /// instead, the periods are not scaled. If it sets either key, the idle interval defaults to
    /// the same value.
    fn preset(&self) -> Params {
        let configured = |key: &str| self.genesis.params.get(key).and_then(param_value).map(TimeMs);
        let block_time = configured("block_time");
        let mut params = Params::local();
        if let Some(interval) = configured("block_interval_ms") {
            params.idle_block_interval_ms = interval;
            return params;
        }
        params = params.with_block_interval(block_time.unwrap_or(BLOCK_TIME));
        params.idle_block_interval_ms = block_time.unwrap_or(IDLE_BLOCK_TIME);
        params
    }
}
