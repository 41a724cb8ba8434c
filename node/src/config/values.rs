//! Parses values that `node.toml` holds as strings: sizes such as `"64MiB"`, periods such as
//! `"24h"`, and libp2p multiaddresses.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::port_holder::PortProtocol;

/// A size in bytes, written with its unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size(pub u64);

pub(super) const GIB: u64 = 1 << 30;

/// Suffixes with their sizes in bytes. The largest comes first, so that `Display` prefers it and
/// `"B"`, which also ends the other suffixes, is matched last.
const UNITS: [(&str, u64); 4] = [("GiB", GIB), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        for (unit, bytes) in UNITS {
            if let Some(number) = text.strip_suffix(unit) {
                let number: u64 = number.trim().parse().map_err(|_| invalid_size(text))?;
                return number.checked_mul(bytes).map(Self).ok_or_else(|| invalid_size(text));
            }
        }
        Err(invalid_size(text))
    }
}

fn invalid_size(text: &str) -> String {
    format!("{text:?} is not a size: write a number with B, KiB, MiB or GiB, as in \"64MiB\"")
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (unit, bytes) in UNITS {
            if self.0.is_multiple_of(bytes) {
                return write!(f, "{}{unit}", self.0 / bytes);
            }
        }
        write!(f, "{}B", self.0)
    }
}

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

impl Serialize for Size {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A length of time, written with its unit. It is not zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Period(pub Duration);

/// Suffixes with their lengths in seconds, the largest first.
const PERIOD_UNITS: [(char, u64); 4] = [('d', 86_400), ('h', 3_600), ('m', 60), ('s', 1)];

impl TryFrom<String> for Period {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let seconds = PERIOD_UNITS.iter().find_map(|(unit, seconds)| {
            text.strip_suffix(*unit)?.trim().parse::<u64>().ok()?.checked_mul(*seconds)
        });
        let period = seconds.filter(|seconds| *seconds > 0).map(Duration::from_secs);
        period.map(Self).ok_or_else(|| {
            format!(
                "{text:?} is not a period: write a number above 0 with s, m, h or d, as in \"24h\""
            )
        })
    }
}

impl From<Period> for String {
    fn from(period: Period) -> Self {
        let total = period.0.as_secs();
        let unit = PERIOD_UNITS.into_iter().find(|(_, seconds)| total.is_multiple_of(*seconds));
        let (unit, seconds) = unit.unwrap_or(('s', 1));
        format!("{}{unit}", total / seconds)
    }
}

/// The setting `storage.statement_retention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum StatementRetention {
    /// For ever on a members' chain, and as long as the blocks on an open one.
    Auto,
    Forever,
    For(Period),
}

impl TryFrom<String> for StatementRetention {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.as_str() {
            "auto" => Ok(Self::Auto),
            "forever" => Ok(Self::Forever),
            _ => Period::try_from(text.clone()).map(Self::For).map_err(|_| {
                format!("{text:?} is not a retention: write \"auto\", \"forever\" or a period, as in \"3650d\"")
            }),
        }
    }
}

impl From<StatementRetention> for String {
    fn from(retention: StatementRetention) -> Self {
        match retention {
            StatementRetention::Auto => "auto".to_owned(),
            StatementRetention::Forever => "forever".to_owned(),
            StatementRetention::For(period) => period.into(),
        }
    }
}

/// Converts a multiaddress to a socket address and its transport. Anything after the port is
/// ignored. Returns `None` if the address is malformed or has a DNS name.
pub fn parse_multiaddr(text: &str) -> Option<(SocketAddr, PortProtocol)> {
    let mut segments = text.split('/').skip(1);
    let family = segments.next()?;
    let ip = segments.next()?;
    let protocol = segments.next()?;
    let port = segments.next()?;
    let transport = match protocol {
        "tcp" => PortProtocol::Tcp,
        "udp" => PortProtocol::Udp,
        _ => return None,
    };
    if !["ip4", "ip6"].contains(&family) {
        return None;
    }
    let address = SocketAddr::new(ip.parse().ok()?, port.parse().ok()?);
    Some((address, transport))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multiaddresses_are_parsed() {
        let quic = parse_multiaddr("/ip4/127.0.0.1/udp/8640/quic-v1").unwrap();
        assert_eq!(quic, ("127.0.0.1:8640".parse().unwrap(), PortProtocol::Udp));
        let tcp = parse_multiaddr("/ip6/::1/tcp/1").unwrap();
        assert_eq!(tcp, ("[::1]:1".parse().unwrap(), PortProtocol::Tcp));
        for bad in ["", "/dns4/x/tcp/1", "/ip4/127.0.0.1", "/ip4/x/tcp/1", "/ip4/1.2.3.4/sctp/1"] {
            assert!(parse_multiaddr(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn periods_round_trip_and_invalid_ones_are_rejected() {
        for (text, seconds) in [("1d", 86_400), ("25h", 90_000), ("90m", 5_400), ("61s", 61)] {
            let period = Period::try_from(text.to_owned()).unwrap();
            assert_eq!((period.0.as_secs(), String::from(period).as_str()), (seconds, text));
        }
        for bad in ["", "24", "0s", "1w", "-1h", "9999999999999999999h"] {
            assert!(Period::try_from(bad.to_owned()).is_err(), "{bad}");
        }
    }

    #[test]
    fn sizes_round_trip_and_invalid_ones_are_rejected() {
        for text in ["20GiB", "64MiB", "3KiB", "7B"] {
            assert_eq!(text.parse::<Size>().unwrap().to_string(), text);
        }
        for bad in ["", "64", "64 MB", "-1B", "99999999999GiB"] {
            assert!(bad.parse::<Size>().is_err(), "{bad}");
        }
    }
}
