//! Goal: `node check` finds problems of a host before a validator is started, with remedies. Method: a
//! valid home with one fault at a time.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use palisade_fixtures::cli::text;
use palisade_fixtures::command::{assert_contains, palisade, problem, run, stdout};
use palisade_fixtures::node;
use palisade_fixtures::paths::read_repo_file;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use serde_json::Value;

/// Runs `node check` on the validator's home, and returns its JSON report and exit code. If checks
/// failed (exit code 8), asserts that the error names each of them.
fn run_doctor(dir: &Path, extra_args: &[&str]) -> (Value, Option<i32>) {
    let mut args = vec!["--home", "net/nodes/alice", "--output", "json", "node", "check"];
    args.extend(extra_args);
    let output = run(dir, &args);
    let text = stdout(&output);
    let document: Value = serde_json::from_str(&text)
        .unwrap_or_else(|_| panic!("{text}{}", String::from_utf8_lossy(&output.stderr)));
    if output.status.code() == Some(8) {
        let problem = problem(&output);
        assert_eq!(problem.code.as_str(), "doctor.failed", "{problem}");
        let rows = document["checks"].as_array().unwrap();
        for failed in rows.iter().filter(|row| row["verdict"] == "fail") {
            let name = failed["check"].as_str().unwrap();
            assert_contains(&problem.detail, name);
        }
    }
    (document, output.status.code())
}

/// The row of the report for the check with this name.
fn row(document: &Value, check: &str) -> Value {
    let rows = document["checks"].as_array().unwrap();
    let found = rows.iter().find(|row| row["check"] == check);
    found.unwrap_or_else(|| panic!("no {check}: {document}")).clone()
}

/// Whether a check has a number in the checklists, such as `D1 genesis`.
fn is_numbered(check: &&str) -> bool {
    let number = check.strip_prefix(['D', 'P']);
    number.is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
}

#[test]
fn every_check_has_a_requirement_and_a_remedy() {
    let dir = tempfile::tempdir().unwrap();
    node::make_home(dir.path());
    let (document, code) = run_doctor(dir.path(), &["--profile", "production"]);
    let rows = document["checks"].as_array().unwrap();
    let fails = rows.iter().any(|row| row["verdict"] == "fail");
    assert_eq!(code, Some(if fails { 8 } else { 0 }));
    assert_eq!(document["ok"], !fails);
    for row in rows {
        for field in ["check", "found", "needed", "remedy", "verdict"] {
            assert!(row[field].as_str().is_some_and(|text| !text.is_empty()), "{row}");
        }
    }
    let checklists = read_repo_file("docs/security/checklists.md");
    let listed: Vec<&str> = checklists
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split(" | ").next())
        .filter(is_numbered)
        .collect();
    let printed: Vec<&str> =
        rows.iter().filter_map(|row| row["check"].as_str()).filter(is_numbered).collect();
    assert_eq!(printed, listed);
    assert_eq!(listed.len(), 21, "D1 to D11 and P1 to P10");
    // No node runs, so the checks that need one fail.
    assert_eq!(row(&document, "P1 validators")["verdict"], "fail");
    let (local, _) = run_doctor(dir.path(), &[]);
    assert!(local["checks"].as_array().unwrap().len() < rows.len());
    let (sandbox_only, _) = run_doctor(dir.path(), &["--sandbox"]);
    assert!(
        sandbox_only["checks"].as_array().unwrap().len()
            < local["checks"].as_array().unwrap().len()
    );
}

#[test]
fn faults_of_a_home_are_found() {
    let dir = tempfile::tempdir().unwrap();
    node::make_home(dir.path());
    let home = node::home(dir.path());
    let (document, _) = run_doctor(dir.path(), &["--profile", "deploy"]);
    let genesis_hash = row(&document, "D1 genesis")["found"].as_str().unwrap().to_owned();
    assert_eq!(row(&document, "D1 genesis")["verdict"], "by hand");
    assert_eq!(row(&document, "D3 sign-state")["verdict"], "pass", "{document}");
    // A development home stores the operator key beside the node's keys, which is a warning.
    assert_eq!(row(&document, "D2 keys")["verdict"], "degraded");

    let genesis_verdict = |hash: &str| {
        let (document, _) =
            run_doctor(dir.path(), &["--profile", "deploy", "--genesis-hash", hash]);
        row(&document, "D1 genesis")["verdict"].clone()
    };
    assert_eq!(genesis_verdict(&genesis_hash), "pass");
    assert_eq!(genesis_verdict(&"ab".repeat(32)), "fail");

    let key = home.join("keys/session-alice.json");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
    let (document, code) = run_doctor(dir.path(), &["--profile", "deploy"]);
    let keys = row(&document, "D2 keys");
    assert_eq!((&keys["verdict"], code), (&"fail".into(), Some(8)));
    assert!(
        keys["found"].as_str().unwrap().contains("0644")
            || keys["found"].as_str().unwrap().contains("644")
    );
    std::fs::remove_file(&key).unwrap();
    let (document, _) = run_doctor(dir.path(), &["--profile", "deploy"]);
    let keys = row(&document, "D2 keys");
    assert_contains(text(&keys["found"]), "0 session keys");

    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap();
    let file = home.join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    let text = text.replacen("listen = \"127.0.0.1:0\"", &format!("listen = \"{port}\""), 1);
    std::fs::write(&file, text).unwrap();
    let (document, _) = run_doctor(dir.path(), &[]);
    assert_eq!(row(&document, "port api")["verdict"], "fail", "{document}");
}

#[test]
fn an_engine_with_another_digest_than_the_genesis_fails() {
    let dir = tempfile::tempdir().unwrap();
    node::make_home(dir.path());
    assert_eq!(row(&run_doctor(dir.path(), &[]).0, "conformance")["verdict"], "pass");
    let path = dir.path().join("net/nodes/alice/genesis.toml");
    let own = CONFORMANCE_DIGEST.to_string();
    let other = Digest([1; 32]).to_string();
    let genesis = std::fs::read_to_string(&path).unwrap().replace(&own, &other);
    std::fs::write(&path, genesis).unwrap();
    let (document, code) = run_doctor(dir.path(), &[]);
    let row = row(&document, "conformance");
    assert_eq!((code, &row["verdict"]), (Some(8), &Value::from("fail")));
    assert_contains(text(&row["found"]), &own);
    assert_contains(text(&row["found"]), &other);
}

#[test]
fn a_host_is_checked_before_it_has_a_home() {
    let dir = tempfile::tempdir().unwrap();
    let (document, _) = run_doctor(dir.path(), &[]);
    assert_eq!(row(&document, "configuration")["found"], "no file, all defaults");
    assert!(!dir.path().join("net").exists());
}

/// Goal: the check passes in a login shell, whose soft limit is 1,024 files.
#[test]
fn only_the_hard_limit_of_open_files_counts() {
    let dir = tempfile::tempdir().unwrap();
    for (limit, verdict) in [("-S -n 1024", "pass"), ("-n 1024", "fail")] {
        let script = format!("ulimit {limit} && exec \"$0\" --home h --output json node check");
        let mut shell = std::process::Command::new("sh");
        shell.current_dir(&dir).args(["-c", &script]).arg(palisade(dir.path()).get_program());
        let document = serde_json::from_slice(&shell.output().unwrap().stdout).unwrap();
        assert_eq!(row(&document, "descriptors")["verdict"], verdict, "{limit}");
    }
}

#[test]
fn an_invalid_setting_fails_its_row() {
    let dir = tempfile::tempdir().unwrap();
    node::make_home(dir.path());
    assert_eq!(row(&run_doctor(dir.path(), &[]).0, "configuration")["verdict"], "pass");
    let file = node::home(dir.path()).join("node.toml");
    let valid = std::fs::read_to_string(&file).unwrap();
    let invalid = valid.replace("persistent = []", "persistent = [\"/ip4/127.0.0.1/tcp/1\"]");
    std::fs::write(&file, invalid).unwrap();
    let (document, code) = run_doctor(dir.path(), &[]);
    assert_eq!(code, Some(8));
    assert_contains(text(&row(&document, "configuration")["found"]), "net.persistent");
}

#[test]
#[ignore = "needs user namespaces"]
fn every_attack_is_blocked() {
    let dir = tempfile::tempdir().unwrap();
    node::make_home(dir.path());
    let (document, code) = run_doctor(dir.path(), &["--attacks"]);
    assert_eq!(code, Some(0), "{document}");
    let attacks = document["attacks"].as_array().unwrap();
    assert_eq!(attacks.len(), palisade_sandbox::attacks::Attack::all().count());
}
