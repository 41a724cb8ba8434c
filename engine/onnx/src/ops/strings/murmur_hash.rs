//! `MurmurHash3`: a 32-bit hash of each string or number. Exports of scikit-learn's `FeatureHasher` use it.

use super::tokens::READ_BYTE_MILLIFUEL;
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::{STRING, Types};
use crate::error::Result;
use crate::nan::canonicalize_nans;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::tensor::by_type;
use crate::{Dtype, Tensor, TensorData};

pub(crate) const OPERATORS: &[Operator] = &[operator("MurmurHash3", hash)
    .microsoft()
    .types(STRING.union(Types::of(&[
        Dtype::F32,
        Dtype::F64,
        Dtype::I32,
        Dtype::I64,
        Dtype::U32,
        Dtype::U64,
    ])))
    .millifuel_per_write(10_000)
    .attributes(&[attribute("positive", Kind::Int), attribute("seed", Kind::Int)])];

/// Hashes the UTF-8 bytes of each string, or the little-endian bytes of each number. The hashes are
/// u32, or the same bits as i32 if the attribute `positive` is 0.
fn hash(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    let seed = u32::from_i64(call.int("seed").unwrap_or(0));
    let positive = call.flag("positive", true);
    let output_dtype = if positive { Dtype::U32 } else { Dtype::I32 };
    call.reserve_output(input.dims(), output_dtype)?;
    // `canonicalize_nans` may copy the input.
    call.reserve_scratch(input.len(), input.dtype())?;
    call.budget().charge(input.bytes(), READ_BYTE_MILLIFUEL)?;
    // Hash all NaNs alike, because the bits of a NaN depend on the processor that computed it.
    let input = canonicalize_nans(input)?;
    let hashes: Vec<u32> = match input.data() {
        TensorData::String(texts) => {
            let hashes = texts.iter().map(|text| murmur3_32(text.as_bytes(), seed));
            hashes.collect()
        }
        numbers => by_type!(numbers, [F32 F64 I32 I64 U32 U64], numbers => {
            numbers.iter().map(|number| murmur3_32(&number.to_le_bytes(), seed)).collect()
        }),
    };
    if positive {
        return Ok(vec![Tensor::new(input.dims(), hashes)?]);
    }
    let hashes: Vec<i32> = hashes.into_iter().map(u32::cast_signed).collect();
    Ok(vec![Tensor::new(input.dims(), hashes)?])
}

/// `MurmurHash3_x86_32` by Austin Appleby, with the constants of his reference implementation.
fn murmur3_32(bytes: &[u8], seed: u32) -> u32 {
    let mix = |block: [u8; 4]| {
        let block = u32::from_le_bytes(block).wrapping_mul(0xcc9e_2d51);
        block.rotate_left(15).wrapping_mul(0x1b87_3593)
    };
    let (blocks, tail) = bytes.as_chunks::<4>();
    let hash = blocks.iter().fold(seed, |hash, block| {
        let hash = (hash ^ mix(*block)).rotate_left(13);
        hash.wrapping_mul(5).wrapping_add(0xe654_6b64)
    });
    // The tail is padded with zeros. An empty tail mixes to 0 and leaves the hash unchanged.
    let mut padded_tail = [0; 4];
    padded_tail[..tail.len()].copy_from_slice(tail);
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    let hash = hash ^ mix(padded_tail) ^ length;
    // The finalisation mix, `fmix32` in the reference implementation.
    let hash = (hash ^ (hash >> 16)).wrapping_mul(0x85eb_ca6b);
    let hash = (hash ^ (hash >> 13)).wrapping_mul(0xc2b2_ae35);
    hash ^ (hash >> 16)
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn strings_and_numbers_match_known_hashes() {
        let hashes = || node("MurmurHash3").domain("com.microsoft");
        let texts = || tensor(&[4], ["", "a", "abcd", "ünï"].map(str::to_owned));
        let expected = [0_u32, 1_009_084_850, 1_139_631_978, 916_940_523];
        assert_eq!(hashes().output(&[texts()]), tensor(&[4], expected));
        let seeded = [415_870_660_u32, 3_990_715_943, 1_425_861_819, 3_759_800_477];
        let output = hashes().int("seed", 7).output(&[texts()]);
        assert_eq!(output, tensor(&[4], seeded));
        let numbers = tensor(&[2], [-1_i64, 2]);
        let output = hashes().int("positive", 0).output(&[numbers]);
        assert_eq!(output, tensor(&[2], [1_651_860_712, -971_005_196]));
    }

    #[test]
    fn every_nan_has_one_hash() {
        let nans = [0x7fc0_0000, 0xffc0_0000, 0x7f80_0001].map(f32::from_bits);
        let case = node("MurmurHash3").domain("com.microsoft");
        let output = case.output(&[tensor(&[3], nans)]);
        let hashes = output.elements::<u32>().unwrap();
        assert_eq!(hashes, [hashes[0]; 3]);
    }
}
