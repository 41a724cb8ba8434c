//! Admissions and expulsions. They depend on no particular member, and no older vote reverses them.

use std::fs::{self, File};
use std::process::Child;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_api::governance::ProposalList;
use palisade_api::validators::ValidatorState;
use palisade_fixtures::cli::{parse, text};
use palisade_fixtures::client::{Client, JobFiles};
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT, poll};
use palisade_keystore::file::write_private;
use palisade_protocol::governance::{MEMBER_FUNDS, ProposalState};
use serde_json::Value;

use super::{paid_validators, rules, start, submit, wait_for_success};
use crate::member_commands::{at, member, succeeds, wait_for_all};

const NEWCOMER: &str = "eve.example";

/// A running `palisade join`. Dropping it kills the command, and the node that it has started.
pub(super) struct JoinProcess<'a> {
    net: &'a Cluster,
    join: Child,
}

impl<'a> JoinProcess<'a> {
    pub(super) fn start(net: &'a Cluster, invitation: &str) -> Self {
        write_private(&net.cli.path("password"), b"a long enough password").unwrap();
        // No other test listens on an address of this testnet.
        let ip = net.endpoint("alice").p2p.split('/').nth(2).unwrap();
        let mut join = net.cli.script(r#"exec palisade --output jsonl "$@""#);
        join.args(["bash", "--home", "eve", "--password-file", "password", "join", invitation]);
        join.args(["--name", NEWCOMER, "--address", &format!("{ip}:8651")]);
        join.env("PALISADE__API__LISTEN", format!("{ip}:8650"));
        join.env("PALISADE__METRICS__LISTEN", "127.0.0.1:0");
        join.env("PALISADE__STORAGE__RESERVE", "64MiB");
        join.stdout(File::create(net.cli.path("join.out")).unwrap());
        join.stderr(File::create(net.cli.path("join.log")).unwrap());
        Self { net, join: join.spawn().unwrap() }
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.net.cli.path(file)).unwrap_or_default()
    }

    pub(super) fn wait_for_application(&self) -> String {
        let first_line = || serde_json::from_str(self.read("join.out").lines().next()?).ok();
        let applied: Value =
            poll(WAIT_TIMEOUT, first_line).unwrap_or_else(|| panic!("{}", self.read("join.log")));
        text(&applied["application"]).to_owned()
    }

    /// Waits until the command has ended, which it does once its validator earns.
    pub(super) fn wait_for_success(&mut self) {
        let status = poll(WAIT_TIMEOUT, || self.join.try_wait().unwrap());
        assert!(status.is_some_and(|it| it.success()), "{status:?}: {}", self.read("join.log"));
    }
}

impl Drop for JoinProcess<'_> {
    fn drop(&mut self) {
        // Best effort: a panic here would hide the original one.
        drop(self.join.kill());
        drop(self.join.wait());
        let lock = self.read("eve/run/lock");
        if let Some(pid) = lock.trim().strip_prefix("pid=").and_then(|pid| pid.parse().ok()) {
            kill(Pid::from_raw(pid), Signal::SIGKILL).ok();
        }
    }
}

/// Carol stands for the founder, whom no rule tells from the others. None of the three that vote has the
/// money for a bond.
#[test]
fn three_of_four_admit_a_fifth_while_the_founder_is_away() {
    const VOTERS: [&str; 3] = ["alice", "bob", "dave"];
    let params = rules();
    let net = start("fifth", &params);
    let digits = JobFiles::digits(&net);
    let client = Client::new(&net, "client-0");
    net.testnet("fault", &["kill", "carol"]);

    let invited = succeeds(at(&net, "alice", &["member", "invite"])).document;
    let mut newcomer = JoinProcess::start(&net, text(&invited["invitation"]));
    let application = newcomer.wait_for_application();
    // The port was only in the command's environment.
    assert!(newcomer.read("eve/node.toml").contains(":8650\""));
    for node in VOTERS {
        assert!(net.operator_balance(node) < params.self_bond_min.0);
        succeeds(at(&net, node, &["member", "admit", &application, "--yes"]));
        wait_for_all(&net, node);
    }
    let grant = MEMBER_FUNDS.saturating_add(params.self_bond_min);
    assert_eq!(net.compartments("alice").treasury, net.genesis().treasury.saturating_sub(grant));

    let row = || net.validators("alice").remove(NEWCOMER);
    net.wait_until("the newcomer is registered", || row().is_some());
    let meanwhile = submit(&client, &digits);
    net.wait_until("the newcomer is in the set that starts jobs", || {
        let newcomer = row().unwrap().id;
        let entry = client.registry_entry(&digits.model.root());
        let is_holder = entry.holders.iter().any(|holder| holder.validator == newcomer);
        let is_in_set = entry.validators == 5;
        assert!(is_holder || !is_in_set, "it has power before it has the model: {entry:?}");
        assert!(entry.held_power >= entry.needed_power, "the model is not ready: {entry:?}");
        is_in_set
    });
    newcomer.wait_for_success();
    wait_for_success(&net, &meanwhile);

    // A result now needs four of five.
    let job = wait_for_success(&net, &submit(&client, &digits));
    assert_eq!(paid_validators(&job), ["alice", "bob", "dave", NEWCOMER]);
    let balance = net.operator_balance(NEWCOMER);
    assert!(balance > MEMBER_FUNDS.share(99, 100).0, "{balance} upal are left after the bond");
    net.assert_holds(&["supply_conserved"]);
}

/// Dave has applied to stay as a client without a validator, and lacks only carol's vote.
#[test]
fn a_late_vote_on_an_older_admission_does_not_undo_an_expulsion() {
    const EXPELLED: &str = "dave.example";
    let net = start("late-vote", &rules());
    let vote = |node, args: &[&str]| {
        let voted = succeeds(at(&net, node, &[&["member"], args, &["--yes"]].concat())).document;
        // Dave gets no more blocks once it is expelled.
        let height = net.height(node);
        for voter in ["alice", "bob", "carol"] {
            net.wait(&format!("height({voter}) >= {height}"));
        }
        voted
    };
    let applied = succeeds(at(&net, "dave", &["member", "apply", EXPELLED])).document;
    let application = text(&applied["application"]);
    let admit = ["admit", application];
    let older = vote("alice", &admit)["proposal"].clone();
    assert_eq!(vote("bob", &admit)["passed"], false);

    for node in ["alice", "bob", "carol"] {
        vote(node, &["expel", EXPELLED]);
    }
    assert_eq!(member(&net, EXPELLED), None);

    let late = at(&net, "carol", &["gov", "vote", &older.to_string(), "yes", "--yes"]);
    late.assert_error(5, "gov.not_open");
    let proposals = parse::<ProposalList>(&net.ask("alice", &["gov", "show"])).proposals;
    let closed = proposals.iter().find(|proposal| older == proposal.id).unwrap();
    assert_eq!(closed.state, ProposalState::Superseded);

    // The command that carol was asked to run opens no new proposal either.
    let late = at(&net, "carol", &["member", "admit", application, "--yes"]);
    late.assert_error(5, "gov.not_open");
    assert_eq!(member(&net, EXPELLED), None);
    assert_eq!(net.validators("alice")["dave"].state, ValidatorState::Unbonding);
}
