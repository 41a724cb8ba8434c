//! Building blocks for nftables rules. A [`Rule`] is a list of [`RuleExpression`]s: matches, followed by a
//! verdict. Each part holds both its text form (`nft -f`) and its JSON form (`nft -j -f`), so the
//! two output formats are built by the same code.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde_json::{Value, json};

/// A transport protocol with a port, written `tcp/22`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServicePort {
    pub(super) protocol: &'static str,
    pub(super) port: u16,
}

impl FromStr for ServicePort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('/').and_then(|(protocol, port)| {
            let protocol = ["tcp", "udp"].into_iter().find(|known| *known == protocol)?;
            let port = port.parse::<u16>().ok().filter(|port| *port > 0)?;
            Some(Self { protocol, port })
        });
        parsed.ok_or_else(|| format!("{text:?} is not a port: write tcp/22 or udp/53"))
    }
}

/// An IP address, or a range of them in CIDR notation such as `10.0.1.0/24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet(IpNet);

impl FromStr for Subnet {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let subnet = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        subnet
            .map(Self)
            .map_err(|_| format!("{text:?} is not a subnet: write 10.0.1.7 or 10.0.1.0/24"))
    }
}

/// A token-bucket limit on new connections.
#[derive(Clone, Copy, Debug)]
pub(super) struct ConnectionRate {
    pub(super) per_second: u32,
    pub(super) burst: u32,
}

/// An address family, IPv4 or IPv6, with the names and masks that nftables rules use for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct AddressFamily {
    /// Name of the header, such as `ip6`.
    pub(super) header: &'static str,
    /// Name in `meta nfproto`, such as `ipv6`.
    pub(super) name: &'static str,
    /// IP version, `4` or `6`. The names of this family's sets end with it.
    pub(super) version: char,
    /// Mask for addresses that count as one host (IPv6 /64); `None` if each address is a host.
    pub(super) host_mask: Option<&'static str>,
    /// Mask for addresses that count as one subnet (IPv4 /24, IPv6 /48).
    pub(super) network_mask: &'static str,
}

impl AddressFamily {
    /// The name of the nftables set `name` for this address family, such as `banned4` or `banned6`.
    pub(super) fn set(&self, name: &str) -> String {
        format!("{name}{}", self.version)
    }

    /// Whether `ip` is an address of this family.
    pub(super) fn contains(&self, ip: IpAddr) -> bool {
        ip.is_ipv4() == (self.version == '4')
    }
}

pub(super) static FAMILIES: [AddressFamily; 2] = [
    AddressFamily {
        header: "ip",
        name: "ipv4",
        version: '4',
        host_mask: None,
        network_mask: "255.255.255.0",
    },
    AddressFamily {
        header: "ip6",
        name: "ipv6",
        version: '6',
        host_mask: Some("ffff:ffff:ffff:ffff::"),
        network_mask: "ffff:ffff:ffff::",
    },
];

/// An nftables expression or statement, in text and JSON form.
#[derive(Clone, Debug)]
pub(super) struct RuleExpression {
    text: String,
    json: Value,
}

impl RuleExpression {
    fn new(text: impl Into<String>, json: Value) -> Self {
        Self { text: text.into(), json }
    }

    fn equals(left: &Self, right: &Self) -> Self {
        let text = format!("{} {}", left.text, right.text);
        let json = &right.json;
        Self::new(text, json!({"match": {"op": "==", "left": left.json, "right": json}}))
    }

    fn concat(first: &Self, second: &Self) -> Self {
        let text = format!("{} . {}", first.text, second.text);
        Self::new(text, json!({"concat": [first.json, second.json]}))
    }

    fn meta(key: &str) -> Self {
        Self::new(format!("meta {key}"), json!({"meta": {"key": key}}))
    }

    fn field(header: &str, field: &str) -> Self {
        let json = json!({"payload": {"protocol": header, "field": field}});
        Self::new(format!("{header} {field}"), json)
    }

    /// The packet's source address, with `mask` applied if there is one.
    fn source(family: &AddressFamily, mask: Option<&str>) -> Self {
        let address = Self::field(family.header, "saddr");
        match mask {
            None => address,
            Some(mask) => {
                Self::new(format!("{} & {mask}", address.text), json!({"&": [address.json, mask]}))
            }
        }
    }

    /// Matches packets from the loopback interface.
    pub(super) fn from_this_host() -> Self {
        Self::equals(&Self::meta("iifname"), &Self::new("\"lo\"", json!("lo")))
    }

    /// Matches packets whose destination is one of `ports`.
    pub(super) fn for_ports(ports: &BTreeSet<ServicePort>) -> Self {
        let texts = ports.iter().map(|port| format!("{} . {}", port.protocol, port.port));
        let values = ports.iter().map(|port| json!({"concat": [port.protocol, port.port]}));
        let set = Self::new(
            format!("{{ {} }}", texts.collect::<Vec<_>>().join(", ")),
            json!({"set": values.collect::<Vec<_>>()}),
        );
        let port = Self::concat(&Self::meta("l4proto"), &Self::field("th", "dport"));
        Self::equals(&port, &set)
    }

    /// Matches packets whose transport protocol is one of `protocols`.
    pub(super) fn of_protocols(protocols: &[&str]) -> Self {
        let set = format!("{{ {} }}", protocols.join(", "));
        let set = Self::new(set, json!({"set": protocols}));
        Self::equals(&Self::meta("l4proto"), &set)
    }

    /// Matches packets whose source address is in `set`.
    pub(super) fn from_set(family: &AddressFamily, set: &str) -> Self {
        let set = format!("@{}", family.set(set));
        let set = Self::new(set.clone(), json!(set));
        Self::equals(&Self::source(family, None), &set)
    }

    /// Matches packets whose source address is in a subnet.
    pub(super) fn from_subnet(Subnet(subnet): Subnet) -> Self {
        let header = if subnet.addr().is_ipv4() { "ip" } else { "ip6" };
        let json = json!({"prefix": {"addr": subnet.addr(), "len": subnet.prefix_len()}});
        Self::equals(&Self::field(header, "saddr"), &Self::new(subnet.to_string(), json))
    }

    /// Matches packets of `family`. It must precede a statement that uses a dynamic set, because
    /// such a set holds addresses of one family only.
    pub(super) fn of_family(family: &AddressFamily) -> Self {
        let name = Self::new(family.name, json!(family.name));
        Self::equals(&Self::meta("nfproto"), &name)
    }

    /// Matches packets sent by a process with a user id in `first..=last`.
    pub(super) fn of_users(first: u32, last: u32) -> Self {
        let users = Self::new(format!("{first}-{last}"), json!({"range": [first, last]}));
        Self::equals(&Self::meta("skuid"), &users)
    }

    /// Matches packets of a connection that was accepted earlier.
    pub(super) fn of_known_connection() -> Self {
        let states = ["established", "related"];
        Self::new(
            format!("ct state {}", states.join(",")),
            json!({"match": {"op": "in", "left": {"ct": {"key": "state"}}, "right": states}}),
        )
    }

    /// Matches if the masked source address exceeds the rate, which the dynamic `set` tracks. TCP
    /// and UDP are counted separately, because anybody can forge the source of a UDP packet.
    pub(super) fn exceeds_rate(
        family: &AddressFamily,
        mask: Option<&str>,
        set: &str,
        ConnectionRate { per_second, burst }: ConnectionRate,
    ) -> Self {
        let key = Self::concat(&Self::meta("l4proto"), &Self::source(family, mask));
        let limit = Self::new(
            format!("limit rate over {per_second}/second burst {burst} packets"),
            json!({"limit": {"rate": per_second, "burst": burst, "per": "second", "inv": true}}),
        );
        Self::in_set("update", &family.set(set), &key, &limit)
    }

    /// Matches if the source host has more than `max` open connections, which `set` tracks.
    pub(super) fn exceeds_connections(family: &AddressFamily, set: &str, max: u32) -> Self {
        let count = Self::new(
            format!("ct count over {max}"),
            json!({"ct count": {"val": max, "inv": true}}),
        );
        let key = Self::source(family, family.host_mask);
        Self::in_set("add", &family.set(set), &key, &count)
    }

    /// Adds or updates (`verb`) the element `key` of a dynamic set, and evaluates `limit` for it.
    fn in_set(verb: &str, set: &str, key: &Self, limit: &Self) -> Self {
        Self::new(
            format!("{verb} @{set} {{ {} {} }}", key.text, limit.text),
            json!({"set": {
                "op": verb, "elem": key.json, "set": format!("@{set}"), "stmt": [limit.json],
            }}),
        )
    }

    /// The verdict `name`, which is `accept` or `drop`.
    pub(super) fn verdict(name: &str) -> Self {
        Self::new(name, json!({name: null}))
    }

    pub(super) fn jump(chain: &str) -> Self {
        let json = json!({"jump": {"target": chain}});
        Self::new(format!("jump {chain}"), json)
    }

    /// Rejects the packet with a TCP reset, so that honest clients do not wait.
    pub(super) fn reset() -> Self {
        Self::new("reject with tcp reset", json!({"reject": {"type": "tcp reset"}}))
    }

    pub(super) fn reject() -> Self {
        Self::new("reject", json!({"reject": null}))
    }
}

/// An nftables rule: matches followed by a verdict, and a comment that `nft list` shows.
#[derive(Clone, Debug)]
pub(super) struct Rule {
    parts: Vec<RuleExpression>,
    comment: &'static str,
}

impl Rule {
    pub(super) fn new(comment: &'static str, parts: impl Into<Vec<RuleExpression>>) -> Self {
        Self { parts: parts.into(), comment }
    }

    pub(super) fn to_json(&self) -> Value {
        let parts: Vec<&Value> = self.parts.iter().map(|part| &part.json).collect();
        json!({"comment": self.comment, "expr": parts})
    }
}

impl Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for part in &self.parts {
            write!(f, "{} ", part.text)?;
        }
        write!(f, "comment \"{}\"", self.comment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_ports_need_a_protocol_and_a_valid_number() {
        let ssh = ServicePort { protocol: "tcp", port: 22 };
        assert_eq!("tcp/22".parse(), Ok(ssh));
        for bad in ["22", "tcp/0", "tcp/65536", "icmp/1", "tcp/", ""] {
            assert!(bad.parse::<ServicePort>().is_err(), "{bad}");
        }
    }
}
