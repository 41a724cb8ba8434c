//! The testnet of an attack test, and the checks that follow every attack.

use std::net::SocketAddr;

use palisade_api::evidence::Slash;
use palisade_api::validators::ValidatorState;
use palisade_fixtures::cli::{list, number};
use palisade_fixtures::cluster::{Cluster, JOB_GENESIS, NAMES, STAKE, WAIT_TIMEOUT, poll};
use palisade_fixtures::memory::memory_kib;
use palisade_fixtures::metrics::metric;
use palisade_net::Multiaddr;
use palisade_net_fixtures::support::{TestPeer, TestTransport, set_chain, unstaked};
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_testnet::address_slot::SLOTS;
use palisade_testnet::files::NetDir;
use palisade_testnet::home::{KeySource, NodeKeys};
use palisade_testnet::manifest::Manifest;
use palisade_testnet::setup::NetSetup;

const NET_NAME: &str = "hostile";
/// A running validator whose keys the attackers know. It has a tenth of the others' stake.
const FAULTY: &str = "eve";
const FAULTY_STAKE: &str = "100 PAL";
/// The seed of the manifest, from which all keys are derived.
const SEED: u64 = 42;
/// Multiaddress suffixes of a validator's transports.
const QUIC: &str = "/udp/8640/quic-v1";
const TCP: &str = "/tcp/8640";
/// Allowed growth of a node's memory during an attack.
const GROWTH_KIB_MAX: u64 = 256 << 10;
/// Number of new blocks that shows that the chain continues.
const MIN_BLOCKS: u64 = 3;

/// Four honest validators and a faulty one. Attackers can reach the first over TCP and QUIC.
pub(crate) struct HonestNet {
    pub(crate) cluster: Cluster,
    /// Resident memory of each honest node when the attack began.
    memory_kib: Vec<u64>,
}

/// Starts a non-validator peer at the IP address `from`, and connects it to the first validator. Its
/// identity is derived from `seed`.
pub(crate) fn connect_unstaked_peer(cluster: &Cluster, seed: u8, from: &str) -> TestPeer {
    set_chain(cluster.endpoints().chain_id.parse().unwrap());
    let mut config = unstaked(seed, TestTransport::Quic);
    config.listen = vec![format!("/ip4/{from}/udp/0/quic-v1").parse().unwrap()];
    config.static_peers = vec![cluster.endpoint(NAMES[0]).p2p.parse().unwrap()];
    let node = TestPeer::start(config);
    node.wait_for_peers(1);
    node
}

impl HonestNet {
    /// Starts a testnet to attack.
    pub(crate) fn start() -> Self {
        let mut cluster = Cluster::planned(NET_NAME);
        let sections = NAMES.map(|name| format!("[node.{name}]\n")).concat();
        let faulty = format!("[node.{FAULTY}]\nstake = \"{FAULTY_STAKE}\"\n");
        let manifest = format!(
            "chain_name = \"palisade-local-1\"\nseed = {SEED}\n[genesis]\n{JOB_GENESIS}{sections}{faulty}"
        );
        // `testnet up` moves the testnet to a free address slot.
        let dir = NetDir::at(cluster.file(""));
        let manifest = Manifest::parse(&manifest).unwrap();
        NetSetup::local(NET_NAME, &dir, &manifest, *SLOTS.start()).write().unwrap();
        cluster.start_again(&[]);
        set_chain(cluster.endpoints().chain_id.parse().unwrap());
        cluster.wait("height >= 6 && agree");
        let mut net = Self { cluster, memory_kib: Vec::new() };
        net.wait_for_connections();
        net.memory_kib = net.resident_kib();
        net
    }

    /// QUIC address of the first validator. QUIC dials from its listening socket, so an attacker
    /// chooses its source IP by listening on it.
    pub(crate) fn quic_address(&self) -> Multiaddr {
        self.cluster.endpoint(NAMES[0]).p2p.parse().unwrap()
    }

    /// TCP address of the first validator.
    pub(crate) fn tcp_address(&self) -> Multiaddr {
        let quic = self.quic_address().to_string();
        quic.replace(QUIC, TCP).parse().unwrap()
    }

    /// `host:port` of a validator's API.
    pub(crate) fn api(&self, name: &str) -> String {
        self.cluster.api(name).trim_start_matches("http://").into()
    }

    /// The height of the first validator.
    pub(crate) fn height(&self) -> u64 {
        self.cluster.height(NAMES[0])
    }

    /// The key with which a validator signs its votes.
    pub(crate) fn consensus_key_of(&self, name: &str) -> PublicKey {
        self.cluster.validators(NAMES[0])[name].consensus_pk
    }

    /// The consensus key of the faulty validator.
    pub(crate) fn faulty_key() -> SecretKey {
        let keys = NodeKeys::make(
            KeySource::Dev(SEED),
            FAULTY,
            palisade_keystore::format::random_key().unwrap(),
        );
        keys.unwrap().consensus
    }

    /// The slash of the faulty validator, if there is one.
    pub(crate) fn faulty_slash(&self) -> Option<Slash> {
        let id = self.cluster.validator_id(FAULTY);
        let mut slashes = self.cluster.slashes(NAMES[0]).into_iter();
        slashes.find(|slash| slash.validator.to_text() == id)
    }

    /// See [`connect_unstaked_peer`].
    pub(crate) fn connect_peer(&self, seed: u8, from: &str) -> TestPeer {
        connect_unstaked_peer(&self.cluster, seed, from)
    }

    /// Reads a metric of a node.
    pub(crate) fn metric(&self, node: &str, name: &str, labels: &[(&str, &str)]) -> f64 {
        metric(&self.cluster.endpoint(node).metrics, name, labels)
    }

    /// Waits until a metric of the first validator satisfies the condition.
    pub(crate) fn wait_metric(
        &self,
        metric: &str,
        labels: &[(&str, &str)],
        condition: impl Fn(f64) -> bool,
    ) {
        let read = || self.metric(NAMES[0], metric, labels);
        let reached = poll(WAIT_TIMEOUT, || condition(read()).then_some(()));
        assert!(reached.is_some(), "{metric} {labels:?}: {}", read());
    }

    /// Checks that all four nodes commit blocks, that no honest validator was disconnected,
    /// penalized, jailed or slashed, and that no node uses much more memory than before.
    pub(crate) fn check_unharmed(&self) {
        let height = self.height() + MIN_BLOCKS;
        self.cluster.wait(&format!("height >= {height} && agree"));
        self.cluster.assert_holds(&["supply_conserved"]);
        let validators = self.cluster.validators(NAMES[0]);
        for name in NAMES {
            let row = &validators[name];
            assert_eq!(
                (row.state, row.stake.0, row.jailed_until),
                (ValidatorState::Active, STAKE, None),
                "{name}"
            );
            assert!(
                self.is_connected(name),
                "{name}: {}",
                self.cluster.ask(name, &["status", "--peers"])
            );
        }
        self.cluster.assert_no_peer_incidents(&NAMES);
        for (before, now) in self.memory_kib.iter().zip(self.resident_kib()) {
            let grown = now.saturating_sub(*before);
            assert!(grown < GROWTH_KIB_MAX, "{grown} KiB more than before");
        }
    }

    /// Waits until all honest nodes are connected, after the test has started or restarted one.
    pub(crate) fn wait_for_connections(&self) {
        for name in NAMES {
            self.cluster.wait_until(&format!("{name} is connected"), || self.is_connected(name));
        }
    }

    /// Whether a node is connected to all other honest nodes, and knows that they are validators.
    fn is_connected(&self, name: &str) -> bool {
        let document = self.cluster.ask(name, &["status", "--peers"]);
        NAMES.into_iter().filter(|other| *other != name).all(|other| {
            let id = self.cluster.validator_id(other);
            list(&document["peers"])
                .iter()
                .any(|row| row["validator"] == *id && row["state"] == "open")
        })
    }

    /// Resident memory of the honest processes, in KiB.
    fn resident_kib(&self) -> Vec<u64> {
        // Read the process ids again, because some tests restart a node.
        let document = self.cluster.testnet("status", &[]);
        let honest = list(&document["nodes"]).iter().take(NAMES.len());
        honest.map(|row| memory_kib(number(&row["pid"]), "VmRSS")).collect()
    }
}

/// Converts a multiaddress of the form `/ip4/HOST/tcp/PORT` to a socket address.
pub(crate) fn socket_addr(address: &Multiaddr) -> SocketAddr {
    let parts: Vec<String> = address.to_string().split('/').map(str::to_owned).collect();
    format!("{}:{}", parts[2], parts[4]).parse().unwrap()
}
