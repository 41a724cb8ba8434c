//! The life of a model. A listed one needs no care, and one that its owner has removed is gone.

use palisade_api::registry::{DepositState, ModelState};
use palisade_fixtures::cli::{CommandOutput, arg, number, text};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles, digit_batch};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::paths::example;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::params::Params;
use palisade_protocol::units::TimeMs;
use palisade_sdk::ModelHandle;
use serde_json::Value;

use super::{manifest, rules, start, up_with_gateway, wait_for_success};
use crate::development::classify_digit;
use crate::member_commands::succeeds;

const BANK: &str = "client-0";
const BANK_WALLET: &str = "client-2";
const AUDITOR: &str = "client-1";
const DIGITS: &str = "digits/digits.onnx";
const IMAGE: &str = "digits/samples/digit-00.npy";
const ECHO: &str = "demo/echo.onnx";

/// Commands choose tight fuel limits, so seats need more slack to keep their deadlines on a busy machine.
fn rules_with_slack() -> Params {
    Params { seat_slack_blocks: 600, ..rules() }
}

/// Runs a command with the key of a development account.
fn with_key(net: &Cluster, account: &str, args: &[&str]) -> CommandOutput {
    net.try_ask("alice", &[&["--key", account], args].concat())
}

/// Runs `palisade run` with an input from the examples.
fn run(net: &Cluster, account: &str, model: &str, input: &str) -> CommandOutput {
    with_key(net, account, &["run", model, arg(&example(input))])
}

fn root_of(model: &str) -> Digest {
    ModelHandle::read(example(model)).unwrap().root()
}

fn wait_until_dropped(net: &Cluster, client: &Client, root: &Digest) {
    net.wait_until("the model is dropped", || {
        client.registry_entry(root).state == ModelState::Unregistered
    });
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_listed_model_outlasts_a_quiet_time_and_a_restart_and_an_unlisted_one_is_pushed_again() {
    const LISTING: &str = "audit.example/digits";
    // The test outlasts this term. It must be enough for a command to push a model and use it.
    let params = Params { model_idle_ms: TimeMs(40_000), ..rules_with_slack() };
    let mut net = Cluster::planned("quiet");
    let file = net.cli.path("net.toml");
    std::fs::write(&file, manifest(&params)).unwrap();
    up_with_gateway(&mut net, &["-f", arg(&file)]);
    let ask_gateway =
        |net: &Cluster| classify_digit(net.endpoints().gateway.as_ref().unwrap(), LISTING);
    let run_unlisted = |net: &Cluster| -> Value {
        let ran = succeeds(run(net, BANK, arg(&example(ECHO)), "demo/echo-x.npy")).document;
        wait_for_success(net, text(&ran["id"]));
        ran
    };

    let digits = example(DIGITS);
    succeeds(with_key(&net, AUDITOR, &["model", "publish", arg(&digits), LISTING, "--yes"]));
    ask_gateway(&net);
    let before = net.balance("alice", BANK);
    let deposit = number(&run_unlisted(&net)["model_deposit"]);

    let bank = Client::new(&net, BANK);
    wait_until_dropped(&net, &bank, &root_of(ECHO));
    // The job and all fees are a small part of the deposit.
    let spent = before - net.balance("alice", BANK);
    assert!(spent < deposit / 2, "{spent} upal spent, with a deposit of {deposit}");
    let listed = bank.registry_entry(&root_of(DIGITS));
    assert!(listed.used_ms.unwrap().saturating_add(params.model_idle_ms) < listed.time_ms);
    assert_eq!((listed.state, listed.dropped_at_ms), (ModelState::Ready, None));

    net.testnet("down", &[]);
    up_with_gateway(&mut net, &[]);
    ask_gateway(&net);
    let by_name = succeeds(run(&net, BANK, LISTING, IMAGE)).document;
    assert_eq!(number(&by_name["model_deposit"]), 0);
    assert_eq!(number(&run_unlisted(&net)["model_deposit"]), deposit);
    net.assert_holds(&["supply_conserved", "jobs(failed) == 0"]);
}

/// Method: the other members send their transactions without the command line, which would not lie for them.
#[test]
fn a_removed_model_cannot_be_run_by_a_member_that_knows_its_root() {
    let net = start("removal", &rules_with_slack());
    let files = JobFiles::read(DIGITS, digit_batch(1));
    let root = files.model.root();
    let bank = Client::new(&net, BANK);
    let [copier, guesser] = [AUDITOR, "operator-dave"].map(|account| Client::new(&net, account));
    let refusal = |client: &Client| {
        let refused = client.post_job(&client.spec_of(&files, DIGITS_FUEL), &files).unwrap_err();
        text(&refused.body["code"]).to_owned()
    };
    let push = || {
        succeeds(with_key(&net, BANK, &["model", "push", arg(&example(DIGITS))]));
        net.wait_until("the mempool knows the model", || refusal(&copier) == "model.no_deposit");
    };

    push();
    run(&net, AUDITOR, &root.to_string(), IMAGE).assert_error(5, "model.no_deposit");
    let deposit = bank.registry_entry(&root).own_deposit.unwrap().amount;
    let before = net.balance("alice", BANK);
    succeeds(with_key(&net, BANK, &["model", "remove", &root.to_string(), "--yes"]));
    wait_until_dropped(&net, &bank, &root);
    assert!(net.balance("alice", BANK) > before + deposit.0 / 2, "the deposit has not returned");
    net.wait_until("the mempool knows the removal", || refusal(&copier) == "model.not_registered");

    // The bank's proof is in a block for all to read.
    let copied = bank.file_proof(&files.file);
    let state_of = |client: &Client| client.registry_entry(&root).own_deposit.map(|it| it.state);
    for (client, proof) in [(&copier, copied), (&guesser, sha256(b"a guess"))] {
        assert_eq!(client.register_with_proof(&files.model, proof).status, 202);
        net.wait_until("the false deposit", || state_of(client).is_some());
    }
    // Which of the two it is depends on whether the validators have deleted the file yet.
    let code = refusal(&copier);
    assert!(["model.not_ready", "model.no_deposit"].contains(&code.as_str()), "{code}");

    // The control: the validators have the file again, and confirm a true proof that came after the false ones.
    push();
    succeeds(run(&net, BANK, &root.to_string(), IMAGE));
    for node in NAMES {
        net.wait(&format!("log({node}, \"claim_false\") >= 2"));
    }
    for client in [&copier, &guesser] {
        assert_eq!(state_of(client), Some(DepositState::Unconfirmed));
        assert_eq!(refusal(client), "model.no_deposit");
    }

    removing_a_listed_model_withdraws_the_listing(&net, &root.to_string());
    // Only the false deposits keep the model stored now.
    assert_eq!(copier.registry_entry(&root).state, ModelState::Ready);
    for client in [&copier, &guesser] {
        assert_eq!(refusal(client), "model.no_deposit");
    }
    net.assert_holds(&["supply_conserved"]);
}

fn removing_a_listed_model_withdraws_the_listing(net: &Cluster, root: &str) {
    const LISTING: &str = "bank.example/digits";
    let digits = example(DIGITS);
    succeeds(with_key(net, BANK, &["model", "publish", arg(&digits), LISTING, "--yes"]));
    let image = example(IMAGE);
    succeeds(with_key(net, AUDITOR, &["run", LISTING, arg(&image), "--proof", "before.json"]));

    let remove = ["model", "remove", root, "--yes"];
    with_key(net, BANK_WALLET, &remove).assert_error(5, "member.not_account");
    succeeds(with_key(net, BANK, &remove));
    run(net, AUDITOR, LISTING, IMAGE).assert_error(5, "listing.withdrawn");
    let api = net.api("alice");
    net.cli.json(&["verify", "before.json", "--model", LISTING, "--checkpoint", &api]);
}
