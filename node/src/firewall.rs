//! Firewall rules for the host of a node, computed from the node's configuration alone.
//!
//! ```text
//! from outside ─▶ banned ─▶ input ─▶ peers     the ports for peers: rates, open connections
//!                             │
//!                             └────▶ clients   the APIs that are open to others: open connections
//! from this host ─▶ output                     the system users that run the jobs
//! ```
//! They are in a separate table and concern only the ports of the node, so other services are not affected.
//! If the host is locked down, everything else is dropped but the ports to keep.

pub(crate) mod bans;
mod rule;
mod table;

use std::collections::BTreeSet;
use std::net::IpAddr;

use testnet::port_holder::Transport;

pub(crate) use self::rule::ServicePort;
use self::rule::{FAMILIES, Family, Part, Rule};
pub(crate) use self::table::Firewall;
use self::table::{AddressSet, Chain, Content, Hook};
use crate::config::Config;
use crate::config::values::parse_multiaddr;
use crate::problem::Problem;

/// Limits of new peer connections as (per second, burst): here for one subnet (IPv4 /24, IPv6 /48), and in
/// `HOST_RATE` for one host.
const NETWORK_RATE: (u32, u32) = (64, 128);
const HOST_RATE: (u32, u32) = (5, 20);
/// Open connections of one host to the ports for peers, and to the API.
const PEER_CONNECTIONS_MAX: u32 = 8;
const CLIENT_CONNECTIONS_MAX: u32 = 16;

type Ports = BTreeSet<ServicePort>;

impl Firewall {
    /// The rules for a node. With `kept`, the host is locked down except for these ports.
    ///
    /// # Errors
    /// If a port of the node is not fixed.
    pub(crate) fn new(config: &Config, kept: Option<&Ports>) -> Result<Self, Problem> {
        let (peer_ports, client_ports) = (peer_ports(config)?, client_ports(config)?);
        let input = input(config, &peer_ports, &client_ports, kept)?;
        let mut chains = vec![banned(&peer_ports), input];
        chains.push(peers(config));
        chains.extend((!client_ports.is_empty()).then(clients));
        chains.push(output(config));
        let sets = FAMILIES
            .iter()
            .flat_map(|family| sets(config, family, &client_ports));
        Ok(Self {
            sets: sets.collect(),
            chains,
        })
    }
}

fn peer_ports(config: &Config) -> Result<Ports, Problem> {
    let listeners = config.net.listen.iter();
    let parsed = listeners.filter_map(|text| parse_multiaddr(text));
    parsed
        .map(|(address, transport)| {
            let protocol = match transport {
                Transport::Tcp => "tcp",
                Transport::Udp => "udp",
            };
            service_port("net.listen", protocol, address.port())
        })
        .collect()
}

/// The port of a listener, which must be the same after each start of the node.
fn service_port(key: &str, protocol: &'static str, port: u16) -> Result<ServicePort, Problem> {
    if port == 0 {
        let text =
            format!("{key}: with port 0 each start has another one; firewalls need a fixed one");
        return Err(Problem::new("config.invalid", text));
    }
    Ok(ServicePort { protocol, port })
}

/// The ports of the API, its listener for administrators and the metrics, as far as other hosts can use them.
fn client_ports(config: &Config) -> Result<Ports, Problem> {
    let api = ("api.listen", config.api.listen);
    let admin = config.api.admin_listen;
    let admin = admin.map(|listen| ("api.admin_listen", listen));
    let metrics = config.metrics.listen;
    let has_tls = config.metrics_use_tls(metrics);
    let metrics = has_tls.then_some(("metrics.listen", metrics));
    let listeners = std::iter::once(api).chain(admin).chain(metrics);
    let public = listeners.filter(|(_, listen)| !listen.ip().is_loopback());
    public
        .map(|(key, listen)| service_port(key, "tcp", listen.port()))
        .collect()
}

/// The addresses of the peers in the configuration; `None` for those with a DNS name.
fn named_peers(config: &Config) -> impl Iterator<Item = Option<IpAddr>> {
    let peers = config.net.persistent.iter().chain(&config.net.sentries);
    peers.map(|text| parse_multiaddr(text).map(|(socket, _)| socket.ip()))
}

/// The sets with addresses of a family.
fn sets(config: &Config, family: &Family, client_ports: &Ports) -> Vec<AddressSet> {
    let exempt = config.net.exempt.iter();
    let exempt = exempt.filter_map(|text| text.parse::<IpAddr>().ok());
    let allowed: BTreeSet<IpAddr> = named_peers(config).flatten().chain(exempt).collect();
    let is_of_family = |ip: &IpAddr| ip.is_ipv4() == (family.digit == '4');
    let mut contents = vec![
        (
            "allowed",
            Content::Fixed(allowed.into_iter().filter(is_of_family).collect()),
        ),
        ("banned", Content::Banned),
    ];
    if !accepts_only_sentries(config) {
        contents.extend([
            ("networks", Content::Rates),
            ("hosts", Content::Rates),
            ("peers", Content::Connections),
        ]);
    }
    contents.extend((!client_ports.is_empty()).then_some(("clients", Content::Connections)));
    let set = |(name, content)| AddressSet {
        name: family.set(name),
        family: *family,
        content,
    };
    contents.into_iter().map(set).collect()
}

fn allow_named_peers() -> Vec<Rule> {
    let allow = |family: &Family| {
        let parts = [Part::from_set(family, "allowed"), Part::verdict("accept")];
        Rule::new("peers in node.toml", parts)
    };
    FAMILIES.iter().map(allow).collect()
}

/// Drops packets of banned addresses before their connections are tracked.
fn banned(peer_ports: &Ports) -> Chain {
    let ban = |family: &Family| {
        let banned = Part::from_set(family, "banned");
        let parts = [Part::for_ports(peer_ports), banned, Part::verdict("drop")];
        Rule::new("bans of the node", parts)
    };
    let mut rules = allow_named_peers();
    if !peer_ports.is_empty() {
        rules.extend(FAMILIES.iter().map(ban));
    }
    Chain {
        name: "banned",
        hook: Some(Hook {
            name: "prerouting",
            priority: ("raw", -300),
            policy: "accept",
        }),
        rules,
    }
}

fn input(
    config: &Config,
    peer_ports: &Ports,
    client_ports: &Ports,
    kept: Option<&Ports>,
) -> Result<Chain, Problem> {
    let accept = || Part::verdict("accept");
    let api = service_port("api.listen", "tcp", config.api.listen.port())?;
    let metrics = service_port("metrics.listen", "tcp", config.metrics.listen.port())?;
    let own = Ports::from([api, metrics]);
    let own: Ports = own.difference(client_ports).copied().collect();
    let mut rules = vec![Rule::new("this host", [Part::from_this_host(), accept()])];
    if !own.is_empty() {
        let parts = [Part::for_ports(&own), Part::reset()];
        rules.push(Rule::new("for this host only", parts));
    }
    let known = [Part::of_known_connection(), accept()];
    rules.push(Rule::new("known connections", known));
    let mut jump = |ports: &Ports, chain: &'static str| {
        let parts = [Part::for_ports(ports), Part::jump(chain)];
        rules.push(Rule::new(chain, parts));
    };
    if !client_ports.is_empty() {
        jump(client_ports, "clients");
    }
    if !peer_ports.is_empty() {
        jump(peer_ports, "peers");
    }
    if let Some(kept) = kept {
        let dhcp = Ports::from([ServicePort {
            protocol: "udp",
            port: 546,
        }]);
        let icmp = Part::of_protocols(&["icmp", "ipv6-icmp"]);
        rules.extend([
            Rule::new("ICMP", [icmp, accept()]),
            Rule::new("DHCPv6", [Part::for_ports(&dhcp), accept()]),
            Rule::new("kept", [Part::for_ports(kept), accept()]),
        ]);
    }
    Ok(Chain {
        name: "input",
        hook: Some(Hook {
            name: "input",
            priority: ("filter", 0),
            policy: if kept.is_some() { "drop" } else { "accept" },
        }),
        rules,
    })
}

/// Whether connections of others than the sentries can be dropped. If the address of a sentry is a DNS
/// name, which rules cannot contain, only the node itself refuses them.
fn accepts_only_sentries(config: &Config) -> bool {
    !config.net.sentries.is_empty() && named_peers(config).all(|address| address.is_some())
}

/// Limits new connections of peers.
fn peers(config: &Config) -> Chain {
    let mut rules = allow_named_peers();
    if accepts_only_sentries(config) {
        rules.push(Rule::new("only sentries", [Part::verdict("drop")]));
    } else {
        rules.extend(FAMILIES.iter().flat_map(limits));
        rules.push(Rule::new("within the limits", [Part::verdict("accept")]));
    }
    Chain {
        name: "peers",
        hook: None,
        rules,
    }
}

fn limits(family: &Family) -> [Rule; 3] {
    let drop = || Part::verdict("drop");
    let network = Part::faster_than(family, Some(family.network), "networks", NETWORK_RATE);
    let host = Part::faster_than(family, family.host, "hosts", HOST_RATE);
    let open = Part::more_open_than(family, "peers", PEER_CONNECTIONS_MAX);
    let tcp = Part::of_protocols(&["tcp"]);
    [
        Rule::new(
            "rate of a network",
            [Part::of_family(family), network, drop()],
        ),
        Rule::new("rate of a host", [Part::of_family(family), host, drop()]),
        Rule::new(
            "open connections",
            [Part::of_family(family), tcp, open, Part::reset()],
        ),
    ]
}

fn clients() -> Chain {
    let limit = |family: &Family| {
        let open = Part::more_open_than(family, "clients", CLIENT_CONNECTIONS_MAX);
        let parts = [Part::of_family(family), open, Part::reset()];
        Rule::new("open connections", parts)
    };
    let mut rules: Vec<Rule> = FAMILIES.iter().map(limit).collect();
    rules.push(Rule::new("within the limits", [Part::verdict("accept")]));
    Chain {
        name: "clients",
        hook: None,
        rules,
    }
}

/// Sandboxed jobs have no network. These rules also stop the traffic of a job that has escaped from its
/// sandbox.
fn output(config: &Config) -> Chain {
    let first = config.sandbox.uid_base;
    let last = first.saturating_add(u32::from(config.sandbox.slots).saturating_sub(1));
    let parts = [Part::of_users(first, last), Part::reject()];
    Chain {
        name: "output",
        hook: Some(Hook {
            name: "output",
            priority: ("filter", 0),
            policy: "accept",
        }),
        rules: vec![Rule::new("users of jobs", parts)],
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    /// Goal: `--lockdown` drops nothing that is for the node.
    #[test]
    fn administrators_are_let_in() {
        let mut config = Config::default();
        config.api.admin_listen = Some(SocketAddr::from(([203, 0, 113, 7], 8646)));
        let kept = Ports::from(["tcp/22".parse().unwrap()]);
        let rules = Firewall::new(&config, Some(&kept)).unwrap().to_text();
        let admitted = "meta l4proto . th dport { tcp . 8646 } jump clients";
        assert!(rules.contains(admitted), "{rules}");
        let local = "{ tcp . 8645, tcp . 9464 } reject with tcp reset";
        assert!(rules.contains(local), "{rules}");
    }

    /// Goal: other hosts can read metrics that are encrypted. Without ports of this host alone, the rule for
    /// them would be invalid.
    #[test]
    fn prometheus_is_let_in() {
        let mut config = Config::default();
        config.api.certificate = Some("chain".into());
        config.api.listen = SocketAddr::from(([203, 0, 113, 7], 8645));
        config.metrics.listen = SocketAddr::from(([203, 0, 113, 7], 9464));
        let rules = |config: &Config| Firewall::new(config, None).unwrap().to_text();
        let text = rules(&config);
        let admitted = "{ tcp . 8645, tcp . 9464 } jump clients";
        assert!(text.contains(admitted), "{text}");
        assert!(!text.contains("for this host only"), "{text}");
        config.metrics.allow_plain = true;
        let text = rules(&config);
        assert!(text.contains("{ tcp . 9464 } reject"), "{text}");
    }
}
