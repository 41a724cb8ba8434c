//! Resolves host names for every part of Palisade.
//!
//! A static binary cannot use the C library's resolver, which loads the host's modules (see `palisade-no-nss`).
//! This one gives the answers of `hosts: files myhostname dns`, and the first source that has the name decides:
//!
//! 1. `/etc/hosts`;
//! 2. `localhost`, the names below it, and the host's own name;
//! 3. the DNS servers and search domains of `/etc/resolv.conf`.
//!
//! Each lookup reads these files anew and nothing is cached, so no change needs a restart. Other systems than
//! Linux keep their settings elsewhere and link dynamically, so their own resolver is asked.
#![forbid(unsafe_code)]

mod dns;
mod local;
#[cfg(test)]
mod tests;

use std::io;
use std::net::{IpAddr, SocketAddr};

use self::dns::DnsSettings;
use self::local::LocalNames;

/// A name with more addresses of one family is cut, because callers try them one after the other.
const ADDRESSES_PER_FAMILY_MAX: usize = 8;

/// The kind of addresses that a caller can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    Any,
    V4,
    V6,
}

impl Family {
    fn has(self, address: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::V4 => address.is_ipv4(),
            Self::V6 => address.is_ipv6(),
        }
    }
}

/// Why a name has no address. Each text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    #[error("{0:?} is not a valid host name")]
    Malformed(String),
    #[error("the name {0} cannot be resolved: neither /etc/hosts nor DNS has an address for it")]
    Unknown(String),
    #[error(
        "the name {0} cannot be resolved: Palisade does not use multicast DNS, so add the name to /etc/hosts, \
         or use the IP address"
    )]
    OnlyMulticast(String),
    #[error(
        "the name {name} cannot be resolved: no DNS server of /etc/resolv.conf answers ({cause})"
    )]
    NoAnswer { name: String, cause: String },
    #[error("the name {name} cannot be resolved: {cause}")]
    System { name: String, cause: io::Error },
}

/// The addresses of a host name or of an IP address, which may be in brackets. There is at least one, and those
/// of IPv4 come first. A DNS server that does not answer costs five seconds.
pub async fn resolve(host: &str) -> Result<Vec<IpAddr>, ResolveError> {
    resolve_with(host, Family::Any, None).await
}

/// As [`resolve`], for a thread that does not belong to an asynchronous runtime.
pub fn resolve_blocking(host: &str) -> Result<Vec<IpAddr>, ResolveError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|cause| system_error(host, cause))?.block_on(resolve(host))
}

/// As [`resolve`], for the addresses of one family. A `name_server` replaces `/etc/resolv.conf`.
pub async fn resolve_with(
    host: &str,
    family: Family,
    name_server: Option<SocketAddr>,
) -> Result<Vec<IpAddr>, ResolveError> {
    if let Some(address) = parse_address(host) {
        return select(host, family, &[address]);
    }
    if !cfg!(target_os = "linux") && name_server.is_none() {
        #[expect(clippy::disallowed_methods, reason = "only Linux has a static binary")]
        let found = tokio::net::lookup_host((host, 0)).await;
        let found = found.map_err(|cause| system_error(host, cause))?;
        return select(host, family, &Vec::from_iter(found.map(|address| address.ip())));
    }
    let read = tokio::task::spawn_blocking(move || {
        let local = LocalNames::read();
        let dns = name_server.map_or_else(|| DnsSettings::read(&local.own_name), DnsSettings::only);
        (local, dns)
    });
    let (local, dns) = read.await.map_err(|cause| system_error(host, cause.into()))?;
    look_up(host, family, &local, &dns).await
}

/// Whether `host` stands for the loopback interface, whatever DNS says (RFC 6761).
#[must_use]
pub fn is_loopback(host: &str) -> bool {
    match parse_address(host) {
        Some(address) => address.to_canonical().is_loopback(),
        None => is_in_domain(host, "localhost") || is_in_domain(host, "localhost.localdomain"),
    }
}

/// Whether `name` is `domain` or a name below it. Case and a final dot do not matter.
#[must_use]
pub fn is_in_domain(name: &str, domain: &str) -> bool {
    let name = normalize(name);
    let start = name.strip_suffix(&normalize(domain));
    start.is_some_and(|start| start.is_empty() || start.ends_with('.'))
}

/// Parses an IP address as it is written in a URL, or without brackets.
#[must_use]
pub fn parse_address(host: &str) -> Option<IpAddr> {
    let in_brackets = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    in_brackets.unwrap_or(host).parse().ok()
}

fn normalize(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

async fn look_up(
    name: &str,
    family: Family,
    local: &LocalNames,
    dns: &DnsSettings,
) -> Result<Vec<IpAddr>, ResolveError> {
    if let Some(found) = local.find(name, family) {
        return select(name, family, &found);
    }
    // The future is large, and would otherwise be part of every caller's.
    let found = Box::pin(dns.find(name, family)).await;
    match found.and_then(|found| select(name, family, &found)) {
        // DNS is asked all the same, because Kubernetes and many firms have their names there.
        Err(ResolveError::Unknown(name)) if is_in_domain(&name, "local") => {
            Err(ResolveError::OnlyMulticast(name))
        }
        found => found,
    }
}

/// The distinct addresses of `family` among those that a source has for `name`.
fn select(name: &str, family: Family, found: &[IpAddr]) -> Result<Vec<IpAddr>, ResolveError> {
    let mut distinct = Vec::new();
    for &address in found {
        if family.has(address) && !distinct.contains(&address) {
            distinct.push(address);
        }
    }
    let first_of = |family: Family| {
        distinct.iter().copied().filter(move |it| family.has(*it)).take(ADDRESSES_PER_FAMILY_MAX)
    };
    let selected = Vec::from_iter(first_of(Family::V4).chain(first_of(Family::V6)));
    if selected.is_empty() { Err(ResolveError::Unknown(name.to_owned())) } else { Ok(selected) }
}

fn system_error(name: &str, cause: io::Error) -> ResolveError {
    ResolveError::System { name: name.to_owned(), cause }
}
