//! Goal: `init` creates a home only from a genesis with the expected hash and from valid settings.
//! No test here needs a running node.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::process::Output;

use palisade_fixtures::command::{assert_contains, assert_fails, run, run_line, stdout};

const GENESIS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/rust/tests/data/genesis.toml");

fn genesis_hash() -> String {
    let genesis = std::fs::read(GENESIS).unwrap();
    palisade_protocol::digest::ChainId::of_genesis(&genesis).to_string()
}

/// Runs `init` to create the home `h` of a full node.
fn init(dir: &Path, hash: &str, extra_args: &[&str]) -> Output {
    let args = ["--home", "h", "init", "--role", "full"];
    let chain = ["--chain", GENESIS, "--genesis-hash", hash];
    run(dir, &[&args[..], &chain, extra_args].concat())
}

#[test]
fn wrong_genesis_hash_creates_no_home() {
    let dir = tempfile::tempdir().unwrap();
    let wrong = init(dir.path(), &"0".repeat(64), &[]);
    let problem = assert_fails(&wrong, "config.chain", 78);
    assert_contains(&problem.detail, "--genesis-hash");
    assert!(!dir.path().join("h").exists());

    let init_with_right_hash = || init(dir.path(), &genesis_hash(), &[]);
    assert_eq!(init_with_right_hash().status.code(), Some(0));
    assert_fails(&init_with_right_hash(), "home.exists", 5);
}

/// Goal: a home that root creates in another user's directory belongs to that user, even if
/// `--home` is a bare name without a parent directory.
#[test]
#[ignore = "needs root"]
fn a_new_home_belongs_to_the_owner_of_its_folder() {
    let dir = tempfile::tempdir().unwrap();
    let owner = 12_345;
    chown(dir.path(), Some(owner), Some(owner)).unwrap();
    let made = init(dir.path(), &genesis_hash(), &[]);
    assert_eq!(made.status.code(), Some(0));
    for name in ["h", "h/keys", "h/node.toml"] {
        let found = dir.path().join(name).metadata().unwrap();
        assert_eq!(found.uid(), owner, "{name}");
    }
}

/// Goal: a missing genesis file is not reported as a missing home.
#[test]
fn missing_genesis_file_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let hash = "ab".repeat(32);
    let init = format!("init --chain nofile --genesis-hash {hash} --role full");
    let problem = assert_fails(&run_line(dir.path(), &init), "file.unreadable", 3);
    assert_contains(&problem.detail, "nofile");
}

/// Goal: if a node listens only on loopback but has remote peers, a warning names the setting to
/// change.
#[test]
fn isolated_nodes_are_warned() {
    let dir = tempfile::tempdir().unwrap();
    let peer = "/ip4/192.0.2.7/tcp/1/p2p/12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp";
    let made = init(dir.path(), &genesis_hash(), &["--peer", peer]);
    assert_eq!(made.status.code(), Some(0));
    let printed = String::from_utf8_lossy(&made.stderr);
    assert!(printed.contains("warning") && printed.contains("net.listen"), "{printed}");
    let checked = run(dir.path(), &["--home", "h", "node", "check", "--config-only"]);
    let printed = stdout(&checked);
    assert!(printed.contains("net.listen") && printed.contains("ok: "), "{printed}");
}

/// Goal: a command that falls back to a development account, because the user has no wallet, names
/// that account on stderr. It does so before it contacts a node, so none has to run.
#[test]
fn development_account_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let made = init(dir.path(), &genesis_hash(), &[]);
    assert_eq!(made.status.code(), Some(0));
    let stderr_with = |options: &str| {
        let line = format!("--home h --api http://127.0.0.1:1 {options}account show");
        let output = run_line(dir.path(), &line);
        assert_fails(&output, "api.unreachable", 4);
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let default_key = stderr_with("");
    assert!(default_key.contains("development account client-0"), "{default_key}");
    let explicit_key = stderr_with("--key client-1 ");
    assert!(!explicit_key.contains("development account"), "{explicit_key}");

    // The address of a wallet is read without its password.
    crate::key_files::write_password_file(dir.path(), 0o600);
    let created = run_line(dir.path(), "--home h --password-file pw keys new --role wallet");
    assert!(created.status.success(), "{created:?}");
    let own_key = stderr_with("");
    assert!(!own_key.contains("development account"), "{own_key}");
}

#[test]
fn invalid_settings_create_no_home() {
    let dir = tempfile::tempdir().unwrap();
    let without_peer_id = "/ip4/127.0.0.1/tcp/1";
    let long_moniker = "m".repeat(500);
    for extra_args in
        [["--peer", "garbage"], ["--peer", without_peer_id], ["--moniker", &long_moniker]]
    {
        let problem = assert_fails(&init(dir.path(), &genesis_hash(), &extra_args), "usage", 2);
        assert_contains(&problem.detail, extra_args[0]);
        assert!(!dir.path().join("h").exists(), "something was written");
    }
}
