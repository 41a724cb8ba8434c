//! Goal: a consensus key moves to another host together with its sign-state, the record of the last
//! signed message that prevents double signing. Invalid export files are rejected with a specific
//! code and change nothing, and the last-signed watermark never decreases. Method: two homes of one
//! validator stand for the old and the new host.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Output;

use palisade_fixtures::command::{assert_fails, palisade, run};
use palisade_fixtures::node::{SingleNode, home, make_home};
use palisade_storage::home::HomeLock;
use serde_json::Value;

const NODE_RUN: [&str; 4] = ["--home", "net/nodes/alice", "node", "run"];

/// Runs a command in the home below `dir`, with JSON output.
fn run_in_home(dir: &Path, args: &[&str]) -> Output {
    palisade(dir)
        .args(["--home", "net/nodes/alice", "--output", "json"])
        .args(args)
        .output()
        .unwrap()
}

/// Asserts that a command succeeded, and returns its JSON output.
fn expect_json(output: &Output) -> Value {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{stderr}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn export(dir: &Path, to: &str) -> Output {
    let args = ["keys", "export", "alice", "--role", "consensus", "--to", to];
    run_in_home(dir, &args)
}

fn import(dir: &Path, file: &str) -> Output {
    let args = ["keys", "import", "--role", "consensus", "--keystore", file];
    run_in_home(dir, &args)
}

/// The consensus key of a host, as `keys list` prints it.
fn consensus_key(dir: &Path) -> Value {
    let list = expect_json(&run_in_home(dir, &["keys", "list"]));
    let mut keys = list["keys"].as_array().unwrap().iter();
    keys.find(|key| key["role"] == "consensus").unwrap().clone()
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (path, to) = {
            let entry = entry.unwrap();
            (entry.path(), to.join(entry.file_name()))
        };
        match path.is_dir() {
            true => copy_dir(&path, &to),
            false => drop(std::fs::copy(&path, &to).unwrap()),
        }
    }
}

/// Returns the old host, whose key has signed up to height 7, and the new host, which has the same
/// keys but no data and no sign-state.
fn old_and_new_host() -> [tempfile::TempDir; 2] {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    make_home(old.path());
    std::fs::remove_dir_all(home(old.path()).join("data")).unwrap();
    copy_dir(old.path(), new.path());
    let made = expect_json(&run_in_home(old.path(), &["node", "sign-state", "--init-at", "7"]));
    assert_eq!((&made["height"], &made["step"]), (&7.into(), &"precommit".into()));
    [old, new]
}

#[test]
fn exported_consensus_key_signs_on_the_new_host_only() {
    let [old, new] = old_and_new_host();
    let key_file = home(new.path()).join("keys/consensus-alice.json");
    std::fs::remove_file(&key_file).unwrap();
    assert_fails(&run_in_home(new.path(), &["node", "sign-state"]), "key.unknown", 3);
    let file = new.path().join("moved.json");
    let to = file.to_str().unwrap();
    let exported = expect_json(&export(old.path(), to));
    assert_eq!(exported["sign_state"]["height"], 7);
    assert_fails(&export(old.path(), to), "file.exists", 5);

    // The export can be repeated, but the key no longer signs here.
    expect_json(&export(old.path(), "again.json"));
    assert_fails(&run(old.path(), &NODE_RUN), "key.moved", 75);
    assert_eq!(consensus_key(old.path())["moved"], true);

    // The file that stays behind cannot be imported in place of the export.
    let left_behind = home(old.path()).join("keys/consensus-alice.json");
    let refused = import(new.path(), left_behind.to_str().unwrap());
    assert_fails(&refused, "key.moved", 75);

    let imported = expect_json(&import(new.path(), to));
    assert_eq!(imported["raised"], true);
    assert_eq!(imported["sign_state"], exported["sign_state"]);
    let key = consensus_key(new.path());
    assert_eq!((&key["moved"], &key["public_key"]), (&false.into(), &imported["public_key"]));
    assert_fails(
        &run_in_home(new.path(), &["node", "sign-state", "--init-at", "9"]),
        "sign_state.exists",
        75,
    );
    drop(SingleNode::start_in(new, &[]));

    // A file that was exported here cannot be imported again, unless no other host used the key.
    assert_fails(&import(old.path(), "again.json"), "sign_state.exported", 75);
    let args = ["keys", "import", "--role", "consensus", "--unused"];
    let args = [&args[..], &["--keystore", "again.json"]].concat();
    expect_json(&run_in_home(old.path(), &args));
    assert_eq!(consensus_key(old.path())["moved"], false);
}

/// Goal: a key file that is copied after the export is marked as moved, so the node on the new host
/// does not start until the import clears the mark.
#[test]
fn copied_key_file_stays_marked_as_moved_until_the_import() {
    let [old, new] = old_and_new_host();
    let file = new.path().join("moved.json");
    let to = file.to_str().unwrap();
    expect_json(&export(old.path(), to));
    let [from, copied] =
        [&old, &new].map(|host| home(host.path()).join("keys/consensus-alice.json"));
    std::fs::copy(from, copied).unwrap();
    assert_fails(&run(new.path(), &NODE_RUN), "key.moved", 75);
    expect_json(&import(new.path(), to));
    let key = consensus_key(new.path());
    assert_eq!((&key["name"], &key["moved"]), (&"alice".into(), &false.into()));
}

#[test]
fn last_signed_watermark_never_decreases() {
    let [old, new] = old_and_new_host();
    expect_json(&run_in_home(new.path(), &["node", "sign-state", "--init-at", "12"]));
    let file = new.path().join("lower.json");
    let to = file.to_str().unwrap();
    expect_json(&export(old.path(), to));
    let imported = expect_json(&import(new.path(), to));
    assert_eq!(
        (&imported["sign_state"]["height"], &imported["raised"]),
        (&12.into(), &false.into())
    );
    let shown = expect_json(&run_in_home(new.path(), &["node", "sign-state"]));
    assert_eq!(shown, imported["sign_state"]);
}

#[test]
fn invalid_exports_change_nothing() {
    let [old, new] = old_and_new_host();
    expect_json(&run_in_home(new.path(), &["node", "sign-state", "--init-at", "3"]));
    let show = || expect_json(&run_in_home(new.path(), &["node", "sign-state"]));
    let before = show();
    let file = new.path().join("wrong.json");
    let to = file.to_str().unwrap();
    expect_json(&export(old.path(), to));
    let valid = std::fs::read_to_string(&file).unwrap();
    let genesis_hash = before["genesis_hash"].as_str().unwrap();
    let public_key = before["public_key"].as_str().unwrap();
    let other_key = palisade_protocol::keys::SecretKey::from_bytes(&[9; 32]).unwrap();
    let other_key = other_key.public().to_string();
    let zeros = "0".repeat(64);
    let max_height = format!("\"height\":{}", u64::MAX);
    // Text to replace in the export file, its replacement, the error code, and the exit code.
    let cases: [(&str, &str, &str, i32); 6] = [
        // Replaces the key in one of the two places that name it.
        (public_key, &other_key, "sign_state.malformed", 6),
        (genesis_hash, &zeros, "config.chain", 78),
        ("\"height\":7", "\"height\":-7", "sign_state.malformed", 6),
        // Watermarks that no chain can reach are rejected, because they can never be lowered.
        ("\"height\":7", &max_height, "sign_state.malformed", 6),
        ("\"version\":3", "\"version\":4", "sign_state.malformed", 6),
        ("{", "[", "sign_state.malformed", 6),
    ];
    for (from, to_text, code, exit) in cases {
        assert!(valid.contains(from), "{from} in {valid}");
        std::fs::write(&file, valid.replacen(from, to_text, 1)).unwrap();
        assert_fails(&import(new.path(), to), code, exit);
        assert_eq!(show(), before, "{code}");
    }
    assert_fails(&import(new.path(), "nowhere.json"), "file.unreadable", 3);
    let init = ["node", "sign-state", "--init-at", "18446744073709551615"];
    assert_eq!(run_in_home(new.path(), &init).status.code(), Some(2));
}

/// Goal: the export is refused during a key rotation, because the pending keys in `keys/next` would
/// stay on the old host.
#[test]
fn export_is_refused_during_a_rotation() {
    let [old, _new] = old_and_new_host();
    let keys = home(old.path()).join("keys");
    std::fs::create_dir(keys.join("next")).unwrap();
    let [from, to] = ["session-alice.json", "next/session-alice.json"].map(|name| keys.join(name));
    std::fs::copy(from, to).unwrap();
    assert_fails(&export(old.path(), "moved.json"), "key.rotating", 6);
    assert_eq!(consensus_key(old.path())["moved"], false);
}

/// Gives a host another consensus key, and returns its public key.
fn change_consensus_key(dir: &Path) -> Value {
    std::fs::remove_file(home(dir).join("keys/consensus-alice.json")).unwrap();
    let password = dir.join("password");
    std::fs::write(&password, "secret").unwrap();
    std::fs::set_permissions(&password, Permissions::from_mode(0o600)).unwrap();
    let args = ["--password-file", password.to_str().unwrap()];
    let new = ["keys", "new", "--role", "consensus", "--name", "alice"];
    let made = expect_json(&run_in_home(dir, &[&args[..], &new].concat()));
    made["public_key"].clone()
}

/// Goal: a validator that has rotated its keys can return to a host that it left, unless the export
/// is too old. Method: export the new key with a watermark below (6) and above (9) the watermark
/// that stayed on the old host (7).
#[test]
fn a_rotated_key_returns_to_a_host_that_it_left() {
    let [old, new] = old_and_new_host();
    let old_key = consensus_key(old.path())["public_key"].clone();
    expect_json(&export(old.path(), "moved.json"));
    let key = change_consensus_key(new.path());
    let move_back = |floor: &str| {
        // The directory does not exist yet in the first call.
        drop(std::fs::remove_dir_all(home(new.path()).join("data")));
        let init = ["node", "sign-state", "--init-at", floor];
        expect_json(&run_in_home(new.path(), &init));
        let file = new.path().join(format!("{floor}.json"));
        expect_json(&export(new.path(), file.to_str().unwrap()));
        import(old.path(), file.to_str().unwrap())
    };
    assert_fails(&move_back("6"), "sign_state.exported", 75);
    assert_eq!(consensus_key(old.path())["public_key"], old_key);
    assert_eq!(expect_json(&move_back("9"))["sign_state"]["height"], 9);
    let found = consensus_key(old.path());
    assert_eq!((&found["public_key"], &found["moved"]), (&key, &false.into()));
    for entry in std::fs::read_dir(home(old.path()).join("keys")).unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        assert!(!text.contains(old_key.as_str().unwrap()), "the old key is not erased");
    }
    let shown = expect_json(&run_in_home(old.path(), &["node", "sign-state"]));
    assert_eq!(shown["public_key"], key);
}

#[test]
fn another_consensus_key_is_not_replaced() {
    let [old, new] = old_and_new_host();
    let made = change_consensus_key(new.path());
    let file = new.path().join("moved.json");
    let to = file.to_str().unwrap();
    expect_json(&export(old.path(), to));
    assert_fails(&import(new.path(), to), "key.exists", 6);
    assert_eq!(consensus_key(new.path())["public_key"], made);
}

#[test]
fn keys_of_a_running_node_are_locked() {
    let [old, new] = old_and_new_host();
    let file = new.path().join("moved.json");
    let to = file.to_str().unwrap();
    expect_json(&export(old.path(), to));
    let lock = HomeLock::acquire(&home(old.path())).unwrap();
    for output in [
        run_in_home(old.path(), &["node", "sign-state"]),
        export(old.path(), "x"),
        import(old.path(), to),
    ] {
        assert_fails(&output, "lock.held", 75);
    }
    drop(lock);
    expect_json(&run_in_home(old.path(), &["node", "sign-state"]));
}
