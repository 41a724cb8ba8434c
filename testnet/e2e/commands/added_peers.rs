//! Goal: one command or an invitation gives a running node a peer, which it keeps. Method: a full node without
//! peers waits for its first snapshot, and so has no API yet.

use std::process::{Child, Stdio};
use std::time::Duration;

use palisade_clock::poll;
use palisade_fixtures::cli::{Cli, arg, list, number, text};
use palisade_fixtures::command::assert_contains;
use palisade_fixtures::node::{SingleNode, home};

const PATIENCE: Duration = Duration::from_secs(120);

struct FullNode(Child);

impl FullNode {
    fn start(cli: &Cli) -> Self {
        let mut run = cli.command(&["--home=full", "--password-file=password", "node", "run"]);
        run.env("PALISADE__API__LISTEN", "127.0.0.1:0")
            .env("PALISADE__METRICS__LISTEN", "127.0.0.1:0")
            .env("PALISADE__STORAGE__RESERVE", "64MiB");
        let log = std::fs::File::create(cli.path("full.log")).unwrap();
        Self(run.stdout(Stdio::null()).stderr(log).spawn().unwrap())
    }
}

impl Drop for FullNode {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[test]
fn a_peer_is_added_by_name_to_a_running_node_and_outlasts_a_restart() {
    let validator = SingleNode::start();
    let validator_home = home(validator.dir.path());
    let cli = Cli::new();
    let at_validator =
        |args: &[&str]| cli.json(&[&["--home", arg(&validator_home)], args].concat());
    let at_full_node = |args: &[&str]| cli.run(&[&["--home=full"], args].concat());
    let log = || std::fs::read_to_string(cli.path("full.log")).unwrap();
    let wait = |what: &str, condition: &dyn Fn() -> bool| {
        poll(PATIENCE, || condition().then_some(())).unwrap_or_else(|| panic!("{what}: {}", log()));
    };
    let status = || validator.json("/v1/status");
    poll(PATIENCE, || (number(&status()["height"]) > 2).then_some(())).expect("blocks");
    let status = status();
    let id = text(&status["peer_id"]);
    let mut init = cli.script(
        "set -eu; umask 077; echo secret > password
        palisade --home full init --chain $1/genesis.toml --genesis-hash $2 --checkpoint $3 --role full \
            --listen 127.0.0.1:0
        palisade --home full --password-file password keys new --role peer",
    );
    init.args([
        "bash",
        arg(&validator_home),
        text(&status["chain_id"]),
        text(&status["checkpoint"]),
    ]);
    let made = init.output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let node = FullNode::start(&cli);
    wait("the wait for a snapshot", &|| log().contains("join_started"));

    let listening = at_validator(&["status", "--peers"]);
    let port = text(&listening["listening"][0]).rsplit('/').next().unwrap();
    let name = format!("localhost:{port}");
    let added = at_full_node(&["node", "peers", "--add", &name]);
    let expected = format!("/dns/localhost/tcp/{port}/p2p/{id}");
    assert_eq!(added.document["persistent"][1], *expected, "{}", added.stderr);
    let has_peer = || at_full_node(&["status", "--peers"]).document["peers"][0]["peer_id"] == id;
    wait("the peer", &has_peer);

    drop(node);
    std::fs::remove_file(cli.path("full/data/peers.json")).unwrap();
    let node = FullNode::start(&cli);
    wait("the peer after a restart", &has_peer);
    drop(node);

    let removed = at_full_node(&["node", "peers", "--remove", id]);
    assert!(list(&removed.document["persistent"]).is_empty());
    let again = at_full_node(&["node", "peers", "--remove", id]);
    assert_contains(&again.assert_error(2, "usage"), "is not in net.persistent");
    let own = format!("{id}@{name}");
    let own = cli.run(&["--home", arg(&validator_home), "node", "peers", "--add", &own]);
    assert_contains(&own.assert_error(2, "usage"), "this node itself");

    let invited = at_validator(&["member", "invite", "--address", &name]);
    for _ in 0..2 {
        let joined = at_full_node(&["join", text(&invited["invitation"]), "--pass-only"]);
        assert_eq!(joined.code, 0, "{}", joined.stderr);
        assert_eq!(at_full_node(&["node", "peers"]).document, added.document);
    }
}
