//! The address of the broker.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU16;
use std::str::FromStr;

use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};

/// The port that is registered for NATS.
const DEFAULT_PORT: u16 = 4222;

/// A DNS name or an IP address with a port, written `HOST[:PORT]`. An IPv6 address needs brackets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BrokerAddress {
    host: String,
    port: u16,
}

impl BrokerAddress {
    /// The name or IP address, without brackets. The broker's certificate must contain it.
    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// The host, if it is an IP address.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }

    fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => (host, port.parse::<NonZeroU16>().ok()?.get()),
            None => (text, DEFAULT_PORT),
        };
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?.to_string(),
            None if host.contains(':') || ServerName::try_from(host).is_err() => return None,
            None => host.to_ascii_lowercase(),
        };
        Some(Self { host, port })
    }
}

impl FromStr for BrokerAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).ok_or_else(|| {
            format!(
                "{text:?} is not a broker address: write HOST or HOST:PORT without a scheme, such \
                 as 10.0.0.5:4222 or [fd00::5]:4222"
            )
        })
    }
}

impl fmt::Display for BrokerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl TryFrom<String> for BrokerAddress {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<BrokerAddress> for String {
    fn from(address: BrokerAddress) -> Self {
        address.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_with_an_optional_port() {
        for (text, expected) in [
            ("Broker.example", "broker.example:4222"),
            ("10.0.0.5:1", "10.0.0.5:1"),
            ("[fd00::5]", "[fd00::5]:4222"),
            ("[fd00::5]:7", "[fd00::5]:7"),
        ] {
            assert_eq!(text.parse::<BrokerAddress>().unwrap().to_string(), expected);
        }
        for text in
            ["", ":1", "a:", "a:0", "a:65536", "nats://a:1", "a,b", "u@a", "fd00::5:1", "[a]"]
        {
            assert!(text.parse::<BrokerAddress>().unwrap_err().contains("HOST:PORT"), "{text}");
        }
    }
}
