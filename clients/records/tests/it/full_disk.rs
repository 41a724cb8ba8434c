//! Goal: on a full disk nothing is paid, and records can still be read and erased without a trace.
//! Method: the test runs itself again in a mount namespace, with a small file system of its own.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::Command;

use palisade_api::ErrorCode;
use palisade_records::Filter;
use palisade_records::access_log::AccessAction;
use palisade_records::tokens::TokenRole;

use crate::erasure::{GONE, STAYS, decide_mixed, marked};
use crate::harness::{Backend, case, code, logged, officer, with_decision};
use crate::lender::Lender;

/// Names the small file system, in the process that has it.
const DISK_VARIABLE: &str = "PALISADE_TEST_DISK";
const MOUNT_AND_RUN: &str = r#"mount -t tmpfs -o size=64m disk "$PALISADE_TEST_DISK" && exec "$@""#;

#[test]
#[ignore = "needs root or user namespaces, and unshare"]
fn an_erasure_on_a_full_disk_leaves_no_byte() {
    if let Some(disk) = std::env::var_os(DISK_VARIABLE) {
        return erase_on(Path::new(&disk));
    }
    let disk = tempfile::tempdir().unwrap();
    let mut command = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--mount", "--propagation", "private", "sh", "-c", MOUNT_AND_RUN, "sh"]);
    command.arg(std::env::current_exe().unwrap()).env(DISK_VARIABLE, disk.path());
    command.args(["--ignored", "--exact", "full_disk::an_erasure_on_a_full_disk_leaves_no_byte"]);
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(text.contains("test result: ok. 1 passed"), "{text}");
}

fn erase_on(disk: &Path) {
    let lender = Lender::start();
    let backend = Backend::Sqlite(tempfile::tempdir_in(disk).unwrap());
    let running = backend.open();
    running.create_token("leaked", TokenRole::Read, &officer()).unwrap();
    for job in 0..10 {
        decide_mixed(&lender, &running, job * 300..(job + 1) * 300);
    }
    // This empties SQLite's log, whose space the next writes would otherwise reuse.
    assert_eq!(running.erase(&case(&format!("{GONE}0")), &officer()).unwrap(), 1);

    fill(disk);
    let payments = lender.chain.lock().payments().count();
    let refused = lender.run(&running, &lender.models[0], &[marked(STAYS, 1)]);
    assert_eq!(code(refused), Some(ErrorCode::RecordsFull));
    assert_eq!(lender.chain.lock().payments().count(), payments);
    assert_eq!(code(running.check_writable()), Some(ErrorCode::RecordsFull));
    assert_eq!(running.erase(&case(&format!("{GONE}3")), &officer()).unwrap(), 1);
    drop(running);

    // Each command is a new process, and others take whatever space it leaves.
    let command = || {
        fill(disk);
        backend.open()
    };
    let record = command().find(&case(&format!("{GONE}6")), None, 1).unwrap().remove(0);
    command().log_access(&officer(), AccessAction::Read, &[record.id]).unwrap();
    assert!(command().proof(record.id).unwrap().unwrap().1.request().is_some());
    command().revoke_token("leaked", &officer()).unwrap();
    assert!(backend.holds(GONE));
    let database = command();
    assert_eq!(database.erase(&with_decision("declined"), &officer()).unwrap(), 998);
    assert!(!backend.holds(GONE));
    assert_eq!(
        logged(&database, AccessAction::Erase).iter().map(|entry| entry.count).sum::<u64>(),
        1_000
    );

    fs::remove_file(disk.join("filler")).unwrap();
    database.check_writable().unwrap();
    lender.decide(&database, &[marked(STAYS, 1)]);
    assert_eq!(database.count(&Filter::default()).unwrap(), 2_001);
}

fn fill(disk: &Path) {
    let mut filler = File::options().create(true).append(true).open(disk.join("filler")).unwrap();
    let error = io::copy(&mut io::repeat(0), &mut filler).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
}
