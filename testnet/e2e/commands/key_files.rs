//! Goal: key files that others could read are refused, passwords never come from arguments or the
//! environment, and nothing is overwritten.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use palisade_fixtures::command::{assert_contains, assert_fails, palisade, run_line};
use palisade_fixtures::node::{home, make_home};

/// Writes the password file `pw` with these permissions.
pub(crate) fn write_password_file(dir: &Path, mode: u32) {
    let path = dir.join("pw");
    std::fs::write(&path, "secret\n").unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
}

const NEW_SESSION_KEY: &str = "--home h --password-file pw keys new --role session";

#[test]
fn file_permissions_are_checked_and_set() {
    let dir = tempfile::tempdir().unwrap();
    write_password_file(dir.path(), 0o644);
    assert_fails(&run_line(dir.path(), NEW_SESSION_KEY), "key.mode", 6);
    assert!(!dir.path().join("h").exists(), "nothing was written");

    write_password_file(dir.path(), 0o600);
    assert_eq!(run_line(dir.path(), NEW_SESSION_KEY).status.code(), Some(0));
    let file = dir.path().join("h/keys/session-main.json");
    let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&file), mode(file.parent().unwrap())), (0o600, 0o700));
    assert_fails(&run_line(dir.path(), NEW_SESSION_KEY), "key.exists", 6);

    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o604)).unwrap();
    assert_fails(&run_line(dir.path(), "--home h keys list"), "key.mode", 6);
}

#[test]
fn the_password_of_a_database_must_be_private() {
    let dir = tempfile::tempdir().unwrap();
    write_password_file(dir.path(), 0o644);
    let line = "--database postgres://palisade@127.0.0.1:1/palisade --database-password-file pw \
                gateway token list";
    assert_fails(&run_line(dir.path(), line), "key.mode", 6);
}

/// Goal: a secret as Kubernetes mounts it is accepted, but only if nobody else can read it.
#[test]
#[ignore = "needs root, and unshare"]
fn a_mounted_secret_may_be_open_to_a_group_of_the_service_alone() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o777)).unwrap();
    let run_with = |mode: &str, group: u32, mount: &str| {
        let script = format!(
            "mkdir -p secret && mount -t tmpfs tmpfs secret && echo secret > secret/pw &&
             chown 0:{group} secret/pw && chmod {mode} secret/pw && mount -o remount,{mount} secret &&
             touch palisade && mount --bind \"$0\" palisade &&
             exec setpriv --reuid 10001 --regid 10001 --groups {group} ./palisade --output json \
             --home h --password-file secret/pw keys new --role session"
        );
        let mut command = std::process::Command::new("unshare");
        command.args(["--mount", "sh", "-c", &script]).arg(palisade(dir.path()).get_program());
        command.current_dir(dir.path()).output().unwrap()
    };
    // `nobody` is in the group 65534.
    for (mode, group, mount, remedy) in [
        ("444", 20002, "ro", "defaultMode"),
        ("440", 65534, "ro", "fsGroup"),
        ("440", 20002, "rw", "Run chmod 600 secret/pw"),
    ] {
        assert_contains(&assert_fails(&run_with(mode, group, mount), "key.mode", 6).hint, remedy);
    }
    let accepted = run_with("440", 20002, "ro");
    assert!(accepted.status.success(), "{accepted:?}");
}

const CHANGE_PASSWORD: &str = "--home h --password-file pw keys passwd main --new-password-file pw";

#[test]
fn wrong_password_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    write_password_file(dir.path(), 0o600);
    assert_eq!(run_line(dir.path(), NEW_SESSION_KEY).status.code(), Some(0));
    let file = dir.path().join("h/keys/session-main.json");
    let before = std::fs::read(&file).unwrap();
    std::fs::write(dir.path().join("pw"), "other").unwrap();
    assert_fails(&run_line(dir.path(), CHANGE_PASSWORD), "key.password", 6);
    assert_eq!(std::fs::read(&file).unwrap(), before);
}

/// Goal: the password cannot be changed during a key rotation, because one password must open both
/// the current and the pending keys at the next start.
#[test]
fn password_cannot_change_during_a_rotation() {
    let dir = tempfile::tempdir().unwrap();
    write_password_file(dir.path(), 0o600);
    assert_eq!(run_line(dir.path(), NEW_SESSION_KEY).status.code(), Some(0));
    let keys = dir.path().join("h/keys");
    let file = keys.join("session-main.json");
    std::fs::create_dir(keys.join("next")).unwrap();
    std::fs::copy(&file, keys.join("next/session-main.json")).unwrap();
    assert_fails(&run_line(dir.path(), CHANGE_PASSWORD), "key.rotating", 6);
    std::fs::remove_dir_all(keys.join("next")).unwrap();
    assert_eq!(run_line(dir.path(), CHANGE_PASSWORD).status.code(), Some(0));
}

/// Goal: a node can still open its development keys, for which it never asks for a password.
#[test]
fn development_key_of_a_node_gets_no_password() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    write_password_file(dir.path(), 0o600);
    let file = home(dir.path()).join("keys/session-alice.json");
    let before = std::fs::read(&file).unwrap();
    let line = "--home net/nodes/alice keys passwd alice --role session --new-password-file pw";
    let problem = assert_fails(&run_line(dir.path(), line), "usage", 2);
    assert_contains(&problem.detail, "development key");
    assert_eq!(std::fs::read(&file).unwrap(), before);
}

#[test]
fn new_key_needs_a_password() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = palisade(dir.path());
    command.args(["--home", "h", "keys", "new", "--role", "wallet"]);
    let output = command.stdin(std::process::Stdio::null()).env("PASSWORD", "x").output().unwrap();
    assert_fails(&output, "key.password_missing", 6);
}

#[test]
fn the_option_that_chooses_a_key_does_not_name_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    for verb in ["new", "import"] {
        let args = ["--home", "h", "--key", "savings", "keys", verb, "--role", "wallet"];
        let output = palisade(dir.path()).args(args).output().unwrap();
        let problem = assert_fails(&output, "usage", 2);
        assert!(problem.detail.contains("--name savings"), "{problem:?}");
    }
}

#[test]
fn mnemonic_restores_a_wallet() {
    let dir = tempfile::tempdir().unwrap();
    write_password_file(dir.path(), 0o600);
    let run_keys = |home: &str, verb: &str| {
        let line = format!("--home {home} --output json --password-file pw keys {verb}");
        let output = run_line(dir.path(), &line);
        serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()
    };
    let created = run_keys("a", "new --role wallet");
    let words = dir.path().join("words");
    std::fs::write(&words, created["mnemonic"].as_str().unwrap()).unwrap();
    std::fs::set_permissions(&words, std::fs::Permissions::from_mode(0o600)).unwrap();
    let restored = run_keys("b", "import --role wallet --mnemonic-file words");
    assert_eq!(created["address"], restored["address"]);
    assert!(restored["mnemonic"].is_null());

    // The public development mnemonic is refused, however its words are separated.
    std::fs::write(&words, "test\n".repeat(11) + "junk").unwrap();
    let line = "--home c --password-file pw keys import --role wallet --mnemonic-file words";
    assert_eq!(
        palisade_fixtures::command::problem(&run_line(dir.path(), line)).code.as_str(),
        "key.dev"
    );
}

#[test]
fn raw_private_key_is_imported() {
    let dir = tempfile::tempdir().unwrap();
    write_password_file(dir.path(), 0o600);
    let key = palisade_protocol::keys::SecretKey::from_bytes(&[7; 32]).unwrap();
    let raw = dir.path().join("raw");
    std::fs::write(&raw, format!("0x{}\n", "07".repeat(32))).unwrap();
    let import = "--home h --output json --password-file pw keys import --role wallet";
    let line = format!("{import} --private-key-file raw");
    std::fs::set_permissions(&raw, std::fs::Permissions::from_mode(0o644)).unwrap();
    assert_fails(&run_line(dir.path(), &line), "key.mode", 6);
    std::fs::set_permissions(&raw, std::fs::Permissions::from_mode(0o600)).unwrap();
    let output = run_line(dir.path(), &line);
    let imported: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(imported["public_key"], key.public().to_string());
}

/// Goal: a session key cannot be exported, and the error tells the operator which file to copy
/// instead.
#[test]
fn export_of_a_session_key_names_its_file() {
    let dir = tempfile::tempdir().unwrap();
    write_password_file(dir.path(), 0o600);
    assert_eq!(run_line(dir.path(), NEW_SESSION_KEY).status.code(), Some(0));
    let export = "--home h keys export main --role session --to x";
    let problem = assert_fails(&run_line(dir.path(), export), "usage", 2);
    assert_contains(&problem.hint, "copy h/keys/session-main.json");
}

/// Goal: a wrong file name on the command line is not reported as a damaged key.
#[test]
fn invalid_names_and_missing_files_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    write_password_file(dir.path(), 0o600);
    let named = run_line(dir.path(), &format!("{NEW_SESSION_KEY} --name ../x"));
    let problem = assert_fails(&named, "usage", 2);
    assert_contains(&problem.hint, "palisade keys new");

    let absent = NEW_SESSION_KEY.replace("pw", "nope");
    for line in [
        absent.as_str(),
        "keys import --role wallet --mnemonic-file nope",
        "keys import --role wallet --keystore nope",
        "keys import --role wallet --private-key-file nope",
    ] {
        let problem = assert_fails(&run_line(dir.path(), line), "file.unreadable", 3);
        assert_contains(&problem.detail, "nope");
    }
}
