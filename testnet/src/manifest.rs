//! The manifest: a TOML file that describes the nodes and the genesis of a testnet
//! (docs/reference/manifest.md).
//!
//! `testnet up -f` reads it. It uses the terms of CometBFT's end-to-end test manifests where
//! possible.

mod fund;
mod params;
mod workers;
mod zones;

use std::collections::BTreeMap;

use palisade_api::Problem;
use palisade_api::amount::parse_amount;
use palisade_api::duration::parse_duration_ms;
use palisade_ledger::PROTOCOL_VERSION;
use palisade_protocol::genesis::{is_local_name, moniker_is_valid};
use palisade_protocol::params::Params;
use palisade_protocol::units::Amount;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::plan::{GATEWAY, Isolation};

pub use self::params::{Access, Preset};

/// Default names of the first nodes, in this order.
const NODE_NAMES: [&str; 16] = [
    "alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi", "ivan", "judy", "kim",
    "leo", "mia", "nina", "oscar", "peggy",
];
/// Default stake of a node, as a multiple of the preset's minimum bond.
const DEFAULT_STAKE_FACTOR: u64 = 10;
/// Maximum size of a manifest file.
const MANIFEST_BYTES_MAX: usize = 256 << 10;

/// Maximum number of nodes: as many validators as the network preset allows.
fn nodes_max() -> usize {
    usize::try_from(Params::network().validators_max).unwrap_or(usize::MAX)
}

/// The default names of `count` nodes: alice, bob and so on, and `node-17` for the seventeenth.
///
/// # Errors
/// A [`Problem`] if a testnet cannot have this many nodes.
pub fn default_names(count: usize) -> Result<Vec<String>, Problem> {
    if !(1..=nodes_max()).contains(&count) {
        let detail = format!("--nodes {count}: must be 1 to {}", nodes_max());
        return Err(crate::error::config(detail, "`--nodes 4` is the default"));
    }
    let numbered = (NODE_NAMES.len() + 1..).map(|number| format!("node-{number}"));
    Ok(NODE_NAMES.into_iter().map(str::to_owned).chain(numbered).take(count).collect())
}

/// An error in a manifest, with its position.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// Invalid TOML or an unknown key. The message contains line and column.
    #[error("{0}")]
    Syntax(String),
    /// The value of a key is invalid.
    #[error("{key}: {reason}")]
    Value { key: String, reason: String },
}

fn invalid_value(key: impl Into<String>, reason: impl Into<String>) -> ManifestError {
    ManifestError::Value { key: key.into(), reason: reason.into() }
}

/// The content of a manifest file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// Name of the chain in the genesis. It must start with `palisade-local-` or `palisade-dev-`.
    pub chain_name: String,
    /// Seed from which the keys of the nodes are derived.
    #[serde(default = "default_seed")]
    pub seed: u64,
    /// Who may validate, submit jobs and get weights.
    #[serde(default)]
    pub access: Access,
    /// Whether the nodes get network namespaces, which link faults and zones need.
    #[serde(default)]
    pub mode: Isolation,
    /// Allows byzantine and late nodes to hold a third of the stake or more.
    #[serde(default)]
    pub allow_unsafe: bool,
    /// Makes validators run the doppelganger check when they restart, as on a chain that is not local.
    #[serde(default)]
    pub doppelganger_check: bool,
    /// Gives each node a broker and this many workers. Without it, nodes run models themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers: Option<u8>,
    /// Balances at genesis, and chain parameters.
    #[serde(default)]
    pub genesis: GenesisSection,
    /// Delays between zones in each direction, such as `eu = { us = "80ms" }`.
    #[serde(default)]
    pub zones: BTreeMap<String, BTreeMap<String, String>>,
    /// The nodes, by name.
    pub node: BTreeMap<String, NodeSection>,
    /// Numbers the nodes, because the keys of `node` have no order. A node's position selects its
    /// IP address and its development operator key, and the first node gets the API and metrics
    /// ports that the user asked for. If set, it must name each node once. By default, names from
    /// `NODE_NAMES` come first, in that order, and the others follow alphabetically.
    #[serde(default)]
    pub order: Vec<String>,
}

const fn default_seed() -> u64 {
    42
}

/// The section `[genesis]`: chain parameters and accounts.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct GenesisSection {
    /// The parameters that `params` does not set.
    #[serde(default)]
    pub preset: Preset,
    /// Balances at genesis, such as `"1000 PAL"`, by development name or address.
    #[serde(default)]
    pub fund: BTreeMap<String, String>,
    /// The money from which blocks are paid, such as `"1000 PAL"`; by default ten minimum bonds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reward_pool: Option<toml::Value>,
    /// The protocol of the first block; by default the newest. An earlier one is for trying an upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<u32>,
    /// Chain parameters by name. `block_time` sets `block_interval_ms`, and a short one also scales
    /// the default periods, which are counted in blocks. `idle_block_time` sets
    /// `idle_block_interval_ms`; it defaults to `block_time` if the manifest contains that key.
    #[serde(flatten)]
    pub params: BTreeMap<String, toml::Value>,
}

/// A section `[node.NAME]`: stake and behaviour of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSection {
    /// Stake at genesis, such as `"1000 PAL"`; by default ten times the preset's minimum bond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stake: Option<String>,
    /// Overrides [`Manifest::workers`] for this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers: Option<u8>,
    /// Zone of the node, one of those in `[zones]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Height that the chain must reach before the node is started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_at: Option<u64>,
    /// Byzantine profile of the node, at most one.
    #[serde(default)]
    pub byzantine: Vec<ByzantineSection>,
}

/// A byzantine profile and the first height at which the node uses it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ByzantineSection {
    /// One of [`crate::byzantine::PROFILE_NAMES`].
    pub profile: String,
    /// First height at which the node misbehaves.
    #[serde(default)]
    pub from_height: u64,
}

impl Manifest {
    /// Creates the manifest for honest nodes with these names and the local parameters.
    #[must_use]
    pub(crate) fn of_names(names: &[String], chain_name: &str) -> Self {
        Self {
            chain_name: chain_name.to_owned(),
            seed: default_seed(),
            access: Access::default(),
            mode: Isolation::default(),
            allow_unsafe: false,
            doppelganger_check: false,
            workers: None,
            genesis: GenesisSection::default(),
            zones: BTreeMap::new(),
            node: names.iter().map(|name| (name.clone(), NodeSection::default())).collect(),
            order: names.to_vec(),
        }
    }

    /// Parses and checks a manifest.
    ///
    /// # Errors
    /// [`ManifestError`] with the position, and a suggestion for misspelt names.
    pub fn parse(text: &str) -> Result<Self, ManifestError> {
        if text.len() > MANIFEST_BYTES_MAX {
            return Err(ManifestError::Syntax(format!("longer than {MANIFEST_BYTES_MAX} bytes")));
        }
        let manifest: Self =
            toml::from_str(text).map_err(|error| ManifestError::Syntax(error.to_string()))?;
        manifest.check()?;
        Ok(manifest)
    }

    /// The names of the nodes, sorted as the field `order` describes.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        if !self.order.is_empty() {
            return self.order.clone();
        }
        let known = NODE_NAMES.iter().map(|name| (*name).to_owned());
        let mut names: Vec<String> = known.filter(|name| self.node.contains_key(name)).collect();
        let others = self.node.keys().filter(|name| !NODE_NAMES.contains(&name.as_str()));
        names.extend(others.cloned());
        names
    }

    /// The stake of a node at genesis.
    ///
    /// # Errors
    /// [`ManifestError`] if the value is not an amount.
    pub(crate) fn stake(&self, name: &str) -> Result<Amount, ManifestError> {
        match self.node.get(name).and_then(|node| node.stake.as_deref()) {
            None => Ok(Amount(self.genesis.preset.params().self_bond_min.0 * DEFAULT_STAKE_FACTOR)),
            Some(text) => amount(text).ok_or_else(|| {
                invalid_value(
                    format!("node.{name}.stake"),
                    format!("`{text}` is not an amount such as \"1000 PAL\""),
                )
            }),
        }
    }

    fn check(&self) -> Result<(), ManifestError> {
        if !is_local_name(&self.chain_name) {
            let reason = "a testnet's chain name starts with palisade-local- or palisade-dev-";
            return Err(invalid_value("chain_name", reason));
        }
        if self.genesis.protocol.is_some_and(|it| !(1..=PROTOCOL_VERSION).contains(&it)) {
            let reason = format!("this release has the protocols 1 to {PROTOCOL_VERSION}");
            return Err(invalid_value("genesis.protocol", reason));
        }
        self.check_names()?;
        self.check_workers()?;
        self.check_fund()?;
        let params = self.params()?;
        for name in self.names() {
            self.check_node(&name, &params)?;
        }
        if self.names().iter().all(|name| self.node[name].start_at.is_some()) {
            return Err(invalid_value(
                "start_at",
                "at least one node must start without `start_at`",
            ));
        }
        self.link_delays()?;
        self.check_faulty_stake(&params)
    }

    /// Checks the number of nodes and their names, which are also names of folders and members.
    ///
    /// # Errors
    /// [`ManifestError`] with the first invalid name.
    pub(crate) fn check_names(&self) -> Result<(), ManifestError> {
        let count = self.order.len().max(self.node.len());
        if !(1..=nodes_max()).contains(&count) {
            let reason = format!("{count} nodes, 1 to {} allowed", nodes_max());
            return Err(invalid_value("node", reason));
        }
        for name in self.order.iter().chain(self.node.keys()) {
            let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
            let has_valid_ends = !name.is_empty() && name.trim_matches('-') == name;
            if !has_valid_ends || !name.bytes().all(is_allowed) || !moniker_is_valid(name) {
                let reason = "use 1 to 32 characters of a-z, 0-9 and -, with no - at either end";
                return Err(invalid_value(format!("node.{name:?}"), reason));
            }
        }
        if self.node.contains_key(GATEWAY) {
            return Err(invalid_value("node.gateway", "the testnet's gateway has this name"));
        }
        self.check_order()
    }

    fn check_order(&self) -> Result<(), ManifestError> {
        let mut sorted = self.order.clone();
        sorted.sort();
        if self.order.is_empty() || sorted.iter().eq(self.node.keys()) {
            return Ok(());
        }
        Err(invalid_value("order", "must name each node once"))
    }

    fn check_node(&self, name: &str, params: &Params) -> Result<(), ManifestError> {
        let node = &self.node[name];
        let stake = self.stake(name)?;
        let stake_min = params.self_bond_min;
        let key = || format!("node.{name}.stake");
        if stake < stake_min {
            return Err(invalid_value(
                key(),
                format!("{stake} upal is below the minimum bond of {stake_min}"),
            ));
        }
        if node.byzantine.len() > 1 {
            return Err(invalid_value(
                format!("node.{name}.byzantine"),
                "a node can have only one profile",
            ));
        }
        for section in &node.byzantine {
            let known = crate::byzantine::PROFILE_NAMES;
            // A build without the feature `byzantine` has no names to check against.
            if !known.is_empty() && !known.contains(&section.profile.as_str()) {
                let near = crate::expect::nearest(&section.profile, known.iter().copied());
                let hint =
                    near.map_or_else(String::new, |near| format!(", did you mean `{near}`?"));
                let reason = format!("unknown profile `{}`{hint}", section.profile);
                return Err(invalid_value(format!("node.{name}.byzantine"), reason));
            }
        }
        Ok(())
    }

    /// Checks that byzantine and late nodes together have less than a third of the
    /// stake. Otherwise the nodes could commit different blocks, or none.
    fn check_faulty_stake(&self, params: &Params) -> Result<(), ManifestError> {
        let mut faulty = 0_u128;
        let mut total = 0_u128;
        for (name, node) in &self.node {
            let bond = self.stake(name)?;
            let stake = u128::from(params.eligible_stake(bond).0);
            faulty += if node.start_at.is_some() || !node.byzantine.is_empty() { stake } else { 0 };
            total += stake;
        }
        if self.allow_unsafe || faulty * 3 < total {
            return Ok(());
        }
        let reason = "a third of the stake or more is byzantine or late; \
                      set `allow_unsafe = true` if this is intended";
        Err(invalid_value("node", reason))
    }
}

/// An amount with its unit. A bare number could as well be meant as upal, or as the time of a parameter.
fn amount(text: &str) -> Option<Amount> {
    parse_amount(text).ok().filter(|_| text.contains(char::is_alphabetic)).map(Amount)
}

/// Converts a parameter value: an integer, an amount (to upal) or a duration (to milliseconds).
fn param_value(value: &toml::Value) -> Option<u64> {
    match value {
        toml::Value::Integer(number) => u64::try_from(*number).ok(),
        toml::Value::String(text) => amount(text).map(|a| a.0).or_else(|| parse_duration_ms(text)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = r#"
        chain_name = "palisade-local-1"
        [genesis]
        block_time = "250ms"
        features = []
        seat_base = 5
        [genesis.fund]
        client-0 = "1000 PAL"
        [node.alice]
        stake = "1000 PAL"
        [node.bob]
        [node.carol]
        [node.mallory]
        byzantine = [{ profile = "wrong-result", from_height = 10 }]
    "#;

    #[test]
    fn a_text_in_a_parameter_needs_its_unit() {
        for (text, expected) in [
            ("5 PAL", Some(5_000_000)),
            ("1.5PAL", Some(1_500_000)),
            ("12 upal", Some(12)),
            ("2m", Some(120_000)),
            ("500", None),
        ] {
            assert_eq!(param_value(&text.into()), expected, "{text}");
        }
    }

    #[test]
    fn the_example_parses_and_round_trips() {
        let manifest = Manifest::parse(EXAMPLE).unwrap();
        assert_eq!(manifest.names(), ["alice", "bob", "carol", "mallory"]);
        assert_eq!(manifest.params().unwrap().block_interval_ms.0, 250);
        let text = toml::to_string(&manifest).unwrap();
        assert_eq!(Manifest::parse(&text), Ok(manifest));
    }

    /// The name appears in proofs, where its reader would take it for an attacker's.
    #[test]
    fn no_honest_node_is_called_mallory() {
        assert_eq!(default_names(4).unwrap(), ["alice", "bob", "carol", "dave"]);
        assert!(!default_names(nodes_max()).unwrap().contains(&"mallory".to_owned()));
    }

    #[test]
    fn members_have_equal_power_whatever_their_stakes() {
        let text = "chain_name = \"palisade-local-1\"\n[node.alice]\nstake = \"9000 PAL\"\n\
                    [node.bob]\nstart_at = 9";
        assert!(Manifest::parse(text).is_ok());
        let error = Manifest::parse(&format!("access = \"members\"\n{text}")).unwrap_err();
        assert!(error.to_string().contains("a third of the stake"), "{error}");
    }

    #[test]
    fn the_network_preset_changes_only_long_terms() {
        let text =
            "chain_name = \"palisade-local-1\"\n[genesis]\npreset = \"network\"\n[node.alice]";
        let manifest = Manifest::parse(text).unwrap();
        assert_eq!(manifest.stake("alice"), Ok(Amount::pal(100_000)));
        let entries = manifest.params().unwrap().entries().into_iter();
        for ((name, value), (_, original)) in entries.zip(Params::network().entries()) {
            // A developer expects the models to be there after a break.
            let is_term =
                name != "model_idle_ms" && (name.ends_with("_blocks") || name.ends_with("_ms"));
            let quarter_of_an_hour = if name.ends_with("_ms") { 900_000 } else { 1_800 };
            assert_eq!(value != original, is_term && original >= quarter_of_an_hour, "{name}");
        }
        assert_eq!(Manifest::parse(&toml::to_string(&manifest).unwrap()), Ok(manifest));
    }

    #[test]
    fn errors_name_the_mistake() {
        // The error message for `EXAMPLE` with `from` replaced by `to`.
        let error_for = |from: &str, to: &str| {
            Manifest::parse(&EXAMPLE.replace(from, to)).unwrap_err().to_string()
        };
        assert!(error_for("wrong-result", "wrong-resul").contains("did you mean `wrong-result`"));
        assert!(error_for("palisade-local-1", "mainnet").contains("palisade-local-"));
        assert!(error_for("stake = \"1000 PAL\"", "stake = \"0 PAL\"").contains("minimum bond"));
        assert!(error_for("[node.bob]", "[node.bob]\nstart_at = 9").contains("third of the stake"));
        assert!(error_for("seat_base", "seat_bas").contains("did you mean `seat_base`"));
        assert!(error_for("[genesis]", "[genesis]\nprotocol = 0").contains("the protocols 1 to"));
        assert!(error_for("[genesis]", "[genesys]").contains("genesys"));
        assert!(
            error_for("\"1000 PAL\"\n        [node.alice]", "\"x\"\n        [node.alice]")
                .contains("genesis.fund.client-0: `x` is not an amount")
        );
        assert!(error_for("client-0 =", "client-O =").contains("did you mean `client-0`"));
        assert!(error_for("[node.bob]", "[node.gateway]").contains("gateway has this name"));
        for name in ["Bob", "b/b", "-bob", "bob-", &"b".repeat(33)] {
            let error = error_for("[node.bob]", &format!("[node.{name:?}]"));
            assert!(error.contains("1 to 32 characters of a-z"), "{error}");
        }
    }

    const EXAMPLE_WITH_ZONES: &str = r#"
        chain_name = "palisade-local-1"
        mode = "netns"
        [zones]
        eu = { us = "80ms" }
        [node.alice]
        zone = "eu"
        [node.bob]
        zone = "us"
        [node.carol]
        [node.dave]
    "#;

    #[test]
    fn zones_delay_their_links_in_both_directions() {
        let manifest = Manifest::parse(EXAMPLE_WITH_ZONES).unwrap();
        let delays = manifest.link_delays().unwrap();
        let rows = delays.iter().map(|link| (&*link.from, &*link.to, link.ms));
        let rows: Vec<(&str, &str, u64)> = rows.collect();
        assert_eq!(rows, [("alice", "bob", 80), ("bob", "alice", 80)]);
        let text = toml::to_string(&manifest).unwrap();
        assert_eq!(Manifest::parse(&text), Ok(manifest));
    }

    #[test]
    fn a_zone_can_delay_the_links_between_its_own_nodes() {
        let text = EXAMPLE_WITH_ZONES.replace("us = ", "eu = ").replace("\"us\"", "\"eu\"");
        assert_eq!(Manifest::parse(&text).unwrap().link_delays().unwrap().len(), 2);
    }

    #[test]
    fn errors_name_the_invalid_link_setting() {
        for (from, to, reason) in [
            ("\"netns\"", "\"process\"", "zones need `mode = \"netns\"`"),
            ("\"us\"", "\"asia\"", "node.bob.zone: no zone `asia`"),
            ("\"80ms\"", "\"soon\"", "zones: `soon` is not a delay"),
        ] {
            let error = Manifest::parse(&EXAMPLE_WITH_ZONES.replace(from, to)).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}
