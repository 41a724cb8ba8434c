//! The names that a host knows without DNS.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;

use crate::{Family, is_loopback, normalize};

const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
/// What `nss-myhostname(8)` answers for the own name of a host without a network.
const WITHOUT_NETWORK: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2)), IpAddr::V6(Ipv6Addr::LOCALHOST)];

pub(crate) struct LocalNames {
    /// The text of `/etc/hosts`.
    pub(crate) hosts: String,
    pub(crate) own_name: String,
    pub(crate) own_addresses: fn() -> Vec<IpAddr>,
}

impl LocalNames {
    /// A missing file counts as empty, as in an image that is made from scratch.
    pub(crate) fn read() -> Self {
        let hosts = std::fs::read("/etc/hosts").unwrap_or_default();
        let own_name = nix::unistd::gethostname().unwrap_or_default();
        Self {
            hosts: String::from_utf8_lossy(&hosts).into_owned(),
            own_name: own_name.to_string_lossy().into_owned(),
            own_addresses,
        }
    }

    /// `None` if DNS has to be asked.
    pub(crate) fn find(&self, name: &str, family: Family) -> Option<Vec<IpAddr>> {
        let name = normalize(name);
        let listed = Vec::from_iter(self.hosts.lines().filter_map(|line| address_in(line, &name)));
        if listed.iter().any(|address| family.has(*address)) {
            return Some(listed);
        }
        if is_loopback(&name) {
            return Some(LOOPBACK.to_vec());
        }
        if !name.is_empty() && name == normalize(&self.own_name) {
            let own = (self.own_addresses)();
            return Some(if own.is_empty() { WITHOUT_NETWORK.to_vec() } else { own });
        }
        None
    }
}

/// The address of a line of `hosts(5)`, if the line has `name`.
fn address_in(line: &str, name: &str) -> Option<IpAddr> {
    let mut words = line.split('#').next()?.split_whitespace();
    let address = words.next()?.parse().ok()?;
    words.any(|word| normalize(word) == name).then_some(address)
}

fn own_addresses() -> Vec<IpAddr> {
    let is_usable = |interface: &InterfaceAddress| {
        interface.flags.contains(InterfaceFlags::IFF_UP)
            && !interface.flags.contains(InterfaceFlags::IFF_LOOPBACK)
    };
    let address_of = |interface: InterfaceAddress| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
        // A link-local address is of no use without the name of its interface.
        let v6 =
            address.as_sockaddr_in6().map(|it| it.ip()).filter(|ip| !ip.is_unicast_link_local());
        v4.or(v6.map(IpAddr::V6))
    };
    getifaddrs().into_iter().flatten().filter(is_usable).filter_map(address_of).collect()
}
