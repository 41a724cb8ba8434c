//! Goal: a chain founded by five organisations survives the loss of its bootnode, changes of IP
//! addresses, and partitions. Method: found the chain as in `docs/operations/ceremony.md`,
//! and run each node in its own network namespace ([`crate::hosts`]). The founders' nodes know only
//! the DNS name of the bootnode.

use std::net::Ipv4Addr;
use std::process::{Child, Stdio};
use std::time::Duration;

use palisade_clock::Stopwatch;
use palisade_fixtures::benchmark::assert_meets_target;
use palisade_fixtures::cli::{Cli, CommandOutput};
use palisade_fixtures::cluster::{WAIT_TIMEOUT, poll};
use palisade_net_fixtures::name_server;
use serde_json::Value;

use crate::hosts::{Hosts, NAME_SERVER};

const FOUNDERS: [&str; 5] = ["ada", "bob", "cyd", "dan", "eve"];
/// IP addresses of the founders' hosts, in the order of `FOUNDERS`, and then of the bootnode's
/// host.
const ADDRESSES: [&str; 6] =
    ["11.1.0.1", "11.2.0.1", "11.3.0.1", "11.4.0.1", "11.5.0.1", "11.6.0.1"];
const BOOTNODE: Ipv4Addr = Ipv4Addr::new(11, 6, 0, 1);

/// Script that creates the genesis file and a home for each founder named in its arguments. It uses
/// the parameters of the preset `network`, except for shorter times, and is open, because only an
/// open chain can have a seed. It also creates the home `boot` of the bootnode, and `backup`,
/// a copy of ada's home that dials bob.
const SETUP_SCRIPT: &str = r#"
set -eu
palisade chain genesis new --name aurora-1 --access open
for rule in "idle_block_interval_ms = 500" "propose_timeout_ms = 500" \
    "vote_timeout_ms = 200" "rebroadcast_timeout_ms = 900"; do
    sed -i "s/^${rule% = *} = .*/$rule/" rules.toml
done
(umask 077 && head -c 24 /dev/urandom | base64 > password)
enter() {
    for role in operator consensus session peer; do
        palisade --home $1 --password-file password keys new --role $role > $1-$role.txt
    done
    palisade --home $1 --password-file password chain genesis entry rules.toml \
        --moniker $1.example --self-bond 10000PAL --to $1.json
}
for founder in "$@"; do enter $founder & done
palisade --home boot --password-file password keys new --role peer > boot-peer.txt
wait
palisade chain genesis build rules.toml "${@/%/.json}" --force
hash=$(palisade chain genesis check --hash genesis.toml)
init() {
    palisade --home $1 init --chain genesis.toml --genesis-hash $hash --moniker $1 \
        --listen /ip4/0.0.0.0/udp/8640/quic-v1 "${@:2}"
}
init boot --role seed
read -r _ _ peer _ < boot-peer.txt
for founder in "$@"; do
    init $founder --role validator --peer /dns4/boot.example.org/udp/8640/quic-v1/p2p/$peer
    palisade --home $founder node sign-state --init-at 0
done
cp -r ada backup
read -r _ _ peer _ < bob-peer.txt
sed -i "s|/dns4/boot[^\"]*|/ip4/11.2.0.1/udp/8640/quic-v1/p2p/$peer|" backup/node.toml
"#;

/// Time within which all nodes must commit blocks again.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// Interval at which a node dials a peer that has not answered for a long time.
const REDIAL_INTERVAL: Duration = Duration::from_secs(10);

/// The hosts and node processes of the test. Dropping it kills the nodes.
struct FoundedNetwork {
    cli: Cli,
    hosts: Hosts,
    /// Node processes, in the order in which they were started.
    nodes: Vec<Child>,
}

impl FoundedNetwork {
    fn create(hosts: Hosts) -> Self {
        let cli = Cli::new();
        let mut script = cli.script(SETUP_SCRIPT);
        let output = script.arg("bash").args(FOUNDERS).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{errors}");
        let resolver = format!("nameserver {NAME_SERVER}\n");
        std::fs::write(cli.path("resolv.conf"), resolver).unwrap();
        let mut network = Self { cli, hosts, nodes: Vec::new() };
        for (host, name) in FOUNDERS.iter().chain(&["boot"]).enumerate() {
            network.start(host, name);
        }
        network
    }

    /// Starts the node with the home `name` on a host.
    fn start(&mut self, host: usize, name: &str) {
        // Mount the test's `resolv.conf` in a private mount namespace, so that only this node uses
        // it.
        let run = format!(
            "exec unshare --mount bash -c 'mount --bind resolv.conf /etc/resolv.conf && \
             exec palisade --home {name} --password-file password node run 2> {name}.log'"
        );
        let mut run = self.cli.script(&run);
        let node = self.hosts.spawn(host, run.stdout(Stdio::null()));
        self.nodes.push(node);
    }

    /// Runs a command on each founder's host. Returns the JSON outputs, with null for a failed
    /// command.
    fn ask(&self, args: &[&str]) -> Vec<Value> {
        let ask = |(host, name): (usize, &&str)| {
            let mut command = self.cli.command(&[&["--home", *name], args].concat());
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
            let command = self.hosts.spawn(host, &mut command);
            CommandOutput::from(command.wait_with_output().unwrap()).document
        };
        FOUNDERS.iter().enumerate().map(ask).collect()
    }

    /// Repeats a command until its output satisfies `condition` on every founder's host.
    fn wait(&self, args: &[&str], condition: impl Fn(&Value) -> bool) {
        let all = || self.ask(args).iter().all(&condition).then_some(());
        if poll(WAIT_TIMEOUT, all).is_none() {
            let logs = self.cli.script("tail -n 20 *.log").output().unwrap();
            let logs = String::from_utf8_lossy(&logs.stdout);
            panic!("{args:?}: {:#?}\n{logs}", self.ask(args));
        }
    }

    /// The greatest height of a founder's node.
    fn height(&self) -> u64 {
        let statuses = self.ask(&["status"]);
        let heights = statuses.iter().filter_map(|status| status["height"].as_u64());
        heights.max().unwrap()
    }

    /// Waits until all nodes commit the same new blocks, and returns how long that took.
    fn wait_for_recovery(&self) -> Duration {
        let clock = Stopwatch::start();
        // The votes for the next block may have arrived before the fault, so wait for one more.
        let next = self.height() + 1;
        self.wait(&["status"], |status| status["height"].as_u64() > Some(next));
        let took = clock.elapsed();
        // Each block contains the hash of its parent, so all earlier blocks are equal too.
        let blocks = self.ask(&["chain", "show", &next.to_string()]);
        let id = &blocks[0]["id"];
        let is_same = |block: &Value| id.is_string() && block["id"] == *id;
        assert!(blocks.iter().all(is_same), "{blocks:#?}");
        took
    }
}

impl Drop for FoundedNetwork {
    fn drop(&mut self) {
        self.nodes.iter_mut().for_each(kill);
    }
}

fn kill(node: &mut Child) {
    // Best effort: a panic while the test ends would hide the original one.
    drop(node.kill());
    drop(node.wait());
}

/// Whether the output of `status --peers` lists all other founders.
fn has_all_other_founders(peers: &Value) -> bool {
    let peers = peers["peers"].as_array().into_iter().flatten();
    let validators = peers.filter(|peer| peer["role"] == "validator");
    validators.count() == FOUNDERS.len() - 1
}

/// Whether a node has made sure that no other host signs with its key.
fn passed_doppelganger_check(status: &Value) -> bool {
    let mut checks = status["checks"].as_array().into_iter().flatten();
    checks.any(|check| check["check"] == "doppelganger" && check["ok"] == true)
}

#[test]
#[ignore = "needs root and ip"]
fn founders_survive_faults_of_their_network() {
    disturb_the_network();
}

#[test]
#[ignore = "speed: new blocks within 10 s after each fault; needs root and ip"]
fn speed_founders_recover_soon() {
    let [after_timeouts, others @ ..] = disturb_the_network();
    assert_meets_target(
        "recovery after connections timed out",
        after_timeouts,
        REDIAL_INTERVAL + RECOVERY_TIME,
    );
    assert_meets_target("slowest other recovery", others.into_iter().max().unwrap(), RECOVERY_TIME);
}

/// Returns the time of the recovery from each fault.
fn disturb_the_network() -> [Duration; 4] {
    let (hosts, socket) = Hosts::new(&ADDRESSES);
    name_server::start(socket, || BOOTNODE);
    let mut network = FoundedNetwork::create(hosts);
    network.wait(&["status", "--peers"], has_all_other_founders);
    // Kill the bootnode, which was started last.
    kill(network.nodes.last_mut().unwrap());

    // No node signs during the doppelganger check in its first minute. A partition of that length
    // makes the connections between the two sides time out.
    network.hosts.split(&[3, 4]);
    network.wait(&["status"], passed_doppelganger_check);
    network.hosts.heal();
    let after_timeouts = network.wait_for_recovery();
    // Change the addresses of two hosts. The other three are no quorum, so the chain continues only
    // after the two have reconnected.
    for host in [2, 3] {
        let address = format!("11.{host}0.0.1");
        network.hosts.set_address(host, &address);
    }
    let after_move = network.wait_for_recovery();
    network.hosts.split(&[0, 3]);
    // A node can be one block ahead, and have received the votes for the next one.
    let last = network.height() + 2;
    let advances = || (network.height() > last).then_some(());
    let advanced = poll(Duration::from_secs(5), advances);
    assert!(advanced.is_none(), "blocks without a quorum");
    network.hosts.heal();
    let after_split = network.wait_for_recovery();
    network.wait(&["status", "--peers"], has_all_other_founders);

    // A second node with ada's keys, on the bootnode's host, must halt before it signs anything.
    network.start(FOUNDERS.len(), "backup");
    let halt_file = network.cli.path("backup/run/halt.json");
    let halted = poll(WAIT_TIMEOUT, || std::fs::read_to_string(&halt_file).ok());
    assert!(halted.unwrap().contains("doppelganger"));
    let after_backup = network.wait_for_recovery();
    network.wait(&["status"], |status| status["signing"] == true);
    [after_timeouts, after_move, after_split, after_backup]
}
