//! Golden tests of the on-disk formats, which must never change by accident. Each test encodes
//! fixed values and compares the result with known bytes or a known hash.

use std::fs;
use std::path::Path;

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::signing::Step;
use palisade_protocol::units::{Height, TimeMs};
use palisade_storage::audit::checkpoint::{LogCheckpoint, LogIdentity};
use palisade_storage::audit::record::{AuditEntry, AuditRecord};
use palisade_storage::record::format::{
    LogRecord, RecordFileIdentity, RecordFileKind, decode_record, decode_segment_header,
    encode_record, encode_segment_header,
};
use palisade_storage::sign::slot::{SLOT_BYTES, SignSlot};
use palisade_storage::wal::WalEntry;
use palisade_storage::{Durability, StorageHandle};

use crate::setup::{ask, block, chain, digest, home, identity, key, mark, open, state};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn segment_header_encoding_is_stable() {
    let identity = RecordFileIdentity {
        kind: RecordFileKind::Blocks,
        genesis: Digest([0xAB; 32]),
        payload_bytes_max: 10,
    };
    let bytes = encode_segment_header(&identity, 0x0102_0304_0506_0708);
    let genesis = "ab".repeat(32);
    // The header starts with the magic "PLSR", format 1 and file kind 2.
    assert_eq!(hex(&bytes), format!("504c5352000102{genesis}0102030405060708{SEGMENT_CRC}"));
    assert_eq!(decode_segment_header(&identity, &bytes), Ok(0x0102_0304_0506_0708));
}

#[test]
fn record_encoding_is_stable() {
    let record = LogRecord { kind: 2, seq: 7, durable: 5, payload: b"abc" };
    let mut bytes = Vec::new();
    encode_record(&mut bytes, &record);
    // The checksum is followed by `kind`, `seq`, `durable` and `payload`.
    let fields = "02".to_owned() + "0000000000000007" + "0000000000000005" + "616263";
    assert_eq!(hex(&bytes), format!("00000003{RECORD_CRC}{fields}"));
    assert_eq!(decode_record(&bytes, 0, 3), Some(record));
    assert_eq!(decode_record(&bytes, 0, 2), None);
    assert_eq!(decode_record(&bytes[..bytes.len() - 1], 0, 3), None);
}

#[test]
fn sign_state_slot_encoding_is_stable() {
    let slot = SignSlot {
        identity: identity(),
        seq: 3,
        last_signed: mark(5, 2, Step::Precommit, b"bytes").into(),
        wal_seq: 9,
    };
    let bytes = slot.encode();
    assert_eq!(bytes.len(), SLOT_BYTES);
    assert_eq!(SignSlot::decode(&bytes), Ok(slot));
    // The fields are listed in the module documentation of `palisade_storage::sign::slot`.
    let expected = [
        b"PLSS".to_vec(),
        vec![0, 1],
        chain().as_bytes().to_vec(),
        key().public().as_bytes().to_vec(),
        3_u64.to_be_bytes().to_vec(),
        5_u64.to_be_bytes().to_vec(),
        2_u32.to_be_bytes().to_vec(),
        vec![3, 1],
        sha256(b"bytes").as_bytes().to_vec(),
        9_u64.to_be_bytes().to_vec(),
    ];
    let expected = expected.concat();
    assert_eq!(bytes[..expected.len()], expected);
    assert_eq!(sha256(&bytes).to_string(), SLOT_HASH);
}

#[test]
fn audit_record_and_checkpoint_encodings_are_stable() {
    let entry = AuditEntry {
        time: TimeMs(2),
        actor: "a".to_owned(),
        action: "bc".to_owned(),
        subject: "def".to_owned(),
        body_hash: Digest([5; 32]),
    };
    let record = AuditRecord { seq: 1, entry, prev_hash: Digest([4; 32]) };
    let hashes = "04".repeat(32) + &"05".repeat(32);
    let expected = format!("0100000000000000010000000000000002016102626300{}{hashes}", "03646566");
    assert_eq!(hex(&record.encode()), expected);
    assert_eq!(AuditRecord::decode(&record.encode()), Some(record));
    let log = LogIdentity { chain: chain(), signer: key().public() };
    let signed = log.sign(&LogCheckpoint { size: 12, root: digest("root") }, &key());
    let text = String::from_utf8(signed.clone()).unwrap();
    let signer = hex(key().public().as_bytes());
    assert!(text.starts_with(&format!("palisade/audit/{}/{signer}\n12\n", chain())), "{text}");
    assert_eq!(sha256(&signed).to_string(), CHECKPOINT_HASH);
}

/// Hashes the log files after a fixed sequence of requests, without their trailing zeroes.
#[test]
fn log_files_are_stable() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    write_fixtures(&storage.handle());
    storage.close().unwrap();
    let hash = |path: &Path| {
        let bytes = fs::read(path).unwrap();
        let end = bytes.iter().rposition(|&byte| byte != 0).unwrap();
        sha256(&bytes[..=end]).to_string()
    };
    let hashes = ["wal", "blocks", "evidence"]
        .map(|dir| hash(&home.path().join("data").join(dir).join("0000000001.plsr")));
    assert_eq!(hashes, FILE_HASHES);
}

fn write_fixtures(handle: &StorageHandle) {
    let height = Height(1);
    let own = WalEntry::Own { mark: mark(1, 0, Step::Prevote, b"b"), bytes: b"own".to_vec() };
    let input = WalEntry::Input { height, bytes: b"input".to_vec() };
    let body = WalEntry::Body { height, id: block(1).id, bytes: b"body".to_vec() };
    ask(|answer| handle.append_wal(vec![input, body, own], Durability::Now, answer)).unwrap();
    ask(|answer| handle.commit_block(block(1), state(1), answer)).unwrap();
    ask(|answer| handle.store_evidence(digest("pair"), b"pair".to_vec(), answer)).unwrap();
}

// Both checksums were computed bit by bit from the polynomial, without the `crc32c` crate.
const SEGMENT_CRC: &str = "0964c7b5";
const RECORD_CRC: &str = "9b7faeb5";
const SLOT_HASH: &str = "1f661e36590ec1d3c5a825f432837fc730f5fec3d01af48a73bcbcadb4108896";
const CHECKPOINT_HASH: &str = "c6ead17c242261e1cf286cedb0f30ffae82462f04bad7e89b661b0d70a8884f3";
/// Hashes of the first segment of the WAL, the block log and the evidence log.
const FILE_HASHES: [&str; 3] = [
    "722d105ecafd76419644440cc47bcffa815a552b6d2b902924b2bc068b9cfdd7",
    "aa734ff4a16e44aadc8dcedc92dedff46e72368b21c3638a0361bbd3be90ced2",
    "f66721f6448a83d649ccff070f1780e80f720a9113c9c53dd21fe4ab850732a3",
];
