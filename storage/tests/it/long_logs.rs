//! Goal: memory use at startup does not grow with the length of the audit log and the block log.
//! Method: a child process opens both logs and prints its peak resident memory. The test compares
//! short logs with logs that are four times as long.

use std::fs;
use std::path::Path;
use std::process::Command;

use palisade_protocol::units::TimeMs;
use palisade_storage::audit::log::AuditLog;
use palisade_storage::audit::record::AuditEntry;
use palisade_storage::blocks::BlockLog;

use crate::setup::{audit_entry, block, chain, os};

const LOGS_DIR_VAR: &str = "STORAGE_TEST_LOGS";
const AUDIT_SEGMENT: u64 = 64 << 10;
const BLOCK_SEGMENT: u64 = 4 << 20;
/// Allowed difference in peak memory. Reading the long logs into memory would exceed it several
/// times.
const GROWTH_KIB_MAX: u64 = 4 << 10;

fn open(dir: &Path) -> (AuditLog, BlockLog) {
    let audit = dir.join("audit");
    let (audit, intact) =
        AuditLog::open(os(), &audit, chain(), AUDIT_SEGMENT, None, TimeMs(5)).unwrap();
    assert!(intact);
    let blocks = BlockLog::open(os(), &dir.join("blocks"), chain(), BLOCK_SEGMENT).unwrap();
    (audit, blocks.0)
}

fn write(dir: &Path, records: u64) {
    let (mut audit, mut blocks) = open(dir);
    for index in 1..=records {
        let entry = AuditEntry { subject: format!("{index:0200}"), ..audit_entry(index) };
        audit.append(entry).unwrap();
        blocks.append(&block(index)).unwrap();
        if index.is_multiple_of(1_000) {
            audit.sync().unwrap();
            blocks.sync().unwrap();
        }
    }
}

/// Entry point of the child process.
fn print_peak_memory(dir: &Path) {
    let (audit, blocks) = open(dir);
    let tip = blocks.reader().tip().unwrap();
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .unwrap()
        .split_whitespace()
        .next()
        .unwrap();
    println!("\nopened {} {} peak {peak}", audit.size(), tip.height);
}

/// Peak resident memory, in KiB, of a process that opens logs with this many records each.
fn peak_kib(records: u64) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), records);
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "long_logs::startup_memory_does_not_grow_with_log_length", "--nocapture"])
        .env(LOGS_DIR_VAR, dir.path())
        .output()
        .unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    let prefix = format!("opened {records} {records} peak ");
    let peak = stdout.lines().find_map(|line| line.strip_prefix(&prefix));
    peak.unwrap_or_else(|| panic!("{stdout}")).parse().unwrap()
}

#[test]
fn startup_memory_does_not_grow_with_log_length() {
    if let Some(path) = std::env::var_os(LOGS_DIR_VAR) {
        return print_peak_memory(Path::new(&path));
    }
    let short = peak_kib(20_000);
    let long = peak_kib(80_000);
    assert!(long < short + GROWTH_KIB_MAX, "{short} KiB, then {long}");
}
