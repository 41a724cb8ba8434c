//! Goal: one command for each member admits, pays or expels, and repeating it is harmless.
//! Method: run `palisade member` in the homes of a testnet on which only members validate.

use palisade_api::governance::ProposalList;
use palisade_api::members::{Member, MemberList};
use palisade_fixtures::cli::{CommandOutput, arg, list, parse, text};
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::command::assert_contains;
use palisade_protocol::governance::MEMBER_FUNDS;
use palisade_protocol::units::Amount;

/// A voting period that outlasts the test, and the periods that must be longer.
const LONG_VOTES: &str = "voting_blocks = 1_000\nslash_hold_blocks = 2_000\n\
    unbonding_blocks = 5_000";

/// Runs a command in the home of a node.
pub(crate) fn at(net: &Cluster, node: &str, args: &[&str]) -> CommandOutput {
    let home = net.file(&format!("nodes/{node}"));
    net.cli.run(&[&["--home", arg(&home)], args].concat())
}

#[track_caller]
pub(crate) fn succeeds(output: CommandOutput) -> CommandOutput {
    assert_eq!(output.code, 0, "{}", output.stderr);
    output
}

/// Waits until all running nodes have what one of them has now.
pub(crate) fn wait_for_all(net: &Cluster, node: &str) {
    net.wait(&format!("height >= {}", net.height(node)));
}

pub(crate) fn member(net: &Cluster, name: &str) -> Option<Member> {
    let members: MemberList = parse(&net.ask("alice", &["member", "list"]));
    members.named(&name.parse().unwrap()).cloned()
}

#[test]
fn members_admit_an_applicant_and_the_treasury_pays_each_grant_once() {
    let net = Cluster::members_only("admit", LONG_VOTES);
    let genesis = net.file("genesis.toml");
    let hash = &net.endpoints().chain_id;
    let make_home = "set -eu; umask 077; echo secret > password
        palisade --home eve init --chain $1 --genesis-hash $2 --role client
        palisade --home eve --password-file password keys new --role operator";
    succeeds(
        net.cli.script(make_home).args(["bash", arg(&genesis), hash]).output().unwrap().into(),
    );
    let apply = |name| {
        let home = ["--home", "eve", "--password-file", "password"];
        net.cli.json(&[&home[..], &["member", "apply", name, "--validator"]].concat())
    };
    let applied = apply("eve.example");
    let line = text(&applied["application"]);
    let account = text(&applied["account"]);
    let operator = |node: &str| net.validators("alice")[node].operator.to_string();

    let impostor =
        at(&net, "alice", &["member", "admit", text(&apply("bob.example")["application"])]);
    assert_contains(&impostor.assert_error(2, "usage"), "confirm with --yes");
    assert_contains(&impostor.stderr, "bob.example is ALREADY A MEMBER");
    let forged = line.replace("eve.example", "ava.example");
    let refused = at(&net, "alice", &["member", "admit", &forged, "--yes"]);
    assert_contains(&refused.assert_error(2, "api.bad_request"), "was changed");

    let first = succeeds(at(&net, "alice", &["member", "admit", line, "--yes"]));
    assert_contains(&first.stderr, text(&applied["fingerprint"]));
    assert_eq!(first.document["passed"], false);
    let nonce = || net.ask("alice", &["account", "show", &operator("alice")])["next_nonce"].clone();
    let before = nonce();
    assert_eq!(succeeds(at(&net, "alice", &["member", "admit", line])).document, first.document);
    assert_eq!(nonce(), before);

    let proposals = || parse::<ProposalList>(&net.ask("alice", &["gov", "show"])).proposals;
    let admit = ["member", "admit", line, "--yes"];
    wait_for_all(&net, "alice");
    assert_eq!(succeeds(at(&net, "bob", &admit)).document["passed"], false);
    wait_for_all(&net, "bob");
    assert_eq!(net.balance("alice", account), 0);
    assert_eq!(succeeds(at(&net, "carol", &admit)).document["passed"], true);
    wait_for_all(&net, "carol");
    // A vote that comes too late neither opens another proposal nor pays again.
    assert_eq!(succeeds(at(&net, "dave", &admit)).document["passed"], true);
    wait_for_all(&net, "dave");
    let grant = MEMBER_FUNDS.saturating_add(net.genesis().params.self_bond_min);
    assert_eq!(net.balance("alice", account), grant.0);
    assert_eq!(proposals().len(), 1);
    let eve = member(&net, "eve.example").unwrap();
    assert_eq!((eve.account.to_string().as_str(), eve.may_validate), (account, true));

    let further = Amount::pal(500);
    for (node, passed) in [("alice", false), ("bob", false), ("carol", true)] {
        let args = ["member", "grant", "eve.example", "500PAL", "--yes"];
        assert_eq!(succeeds(at(&net, node, &args)).document["passed"], passed, "{node}");
        wait_for_all(&net, node);
    }
    let granted = grant.saturating_add(further);
    assert_eq!(net.balance("alice", account), granted.0);
    assert_eq!(net.compartments("alice").treasury, net.genesis().treasury.saturating_sub(granted));
    net.assert_holds(&["supply_conserved"]);
}

#[test]
fn an_expulsion_needs_a_quorum_of_those_who_stay() {
    let net = Cluster::members_only("expel", LONG_VOTES);
    net.testnet("fault", &["kill", "dave"]);
    // Alice and bob would have exactly two thirds.
    let refused = at(&net, "alice", &["member", "expel", "carol.example", "--yes"]);
    assert_contains(&refused.assert_error(5, "quorum.at_risk"), "not voting: dave");
    at(&net, "alice", &["member", "expel", "nobody.example"]).assert_error(5, "gov.bad_action");

    // One file that is signed offline both proposes and votes.
    let expel = ["member", "expel", "dave.example", "--yes"];
    let written = succeeds(at(&net, "alice", &[&expel[..], &["--unsigned", "unsigned"]].concat()));
    assert_contains(&written.stderr, "with 3 validators, each can stop the chain");
    let signed =
        succeeds(at(&net, "alice", &["account", "sign", "unsigned", "--to", "signed", "--yes"]));
    assert_contains(&signed.stderr, "propose to expel dave.example");
    succeeds(at(&net, "alice", &["account", "broadcast", "signed", "--wait"]));
    for (node, passed) in [("bob", false), ("carol", true), ("alice", true)] {
        let voted = succeeds(at(&net, node, &expel));
        assert_eq!(voted.document["passed"], passed, "{node}");
    }
    assert_eq!(member(&net, "dave.example"), None);

    // Voters are told that a name was expelled, whichever command they vote with.
    let apply = |name| {
        let applied = succeeds(at(&net, "dave", &["member", "apply", name, "--validator"]));
        text(&applied.document["application"]).to_owned()
    };
    let taken = at(&net, "alice", &["member", "admit", &apply("bob.example")]);
    assert_contains(&taken.stderr, "its listings are suspended");
    let again = at(&net, "alice", &["member", "admit", &apply("dave.example"), "--yes"]);
    assert_contains(&succeeds(again).stderr, "was EXPELLED by proposal");
    wait_for_all(&net, "alice");
    let id = parse::<ProposalList>(&net.ask("bob", &["gov", "show"])).proposals[0].id.to_string();
    let unconfirmed = at(&net, "bob", &["gov", "vote", &id, "yes"]);
    assert_contains(&unconfirmed.assert_error(2, "usage"), "confirm with --yes");
    assert_contains(&unconfirmed.stderr, "was EXPELLED by proposal");

    // A successor has the members that remain, and one that is left out no longer validates.
    net.testnet("fault", &["kill", "alice"]);
    let export =
        ["chain", "genesis", "export", "--name", "palisade-local-2", "--without", "carol.example"];
    let successor = succeeds(at(&net, "alice", &[&export[..], &["--force"]].concat())).document;
    assert_eq!(successor["access"], "members");
    let rows = list(&successor["members"]).iter();
    let members: Vec<_> =
        rows.map(|row| (text(&row["name"]), row["may_validate"] == true)).collect();
    let expected = [
        ("alice.example", true),
        ("audit.example", false),
        ("bank.example", false),
        ("bob.example", true),
        ("carol.example", false),
    ];
    assert_eq!(members, expected);
}

#[test]
fn a_wallet_is_added_with_its_consent_and_can_leave() {
    let net = Cluster::members_only("wallets", "");
    let address = net.account("faucet").address;
    let as_wallet = |args: &[&str]| {
        net.try_ask("alice", &[&["--key", "faucet", "member", "wallet"], args].concat())
    };
    let wallets = || member(&net, "alice.example").unwrap().wallets;
    as_wallet(&["--accept", "alice.example"]).assert_error(5, "member.no_offer");
    succeeds(at(&net, "alice", &["member", "wallet", "--add", &address, "--unsigned", "unsigned"]));
    let signed =
        succeeds(at(&net, "alice", &["account", "sign", "unsigned", "--to", "signed", "--yes"]));
    assert_contains(&signed.stderr, &format!("let {address} submit jobs"));
    succeeds(at(&net, "alice", &["account", "broadcast", "signed", "--wait"]));
    assert_eq!(wallets(), []);
    succeeds(as_wallet(&["--accept", "alice.example"]));
    assert_eq!(wallets(), [address.parse().unwrap()]);

    let page = |path: &str| net.sdk().transport().get_text(path).unwrap();
    wait_for_all(&net, "alice");
    assert_contains(&page(&format!("/accounts/{address}")), ">alice.example</bdi>");
    assert_contains(&page("/members"), "Only members may validate");
    assert_eq!(net.ask("alice", &["chain", "show", "--params"])["access"], "members");

    let by_other = at(&net, "bob", &["member", "wallet", "--remove", &address]);
    by_other.assert_error(5, "member.unknown_wallet");
    succeeds(as_wallet(&["--remove", &address]));
    assert_eq!(wallets(), []);
}
