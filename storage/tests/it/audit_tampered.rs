//! Goal: for every way of tampering with an audit log, the verifier reports the first bad record
//! and the cause. Method: write a small log, then flip each byte, forge records with valid
//! checksums, and truncate it.
//!
//! An *anchor* is the size and root of the log. Validators publish anchors on the chain, which makes
//! a log detectable that was cut, or rewritten with its own key.

use std::fs;
use std::ops::Range;
use std::path::Path;

use palisade_protocol::audit::Anchor;
use palisade_protocol::digest::Digest;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::merkle::{Frontier, leaf_hash};
use palisade_protocol::units::TimeMs;
use palisade_storage::audit::checkpoint::{
    CheckpointError, CheckpointSigner, LogCheckpoint, LogIdentity,
};
use palisade_storage::audit::log::AuditLog;
use palisade_storage::audit::read::{ReadExtent, prove_prefix};
use palisade_storage::audit::record::AuditRecord;
use palisade_storage::audit::verify::{
    AuditFault, AuditVerdict, AuditVerifier, ExpectedLog, KeyChange, verify_dir,
};
use palisade_storage::record::format::{
    LogRecord, RECORD_HEADER_BYTES, RecordFileIdentity, RecordFileKind, SEGMENT_HEADER_BYTES,
    decode_record, encode_record, encode_segment_header,
};

use crate::setup::{audit_entry, chain, digest, key, os};

const SEGMENT_BYTES: u64 = 8 << 10;
/// Kind of the records that hold an audit entry. The other records are checkpoints.
const ENTRY_KIND: u8 = 1;

/// A record of a segment file, with its offset in that file.
#[derive(Clone)]
struct RawRecord {
    kind: u8,
    payload: Vec<u8>,
    offset: usize,
}

impl RawRecord {
    /// Offset of the first byte after this record.
    fn end(&self) -> usize {
        self.offset + RECORD_HEADER_BYTES + self.payload.len()
    }
}

fn identity() -> LogIdentity {
    LogIdentity { chain: chain(), signer: key().public() }
}

/// Opens the log. The flag is false if the log was broken and has been replaced by a new one.
fn open(dir: &Path) -> (AuditLog, bool) {
    let signer = Some(Box::new(key()) as Box<dyn CheckpointSigner>);
    AuditLog::open(os(), dir, chain(), SEGMENT_BYTES, signer, TimeMs(5)).unwrap()
}

/// Writes four entries, a checkpoint, two more entries and a checkpoint. Returns both anchors.
fn write(dir: &Path) -> Vec<Anchor> {
    let (mut log, intact) = open(dir);
    assert!(intact);
    let mut anchors = Vec::new();
    for count in [4, 2] {
        for _ in 0..count {
            log.append(audit_entry(log.size())).unwrap();
        }
        log.checkpoint().unwrap();
        log.sync().unwrap();
        anchors.push(log.anchor());
    }
    anchors
}

fn expected(anchor: Option<Anchor>) -> ExpectedLog {
    ExpectedLog { chain: chain(), signer: Some(key().public()), anchor }
}

fn verify(bytes: &[u8], anchor: Option<Anchor>) -> AuditVerdict {
    let mut verifier = AuditVerifier::new(expected(anchor));
    verifier.segment(bytes);
    verifier.finish()
}

fn segment(dir: &Path) -> Vec<u8> {
    fs::read(dir.join("0000000001.plsr")).unwrap()
}

fn file_identity() -> RecordFileIdentity {
    RecordFileIdentity {
        kind: RecordFileKind::Audit,
        genesis: chain().0,
        payload_bytes_max: 4 << 10,
    }
}

/// Splits a segment into its records.
fn records(bytes: &[u8]) -> Vec<RawRecord> {
    let mut found = Vec::new();
    let mut offset = SEGMENT_HEADER_BYTES;
    while let Some(record) = decode_record(bytes, offset, 4 << 10) {
        found.push(RawRecord { kind: record.kind, payload: record.payload.to_vec(), offset });
        offset += record.bytes();
    }
    found
}

/// Encodes these records as a segment in which all checksums are valid.
fn forge(records: &[RawRecord]) -> Vec<u8> {
    let mut bytes = encode_segment_header(&file_identity(), 1);
    for (seq, RawRecord { kind, payload, .. }) in (1..).zip(records) {
        encode_record(&mut bytes, &LogRecord { kind: *kind, seq, durable: 0, payload });
    }
    bytes
}

#[test]
fn an_untouched_log_verifies_and_opening_it_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let anchors = write(dir.path());
    let before = segment(dir.path());
    let verdict = verify_dir(dir.path(), &expected(Some(anchors[1]))).unwrap();
    assert!(verdict.ok(), "{verdict:?}");
    assert_eq!((verdict.records, verdict.checkpoints), (6, 2));
    assert_eq!(segment(dir.path()), before);
    let (log, intact) = open(dir.path());
    assert!(intact);
    assert_eq!((log.size(), log.anchor()), (6, anchors[1]));
}

/// Flips each byte of the segment header, of the records, and of the first 50 zeroes after them.
#[test]
fn every_flipped_byte_is_found_at_its_record() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path());
    let bytes = segment(dir.path());
    let records = records(&bytes);
    assert_eq!(records.len(), 8);
    let end = records.last().unwrap().end();
    for flipped in 0..end + 50 {
        let mut copy = bytes.clone();
        copy[flipped] ^= 0x04;
        // The reported index is the number of complete entries before the flipped byte.
        let before = |record: &&RawRecord| record.kind == ENTRY_KIND && record.end() <= flipped;
        let index = records.iter().filter(before).count() as u64;
        let verdict = verify(&copy, None);
        assert_eq!(verdict.fault, Some((index, AuditFault::Crc)), "byte {flipped}");
    }
}

#[test]
fn forged_records_with_valid_checksums_are_detected() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path());
    let genuine = records(&segment(dir.path()));
    assert!(
        verify(&forge(&genuine), None).ok(),
        "re-encoding unchanged records must give a valid log"
    );
    let fault = |records: &[RawRecord]| verify(&forge(records), None).fault;

    let mut edited = genuine.clone();
    let mut record = AuditRecord::decode(&edited[1].payload).unwrap();
    record.entry.subject = "job 7".to_owned();
    edited[1].payload = record.encode();
    assert_eq!(
        fault(&edited),
        Some((2, AuditFault::Chain)),
        "the next record holds the hash of the original"
    );

    let mut removed = genuine.clone();
    removed.remove(1);
    assert_eq!(fault(&removed), Some((1, AuditFault::Chain)));

    let mut swapped = genuine.clone();
    swapped.swap(1, 2);
    assert_eq!(fault(&swapped), Some((1, AuditFault::Chain)));

    let mut bad_signature = genuine.clone();
    let byte = bad_signature[4].payload.len() - 10;
    bad_signature[4].payload[byte] =
        if bad_signature[4].payload[byte] == b'A' { b'B' } else { b'A' };
    assert_eq!(fault(&bad_signature), Some((4, AuditFault::Checkpoint)));

    let mut moved = genuine.clone();
    moved.swap(3, 4);
    assert_eq!(fault(&moved), Some((3, AuditFault::Checkpoint)), "a checkpoint of another size");

    let mut unknown = genuine;
    unknown[2].kind = 9;
    assert_eq!(fault(&unknown), Some((2, AuditFault::Chain)));
}

/// An attacker without the key rewrites the whole hash chain, but cannot sign a new checkpoint.
#[test]
fn a_rewritten_chain_fails_at_the_checkpoint_root() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path());
    let mut rewritten = records(&segment(dir.path()));
    let mut last = chain().0;
    for RawRecord { kind, payload, .. } in &mut rewritten {
        if *kind == ENTRY_KIND {
            let mut record = AuditRecord::decode(payload).unwrap();
            record.entry.body_hash = Digest::ZERO;
            record.prev_hash = last;
            *payload = record.encode();
            last = leaf_hash(payload);
        }
    }
    assert_eq!(verify(&forge(&rewritten), None).fault, Some((4, AuditFault::Root)));
}

#[test]
fn a_truncation_is_detected_only_with_an_anchor() {
    let dir = tempfile::tempdir().unwrap();
    let anchors = write(dir.path());
    let bytes = segment(dir.path());
    for (kept, _) in records(&bytes).iter().enumerate().skip(1) {
        let whole = records(&bytes);
        let cut = &bytes[..whole[kept].offset];
        let entries =
            whole[..kept].iter().filter(|record| record.kind == ENTRY_KIND).count() as u64;
        assert!(verify(cut, None).ok(), "a hash chain alone cannot reveal a truncation");
        // Without only its last checkpoint, the log still has all records.
        let fault = (entries < 6).then_some((entries, AuditFault::Truncated));
        assert_eq!(verify(cut, Some(anchors[1])).fault, fault, "{kept} records kept");
    }
}

/// Appends the entries with these numbers and a checkpoint, signed with `signer`.
fn extend(dir: &Path, signer: SecretKey, numbers: Range<u64>) -> Anchor {
    let signer = Some(Box::new(signer) as Box<dyn CheckpointSigner>);
    let (mut log, _) =
        AuditLog::open(os(), dir, chain(), SEGMENT_BYTES, signer, TimeMs(5)).unwrap();
    for number in numbers {
        log.append(audit_entry(number)).unwrap();
    }
    log.checkpoint().unwrap();
    log.sync().unwrap();
    log.anchor()
}

/// Goal: the verifier and the node's proof agree about logs that are valid in themselves.
#[test]
fn only_a_log_that_has_grown_matches_its_anchor() {
    let anchor = extend(tempfile::tempdir().unwrap().path(), key(), 0..150);
    let cases = [
        ("unchanged", 0..150, 0..0, None),
        ("grown", 0..150, 150..300, None),
        ("deleted", 0..0, 0..0, Some((0, AuditFault::Truncated))),
        ("an older copy", 0..100, 0..0, Some((100, AuditFault::Truncated))),
        ("cut and grown again", 0..149, 500..600, Some((149, AuditFault::Rewritten))),
        ("signed again without a record", 0..3, 4..151, Some((149, AuditFault::Rewritten))),
    ];
    for (name, first, then, fault) in cases {
        let dir = tempfile::tempdir().unwrap();
        extend(dir.path(), key(), first);
        let newer = extend(dir.path(), key(), then);
        assert!(verify_dir(dir.path(), &expected(None)).unwrap().ok(), "{name}");
        assert_eq!(verify_dir(dir.path(), &expected(Some(anchor))).unwrap().fault, fault, "{name}");
        for reading in [ReadExtent::Whole, ReadExtent::Tail] {
            let proof = prove_prefix(dir.path(), chain(), (anchor, newer), reading).unwrap();
            assert_eq!(proof.is_some(), fault.is_none(), "{name}, {reading:?}");
        }
    }
}

/// Opening takes the tree from the summaries of the later segments, so it does not notice this.
#[test]
fn reading_the_whole_log_finds_that_its_beginning_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let anchor = extend(dir.path(), key(), 0..300);
    fs::remove_file(dir.path().join("0000000001.plsr")).unwrap();
    let newer = extend(dir.path(), key(), 300..301);
    let prove = |reading| prove_prefix(dir.path(), chain(), (anchor, newer), reading).unwrap();
    assert!(prove(ReadExtent::Tail).is_some());
    assert_eq!(prove(ReadExtent::Whole), None);
}

#[test]
fn records_that_a_power_cut_can_lose_are_not_anchored() {
    let dir = tempfile::tempdir().unwrap();
    let durable = write(dir.path())[1];
    let (mut log, _) = open(dir.path());
    log.append(audit_entry(6)).unwrap();
    log.checkpoint().unwrap();
    assert_eq!(log.anchor(), durable);
    // The buffered records are lost with the log.
    drop(log);
    let newer = extend(dir.path(), key(), 50..52);
    assert_eq!(newer.size, 8);
    assert!(
        prove_prefix(dir.path(), chain(), (durable, newer), ReadExtent::Whole).unwrap().is_some()
    );
}

#[test]
fn a_change_of_the_key_verifies_only_if_it_is_recorded() {
    let new_key = || SecretKey::from_bytes(&[9; 32]).unwrap();
    let from = key().public();
    let to = new_key().public();
    let dir = tempfile::tempdir().unwrap();
    let anchor = extend(dir.path(), key(), 0..2);
    let with_new_key = ExpectedLog { signer: Some(to), ..expected(Some(anchor)) };
    let fault = |records: &[RawRecord]| {
        let mut verifier = AuditVerifier::new(with_new_key);
        verifier.segment(&forge(records));
        verifier.finish().fault
    };
    extend(dir.path(), new_key(), 2..3);
    extend(dir.path(), new_key(), 3..4);
    let verdict = verify_dir(dir.path(), &with_new_key).unwrap();
    assert_eq!((verdict.fault, verdict.records), (None, 5));
    assert_eq!(verdict.key_changes, [KeyChange { record: 2, from, to }]);

    // The thief of the old key can write the record, but cannot sign it with the new key.
    let genuine = records(&segment(dir.path()));
    assert_eq!(fault(&genuine[..4]), Some((3, AuditFault::Signer)));

    let mut unrecorded = genuine[..3].to_vec();
    let checkpoint = LogCheckpoint { size: anchor.size, root: anchor.root };
    let payload = LogIdentity { chain: chain(), signer: to }.sign(&checkpoint, &new_key());
    unrecorded.push(RawRecord { payload, ..genuine[2].clone() });
    assert_eq!(fault(&unrecorded), Some((2, AuditFault::Signer)));

    // Anybody can record a change to a key of their own.
    extend(dir.path(), key(), 4..5);
    assert_eq!(verify_dir(dir.path(), &with_new_key).unwrap().fault, Some((7, AuditFault::Signer)));
}

#[test]
fn a_missing_segment_is_a_truncation() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(dir.path());
    while log.size() < 200 {
        log.append(audit_entry(log.size())).unwrap();
    }
    log.sync().unwrap();
    drop(log);
    let verdict = verify_dir(dir.path(), &expected(None)).unwrap();
    assert_eq!((verdict.records, verdict.fault), (200, None));
    fs::remove_file(dir.path().join("0000000002.plsr")).unwrap();
    let verdict = verify_dir(dir.path(), &expected(None)).unwrap();
    assert_eq!(verdict.fault.map(|(_, cause)| cause), Some(AuditFault::Truncated));
}

#[test]
fn a_broken_log_is_set_aside_and_recorded_in_the_new_one() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("audit");
    fs::create_dir(&dir).unwrap();
    write(&dir);
    let mut bytes = segment(&dir);
    let offset = records(&bytes)[1].offset + 40;
    bytes[offset] ^= 1;
    fs::write(dir.join("0000000001.plsr"), &bytes).unwrap();
    let (log, intact) = open(&dir);
    assert!(!intact);
    assert_eq!(log.size(), 1);
    drop(log);
    assert_eq!(fs::read(home.path().join("audit.bad-1/0000000001.plsr")).unwrap(), bytes);
    let RawRecord { kind, payload, .. } = records(&segment(&dir)).remove(0);
    let first = AuditRecord::decode(&payload).unwrap();
    assert_eq!((kind, first.entry.action.as_str()), (1, "audit.broken"));
    assert!(open(&dir).1, "the new log must be intact");
}

/// Goal: the entry about a broken log names the record that the verifier names, whatever the damage. Method:
/// the first record after a checkpoint, once with a wrong checksum, once with a wrong hash of its predecessor.
#[test]
fn a_broken_log_is_recorded_with_the_index_of_the_verifier() {
    let flip_byte = |bytes: &[u8]| {
        let mut damaged = bytes.to_vec();
        damaged[records(bytes)[5].offset + 40] ^= 1;
        damaged
    };
    let unlink = |bytes: &[u8]| {
        let mut records = records(bytes);
        let mut record = AuditRecord::decode(&records[5].payload).unwrap();
        record.prev_hash = Digest::ZERO;
        records[5].payload = record.encode();
        forge(&records)
    };
    type Damage<'a> = &'a dyn Fn(&[u8]) -> Vec<u8>;
    let damages: [Damage<'_>; 2] = [&flip_byte, &unlink];
    for damage in damages {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("audit");
        fs::create_dir(&dir).unwrap();
        write(&dir);
        // A later group of records proves that the damaged one was durable.
        let (mut log, _) = open(&dir);
        log.append(audit_entry(log.size())).unwrap();
        log.sync().unwrap();
        drop(log);
        fs::write(dir.join("0000000001.plsr"), damage(&segment(&dir))).unwrap();
        let verdict = verify_dir(&dir, &expected(None)).unwrap();
        assert_eq!(verdict.fault.map(|(index, _)| index), Some(4));
        assert!(!open(&dir).1);
        let payload = records(&segment(&dir)).remove(0).payload;
        let subject = AuditRecord::decode(&payload).unwrap().entry.subject;
        assert!(subject.starts_with("record 4, "), "{subject}");
    }
}

#[test]
fn only_the_canonical_encoding_of_a_signed_checkpoint_verifies() {
    let checkpoint = LogCheckpoint { size: 3, root: digest("root") };
    let bytes = identity().sign(&checkpoint, &key());
    assert_eq!(identity().verify(&bytes), Ok(checkpoint));
    for flipped in 0..bytes.len() {
        let mut copy = bytes.clone();
        copy[flipped] ^= 1;
        assert!(identity().verify(&copy).is_err(), "byte {flipped}");
    }
    let text = String::from_utf8(bytes.clone()).unwrap();
    for other in [
        format!("{text}\n"),
        text.replace("\n3\n", "\n03\n"),
        text.replace('\n', "\r\n"),
        text.replace("=\n", "\n"),
        text.replace("=\n", "==\n"),
    ] {
        assert_eq!(identity().verify(other.as_bytes()), Err(CheckpointError::Malformed));
    }
    let other_key = SecretKey::from_bytes(&[9; 32]).unwrap();
    let forged = identity().sign(&checkpoint, &other_key);
    assert_eq!(identity().verify(&forged), Err(CheckpointError::BadSignature));
    assert_eq!(Frontier::new().root(), palisade_protocol::digest::sha256(b""));
}
