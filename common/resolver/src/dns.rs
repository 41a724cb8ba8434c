//! Asks DNS servers through Hickory, with the settings of `resolv.conf(5)`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{LookupIpStrategy, NameServerConfig, ResolveHosts, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::Name;
use tokio::time::timeout;

use crate::{Family, ResolveError, is_in_domain};

const PORT: u16 = 53;
/// As many as glibc uses.
const SERVERS_MAX: usize = 3;
/// The time that each server gets at first. It is short, so that a dead one does not hide the next for long.
const FIRST_TIMEOUT: Duration = Duration::from_millis(1_500);
const SECOND_TIMEOUT: Duration = Duration::from_millis(3_500);

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DnsSettings {
    pub(crate) servers: Vec<SocketAddr>,
    pub(crate) search: Vec<Name>,
    /// A name with fewer dots is tried in the search domains first.
    pub(crate) ndots: usize,
}

impl DnsSettings {
    pub(crate) fn read(own_name: &str) -> Self {
        Self::parse(&std::fs::read("/etc/resolv.conf").unwrap_or_default(), own_name)
    }

    /// As glibc does, this skips what it does not understand. The default server is this host, and the default
    /// search domain is that of its name.
    pub(crate) fn parse(file: &[u8], own_name: &str) -> Self {
        let (file, _skipped) = resolv_conf::Config::parse_with_errors(file);
        let servers = file.nameservers.iter().map(|server| SocketAddr::new(server.into(), PORT));
        let mut servers = Vec::from_iter(servers.take(SERVERS_MAX));
        if servers.is_empty() {
            servers.push((Ipv4Addr::LOCALHOST, PORT).into());
        }
        let mut domains = Vec::from_iter(file.get_last_search_or_domain().map(String::as_str));
        if domains.is_empty() {
            domains.extend(own_name.split_once('.').map(|(_, domain)| domain));
        }
        let search = domains.into_iter().filter_map(|domain| Name::from_str_relaxed(domain).ok());
        let search = search.filter(|domain| domain.num_labels() > 0).collect();
        Self { servers, search, ndots: file.ndots as usize }
    }

    pub(crate) fn only(server: SocketAddr) -> Self {
        Self { servers: vec![server], search: Vec::new(), ndots: 1 }
    }

    /// Asks one server after the other. Hickory would ask them at once and believe the fastest, but the first is
    /// often the only one that knows a firm's own names.
    pub(crate) async fn find(
        &self,
        host: &str,
        family: Family,
    ) -> Result<Vec<IpAddr>, ResolveError> {
        let name = Name::from_str_relaxed(host).ok().filter(|name| name.num_labels() > 0);
        let name = name.ok_or_else(|| ResolveError::Malformed(host.to_owned()))?;
        // Such a name never exists (RFC 6761), so it must not be found in a search domain either.
        if is_in_domain(host, "invalid") {
            return Ok(Vec::new());
        }
        let [first, second] = match family {
            // Some firewalls drop questions for IPv6 addresses, so the second attempt does not wait for those.
            Family::Any => [LookupIpStrategy::Ipv4AndIpv6, LookupIpStrategy::Ipv4thenIpv6],
            Family::V4 => [LookupIpStrategy::Ipv4Only; 2],
            Family::V6 => [LookupIpStrategy::Ipv6Only; 2],
        };
        let mut cause = String::new();
        for (strategy, limit) in [(first, FIRST_TIMEOUT), (second, SECOND_TIMEOUT)] {
            for &server in &self.servers {
                let answer = timeout(limit, self.ask(server, name.clone(), strategy)).await;
                match answer.unwrap_or(Err(NetError::Timeout)) {
                    Ok(found) => return Ok(found),
                    Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
                    Err(error) => cause = format!("{}: {error}", server.ip()),
                }
            }
        }
        Err(ResolveError::NoAnswer { name: host.to_owned(), cause })
    }

    async fn ask(
        &self,
        server: SocketAddr,
        name: Name,
        strategy: LookupIpStrategy,
    ) -> Result<Vec<IpAddr>, NetError> {
        let mut name_server = NameServerConfig::udp_and_tcp(server.ip());
        for connection in &mut name_server.connections {
            connection.port = server.port();
        }
        let config = ResolverConfig::from_parts(None, self.search.clone(), vec![name_server]);
        let mut builder =
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
        let options = builder.options_mut();
        options.ip_strategy = strategy;
        options.ndots = self.ndots;
        options.use_hosts_file = ResolveHosts::Never;
        Ok(builder.build()?.lookup_ip(name).await?.iter().collect())
    }
}
