//! Goal: `testnet up --files-only` creates a complete testnet for containers only once, protects its keys, and
//! rejects invalid settings. Method: run it with options like those in docker-compose.yml.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use palisade_fixtures::command::{
    assert_contains, assert_fails, palisade, problem, run, run_line, stdout,
};

const INIT: &str = "testnet up --files-only net --names alice --if-missing";

fn is_owner_only(path: &Path) -> bool {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o077 == 0
}

#[test]
fn testnet_with_a_client_is_created_once() {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("{INIT} --keys random --chain-name palisade-compose-1 --client carl");
    let made = run_line(dir.path(), &line);
    assert_eq!(made.status.code(), Some(0), "{:?}", problem(&made));
    let client = dir.path().join("net/clients/carl");
    assert!(is_owner_only(&client.join("keys/wallet-carl.json")));
    assert!(is_owner_only(&client.join("password")));
    let accounts = std::fs::read_to_string(dir.path().join("net/accounts.json")).unwrap();
    let accounts: serde_json::Value = serde_json::from_str(&accounts).unwrap();
    assert_eq!(accounts["accounts"], serde_json::json!([]), "a random key was published");
    // The client is funded in the genesis that every home has.
    let key = run_line(&client, "--home . --output json keys list");
    let key: serde_json::Value = serde_json::from_str(&stdout(&key)).unwrap();
    let address = key["keys"][0]["address"].as_str().unwrap();
    let genesis = std::fs::read_to_string(client.join("genesis.toml")).unwrap();
    assert!(genesis.contains(address), "{address} is not funded");
    // With the local preset's period, the client would stop trusting this genesis after a minute.
    assert_contains(&genesis, "unbonding_ms = 1814400000");
    let home = dir.path().join("net/nodes/alice/genesis.toml");
    assert_eq!(std::fs::read_to_string(home).unwrap(), genesis);
    // A second run changes nothing and reports the same chain.
    let again = run_line(dir.path(), &line);
    assert_eq!(again.status.code(), Some(0));
    assert!(stdout(&again).contains("already"), "{}", stdout(&again));
    assert_eq!(std::fs::read_to_string(client.join("genesis.toml")).unwrap(), genesis);
}

#[test]
fn development_testnet_has_no_extra_clients() {
    let dir = tempfile::tempdir().unwrap();
    let output = run_line(dir.path(), &format!("{INIT} --client carl"));
    assert_eq!(output.status.code(), Some(78));
    let hint = problem(&output).hint;
    assert!(hint.contains("palisade testnet status --accounts"), "{hint}");
    assert!(!dir.path().join("net").exists(), "something was written");
}

/// Goal: addresses that nodes would reject are rejected by `init`. Local chains must stay on
/// loopback, because their keys are public.
#[test]
fn invalid_addresses_are_rejected() {
    for address in ["10.77.1.11", "0.0.0.0", "alice", "127.0.0.1/x"] {
        let dir = tempfile::tempdir().unwrap();
        let output = run_line(dir.path(), &format!("{INIT} --addr {address}"));
        let problem = assert_fails(&output, "testnet.config", 78);
        assert_contains(&problem.detail, address);
        assert!(!dir.path().join("net").exists(), "something was written");
    }
    let dir = tempfile::tempdir().unwrap();
    let compose = "--addr 10.77.1.11 --keys random --chain-name palisade-compose-1";
    let made = run_line(dir.path(), &format!("{INIT} {compose}"));
    assert_eq!(made.status.code(), Some(0));
    // The home is also valid with the settings that docker-compose.yml adds in the environment.
    let mut command = palisade(dir.path());
    command
        .args(["--home", "net/nodes/alice", "node", "check", "--config-only"])
        .env("PALISADE__METRICS__LISTEN", "10.77.2.11:9464")
        .env("PALISADE__METRICS__ALLOW_PLAIN", "true")
        .env("PALISADE__API__LISTEN", "0.0.0.0:8645")
        .env("PALISADE__API__ALLOW_PLAIN", "true")
        .env(
            "PALISADE__API__AUTHORITIES",
            r#"["10.77.3.11:8645", "127.0.0.1:8645", "localhost:8645"]"#,
        );
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Goal: invalid manifests and amounts are reported as configuration errors, with the line at
/// fault.
#[test]
fn invalid_manifests_and_funds_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("net.toml"), [0xff, 0xfe, 0x00]).unwrap();
    let up = |extra_args: [&str; 2]| {
        let args: Vec<&str> = ["testnet", "up", "--detach"].into_iter().chain(extra_args).collect();
        assert_fails(&run(dir.path(), &args), "testnet.config", 78)
    };
    let problem = up(["-f", "net.toml"]);
    assert_contains(&problem.detail, "net.toml");
    let excessive_funds = format!("{}:18446744073709", palisade_protocol::digest::Address([7; 20]));
    let problem = up(["--fund", &excessive_funds]);
    assert_contains(&problem.hint, "--fund");
}

#[test]
fn only_development_keys_accept_a_weaker_sandbox() {
    for (options, expected) in [
        ("--keys dev", r#"["landlock-abi", "namespaces"]"#),
        ("--keys random", "[]"),
        ("--keys random --chain-name palisade-compose-1 --addr 10.77.1.11", "[]"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let made = run_line(dir.path(), &format!("{INIT} {options}"));
        assert!(made.status.success(), "{made:?}");
        let config = std::fs::read_to_string(dir.path().join("net/nodes/alice/node.toml")).unwrap();
        assert!(config.contains(&format!("allow_degraded = {expected}")), "{options}: {config}");
    }
}

#[test]
fn a_missing_broker_is_reported_before_a_testnet_is_created() {
    let dir = tempfile::tempdir().unwrap();
    let manifest = "chain_name = \"palisade-local-1\"\n[node.alice]\nworkers = 1";
    std::fs::write(dir.path().join("net.toml"), manifest).unwrap();
    for line in ["testnet up --workers 1 --name pool", "testnet up -f net.toml --name pool"] {
        let output = palisade(dir.path()).args(line.split(' ')).env("PATH", dir.path()).output();
        let problem = assert_fails(&output.unwrap(), "testnet.unavailable", 4);
        assert_contains(&problem.hint, "apt install nats-server");
        assert!(!dir.path().join("palisade-testnet/pool").exists(), "something was written");
    }
}

#[test]
fn the_files_of_a_pool_are_written_without_a_broker() {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("{INIT} --workers 2");
    let made = palisade(dir.path()).args(line.split(' ')).env("PATH", dir.path()).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let home = dir.path().join("net/nodes/alice");
    let config = std::fs::read_to_string(home.join("node.toml")).unwrap();
    assert_contains(&config, "broker = \"127.77.1.1:8642\"");
    for member in ["broker/broker", "node", "workers/alice-worker-1", "workers/alice-worker-2"] {
        assert!(is_owner_only(&home.join(format!("pool/{member}.pem"))), "{member}");
    }
}
