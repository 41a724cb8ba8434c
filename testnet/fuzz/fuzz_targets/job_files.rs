//! Fuzzes the files of a job and what they contain. An input, an output or a request that decodes must
//! encode to the same bytes, apart from the length of its padding.
#![no_main]

use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{
    decode_input, decode_output, encode_input, encode_output, pad_to,
};
use palisade_requests::{Card, Request, Response};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    // Mutations rarely find the padding.
    let mut padded = bytes.to_vec();
    padded.resize(bytes.len().next_multiple_of(256), 0);
    for file in [bytes, &padded] {
        let assert_same = |mut encoded: Vec<u8>| {
            pad_to(&mut encoded, file.len() as u64);
            assert_eq!(encoded, file);
        };
        if let Ok(requests) = decode_input(file) {
            let secret = JobSecret::of_bundle(file).unwrap();
            assert_same(encode_input(&secret, &requests).unwrap());
        }
        if let Ok(responses) = decode_output(file) {
            assert_same(encode_output(&responses).unwrap());
        }
    }
    if let Ok(request) = Request::from_bytes(bytes) {
        assert_eq!(request.to_bytes(), bytes);
    }
    drop((Response::from_bytes(bytes), Card::from_bytes(bytes)));
});
