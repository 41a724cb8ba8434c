//! Goal: opening a record file repairs a torn tail. Other damage makes the open fail, or the
//! damaged segment is set aside (renamed), depending on `OnDamage`. Method: write records across
//! several small segments, damage the files, and reopen the log.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use palisade_storage::ExitKind;
use palisade_storage::record::format::LogRecord;
use palisade_storage::record::log::{LogConfig, LogError, LogReport, OnDamage, RecordLog};

use crate::setup::{log_config, os};

const SEGMENT_BYTES: u64 = 512;

fn config(dir: &Path, on_damage: OnDamage) -> LogConfig {
    LogConfig { on_damage, ..log_config(dir.join("log"), 100, SEGMENT_BYTES) }
}

fn open(dir: &Path, on_damage: OnDamage) -> Result<(RecordLog, LogReport), LogError> {
    RecordLog::open(os(), config(dir, on_damage), |_, payload| payload.to_vec())
}

fn payload(seq: u64) -> Vec<u8> {
    format!("payload of record {seq:04}").into_bytes()
}

/// Appends records up to sequence number `last`, and syncs after every second one and at the end.
fn write(log: &mut RecordLog, last: u64) {
    while log.next_seq() <= last {
        let seq = log.next_seq();
        assert_eq!(log.append(1, &payload(seq)).unwrap().0, seq);
        if seq.is_multiple_of(2) {
            assert_eq!(log.sync().unwrap(), seq);
        }
    }
    log.sync().unwrap();
}

/// Checks the payloads of the recovered records, and returns their sequence numbers.
fn seqs(report: &LogReport) -> Vec<u64> {
    for found in &report.records {
        assert_eq!(found.payload, payload(found.seq));
    }
    report.records.iter().map(|found| found.seq).collect()
}

fn segment(dir: &Path, ordinal: u32) -> PathBuf {
    dir.join(format!("log/{ordinal:010}.plsr"))
}

fn flip_bit(path: &Path, offset: u64) {
    let file = fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 1], offset).unwrap();
}

#[test]
fn rotation_keeps_all_records_and_creates_the_next_segment() {
    let dir = tempfile::tempdir().unwrap();
    for last in [7, 8, 9, 40, 41] {
        let (mut log, report) = open(dir.path(), OnDamage::Refuse).unwrap();
        assert!(!report.tail_zeroed);
        write(&mut log, last);
        let active = log.active_ordinal();
        drop(log);
        let (log, report) = open(dir.path(), OnDamage::Refuse).unwrap();
        assert_eq!(seqs(&report), (1..=last).collect::<Vec<_>>());
        assert_eq!(log.active_ordinal(), active);
    }
    let (log, _) = open(dir.path(), OnDamage::Refuse).unwrap();
    assert!(log.active_ordinal() > 3, "the test must rotate");
    let length = |ordinal| fs::metadata(segment(dir.path(), ordinal)).unwrap().len();
    assert_eq!(length(log.active_ordinal()), SEGMENT_BYTES);
}

#[test]
fn a_torn_tail_is_zeroed_and_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(dir.path(), OnDamage::Refuse).unwrap();
    write(&mut log, 4);
    let (_, at) = log.append(1, &payload(5)).unwrap();
    log.append(1, &payload(6)).unwrap();
    log.write().unwrap();
    drop(log);
    // Damage the payload of record 5, which was written but never synced.
    flip_bit(&segment(dir.path(), at.ordinal), at.offset + 30);
    let (mut log, report) = open(dir.path(), OnDamage::Refuse).unwrap();
    assert!(report.tail_zeroed);
    assert_eq!(seqs(&report), [1, 2, 3, 4]);
    let bytes = fs::read(segment(dir.path(), at.ordinal)).unwrap();
    let tail = usize::try_from(at.offset).unwrap();
    assert!(bytes[tail..].iter().all(|&byte| byte == 0), "the torn tail was not zeroed");
    write(&mut log, 8);
    drop(log);
    let (_, report) = open(dir.path(), OnDamage::Refuse).unwrap();
    assert_eq!((seqs(&report).len(), report.tail_zeroed), (8, false));
}

#[test]
fn damage_before_acknowledged_records_is_refused_and_nothing_changes() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(dir.path(), OnDamage::Refuse).unwrap();
    write(&mut log, 40);
    drop(log);
    let victim = segment(dir.path(), 2);
    flip_bit(&victim, 100);
    let before = fs::read(&victim).unwrap();
    let error = open(dir.path(), OnDamage::Refuse).unwrap_err();
    assert!(matches!(error, LogError::Refused { .. }), "{error}");
    assert_eq!(error.exit(), Some(ExitKind::Durability));
    assert_eq!(fs::read(&victim).unwrap(), before);
}

#[test]
fn a_missing_segment_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(dir.path(), OnDamage::Refuse).unwrap();
    write(&mut log, 40);
    drop(log);
    fs::remove_file(segment(dir.path(), 2)).unwrap();
    let error = open(dir.path(), OnDamage::Refuse).unwrap_err();
    assert!(matches!(error, LogError::Refused { .. }), "{error}");
}

#[test]
fn a_damaged_segment_of_refetchable_data_is_set_aside() {
    for (victim, offset) in [(1, 60), (2, 100), (2, 10), (3, 200)] {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, _) = open(dir.path(), OnDamage::SetAside).unwrap();
        write(&mut log, 40);
        let active = log.active_ordinal();
        assert!(active > 4);
        drop(log);
        let seqs_in_segment = |ordinal| {
            let (_, report) = open(dir.path(), OnDamage::SetAside).unwrap();
            let records = report.records.iter().filter(|found| found.at.ordinal == ordinal);
            records.map(|found| found.seq).collect::<Vec<_>>()
        };
        let lost = seqs_in_segment(victim);
        flip_bit(&segment(dir.path(), victim), offset);
        let (mut log, report) = open(dir.path(), OnDamage::SetAside).unwrap();
        assert_eq!(report.set_aside, [segment(dir.path(), victim)], "segment {victim}");
        let expected: Vec<_> = (1..=40).filter(|seq| !lost.contains(seq)).collect();
        assert_eq!(seqs(&report), expected, "segment {victim}");
        // Later opens accept the gap in the sequence numbers, and appending still works.
        write(&mut log, 50);
        drop(log);
        let (_, report) = open(dir.path(), OnDamage::SetAside).unwrap();
        assert!(report.set_aside.is_empty());
        assert_eq!(seqs(&report).len(), expected.len() + 10);
    }
}

/// `open_with` folds the records into a value instead of collecting them. When it sets a segment
/// aside, it must restart the fold, so that it ends with the same records as `open` returns.
#[test]
fn a_fold_restarts_when_a_segment_is_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(dir.path(), OnDamage::SetAside).unwrap();
    write(&mut log, 40);
    drop(log);
    flip_bit(&segment(dir.path(), 2), 80);
    let config = config(dir.path(), OnDamage::SetAside);
    let add = |records: &mut Vec<_>, at, record: &LogRecord<'_>| {
        records.push((at, record.seq, record.payload.to_vec()));
    };
    let (log, folded, report) = RecordLog::open_with(os(), config, Vec::new, add).unwrap();
    assert_eq!((report.set_aside.len(), report.records.len()), (1, 0));
    assert_eq!(log.next_seq(), 41);
    drop(log);
    let (_, report) = open(dir.path(), OnDamage::SetAside).unwrap();
    assert!(report.set_aside.is_empty());
    let collected = report.records.into_iter().map(|found| (found.at, found.seq, found.payload));
    assert_eq!(folded, collected.collect::<Vec<_>>());
    assert!(folded.len() < 40, "no records were dropped");
}

#[test]
fn the_oldest_segments_can_be_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(dir.path(), OnDamage::Refuse).unwrap();
    write(&mut log, 40);
    while log.oldest_sealed().is_some() {
        log.remove_oldest().unwrap();
    }
    let remaining_ordinal = log.active_ordinal();
    drop(log);
    let (mut log, report) = open(dir.path(), OnDamage::Refuse).unwrap();
    assert_eq!(log.next_seq(), 41);
    assert!(report.records.iter().all(|found| found.at.ordinal == remaining_ordinal));
    write(&mut log, 60);
}

#[test]
fn a_partly_created_segment_does_not_affect_recovery() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(dir.path(), OnDamage::Refuse).unwrap();
    write(&mut log, 40);
    let next = log.active_ordinal() + 1;
    drop(log);
    for leftover in [&b""[..], &[0; 100], &[0; 512]] {
        drop(fs::remove_file(segment(dir.path(), next)));
        fs::write(dir.path().join("log/next.tmp"), leftover).unwrap();
        let (_, report) = open(dir.path(), OnDamage::Refuse).unwrap();
        assert_eq!(seqs(&report).len(), 40);
    }
}

#[test]
fn size_errors_report_the_size_and_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(dir.path(), OnDamage::Refuse).unwrap();
    let error = log.append(1, &[0; 101]).unwrap_err();
    assert!(matches!(error, LogError::PayloadTooLong { found: 101, limit: 100 }), "{error}");
    assert_eq!(error.exit(), None);
    assert_eq!(log.append(1, &[0; 100]).unwrap().0, 1, "the refused record used up a seq");
    let mut small = config(dir.path(), OnDamage::Refuse);
    // One byte too few for the segment header (51), a record header (25) and the payload (100).
    small.segment_bytes = 175;
    let error = RecordLog::open(os(), small, |_, _| Vec::new()).unwrap_err();
    assert!(matches!(error, LogError::SegmentTooSmall { found: 175, needed: 176 }), "{error}");
}
