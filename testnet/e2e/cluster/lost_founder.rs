//! Goal: no procedure of the book needs the founder, or its address. Method: a testnet gets the peers that `found`
//! and `join` configure: the founder has none, and the others have only the founder.

use std::fs;

use palisade_fixtures::cli::{CommandOutput, arg, list, number, text};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_node::config::edit::edit_file;
use palisade_node::known_peers;
use palisade_protocol::digest::ChainId;

use crate::extra_node::ExtraNode;
use crate::member_commands::{at, succeeds};

const FOUNDER: &str = "alice";
const RECOVERY: &str = include_str!("../../../docs/operations/recovery.md");
const NEW_PORT: u16 = 8651;

fn founded(name: &'static str) -> Cluster {
    let net = Cluster::up(name);
    for node in NAMES {
        net.testnet("fault", &["kill", node]);
        let home = net.file(&format!("nodes/{node}"));
        let peers = Vec::from_iter((node != FOUNDER).then(|| net.endpoint(FOUNDER).p2p.clone()));
        edit_file(&home.join("node.toml"), |config| config.net.persistent = peers).unwrap();
        fs::write(home.join("data/peers.json"), "[]").unwrap();
    }
    for node in NAMES {
        net.testnet("fault", &["resume", node]);
    }
    for node in NAMES {
        net.wait_until("all addresses are stored", || announced_to(&net, node).len() >= 3);
    }
    net.wait("height >= 2 && agree");
    net
}

/// The first address of each peer, as a node has stored it.
fn announced_to(net: &Cluster, node: &str) -> Vec<String> {
    let known = known_peers::load(&net.file(&format!("nodes/{node}/data"))).unwrap();
    known.iter().filter_map(|peer| Some(peer.announced(true).first()?.to_string())).collect()
}

fn founder_ip(net: &Cluster) -> &str {
    net.endpoint(FOUNDER).p2p.split('/').nth(2).unwrap()
}

/// Runs the first block of commands below a heading, without systemd. The founder's new address is another port.
fn follow(net: &Cluster, heading: &str, home: &str) {
    let (_, section) = RECOVERY.split_once(&format!("### {heading}\n")).unwrap();
    let block = section.split("```").nth(1).unwrap().strip_prefix("sh").unwrap();
    let block = block.replace("export main", &format!("export {FOUNDER}"));
    let mut script = net.cli.script(&format!(
        "systemctl() {{ :; }}; (umask 077; echo secret > password)
        palisade() {{ command palisade --password-file password \"$@\"; }}; {block}"
    ));
    script.env("PALISADE_HOME", home).env("BACKUP", "backup");
    script.env("ADDRESS", format!("{}:{NEW_PORT}", founder_ip(net)));
    script.env("CHECKPOINT", text(&net.ask("bob", &["status"])["checkpoint"]));
    succeeds(CommandOutput::from(script.output().unwrap()));
}

/// Starts the home `host` at the new address, and waits until all others are connected and know that.
fn start_new_host(net: &Cluster, options: &[&str]) -> ExtraNode {
    let address = format!("/ip4/{}/udp/{NEW_PORT}/quic-v1", founder_ip(net));
    let listen = vec![address.clone()];
    edit_file(&net.cli.path("host/node.toml"), |config| config.net.listen = listen).unwrap();
    let node = ExtraNode::run(net, net.cli.command(&[&["--home=host"], options].concat()));
    net.wait_until("three peers", || {
        list(&net.cli.json(&["--home=host", "status", "--peers"])["peers"]).len() == 3
    });
    for other in &NAMES[1..] {
        net.wait_until("the new address", || announced_to(net, other).contains(&address));
    }
    node
}

#[test]
fn the_founder_moves_to_a_new_address_with_all_its_keys() {
    let net = founded("founder-moves");
    let old_home = net.file(&format!("nodes/{FOUNDER}"));
    succeeds(at(&net, FOUNDER, &["chain", "site", "site", "--origin=alice.example"]));
    net.testnet("fault", &["kill", FOUNDER]);
    follow(&net, "1. Export", arg(&old_home));
    follow(&net, "2. Import", "host");
    for name in ["site.key", "site.key.checkpoint", "operator-alice.json"] {
        let [old, new] = [&old_home, &net.cli.path("host")].map(|it| it.join("keys").join(name));
        assert_eq!(fs::read(old).unwrap(), fs::read(new).unwrap(), "{name}");
    }
    let _node = start_new_host(&net, &[]);

    // Bob is configured with the old address alone.
    let invited = succeeds(at(&net, "bob", &["member", "invite"])).document;
    let invitation = text(&invited["invitation"]);
    assert!(invitation.contains(&format!("/udp/{NEW_PORT}/")), "{invitation}");
    assert!(!invitation.contains(&net.endpoint(FOUNDER).p2p), "{invitation}");
    assert_eq!(invitation.split(',').count(), 8, "{invitation}");

    net.testnet("fault", &["kill", "dave"]);
    net.wait(&format!("height(bob) > {}", net.height("bob") + 2));
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn the_founder_comes_back_from_a_backup_with_new_keys() {
    let net = founded("founder-dies");
    succeeds(at(&net, FOUNDER, &["node", "backup", "--to=backup"]));
    net.testnet("fault", &["kill", FOUNDER]);
    follow(&net, "1. Run a new node", "host");
    start_new_host(&net, &["--password-file=password"]);
}

#[test]
fn a_successor_chain_starts_without_the_founder() {
    let net = founded("no-founder");
    let survivors = ["bob", "carol"];
    for lost in [FOUNDER, "dave"] {
        net.testnet("fault", &["kill", lost]);
    }
    net.wait_until("the chain has stopped", || {
        let [bob, carol] = survivors.map(|node| net.ask(node, &["status"]));
        bob["height"] == carol["height"] && bob["can_earn"] == false && carol["can_earn"] == false
    });
    for node in survivors {
        net.testnet("fault", &["kill", node]);
    }
    let export = ["chain", "genesis", "export", "--name=palisade-local-2", "--without=alice,dave"];
    succeeds(at(&net, "bob", &export));
    let hash = ChainId::of_genesis(&fs::read(net.cli.path("successor.toml")).unwrap());
    let hash = format!("--genesis-hash={hash}");
    for node in survivors {
        succeeds(at(&net, node, &["chain", "genesis", "adopt", "successor.toml", &hash]));
        // A peer would take a record of the old chain for a forgery.
        assert_eq!(announced_to(&net, node), [""; 0]);
        net.testnet("fault", &["resume", node]);
    }
    net.wait_until("blocks of the successor", || {
        let status = at(&net, "bob", &["status"]);
        status.code == 0 && number(&status.document["height"]) >= 2
    });
}
