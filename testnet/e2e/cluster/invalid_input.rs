//! Goal: invalid transactions, manifests, configuration files and arguments are rejected with a
//! specific code and a hint, and change nothing. Method: take valid input and introduce one fault
//! at a time. For transactions, compare the balances of an idle chain before and after.

use std::net::TcpListener;

use palisade_fixtures::cli::{Cli, arg, number, text};
use palisade_fixtures::client::Client;
use palisade_fixtures::cluster::Cluster;
use palisade_protocol::digest::Address;
use palisade_protocol::keys::{SecretKey, Signature};
use palisade_protocol::limits::{NONCE_AHEAD_MAX, SIGNED_TX_BYTES_MAX, VALID_UNTIL_BLOCKS_MAX};
use palisade_protocol::params::Params;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};
use serde_json::Value;

/// An invalid transaction: description, bytes, and the expected HTTP status and error code.
type InvalidTxCase = (&'static str, Vec<u8>, u16, &'static str);

#[test]
fn invalid_transactions_change_nothing() {
    let net = Cluster::without_reward_pool("wrong-tx");
    net.wait("height >= 2 && agree");
    let client = Client::new(&net, "client-0");
    // Include one valid transfer, so that there is one to repeat.
    let used = client.sign(client.transfer());
    let first = client.send(&used);
    assert_eq!(first.status, 202, "{first:?}");
    let id = text(&first.body["id"]).to_owned();
    // A client that got no response can send the same transaction again.
    assert_eq!(client.send(&used).status, 200, "sent twice");
    net.wait_until("the inclusion of a transfer", || {
        net.ask("alice", &["chain", "show", &id])["status"] == "included"
    });
    assert_eq!(client.send(&used).status, 200, "sent after its inclusion");
    let funds_before = funds(&net);
    for (case, bytes, status, code) in invalid_txs(&client) {
        let response = client.send(&bytes);
        assert_eq!(
            (response.status, response.body["code"].as_str()),
            (status, Some(code)),
            "{case}: {response:?}"
        );
        for field in ["type", "title", "detail", "hint", "request_id"] {
            assert!(response.body[field].is_string(), "{case}: no {field} in {response:?}");
        }
    }
    // New blocks contain none of the invalid transactions.
    let height = client.height();
    net.wait(&format!("height >= {} && agree", height + 2));
    assert_eq!(funds(&net), funds_before);
    net.assert_holds(&["supply_conserved", "none(slashed, validators)"]);
    cli_reports_the_same_errors(&net, &client);
}

/// The distribution of the money supply, and the sender's nonce. Empty blocks change neither.
fn funds(net: &Cluster) -> (Value, Value) {
    let chain = net.ask("alice", &["chain", "show"]);
    (chain["compartments"].clone(), net.ask("alice", &["account", "show", "client-0"]))
}

/// A new transaction with the nonce of an included one.
fn stale_tx(client: &Client) -> Vec<u8> {
    let mut tx = client.transfer();
    tx.nonce -= 1;
    tx.fee.0 += 1;
    client.sign(tx)
}

fn invalid_txs(client: &Client) -> Vec<InvalidTxCase> {
    let valid = client.transfer();
    let with = |change: &dyn Fn(&mut Tx)| {
        let mut tx = valid.clone();
        change(&mut tx);
        client.sign(tx)
    };
    let signed = client.sign(valid.clone());
    let mut flipped = signed.clone();
    flipped[20] ^= 1;
    let mut unsigned = signed.clone();
    let start = unsigned.len() - Signature::LEN;
    unsigned[start..].fill(0);
    let mut longer = signed.clone();
    longer.insert(start, 0);
    let other_chain = palisade_protocol::digest::ChainId::of_genesis(b"another chain");
    let other_key = SecretKey::from_bytes(&[7; 32]).unwrap();
    let foreign = Signed::sign(valid.clone(), &other_key, &client.chain).to_bytes();
    let to = Address([1; 20]);
    let overdraft = TxBody::Transfer(Transfer { to, amount: Amount(u64::MAX / 2) });
    let zero = TxBody::Transfer(Transfer { to, amount: Amount(0) });
    let too_late =
        valid.valid_until.0 + Params::local().scaled_blocks(VALID_UNTIL_BLOCKS_MAX) + 1_000;
    vec![
        ("empty", Vec::new(), 400, "tx.malformed"),
        ("noise", vec![1; 200], 400, "tx.malformed"),
        ("truncated", signed[..signed.len() / 2].to_vec(), 400, "tx.malformed"),
        ("a byte too many", longer, 400, "tx.malformed"),
        ("another version", with(&|tx| tx.version = 9), 422, "tx.version"),
        ("too long", vec![1; SIGNED_TX_BYTES_MAX + 1], 422, "tx.too_long"),
        ("above the body limit of the route", vec![1; 40 << 10], 413, "api.body_too_large"),
        ("one bit flipped", flipped, 422, "tx.bad_signature"),
        ("no signature", unsigned, 422, "tx.bad_signature"),
        ("a high S", high_s(&signed), 422, "tx.bad_signature"),
        ("somebody else's signature", foreign, 422, "tx.bad_signature"),
        (
            "signed for another chain",
            Signed::sign(valid.clone(), &client.key, &other_chain).to_bytes(),
            422,
            "tx.bad_signature",
        ),
        ("a used nonce", stale_tx(client), 422, "tx.stale_nonce"),
        ("a nonce far ahead", with(&|tx| tx.nonce += 2 * NONCE_AHEAD_MAX), 422, "tx.nonce_gap"),
        ("too small a fee", with(&|tx| tx.fee = Amount(1)), 422, "tx.fee_too_low"),
        (
            "amount above the balance",
            with(&|tx| tx.body = overdraft.clone()),
            422,
            "tx.insufficient_balance",
        ),
        ("zero amount", with(&|tx| tx.body = zero.clone()), 422, "tx.zero_amount"),
        ("expired", with(&|tx| tx.valid_until = Height(1)), 422, "tx.expired"),
        (
            "valid for too long",
            with(&|tx| tx.valid_until = Height(too_late)),
            422,
            "tx.valid_until",
        ),
    ]
}

/// The same signature with n - s instead of s: mathematically valid, but not canonical.
fn high_s(bytes: &[u8]) -> Vec<u8> {
    /// The order of secp256k1 (SEC 2, 2.4.1), big-endian.
    const ORDER: &str = "fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141";
    let order = hex::decode(ORDER).unwrap();
    let mut bytes = bytes.to_vec();
    let start = bytes.len() - 32;
    let mut borrow = 0_i32;
    for index in (0..32).rev() {
        let difference = i32::from(order[index]) - i32::from(bytes[start + index]) - borrow;
        borrow = i32::from(difference < 0);
        bytes[start + index] = u8::try_from(difference.rem_euclid(256)).unwrap();
    }
    bytes
}

/// The command line client reports the code, the hint and exit code 5.
fn cli_reports_the_same_errors(net: &Cluster, client: &Client) {
    let file = net.cli.path("tx.bin");
    std::fs::write(&file, stale_tx(client)).unwrap();
    net.try_ask("alice", &["account", "broadcast", arg(&file)]).assert_error(5, "tx.stale_nonce");
    std::fs::write(&file, b"noise").unwrap();
    net.try_ask("alice", &["account", "broadcast", arg(&file)]).assert_error(5, "tx.malformed");
    let unknown = "0".repeat(64);
    net.try_ask("alice", &["chain", "show", &unknown]).assert_error(3, "tx.unknown");
    net.try_ask("alice", &["job", "show", &unknown]).assert_error(3, "job.unknown");
    let too_much = ["account", "transfer", "client-1", "100000000PAL"];
    net.try_ask("alice", &too_much).assert_error(5, "tx.insufficient_balance");
    assert_eq!(net.try_ask("alice", &["account", "transfer", "client-1", "1e3"]).code, 2);
    let unreachable = net.cli.run(&["--api", "http://127.0.0.1:1", "chain", "show"]);
    unreachable.assert_error(4, "api.unreachable");
    assert!(number(&net.ask("alice", &["account", "show", "client-0"])["nonce"]) <= client.nonce());
}

/// A manifest with one mistake is rejected with the line and the nearest valid name, before
/// anything is written or started.
#[test]
fn invalid_manifests_are_reported_with_line() {
    let cli = Cli::new();
    let valid = "chain_name = \"palisade-local-1\"\n[genesis]\nblock_time = \"500ms\"\nseat_base = 5\n\
                 [node.alice]\nstake = \"1000 PAL\"\n[node.bob]\n[node.carol]\n[node.dave]\n\
                 byzantine = [{ profile = \"wrong-result\" }]\n";
    // Text to replace, its replacement, and words that the error must contain.
    let cases: [(&str, &str, &[&str]); 6] = [
        ("[genesis]", "[genesys]", &["genesys", "2"]),
        ("wrong-result", "wrong-resul", &["wrong-resul", "did you mean `wrong-result`"]),
        ("palisade-local-1", "mainnet", &["palisade-local-"]),
        ("\"1000 PAL\"", "\"0 PAL\"", &["alice", "bond"]),
        ("seat_base", "seat_bas", &["did you mean `seat_base`"]),
        ("[node.bob]", "[node.bob]\nstart_at = 9", &["third of the stake"]),
    ];
    for (from, to, expected_words) in cases {
        let file = cli.path("net.toml");
        std::fs::write(&file, valid.replace(from, to)).unwrap();
        let output = cli.run(&["testnet", "up", "--detach", "--name", "wrong", "-f", arg(&file)]);
        let message = output.assert_error(78, "testnet.config");
        for word in expected_words {
            assert!(message.contains(word), "{to}: {word} is not in {message:?}");
        }
        assert!(!cli.path("palisade-testnet/wrong").exists(), "{to}: something was written");
    }
    let missing = cli.run(&["testnet", "up", "--detach", "-f", "nowhere.toml"]);
    missing.assert_error(3, "testnet.not_found");
}

/// A mistake in a node's configuration gives exit code 78 and an error that names file, line and
/// key.
#[test]
fn invalid_configuration_is_reported_with_line() {
    let cli = Cli::new();
    let written = cli.json(&["testnet", "up", "--files-only", "net", "--nodes", "1"]);
    assert_eq!(written["nodes"][0]["name"], "alice");
    let home = cli.path("net/nodes/alice");
    let file = home.join("node.toml");
    let valid = std::fs::read_to_string(&file).unwrap();
    let check = |text: &str| {
        std::fs::write(&file, text).unwrap();
        cli.run(&["--home", arg(&home), "node", "check", "--config-only"])
    };
    assert_eq!(check(&valid).code, 0);

    let line = valid.lines().count() + 2;
    let message = check(&format!("{valid}\n[lgo]\nlevel = 3\n")).assert_error(78, "config.invalid");
    assert!(message.contains("lgo") && message.contains("node.toml"), "{message}");
    assert!(message.contains(&format!(":{line}:")), "line {line} is not in {message:?}");
    let message = check(&valid.replace("moniker", "monicker")).assert_error(78, "config.invalid");
    assert!(message.contains("monicker"), "{message}");
    let public = valid.replacen("listen = \"127.0.0.1:0\"", "listen = \"0.0.0.0:8645\"", 1);
    assert_ne!(public, valid);
    check(&public).assert_error(78, "config.plain");

    std::fs::write(&file, &valid).unwrap();
    let run = cli
        .command(&["--home", arg(&home), "node", "run"])
        .env("PALISADE__NODE__MONICER", "x")
        .output();
    let output = palisade_fixtures::cli::CommandOutput::from(run.unwrap());
    let message = output.assert_error(78, "config.invalid");
    assert!(message.contains("MONICER"), "{message}");
}

/// If a port is in use, the error names the port and the process that holds it, and no node starts.
#[test]
fn occupied_port_is_reported_with_its_process() {
    let cli = Cli::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    for flag in ["--api-port", "--metrics-port", "--gateway-port"] {
        let output =
            cli.run(&["testnet", "up", "--detach", "--name", "taken", "--fresh", flag, &port]);
        let message = output.assert_error(4, "testnet.unavailable");
        assert!(message.contains(&port), "{flag}: {message}");
        assert!(message.contains(&format!("pid {}", std::process::id())), "{flag}: {message}");
        let status = cli.run(&["testnet", "status", "--name", "taken"]);
        assert_eq!(status.code, 4, "{flag}: something runs: {}", status.document);
    }
}

/// Unknown names and invalid arguments are rejected without harm to a running testnet.
#[test]
fn invalid_names_and_arguments_are_rejected() {
    let net = Cluster::up("names");
    assert_eq!(net.try_testnet("fault", &["murder", "bob"]).code, 2);
    let config = (78, "testnet.config");
    let unavailable = (4, "testnet.unavailable");
    let not_found = (3, "testnet.not_found");
    let node_list = "alice, bob, carol, dave";
    // Subcommand, arguments, expected exit code and error code, and text that the error must
    // contain.
    let cases: [(&str, &[&str], _, &str); 14] = [
        ("up", &["--detach", "--block-time", "1s"], config, "--fresh"),
        ("up", &["--detach", "--listen", "192.0.2.77"], config, "0.0.0.0"),
        ("up", &["--temporary"], config, "would be deleted"),
        ("env", &[], unavailable, "--no-gateway"),
        ("fault", &["byzantine", "dave", "--profile", "double-vot"], config, "`double-vote`"),
        ("fault", &["byzantine", "davee", "--profile", "flood"], not_found, "dave"),
        ("fault", &["kill", "erin"], not_found, node_list),
        ("fault", &["kill"], config, node_list),
        ("fault", &["delay", "bob"], config, "--by 80ms"),
        ("fault", &["delay", "bob", "--by", "5%"], config, "like 80ms"),
        ("fault", &["restart", "bob", "--for", "1s"], config, "cannot be undone"),
        ("fault", &["disconnect", "bob"], unavailable, "up --netns"),
        ("wait", &["agree", "jaild(bob)"], config, "jailed"),
        ("wait", &["height >"], config, "height >"),
    ];
    for (verb, args, (exit, code), reason) in cases {
        let message = net.try_testnet(verb, args).assert_error(exit, code);
        assert!(message.contains(reason), "{reason} is not in {message:?}");
    }
    net.try_testnet("wait", &["height > 1000000", "--timeout", "1s"])
        .assert_error(4, "testnet.timeout");
    let second_is_false = net.try_testnet("wait", &["up(bob)", "!up(bob)", "--timeout", "1s"]);
    assert!(second_is_false.assert_error(4, "testnet.timeout").contains("`!up(bob)`"));
    let unknown = net.cli.run(&["testnet", "status", "--name", "nobody"]);
    unknown.assert_error(3, "testnet.not_found");
    let model = net.try_ask("alice", &["model", "show", "no-such-model"]);
    model.assert_error(3, "model.unknown");
    assert_eq!(net.cli.run(&["no-such-verb"]).code, 2);
    net.assert_holds(&["none(slashed, validators)", "all(up, validators)"]);
}
