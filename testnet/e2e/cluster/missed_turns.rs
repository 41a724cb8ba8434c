//! Goal: a validator that votes but whose proposals fail is unhealthy, and healthy again once they succeed.
//! Method: its clock is five seconds ahead, which is too little for the check of the clock.

use palisade_clock::OFFSET_FILE_VARIABLE;
use palisade_fixtures::cli::arg;
use palisade_fixtures::cluster::Cluster;

use crate::extra_node::ExtraNode;

#[test]
#[ignore = "long: several rounds must time out"]
fn long_a_validator_whose_clock_is_ahead_fails_its_check() {
    let net = Cluster::up("missed-turns");
    net.wait("height >= 2 && all(signing, validators)");
    net.testnet("fault", &["kill", "mallory"]);
    let (home, offset) = (net.file("nodes/mallory"), net.cli.path("offset"));
    std::fs::write(&offset, "5000").unwrap();
    let mut command = net.cli.command(&["--home", arg(&home)]);
    command.env(OFFSET_FILE_VARIABLE, &offset);
    let node = ExtraNode::run(&net, command);
    let check = || net.try_ask_at(&node.api, &["status", "--check"]);
    net.wait_until("the check fails", || check().stderr.contains("check.turns"));
    std::fs::write(&offset, "0").unwrap();
    net.wait_until("the check passes", || check().code == 0);
}
