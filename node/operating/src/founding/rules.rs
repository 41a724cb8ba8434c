//! The rules of a new chain, on which its founders agree before there is a genesis.

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::genesis::founding::RulesTemplate;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, TimeMs};

/// The commented file of rules for a chain that starts now. By default ten minimum bonds are set aside for block
/// rewards.
pub fn template(chain_name: &str, params: &Params, reward_pool: Option<Amount>) -> String {
    RulesTemplate {
        chain_name,
        time: palisade_clock::wall(),
        protocol: palisade_ledger::PROTOCOL_VERSION,
        reward_pool: reward_pool.unwrap_or(params.self_bond_min.share(10, 1)),
        params,
    }
    .to_string()
}

/// Adapts a preset to the chosen interval. It must lie between the default and the idle interval.
pub fn with_interval(preset: Params, chosen: Option<TimeMs>) -> Result<Params, Problem> {
    let shortest = preset.block_interval_ms.min(preset.access.block_interval());
    let longest = preset.idle_block_interval_ms;
    let interval = chosen.unwrap_or(shortest);
    if !(shortest..=longest).contains(&interval) {
        let text = format!(
            "--block-interval {}ms: this chain allows {}ms to {}ms",
            interval.0, shortest.0, longest.0
        );
        let hint = "Choose a value in that range, or leave out --block-interval.";
        return Err(Problem::new(ErrorCode::Usage, text).hint(hint));
    }
    Ok(preset.with_block_interval(interval))
}
