//! Goal: a backup restores whole or not at all, and the operator can tell which beforehand. Method: damage
//! copies of one backup in each way, and compare the home before and after the restore.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use palisade_clock::{poll, wall};
use palisade_fixtures::cli::{CommandOutput, number};
use palisade_fixtures::command::{assert_contains, run_line};
use palisade_fixtures::metrics::required_metric;
use palisade_fixtures::node::{SingleNode, home, make_home, make_members_home};
use palisade_fixtures::paths::repository;
use palisade_node::config::Config;
use palisade_node::config::edit::edit_file;
use palisade_storage::maintenance::file_hashes;

const HOME: &str = "--home net/nodes/alice";
const SEGMENT: &str = "data/blocks/0000000001.plsr";

/// A change to a backup, the file that it changes, and what the error must say.
type Fault<'a> = (fn(&Path), &'a str, &'a str);

fn run(dir: &Path, line: &str) -> CommandOutput {
    run_line(dir, &format!("--output json {line}")).into()
}

fn json(dir: &Path, line: &str) -> serde_json::Value {
    let output = run(dir, line);
    assert_eq!(output.code, 0, "{line}: {}", output.stderr);
    output.document
}

fn shell(dir: &Path, script: &str) {
    assert!(Command::new("sh").args(["-ec", script]).current_dir(dir).status().unwrap().success());
}

fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).unwrap();
    change(&mut bytes);
    fs::write(file, bytes).unwrap();
}

/// The length without the zeroes with which a segment ends.
fn used(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1
}

fn flip_middle(file: &Path) {
    change(file, |bytes| {
        let middle = used(bytes) / 2;
        bytes[middle] ^= 1;
    });
}

fn flip_last(file: &Path) {
    change(file, |bytes| {
        let last = used(bytes) - 1;
        bytes[last] ^= 0x10;
    });
}

fn cut(file: &Path) {
    change(file, |bytes| bytes.truncate(used(bytes) / 2));
}

fn remove(file: &Path) {
    fs::remove_file(file).unwrap();
}

fn add(file: &Path) {
    fs::write(file, "of another backup").unwrap();
}

fn raise_height(file: &Path) {
    let text = fs::read_to_string(file).unwrap();
    fs::write(file, text.replace("\"height\": ", "\"height\": 1")).unwrap();
}

fn add_comment(file: &Path) {
    change(file, |bytes| bytes.extend(b"# a change that still parses\n"));
}

/// Asserts that each fault in a copy of `backup` fails the check and the restore, and that no home changes.
fn assert_refused(dir: &Path, faults: &[Fault<'_>]) {
    let hashes = |part| file_hashes(&home(dir).join(part), &mut drop).unwrap();
    let files = || ["data", "keys", "node.toml", "genesis.toml"].map(hashes);
    let before = files();
    for (apply, file, expected) in faults {
        shell(dir, "rm -rf copy; cp -a backup copy");
        apply(&dir.join("copy").join(file));
        let in_place = format!("{HOME} node restore copy");
        for line in ["node backup --check copy", "--home new node restore copy", &in_place] {
            assert_contains(&run(dir, line).assert_error(8, "backup.damaged"), expected);
        }
    }
    assert!(!dir.join("new").exists());
    assert_eq!(files(), before);
}

#[test]
fn a_damaged_backup_is_refused_before_anything_changes() {
    let node = SingleNode::start();
    let has_blocks = || (number(&node.json("/v1/status")["height"]) >= 4).then_some(());
    poll(Duration::from_secs(120), has_blocks).expect("four blocks");
    let url = format!("http://{}/metrics", node.metrics);
    let last_backup = || required_metric(&url, "backup_timestamp_seconds", &[]).to_string();
    assert_eq!(last_backup(), "0");
    let started_ms = wall().0;
    let made = json(node.dir.path(), &format!("{HOME} node backup --to backup"));
    assert!(number(&made["height"]) >= 4, "{made}");
    let checked = json(node.dir.path(), "node backup --check backup");
    assert_eq!(checked["height"], made["height"]);
    assert!(number(&checked["created"]) >= started_ms);
    assert_eq!(last_backup(), (number(&checked["created"]) / 1_000).to_string());
    let dir = node.into_stopped();
    let dir = dir.path();

    assert_refused(
        dir,
        &[
            (flip_middle, SEGMENT, "0000000001.plsr is damaged"),
            (cut, SEGMENT, "0000000001.plsr is cut short"),
            (remove, SEGMENT, "0000000001.plsr is missing"),
            (add, "data/blocks/0000000009.plsr", "0000000009.plsr is not in the manifest"),
            (flip_last, "data/audit/0000000001.plsr", "audit/0000000001.plsr is damaged"),
            (add_comment, "node.toml", "node.toml is damaged"),
            (add_comment, "genesis.toml", "genesis.toml is damaged"),
            (raise_height, "manifest.json", "manifest.json is damaged"),
            (cut, "manifest.json", "manifest.json is damaged"),
            (remove, "manifest.json", "manifest.json is missing"),
        ],
    );
    shell(dir, "rm -r copy; cp -a backup copy; rm copy/genesis.toml copy/manifest.json");
    let interrupted = run(dir, &format!("{HOME} node restore copy"));
    assert_contains(&interrupted.assert_error(3, "file.unreadable"), "not a complete backup");
    let other = tempfile::tempdir().unwrap();
    make_members_home(other.path());
    let line = format!("{HOME} node restore {}", dir.join("backup").display());
    run(other.path(), &line).assert_error(78, "config.chain");

    // A move puts the validator's keys beside the backup.
    add(&dir.join("backup/consensus.json"));
    assert_eq!(json(dir, &format!("{HOME} node restore backup"))["height"], made["height"]);
    cut(&dir.join("backup").join(SEGMENT));
    let salvaged = number(&json(dir, "--home new node restore backup --force")["height"]);
    assert!((1..number(&made["height"])).contains(&salvaged), "{salvaged}");
}

/// The backup consists of those files of a kept node that release 0.3 copies.
#[test]
fn a_backup_without_a_manifest_is_checked_by_its_records() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let kept = repository().join("compatibility/0.3/node.tar.gz");
    shell(
        dir,
        &format!(
            "mkdir -p net backup/data; tar -C net -xzf '{}' --no-same-owner; cd net/nodes/alice
            cp *.toml ../../../backup; cd data; cp -r blocks history audit statements ../../../../backup/data",
            kept.display()
        ),
    );
    let statements = "data/statements/000000000000-000000000026-1799093474486";
    assert_refused(
        dir,
        &[
            (flip_middle, SEGMENT, "0000000001.plsr is damaged"),
            (flip_last, SEGMENT, "0000000001.plsr is damaged"),
            (cut, SEGMENT, "0000000001.plsr is cut short"),
            (remove, SEGMENT, "0000000001.plsr is missing"),
            (flip_middle, statements, "1799093474486 is damaged"),
            (flip_middle, "data/audit/0000000001.plsr", "audit/0000000001.plsr is damaged"),
            (add_comment, "genesis.toml", "of another chain"),
        ],
    );
    assert_eq!(json(dir, "node backup --check backup")["height"], 26);
    assert_eq!(json(dir, "--home new node restore backup")["height"], 26);
}

#[test]
fn a_new_host_does_not_announce_the_address_of_the_old_one() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    make_home(dir);
    let own = "/ip4/127.0.0.1/tcp/8640";
    let name = "/dns/node.example/tcp/8640";
    let given = ["/dns/new.example/udp/9/quic-v1", "/dns/new.example/tcp/9"];
    let rows: [(&str, &str, Option<&[&str]>); 4] = [
        ("/ip4/203.0.113.7/tcp/8640", "", None),
        (own, "", Some(&[own])),
        (name, "", Some(&[name])),
        (own, " --address new.example:9", Some(&given)),
    ];
    for (old, option, expected) in rows {
        shell(dir, "rm -rf backup new");
        let announce = |config: &mut Config| config.net.announce = Some(vec![old.to_owned()]);
        edit_file(&home(dir).join("node.toml"), announce).unwrap();
        json(dir, &format!("{HOME} node backup --to backup"));
        json(dir, &format!("--home new node restore backup{option}"));
        let config = json(dir, "--home new node print config");
        assert_eq!(config["config"]["net"]["announce"], serde_json::json!(expected), "{old}");
    }
}

/// A file that is written in place keeps its inode, and is lost if the write fails.
#[test]
fn a_reset_replaces_the_configuration_atomically_and_leaves_it_readable() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    make_home(dir);
    shell(
        dir,
        "mv net/nodes/alice/node.toml etc.toml; ln -s ../../../etc.toml net/nodes/alice/node.toml",
    );
    let file = dir.join("etc.toml");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    let before = file.metadata().unwrap();
    let checkpoint = format!("7:{}", "ab".repeat(32));
    json(dir, &format!("{HOME} node restore --from-peers --checkpoint {checkpoint}"));
    assert_contains(&fs::read_to_string(&file).unwrap(), &checkpoint);
    let after = file.metadata().unwrap();
    assert_ne!(after.ino(), before.ino());
    assert_eq!(after.mode(), before.mode());
}
