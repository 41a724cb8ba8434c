//! Goal: an invalid configuration is rejected with the line at fault, before anything starts.

use std::path::Path;

use palisade_fixtures::command::{assert_contains, assert_fails, palisade, run, stdout};
use palisade_fixtures::node;

#[test]
fn misspelt_key_is_reported_with_line() {
    let dir = tempfile::tempdir().unwrap();
    let text = stdout(&run(dir.path(), &["node", "print", "default-config"]));
    let file = dir.path().join("node.toml");
    std::fs::write(&file, &text).unwrap();
    let checked = run(dir.path(), &["--config", "node.toml", "node", "check", "--config-only"]);
    assert_eq!(checked.status.code(), Some(0));

    std::fs::write(&file, text.replace("moniker =", "moniker_ =")).unwrap();
    let output = run(dir.path(), &["--config", "node.toml", "node", "check", "--config-only"]);
    let problem = assert_fails(&output, "config.invalid", 78);
    let detail = &problem.detail;
    let line = text.lines().position(|line| line.starts_with("moniker =")).unwrap() + 1;
    assert!(
        detail.contains(&format!("node.toml:{line}:")) && detail.contains("moniker_"),
        "{detail}"
    );
}

#[test]
fn invalid_environment_variables_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = palisade(dir.path());
    let output = command
        .args(["node", "check", "--config-only"])
        .env("PALISADE__API__PORT", "1")
        .output()
        .unwrap();
    let problem = assert_fails(&output, "config.invalid", 78);
    assert!(problem.detail.starts_with("PALISADE__API__PORT"), "{problem}");

    let mut command = palisade(dir.path());
    command
        .args(["--output", "json", "node", "print", "config"])
        .env("PALISADE__NODE__MONIKER", "zoe");
    let shown: serde_json::Value =
        serde_json::from_slice(&command.output().unwrap().stdout).unwrap();
    assert_eq!(shown["config"]["node"]["moniker"], "zoe");
    assert_eq!(shown["origins"][0]["from"], "PALISADE__NODE__MONIKER");
}

#[test]
fn plaintext_off_loopback_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for variable in ["PALISADE__API__LISTEN", "PALISADE__METRICS__LISTEN"] {
        let mut command = palisade(dir.path());
        let output = command
            .args(["node", "check", "--config-only"])
            .env(variable, "0.0.0.0:9")
            .output()
            .unwrap();
        assert_fails(&output, "config.plain", 78);
    }
}

/// Replaces `from` with the line `to` in the `node.toml` that `node::make_home` created. Returns
/// the line number of `to`.
fn replace_config_line(dir: &Path, from: &str, to: &str) -> usize {
    let file = node::home(dir).join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    let changed = text.replacen(from, to, 1);
    assert_ne!(text, changed, "{from} is not in {text}");
    std::fs::write(&file, &changed).unwrap();
    changed.lines().position(|line| line == to).unwrap() + 1
}

/// Goal: `node check --config-only` reports the same errors as `node run`, with the line at fault.
#[test]
fn check_and_start_report_the_same_errors() {
    // The valid line, its invalid replacement, and the expected error code.
    let cases = [
        ("listen = [\"/ip4/127.0.0.1/tcp/0\"]", "listen = [\"garbage\"]", "config.invalid"),
        (
            "listen = [\"/ip4/127.0.0.1/tcp/0\"]",
            "listen = [\"/ip4/0.0.0.0/tcp/0\"]",
            "config.chain",
        ),
        ("persistent = []", "persistent = [\"/ip4/127.0.0.1/tcp/1\"]", "config.invalid"),
        (
            "allow_degraded = [\"landlock-abi\", \"namespaces\"]",
            "allow_degraded = [\"nope\"]",
            "config.invalid",
        ),
        ("uid_base = 700000", "uid_base = 0", "config.invalid"),
    ];
    for (from, to, code) in cases {
        let dir = tempfile::tempdir().unwrap();
        node::make_home(dir.path());
        let line = replace_config_line(dir.path(), from, to);
        let mut details = Vec::new();
        for command in [&["check", "--config-only"][..], &["run"]] {
            let output =
                run(dir.path(), &[&["--home", "net/nodes/alice", "node"], command].concat());
            let problem = assert_fails(&output, code, 78);
            let detail = problem.detail;
            assert!(detail.contains(&format!("node.toml:{line}:")), "{detail}");
            assert!(!problem.hint.contains("sign-state"));
            details.push(detail);
        }
        assert_eq!(details[0], details[1]);
    }
}

#[test]
fn missing_home_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let check = |home: &str| run(dir.path(), &["--home", home, "node", "check", "--config-only"]);
    let problem = assert_fails(&check("nowhere"), "home.missing", 3);
    assert_contains(&problem.hint, "palisade init");
    assert_contains(&problem.detail, "nowhere");
    std::fs::create_dir(dir.path().join("bare")).unwrap();
    assert_eq!(check("bare").status.code(), Some(0));
}
