//! Access control: only the members' nodes get the chain, and none of them is locked out by being behind.

use std::fmt::Write as _;
use std::fs;
use std::net::UdpSocket;
use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_api::status::Status;
use palisade_fixtures::cli::{list, parse, text};
use palisade_fixtures::client::get;
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_node::config::Config;

use super::membership::JoinProcess;
use super::{rules, start};
use crate::extra_node::ExtraNode;
use crate::member_commands::{at, succeeds, wait_for_all};

const FOUNDER: &str = "alice";
/// The home of the full node.
const HOST: [&str; 4] = ["--home", "host", "--password-file", "password"];
/// A node forgets a replaced key after fewer blocks than this.
const OLD_KEY_BLOCKS: u64 = 80;

/// Longer than a pass or an invitation lasts.
const MONTH: Duration = Duration::from_secs(31 * 24 * 3_600);

fn found(name: &'static str) -> Cluster {
    found_with(name, &[FOUNDER])
}

/// The nodes get a clock that [`let_a_month_pass`] can move.
fn found_with(name: &'static str, validators: &[&str]) -> Cluster {
    let mut manifest = "chain_name = \"palisade-local-1\"\naccess = \"members\"\n\
        [genesis]\nblock_time = \"200ms\"\n\
        voting_ms = 600_000\nslash_hold_ms = 1_200_000\nunbonding_ms = 3_600_000\n"
        .to_owned();
    for validator in validators {
        writeln!(manifest, "[node.{validator}]").unwrap();
    }
    let mut net = Cluster::planned(name);
    net.cli.set_clock_ahead(Duration::ZERO);
    net.start_manifest(&manifest);
    net.wait("height >= 2");
    net
}

/// Moves the nodes' clocks, by which passes expire. The running nodes restart, because a process does not
/// believe a clock that jumps. The chain's own time gains at most a minute in a block, so this waits only
/// until that has outlasted the unbonding period.
fn let_a_month_pass(net: &mut Cluster, running: &[&str]) {
    let height = net.height(FOUNDER);
    let unbonded_ms = net.block(FOUNDER, height).time_ms.0 + net.genesis().params.unbonding_ms.0;
    for node in running {
        net.testnet("fault", &["kill", node]);
    }
    net.cli.set_clock_ahead(MONTH);
    for node in running {
        net.testnet("fault", &["resume", node]);
    }
    wait_for_height(net, &net.api(FOUNDER), height);
    net.wait_until("the unbonding period has passed", || {
        net.block(FOUNDER, net.height(FOUNDER)).time_ms.0 > unbonded_ms
    });
}

fn invite(net: &Cluster) -> String {
    let invited = succeeds(at(net, FOUNDER, &["member", "invite"]));
    text(&invited.document["invitation"]).to_owned()
}

/// Creates the home of a full node, for which a stranger needs only an address and the chain's id.
fn make_full_node(net: &Cluster) {
    let mut script = net.cli.script(
        "set -eu; umask 077; echo secret > password
        palisade --home host init --chain $1 --genesis-hash $2 --role full --listen 127.0.0.1:0
        palisade --home host --password-file password keys new --role peer",
    );
    script.args(["bash", &net.endpoint(FOUNDER).p2p, &net.endpoints().chain_id]);
    succeeds(script.output().unwrap().into());
    let config = fs::read_to_string(net.cli.path("host/node.toml")).unwrap();
    assert!(toml::from_str::<Config>(&config).unwrap().net.allow_private, "{config}");
}

fn at_full_node(net: &Cluster, args: &[&str]) -> serde_json::Value {
    net.cli.json(&[&HOST, args].concat())
}

fn status(net: &Cluster, api: &str) -> Option<Status> {
    let output = net.try_ask_at(api, &["status"]);
    (output.code == 0).then(|| parse(&output.document))
}

/// Waits until `palisade status` repeats a refusal, and returns the height of that node.
fn wait_for_refusal(net: &Cluster, api: &str, reason: &str) -> u64 {
    net.wait_until(reason, || {
        let mut checks = status(net, api).into_iter().flat_map(|status| status.checks);
        checks.any(|it| it.code == Some(ErrorCode::CheckRefused) && it.detail.contains(reason))
    });
    let status = status(net, api).unwrap();
    let has_code = |code| status.checks.iter().any(|it| it.code == Some(code));
    let blames_others = has_code(ErrorCode::CheckRefused) && has_code(ErrorCode::CheckValidators);
    assert!(!blames_others, "{:?}", status.checks);
    status.height.0
}

fn wait_for_height(net: &Cluster, api: &str, height: u64) {
    net.wait_until("the node has caught up", || {
        status(net, api).is_some_and(|status| status.height.0 >= height)
    });
}

/// Afterwards the founder has no key that an earlier state knows.
fn replace_session_key(net: &Cluster) {
    let session_key = || net.validators(FOUNDER)[FOUNDER].session_pk;
    let old = session_key();
    succeeds(at(net, FOUNDER, &["validator", "rotate", "--role", "session"]));
    net.wait_until("the new key is in effect", || session_key() != old);
    net.wait(&format!("height >= {}", net.height(FOUNDER) + OLD_KEY_BLOCKS));
}

fn admit<'a>(net: &'a Cluster, invitation: &str) -> JoinProcess<'a> {
    let mut newcomer = JoinProcess::start(net, invitation);
    succeeds(at(net, FOUNDER, &["member", "admit", &newcomer.wait_for_application(), "--yes"]));
    newcomer.wait_for_success();
    newcomer
}

/// The full node is first a stranger. It then stands for a node of dave that has kept an invitation.
#[test]
fn a_stranger_and_an_expelled_member_get_no_blocks_and_are_told_why() {
    let net = start("access", &rules());
    make_full_node(&net);
    let full = ExtraNode::spawn(&net, net.cli.command(&HOST));
    assert_eq!(wait_for_refusal(&net, &full.api, "it has no pass"), 0);
    at_full_node(&net, &["join", "--pass-only", &invite(&net)]);
    wait_for_height(&net, &full.api, net.height(FOUNDER));

    for node in ["bob", "carol", FOUNDER] {
        succeeds(at(&net, node, &["member", "expel", "dave.example", "--yes"]));
        if node != FOUNDER {
            wait_for_all(&net, node);
        }
    }
    let expelled = net.api("dave");
    wait_for_refusal(&net, &expelled, "not from a current member");
    wait_for_refusal(&net, &full.api, "expelled since");
    let peers = |node| get(&net.api(node), "/v1/peers").body;
    for node in [FOUNDER, "bob", "carol"] {
        net.wait_until("only members are peers", || list(&peers(node)["peers"]).len() == 2);
        assert!(list(&peers(node)["bans"]).is_empty());
    }
    let closed_at = net.height(FOUNDER);
    net.wait(&format!("height({FOUNDER}) >= {}", closed_at + 10));
    for api in [&expelled, &full.api] {
        assert!(status(&net, api).unwrap().height.0 <= closed_at);
    }

    at_full_node(&net, &["join", "--pass-only", &invite(&net)]);
    wait_for_height(&net, &full.api, net.height(FOUNDER));
}

/// Method: the founder's UDP port swallows all packets, as a firewall does.
#[test]
fn a_firm_that_reaches_the_chain_only_by_tcp_joins_with_one_command() {
    let net = found("only-tcp");
    let invitation = invite(&net);
    assert!(invitation.contains("/udp/8640/") && invitation.contains("/tcp/8640/"));
    net.testnet("fault", &["kill", FOUNDER]);
    let file = net.file("nodes/alice/node.toml");
    let mut config: Config = toml::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
    config.net.listen.retain(|address| address.contains("/tcp/"));
    fs::write(file, toml::to_string(&config).unwrap()).unwrap();
    let ip = net.endpoint(FOUNDER).p2p.split('/').nth(2).unwrap();
    let _silent = UdpSocket::bind((ip, 8640)).unwrap();
    net.testnet("fault", &["resume", FOUNDER]);

    let _newcomer = admit(&net, &invitation);
    let peers = net.cli.json(&["--home", "eve", "status", "--peers"]);
    assert!(text(&peers["peers"][0]["address"]).contains("/tcp/"), "{peers}");
    let listening = peers["listening"].to_string();
    assert!(listening.contains("/udp/8651/") && listening.contains("/tcp/8651"), "{listening}");
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_full_node_that_was_off_for_a_month_while_members_and_keys_changed_catches_up() {
    let mut net = found("was-off");
    make_full_node(&net);
    let created = at_full_node(&net, &["keys", "new", "--role", "wallet", "--name", "pass"]);
    let wallet = text(&created["address"]);
    net.ask(FOUNDER, &["account", "transfer", wallet, "1PAL"]);
    succeeds(at(&net, FOUNDER, &["member", "wallet", "--add", wallet]));
    at_full_node(
        &net,
        &["--api", &net.api(FOUNDER), "member", "wallet", "--accept", "alice.example"],
    );
    drop(ExtraNode::run(&net, net.cli.command(&HOST)));

    let_a_month_pass(&mut net, &[FOUNDER]);
    succeeds(at(&net, FOUNDER, &["member", "expel", "audit.example", "--yes"]));
    replace_session_key(&net);
    let full = ExtraNode::run(&net, net.cli.command(&HOST));
    wait_for_height(&net, &full.api, net.height(FOUNDER));
    let log = fs::read_to_string(net.cli.path("host.log")).unwrap();
    assert!(log.contains("peer_refused"), "it has known the founder all along: {log}");
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_validator_that_was_off_for_a_month_while_members_and_keys_changed_votes_again() {
    let mut net = found_with("month-away", &NAMES);
    net.wait("all(signing, validators)");
    net.testnet("fault", &["kill", "dave"]);
    let_a_month_pass(&mut net, &[FOUNDER, "bob", "carol"]);
    for node in ["bob", "carol", FOUNDER] {
        succeeds(at(&net, node, &["member", "expel", "audit.example", "--yes"]));
        if node != FOUNDER {
            wait_for_others(&net, node);
        }
    }
    replace_session_key(&net);

    net.testnet("fault", &["resume", "dave"]);
    wait_for_height(&net, &net.api("dave"), net.height(FOUNDER));
    // From now on, no block has enough votes without it.
    net.testnet("fault", &["kill", "carol"]);
    wait_for_height(&net, &net.api(FOUNDER), net.height(FOUNDER) + 5);
}

/// Waits until the founder and carol have the newest block of `node`.
fn wait_for_others(net: &Cluster, node: &str) {
    let height = net.height(node);
    for other in [FOUNDER, "carol"] {
        wait_for_height(net, &net.api(other), height);
    }
}

/// The backup knows neither the other member, nor the founder's own key.
#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_founder_that_is_restored_from_its_first_day_catches_up() {
    let net = found("first-day");
    succeeds(at(&net, FOUNDER, &["node", "backup", "--to", "backup"]));
    replace_session_key(&net);
    let _newcomer = admit(&net, &invite(&net));
    let height = net.height(FOUNDER);
    // The next blocks need the newcomer, which therefore has this one.
    net.wait(&format!("height >= {}", height + 2));

    net.testnet("fault", &["kill", FOUNDER]);
    succeeds(at(&net, FOUNDER, &["node", "restore", "backup"]));
    net.testnet("fault", &["resume", FOUNDER]);
    let api = net.api(FOUNDER);
    wait_for_height(&net, &api, height);
    net.wait_until("the founder recognises the newcomer", || {
        list(&get(&api, "/v1/peers").body["peers"]).iter().any(|peer| peer["role"] == "validator")
    });
    let log = fs::read_to_string(net.file("nodes/alice/log.jsonl")).unwrap();
    assert!(log.contains("peer_refused"), "it has known the newcomer all along");
}
