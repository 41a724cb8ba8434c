//! The hashes here were computed from the formulas with Python's `hashlib`, without this crate.

use proptest::prelude::*;

use super::*;
use crate::digest::sha256;

const SECRET: JobSecret = JobSecret([7; 32]);
const JOB: JobId = JobId(Digest([1; 32]));
const LIMITS: RequestLimits = RequestLimits { fuel: Fuel(1), memory_bytes: 2, response_bytes: 512 };

fn request(bytes: &[u8]) -> RequestRecord<'_> {
    RequestRecord { limits: LIMITS, bytes }
}

fn input() -> Vec<u8> {
    encode_input(&SECRET, &[request(b"one"), request(b""), request(b"three")]).unwrap()
}

fn output_for(input: &[u8]) -> Result<Vec<u8>, JobFileError> {
    let secret = JobSecret::of_bundle(input).unwrap();
    let pairs = decode_input(input)?.into_iter().zip(["yes", "no", ""].iter().cycle());
    let responses: Vec<_> = pairs
        .zip(0..)
        .map(|((request, text), index)| request.respond(&secret, &JOB, index, text.as_bytes()))
        .collect();
    encode_output(&responses)
}

#[test]
fn an_input_has_the_specified_bytes() {
    let limits = "000000000000000100000000000000020000000000000200";
    let parts = [
        &"07".repeat(32),
        "00000003",
        limits,
        "000000036f6e65",
        limits,
        "00000000",
        limits,
        "000000057468726565",
    ];
    assert_eq!(hex::encode(input()), format!("{:0<512}", parts.concat()));
    assert_eq!(decode_input(&input()).unwrap(), [request(b"one"), request(b""), request(b"three")]);
    assert!(JobSecret::of_bundle(&[7; 31]).is_none());
}

#[test]
fn an_output_has_the_specified_bytes_and_root() {
    const REQUEST_HASH: &str = "ae8dba3d02d936625939b22a6bf2c5f50bff440f3bbd3acd7793042a2033ac10";
    const SALT: &str = "ca96159d8cee431a42fabadd805b20c04d00ac16007a347a4b244c83f76959c0";
    const FILE: &str = "03289d5baeafb8d8f35b59bc05de7d4a6702e76624fdee56dc7fa1cbf5c42fc3";
    const ROOT: &str = "c72d8cd9ae6808ebed370d1dfd4849288f671ca727218aa4bab41a27b71151a1";
    let output = output_for(&input()).unwrap();
    assert_eq!(hex::encode(&output[..75]), format!("00000003{REQUEST_HASH}{SALT}00000003796573"));
    assert_eq!(sha256(&output).to_string(), FILE);
    assert_eq!(root_of_output(&output).unwrap().to_string(), ROOT);
}

#[test]
fn a_file_of_any_other_length_is_refused() {
    let input = input();
    let output = output_for(&input).unwrap();
    for length in (0..512).filter(|length| *length != 256) {
        let resized = |file: &[u8]| [file, &[0; 256]].concat()[..length].to_vec();
        let error =
            |used| if length < used { JobFileError::Truncated } else { JobFileError::Padding };
        assert_eq!(decode_input(&resized(&input)), Err(error(128)), "{length}");
        assert_eq!(decode_output(&resized(&output)), Err(error(213)), "{length}");
    }
}

#[test]
fn further_padding_changes_no_record_and_must_be_zeros() {
    let input = input();
    let output = output_for(&input).unwrap();
    let mut long_input = input.clone();
    let mut long_output = output.clone();
    pad_to(&mut long_input, input_len(2, 700));
    pad_to(&mut long_output, output_len(2, 700));
    assert_eq!([long_input.len(), long_output.len()], [1_024; 2]);
    assert_eq!(decode_input(&long_input), decode_input(&input));
    assert_eq!(root_of_output(&long_output), root_of_output(&output));
    long_output[1_000] = 1;
    assert_eq!(decode_output(&long_output), Err(JobFileError::Padding));
}

#[test]
fn each_changed_bit_is_refused_or_changes_the_root() {
    let input = input();
    let output = output_for(&input).unwrap();
    let root = root_of_output(&output);
    for bit in 0..256 * 8 {
        let mut input = input.clone();
        let mut output = output.clone();
        input[bit / 8] ^= 1 << (bit % 8);
        output[bit / 8] ^= 1 << (bit % 8);
        assert_ne!(output_for(&input).and_then(|output| root_of_output(&output)), root, "{bit}");
        assert_ne!(root_of_output(&output), root, "{bit}");
    }
}

#[test]
fn counts_and_lengths_are_limited() {
    let with = |count| encode_input(&SECRET, &vec![request(b""); count as usize]);
    assert_eq!(decode_input(&with(REQUESTS_MAX).unwrap()).unwrap().len(), 16_384);
    for count in [0, REQUESTS_MAX + 1] {
        assert_eq!(with(count), Err(JobFileError::Count(count)));
        assert_eq!(decode_output(&count.to_be_bytes()), Err(JobFileError::Count(count)));
    }
    let long = vec![0; (16 << 20) + 1];
    assert!(matches!(decode_output(&long), Err(JobFileError::TooLong { .. })));
    let response = request(b"").respond(&SECRET, &JOB, 0, &long);
    assert!(matches!(encode_output(&[response]), Err(JobFileError::TooLong { .. })));
}

#[test]
fn a_total_cannot_overflow() {
    let half = RequestLimits { fuel: Fuel(1 << 63), memory_bytes: 9, response_bytes: 1 << 63 };
    let most = JobLimits { fuel: Fuel(u64::MAX), output_bytes: u64::MAX, memory_bytes: 9 };
    assert_eq!(RequestLimits::total([half, half, LIMITS]), most);
}

proptest! {
    #[test]
    fn lengths_are_known_before_encoding(count in 1..9_u32, length in 0..600_usize) {
        let bytes = vec![1; length];
        let times = count as usize;
        let input = encode_input(&SECRET, &vec![request(&bytes); times]).unwrap();
        prop_assert_eq!(input_len(count, (times * length) as u64), input.len() as u64);
        let response = request(b"").respond(&SECRET, &JOB, 0, &bytes);
        let output = encode_output(&vec![response; times]).unwrap();
        let limits = vec![RequestLimits { response_bytes: length as u64, ..LIMITS }; times];
        prop_assert_eq!(RequestLimits::total(limits).output_bytes, output.len() as u64);
    }

    #[test]
    fn shares_are_the_largest_that_fit(
        count in 1..50_u32,
        fuel in 0..1_u64 << 42,
        output_bytes in 4_096..=OUTPUT_BYTES_MAX,
    ) {
        let job = JobLimits { fuel: Fuel(fuel), output_bytes, memory_bytes: 5 };
        let total = |limits| RequestLimits::total(vec![limits; count as usize]);
        let mut share = RequestLimits::share_of(job, count);
        prop_assert!(total(share).fuel <= job.fuel && total(share).output_bytes <= output_bytes);
        prop_assert_eq!(total(share).memory_bytes, 5);
        share.fuel.0 += 1;
        share.response_bytes += 1;
        prop_assert!(total(share).fuel > job.fuel && total(share).output_bytes > output_bytes);
    }
}
