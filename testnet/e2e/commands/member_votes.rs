//! Goal: the treasury pays what `member admit` and `member grant` show, once, and a command that comes late
//! does not open a decided matter again. Method: a members' chain whose only validator decides alone.

use palisade_fixtures::cli::{list, number, text};
use palisade_fixtures::command::assert_contains;
use palisade_fixtures::node::SingleNode;
use palisade_protocol::governance::MEMBER_FUNDS;
use palisade_protocol::units::Amount;

use crate::model_deposits::{as_client, as_operator, shown, start_members_chain, succeeds};

/// The command that admits `client-77` as `eve.example`. That account has no money.
fn admission(node: &SingleNode) -> String {
    let applied = succeeds(as_client(node, "--key client-77 member apply eve.example"));
    format!("member admit {}", text(&applied["application"]))
}

fn balance(node: &SingleNode) -> u64 {
    number(&succeeds(as_client(node, "account show client-77"))["balance"])
}

fn proposals(node: &SingleNode) -> usize {
    list(&node.json("/v1/proposals")["proposals"]).len()
}

#[test]
fn each_grant_is_paid_once() {
    let node = start_members_chain();
    let treasury = || number(&node.json("/v1/members")["treasury"]);
    let before = treasury();
    let admit = admission(&node);
    let greedy = as_operator(&node, &format!("{admit} --grant {}upal", before + 1));
    assert_contains(&greedy.stderr, "warning: the treasury has only");
    greedy.assert_error(2, "usage");
    for _ in 0..2 {
        let voted = succeeds(as_operator(&node, &format!("{admit} --yes")));
        assert_eq!(number(&voted["grant"]), MEMBER_FUNDS.0);
        assert_eq!(balance(&node), MEMBER_FUNDS.0);
    }
    for (options, pal) in [("--yes", 5), ("--yes", 5), ("--yes --again", 10)] {
        let voted =
            succeeds(as_operator(&node, &format!("member grant eve.example 5PAL {options}")));
        assert_eq!(voted["passed"], true);
        assert_eq!(balance(&node), MEMBER_FUNDS.0 + Amount::pal(pal).0);
    }
    assert_eq!(proposals(&node), 3);
    assert_eq!(treasury(), before - balance(&node));
    assert_contains(&shown(&node, "member list"), "the treasury has ");
    assert_contains(&shown(&node, "gov show"), "grant eve.example 5 PAL from the treasury");
    let too_much = as_operator(&node, &format!("member grant eve.example {before}upal --yes"));
    assert_contains(&too_much.assert_error(5, "gov.bad_action"), "the treasury has");

    for (action, reason) in [
        ("--set nope=1", "cannot change nope"),
        ("--set seat_base=1", "one proposal can set it to"),
        ("--guardian client-1", "different addresses"),
        ("--resume", "not paused"),
    ] {
        for sender in ["", " --unsigned unsigned"] {
            let refused = as_operator(&node, &format!("gov propose {action}{sender}"));
            assert_contains(&refused.assert_error(5, "gov.bad_action"), reason);
        }
    }
    std::fs::write(node.dir.path().join("reasons"), "other reasons").unwrap();
    succeeds(as_operator(&node, "gov propose --pause"));
    let repeated = as_operator(&node, "gov propose --pause --text reasons --unsigned unsigned");
    assert_contains(&repeated.stderr, "--text has no effect, because proposal 4");
}

#[test]
fn a_late_vote_after_an_expulsion_is_refused_with_the_reason() {
    let node = start_members_chain();
    let admit = admission(&node);
    succeeds(as_operator(&node, &format!("{admit} --grant 1PAL --yes")));
    // Only the first of the file's two transactions is sent, which leaves a proposal without a vote.
    succeeds(as_operator(&node, "member grant eve.example 9PAL --yes --unsigned unsigned"));
    succeeds(as_operator(&node, "account sign unsigned --to signed --yes"));
    let file = node.dir.path().join("signed");
    let signed = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, signed.lines().next().unwrap()).unwrap();
    succeeds(as_operator(&node, "account broadcast signed --wait"));
    succeeds(as_operator(&node, "member expel eve.example --yes"));

    let reason = "proposal 3 passed first, to expel eve.example";
    assert_contains(&as_operator(&node, "gov vote 2 yes").assert_error(5, "gov.not_open"), reason);
    assert_contains(&shown(&node, "gov show 2"), reason);
    let late = as_operator(&node, &format!("{admit} --yes")).assert_error(5, "gov.not_open");
    assert_contains(&late, "proposal 3 passed later, to expel eve.example");
    assert_contains(&late, "--again");
    assert_eq!(proposals(&node), 3);

    let again = as_operator(&node, &format!("{admit} --yes --again"));
    assert_contains(&again.stderr, "was EXPELLED by proposal 3");
    assert_eq!(succeeds(again)["passed"], true);
}
