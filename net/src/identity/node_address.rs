//! Addresses that nodes announce to each other: IP address, transport and port. DNS names are allowed only
//! in the operator's configuration, so that no peer can make others resolve names.

use std::net::IpAddr;

use bincode::{Decode, Encode};
use ipnet::IpNet;
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;

/// Maximal number of addresses that a node announces.
pub const NODE_ADDRESSES_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
enum Transport {
    Quic,
    Tcp,
}

/// An address on which a node accepts connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(crate) struct NodeAddress {
    ip: IpAddr,
    transport: Transport,
    port: u16,
}

/// How widely an IP address can be reached. The variants are ordered from narrowest to widest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AddressScope {
    Loopback,
    Private,
    Public,
}

/// The scope of an IP address; `None` if no node can have it, such as a multicast address.
fn scope(ip: IpAddr) -> Option<AddressScope> {
    match ip {
        IpAddr::V4(ip) => match ip.octets() {
            [127, ..] => Some(AddressScope::Loopback),
            // "This network", multicast, reserved and link-local addresses.
            [0 | 224..=255, ..] | [169, 254, ..] => None,
            // The private ranges of RFC 1918, and carrier-grade NAT (RFC 6598).
            [10, ..] | [172, 16..=31, ..] | [192, 168, ..] | [100, 64..=127, ..] => {
                Some(AddressScope::Private)
            }
            _ => Some(AddressScope::Public),
        },
        IpAddr::V6(ip) if ip.is_loopback() => Some(AddressScope::Loopback),
        IpAddr::V6(ip) => match ip.segments() {
            // Global unicast (2000::/3) and unique local (fc00::/7) addresses.
            [0x2000..=0x3fff, ..] => Some(AddressScope::Public),
            [0xfc00..=0xfdff, ..] => Some(AddressScope::Private),
            _ => None,
        },
    }
}

impl NodeAddress {
    /// Converts an address with or without a peer id. `None` for DNS names and other transports.
    pub(crate) fn from_multiaddr(address: &Multiaddr) -> Option<Self> {
        let ip = ip_address(address)?;
        let is_peer_id = |part: &Protocol<'_>| matches!(part, Protocol::P2p(_));
        let parts: Vec<Protocol<'_>> =
            address.iter().skip(1).filter(|part| !is_peer_id(part)).collect();
        let (transport, port) = match parts.as_slice() {
            [Protocol::Udp(port), Protocol::QuicV1] => (Transport::Quic, *port),
            [Protocol::Tcp(port)] => (Transport::Tcp, *port),
            _ => return None,
        };
        Some(Self { ip, transport, port })
    }

    /// Whether this address may be announced, or dialled when a peer has announced it.
    pub(crate) fn is_usable(&self, allow_private: bool) -> bool {
        let is_allowed = |scope: AddressScope| allow_private || scope == AddressScope::Public;
        self.port != 0 && scope(self.ip).is_some_and(is_allowed)
    }

    /// The network of a public address: its /16, or /32 for IPv6. `None` for private addresses, which say
    /// nothing about who operates a node.
    pub(crate) fn network(&self) -> Option<IpAddr> {
        (scope(self.ip) == Some(AddressScope::Public)).then(|| prefix(self.ip, 16, 32))
    }
}

impl From<NodeAddress> for Multiaddr {
    fn from(address: NodeAddress) -> Self {
        let ip = Self::from(address.ip);
        match address.transport {
            Transport::Quic => ip.with(Protocol::Udp(address.port)).with(Protocol::QuicV1),
            Transport::Tcp => ip.with(Protocol::Tcp(address.port)),
        }
    }
}

/// The addresses that this node announces, at most [`NODE_ADDRESSES_MAX`]: its usable listen
/// addresses of the widest [`AddressScope`].
///
/// If no listen address is usable, the node is probably behind a NAT. It then announces its listen
/// ports at `observed_ip`, the address that its peers see.
pub(crate) fn own_addresses(
    listening: &[Multiaddr],
    observed_ip: Option<IpAddr>,
    allow_private: bool,
) -> Vec<NodeAddress> {
    let listening: Vec<NodeAddress> =
        listening.iter().filter_map(NodeAddress::from_multiaddr).collect();
    let is_usable = |address: &NodeAddress| address.is_usable(allow_private);
    let mut own: Vec<NodeAddress> = listening.iter().copied().filter(is_usable).collect();
    if own.is_empty()
        && let Some(ip) = observed_ip
    {
        let translated = listening
            .iter()
            .filter(|address| scope(address.ip) != Some(AddressScope::Loopback))
            .map(|address| NodeAddress { ip, ..*address });
        own = translated.filter(is_usable).collect();
    }
    let widest = own.iter().map(|address| scope(address.ip)).max();
    own.retain(|address| Some(scope(address.ip)) == widest);
    own.sort_unstable();
    own.dedup();
    own.truncate(NODE_ADDRESSES_MAX);
    own
}

/// The addresses that a node announces whose operator has named it, and for whose name it has found `resolved`.
///
/// On the host itself, a name often stands for loopback or a private address. If it leads to nothing that peers
/// can use, the node announces its [`own_addresses`], and public ones if it has any.
pub(crate) fn named_addresses(
    resolved: &[Multiaddr],
    listening: &[Multiaddr],
    observed_ip: Option<IpAddr>,
    allow_private: bool,
) -> Vec<NodeAddress> {
    let is_loopback = |address: &NodeAddress| address.ip.is_loopback();
    let mut listeners = listening.iter().filter_map(NodeAddress::from_multiaddr);
    let is_local = listeners.all(|address| is_loopback(&address));
    let mut named: Vec<NodeAddress> = resolved
        .iter()
        .filter_map(NodeAddress::from_multiaddr)
        .filter(|address| address.is_usable(allow_private) && (is_local || !is_loopback(address)))
        .collect();
    // A name server may rotate its answers, which is no reason for a new record.
    named.sort_unstable();
    named.dedup();
    named.truncate(NODE_ADDRESSES_MAX);
    let own = |allow_private| own_addresses(listening, observed_ip, allow_private);
    [named, own(false), own(allow_private)]
        .into_iter()
        .find(|it| !it.is_empty())
        .unwrap_or_default()
}

/// The address under which a host is counted: its IPv4 address, or its /64 for IPv6, because one
/// host usually controls a whole /64.
pub(crate) fn host_prefix(ip: IpAddr) -> IpAddr {
    prefix(ip, 32, 64)
}

/// The IP address in a multiaddress.
pub(crate) fn ip_address(address: &Multiaddr) -> Option<IpAddr> {
    address.iter().find_map(|part| match part {
        Protocol::Ip4(ip) => Some(IpAddr::V4(ip)),
        Protocol::Ip6(ip) => Some(ip.to_ipv4_mapped().map_or(IpAddr::V6(ip), IpAddr::V4)),
        _ => None,
    })
}

/// The first address of the range around `ip` whose prefix has so many bits.
pub(crate) fn prefix(ip: IpAddr, v4_bits: u8, v6_bits: u8) -> IpAddr {
    IpNet::new_assert(ip, if ip.is_ipv4() { v4_bits } else { v6_bits }).network()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn multiaddr(text: &str) -> Multiaddr {
        text.parse().unwrap()
    }

    #[test]
    fn scopes() {
        for (text, expected) in [
            ("127.77.1.1", Some(AddressScope::Loopback)),
            ("::1", Some(AddressScope::Loopback)),
            ("10.1.2.3", Some(AddressScope::Private)),
            ("172.31.0.1", Some(AddressScope::Private)),
            ("172.32.0.1", Some(AddressScope::Public)),
            ("192.168.0.1", Some(AddressScope::Private)),
            ("100.64.0.1", Some(AddressScope::Private)),
            ("fd00::1", Some(AddressScope::Private)),
            ("203.0.113.7", Some(AddressScope::Public)),
            ("2001:db8::1", Some(AddressScope::Public)),
            ("0.0.0.0", None),
            ("169.254.169.254", None),
            ("224.0.0.1", None),
            ("255.255.255.255", None),
            ("::", None),
            ("fe80::1", None),
            ("ff02::1", None),
        ] {
            assert_eq!(scope(text.parse().unwrap()), expected, "{text}");
        }
    }

    #[test]
    fn only_ip_addresses_with_tcp_or_quic_are_announced() {
        for text in [
            "/ip4/203.0.113.7/udp/8640/quic-v1",
            "/ip4/203.0.113.7/tcp/8640",
            "/ip6/2001:db8::1/udp/1/quic-v1",
        ] {
            let address = NodeAddress::from_multiaddr(&multiaddr(text)).unwrap();
            assert_eq!(Multiaddr::from(address), multiaddr(text));
        }
        for text in [
            "/dns4/example.org/tcp/8640",
            "/ip4/203.0.113.7",
            "/ip4/203.0.113.7/udp/8640",
            "/ip4/203.0.113.7/tcp/8640/ws",
        ] {
            let address = NodeAddress::from_multiaddr(&multiaddr(text));
            assert_eq!(address, None, "{text}");
        }
    }

    #[test]
    fn only_public_addresses_have_a_network() {
        for (text, expected) in [
            ("/ip4/203.0.113.7/tcp/1", Some("203.0.0.0")),
            ("/ip6/2001:db8:7::1/tcp/1", Some("2001:db8::")),
            ("/ip4/10.0.0.1/tcp/1", None),
        ] {
            let network = NodeAddress::from_multiaddr(&multiaddr(text)).unwrap().network();
            assert_eq!(network, expected.map(|ip| ip.parse().unwrap()), "{text}");
        }
    }

    #[test]
    fn a_name_is_announced_as_the_addresses_that_peers_can_use() {
        let at = |ips: &[&str]| -> Vec<Multiaddr> {
            ips.iter().map(|ip| multiaddr(&format!("/ip4/{ip}/tcp/8640"))).collect()
        };
        let lan = ["127.0.0.1", "10.0.0.5"];
        let public = ["203.0.113.7", "203.0.113.8"];
        type Row<'a> = (&'a [&'a str], &'a [&'a str], Option<&'a str>, bool, &'a [&'a str]);
        let rows: [Row<'_>; 7] = [
            (&[public[1], public[0]], &lan, None, false, &public),
            (&["10.0.0.9"], &lan, None, true, &["10.0.0.9"]),
            (&["10.0.0.9"], &lan, Some(public[0]), false, &public[..1]),
            (&["127.0.1.1"], &lan, Some(public[0]), true, &public[..1]),
            (&["127.0.1.1"], &lan, Some(lan[1]), true, &lan[1..]),
            (&["127.0.1.1"], &lan[..1], None, true, &["127.0.1.1"]),
            (&[], &lan, None, false, &[]),
        ];
        for (resolved, listening, observed, allow_private, expected) in rows {
            let observed = observed.map(|ip| ip.parse().unwrap());
            let found = named_addresses(&at(resolved), &at(listening), observed, allow_private);
            let found: Vec<Multiaddr> = found.into_iter().map(Multiaddr::from).collect();
            assert_eq!(found, at(expected), "{resolved:?} {observed:?} {allow_private}");
        }
    }

    /// Each row has the listen addresses, the observed IP address, `allow_private`, and the
    /// addresses that the node should announce.
    #[test]
    fn announced_addresses() {
        let interfaces = ["/ip4/127.0.0.1/udp/8640/quic-v1", "/ip4/10.0.0.5/udp/8640/quic-v1"];
        let public = "/ip4/203.0.113.7/udp/8640/quic-v1";
        let with_public = [interfaces[0], interfaces[1], public];
        let public_ip = Some("203.0.113.7");
        type Row<'a> = (&'a [&'a str], Option<&'a str>, bool, &'a [&'a str]);
        let rows: [Row<'_>; 7] = [
            (&with_public, None, false, &[public]),
            (&with_public, Some("198.51.100.1"), true, &[public]),
            (&interfaces, None, false, &[]),
            (&interfaces, public_ip, false, &[public]),
            (&interfaces, Some("10.9.9.9"), false, &[]),
            (&interfaces, public_ip, true, &interfaces[1..]),
            // Nobody else can reach a node that listens on loopback only.
            (&interfaces[..1], public_ip, false, &[]),
        ];
        for (listening, observed, allow_private, expected) in rows {
            let listening: Vec<Multiaddr> = listening.iter().copied().map(multiaddr).collect();
            let observed = observed.map(|ip| ip.parse().unwrap());
            let own = own_addresses(&listening, observed, allow_private);
            let own: Vec<String> =
                own.into_iter().map(|address| Multiaddr::from(address).to_string()).collect();
            assert_eq!(own, expected, "{listening:?} {observed:?} {allow_private}");
        }
    }
}
