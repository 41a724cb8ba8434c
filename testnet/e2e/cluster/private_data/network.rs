//! Testnets with public validators, a sentry in front of further ones, and a full node.

use palisade_fixtures::cli::list;
use palisade_fixtures::client::get;
use palisade_fixtures::cluster::Cluster;
use palisade_home::Home;
use palisade_keystore::KeyRole;
use palisade_node::config::{Config, NodeRole};
use palisade_testnet::address_slot::SLOTS;
use palisade_testnet::files::NetDir;
use palisade_testnet::home::{KeySource, NodeKeys};
use palisade_testnet::manifest::Manifest;
use palisade_testnet::plan::{NetPlan, PlannedNode};
use palisade_testnet::setup::NetSetup;

const NET_NAME: &str = "private";
pub(super) const SENTRY: &str = "sentry";
pub(super) const FULL: &str = "full";
/// Index of a development wallet that belongs to `bank.example`.
pub(super) const PASS_WALLET: u32 = 2;
/// Seats have much time, because the tests keep their jobs open.
const GENESIS: &str = "block_time = \"500ms\"\nseat_slack_blocks = 2_000\nfile_wait_blocks = 200\n";

pub(super) struct Topology {
    /// The value of `access` in the manifest.
    pub access: &'static str,
    /// Further lines of its section `[genesis]`.
    pub genesis: &'static str,
    pub public: &'static [&'static str],
    /// The validators behind the sentry.
    pub hidden: &'static [&'static str],
}

impl Topology {
    pub(super) fn validators(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.public.iter().chain(self.hidden).copied()
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.validators().chain([SENTRY, FULL])
    }

    /// Starts the nodes, after `change` has had the configuration of each.
    pub(super) fn start(&self, change: impl Fn(&Cluster, &str, &mut Config)) -> Cluster {
        let mut net = Cluster::planned(NET_NAME);
        let sections: Vec<_> = self.validators().map(|name| format!("[node.{name}]\n")).collect();
        let access = self.access;
        let genesis = self.genesis;
        let sections = sections.concat();
        let manifest = format!(
            "chain_name = \"palisade-local-1\"\naccess = {access:?}\n\
             [genesis]\n{GENESIS}{genesis}{sections}"
        );
        let dir = NetDir::at(net.file(""));
        let manifest = Manifest::parse(&manifest).unwrap();
        let mut plan = NetSetup::local(NET_NAME, &dir, &manifest, *SLOTS.start()).write().unwrap();
        for name in [SENTRY, FULL] {
            add_node(&dir, &mut plan, name);
        }
        dir.write("plan.json", &plan).unwrap();
        self.configure(&net, |name, config| {
            let planned = |name: &str| plan.node(name).unwrap().clone();
            let public =
                self.nodes().filter(|other| *other != name && !self.hidden.contains(other));
            config.net.persistent = public.map(|other| planned(other).p2p).collect();
            config.net.listen = vec![planned(name).p2p.split("/p2p/").next().unwrap().to_owned()];
            config.net.announce = None;
            match name {
                SENTRY => {
                    config.node.role = NodeRole::Sentry;
                    config.net.private_peer_ids =
                        self.hidden.iter().map(|hidden| planned(hidden).peer_id).collect();
                }
                FULL => config.node.role = NodeRole::Full,
                _ if self.hidden.contains(&name) => {
                    config.net.persistent.clear();
                    config.net.sentries = vec![planned(SENTRY).p2p];
                }
                _ => {}
            }
            config.node.moniker = name.to_owned();
            change(&net, name, config);
        });
        net.start_again(&[]);
        net.wait_until("the full node knows the public validators and the sentry", || {
            let peers = get(&net.api(FULL), "/v1/peers").body;
            let of_validators =
                list(&peers["peers"]).iter().filter(|peer| !peer["validator"].is_null());
            of_validators.count() == self.public.len() + 1
        });
        net
    }

    /// Changes the configuration of each node, for its next start.
    pub(super) fn configure(&self, net: &Cluster, change: impl Fn(&str, &mut Config)) {
        for name in self.nodes() {
            let file = net.file(&format!("nodes/{name}/node.toml"));
            let mut config = toml::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
            change(name, &mut config);
            std::fs::write(file, toml::to_string(&config).unwrap()).unwrap();
        }
    }

    /// Gives all validators a byzantine profile, or takes it away with `off`.
    pub(super) fn set_profile(&self, net: &Cluster, profile: &str) {
        for node in self.validators() {
            net.testnet("fault", &["byzantine", node, "--profile", profile]);
        }
    }
}

/// Adds a node that is no validator, with a copy of alice's configuration.
fn add_node(dir: &NetDir, plan: &mut NetPlan, name: &str) {
    let home = Home::at(dir.home(name));
    home.create(&std::fs::read(dir.file("genesis.toml")).unwrap()).unwrap();
    std::fs::copy(Home::at(dir.home("alice")).config_file(), home.config_file()).unwrap();
    let operator = palisade_keystore::format::random_key().unwrap();
    let key = NodeKeys::make(KeySource::Dev(1), name, operator).unwrap().peer;
    let mut label = palisade_keystore::format::KeyLabel::new(KeyRole::Peer, &key);
    label.dev = true;
    palisade_keystore::file::create(&home.keys_dir(), name, &key, b"", label).unwrap();
    if name == FULL {
        let wallet = palisade_keystore::dev::wallet(PASS_WALLET).unwrap();
        let mut label = palisade_keystore::format::KeyLabel::new(KeyRole::Wallet, &wallet);
        label.dev = true;
        palisade_keystore::file::create(&home.keys_dir(), "pass", &wallet, b"", label).unwrap();
    }
    let peer_id = palisade_home::peer_id::of(&key.public());
    let host = plan.nodes.len() + 1;
    plan.nodes.push(PlannedNode {
        name: name.to_owned(),
        validator: String::new(),
        p2p: format!("/ip4/127.{}.{host}.1/udp/8640/quic-v1/p2p/{peer_id}", plan.slot),
        peer_id,
        start_at: None,
        byzantine: None,
        pool: None,
    });
}
