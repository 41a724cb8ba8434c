//! Check 10 of `palisade demo`: the audit logs of all nodes are valid, and `palisade node audit`
//! detects a changed byte in a copy of one log.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use palisade_storage::record::format::{MAGIC, RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES};
use serde::{Deserialize, Serialize};

use super::demo_net::DemoNet;
use super::{CheckResult, VALIDATORS, holds};

#[derive(Serialize)]
struct AuditFacts {
    records: u64,
    tampered: u64,
    detected: u64,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let mut records = 0;
    for name in VALIDATORS {
        let audit = demo.net.dir.home(name).join("data/audit");
        // The node is writing, so the log can end with an incomplete record for a moment.
        let report = demo.wait("an intact audit log", Duration::from_secs(3), || {
            verify(demo, name, &audit).ok().filter(|report| report.ok)
        })?;
        records += report.records;
    }
    let copy = demo.net.dir.file("audit-tampered");
    let original = demo.net.dir.home(VALIDATORS[0]).join("data/audit");
    let tampered = flip_bit(&original, &copy)?;
    let report = verify(demo, VALIDATORS[0], &copy)?;
    let detected = report.first_bad.context("a changed byte was not detected")?;
    ensure!(detected == tampered, "changed record {tampered}, found {detected}");
    let detail = "four audit logs verify, and a changed byte is found".to_owned();
    holds(detail, AuditFacts { records, tampered, detected })
}

/// The output of `palisade node audit`.
#[derive(Deserialize)]
struct AuditReport {
    ok: bool,
    records: u64,
    /// Index of the first damaged record.
    first_bad: Option<u64>,
}

/// Verifies an audit log with the key of the node that signed its checkpoints.
fn verify(demo: &DemoNet, node: &str, dir: &Path) -> Result<AuditReport> {
    let client = demo.client.with_home(demo.net.dir.home(node));
    client.json(&["node", "audit", &dir.display().to_string()])
}

/// Copies an audit log and flips a bit in the payload of its first record. Returns the index of
/// the changed record, which is always 0. The record's checksum is not updated, so this does not
/// test the hash chain or the signatures.
fn flip_bit(original: &Path, copy: &Path) -> Result<u64> {
    std::fs::create_dir_all(copy)?;
    let mut segments: Vec<PathBuf> = Vec::new();
    for entry in std::fs::read_dir(original)? {
        let entry = entry?;
        let target = copy.join(entry.file_name());
        if entry.file_type()?.is_file() {
            std::fs::copy(entry.path(), &target)?;
            segments.push(target);
        }
    }
    segments.sort();
    let first = segments
        .into_iter()
        .find(|path| std::fs::read(path).is_ok_and(|bytes| bytes.starts_with(&MAGIC)))
        .context("the audit log has no segment")?;
    let mut bytes = std::fs::read(&first)?;
    // Any byte of the payload will do.
    let payload_start = SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES;
    let byte = bytes.get_mut(payload_start + 4).context("the audit log is empty")?;
    *byte ^= 1;
    std::fs::write(&first, &bytes)?;
    Ok(0)
}
