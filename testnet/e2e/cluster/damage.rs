//! Goal: a testnet can be used and stopped even if a node has died or its files are damaged.
//! Method: create one testnet with two concurrent commands, kill its first node, corrupt that
//! node's files, and finally truncate `plan.json`, the testnet's description of its nodes.

use std::process::Stdio;

use palisade_fixtures::cli::{CommandOutput, arg, parse, text};
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::paths::example;

#[test]
fn damaged_testnet_can_be_used_and_stopped() {
    let mut net = create_twice_concurrently();
    jobs_go_to_a_node_that_is_ready(&net);
    damaged_peer_files_are_set_aside(&mut net);
    a_damaged_state_is_rebuilt(&mut net);
    let plan = net.file("plan.json");
    let contents = std::fs::read(&plan).unwrap();
    std::fs::write(&plan, &contents[..contents.len() / 2]).unwrap();
    for args in [&["status"][..], &["fault", "kill", "bob"]] {
        let message = net.try_testnet(args[0], &args[1..]).assert_error(4, "testnet.unavailable");
        assert!(message.contains("plan.json"), "{message}");
    }
    assert_eq!(net.testnet("down", &[])["was_up"], true);
    assert_eq!(net.testnet("down", &[])["was_up"], false);
}

/// If two commands create a testnet of the same name at once, one starts it. The other reports that
/// the name is in use, or finds the testnet running.
fn create_twice_concurrently() -> Cluster {
    let mut net = Cluster::planned("damage");
    let up = || {
        let mut command =
            net.cli.command(&["testnet", "up", "--detach", "--no-gateway", "--name", "damage"]);
        let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().unwrap()
    };
    let both = [up(), up()].map(|child| CommandOutput::from(child.wait_with_output().unwrap()));
    let (succeeded, failed): (Vec<CommandOutput>, Vec<CommandOutput>) =
        both.into_iter().partition(|output| output.code == 0);
    match (&succeeded[..], &failed[..]) {
        ([first, second], []) => assert_eq!(first.document, second.document),
        ([_], [other]) => drop(other.assert_error(4, "testnet.unavailable")),
        _ => panic!("{failed:?}"),
    }
    net.endpoints = Some(parse(&succeeded[0].document));
    net.wait("height >= 2 && agree");
    net
}

/// With the first node down, `run` uses another node, and a fault that does not apply fails with
/// a proper error. Leaves alice down.
fn jobs_go_to_a_node_that_is_ready(net: &Cluster) {
    net.testnet("fault", &["kill", "alice"]);
    let model = example("demo/echo.onnx");
    let input = example("demo/echo-x.npy");
    let accepted = net.cli.json(&["--net", "damage", "run", "--no-wait", arg(&model), arg(&input)]);
    assert!(accepted["job"].is_string(), "{accepted}");
    net.try_testnet("fault", &["pause", "alice"]).assert_error(4, "testnet.unavailable");
}

/// A node renames peer files that it cannot parse, and starts without them.
fn damaged_peer_files_are_set_aside(net: &mut Cluster) {
    for name in ["bans.json", "peers.json"] {
        std::fs::write(net.file(&format!("nodes/alice/data/{name}")), "").unwrap();
    }
    net.testnet("fault", &["resume", "alice"]);
    net.wait("up(alice) && synced(alice)");
    assert_eq!(text(&net.process("alice")["state"]), "running");
    assert_eq!(text(&net.process("alice")["validator"]), "active");
    let renamed = net.file("nodes/alice/data/bans.json.damaged");
    assert!(renamed.exists());
}

/// A node whose state database is damaged sets it aside and replays its blocks.
fn a_damaged_state_is_rebuilt(net: &mut Cluster) {
    net.testnet("fault", &["kill", "alice"]);
    let state = net.file("nodes/alice/data/state");
    let files = std::fs::read_dir(&state).unwrap().map(|entry| entry.unwrap().path());
    for file in files.filter(|path| path.is_file()) {
        let length = std::fs::metadata(&file).unwrap().len();
        let noise: Vec<u8> = (0..length).map(|at| (at * at % 251) as u8).collect();
        std::fs::write(&file, noise).unwrap();
    }
    net.testnet("fault", &["resume", "alice"]);
    net.wait("up(alice) && synced(alice)");
    assert_eq!(text(&net.process("alice")["state"]), "running");
    assert!(net.file("nodes/alice/data/state.bad-1").is_dir());
}
