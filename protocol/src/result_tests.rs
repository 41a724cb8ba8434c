//! Tests of the output blob (the encoding of a run's output tensors) and of its hash, the result
//! root.

use super::*;

fn tensor(name: &str, dtype: Dtype, dims: &[u64], elements: &[u8]) -> OutputTensor {
    OutputTensor { name: name.into(), dtype, dims: dims.to_vec(), elements: elements.to_vec() }
}

fn sample() -> Vec<OutputTensor> {
    let probs = [1.0_f32, f32::from_bits(0x7fc0_0000), -0.0].map(f32::to_le_bytes);
    vec![
        tensor("probs", Dtype::F32, &[1, 3], probs.as_flattened()),
        tensor("label", Dtype::I64, &[1], &2_i64.to_le_bytes()),
    ]
}

/// The expected root was computed independently, from the layout in the doc of `result.rs`.
#[test]
fn result_root_vector() {
    let root = result_root(&sample()).unwrap();
    let expected = "2fe9d51211fce01e5c182f83234b2a28c6bd315cd978efcdd7fa934cc9849f0a";
    assert_eq!(root.to_string(), expected);
}

#[test]
fn blob_round_trip_gives_the_same_root() {
    let outputs = sample();
    let blob = encode_blob(&outputs).unwrap();
    assert_eq!(decode_blob(&blob).unwrap(), outputs);
    assert_eq!(root_of_blob(&blob), result_root(&outputs));
    let shapes = outputs.iter().map(|o| (o.name.as_str(), o.dims.len(), o.elements.len() as u64));
    assert_eq!(blob_len(shapes), blob.len() as u64);
}

#[test]
fn every_truncation_and_addition_is_refused() {
    let blob = encode_blob(&sample()).unwrap();
    for end in 0..blob.len() {
        assert!(decode_blob(&blob[..end]).is_err(), "{end} bytes were accepted");
    }
    let mut longer = blob;
    longer.push(0);
    assert_eq!(decode_blob(&longer), Err(ResultError::Trailing(1)));
}

#[test]
fn every_changed_bit_changes_the_root_or_is_refused() {
    let blob = encode_blob(&sample()).unwrap();
    let root = root_of_blob(&blob).unwrap();
    for bit in 0..blob.len() * 8 {
        let mut changed = blob.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert_ne!(root_of_blob(&changed), Ok(root), "bit {bit}");
    }
}

#[test]
fn non_canonical_nans_bools_and_strings_are_rejected() {
    let check = |dtype, elements: &[u8]| tensor("x", dtype, &[1], elements).check();
    // For floats, `good` is the canonical NaN or negative infinity, and `bad` is another NaN.
    for (dtype, good, bad) in [
        (Dtype::F32, 0x7fc0_0000_u64, 0xffc0_0000_u64),
        (Dtype::F32, 0xff80_0000, 0x7f80_0001),
        (Dtype::F64, 0x7ff8 << 48, 0x7ff0 << 48 | 1),
        (Dtype::F64, 0xfff0 << 48, 0xfff8 << 48),
        (Dtype::F16, 0x7e00, 0x7e01),
        (Dtype::F16, 0xfc00, 0xfe00),
        (Dtype::Bf16, 0x7fc0, 0x7f81),
        (Dtype::Bf16, 0xff80, 0xffc0),
        (Dtype::Bool, 1, 2),
    ] {
        let width = usize::try_from(dtype.width()).unwrap();
        assert_eq!(check(dtype, &good.to_le_bytes()[..width]), Ok(()));
        let expected = Err(ResultError::NotCanonical("x".into()));
        assert_eq!(check(dtype, &bad.to_le_bytes()[..width]), expected);
    }
    assert!(matches!(check(Dtype::String, b"\x01\0\0\0\xff"), Err(ResultError::NotCanonical(_))));
}

#[test]
fn string_lengths_must_match_the_data() {
    // The strings "ab" and "", each after its little-endian u32 length.
    let elements = b"\x02\0\0\0ab\0\0\0\0";
    let good = tensor("x", Dtype::String, &[2], elements);
    let blob = encode_blob(std::slice::from_ref(&good)).unwrap();
    assert_eq!(decode_blob(&blob), Ok(vec![good.clone()]));
    assert_eq!(string_elements(elements).collect::<Vec<_>>(), [&b"ab"[..], b""]);
    for (dims, elements) in [
        (vec![1], &elements[..]),
        (vec![3], elements),
        (vec![2], &elements[..9]),
        (vec![1], b"\xff\xff\xff\xff"),
    ] {
        let wrong = tensor("x", Dtype::String, &dims, elements).check();
        assert!(matches!(wrong, Err(ResultError::Length { .. })), "{dims:?}");
    }
}

#[test]
fn huge_dimensions_and_invalid_counts_are_rejected() {
    // One tensor named `x`, of dtype 1 and rank 8, whose dimensions are all `u64::MAX`.
    let mut blob = vec![0, 1, 1, b'x', 1, 8];
    (0..8).for_each(|_| blob.extend_from_slice(&u64::MAX.to_be_bytes()));
    assert_eq!(decode_blob(&blob), Err(ResultError::Truncated));
    assert_eq!(decode_blob(&[0, 0]), Err(ResultError::Count { count: 0 }));
    assert_eq!(decode_blob(&[0xff, 0xff]), Err(ResultError::Count { count: 65_535 }));
    assert_eq!(decode_blob(&[0, 1, 0, 1, 0]), Err(ResultError::Truncated));
    assert_eq!(result_root(&[]), Err(ResultError::Count { count: 0 }));
}
