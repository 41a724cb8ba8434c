//! The addresses of nodes as people write them, `HOST:PORT`, and the multiaddresses that they stand for.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::str::FromStr;

use anyhow::Result;
use palisade_node::bootstrap::resolve;
use palisade_node::config::values::parse_multiaddr;

/// The port for peers.
pub const PORT: u16 = 8640;

/// Where other nodes reach this one: `HOST` or `HOST:PORT`, with an IP address or a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicAddress {
    quic: String,
    /// `None` for a name.
    pub ip: Option<IpAddr>,
    pub port: u16,
}

impl PublicAddress {
    pub(crate) fn multiaddrs(&self) -> Vec<String> {
        with_tcp(&self.quic)
    }
}

impl FromStr for PublicAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = || {
            let (name, port) = match text.split_once(':') {
                Some((name, port)) => (name, port.parse().ok()?),
                None => (text, PORT),
            };
            Some(Self { quic: quic_at_name(name, port)?, ip: None, port })
        };
        let at_ip = |it: SocketAddr| Self { quic: quic_at(it), ip: Some(it.ip()), port: it.port() };
        let address = parse_socket(text).ok().map(at_ip).or_else(named);
        address.filter(|it| it.port != 0 && it.ip.is_none_or(|ip| !ip.is_unspecified())).ok_or_else(
            || format!("{text:?}: write a host name or an IP address, such as node.example:{PORT}"),
        )
    }
}

/// The multiaddresses for QUIC and TCP at this address.
pub(crate) fn of_socket(socket: SocketAddr) -> Vec<String> {
    with_tcp(&quic_at(socket))
}

/// A multiaddress, and if it is for QUIC also that for TCP with the same host, port and peer id.
pub(crate) fn with_tcp(address: &str) -> Vec<String> {
    let tcp = address
        .rsplit_once("/udp/")
        .map(|(host, rest)| format!("{host}/tcp/{}", rest.replacen("/quic-v1", "", 1)));
    std::iter::once(address.to_owned()).chain(tcp).collect()
}

fn quic_at(socket: SocketAddr) -> String {
    let family = if socket.is_ipv4() { "ip4" } else { "ip6" };
    format!("/{family}/{}/udp/{}/quic-v1", socket.ip(), socket.port())
}

/// The multiaddress for QUIC at `HOST:PORT` or `PEER_ID@HOST:PORT`; `None` for any other text.
pub(crate) fn of_host_and_port(text: &str) -> Option<String> {
    if let Some((id, address)) = text.split_once('@') {
        let address = of_host_and_port(address).filter(|_| !address.contains('@'))?;
        return Some(format!("{address}/p2p/{id}"));
    }
    if let Ok(socket) = text.parse() {
        return Some(quic_at(socket));
    }
    let (name, port) = text.split_once(':')?;
    quic_at_name(name, port.parse().ok()?)
}

/// `None` if `name` is no host name.
fn quic_at_name(name: &str, port: u16) -> Option<String> {
    let is_name = name.contains(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c));
    is_name.then(|| format!("/dns/{name}/udp/{port}/quic-v1"))
}

/// Whether a multiaddress ends in this peer id.
pub(crate) fn is_of_peer(address: &str, id: &str) -> bool {
    address.rsplit_once("/p2p/").is_some_and(|(_, found)| found == id)
}

/// The multiaddresses for QUIC and TCP at `[PEER_ID@]HOST:PORT`. Returns any other text as it is, for the
/// caller to check as a multiaddress.
pub fn to_multiaddrs(text: &str) -> Vec<String> {
    of_host_and_port(text).map_or_else(|| vec![text.to_owned()], |quic| with_tcp(&quic))
}

/// The distinct multiaddresses to listen on. Each one for QUIC comes with that for TCP, because an
/// invitation names both.
pub fn to_listeners(texts: &[String]) -> Vec<String> {
    let mut listeners = Vec::new();
    for text in texts {
        let address = of_host_and_port(text).unwrap_or_else(|| text.clone());
        for listener in with_tcp(&address) {
            if !listeners.contains(&listener) {
                listeners.push(listener);
            }
        }
    }
    listeners
}

/// Parses `IP` or `IP:PORT`.
pub fn parse_socket(text: &str) -> Result<SocketAddr, String> {
    let with_default_port = |_| text.parse().map(|ip: IpAddr| SocketAddr::new(ip, PORT));
    let socket = text.parse().or_else(with_default_port);
    socket.map_err(|_| format!("{text:?}: write an IP address, such as 203.0.113.7:{PORT}"))
}

/// Whether hosts of other networks cannot reach this address.
pub(crate) const fn is_private(ip: IpAddr) -> bool {
    match ip {
        // 100.64.0.0/10 is used behind a provider's NAT, and by some VPNs.
        IpAddr::V4(ip) => {
            ip.is_loopback() || ip.is_private() || matches!(ip.octets(), [100, 64..=127, ..])
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local(),
    }
}

/// Whether these multiaddresses lead only into a private network. Their names are resolved.
pub fn are_private(addresses: &[String]) -> Result<bool> {
    let ips = resolve(addresses)?;
    Ok(!ips.is_empty() && ips.into_iter().all(is_private))
}

/// Whether a multiaddress has an IP address that no interface of this host has.
pub(crate) fn is_foreign(address: &str) -> bool {
    parse_multiaddr(address).is_some_and(|(socket, _)| UdpSocket::bind((socket.ip(), 0)).is_err())
}

/// The address of this host's default route, or else its first one that is not loopback.
pub(crate) fn own_ip() -> Option<IpAddr> {
    // Connecting a UDP socket chooses a route, and sends nothing.
    let routed = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).and_then(|socket| {
        socket.connect((Ipv4Addr::new(192, 0, 2, 1), PORT))?;
        socket.local_addr()
    });
    routed.ok().map(|socket| socket.ip()).or_else(|| {
        let interfaces = nix::ifaddrs::getifaddrs().ok()?;
        let mut ips = interfaces.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
        ips.find(|ip| !ip.is_loopback()).map(IpAddr::V4)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_stand_for_quic_and_tcp() {
        for (text, quic, tcp) in [
            ("203.0.113.7:8640", "/ip4/203.0.113.7/udp/8640/quic-v1", "/ip4/203.0.113.7/tcp/8640"),
            ("[2001:db8::1]:1", "/ip6/2001:db8::1/udp/1/quic-v1", "/ip6/2001:db8::1/tcp/1"),
            (
                "ID@node.example:9",
                "/dns/node.example/udp/9/quic-v1/p2p/ID",
                "/dns/node.example/tcp/9/p2p/ID",
            ),
        ] {
            assert_eq!(to_multiaddrs(text), [quic, tcp]);
        }
        for other in ["genesis.toml", "/ip6/::1/tcp/1", "1.2.3:4", "a:65536", "a/b:1", "a@b@c:1"] {
            assert_eq!(to_multiaddrs(other), [other]);
        }
    }

    #[test]
    fn a_public_address_is_a_name_or_an_ip_address() {
        for (text, tcp) in [
            ("node.example", "/dns/node.example/tcp/8640"),
            ("node:9000", "/dns/node/tcp/9000"),
            ("203.0.113.7", "/ip4/203.0.113.7/tcp/8640"),
            ("2001:db8::1", "/ip6/2001:db8::1/tcp/8640"),
            ("[2001:db8::1]:9", "/ip6/2001:db8::1/tcp/9"),
        ] {
            assert_eq!(text.parse::<PublicAddress>().unwrap().multiaddrs()[1], tcp);
        }
        for invalid in ["", "1.2.3", "0.0.0.0", "node:0", "node:", "ID@node:1", "http://node"] {
            assert!(invalid.parse::<PublicAddress>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_quic_listener_comes_with_one_for_tcp() {
        let quic = "/ip4/0.0.0.0/udp/8640/quic-v1";
        let tcp = "/ip4/0.0.0.0/tcp/8640";
        assert_eq!(to_listeners(&["0.0.0.0:8640".to_owned()]), [quic, tcp]);
        assert_eq!(to_listeners(&[quic.to_owned()]), [quic, tcp]);
        assert_eq!(to_listeners(&[quic.to_owned(), tcp.to_owned()]), [quic, tcp]);
        assert_eq!(to_listeners(&[tcp.to_owned()]), [tcp]);
    }
}
