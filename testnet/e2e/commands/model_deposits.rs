//! Goal: `model publish` is all that a member needs to list a model, and `model remove` undoes it, says what it
//! withdraws, and returns the deposit. Method: a members' chain with one validator, on which `client-1` is the
//! account of `audit.example`.

use palisade_fixtures::cli::{CommandOutput, number, text};
use palisade_fixtures::command::{assert_contains, run_line, stdout};
use palisade_fixtures::node::{SingleNode, client, make_members_home};
use palisade_fixtures::paths::example;
use serde_json::{Value, json};

const ASK_BY_NAME: &str = "run audit.example/echo demo/echo-x.npy";

/// A members' chain, with the example models in the folder `demo` and the home `client`.
pub(crate) fn start_members_chain() -> SingleNode {
    let dir = tempfile::tempdir().unwrap();
    make_members_home(dir.path());
    std::os::unix::fs::symlink(example("demo"), dir.path().join("demo")).unwrap();
    client(dir.path(), "");
    SingleNode::start_in(dir, &[])
}

/// Runs a command in the client's home.
pub(crate) fn as_client(node: &SingleNode, line: &str) -> CommandOutput {
    node.client(&Vec::from_iter(line.split(' '))).into()
}

/// Runs a command in the home of `alice.example`, which has the node and its operator's key.
pub(crate) fn as_operator(node: &SingleNode, line: &str) -> CommandOutput {
    run_line(node.dir.path(), &format!("--home net/nodes/alice --output json {line}")).into()
}

#[track_caller]
pub(crate) fn succeeds(output: CommandOutput) -> Value {
    assert_eq!(output.code, 0, "{}", output.stderr);
    output.document
}

/// What a person sees on stdout.
#[track_caller]
pub(crate) fn shown(node: &SingleNode, line: &str) -> String {
    let output =
        run_line(node.dir.path(), &format!("--home client --api http://{} {line}", node.api));
    assert!(output.status.success(), "{output:?}");
    stdout(&output)
}

/// Signs the file `unsigned` with the operator's key and sends it. Returns what the signer was shown.
#[track_caller]
pub(crate) fn sign_and_send(node: &SingleNode) -> String {
    let signed = as_operator(node, "account sign unsigned --to signed --yes");
    assert_eq!(signed.code, 0, "{}", signed.stderr);
    succeeds(as_operator(node, "account broadcast signed --wait"));
    for file in ["unsigned", "signed"] {
        std::fs::remove_file(node.dir.path().join(file)).unwrap();
    }
    signed.stderr
}

#[test]
fn a_model_is_published_withdrawn_and_published_again() {
    let node = start_members_chain();
    let audit = |line: &str| as_client(&node, &format!("--key client-1 {line}"));
    let balance = || number(&succeeds(audit("account show"))["balance"]);
    let publish = "model publish demo/echo.onnx echo --yes";
    let published = succeeds(audit(publish));
    let deposit = number(&published["model_deposit"]);
    assert!(deposit > 0 && number(&published["model_fee"]) > 0, "{published}");
    assert_eq!(succeeds(audit(publish))["model_deposit"], "0");
    // Another member needs no deposit for a listing.
    assert_eq!(succeeds(as_client(&node, ASK_BY_NAME))["model_deposit"], "0");
    let list = shown(&node, "model list");
    for part in ["PAL of audit.example", "last use", "never, because it is listed"] {
        assert_contains(&list, part);
    }

    as_client(&node, "model remove audit.example/echo --yes").assert_error(5, "model.no_deposit");
    let unconfirmed = audit("model remove audit.example/echo");
    assert_contains(&unconfirmed.assert_error(2, "usage"), "confirm with --yes");
    assert_contains(&unconfirmed.stderr, "This withdraws audit.example/echo");
    let before = balance();
    let removed = succeeds(audit("model remove audit.example/echo --yes"));
    assert_eq!(removed["withdrawn_listings"], json!(["audit.example/echo"]));
    assert_eq!(removed["returned"], true);
    let fee = number(&removed["fee"]);
    assert_eq!(balance(), before + deposit - fee);
    assert_contains(&shown(&node, "model list --listed"), "(withdrawn)");
    as_client(&node, ASK_BY_NAME).assert_error(5, "listing.withdrawn");
    // A listing that is not in force still names its model.
    audit("model remove audit.example/echo --yes").assert_error(5, "model.no_deposit");

    assert_eq!(number(&succeeds(audit(publish))["model_deposit"]), deposit);
    succeeds(as_client(&node, ASK_BY_NAME));
}

#[test]
fn an_offline_account_lists_and_withdraws_what_its_wallet_has_pushed() {
    let node = start_members_chain();
    let wallet = |line: &str| as_client(&node, &format!("--key faucet {line}"));
    let publish = "model publish demo/echo.onnx echo --unsigned unsigned";
    let refused = as_operator(&node, publish).assert_error(5, "model.no_deposit");
    assert_contains(&refused, "palisade model push demo/echo.onnx with a wallet of alice.example");

    succeeds(as_operator(&node, "member wallet --add faucet"));
    succeeds(wallet("member wallet --accept alice.example"));
    let pushed = succeeds(wallet("model push demo/echo.onnx"));
    let root = text(&pushed["root"]);
    assert_contains(&shown(&node, &format!("model show {root}")), "unless it gets a job");
    succeeds(as_operator(&node, publish));
    assert_contains(&sign_and_send(&node), "name it alice.example/echo for ever");

    let by_wallet = wallet(&format!("model remove {root} --yes"));
    assert_contains(&by_wallet.assert_error(5, "member.not_account"), "is only a wallet");
    succeeds(as_operator(&node, &format!("model remove {root} --unsigned unsigned")));
    assert_contains(&sign_and_send(&node), &format!("take back the deposit on the model {root}"));
    assert_eq!(node.json(&format!("/v1/registry/{root}"))["state"], "unregistered");

    // This home has no wallet. Its operator's key must pay, and not the development account of another member.
    let pushed_by_operator = succeeds(as_operator(&node, "model push demo/echo.onnx"));
    assert_eq!(pushed_by_operator["model_deposit"], pushed["model_deposit"]);
    assert_contains(&shown(&node, "model list"), "PAL of alice.example");
}

#[test]
fn forgetting_an_import_leaves_its_deposit() {
    let node = start_members_chain();
    succeeds(as_client(&node, "model import demo/tiny-classifier --name posts"));
    let pushed = succeeds(as_client(&node, "model push posts"));
    assert_eq!(succeeds(as_client(&node, "model push posts"))["tx"], Value::Null);
    succeeds(as_client(&node, "model remove --local posts"));
    assert_eq!(succeeds(as_client(&node, "model list --local"))["models"], json!([]));
    // Without a listing there is nothing to confirm.
    let removed = succeeds(as_client(&node, &format!("model remove {}", text(&pushed["root"]))));
    assert_eq!(removed["model_deposit"], pushed["model_deposit"]);
}
