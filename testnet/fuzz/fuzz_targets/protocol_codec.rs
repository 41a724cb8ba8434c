//! Fuzzes the canonical encoding: a value that decodes must encode to the same bytes. The first
//! byte of the input selects the type.
#![no_main]

use palisade_protocol::codec::{Canonical, decode_canonical, encode};

fn assert_round_trip<T: Canonical>(bytes: &[u8]) {
    if let Ok(value) = decode_canonical::<T>(bytes) {
        assert_eq!(encode(&value), bytes);
    }
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((kind, bytes)) = bytes.split_first() else {
        return;
    };
    match kind % 10 {
        0 => assert_round_trip::<palisade_protocol::tx::Tx>(bytes),
        1 => assert_round_trip::<palisade_protocol::block::Header>(bytes),
        2 => assert_round_trip::<palisade_protocol::block::Body>(bytes),
        3 => assert_round_trip::<palisade_protocol::vote::Certificate>(bytes),
        4 => assert_round_trip::<palisade_protocol::manifest::ModelManifest>(bytes),
        5 => assert_round_trip::<palisade_protocol::manifest::InputManifest>(bytes),
        6 => assert_round_trip::<palisade_protocol::job::JobSpec>(bytes),
        7 => assert_round_trip::<palisade_protocol::light_client::LightBlock>(bytes),
        8 => assert_round_trip::<palisade_protocol::snapshot::SnapshotResponse>(bytes),
        _ => {
            // Parses only; the signature is not verified.
            let envelope = palisade_protocol::envelope::Envelope::parse(bytes);
            drop(envelope);
        }
    }
});
