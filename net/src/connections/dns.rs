//! Resolution of DNS names in configured addresses. It is repeated for each dial, because the address of
//! the host may have changed.
//!
//! The DNS transport of libp2p is not used, because it panics on responses without an answer, and reads the
//! resolver configuration only once.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{LookupIpStrategy, NameServerConfig, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;

/// Time limit for the resolution of one name.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximal number of IP addresses of a name that are used.
const IPS_PER_NAME_MAX: usize = 8;

/// The DNS name at the start of an address, and the kinds of IP addresses that it stands for.
fn name_in(address: &Multiaddr) -> Option<(String, LookupIpStrategy)> {
    match address.iter().next()? {
        Protocol::Dns(name) => Some((name.into_owned(), LookupIpStrategy::Ipv4AndIpv6)),
        Protocol::Dns4(name) => Some((name.into_owned(), LookupIpStrategy::Ipv4Only)),
        Protocol::Dns6(name) => Some((name.into_owned(), LookupIpStrategy::Ipv6Only)),
        _ => None,
    }
}

pub(crate) fn has_name(address: &Multiaddr) -> bool {
    name_in(address).is_some()
}

/// Replaces each address that has a DNS name by one address for each of its IPs, or drops it if the
/// lookup fails. Other addresses are kept. Asks `server`, or the DNS servers of the system if that
/// is `None`.
pub(crate) async fn resolve(
    addresses: Vec<Multiaddr>,
    server: Option<SocketAddr>,
) -> Vec<Multiaddr> {
    let mut resolved = Vec::new();
    for address in addresses {
        let Some((name, strategy)) = name_in(&address) else {
            resolved.push(address);
            continue;
        };
        let found = tokio::time::timeout(TIMEOUT, look_up(&name, strategy, server)).await;
        match found.unwrap_or(Err(NetError::Timeout)) {
            Ok(ips) => {
                let with_ip = |ip: IpAddr| address.replace(0, |_| Some(Protocol::from(ip)));
                resolved.extend(ips.into_iter().filter_map(with_ip));
            }
            Err(error) => tracing::warn!(event = "name_not_resolved", %address, %error),
        }
    }
    resolved
}

async fn look_up(
    name: &str,
    strategy: LookupIpStrategy,
    server: Option<SocketAddr>,
) -> Result<Vec<IpAddr>, NetError> {
    let resolver = tokio::task::spawn_blocking(move || build_resolver(strategy, server));
    let resolver = resolver.await.map_err(io::Error::from)??;
    let found = resolver.lookup_ip(name).await?;
    Ok(found.iter().take(IPS_PER_NAME_MAX).collect())
}

/// Builds a resolver from the current configuration of the system, or one that asks only `server`.
/// Blocks the thread: it reads `/etc/resolv.conf` and `/etc/hosts`.
fn build_resolver(
    strategy: LookupIpStrategy,
    server: Option<SocketAddr>,
) -> Result<TokioResolver, NetError> {
    let mut builder = match server {
        None => TokioResolver::builder_tokio()?,
        Some(server) => {
            let mut name_server = NameServerConfig::udp(server.ip());
            for connection in &mut name_server.connections {
                connection.port = server.port();
            }
            let config = ResolverConfig::from_name_servers(vec![name_server]);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
        }
    };
    builder.options_mut().ip_strategy = strategy;
    builder.build()
}
