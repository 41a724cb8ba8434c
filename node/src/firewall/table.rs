//! The nftables table of a node, with its sets and chains, and its output as text or JSON for
//! `nft`. [`Firewall::new`] in the parent module decides what the table contains.

use std::net::IpAddr;

use serde_json::{Value, json};

use super::rule::{AddressFamily, Rule};

/// Name of the table, of family `inet`.
pub(super) const TABLE: &str = "palisade";
/// Maximum number of entries in a dynamic set, to which rules add the addresses of packets. While
/// a set is full, addresses that are not in it escape the rate or connection limit that it tracks.
const SET_SIZE: u32 = 1 << 16;

/// All rules of a node.
#[derive(Debug)]
pub struct Firewall {
    pub(super) sets: Vec<AddressSet>,
    pub(super) chains: Vec<RuleChain>,
}

/// A named nftables set with addresses of one family.
#[derive(Debug)]
pub(super) struct AddressSet {
    pub(super) name: String,
    pub(super) family: AddressFamily,
    pub(super) content: SetContent,
}

/// The kind of elements in an [`AddressSet`].
#[derive(Debug)]
pub(super) enum SetContent {
    /// Addresses from the configuration.
    Fixed(Vec<IpAddr>),
    /// Banned addresses. The set starts empty; the commands of [`super::bans`] fill it.
    Banned,
    /// A rate limiter for each pair of transport protocol and source address.
    Rates,
    /// A count of open connections for each source address.
    Connections,
}

#[derive(Debug)]
pub(super) struct RuleChain {
    pub(super) name: &'static str,
    /// `None` for a regular chain, which packets reach only by a jump from another chain.
    pub(super) hook: Option<NetfilterHook>,
    pub(super) rules: Vec<Rule>,
}

/// The netfilter hook of a base chain.
#[derive(Debug)]
pub(super) struct NetfilterHook {
    pub(super) name: &'static str,
    /// The priority as a name, for the text output, and as a number, for JSON.
    pub(super) priority: (&'static str, i32),
    /// The verdict for packets that no rule decides.
    pub(super) policy: &'static str,
}

impl Firewall {
    /// Renders the table as input for `nft -f`. Loading it atomically replaces an existing table.
    pub fn to_text(&self) -> String {
        let mut lines = vec![
            "# Made by `palisade node print firewall`: make and load it again after a change of node.toml."
                .to_owned(),
            format!("table inet {TABLE}"),
            // Deleting fails if there is no table, so the line before declares an empty one.
            format!("delete table inet {TABLE}"),
            format!("table inet {TABLE} {{"),
        ];
        for set in &self.sets {
            lines.push(format!("    set {} {{", set.name));
            lines.extend(set.lines().iter().map(|line| format!("        {line}")));
            lines.push("    }".to_owned());
        }
        for chain in &self.chains {
            lines.push(format!("    chain {} {{", chain.name));
            lines.extend(chain.hook.as_ref().map(|hook| {
                let name = hook.name;
                let (priority, _) = hook.priority;
                let policy = hook.policy;
                format!("        type filter hook {name} priority {priority}; policy {policy};")
            }));
            lines.extend(chain.rules.iter().map(|rule| format!("        {rule}")));
            lines.push("    }".to_owned());
        }
        lines.push("}\n".to_owned());
        lines.join("\n")
    }

    /// Like [`Self::to_text`], but as JSON for `nft -j -f`.
    pub fn to_json(&self) -> Value {
        let table = json!({"table": {"family": "inet", "name": TABLE}});
        let mut commands =
            vec![json!({"add": table}), json!({"delete": table}), json!({"add": table})];
        commands.extend(self.sets.iter().map(AddressSet::to_json));
        // All chains are declared before any rule, because rules jump to them.
        commands.extend(self.chains.iter().map(RuleChain::to_json));
        commands.extend(self.chains.iter().flat_map(RuleChain::rules_to_json));
        json!({"schema": "palisade.firewall/1", "nftables": commands})
    }
}

impl RuleChain {
    fn to_json(&self) -> Value {
        let mut chain = json!({"family": "inet", "table": TABLE, "name": self.name});
        if let Some(hook) = &self.hook {
            chain["type"] = json!("filter");
            chain["hook"] = json!(hook.name);
            chain["prio"] = json!(hook.priority.1);
            chain["policy"] = json!(hook.policy);
        }
        json!({"add": {"chain": chain}})
    }

    fn rules_to_json(&self) -> impl Iterator<Item = Value> {
        self.rules.iter().map(|rule| {
            let mut rule = rule.to_json();
            rule["family"] = json!("inet");
            rule["table"] = json!(TABLE);
            rule["chain"] = json!(self.name);
            json!({"add": {"rule": rule}})
        })
    }
}

impl AddressSet {
    fn address_type(&self) -> String {
        format!("{}_addr", self.family.name)
    }

    /// The body of the set's declaration in text form.
    fn lines(&self) -> Vec<String> {
        let address = self.address_type();
        let size = format!("size {SET_SIZE}");
        match &self.content {
            SetContent::Fixed(addresses) => {
                let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
                let elements = format!("elements = {{ {} }}", texts.join(", "));
                let mut lines = vec![format!("type {address}")];
                lines.extend((!texts.is_empty()).then_some(elements));
                lines
            }
            SetContent::Banned => {
                vec![format!("type {address}"), "flags interval, timeout".to_owned()]
            }
            SetContent::Rates => vec![
                format!("type inet_proto . {address}"),
                size,
                "flags dynamic, timeout".to_owned(),
                "timeout 1m".to_owned(),
            ],
            SetContent::Connections => {
                vec![format!("type {address}"), size, "flags dynamic".to_owned()]
            }
        }
    }

    /// The JSON command that adds the set. It omits the flag `dynamic`, which `nft` adds by itself
    /// and older versions refuse in JSON.
    fn to_json(&self) -> Value {
        let address = self.address_type();
        let mut set = json!({"family": "inet", "table": TABLE, "name": self.name, "type": address});
        match &self.content {
            SetContent::Fixed(addresses) if addresses.is_empty() => {}
            SetContent::Fixed(addresses) => set["elem"] = json!(addresses),
            SetContent::Banned => set["flags"] = json!(["interval", "timeout"]),
            SetContent::Rates => {
                set["type"] = json!(["inet_proto", address]);
                set["size"] = json!(SET_SIZE);
                set["flags"] = json!(["timeout"]);
                set["timeout"] = json!(60);
            }
            SetContent::Connections => set["size"] = json!(SET_SIZE),
        }
        json!({"add": {"set": set}})
    }
}
