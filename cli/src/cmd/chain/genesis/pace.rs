//! The option `--block-interval` of the commands that write the rules of a new chain.

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::params::Params;
use palisade_protocol::units::TimeMs;

#[derive(clap::Args, Debug)]
pub(crate) struct PaceArgs {
    /// Time between blocks while there is work, for the chain's whole life; by default 100ms, or 500ms on an
    /// open network. Choose a longer one, such as 300ms, if some members are on another continent.
    #[arg(long, value_name = "TIME", value_parser = parse_interval)]
    pub(crate) block_interval: Option<TimeMs>,
}

impl PaceArgs {
    /// Adapts a preset to the chosen interval. It must lie between the default and the idle interval.
    pub(crate) fn apply(&self, preset: Params) -> Result<Params, Problem> {
        let shortest = preset.block_interval_ms.min(preset.access.block_interval());
        let longest = preset.idle_block_interval_ms;
        let interval = self.block_interval.unwrap_or(shortest);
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
}

fn parse_interval(text: &str) -> Result<TimeMs, &'static str> {
    let in_unit =
        |unit, unit_ms| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(unit_ms);
    let ms = in_unit("ms", 1).or_else(|| in_unit("s", 1_000));
    ms.map(TimeMs).ok_or("write a whole number with its unit, such as 300ms or 1s")
}

#[cfg(test)]
mod tests {
    use palisade_protocol::params::Access;

    use super::*;

    #[test]
    fn members_get_fast_blocks_unless_they_choose_slower_ones() {
        for (access, option, expected) in [
            (Access::Members, None, Ok(100)),
            (Access::Members, Some("300ms"), Ok(300)),
            (Access::Members, Some("2s"), Ok(2_000)),
            (Access::Members, Some("99ms"), Err(ErrorCode::Usage)),
            (Access::Members, Some("3s"), Err(ErrorCode::Usage)),
            (Access::Open, None, Ok(500)),
            (Access::Open, Some("100ms"), Err(ErrorCode::Usage)),
        ] {
            let args =
                PaceArgs { block_interval: option.map(|text| parse_interval(text).unwrap()) };
            let params = args.apply(Params { access, ..Params::network() });
            let interval = params.map(|params| params.block_interval_ms.0);
            assert_eq!(interval.map_err(|error| error.code), expected, "{access:?} {option:?}");
        }
        for text in ["", "300", "0.3s", "-1ms", "18446744073709551615s"] {
            assert!(parse_interval(text).is_err(), "{text}");
        }
    }
}
