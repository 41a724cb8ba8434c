//! Tests of snapshot chunks: splitting and reading preserves the state's leaves (key-value pairs)
//! in order, and invalid chunks are rejected.

use proptest::prelude::*;

use super::*;
use crate::codec::encode;

fn manifest(chunks: &[Vec<u8>], leaves: u64) -> SnapshotManifest {
    SnapshotManifest {
        version: SNAPSHOT_VERSION,
        chain: ChainId(Digest([1; 32])),
        height: Height(1_000),
        block: BlockId(Digest([2; 32])),
        root: Digest([3; 32]),
        leaves,
        chunks: chunks.iter().map(|chunk| sha256(chunk)).collect(),
    }
}

/// Reads `chunks` against a manifest that lists their hashes and declares this number of leaves.
fn read(chunks: &[Vec<u8>], leaves: u64) -> Result<Vec<Leaf>, SnapshotError> {
    let manifest = manifest(chunks, leaves);
    let (mut reader, mut found) = (ChunkReader::new(&manifest), Vec::new());
    for chunk in chunks {
        found.append(&mut reader.read(chunk)?);
    }
    reader.finish().map(|()| found)
}

/// Encodes a chunk. Each leaf is given as a one-byte key and the length of its value.
fn chunk(leaves: &[(u8, usize)]) -> Vec<u8> {
    let leaves = leaves.iter().map(|(key, length)| (vec![*key], vec![7; *length]));
    encode(&SnapshotChunk(leaves.collect()))
}

#[test]
fn encodings_are_stable() {
    let one = chunk(&[(5, 2)]);
    let length = |length: u8| [0, 0, 0, 0, 0, 0, 0, length];
    let expected = [&length(1)[..], &length(1), &[5], &length(2), &[7, 7]].concat();
    assert_eq!(one, expected);
    let expected = [
        &[1][..],
        &[1; 32],
        &[0, 0, 0, 0, 0, 0, 3, 232],
        &[2; 32],
        &[3; 32],
        &length(9),
        &length(1),
        sha256(&one).as_bytes(),
    ]
    .concat();
    assert_eq!(encode(&manifest(&[one], 9)), expected);
}

#[test]
fn the_largest_manifest_can_be_decoded() {
    let mut largest = manifest(&[], 0);
    largest.chunks = vec![Digest::ZERO; SNAPSHOT_CHUNKS_MAX];
    let decoded = decode_canonical::<SnapshotManifest>(&encode(&largest));
    assert_eq!(decoded, Ok(largest.clone()));
    largest.chunks.push(Digest::ZERO);
    assert!(decode_canonical::<SnapshotManifest>(&encode(&largest)).is_err());
}

#[test]
fn invalid_chunks_are_rejected_with_a_specific_error() {
    let good = [chunk(&[(1, 0), (2, 9)]), chunk(&[(3, STATE_VALUE_BYTES_MAX)])];
    assert_eq!(read(&good, 3).map(|leaves| leaves.len()), Ok(3));
    let order = |index| Err(SnapshotError::Order { index });
    assert_eq!(read(&[chunk(&[(2, 0), (1, 0)])], 2), order(0));
    assert_eq!(read(&[chunk(&[(1, 0), (1, 0)])], 2), order(0));
    assert_eq!(read(&[good[1].clone(), good[0].clone()], 3), order(1));
    assert_eq!(read(&[good[0].clone(), good[0].clone()], 4), order(1));
    let empty_key = encode(&SnapshotChunk(vec![(Vec::new(), vec![1])]));
    assert_eq!(read(&[empty_key], 1), order(0));
    let (index, found) = (0, STATE_VALUE_BYTES_MAX + 1);
    let too_long = Err(SnapshotError::ValueTooLong { index, found });
    assert_eq!(read(&[chunk(&[(1, found)])], 1), too_long);
    let trailing = [good[0].clone(), vec![0]].concat();
    let error = CodecError::Trailing(1);
    assert_eq!(read(&[trailing], 2), Err(SnapshotError::Codec { index, error }));
    let oversized = vec![0; SNAPSHOT_CHUNK_BYTES_MAX + 1];
    assert!(matches!(read(&[oversized], 0), Err(SnapshotError::Codec { .. })));
    let (found, expected) = (3, 4);
    let what = "leaves";
    let count = Err(SnapshotError::Count { what, found, expected });
    assert_eq!(read(&good, 4), count);
}

#[test]
fn missing_additional_and_damaged_chunks_are_noticed() {
    let chunks = [chunk(&[(1, 3)]), chunk(&[(2, 3)])];
    let manifest = manifest(&chunks, 2);
    let mut reader = ChunkReader::new(&manifest);
    for bit in 0..chunks[0].len() * 8 {
        let mut damaged = chunks[0].clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(reader.read(&damaged), Err(SnapshotError::Hash { index: 0 }));
    }
    reader.read(&chunks[0]).unwrap();
    let (what, found, expected) = ("chunks", 1, 2);
    let missing = SnapshotError::Count { what, found, expected };
    assert_eq!(reader.finish(), Err(missing));
    let mut reader = ChunkReader::new(&manifest);
    chunks.iter().for_each(|chunk| drop(reader.read(chunk).unwrap()));
    let additional = reader.read(&chunks[1]);
    assert_eq!(additional, Err(SnapshotError::Hash { index: 2 }));
}

#[test]
fn other_chains_and_versions_are_refused() {
    let manifest = manifest(&[], 0);
    let other = ChainId(Digest([9; 32]));
    assert_eq!(manifest.check(&manifest.chain), Ok(()));
    assert!(matches!(manifest.check(&other), Err(SnapshotError::OtherChain { .. })));
    let newer = SnapshotManifest { version: 2, ..manifest };
    assert_eq!(newer.check(&newer.chain), Err(SnapshotError::Version { found: 2 }));
}

proptest! {
    /// For keys and values of any length, reading the chunks returns the original leaves. Each
    /// chunk but the last is full: the next leaf would not fit.
    #[test]
    fn chunks_hold_all_leaves(
        lengths in prop::collection::vec((1..40_usize, 0..=STATE_VALUE_BYTES_MAX), 0..60),
    ) {
        let leaf = |(index, (key_len, value_len)): (u16, &(usize, usize))| {
            let mut bytes = index.to_be_bytes().to_vec();
            bytes.resize(2 + key_len, 1);
            (bytes, vec![2; *value_len])
        };
        let leaves: Vec<Leaf> = (0..).zip(&lengths).map(leaf).collect();
        let chunks: Vec<SnapshotChunk> = split_into_chunks(leaves.iter().cloned()).collect();
        let encoded: Vec<Vec<u8>> = chunks.iter().map(encode).collect();
        for pair in chunks.windows(2) {
            let longer = [pair[0].0.clone(), pair[1].0[..1].to_vec()].concat();
            prop_assert!(encode(&SnapshotChunk(longer)).len() > SNAPSHOT_CHUNK_BYTES_MAX);
        }
        prop_assert_eq!(read(&encoded, leaves.len() as u64), Ok(leaves));
    }
}
