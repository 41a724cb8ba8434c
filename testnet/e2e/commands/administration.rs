//! Goal: an operator can inspect and change a running node over its admin socket, and the audit log
//! records the changes. The admin TLS listener completes the handshake only with clients that have
//! an operator or auditor certificate of this node.

use std::io::Write as _;
use std::time::Duration;

use nix::sys::stat::Mode;
use nix::unistd::{mkdir, mkfifo};
use palisade_clock::poll;
use palisade_fixtures::command::{assert_fails, stdout};
use palisade_fixtures::http::{connect_from, http_exchange};
use palisade_fixtures::node::{account, home, make_home};
use palisade_fixtures::secure_node::{CallerCredentials, SecureNode, home_with_certificates};
use palisade_fixtures::tls_client::wrap_in_tls;
use palisade_home::Home;
use palisade_protocol::keys::SecretKey;
use palisade_sdk::admin_socket;
use serde_json::{Value, json};

#[test]
fn running_node_is_administered_over_its_socket() {
    let key = SecretKey::from_bytes(&[7; 32]).unwrap();
    let node = SecureNode::start(&key, &key);
    let send = |method, path: &str, body: &str| -> (u16, Value) {
        let (status, text) =
            node.request(&CallerCredentials::OPERATOR, method, path, body.as_bytes());
        let body = text.split_once("\r\n\r\n").unwrap().1;
        (status, serde_json::from_str(body).unwrap())
    };
    let (_, config) = send("GET", "/v1/admin/config", "");
    let operators = &config["config"]["api"]["operators"];
    assert_eq!(*operators, json!([key.public().to_string()]));
    let (_, keys) = send("GET", "/v1/admin/keys", "");
    let mut keys = keys["keys"].as_array().unwrap().iter();
    assert!(keys.any(|key| key["role"] == "consensus" && key["public_key"].is_string()));

    let reloaded = send("POST", "/v1/admin/reload", "{}");
    assert_eq!(reloaded.1["reloaded"], json!(["certificate"]));
    let rejected = send("POST", "/v1/admin/log-level", r#"{"filter": "net=zzz"}"#);
    assert_eq!((rejected.0, &rejected.1["code"]), (400, &json!("api.bad_request")));
    let set = send("POST", "/v1/admin/log-level", r#"{"filter": "info,palisade_net=debug"}"#);
    assert_eq!(set.1["filter"], "info,palisade_net=debug");

    // The node refuses to rotate its keys for an account that is not its validator's operator.
    let other_operator = key.public().address();
    let request =
        format!(r#"{{"operator": "{other_operator}", "nonce": 0, "roles": ["session"]}}"#);
    let rejected = send("POST", "/v1/admin/rotation", &request);
    assert_eq!(rejected.1["code"], "staking.not_operator", "{rejected:?}");
    assert!(!home(node.node.dir.path()).join("keys/next").exists());

    let anonymous = CallerCredentials::public("anybody", None, &[]);
    let recorded = poll(Duration::from_secs(60), || {
        let (_, text) = node.request(&anonymous, "GET", "/v1/audit/records?limit=100", b"");
        text.contains("POST /v1/admin/log-level").then_some(())
    });
    assert!(recorded.is_some(), "the audit log lacks the change");
}

/// Goal: a rotation succeeds on a slow host. Method: `keys/next/until` is a pipe, which delays the
/// node for longer than it and its client allow for a query.
#[test]
fn slow_rotation_does_not_time_out() {
    let key = SecretKey::from_bytes(&[7; 32]).unwrap();
    let node = SecureNode::start(&key, &key);
    let home = Home::at(home(node.node.dir.path()));
    let until = home.keys_dir().join("next/until");
    mkdir(until.parent().unwrap(), Mode::S_IRWXU).unwrap();
    mkfifo(&until, Mode::S_IRUSR | Mode::S_IWUSR).unwrap();
    let writer = std::thread::spawn(move || {
        let mut pipe = std::fs::File::create(until).unwrap();
        std::thread::sleep(Duration::from_secs(16));
        pipe.write_all(b"0").unwrap();
    });
    let operator = node.node.account("operator-alice").0.public().address().to_string();
    let request = json!({"operator": operator, "nonce": 0, "roles": ["session"]});
    let response = poll(Duration::from_secs(60), || {
        let response =
            admin_socket::post::<Value>(&home.admin_socket(), "/v1/admin/rotation", &request);
        // Until it has its first block, the node refuses the request and creates no key.
        let has_key = std::fs::read_dir(home.keys_dir().join("next")).unwrap().count() > 1;
        has_key.then_some(response)
    });
    assert!(response.unwrap().unwrap()["session"]["key"].is_string());
    writer.join().unwrap();
}

/// Goal: the node abandons a key rotation that the chain never includes, so that it does not block
/// later rotations. Method: never send the rotation transaction, and set `keys/next/until`, the
/// last height that could include it, to a past height.
#[test]
fn expired_rotation_is_abandoned() {
    let key = SecretKey::from_bytes(&[7; 32]).unwrap();
    let node = SecureNode::start(&key, &key);
    let (operator, _) = node.node.account("operator-alice");
    let operator = operator.public().address();
    let request = format!(r#"{{"operator": "{operator}", "nonce": 0, "roles": ["session"]}}"#);
    let path = "/v1/admin/rotation";
    let prepared = poll(Duration::from_secs(60), || {
        // The node refuses the request until it has its first block.
        let answer = node.request(&CallerCredentials::OPERATOR, "POST", path, request.as_bytes());
        (answer.0 == 200).then_some(())
    });
    assert!(prepared.is_some());
    let keys = home(node.node.dir.path()).join("keys");
    std::fs::write(keys.join("next/until"), "0").unwrap();
    let abandoned = poll(Duration::from_secs(60), || (!keys.join("next").exists()).then_some(()));
    assert!(abandoned.is_some());
    let mut left = std::fs::read_dir(keys).unwrap().map(|entry| entry.unwrap().path());
    assert!(left.all(|path| path.extension().is_some_and(|extension| extension == "json")));
}

#[test]
fn admin_listener_refuses_other_certificates() {
    let key = SecretKey::from_bytes(&[7; 32]).unwrap();
    let node = SecureNode::start(&key, &key);
    let (_other, tls) = home_with_certificates();
    for extension in ["pem", "key"] {
        let to = node.tls.join("untrusted").with_extension(extension);
        std::fs::copy(tls.join("operator").with_extension(extension), to).unwrap();
    }
    let admin = node.node.started["admin"].as_str().unwrap();
    let request =
        format!("GET /v1/admin/config HTTP/1.1\r\nHost: {admin}\r\nConnection: close\r\n\r\n");
    let send = |certificate| {
        let stream = connect_from("127.6.0.2", admin);
        http_exchange(wrap_in_tls(stream, &node.tls, certificate), request.as_bytes())
    };
    assert_eq!(send(Some("operator")).0, 200);
    for certificate in [None, Some("server"), Some("untrusted")] {
        assert_eq!(send(certificate), (0, String::new()), "{certificate:?}");
    }
}

/// Goal: commands can administer a remote node, as far as their certificate and key allow. Method:
/// the URL of the public API has the wrong scheme, so only the admin listener can answer.
#[test]
fn commands_administer_a_node_on_another_host() {
    // Development accounts are the same in all testnets.
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    let (wallet, _) = account(&dir.path().join("net"), "client-0");
    let node = SecureNode::start(&wallet, &wallet);
    let admin = format!("https://{}", node.node.started["admin"].as_str().unwrap());
    let send = |certificate: &str, args: &[&str]| {
        let file = |name: &str| node.tls.join(name).display().to_string();
        let ca = file("ca.pem");
        let cert = file(&format!("{certificate}.pem"));
        let options = ["--admin-api", &admin, "--ca", &ca, "--cert", &cert];
        node.node.client(&[&options[..], args].concat())
    };
    let peers = send("auditor", &["status", "--peers"]);
    assert_eq!(peers.status.code(), Some(0), "{peers:?}");
    // No job runs without the only validator, so it takes --force.
    let drained = send("operator", &["node", "drain", "--force"]);
    assert_eq!(drained.status.code(), Some(0), "{drained:?}");
    let drained: Value = serde_json::from_str(&stdout(&drained)).unwrap();
    assert_eq!(drained["quiet"], true);

    assert_fails(&send("auditor", &["node", "drain"]), "auth.role", 6);
    let with_other_key = send("operator", &["--key", "client-1", "node", "drain"]);
    assert_fails(&with_other_key, "auth.role", 6);
    let problem = assert_fails(&send("server", &["status", "--peers"]), "api.unreachable", 4);
    let hint = &problem.hint;
    assert!(hint.contains("--cert"), "{problem}");
    let without_certificate = node.node.client(&["--admin-api", &admin, "node", "drain"]);
    assert_fails(&without_certificate, "usage", 2);
}
