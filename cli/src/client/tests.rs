//! Goal: a command signs with the key, and trusts the checkpoint, that its user expects.
//! Method: create home directories for a
//! local chain with different keys, and check which key the client selects.

use clap::Parser as _;
use palisade_api::ErrorCode;
use palisade_home::Home;
use palisade_keystore::format::KeyLabel;
use palisade_keystore::{KeyRole, dev, file};
use palisade_protocol::keys::{PublicKey, SecretKey};

use super::discovery::default_source;
use super::node_client::NodeClient;
use crate::global_options::Global;
use crate::output::from_error;

const GENESIS: &[u8] = include_bytes!("../../../clients/rust/tests/data/genesis.toml");

#[derive(clap::Parser)]
struct CommandLine {
    #[command(flatten)]
    global: Global,
}

/// Adds a key named `main` with an empty password. Its secret is `byte`, repeated.
fn add_key(home: &Home, role: KeyRole, byte: u8) -> PublicKey {
    let key = SecretKey::from_bytes(&[byte; 32]).unwrap();
    let label = KeyLabel { dev: true, ..KeyLabel::new(role, &key) };
    file::create(&home.keys_dir(), "main", &key, b"", label).unwrap();
    key.public()
}

/// Creates the client of a command, with `key` as the value of `--key`.
fn client(home: &Home, key: Option<&str>) -> NodeClient {
    let mut args = vec!["palisade", "--quiet", "--api", "http://127.0.0.1:1"];
    if let Some(name) = key {
        args.extend(["--key", name]);
    }
    NodeClient::new(&CommandLine::parse_from(args).global, home).unwrap()
}

#[test]
fn operator_key_replaces_a_missing_wallet_for_account_commands_only() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::at(dir.path());
    std::fs::write(home.genesis_file(), GENESIS).unwrap();
    let chain = home.chain().unwrap();
    let account_key = |key| client(&home, key).account_key(&chain).unwrap().key.public();
    // Without any key in the home, the client uses the development account `client-0`.
    let dev_account = dev::wallet(0).unwrap().public();
    assert_eq!(account_key(None), dev_account);

    let operator = add_key(&home, KeyRole::Operator, 3);
    assert_eq!([None, Some("main")].map(account_key), [operator; 2]);
    assert_eq!(account_key(Some("client-0")), dev_account);
    let job_signer = client(&home, None).wallet(&chain).unwrap();
    assert_eq!(job_signer.key.public(), dev_account);

    let wallet = add_key(&home, KeyRole::Wallet, 4);
    assert_eq!([None, Some("main")].map(account_key), [wallet; 2]);
}

/// Goal: on the node's host, which has no operator key, the hint of `palisade join`
/// points to the operator's home. It does not suggest a new key, whose account would have no funds.
#[test]
fn missing_operator_key_hint_points_to_another_home() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::at(dir.path());
    std::fs::write(home.genesis_file(), GENESIS).unwrap();
    let chain = home.chain().unwrap();
    let missing = client(&home, None).signer(&chain, KeyRole::Operator);
    let problem = from_error(&missing.unwrap_err());
    assert_eq!(problem.code, ErrorCode::KeyUnknown);
    let hint = problem.hint;
    assert!(hint.contains("palisade --home HOME"), "{hint}");
    assert!(!hint.contains("keys new"), "{hint}");
}

/// Without a source, an operator could send no transaction once the genesis is too old.
#[test]
fn a_home_trusts_its_own_node_or_else_its_configured_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::at(dir.path());
    let global = CommandLine::parse_from(["palisade"]).global;
    let trusted = || default_source(&global, &home).map(|source| source.to_string());
    std::fs::write(home.genesis_file(), GENESIS).unwrap();
    assert_eq!(trusted(), None);
    let root = "ab".repeat(32);
    std::fs::write(home.config_file(), format!("[node]\ncheckpoint = \"7:{root}\"")).unwrap();
    assert_eq!(trusted(), Some(format!("7:{root}")));
    std::fs::create_dir_all(home.data_dir().join("history")).unwrap();
    assert_eq!(trusted().unwrap(), "your own node");
}
