//! Goal: names of testnets and nodes cannot be paths that lead out of their folder. Method: pass
//! invalid names to every command that takes one, and compare the whole directory tree before and
//! after.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use palisade_fixtures::command::{assert_contains, assert_fails, run};

const INVALID_NAMES: [&str; 5] = ["../victim", "..", "/victim", "a/b", "a b"];

/// Every path below a directory, with the length of each file and `None` for each directory.
fn tree(dir: &Path) -> BTreeMap<PathBuf, Option<u64>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let (path, meta) = entry.map(|e| (e.path(), e.metadata().unwrap())).unwrap();
        if meta.is_dir() {
            found.extend(tree(&path));
        }
        found.insert(path, meta.is_file().then_some(meta.len()));
    }
    found
}

/// Creates and returns a working directory with a manifest. The testnet name `../victim` would lead
/// to its subdirectory `victim`, which must stay untouched.
fn make_work_dir(dir: &Path) -> PathBuf {
    let work = dir.join("work");
    let victim = dir.join("work/victim");
    for dir in [&work, &victim, &work.join("palisade-testnet")] {
        std::fs::create_dir_all(dir).unwrap();
    }
    std::fs::write(victim.join("precious"), "kept").unwrap();
    std::fs::write(work.join("net.toml"), "chain_name = \"palisade-local-1\"\n[node.alice]\n")
        .unwrap();
    work
}

#[test]
fn testnet_commands_reject_paths_as_names() {
    let dir = tempfile::tempdir().unwrap();
    let work = make_work_dir(dir.path());
    let before = tree(dir.path());
    let commands: [&[&str]; 10] = [
        &["up", "--detach"],
        &["up", "--detach", "--fresh"],
        &["down", "--purge"],
        &["status"],
        &["status", "--accounts"],
        &["logs"],
        &["wait", "agree"],
        &["fault", "byzantine", "alice", "--profile", "off"],
        &["fault", "kill", "alice"],
        &["up", "--detach", "-f", "net.toml"],
    ];
    for command in commands {
        for name in INVALID_NAMES {
            let args = [&["testnet"], command, &["--name", name]].concat();
            let problem = assert_fails(&run(&work, &args), "testnet.config", 78);
            let detail = &problem.detail;
            let hint = &problem.hint;
            assert!(detail.contains("--name"), "{args:?}: {detail}");
            let rule = "1 to 64 characters of a-z, A-Z, 0-9, - and _";
            assert!(hint.contains(rule), "{hint}");
        }
    }
    assert_eq!(tree(dir.path()), before);
}

#[test]
fn client_commands_reject_paths_as_testnet_names() {
    let dir = tempfile::tempdir().unwrap();
    let work = make_work_dir(dir.path());
    for name in INVALID_NAMES {
        let args = ["--net", name, "chain", "show"];
        let problem = assert_fails(&run(&work, &args), "testnet.config", 78);
        assert_contains(&problem.detail, "--net");
    }
}

#[test]
fn init_rejects_invalid_names_and_numbers() {
    let dir = tempfile::tempdir().unwrap();
    let work = make_work_dir(dir.path());
    let before = tree(dir.path());
    let long = "a".repeat(33);
    let random = ["--keys", "random", "--client"];
    for invalid in [
        &["--names", "../../victim"][..],
        &["--names", "alice,../bob"],
        &["--names", "alice,"],
        &["--names", "alice,alice"],
        &["--names", "Alice"],
        &["--names", &long],
        &["--nodes", "0"],
        &["--nodes", "65"],
        &[&random[..], &["../../victim"]].concat(),
    ] {
        let args = [&["testnet", "up", "--files-only", "net"], invalid].concat();
        assert_fails(&run(&work, &args), "testnet.config", 78);
        assert_eq!(tree(dir.path()), before, "{invalid:?}");
    }
    // With valid names, `--files-only` writes the testnet to the given directory, but only once.
    let valid = ["testnet", "up", "--files-only", "net", "--names", "ann,bo-2"];
    assert_eq!(run(&work, &valid).status.code(), Some(0));
    assert!(work.join("net/nodes/bo-2/node.toml").exists());
    let problem = assert_fails(&run(&work, &valid), "testnet.config", 78);
    assert_contains(&problem.hint, "--if-missing");
}
