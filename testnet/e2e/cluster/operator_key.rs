//! Goal: a validator keeps working for a new operator key, offline and online, and the exported earnings of
//! all its operators add up to the ledger's totals.

use palisade_fixtures::cli::{CommandOutput, arg, text};
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::command::run;
use palisade_keystore::file::write_private;

/// Runs a command in the home `desk`, which has the new keys.
fn at_desk(net: &Cluster, line: &str) -> CommandOutput {
    let line = format!("--home desk --password-file password --api {} {line}", net.api("alice"));
    net.cli.run(&line.split(' ').collect::<Vec<_>>())
}

/// Runs a command in the home of bob's node, which has the first key.
fn at_host(net: &Cluster, line: &str) -> CommandOutput {
    let home = net.file("nodes/bob");
    let api = net.api("alice");
    let args = ["--home", arg(&home), "--api", &api].into_iter().chain(line.split(' '));
    net.cli.run(&args.collect::<Vec<_>>())
}

#[track_caller]
fn succeeds(output: CommandOutput) -> CommandOutput {
    assert_eq!(output.code, 0, "{}", output.stderr);
    output
}

fn new_key(net: &Cluster, name: &str) -> String {
    let made = succeeds(at_desk(net, &format!("keys new --role operator --name {name}")));
    let address = text(&made.document["address"]).to_owned();
    net.ask("alice", &["account", "transfer", &address, "20PAL"]);
    address
}

/// The sum of the CSV's amounts of one kind, in upal.
fn exported(net: &Cluster, account: &str, period: &[&str], kind: &str) -> u64 {
    let api = net.api("alice");
    let args = [&["--api", &api, "validator", "earnings", account], period].concat();
    let output = run(&net.cli.path(""), &args);
    assert!(output.status.success(), "{output:?}");
    let rows = csv::Reader::from_reader(&output.stdout[..]).into_records().map(Result::unwrap);
    let amounts = rows.filter(|row| &row[3] == kind).map(|row| row[7].replace('.', ""));
    amounts.map(|upal| upal.parse::<u64>().unwrap()).sum()
}

#[test]
fn the_operator_key_is_replaced_and_no_earning_is_lost() {
    let net = Cluster::with_jobs("operator-key");
    net.wait("height >= 2 && all(signing, validators)");
    write_private(&net.cli.path("password"), b"a long enough password").unwrap();
    let genesis = net.file("genesis.toml");
    let hash = &net.endpoints().chain_id;
    let init = ["--home", "desk", "init", "--role", "client", "--chain", arg(&genesis)];
    net.cli.json(&[&init[..], &["--genesis-hash", hash]].concat());
    let before = net.validators("alice")["bob"].clone();
    let second = new_key(&net, "second");

    at_host(&net, &format!("validator update --operator {second} --yes"))
        .assert_error(3, "key.unknown");
    let alice = net.validators("alice")["alice"].operator;
    at_host(&net, &format!("validator update --operator {alice} --unsigned asked"))
        .assert_error(5, "staking.operator_taken");
    succeeds(at_host(&net, &format!("validator update --operator {second} --unsigned asked")));
    at_host(&net, "account sign asked --to signed --yes").assert_error(3, "key.unknown");
    succeeds(at_desk(&net, "account sign asked --to accepted --yes"));
    let shown = succeeds(at_host(&net, "account sign accepted --to signed --yes")).stderr;
    assert!(shown.contains(&format!("with all its stake, to {second}")), "{shown}");
    succeeds(at_host(&net, "account broadcast signed --wait"));
    at_host(&net, "validator bond 1PAL").assert_error(5, "staking.not_operator");
    succeeds(at_desk(&net, "validator bond 1PAL"));

    let third = new_key(&net, "third");
    succeeds(at_desk(&net, &format!("validator update --operator {third} --yes")));
    let bob = || net.validators("alice")["bob"].clone();
    assert_eq!((bob().id, bob().operator.to_string()), (before.id, third.clone()));
    assert_eq!(bob().stake.0, before.stake.0 + 1_000_000);
    let earned = bob().earnings;
    net.wait_until("bob is paid for a seat and a block", || {
        net.wait_for_job(&net.submit_digits("digit-00.npy", &[]).id);
        bob().earnings.seats > earned.seats && bob().earnings.blocks > earned.blocks
    });

    // The totals stop growing once bob builds no more blocks.
    net.testnet("fault", &["kill", "bob"]);
    net.wait(&format!("height(alice) >= {}", net.height("alice") + 3));
    let accounts = [before.operator.to_string(), second, third];
    let sum = |period: &[&str], kind| -> u64 {
        accounts.iter().map(|account| exported(&net, account, period, kind)).sum()
    };
    net.wait_until("the index has the ledger's totals", || {
        let totals = bob().earnings;
        (sum(&[], "seats"), sum(&[], "blocks")) == (totals.seats.0, totals.blocks.0)
    });
    assert_eq!(sum(&["--from", "2001-01-01"], "blocks"), bob().earnings.blocks.0);
}
