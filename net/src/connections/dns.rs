//! Resolution of DNS names in configured addresses. It is repeated for each dial, because the address of
//! the host may have changed.
//!
//! The DNS transport of libp2p is not used, because it panics on responses without an answer, and reads the
//! resolver configuration only once.

use std::net::{IpAddr, SocketAddr};

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use palisade_resolver::{Family, resolve_with};

/// Maximal number of IP addresses of a name that are used.
const IPS_PER_NAME_MAX: usize = 8;

/// The DNS name at the start of an address, and the kinds of IP addresses that it stands for.
fn name_in(address: &Multiaddr) -> Option<(String, Family)> {
    match address.iter().next()? {
        Protocol::Dns(name) => Some((name.into_owned(), Family::Any)),
        Protocol::Dns4(name) => Some((name.into_owned(), Family::V4)),
        Protocol::Dns6(name) => Some((name.into_owned(), Family::V6)),
        _ => None,
    }
}

pub(crate) fn has_name(address: &Multiaddr) -> bool {
    name_in(address).is_some()
}

/// Replaces each address that has a DNS name by one address for each of its IPs, or drops it if the
/// lookup fails. Other addresses are kept. Asks `server`, or the DNS servers of the system if that
/// is `None`.
pub async fn resolve(addresses: Vec<Multiaddr>, server: Option<SocketAddr>) -> Vec<Multiaddr> {
    let mut resolved = Vec::new();
    for address in addresses {
        let Some((name, family)) = name_in(&address) else {
            resolved.push(address);
            continue;
        };
        match resolve_with(&name, family, server).await {
            Ok(ips) => {
                let with_ip = |ip: IpAddr| address.replace(0, |_| Some(Protocol::from(ip)));
                resolved.extend(ips.into_iter().take(IPS_PER_NAME_MAX).filter_map(with_ip));
            }
            Err(error) => tracing::warn!(event = "name_not_resolved", %address, %error),
        }
    }
    resolved
}
