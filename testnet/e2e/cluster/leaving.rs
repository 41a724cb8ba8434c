//! Goal: a validator cannot withdraw to below the minimum bond, and after it has left, `palisade status
//! --check` suggests the right next command. Method: unbond in the home of a testnet node, and check the hints.

use palisade_fixtures::cli::{CommandOutput, arg};
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT, poll};
use palisade_fixtures::metrics::required_metric;

const LEAVER: &str = "dave";

#[test]
fn status_suggests_the_next_command_after_unbonding() {
    let net = Cluster::up("leaving");
    net.wait("height >= 2 && agree");
    let home = net.file(&format!("nodes/{LEAVER}"));
    let run =
        |args: &[&str]| -> CommandOutput { net.cli.run(&[&["--home", arg(&home)], args].concat()) };
    let transact = |args: &[&str]| {
        let output = run(args);
        assert_eq!(output.code, 0, "{args:?}: {}\n{}", output.stderr, net.logs());
    };
    let wait_for_hint = |code: &str| {
        let found = poll(WAIT_TIMEOUT, || {
            let output = run(&["status", "--check"]);
            (output.error_code()?.as_str() == code).then_some(output)
        });
        let found = found.unwrap_or_else(|| panic!("timed out waiting for {code}\n{}", net.logs()));
        found.assert_error(8, code)
    };

    run(&["validator", "unbond", "950PAL"]).assert_error(5, "staking.below_min_bond");
    transact(&["validator", "unbond", "900PAL"]);
    transact(&["validator", "unbond", "100PAL"]);
    assert!(wait_for_hint("check.left").contains("palisade --home NEW join"));
    // Alerts rest on these, and must not page a firm that has left.
    let metrics = &net.endpoint(LEAVER).metrics;
    assert!(required_metric(metrics, "validator_left", &[]) > 0.0);
    assert!(required_metric(metrics, "check_ok", &[("check", "jail")]) > 0.0);

    // Joining again with the old keys fails with the reason and a hint.
    let operator = net.validators("alice")[LEAVER].operator.to_string();
    net.ask("alice", &["account", "transfer", &operator, "200PAL"]);
    let join = ["join", "--self-bond", "100PAL", "--yes"];
    let message = run(&join).assert_error(5, "staking.key_taken");
    assert!(message.contains("palisade --home NEW init"), "{message}");
}
