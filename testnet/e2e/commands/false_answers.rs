//! Goal: commands about the chain, accounts and validators notice the false answers that they can
//! notice, and sign nothing that a node has made up. Method: a proxy in front of a real node changes
//! one response, and a fake admin socket answers in place of the node.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use palisade_clock::poll;
use palisade_fixtures::command::{assert_contains, assert_fails, palisade, run_line, stdout};
use palisade_fixtures::node::{SingleNode, client, home};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::evidence::{EvidenceKind, evidence_id};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::tx::{HostKeys, Registrant};
use palisade_protocol::units::{Amount, Height, Round};
use serde_json::{Value, json};

/// Reads an HTTP request, and returns the lines of its head and its body.
fn read_request(stream: impl Read) -> (Vec<String>, Vec<u8>) {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map(Result::unwrap);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head
        .iter()
        .find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body).unwrap();
    (head, body)
}

fn respond(mut stream: impl Write, status: &str, body: &[u8]) {
    let length = body.len();
    let head =
        format!("HTTP/1.1 {status} X\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
}

/// Starts a proxy for `node`, and returns its URL. `edit` changes the JSON responses to paths that
/// start with `prefix`, and these get the status 200.
fn proxy(node: &SingleNode, prefix: &str, edit: impl Fn(&mut Value) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own = listener.local_addr().unwrap().to_string();
    let api = node.api.clone();
    let prefix = prefix.to_owned();
    let url = format!("http://{own}");
    std::thread::spawn(move || {
        for stream in listener.incoming().map(Result::unwrap) {
            let (head, body) = read_request(&stream);
            let forwarded = head.join("\r\n").replace(&own, &api) + "\r\nConnection: close\r\n\r\n";
            let mut upstream = TcpStream::connect(&api).unwrap();
            upstream.write_all(&[forwarded.as_bytes(), &body].concat()).unwrap();
            let mut response = Vec::new();
            upstream.read_to_end(&mut response).unwrap();
            let status = std::str::from_utf8(&response[9..12]).unwrap();
            let body = &response[response.windows(4).position(|w| w == b"\r\n\r\n").unwrap() + 4..];
            let is_chosen = head[0].split(' ').nth(1).unwrap().starts_with(&prefix);
            match serde_json::from_slice::<Value>(body) {
                Ok(mut value) if is_chosen && status != "429" => {
                    edit(&mut value);
                    respond(stream, "200", value.to_string().as_bytes());
                }
                _ => respond(stream, status, body),
            }
        }
    });
    url
}

/// A node that is ready and has three blocks.
fn ready_node() -> SingleNode {
    let node = SingleNode::start();
    let is_ready = || node.get("/v1/blocks/3").0 == 200 && node.get("/readyz").0 == 200;
    poll(Duration::from_secs(60), || is_ready().then_some(())).unwrap();
    node
}

fn ask(node: &SingleNode, url: &str, line: &str) -> Output {
    client(node.dir.path(), url).args(line.split(' ')).output().unwrap()
}

#[test]
fn incomplete_answers_and_answers_about_something_else_are_errors() {
    let node = ready_node();
    let other_account = json!(Address([7; 20]).to_string());
    let other_validator = json!(ValidatorId(Digest([7; 32])).to_text());
    let other_hash = json!("ab".repeat(32));
    let second = node.json("/v1/blocks/2");
    let third = node.json("/v1/blocks/3");
    let by_id = format!("chain show {}", second["id"].as_str().unwrap());
    let other_proof = node.json("/v1/light-blocks/2");
    // The command, the path, the JSON pointer that is replaced (`null` removes the member), its
    // new value, and a part of the expected error.
    let cases = [
        ("account show", "/v1/accounts", "/balance", Value::Null, "balance"),
        ("account show", "/v1/accounts", "/address", other_account.clone(), "different account"),
        (
            "account show --transactions",
            "/v1/accounts",
            "/address",
            other_account.clone(),
            "different account",
        ),
        ("account faucet", "/v1/faucet", "/to", other_account, "different account"),
        ("status --check", "/v1/status", "/can_earn", Value::Null, "can_earn"),
        ("status --probe ready", "/readyz", "/ok", Value::Null, "ok"),
        ("chain show", "/v1/chain", "/chain_id", other_hash.clone(), "is on chain abab"),
        (
            "chain show --params",
            "/v1/chain/params",
            "/params/self_bond_min",
            json!(1),
            "self_bond_min",
        ),
        ("chain show 2", "/v1/blocks/2", "", third.clone(), "different block"),
        (by_id.as_str(), "/v1/blocks/", "", third, "different block"),
        ("chain show 2", "/v1/blocks/2", "/id", other_hash.clone(), "differs from the block"),
        ("chain show 2", "/v1/blocks/2", "/txs", json!([other_hash]), "differs from the block"),
        ("chain show 2", "/v1/light-blocks/3", "", other_proof, "different"),
        ("chain validators", "/v1/validators", "/validators", Value::Null, "validators"),
        ("status --validator", "/v1/validators/", "/id", other_validator, "different validator"),
        ("status --validator", "/v1/status", "/validator", json!("../status"), "malformed"),
        ("chain slashes", "/v1/slashes", "/slashes", Value::Null, "slashes"),
        ("status --peers", "/v1/peers", "/bans", Value::Null, "bans"),
    ];
    for (line, path, pointer, value, expected) in cases {
        let honest = ask(&node, &proxy(&node, path, |_| {}), line.trim_end_matches(" --check"));
        assert!(honest.status.success(), "{line}: {honest:?}");
        let url = proxy(&node, path, move |answer| match &value {
            Value::Null => drop(answer.as_object_mut().unwrap().remove(&pointer[1..]).unwrap()),
            value => *answer.pointer_mut(pointer).unwrap() = value.clone(),
        });
        let output = ask(&node, &url, line);
        assert!(!output.status.success() && output.stdout.is_empty(), "{line}: {output:?}");
        assert_contains(&palisade_fixtures::command::problem(&output).detail, expected);
    }
}

#[test]
fn the_id_of_evidence_is_computed_from_the_offence() {
    let node = ready_node();
    let validator = ValidatorId(Digest([7; 32]));
    let id = evidence_id(EvidenceKind::DoubleVote, &validator, Height(5), Round(0)).to_string();
    let show = |asked: &str, height: u64| {
        let item = json!({
            "schema": "palisade.evidence-item/1", "id": id, "kind": "double_vote", "height": height,
            "validator": validator.to_text(), "round": 0, "included_at": 9,
            "reporter": Address([7; 20]).to_string(),
        });
        let url = proxy(&node, "/v1/evidence/", move |answer| *answer = item.clone());
        ask(&node, &url, &format!("chain slashes {asked}"))
    };
    assert!(show(&id[..8], 5).status.success());
    let problem = assert_fails(&show(&id, 6), "api.bad_request", 2);
    assert_contains(&problem.detail, "another offence");
    let problem = assert_fails(&show("00000000", 5), "api.bad_request", 2);
    assert_contains(&problem.detail, "different piece of evidence");
}

#[test]
fn text_from_a_node_cannot_control_the_terminal() {
    const TEXT: &str = "\x1b[2J\nok";
    let node = ready_node();
    let ban = json!([{"peer_id": TEXT, "reason": TEXT, "until": u64::MAX, "level": 1}]);
    let check = json!([
        {"check": TEXT, "scope": "votes", "ok": false, "code": TEXT, "detail": TEXT, "fix": TEXT},
    ]);
    for (line, path, pointer, value) in [
        ("status", "/v1/status", "/moniker", json!(TEXT)),
        ("status --why", "/v1/status", "/checks", check),
        ("chain show", "/v1/chain", "/chain_name", json!(TEXT)),
        ("chain show --params", "/v1/chain/params", "/params", json!({TEXT: 1})),
        ("chain validators", "/v1/validators", "/validators/0/moniker", json!(TEXT)),
        ("status --validator", "/v1/validators/", "/peer_id", json!(TEXT)),
        ("status --peers", "/v1/peers", "/bans", ban),
    ] {
        let url = proxy(&node, path, move |answer| {
            *answer.pointer_mut(pointer).unwrap() = value.clone();
            // A moniker is shown only in place of a member's name.
            if let Some(member) = answer.pointer_mut("/validators/0/member") {
                *member = Value::Null;
            }
        });
        let text = stdout(&run_line(node.dir.path(), &format!("--api {url} {line}")));
        assert!(text.contains("\\u{1b}[2J\\nok") && !text.contains('\x1b'), "{line}: {text}");
    }
}

/// Runs a command in a home that has only the genesis and the operator's key. Its admin socket
/// responds with `answer`, which gets the registrant of the requested transaction, if any.
fn administer(
    node: &SingleNode,
    line: &str,
    answer: impl FnOnce(Option<Registrant>) -> Value + Send + 'static,
) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let from = home(node.dir.path());
    for folder in ["keys", "run"] {
        std::fs::create_dir(dir.path().join(folder)).unwrap();
    }
    for file in ["genesis.toml", "keys/operator-alice.json"].map(Path::new) {
        std::fs::copy(from.join(file), dir.path().join(file)).unwrap();
    }
    let chain = node.account("client-0").1;
    let socket = UnixListener::bind(dir.path().join("run/admin.sock")).unwrap();
    std::thread::spawn(move || {
        let stream = socket.accept().unwrap().0;
        let request: Value = serde_json::from_slice(&read_request(&stream).1).unwrap();
        let registrant = request["nonce"].as_u64().map(|nonce| {
            let operator = request["operator"].as_str().unwrap().parse().unwrap();
            Registrant { chain, operator, nonce }
        });
        respond(stream, "200", answer(registrant).to_string().as_bytes());
    });
    let options = ["--home", ".", "--api", &format!("http://{}", node.api)];
    palisade(dir.path()).args(options).args(line.split(' ')).output().unwrap()
}

/// Asserts that a command failed for this reason before it signed a transaction. Commands print the
/// id of each transaction that they sign.
#[track_caller]
fn assert_signed_nothing(output: &Output, code: &str, exit: i32, reason: &str) {
    assert_contains(&assert_fails(output, code, exit).detail, reason);
    let progress = String::from_utf8_lossy(&output.stderr);
    assert!(!progress.lines().any(|line| line.starts_with("transaction ")), "{progress}");
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32]).unwrap()
}

#[test]
fn keys_from_a_node_are_checked_before_the_operator_signs() {
    let node = ready_node();
    // The roles in the response, a shift of the nonce in the proofs, and the expected error.
    for (roles, shift, reason) in [
        (&["session", "consensus"][..], 0, "consensus key was not requested"),
        (&[], 0, "session key is missing"),
        (&["session"], 1, "invalid proof of possession"),
    ] {
        let output = administer(&node, "validator rotate --role session", move |registrant| {
            let registrant = registrant.unwrap();
            let new = Registrant { nonce: registrant.nonce + shift, ..registrant }.prove(&key(1));
            let mut answer = json!({"schema": "palisade.rotation/1", "serial": 1});
            for role in roles {
                answer[role] =
                    json!({"key": new.key.to_string(), "proof": hex::encode(new.proof.0)});
            }
            answer
        });
        assert_signed_nothing(&output, "api.bad_request", 2, reason);
    }
    for (moniker, shift, reason) in [("a", 1, "does not prove"), ("\x1b", 0, "invalid moniker")] {
        let join = "join --self-bond 1000PAL --yes";
        let output = administer(&node, join, move |registrant| {
            let registrant = registrant.unwrap();
            let keys = HostKeys { consensus: &key(1), session: &key(2) };
            let body = Registrant { nonce: registrant.nonce + shift, ..registrant }.register(
                moniker.to_owned(),
                "peer".to_owned(),
                Amount(1),
                keys,
            );
            json!({"schema": "palisade.registration/1", "registration": hex::encode(encode(&body))})
        });
        assert_signed_nothing(&output, "api.bad_request", 2, reason);
    }
    let output = administer(
        &node,
        "node drain --force",
        |_| json!({"schema": "palisade.quiesce/1", "quiet": false, "drained": false}),
    );
    assert_contains(&assert_fails(&output, "api.bad_request", 2).detail, "is not draining");
}
