//! Goal: a validator that votes but whose proposals fail is unhealthy, and healthy again once they succeed.
//! Method: its clock is five seconds ahead, which is too little for the check of the clock.

use palisade_clock::OFFSET_FILE_VARIABLE;
use palisade_fixtures::cli::arg;
use palisade_fixtures::cluster::Cluster;

use crate::extra_node::ExtraNode;

/// The wait after a missed turn doubles up to 60 times `pass_over_ms`, here six seconds. The preset's five
/// minutes would outlast the test. Dave has a quarter of the stake, which is too much to be jailed.
const MANIFEST: &str = r#"
chain_name = "palisade-local-1"
[genesis]
block_time = "500ms"
pass_over_ms = 100
[node.alice]
[node.bob]
[node.carol]
[node.dave]
"#;

#[test]
#[ignore = "long: several rounds must time out"]
fn long_a_validator_whose_clock_is_ahead_fails_its_check() {
    let net = Cluster::of_manifest("missed-turns", MANIFEST);
    net.wait("height >= 2 && all(signing, validators)");
    net.testnet("fault", &["kill", "dave"]);
    let home = net.file("nodes/dave");
    let offset = net.cli.path("offset");
    std::fs::write(&offset, "5000").unwrap();
    let mut command = net.cli.command(&["--home", arg(&home)]);
    command.env(OFFSET_FILE_VARIABLE, &offset);
    let node = ExtraNode::run(&net, command);
    let check = || net.try_ask_at(&node.api, &["status", "--check"]);
    net.wait_until("the check fails, but the validator can earn", || {
        let output = check();
        output.stderr.contains("check.turns") && output.document["can_earn"] == true
    });
    std::fs::write(&offset, "0").unwrap();
    net.wait_until("the check passes", || check().code == 0);
}
