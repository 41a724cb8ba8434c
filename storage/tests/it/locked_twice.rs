//! Goal: only one process at a time can use a home, the lock file records a clean shutdown, and a
//! data directory of another chain or layout version is refused. Method: open the home from a
//! second process, and edit the lock file and `STORE`, the file that names chain and layout.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use protocol::signing::Step;
use protocol::units::TimeMs;
use storage::home::{HomeError, check_store};
use storage::wal::WalEntry;
use storage::{Durability, ExitKind, HomeLock, OpenError};

use crate::setup::{ask, chain, home, mark, open};

const HOME_VAR: &str = "STORAGE_TEST_LOCKED_HOME";

/// Entry point of the second process, which opens the home and exits with the code that a node
/// would use. Does nothing in a normal test run, where `HOME_VAR` is unset.
#[test]
fn second_process() {
    let Some(home) = std::env::var_os(HOME_VAR) else {
        return;
    };
    match open(Path::new(&home)) {
        Ok(_) => std::process::exit(0),
        Err(error) => {
            println!("@{error}");
            std::process::exit(i32::from(error.exit().code()));
        }
    }
}

/// Returns the exit code of the second process, and the error that it printed after an `@`.
fn run_second_process(home: &Path) -> (i32, String) {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "locked_twice::second_process", "--nocapture"])
        .env(HOME_VAR, home)
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let line = text.lines().find_map(|line| line.split_once('@')).map(|(_, error)| error);
    (output.status.code().unwrap(), line.unwrap_or_default().to_owned())
}

#[test]
fn a_second_process_exits_with_75_and_names_the_first() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let (code, error) = run_second_process(home.path());
    assert_eq!(code, 75, "{error}");
    assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
    storage.close().unwrap();
    assert_eq!(run_second_process(home.path()).0, 0, "the lock outlived its holder");
}

#[test]
fn a_second_lock_in_one_process_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let first = HomeLock::acquire(home.path()).unwrap();
    let error = HomeLock::acquire(home.path()).unwrap_err();
    let pid = std::process::id();
    assert!(matches!(error, HomeError::Locked { pid: Some(found), .. } if found == pid), "{error}");
    assert_eq!(error.exit(), ExitKind::SignState);
    drop(first);
    assert!(HomeLock::acquire(home.path()).is_ok());
}

#[test]
fn a_clean_shutdown_is_distinguished_from_a_crash() {
    let home = tempfile::tempdir().unwrap();
    let lock = HomeLock::acquire(home.path()).unwrap();
    assert_eq!(lock.previous(), None);
    drop(lock);
    let lock = HomeLock::acquire(home.path()).unwrap();
    assert_eq!(lock.previous().unwrap().stopped, None);
    assert_eq!(lock.stopped_ago(TimeMs(u64::MAX)), None, "after a crash");
    lock.release(TimeMs(1234), true).unwrap();
    let lock = HomeLock::acquire(home.path()).unwrap();
    let previous = lock.previous().unwrap();
    assert_eq!((previous.stopped, previous.boot_id.as_str()), (Some(TimeMs(1234)), lock.boot_id()));
    let second = Duration::from_secs(1);
    assert_eq!(lock.stopped_ago(TimeMs(2234)), Some(second));
    assert_eq!(lock.stopped_ago(TimeMs(1000)), None, "the clock went back");
    lock.release(TimeMs(1234), true).unwrap();
    // A clean shutdown does not count if the lock file was copied from another home, or was written
    // before the machine was rebooted.
    let file = home.path().join("run/lock");
    let text = fs::read_to_string(&file).unwrap();
    let copy = tempfile::tempdir().unwrap();
    fs::create_dir(copy.path().join("run")).unwrap();
    fs::write(copy.path().join("run/lock"), &text).unwrap();
    assert_eq!(last_stop(copy.path()), (Some(TimeMs(1234)), None));
    let lock = HomeLock::acquire(home.path()).unwrap();
    let other_boot = text.replace(lock.boot_id(), "other");
    assert_ne!(other_boot, text);
    drop(lock);
    fs::write(&file, other_boot).unwrap();
    assert_eq!(last_stop(home.path()), (Some(TimeMs(1234)), None));
}

/// The recorded time of the last shutdown, and the result of `stopped_ago` at 2234 ms.
fn last_stop(home: &Path) -> (Option<TimeMs>, Option<Duration>) {
    let lock = HomeLock::acquire(home).unwrap();
    let stopped = lock.previous().unwrap().stopped;
    (stopped, lock.stopped_ago(TimeMs(2234)))
}

/// A recent clean shutdown lets the node skip the doppelganger check. A run that signed nothing may
/// have stopped before it completed that check, so its shutdown must not count.
#[test]
fn only_a_run_that_signed_counts_as_recently_stopped() {
    let home = home();
    for (signs, previous_run_signed) in
        [(false, false), (true, false), (false, true), (false, false)]
    {
        let (storage, recovered) = open(home.path()).unwrap();
        assert_eq!(recovered.stopped_ago.is_some(), previous_run_signed);
        if signs {
            let own =
                WalEntry::Own { mark: mark(1, 0, Step::Prevote, b"vote"), bytes: b"vote".to_vec() };
            let handle = storage.handle();
            ask(|answer| handle.append_wal(vec![own], Durability::Now, answer)).unwrap();
        }
        storage.close().unwrap();
    }
}

#[test]
fn the_store_file_must_match_the_chain_and_layout() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    check_store(&data, chain(), "0.1.0").unwrap();
    check_store(&data, chain(), "0.2.0").unwrap();
    let store = data.join("STORE");
    let text = fs::read_to_string(&store).unwrap();
    assert_eq!(text, format!("layout=1\ngenesis={}\ncreated_by=0.1.0\n", chain()));
    let other = protocol::digest::ChainId::of_genesis(b"other");
    let table = [
        (text.replace("layout=1", "layout=2"), chain(), ExitKind::NewerLayout),
        (text.replace("layout=1", "layout=0"), chain(), ExitKind::Durability),
        (text.clone(), other, ExitKind::Configuration),
        (text.replace("genesis", "genes"), chain(), ExitKind::Durability),
        (String::new(), chain(), ExitKind::Durability),
        (text.replace("layout=1", "layout=x"), chain(), ExitKind::Durability),
    ];
    for (text, chain, exit) in table {
        fs::write(&store, &text).unwrap();
        let error = check_store(&data, chain, "0.1.0").unwrap_err();
        assert_eq!(error.exit(), exit, "{text:?}: {error}");
    }
}

#[test]
fn a_newer_layout_stops_the_open() {
    let home = home();
    let data = home.path().join("data");
    fs::write(data.join("STORE"), format!("layout=9\ngenesis={}\n", chain())).unwrap();
    let error = open(home.path()).unwrap_err();
    assert!(matches!(error, OpenError::Home(HomeError::NewerLayout { found: 9, .. })), "{error}");
    assert_eq!(error.exit().code(), 74);
}
