//! The options with which a user sets up a host, or the rules of a chain.

use std::net::SocketAddr;

use palisade_api::duration::parse_duration_ms;
use palisade_operating::address::{self, PublicAddress};
use palisade_operating::setup::HostOptions;
use palisade_protocol::names::MemberName;
use palisade_protocol::units::TimeMs;

#[derive(clap::Args, Debug)]
pub(crate) struct HostArgs {
    /// Your organisation's name on the chain, such as audit.example. Asked for if it is needed.
    #[arg(long)]
    name: Option<MemberName>,
    /// Host name or IP address at which other nodes reach this one. The port is 8640 by default.
    #[arg(long, value_name = "HOST[:PORT]")]
    address: Option<PublicAddress>,
    /// Address to listen on for peers; by default all addresses of this host, with the port of --address.
    #[arg(long, value_name = "IP[:PORT]", value_parser = address::parse_socket)]
    listen: Option<SocketAddr>,
}

impl HostArgs {
    pub(crate) fn options(&self) -> HostOptions {
        HostOptions { name: self.name.clone(), address: self.address.clone(), listen: self.listen }
    }
}

#[derive(clap::Args, Debug)]
pub(crate) struct PaceArgs {
    /// Time between blocks while there is work, for the chain's whole life; by default 100ms, or 500ms on an
    /// open network. Choose a longer one, such as 300ms, if some members are on another continent.
    #[arg(long, value_name = "TIME", value_parser = parse_interval)]
    pub(crate) block_interval: Option<TimeMs>,
}

fn parse_interval(text: &str) -> Result<TimeMs, &'static str> {
    parse_duration_ms(text).map(TimeMs).ok_or("write a time with its unit, such as 300ms or 1s")
}

#[cfg(test)]
mod tests {
    use palisade_api::ErrorCode;
    use palisade_operating::founding::rules::with_interval;
    use palisade_protocol::params::{Access, Params};

    use super::*;

    #[test]
    fn members_get_fast_blocks_unless_they_choose_slower_ones() {
        for (access, option, expected) in [
            (Access::Members, None, Ok(100)),
            (Access::Members, Some("300ms"), Ok(300)),
            (Access::Members, Some("0.3s"), Ok(300)),
            (Access::Members, Some("2s"), Ok(2_000)),
            (Access::Members, Some("99ms"), Err(ErrorCode::Usage)),
            (Access::Members, Some("3s"), Err(ErrorCode::Usage)),
            (Access::Open, None, Ok(500)),
            (Access::Open, Some("100ms"), Err(ErrorCode::Usage)),
        ] {
            let chosen = option.map(|text| parse_interval(text).unwrap());
            let params = with_interval(Params { access, ..Params::network() }, chosen);
            let interval = params.map(|params| params.block_interval_ms.0);
            assert_eq!(interval.map_err(|error| error.code), expected, "{access:?} {option:?}");
        }
        for text in ["", "300", "-1ms", "18446744073709551615s"] {
            assert!(parse_interval(text).is_err(), "{text}");
        }
    }
}
