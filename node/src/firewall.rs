//! Generates the nftables rules that `palisade node print firewall` prints, from the node's configuration
//! alone. Packets pass through these chains:
//!
//! ```text
//! from outside ─▶ banned ─▶ input ─▶ peers     P2P ports: limit rate and open connections
//!                             │
//!                             └────▶ clients   public API ports: limit open connections
//! from this host ─▶ output                     rejects packets of the users that run jobs
//! ```
//! The rules have their own table and filter only the node's ports and users, so other services are
//! not affected. With `--lockdown`, all other inbound traffic is dropped, except for ICMP, `DHCPv6`
//! and the ports named with `--keep`.

pub mod bans;
mod rule;
mod table;

use std::collections::BTreeSet;
use std::net::IpAddr;

use palisade_api::{ErrorCode, Problem};

use self::rule::{AddressFamily, ConnectionRate, FAMILIES, Rule, RuleExpression};
use self::table::{AddressSet, NetfilterHook, RuleChain, SetContent};
use crate::config::Config;
use crate::config::values::parse_multiaddr;
use crate::port_holder::PortProtocol;

pub use self::rule::{ServicePort, Subnet};
pub use self::table::Firewall;

// The limits on peers are at or above the node's own (`palisade_net::IpGuardLimits`): the firewall only
// makes it cheaper to refuse a flood.

/// Limit on new peer connections from one subnet (IPv4 /24, IPv6 /48).
const NETWORK_RATE: ConnectionRate = ConnectionRate { per_second: 64, burst: 128 };
/// Limit on new peer connections from one host.
const HOST_RATE: ConnectionRate = ConnectionRate { per_second: 5, burst: 20 };
/// Maximum number of open TCP connections from one host to the P2P ports.
const PEER_CONNECTIONS_MAX: u32 = 8;
/// Maximum number of open connections from one host to the public API ports.
const CLIENT_CONNECTIONS_MAX: u32 = 16;
/// From RFC 8415, section 7.2.
const DHCPV6_CLIENT_PORT: u16 = 546;
/// Netfilter's priority `raw`, which comes before connection tracking at -200.
const RAW_PRIORITY: i32 = -300;

type Ports = BTreeSet<ServicePort>;

impl Firewall {
    /// Builds the rules for a node. If `kept_ports` is set, the host is locked down: of its other
    /// services, only these ports stay open.
    /// If there are `workers`, the broker runs on this host, and only they may connect to it.
    ///
    /// # Errors
    /// If a listener of the node has port 0, or if there are `workers` but no broker is configured.
    pub fn new(
        config: &Config,
        kept_ports: Option<&Ports>,
        workers: &[Subnet],
    ) -> Result<Self, Problem> {
        let peer_ports = peer_ports(config)?;
        let client_ports = client_ports(config)?;
        let input = input(config, &peer_ports, &client_ports, kept_ports, workers)?;
        let mut chains = vec![banned(&peer_ports), input];
        chains.push(peers(config));
        chains.extend((!client_ports.is_empty()).then(clients));
        chains.push(output(config));
        let sets = FAMILIES.iter().flat_map(|family| sets(config, family, &client_ports));
        Ok(Self { sets: sets.collect(), chains })
    }
}

fn peer_ports(config: &Config) -> Result<Ports, Problem> {
    let listeners = config.net.listen.iter();
    let parsed = listeners.filter_map(|text| parse_multiaddr(text));
    parsed
        .map(|(address, transport)| {
            let protocol = match transport {
                PortProtocol::Tcp => "tcp",
                PortProtocol::Udp => "udp",
            };
            service_port("net.listen", protocol, address.port())
        })
        .collect()
}

/// Returns the port of the listener that `key` configures. Port 0 is an error, because the kernel
/// would pick another port at each start.
fn service_port(key: &str, protocol: &'static str, port: u16) -> Result<ServicePort, Problem> {
    if port == 0 {
        let text = format!("{key}: port 0 picks a random port; the firewall needs a fixed one");
        return Err(Problem::new(ErrorCode::ConfigInvalid, text));
    }
    Ok(ServicePort { protocol, port })
}

/// Returns the ports of the API, admin and metrics listeners that other hosts may use. Listeners on
/// loopback are left out, and so are metrics without TLS.
fn client_ports(config: &Config) -> Result<Ports, Problem> {
    let api = ("api.listen", config.api.listen);
    let admin = config.api.admin_listen;
    let admin = admin.map(|listen| ("api.admin_listen", listen));
    let metrics = config.metrics.listen;
    let has_tls = config.metrics_use_tls(metrics);
    let metrics = has_tls.then_some(("metrics.listen", metrics));
    let listeners = std::iter::once(api).chain(admin).chain(metrics);
    let public = listeners.filter(|(_, listen)| !listen.ip().is_loopback());
    public.map(|(key, listen)| service_port(key, "tcp", listen.port())).collect()
}

/// The IP addresses of the persistent peers and sentries; `None` for a peer with a DNS name.
fn peer_addresses(config: &Config) -> impl Iterator<Item = Option<IpAddr>> {
    let peers = config.net.persistent.iter().chain(&config.net.sentries);
    peers.map(|text| parse_multiaddr(text).map(|(socket, _)| socket.ip()))
}

/// Builds the address sets that the rules refer to, for one address family.
fn sets(config: &Config, family: &AddressFamily, client_ports: &Ports) -> Vec<AddressSet> {
    let exempt = config.net.exempt.iter();
    let exempt = exempt.filter_map(|text| text.parse::<IpAddr>().ok());
    let allowed: BTreeSet<IpAddr> = peer_addresses(config).flatten().chain(exempt).collect();
    let is_of_family = |ip: &IpAddr| family.contains(*ip);
    let mut contents = vec![
        ("allowed", SetContent::Fixed(allowed.into_iter().filter(is_of_family).collect())),
        ("banned", SetContent::Banned),
    ];
    if !accepts_only_sentries(config) {
        contents.extend([
            ("networks", SetContent::Rates),
            ("hosts", SetContent::Rates),
            ("peers", SetContent::Connections),
        ]);
    }
    contents.extend((!client_ports.is_empty()).then_some(("clients", SetContent::Connections)));
    let set = |(name, content)| AddressSet { name: family.set(name), family: *family, content };
    contents.into_iter().map(set).collect()
}

/// Rules that accept the configured peers and the addresses in `net.exempt`. They are not limited,
/// because an attacker could exhaust their limits with spoofed packets.
fn accept_allowed() -> Vec<Rule> {
    let allow = |family: &AddressFamily| {
        let parts =
            [RuleExpression::from_set(family, "allowed"), RuleExpression::verdict("accept")];
        Rule::new("peers in node.toml", parts)
    };
    FAMILIES.iter().map(allow).collect()
}

/// Drops packets of banned addresses before their connections are tracked.
fn banned(peer_ports: &Ports) -> RuleChain {
    let ban = |family: &AddressFamily| {
        let banned = RuleExpression::from_set(family, "banned");
        let parts =
            [RuleExpression::for_ports(peer_ports), banned, RuleExpression::verdict("drop")];
        Rule::new("bans of the node", parts)
    };
    // Configured peers come first, so that no ban of their address cuts the node off from them.
    let mut rules = accept_allowed();
    if !peer_ports.is_empty() {
        rules.extend(FAMILIES.iter().map(ban));
    }
    RuleChain {
        name: "banned",
        hook: Some(NetfilterHook {
            name: "prerouting",
            priority: ("raw", RAW_PRIORITY),
            policy: "accept",
        }),
        rules,
    }
}

/// Builds the chain for inbound packets. It rejects other hosts at the private API and metrics
/// ports, and passes new connections to the chains `clients` and `peers`.
fn input(
    config: &Config,
    peer_ports: &Ports,
    client_ports: &Ports,
    kept_ports: Option<&Ports>,
    workers: &[Subnet],
) -> Result<RuleChain, Problem> {
    let accept = || RuleExpression::verdict("accept");
    let api = service_port("api.listen", "tcp", config.api.listen.port())?;
    let metrics = service_port("metrics.listen", "tcp", config.metrics.listen.port())?;
    let http_ports = Ports::from([api, metrics]);
    let private_ports: Ports = http_ports.difference(client_ports).copied().collect();
    let mut rules = vec![Rule::new("this host", [RuleExpression::from_this_host(), accept()])];
    if !private_ports.is_empty() {
        let parts = [RuleExpression::for_ports(&private_ports), RuleExpression::reset()];
        rules.push(Rule::new("for this host only", parts));
    }
    // These come first, so that the open connections of a removed worker are cut too.
    rules.extend(broker_rules(config, workers)?);
    let known = [RuleExpression::of_known_connection(), accept()];
    rules.push(Rule::new("known connections", known));
    let mut jump = |ports: &Ports, chain: &'static str| {
        let parts = [RuleExpression::for_ports(ports), RuleExpression::jump(chain)];
        rules.push(Rule::new(chain, parts));
    };
    if !client_ports.is_empty() {
        jump(client_ports, "clients");
    }
    if !peer_ports.is_empty() {
        jump(peer_ports, "peers");
    }
    if let Some(kept_ports) = kept_ports {
        // The host needs ICMP and the DHCPv6 client port to keep its network configuration.
        let dhcp = Ports::from([ServicePort { protocol: "udp", port: DHCPV6_CLIENT_PORT }]);
        let icmp = RuleExpression::of_protocols(&["icmp", "ipv6-icmp"]);
        rules.extend([
            Rule::new("ICMP", [icmp, accept()]),
            Rule::new("DHCPv6", [RuleExpression::for_ports(&dhcp), accept()]),
            Rule::new("kept", [RuleExpression::for_ports(kept_ports), accept()]),
        ]);
    }
    let is_locked_down = kept_ports.is_some();
    Ok(RuleChain {
        name: "input",
        hook: Some(NetfilterHook {
            name: "input",
            priority: ("filter", 0),
            policy: if is_locked_down { "drop" } else { "accept" },
        }),
        rules,
    })
}

/// Opens the broker's port to `workers` and closes it to all others; no rules without `workers`.
fn broker_rules(config: &Config, workers: &[Subnet]) -> Result<Vec<Rule>, Problem> {
    if workers.is_empty() {
        return Ok(Vec::new());
    }
    let Some(section) = &config.workers else {
        let text = "workers.broker: not set, but --worker needs the broker's port";
        return Err(Problem::new(ErrorCode::ConfigInvalid, text));
    };
    let port = ServicePort { protocol: "tcp", port: section.broker.port() };
    let for_broker = RuleExpression::for_ports(&Ports::from([port]));
    let admit = |subnet: &Subnet| {
        Rule::new(
            "workers",
            [
                for_broker.clone(),
                RuleExpression::from_subnet(*subnet),
                RuleExpression::verdict("accept"),
            ],
        )
    };
    let others = Rule::new("for workers only", [for_broker.clone(), RuleExpression::reset()]);
    Ok(workers.iter().map(admit).chain([others]).collect())
}

/// Whether the firewall can drop all peers except the sentries. Rules cannot contain DNS names, so
/// if a sentry has one, it is left to the node to refuse other peers.
fn accepts_only_sentries(config: &Config) -> bool {
    !config.net.sentries.is_empty() && peer_addresses(config).all(|address| address.is_some())
}

/// Limits new connections of peers.
fn peers(config: &Config) -> RuleChain {
    let mut rules = accept_allowed();
    if accepts_only_sentries(config) {
        rules.push(Rule::new("only sentries", [RuleExpression::verdict("drop")]));
    } else {
        rules.extend(FAMILIES.iter().flat_map(limits));
        rules.push(Rule::new("within the limits", [RuleExpression::verdict("accept")]));
    }
    RuleChain { name: "peers", hook: None, rules }
}

/// The three rules that limit peers: rate per subnet, rate per host and open connections per host.
fn limits(family: &AddressFamily) -> [Rule; 3] {
    let drop = || RuleExpression::verdict("drop");
    let network =
        RuleExpression::exceeds_rate(family, Some(family.network_mask), "networks", NETWORK_RATE);
    let host = RuleExpression::exceeds_rate(family, family.host_mask, "hosts", HOST_RATE);
    let open = RuleExpression::exceeds_connections(family, "peers", PEER_CONNECTIONS_MAX);
    let tcp = RuleExpression::of_protocols(&["tcp"]);
    [
        Rule::new("rate of a network", [RuleExpression::of_family(family), network, drop()]),
        Rule::new("rate of a host", [RuleExpression::of_family(family), host, drop()]),
        Rule::new(
            "open connections",
            [RuleExpression::of_family(family), tcp, open, RuleExpression::reset()],
        ),
    ]
}

/// Limits the open connections of each host to the public API ports.
fn clients() -> RuleChain {
    let limit = |family: &AddressFamily| {
        let open = RuleExpression::exceeds_connections(family, "clients", CLIENT_CONNECTIONS_MAX);
        let parts = [RuleExpression::of_family(family), open, RuleExpression::reset()];
        Rule::new("open connections", parts)
    };
    let mut rules: Vec<Rule> = FAMILIES.iter().map(limit).collect();
    rules.push(Rule::new("within the limits", [RuleExpression::verdict("accept")]));
    RuleChain { name: "clients", hook: None, rules }
}

/// Rejects outbound packets of the user ids that run jobs. The sandbox already denies network
/// access; this chain also stops a job that has escaped from it. Jobs have these user ids only if
/// the node runs as root. Otherwise they run as the node's user, and this chain does not stop them.
fn output(config: &Config) -> RuleChain {
    let first = config.sandbox.uid_base;
    let last = first.saturating_add(palisade_executor::sandboxes(config.sandbox.slots) - 1);
    let parts = [RuleExpression::of_users(first, last), RuleExpression::reject()];
    RuleChain {
        name: "output",
        hook: Some(NetfilterHook { name: "output", priority: ("filter", 0), policy: "accept" }),
        rules: vec![Rule::new("users of jobs", parts)],
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::config::WorkersSection;

    #[test]
    fn only_workers_reach_a_broker_on_this_host() {
        let workers = ["10.0.1.0/24", "fd00::7"].map(|text| text.parse().unwrap());
        let mut config = Config::default();
        assert!(Firewall::new(&config, None, &workers).is_err());
        config.workers = Some(WorkersSection::new("10.0.0.5".parse().unwrap()));
        let text = Firewall::new(&config, None, &workers).unwrap().to_text();
        let expected = [
            "4222 } ip saddr 10.0.1.0/24 accept",
            "4222 } ip6 saddr fd00::7/128 accept",
            "4222 } reject",
            "known connections",
        ];
        assert!(expected.map(|rule| text.find(rule).expect(rule)).is_sorted(), "{text}");
        assert!(!Firewall::new(&config, None, &[]).unwrap().to_text().contains("4222"));
        assert!("10.0.1.0/33".parse::<Subnet>().is_err());
    }

    /// Goal: the admin listener stays reachable with `--lockdown`.
    #[test]
    fn administrators_are_let_in() {
        let mut config = Config::default();
        config.api.admin_listen = Some(SocketAddr::from(([203, 0, 113, 7], 8646)));
        let kept_ports = Ports::from(["tcp/22".parse().unwrap()]);
        let rules = Firewall::new(&config, Some(&kept_ports), &[]).unwrap().to_text();
        let admitted = "meta l4proto . th dport { tcp . 8646 } jump clients";
        assert!(rules.contains(admitted), "{rules}");
        let local = "{ tcp . 8645, tcp . 9464 } reject with tcp reset";
        assert!(rules.contains(local), "{rules}");
    }

    /// Goal: other hosts can read metrics that are served over TLS. If no port is private, the rule
    /// that rejects such ports is left out, because an empty set is invalid in nftables.
    #[test]
    fn prometheus_is_let_in() {
        let mut config = Config::default();
        config.api.certificate = Some("chain".into());
        config.api.listen = SocketAddr::from(([203, 0, 113, 7], 8645));
        config.metrics.listen = SocketAddr::from(([203, 0, 113, 7], 9464));
        let rules = |config: &Config| Firewall::new(config, None, &[]).unwrap().to_text();
        let text = rules(&config);
        let admitted = "{ tcp . 8645, tcp . 9464 } jump clients";
        assert!(text.contains(admitted), "{text}");
        assert!(!text.contains("for this host only"), "{text}");
        config.metrics.allow_plain = true;
        let text = rules(&config);
        assert!(text.contains("{ tcp . 9464 } reject"), "{text}");
    }
}
