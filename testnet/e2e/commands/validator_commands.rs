//! Goal: an operator adds and withdraws stake by amount, also with an offline key, and does not stop all
//! jobs by mistake. Method: a members' chain with one validator.

use palisade_fixtures::cli::number;
use palisade_fixtures::command::assert_contains;
use palisade_protocol::units::Amount;

use crate::model_deposits::{as_operator, sign_and_send, start_members_chain, succeeds};

#[test]
fn stake_is_bonded_and_withdrawn_by_amount() {
    let node = start_members_chain();
    let status = || succeeds(as_operator(&node, "status --validator"));
    succeeds(as_operator(&node, "status --until earning"));
    let before = number(&status()["stake"]);
    succeeds(as_operator(&node, "validator bond 5PAL"));
    let joined = as_operator(&node, &format!("join --self-bond {before}upal"));
    assert_contains(&joined.stderr, "nothing to do: palval1");
    assert_contains(&joined.stderr, "--self-bond has no effect");
    succeeds(joined);
    as_operator(&node, "join --unsigned unsigned").assert_error(5, "tx.inapplicable");
    succeeds(as_operator(&node, "validator unbond 2PAL --unsigned unsigned"));
    assert_contains(&sign_and_send(&node), "withdraw 2 PAL from the stake of this key's validator");
    let after = status();
    assert_eq!(number(&after["stake"]), before + Amount::pal(3).0);

    let nearly_all = format!("validator unbond {}upal", number(&after["stake"]) - 1);
    as_operator(&node, &nearly_all).assert_error(5, "staking.below_min_bond");
    assert_eq!(status()["stake"], after["stake"]);
    succeeds(as_operator(&node, "validator unbond --all"));
    let gone = status();
    assert_eq!(gone["state"], "unbonding");
    assert_eq!(gone["stake"], "0");
}

#[test]
fn a_drain_that_stops_all_jobs_must_be_forced() {
    let node = start_members_chain();
    succeeds(as_operator(&node, "status --until earning"));
    assert_contains(
        &as_operator(&node, "node drain").assert_error(5, "node.drain_stops_jobs"),
        "--force",
    );
    assert_eq!(node.json("/v1/status")["quiet"], false);
    assert_eq!(succeeds(as_operator(&node, "node drain --force"))["drained"], true);
}
