//! Goal: a customer and an operator of release 0.3 go on with what they have on their disks. Method: commands
//! run on `compatibility/0.3/installation.tar.gz`.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use palisade_fixtures::cli::{Cli, list, number, text};
use palisade_fixtures::command::assert_contains;
use palisade_fixtures::paths::repository;
use serde_json::Value;

/// The user's default database, and a copy of it under another name.
const DEFAULT_DATABASE: &str = ".local/state/palisade/records.db";
const NAMED: &str = "--database=named.db";
const ROW: &str = r#"{"amount": 9000, "months": 48, "checking": "low", "savings": "under 100"}"#;

/// The working directory is also the user's home folder.
fn install() -> Cli {
    let cli = Cli::new();
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--gzip", "--no-same-owner", "--file"]);
    tar.arg(repository().join("compatibility/0.3/installation.tar.gz"));
    assert!(tar.current_dir(cli.path("")).status().unwrap().success());
    fs::rename(cli.path("user/.local"), cli.path(".local")).unwrap();
    fs::copy(cli.path(DEFAULT_DATABASE), cli.path("named.db")).unwrap();
    cli
}

fn kept_list(cli: &Cli, file: &str) -> Vec<Value> {
    serde_json::from_slice(&fs::read(cli.path(file)).unwrap()).unwrap()
}

#[track_caller]
fn assert_has_the_kept_export(cli: &Cli, options: &[&str]) {
    cli.json(&[&["decisions", "export", "--file=export.jsonl"], options].concat());
    let read = |file| fs::read_to_string(cli.path(file)).unwrap();
    assert!(read("export.jsonl") == read("sqlite.jsonl"));
    fs::remove_file(cli.path("export.jsonl")).unwrap();
}

#[test]
fn kept_keys_open_with_their_password() {
    let cli = install();
    let script = "umask 077; echo 'quite another password' > other";
    assert!(cli.script(script).status().unwrap().success());
    let kept = kept_list(&cli, "keys.json");
    assert_eq!(kept.len(), 2);
    for key in &kept {
        let change = ["keys", "passwd", text(&key["name"]), "--role", text(&key["role"])];
        let with = |file| [&change[..], &["--new-password-file=other", file]].concat();
        assert_ne!(cli.run(&with("--password-file=other")).code, 0);
        cli.json(&with("--password-file=password"));
    }
    let listed = cli.json(&["keys", "list"]);
    let address = |key: &Value| key["address"].clone();
    assert!(list(&listed["keys"]).iter().map(address).eq(kept.iter().map(address)), "{listed}");
}

#[test]
fn kept_imports_keep_their_roots_and_run() {
    let cli = install();
    let listed = cli.json(&["model", "list", "--local"]);
    let name_and_root = |model: &Value| [model["name"].clone(), model["root"].clone()];
    let kept = kept_list(&cli, "models.json");
    assert!(list(&listed["models"]).iter().map(name_and_root).eq(kept.iter().map(name_and_root)));
    assert_contains(&cli.json(&["run", "credit", ROW, "--local"]).to_string(), "declined");
    cli.json(&["run", "tiny", "good", "--local"]);
}

#[test]
fn only_the_default_database_migrates_by_itself() {
    let cli = install();
    let refusal = cli.run(&["decisions", "find", NAMED]).assert_error(78, "records.schema");
    assert_contains(&refusal, "palisade database migrate");
    let migration = cli.json(&["database", "migrate", NAMED]);
    assert_eq!(["from", "to", "damaged"].map(|name| number(&migration[name])), [1, 2, 0]);
    assert_has_the_kept_export(&cli, &[NAMED]);

    // A backup is the way back to the earlier release.
    cli.json(&["database", "backup", "backup.db"]);
    cli.run(&["database", "status", "--database=backup.db"]).assert_error(78, "records.schema");
    assert_has_the_kept_export(&cli, &[]);
    assert_eq!(cli.json(&["database", "migrate"])["from"], 2);

    assert_eq!(cli.json(&["database", "copy", "copy.db"])["tables"]["records"], 44);
    assert_has_the_kept_export(&cli, &["--database=copy.db"]);
    cli.run(&["database", "copy", "copy.db"]).assert_error(2, "usage");
}

#[test]
fn a_migration_survives_any_number_of_kills() {
    let cli = install();
    let mut delay = Duration::from_millis(2);
    loop {
        let mut command = cli.command(&["database", "migrate", NAMED]);
        let mut process = command.stdout(Stdio::null()).spawn().unwrap();
        std::thread::sleep(delay);
        process.kill().unwrap();
        if let Some(code) = process.wait().unwrap().code() {
            assert_eq!(code, 0);
            break;
        }
        delay += delay / 8;
    }
    assert_has_the_kept_export(&cli, &[NAMED]);
    assert_eq!(cli.json(&["database", "status", NAMED])["open_jobs"], 1);
}

#[test]
fn a_kept_backup_restores_from_its_snapshot_and_serves_the_kept_client() {
    let mut cli = install();
    cli.set_clock_ahead(Duration::from_secs(20 * 366 * 24 * 3_600));
    let height = cli.json(&["node", "backup", "--check=backup"])["height"].clone();
    assert_eq!(cli.json(&["--home=node", "node", "restore", "backup"])["height"], height);
    let script = "cp -a validator/keys node && cp -a validator/sign-state node/data";
    assert!(cli.script(script).status().unwrap().success());

    let mut command = cli.command(&["--home=node", "--log-format=json", "node", "run"]);
    command.env("PALISADE__NET__LISTEN", r#"["/ip4/127.0.0.1/tcp/0"]"#);
    command.env("PALISADE__NET__ANNOUNCE", "[]").env("PALISADE__API__LISTEN", "127.0.0.1:0");
    let mut node = Killed(command.stderr(Stdio::piped()).spawn().unwrap());
    let mut log = BufReader::new(node.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    let mut has_used_snapshot = false;
    let api = loop {
        let line = log.next().expect("the node has ended");
        let event: Value = serde_json::from_str(&line).unwrap_or_default();
        has_used_snapshot |= line.contains("state_restored");
        if let Some(api) = event["api"].as_str() {
            break format!("http://{api}");
        }
    };
    assert!(has_used_snapshot);
    std::thread::spawn(move || log.for_each(drop));

    let keys = kept_list(&cli, "keys.json");
    let operator = keys.iter().find(|key| key["role"] == "operator").unwrap();
    let transfer = ["account", "transfer", text(&operator["address"]), "1PAL"];
    let options = ["--password-file=password", "--api", &api, "--checkpoint", &api];
    cli.json(&[&transfer[..], &options].concat());
}

/// A process that ends when this is dropped.
struct Killed(std::process::Child);

impl Drop for Killed {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}
