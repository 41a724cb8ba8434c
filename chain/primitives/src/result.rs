//! Results of a model run: the output tensors, their encoding (the output blob), and the hash of
//! the blob that validators attest (the result root).
//!
//! The output blob is the output salt (32 bytes), a u16 count and records
//! `u8 name length ‖ name ‖ u8 dtype ‖ u8 rank ‖ rank × u64 dims ‖ elements`. Count and dims are
//! big-endian. Elements are row-major little-endian, a bool is one byte, and every NaN is the positive
//! quiet one without payload. Zeros pad the blob to the next multiple of [`OUTPUT_STEP_BYTES`]. So each
//! result of a job has exactly one blob. The result root is the [tagged hash](crate::digest) of the blob.
//!
//! The root is public. The salt, which follows from the [job secret](crate::job_secret::JobSecret), keeps
//! others from finding a short output by trying. The length is public too, and the padding keeps it from
//! telling one label from another.

use thiserror::Error;

use crate::codec::byte_enum;
use crate::digest::{Digest, Tag, tagged_hash};
use crate::limits::{OUTPUT_BYTES_MAX, OUTPUT_NAME_BYTES_MAX, OUTPUT_STEP_BYTES, OUTPUTS_MAX};

/// Maximum length of a tensor name. A record stores the length in one byte.
pub const TENSOR_NAME_BYTES_MAX: usize = OUTPUT_NAME_BYTES_MAX;
const _: () = assert!(TENSOR_NAME_BYTES_MAX < 256);
/// Maximum number of axes of a tensor.
pub const TENSOR_RANK_MAX: usize = 8;
/// Length of the output salt, with which a blob begins.
pub const SALT_BYTES: usize = 32;

byte_enum! {
    /// Element types, by their ONNX codes.
    Dtype, "not an element type" {
        F32 = 1, "f32";
        U8 = 2, "u8";
        I8 = 3, "i8";
        U16 = 4, "u16";
        I16 = 5, "i16";
        I32 = 6, "i32";
        I64 = 7, "i64";
        /// UTF-8 text. An element is its length in bytes as a little-endian u32, then the text.
        String = 8, "string";
        Bool = 9, "bool";
        F16 = 10, "f16";
        F64 = 11, "f64";
        U32 = 12, "u32";
        U64 = 13, "u64";
        /// bfloat16: the upper 16 bits of an f32.
        Bf16 = 16, "bf16";
    }
}

impl Dtype {
    /// Length of one element in bytes; for strings, only the length prefix is counted.
    #[must_use]
    pub const fn width(self) -> u64 {
        match self {
            Self::U8 | Self::I8 | Self::Bool => 1,
            Self::U16 | Self::I16 | Self::F16 | Self::Bf16 => 2,
            Self::F32 | Self::I32 | Self::U32 | Self::String => 4,
            Self::I64 | Self::U64 | Self::F64 => 8,
        }
    }

    /// Bytes of a tensor with these dims, without the text of strings; `None` if that exceeds a `u64`.
    #[must_use]
    pub fn tensor_bytes(self, dims: &[u64]) -> Option<u64> {
        dims.iter().try_fold(self.width(), |bytes, dim| bytes.checked_mul(*dim))
    }

    /// Length of the elements of a tensor with these dims at the start of `bytes`; `None` if `bytes` ends
    /// early.
    #[must_use]
    pub fn elements_len(self, dims: &[u64], bytes: &[u8]) -> Option<usize> {
        let fixed = usize::try_from(self.tensor_bytes(dims)?).ok()?;
        if fixed > bytes.len() || self != Self::String {
            return (fixed <= bytes.len()).then_some(fixed);
        }
        // `fixed` is the length of the prefixes, four bytes for each string.
        let (mut missing, mut length) = (fixed / 4, fixed);
        for text in string_elements(bytes).take(missing) {
            missing = missing.saturating_sub(1);
            length = length.saturating_add(text.len());
        }
        (missing == 0).then_some(length)
    }
}

impl std::fmt::Display for Dtype {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// Iterates over elements of type [`Dtype::String`], up to the first that is incomplete.
pub fn string_elements(mut elements: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = elements.split_first_chunk()?;
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        let (text, rest) = rest.split_at_checked(length)?;
        elements = rest;
        Some(text)
    })
}

/// One named output of a model run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutputTensor {
    pub name: String,
    pub dtype: Dtype,
    pub dims: Vec<u64>,
    /// Its elements, row-major little-endian.
    pub elements: Vec<u8>,
}

/// Why tensors or bytes are not a result.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum ResultError {
    /// No outputs, or more than allowed.
    #[error("{count} outputs, 1 to {OUTPUTS_MAX} allowed")]
    Count { count: usize },
    /// An empty or overlong name, or one that is not UTF-8.
    #[error("a name must be 1 to {TENSOR_NAME_BYTES_MAX} bytes of UTF-8")]
    Name,
    #[error("no element type has code {0}")]
    Dtype(u8),
    #[error("{rank} axes, at most {TENSOR_RANK_MAX} allowed")]
    Rank { rank: usize },
    /// The length of the elements does not fit the dims.
    #[error("output {name} has {bytes} bytes, which does not fit its shape {dims:?}")]
    Length { name: String, bytes: usize, dims: Vec<u64> },
    /// The blob is longer than any job may request.
    #[error("{bytes} bytes, at most {OUTPUT_BYTES_MAX} allowed")]
    TooLong { bytes: usize },
    #[error("ends inside a record")]
    Truncated,
    #[error("the records must be followed by {expected} zero bytes and nothing else")]
    Padding { expected: usize },
    /// A NaN with a sign or payload, a bool that is neither 0 nor 1, or text that is not UTF-8.
    #[error("elements of {0} are not in canonical form")]
    NotCanonical(String),
}

impl OutputTensor {
    fn is_canonical(&self) -> bool {
        let elements = &self.elements;
        // The second argument is the bit pattern of infinity.
        match self.dtype {
            Dtype::F32 => has_canonical_nans::<4>(elements, 0x7f80_0000),
            Dtype::F64 => has_canonical_nans::<8>(elements, 0x7ff0 << 48),
            Dtype::F16 => has_canonical_nans::<2>(elements, 0x7c00),
            Dtype::Bf16 => has_canonical_nans::<2>(elements, 0x7f80),
            Dtype::Bool => elements.iter().all(|byte| *byte <= 1),
            Dtype::String => {
                string_elements(elements).all(|text| std::str::from_utf8(text).is_ok())
            }
            _ => true,
        }
    }

    /// Checks name, shape, length and canonical form.
    ///
    /// # Errors
    /// [`ResultError`] for the first rule that is broken.
    pub fn check(&self) -> Result<(), ResultError> {
        if self.name.is_empty() || self.name.len() > TENSOR_NAME_BYTES_MAX {
            return Err(ResultError::Name);
        }
        if self.dims.len() > TENSOR_RANK_MAX {
            return Err(ResultError::Rank { rank: self.dims.len() });
        }
        let bytes = self.elements.len();
        if self.dtype.elements_len(&self.dims, &self.elements) != Some(bytes) {
            return Err(ResultError::Length {
                name: self.name.clone(),
                bytes,
                dims: self.dims.clone(),
            });
        }
        if !self.is_canonical() {
            return Err(ResultError::NotCanonical(self.name.clone()));
        }
        Ok(())
    }

    /// Encodes the record without its elements. `check` ensures that name length and rank fit a
    /// byte.
    fn header(&self) -> Vec<u8> {
        let byte = |length: usize| u8::try_from(length).unwrap_or(u8::MAX);
        let mut bytes = vec![byte(self.name.len())];
        bytes.extend_from_slice(self.name.as_bytes());
        bytes.push(self.dtype.code());
        bytes.push(byte(self.dims.len()));
        self.dims.iter().for_each(|dim| bytes.extend_from_slice(&dim.to_be_bytes()));
        bytes
    }
}

/// Whether every NaN among floats of `N` bytes is the canonical one: positive and quiet, without
/// payload. Its bits are those of infinity and the highest bit of the fraction.
fn has_canonical_nans<const N: usize>(elements: &[u8], infinity: u64) -> bool {
    // `infinity` has only the exponent bits set, and the quiet bit is the next lower one.
    let quiet_bit = (infinity >> 1) & !infinity;
    let canonical_nan = infinity | quiet_bit;
    let without_sign = infinity | infinity.saturating_sub(1);
    let (numbers, _) = elements.as_chunks::<N>();
    numbers.iter().all(|number| {
        let bits = number.iter().rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte));
        // Without the sign bit, the bits of a NaN are greater than those of infinity.
        bits == canonical_nan || (bits & without_sign) <= infinity
    })
}

/// Checks the outputs and encodes their number.
fn encode_count(outputs: &[OutputTensor]) -> Result<[u8; 2], ResultError> {
    let count = outputs.len();
    if count == 0 || count > OUTPUTS_MAX {
        return Err(ResultError::Count { count });
    }
    outputs.iter().try_for_each(OutputTensor::check)?;
    Ok(u16::try_from(count).map_err(|_| ResultError::Count { count })?.to_be_bytes())
}

fn check_length(blob: &[u8]) -> Result<(), ResultError> {
    match u64::try_from(blob.len()) {
        Ok(bytes) if bytes <= OUTPUT_BYTES_MAX => Ok(()),
        _ => Err(ResultError::TooLong { bytes: blob.len() }),
    }
}

/// The result root of these outputs.
///
/// # Errors
/// [`ResultError`] if the outputs are invalid, or longer than any job may request.
pub fn result_root(salt: &Digest, outputs: &[OutputTensor]) -> Result<Digest, ResultError> {
    Ok(root_of_bytes(&encode_blob(salt, outputs)?))
}

fn root_of_bytes(blob: &[u8]) -> Digest {
    tagged_hash(Tag::Result, &[blob])
}

/// The output blob: the salt, a u16 count, the records with their elements, and the padding.
///
/// # Errors
/// [`ResultError`] if the outputs are invalid, or longer than any job may request.
pub fn encode_blob(salt: &Digest, outputs: &[OutputTensor]) -> Result<Vec<u8>, ResultError> {
    let mut bytes = [salt.as_ref(), &encode_count(outputs)?].concat();
    for output in outputs {
        bytes.extend_from_slice(&output.header());
        bytes.extend_from_slice(&output.elements);
    }
    bytes.extend(padding(bytes.len()));
    check_length(&bytes)?;
    Ok(bytes)
}

fn padded_len(bytes: u64) -> u64 {
    bytes.checked_next_multiple_of(OUTPUT_STEP_BYTES).unwrap_or(u64::MAX)
}

/// The zeros that follow the first `bytes` bytes of a blob.
fn padding(bytes: usize) -> Vec<u8> {
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    (bytes..padded_len(bytes)).map(|_| 0).collect()
}

/// Length of the padded blob of outputs, each given by its name, rank and length of its elements in bytes.
#[must_use]
pub fn blob_len<'a>(outputs: impl IntoIterator<Item = (&'a str, usize, u64)>) -> u64 {
    /// The salt and the count.
    const START_BYTES: u64 = 32 + 2;
    /// Name length, dtype and rank of a record.
    const FIXED_BYTES: u64 = 3;
    const DIM_BYTES: usize = 8;
    padded_len(outputs.into_iter().fold(START_BYTES, |total, (name, rank, elements)| {
        let header = name.len().saturating_add(rank.saturating_mul(DIM_BYTES));
        let header = u64::try_from(header).unwrap_or(u64::MAX);
        total.saturating_add(FIXED_BYTES).saturating_add(header).saturating_add(elements)
    }))
}

/// Decodes the outputs in a blob.
///
/// # Errors
/// [`ResultError`] for anything but the canonical blob of a result.
pub fn decode_blob(blob: &[u8]) -> Result<Vec<OutputTensor>, ResultError> {
    check_length(blob)?;
    let mut rest = blob;
    take(&mut rest, SALT_BYTES)?;
    let count = usize::from(u16::from_be_bytes(take_array(&mut rest)?));
    if count == 0 || count > OUTPUTS_MAX {
        return Err(ResultError::Count { count });
    }
    let outputs = (0..count).map(|_| decode_record(&mut rest)).collect::<Result<Vec<_>, _>>()?;
    let expected = padding(blob.len().saturating_sub(rest.len()));
    if rest != expected {
        return Err(ResultError::Padding { expected: expected.len() });
    }
    Ok(outputs)
}

/// Decodes a blob to validate it, and returns its result root.
///
/// # Errors
/// As [`decode_blob`].
pub fn root_of_blob(blob: &[u8]) -> Result<Digest, ResultError> {
    decode_blob(blob)?;
    Ok(root_of_bytes(blob))
}

fn decode_record(rest: &mut &[u8]) -> Result<OutputTensor, ResultError> {
    let [length] = take_array(rest)?;
    let name = take(rest, usize::from(length))?;
    let name = std::str::from_utf8(name).map_err(|_| ResultError::Name)?.to_owned();
    let [code] = take_array(rest)?;
    let dtype = Dtype::from_code(code).ok_or(ResultError::Dtype(code))?;
    let rank = usize::from(take_array::<1>(rest).map(|[rank]| rank)?);
    if rank > TENSOR_RANK_MAX {
        return Err(ResultError::Rank { rank });
    }
    let dims = (0..rank)
        .map(|_| take_array(rest).map(u64::from_be_bytes))
        .collect::<Result<Vec<_>, ResultError>>()?;
    let length = dtype.elements_len(&dims, rest).ok_or(ResultError::Truncated)?;
    let elements = take(rest, length)?.to_vec();
    let output = OutputTensor { name, dtype, dims, elements };
    output.check()?;
    Ok(output)
}

fn take<'a>(rest: &mut &'a [u8], length: usize) -> Result<&'a [u8], ResultError> {
    let (taken, left) = rest.split_at_checked(length).ok_or(ResultError::Truncated)?;
    *rest = left;
    Ok(taken)
}

fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], ResultError> {
    take(rest, N)?.try_into().map_err(|_| ResultError::Truncated)
}

/// Tests of the output blob (the encoding of a run's output tensors) and of its hash, the result
/// root.
#[cfg(test)]
mod tests {
    use super::*;

    const SALT: Digest = Digest([5; SALT_BYTES]);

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
        let root = result_root(&SALT, &sample()).unwrap();
        let expected = "83c344ae5a3a16208734dbe536e3e9d9156fd07ac3441aa3f2cfb7b1df070aa4";
        assert_eq!(root.to_string(), expected);
    }

    #[test]
    fn blob_round_trip_gives_the_same_root() {
        let outputs = sample();
        let blob = encode_blob(&SALT, &outputs).unwrap();
        assert_eq!(decode_blob(&blob).unwrap(), outputs);
        assert_eq!(root_of_blob(&blob), result_root(&SALT, &outputs));
        let shapes =
            outputs.iter().map(|o| (o.name.as_str(), o.dims.len(), o.elements.len() as u64));
        assert_eq!(blob_len(shapes), blob.len() as u64);
    }

    #[test]
    fn every_truncation_and_addition_is_refused() {
        let blob = encode_blob(&SALT, &sample()).unwrap();
        for end in 0..blob.len() {
            assert!(decode_blob(&blob[..end]).is_err(), "{end} bytes were accepted");
        }
        let refused = Err(ResultError::Padding { expected: 162 });
        for added in [1, 256] {
            assert_eq!(decode_blob(&[blob.clone(), vec![0; added]].concat()), refused);
        }
        assert_eq!(decode_blob(&[&blob[..255], &[1]].concat()), refused);
    }

    #[test]
    fn a_blob_is_padded_to_the_next_step_and_no_further() {
        // Salt, count and header take 46 bytes.
        for (count, padded) in [(0_u16, 256), (209, 256), (210, 256), (211, 512)] {
            let outputs = vec![tensor("x", Dtype::U8, &[count.into()], &vec![0; count.into()])];
            let blob = encode_blob(&SALT, &outputs).unwrap();
            assert_eq!((blob.len() as u64, blob_len([("x", 1, count.into())])), (padded, padded));
            assert_eq!(decode_blob(&blob), Ok(outputs));
        }
    }

    #[test]
    fn every_changed_bit_changes_the_root_or_is_refused() {
        let blob = encode_blob(&SALT, &sample()).unwrap();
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
        assert!(matches!(
            check(Dtype::String, b"\x01\0\0\0\xff"),
            Err(ResultError::NotCanonical(_))
        ));
    }

    #[test]
    fn string_lengths_must_match_the_data() {
        // The strings "ab" and "", each after its little-endian u32 length.
        let elements = b"\x02\0\0\0ab\0\0\0\0";
        let good = tensor("x", Dtype::String, &[2], elements);
        let blob = encode_blob(&SALT, std::slice::from_ref(&good)).unwrap();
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
        let mut records = vec![0, 1, 1, b'x', 1, 8];
        (0..8).for_each(|_| records.extend_from_slice(&u64::MAX.to_be_bytes()));
        let decode = |after_salt: &[u8]| decode_blob(&[SALT.as_ref(), after_salt].concat());
        assert_eq!(decode(&records), Err(ResultError::Truncated));
        assert_eq!(decode(&[0, 0]), Err(ResultError::Count { count: 0 }));
        assert_eq!(decode(&[0xff, 0xff]), Err(ResultError::Count { count: 65_535 }));
        assert_eq!(decode(&[0, 1, 0, 1, 0]), Err(ResultError::Truncated));
        assert_eq!(result_root(&SALT, &[]), Err(ResultError::Count { count: 0 }));
    }
}
