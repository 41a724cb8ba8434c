//! Goal: recovery of a record file never panics, never invents a record, and never drops a record
//! that is provably acknowledged. The proof is the field `durable` of a later record: the highest
//! sequence number that had been synced when that record was appended.
//!
//! Method: encode a log in memory, truncate it at every byte, flip every bit, overwrite its end
//! with random bytes, and compare the recovered records with the original ones.

use palisade_storage::record::format::{
    LogRecord, RECORD_HEADER_BYTES, RecordFileIdentity, RecordFileKind, SEGMENT_HEADER_BYTES,
    encode_record, encode_segment_header,
};
use palisade_storage::record::recovery::{LogEnd, PlacedRecord, RecoveryError, recover};
use proptest::prelude::*;

use crate::setup::chain;

fn identity() -> RecordFileIdentity {
    RecordFileIdentity { kind: RecordFileKind::Wal, genesis: chain().0, payload_bytes_max: 64 }
}

fn append(bytes: &mut Vec<u8>, seq: u64, durable: u64, payload: &[u8]) {
    let record = LogRecord { kind: 1, seq, durable, payload };
    encode_record(bytes, &record);
}

struct WrittenRecord {
    seq: u64,
    durable: u64,
    payload: Vec<u8>,
    /// Position of the record's first byte in the segment.
    offset: usize,
}

impl WrittenRecord {
    fn end(&self) -> usize {
        self.offset + RECORD_HEADER_BYTES + self.payload.len()
    }
}

/// An undamaged segment and the records in it.
struct WrittenSegment {
    records: Vec<WrittenRecord>,
    bytes: Vec<u8>,
}

/// Encodes nine records in groups of 1, 2, 3, 1 and 2, as if the log was synced after each group.
/// 64 zero bytes follow the last record.
fn written() -> WrittenSegment {
    let mut bytes = encode_segment_header(&identity(), 1);
    let mut records = Vec::new();
    let mut seq = 0;
    let mut durable = 0;
    for group in [1_u64, 2, 3, 1, 2] {
        for _ in 0..group {
            seq += 1;
            let payload = format!("record {seq}").into_bytes();
            records.push(WrittenRecord {
                seq,
                durable,
                payload: payload.clone(),
                offset: bytes.len(),
            });
            append(&mut bytes, seq, durable, &payload);
        }
        durable = seq;
    }
    bytes.resize(bytes.len() + 64, 0);
    WrittenSegment { records, bytes }
}

fn recover_segment(bytes: &[u8]) -> Result<(Vec<PlacedRecord<'_>>, LogEnd), RecoveryError> {
    recover(identity(), &[bytes])
}

/// Checks the invariants of recovery on `bytes`, a damaged copy of `written`. `damage` is the
/// offset of the first byte that differs.
fn check_invariants(written: &WrittenSegment, bytes: &[u8], damage: usize) {
    match recover_segment(bytes) {
        Ok((found, log_end)) => {
            for (placed, original) in found.iter().zip(&written.records) {
                let record = placed.record;
                assert_eq!(
                    (record.seq, record.durable),
                    (original.seq, original.durable),
                    "damage at {damage}"
                );
                assert_eq!(
                    (record.payload, placed.offset),
                    (original.payload.as_slice(), original.offset)
                );
            }
            assert!(found.len() <= written.records.len(), "invented at {damage}");
            let next = log_end.next_seq;
            assert_eq!(next, found.len() as u64 + 1);
            // No record is dropped if an intact record after the damage proves that it was synced.
            let after_damage = written.records.iter().filter(|record| record.offset > damage);
            let proven_durable = after_damage
                .filter(|record| {
                    let range = record.offset..record.end();
                    bytes.get(range.clone()) == written.bytes.get(range)
                })
                .map(|record| record.durable)
                .max();
            assert!(proven_durable.is_none_or(|durable| durable < next), "dropped at {damage}");
        }
        Err(RecoveryError::Acknowledged { seq, offset, .. }) => {
            let first_bad = written.records.iter().find(|record| damage < record.end());
            let expected = if damage < SEGMENT_HEADER_BYTES {
                (1, 0)
            } else {
                first_bad.map(|record| (record.seq, record.offset)).unwrap()
            };
            assert_eq!((seq, offset), expected, "damage at {damage}");
        }
        Err(other) => panic!("damage at {damage}: {other}"),
    }
}

#[test]
fn untouched_log_is_read_whole() {
    let written = written();
    let (found, log_end) = recover_segment(&written.bytes).unwrap();
    assert_eq!(found.len(), 9);
    let end = written.bytes.len() - 64;
    assert_eq!(log_end, LogEnd { next_seq: 10, position: Some((0, end)), is_torn: false });
}

#[test]
fn a_log_truncated_at_any_byte_is_accepted() {
    let written = written();
    for length in 0..written.bytes.len() {
        check_invariants(&written, &written.bytes[..length], length);
        // Truncation loses the last records, but recovery must not report it as damage.
        assert!(recover_segment(&written.bytes[..length]).is_ok(), "refused at {length}");
    }
}

#[test]
fn a_zeroed_tail_loses_no_earlier_record() {
    let written = written();
    for length in 0..written.bytes.len() {
        let mut bytes = written.bytes[..length].to_vec();
        bytes.resize(written.bytes.len(), 0);
        let (found, _) = recover_segment(&bytes).unwrap();
        let whole = written.records.iter().filter(|record| record.end() <= length);
        // More records can survive, if the bytes that were replaced were already zero.
        assert!(found.len() >= whole.count(), "lost before {length}");
    }
}

#[test]
fn a_flipped_bit_is_refused_only_before_the_last_group() {
    let written = written();
    let last_group_offset = written.records[7].offset;
    for byte in 0..written.bytes.len() {
        for bit in 0..8 {
            let mut bytes = written.bytes.clone();
            bytes[byte] ^= 1 << bit;
            check_invariants(&written, &bytes, byte);
            let refused = recover_segment(&bytes).is_err();
            // No later record proves that the last group was synced, so damage there counts as a
            // torn write. Damage before it is refused.
            assert_eq!(refused, byte < last_group_offset, "byte {byte} bit {bit}");
        }
    }
}

#[test]
fn reordered_sectors_of_the_last_group_are_dropped_whole() {
    let written = written();
    let mut bytes = written.bytes.clone();
    let first = written.records[7].offset;
    let second = written.records[8].offset;
    // Of the last two records, only the second one reached the disk.
    bytes[first..second].fill(0);
    let (found, log_end) = recover_segment(&bytes).unwrap();
    assert_eq!(found.len(), 7);
    assert_eq!(log_end, LogEnd { next_seq: 8, position: Some((0, first)), is_torn: true });
}

#[test]
fn a_record_inside_a_payload_is_ignored() {
    let mut fake = Vec::new();
    append(&mut fake, 9, 8, b"x");
    let mut bytes = encode_segment_header(&identity(), 1);
    let torn_at = bytes.len();
    append(&mut bytes, 1, 0, b"torn");
    append(&mut bytes, 2, 0, &fake);
    // Damage the payload of record 1. `fake` claims that record 1 was synced, but is no proof.
    bytes[torn_at + RECORD_HEADER_BYTES + 1] ^= 1;
    let (found, log_end) = recover_segment(&bytes).unwrap();
    assert!(found.is_empty());
    assert!(log_end.is_torn);
}

#[test]
fn a_segment_of_another_kind_or_chain_is_refused() {
    use palisade_storage::record::format::HeaderError;
    let written = written();
    let error_for =
        |identity: RecordFileIdentity| recover(identity, &[&written.bytes]).unwrap_err();
    let kind = error_for(RecordFileIdentity { kind: RecordFileKind::Audit, ..identity() });
    let error = HeaderError::OtherKind { found: 1, expected: 5 };
    assert_eq!(kind, RecoveryError::Header { segment: 0, error });
    let genesis = error_for(RecordFileIdentity {
        genesis: palisade_protocol::digest::Digest::ZERO,
        ..identity()
    });
    let error = HeaderError::OtherGenesis { found: chain().0 };
    assert_eq!(genesis, RecoveryError::Header { segment: 0, error });
}

#[test]
fn sequence_numbers_must_continue_across_segments() {
    let written = written();
    let mut second = encode_segment_header(&identity(), 10);
    append(&mut second, 10, 9, b"ten");
    let mut later = encode_segment_header(&identity(), 12);
    append(&mut later, 12, 11, b"twelve");
    let (found, log_end) = recover(identity(), &[&written.bytes, &second, &[0; 99]]).unwrap();
    assert_eq!((found.len(), log_end.next_seq, log_end.is_torn), (10, 11, false));
    // Record 11 is missing, although record 12 proves that it was acknowledged.
    let refused = recover(identity(), &[&written.bytes, &second, &later]).unwrap_err();
    assert!(
        matches!(refused, RecoveryError::Acknowledged { segment: 2, seq: 11, .. }),
        "{refused}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

    /// Replaces the end of the log with random bytes, starting at a random offset.
    #[test]
    fn a_random_tail_keeps_the_invariants(from in 0_usize..400, noise in proptest::collection::vec(any::<u8>(), 1..200)) {
        let written = written();
        let from = from.min(written.bytes.len());
        let mut bytes = written.bytes[..from].to_vec();
        bytes.extend_from_slice(&noise);
        let first_difference = written.bytes.iter().zip(&bytes).take_while(|(a, b)| a == b).count();
        check_invariants(&written, &bytes, first_difference);
    }

    #[test]
    fn random_bytes_yield_no_records(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
        if let Ok((found, _)) = recover_segment(&bytes) {
            prop_assert!(found.is_empty());
        }
    }
}

/// Goal: an old log whose first header is damaged is refused, not emptied as an interrupted write.
#[test]
fn a_damaged_first_header_is_refused_at_any_seq() {
    for first in [1, 1 << 40] {
        let mut bytes = encode_segment_header(&identity(), first);
        append(&mut bytes, first, first - 1, b"acknowledged");
        append(&mut bytes, first + 1, first, b"proof of it");
        bytes[SEGMENT_HEADER_BYTES - 1] ^= 1;
        let recovered = recover(identity(), &[&bytes]);
        let is_refused = matches!(recovered, Err(RecoveryError::Acknowledged { .. }));
        assert!(is_refused, "{first}: {recovered:?}");
    }
}
