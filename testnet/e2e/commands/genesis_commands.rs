//! Goal: the `genesis` commands report mistakes before the chain starts, and all founders (the
//! initial validators) build the same genesis file from `rules.toml` and their signed entries.
//! `tests/cluster/found_a_network.rs` also starts such a chain.

use std::path::Path;

use palisade_fixtures::command::{assert_contains, assert_fails, run, run_line, stdout};
use palisade_protocol::genesis::founding::{registrant, sign_entry};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::tx::HostKeys;
use palisade_protocol::units::Amount;
use serde_json::json;

const CHAIN_NAME: &str = "aurora-1";
const LOCAL_GENESIS: &str = include_str!("../../../clients/rust/tests/data/genesis.toml");
const PEER: &str =
    "/ip4/203.0.113.7/udp/8640/quic-v1/p2p/16Uiu2HAmPLe7Mzm8TsYUubgCAW1aJoeFScxrLj8ppHFivPo97bUZ";

/// Writes the entry file of a founder whose keys are derived from `seed`, as `chain genesis entry` would.
/// Returns the file name.
fn write_entry(dir: &Path, seed: u8) -> String {
    let [operator, consensus, session] =
        [0, 50, 100].map(|offset| SecretKey::from_bytes(&[seed + offset; 32]).unwrap());
    let keys = HostKeys { consensus: &consensus, session: &session };
    let moniker = format!("founder-{seed}.example");
    let peer = "16Uiu2HAm".to_owned();
    let bond = Amount::pal(10_000);
    let body =
        registrant(CHAIN_NAME, operator.public().address()).register(moniker, peer, bond, keys);
    let file = json!({
        "schema": "palisade.genesis-entry/1", "peers": [],
        "registration": hex::encode(sign_entry(CHAIN_NAME, body, &operator).to_bytes()),
    });
    let name = format!("{seed}.json");
    std::fs::write(dir.join(&name), file.to_string()).unwrap();
    name
}

/// Runs `chain genesis build` on `rules.toml` and these entry files.
fn build<'a>(
    dir: &Path,
    entries: impl IntoIterator<Item = &'a String>,
    to: &'a str,
) -> std::process::Output {
    let mut args = vec!["chain", "genesis", "build", "rules.toml"];
    args.extend(entries.into_iter().map(String::as_str));
    args.extend(["--to", to]);
    run(dir, &args)
}

fn replace_in_rules(dir: &Path, from: &str, to: &str) {
    let path = dir.join("rules.toml");
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.contains(from), "{from} is not in the rules");
    std::fs::write(path, text.replace(from, to)).unwrap();
}

#[test]
fn all_founders_build_the_same_genesis() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let new = ["chain", "genesis", "new", "--name", CHAIN_NAME];
    assert_eq!(run(dir, &new).status.code(), Some(0));
    assert_fails(&run(dir, &new), "file.exists", 5);
    let entries: Vec<String> = (1..=4).map(|seed| write_entry(dir, seed)).collect();

    let built = build(dir, &entries, "genesis.toml");
    assert_eq!(built.status.code(), Some(0), "{built:?}");
    for part in [
        "access: only members",
        "4 members",
        "founder-4.example",
        "25 % of the power",
        "treasury 1000000000 PAL",
    ] {
        assert_contains(&stdout(&built), part);
    }

    // The summary also lists the balances of accounts that the rules fund.
    let client = SecretKey::from_bytes(&[1; 32]).unwrap().public().address().to_string();
    let account_section =
        format!("[[account]]\naddress = \"{client}\"\nbalance = 700000000\n# [[account]]");
    let original_rules = std::fs::read_to_string(dir.join("rules.toml")).unwrap();
    replace_in_rules(dir, "# [[account]]", &account_section);
    let summary_with_client = stdout(&build(dir, &entries, "rich.toml"));
    let is_shown = |line: &str| line.contains("700 PAL") && line.contains(&client);
    assert!(summary_with_client.lines().any(is_shown), "{summary_with_client}");
    std::fs::write(dir.join("rules.toml"), original_rules).unwrap();

    // Every founder builds the same file, and `check` shows the same summary.
    let other = build(dir, entries.iter().rev(), "other.toml");
    assert_eq!(other.status.code(), Some(0));
    let hash = |file| stdout(&run(dir, &["chain", "genesis", "check", "--hash", file]));
    assert_eq!(hash("genesis.toml"), hash("other.toml"));
    let checked = stdout(&run(dir, &["chain", "genesis", "check", "other.toml"]));
    assert!(checked.contains(hash("genesis.toml").trim()), "{checked}");
    assert!(checked.contains("--genesis-hash"), "{checked}");
}

#[test]
fn an_open_chain_that_one_account_could_take_over_is_refused() {
    let [founder, client] =
        [1, 9].map(|seed| SecretKey::from_bytes(&[seed; 32]).unwrap().public().address());
    // Each founder has bonded 10,000 PAL.
    for (founders, flags, percent) in [
        (3, format!("--access open --fund {client}=100000PAL"), Some(76)),
        (3, format!("--fund {client}=100000PAL"), None),
        (4, format!("--access open --fund {client}=20000PAL"), Some(33)),
        (4, format!("--access open --fund {client}=19999PAL"), None),
        (4, format!("--access open --fund {founder}=5000PAL"), Some(33)),
        (4, format!("--access open --fund {founder}=4999PAL"), None),
        // Less than the minimum bond buys no vote, and a founder's money for fees does not count.
        (1, format!("--access open --fund {client}=9999PAL"), None),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        assert!(
            run_line(dir, &format!("chain genesis new --name {CHAIN_NAME} {flags}"))
                .status
                .success()
        );
        let entries: Vec<String> = (1..=founders).map(|seed| write_entry(dir, seed)).collect();
        let built = build(dir, &entries, "genesis.toml");
        let Some(percent) = percent else {
            assert!(built.status.success() && !stdout(&built).contains("warning"), "{built:?}");
            continue;
        };
        let risk = format!("could hold {percent} % of the voting power");
        assert_contains(&assert_fails(&built, "config.invalid", 78).detail, &risk);
        assert!(!dir.join("genesis.toml").exists());
        let forced =
            run_line(dir, &format!("chain genesis build rules.toml {} --force", entries.join(" ")));
        assert!(forced.status.success(), "{forced:?}");
        // The other founders are told too.
        assert_contains(&stdout(&run_line(dir, "chain genesis check genesis.toml")), &risk);
    }
}

#[test]
fn invalid_entries_and_rules_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let wrong = run(dir, &["chain", "genesis", "new", "--name", "Aurora 1"]);
    assert_fails(&wrong, "config.invalid", 78);
    assert!(!dir.join("rules.toml").exists());
    assert_eq!(run(dir, &["chain", "genesis", "new", "--name", CHAIN_NAME]).status.code(), Some(0));
    let low_bond = run_line(dir, "chain genesis entry rules.toml --self-bond 1000PAL");
    let problem = assert_fails(&low_bond, "tx.inapplicable", 5);
    assert_contains(&problem.hint, "rules.toml --self-bond 10000PAL");
    let address = SecretKey::from_bytes(&[1; 32]).unwrap().public().address();
    let offline = format!("--self-bond 10000PAL --unsigned entry.unsigned --from {address}");
    let nameless =
        run_line(dir, &format!("chain genesis entry rules.toml --moniker ada {offline}"));
    assert_contains(&assert_fails(&nameless, "usage", 2).hint, "--moniker NAME");
    let keyless = run_line(dir, "chain genesis entry rules.toml --self-bond 10000PAL");
    let problem = assert_fails(&keyless, "key.unknown", 3);
    assert_contains(&problem.hint, "--unsigned FILE --from ADDRESS");
    let good = write_entry(dir, 1);

    let text = std::fs::read_to_string(dir.join(&good)).unwrap();
    for (name, invalid) in [
        ("changed.json", text.replacen("registration\":\"01", "registration\":\"02", 1)),
        ("odd.json", text.replacen("registration\":\"", "registration\":\"0", 1)),
        ("peers.json", text.replacen("[]", "[\"nowhere\"]", 1)),
        ("schema.json", text.replacen("entry/1", "entry/2", 1)),
        ("elsewhere.json", text.replacen("[]", &format!("[\"{PEER}\"]"), 1)),
        ("none.json", "nonsense".to_owned()),
        ("long.json", "x".repeat(100_000)),
    ] {
        assert_ne!(text, invalid, "{name}");
        std::fs::write(dir.join(name), invalid).unwrap();
        let problem =
            assert_fails(&build(dir, [&good, &name.to_owned()], "g.toml"), "genesis.entry", 78);
        assert_contains(&problem.detail, name);
    }
    assert_fails(&build(dir, [&"nofile".to_owned()], "g.toml"), "file.unreadable", 3);
    let twice = assert_fails(&build(dir, [&good, &good], "g.toml"), "genesis.entry", 78);
    assert_contains(&twice.detail, "leave one out");

    replace_in_rules(dir, "chain_name = \"aurora-1\"", "chain_name = \"aurora-2\"");
    assert_fails(&build(dir, [&good], "g.toml"), "genesis.entry", 78);
    replace_in_rules(dir, "\nreveal_blocks = 50\n", "\nreveal_blocks = 1\n");
    let rules = assert_fails(&build(dir, [&good], "g.toml"), "config.invalid", 78);
    assert_contains(&rules.detail, "reveal_blocks");
    assert!(!dir.join("g.toml").exists());
}

/// The chain of [`LOCAL_GENESIS`] under a name that is not local.
fn public_genesis() -> String {
    LOCAL_GENESIS.replacen("palisade-local-demo", CHAIN_NAME, 1)
}

/// Goal: founders learn when the chain starts, and how to start a node that others can reach.
#[test]
fn summary_names_the_start_and_the_next_command() {
    let dir = tempfile::tempdir().unwrap();
    let summary = |genesis: &str| {
        std::fs::write(dir.path().join("g.toml"), genesis).unwrap();
        stdout(&run(dir.path(), &["chain", "genesis", "check", "g.toml"]))
    };
    let local = summary(LOCAL_GENESIS);
    assert!(local.contains("--role validator --entries"), "{local}");
    // This chain starts in 2058.
    let genesis = public_genesis().replacen("time_ms = 17", "time_ms = 27", 1);
    let public = summary(&genesis);
    let listen = "--role validator --listen 0.0.0.0:8640 --entries";
    assert!(public.contains(listen), "{public}");
    assert!(public.contains("no block comes before it"), "{public}");
}

/// Goal: `init` and `node check --config-only` warn if the node listens only on loopback and can never have peers.
#[test]
fn loopback_only_listener_is_warned_about() {
    let dir = tempfile::tempdir().unwrap();
    let text = public_genesis();
    std::fs::write(dir.path().join("genesis.toml"), &text).unwrap();
    let hash = palisade_protocol::digest::ChainId::of_genesis(text.as_bytes()).to_string();
    let loopback = "/ip4/127.0.0.1/udp/1/quic-v1";
    let public = "/ip4/0.0.0.0/udp/1/quic-v1";
    for (home, net, warned) in [
        ("a", format!("--peer {PEER} --listen {loopback}"), true),
        ("b", format!("--peer {PEER} --listen {public}"), false),
        ("c", format!("--listen {loopback}"), true),
    ] {
        let chain = format!("--chain genesis.toml --genesis-hash {hash}");
        let init = format!("--home {home} init {chain} --role full {net}");
        let output = run_line(dir.path(), &init);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        let has_warning = String::from_utf8_lossy(&output.stderr).contains("net.listen");
        assert_eq!(has_warning, warned, "{net}");
        let checked = run_line(dir.path(), &format!("--home {home} node check --config-only"));
        let has_warning = stdout(&checked).contains("net.listen");
        assert_eq!(has_warning, warned, "{net}");
    }
}
