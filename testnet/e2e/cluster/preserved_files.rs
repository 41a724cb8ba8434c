//! Goal: `palisade testnet` commands delete files only when asked to, and only after validating all
//! arguments. Method: run commands with one fault each against a testnet that was never started,
//! and against a directory that is not a testnet.

use palisade_fixtures::cli::{Cli, CommandOutput};

const MANIFEST: &str = "chain_name = \"palisade-local-1\"\n[node.alice]\n";

fn testnet(cli: &Cli, args: &[&str]) -> CommandOutput {
    cli.run(&[&["testnet"], args].concat())
}

/// Creates a working directory with the files of a testnet named `here`, without starting it.
fn init_testnet() -> Cli {
    let cli = Cli::new();
    let init = ["testnet", "up", "--files-only", "palisade-testnet/here", "--nodes", "1"];
    assert_eq!(cli.json(&init)["schema"], "palisade.testnet-init/1");
    cli
}

#[test]
fn unrecognized_directories_are_not_replaced() {
    let cli = init_testnet();
    let foreign = cli.path("palisade-testnet/foo/important.txt");
    std::fs::create_dir_all(foreign.parent().unwrap()).unwrap();
    std::fs::write(&foreign, "kept").unwrap();
    for flags in [&["up", "--detach"][..], &["up", "--detach", "--fresh"]] {
        let args = [flags, &["--name", "foo"]].concat();
        let detail = testnet(&cli, &args).assert_error(4, "testnet.unavailable");
        assert!(detail.contains("palisade-testnet/foo is not a testnet"), "{detail}");
        assert_eq!(std::fs::read_to_string(&foreign).unwrap(), "kept");
    }
    let net = cli.path("palisade-testnet/here");
    std::fs::remove_file(net.join("plan.json")).unwrap();
    let message =
        testnet(&cli, &["up", "--detach", "--name", "here"]).assert_error(4, "testnet.unavailable");
    assert!(message.contains("--fresh"), "{message}");
    assert!(net.join("nodes/alice/genesis.toml").exists());
}

#[test]
fn invalid_arguments_keep_the_existing_testnet() {
    let cli = init_testnet();
    let plan = cli.path("palisade-testnet/here/plan.json");
    let before = std::fs::read(&plan).unwrap();
    let bad_fund = MANIFEST.replace("[node", "[genesis.fund]\nclient-0 = \"x\"\n[node");
    std::fs::write(cli.path("fund.toml"), bad_fund).unwrap();
    let overflowing_fund = format!("pal1{}:18446744073709551615", "q".repeat(38));
    for (invalid_args, code, exit) in [
        (&["-f", "nofile.toml"][..], "testnet.not_found", 3),
        (&["-f", "fund.toml"], "testnet.config", 78),
        (&["--nodes", "99"], "testnet.config", 78),
        (&["--fund", "client-0"], "testnet.config", 78),
        (&["--fund", &overflowing_fund], "testnet.config", 78),
        (&["--allow-degraded", "everything"], "config.invalid", 78),
    ] {
        let up = ["up", "--detach", "--fresh", "--name", "here"];
        let message = testnet(&cli, &[&up, invalid_args].concat()).assert_error(exit, code);
        assert!(!invalid_args.contains(&"fund.toml") || message.contains("client-0"), "{message}");
        assert_eq!(std::fs::read(&plan).unwrap(), before, "{invalid_args:?}");
    }
}

#[test]
fn errors_name_the_damaged_file() {
    let cli = init_testnet();
    let net = cli.path("palisade-testnet/here");
    for name in ["plan.json", "accounts.json"] {
        std::fs::write(net.join(name), "{\"name\":").unwrap();
    }
    for command in [
        &["status"][..],
        &["status", "--accounts"],
        &["wait", "agree"],
        &["fault", "kill", "alice"],
        &["up", "--detach"],
    ] {
        let args = [command, &["--name", "here"]].concat();
        let detail = testnet(&cli, &args).assert_error(4, "testnet.unavailable");
        assert!(detail.contains("palisade-testnet/here/"), "{detail}");
    }
    let down = ["down", "--name", "here", "--purge"];
    assert_eq!(testnet(&cli, &down).code, 0);
    assert!(!net.exists());
}

#[test]
fn init_rejects_invalid_settings() {
    let cli = Cli::new();
    for invalid_args in [
        &["--chain-name", "mainnet"][..],
        &["--nodes", "2", "--addr", "10.0.0.1,10.0.0.1"],
        &["--nodes", "1", "--addr", "example.org"],
        &["--genesis-time-ms", "18446744073709551615"],
    ] {
        testnet(&cli, &[&["up", "--files-only", "net"], invalid_args].concat())
            .assert_error(78, "testnet.config");
        assert!(!cli.path("net").exists(), "{invalid_args:?}");
    }
}
