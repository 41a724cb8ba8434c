//! The innermost loop of a decoder's token on AVX2: one row times signed numbers of 4 or 8 bits. It gives
//! the bits of the portable loop in `blockwise` with fewer shifts, which limit the speed of that one.
//!
//! A number is moved to the top of its lane, which multiplies it by a power of two. The scale is divided by
//! the same power, so that the weight stays the same.
#![expect(unsafe_code, reason = "no safe way to call code for a processor found at run time")]

use std::arch::x86_64::{
    __m256, __m256i, _CMP_NEQ_UQ, _mm256_and_si256, _mm256_cmp_ps, _mm256_cvtepi32_ps,
    _mm256_fmadd_ps, _mm256_movemask_ps, _mm256_mul_ps, _mm256_set1_epi8, _mm256_set1_ps,
    _mm256_setzero_ps, _mm256_shuffle_epi8, _mm256_slli_epi32,
};

use zerocopy::transmute;

use super::blockwise::{BlockShape, Panel};
use super::instructions::{Instructions, prefetch};
use super::packed::PanelRow;

/// The product of `left` and two panels without zero points. `None` if this loop cannot compute it: for
/// other widths, a partial block, or a scale that is too small to be divided exactly.
pub(super) fn sums(
    shape: BlockShape,
    left: &[f32],
    panels: &[Panel<'_>; 2],
) -> Option<[PanelRow; 2]> {
    if !Instructions::Avx2.is_available() || !left.len().is_multiple_of(shape.block) {
        return None;
    }
    // SAFETY: the check above found AVX2 and FMA.
    unsafe {
        match shape.bits {
            4 => sums_of::<8>(shape.block, left, panels),
            8 => sums_of::<4>(shape.block, left, panels),
            _ => None,
        }
    }
}

/// A word holds `N` numbers.
#[target_feature(enable = "avx2,fma")]
fn sums_of<const N: usize>(
    block: usize,
    left: &[f32],
    [a, b]: &[Panel<'_>; 2],
) -> Option<[PanelRow; 2]> {
    let power = (1_u32 << (32 - 32 / N)) as f32;
    let words_ahead = 2 * a.words.len();
    let scales_ahead = 2 * a.scales.len();
    let words = a.words.chunks_exact(block / N).zip(b.words.chunks_exact(block / N));
    let blocks = left.chunks_exact(block).zip(words).zip(a.scales.iter().zip(b.scales));
    let mut sums = [_mm256_setzero_ps(); 4];
    for ((left, words), scales) in blocks {
        // The next call reads the next panels, which are too short for the processor's own prefetching.
        prefetch(scales.0, scales_ahead);
        prefetch(scales.1, scales_ahead);
        let mut scales: [__m256; 4] = transmute!([*scales.0, *scales.1]);
        for scale in &mut scales {
            let divided = _mm256_mul_ps(*scale, _mm256_set1_ps(1.0 / power));
            let restored = _mm256_mul_ps(divided, _mm256_set1_ps(power));
            if _mm256_movemask_ps(_mm256_cmp_ps::<_CMP_NEQ_UQ>(restored, *scale)) != 0 {
                return None;
            }
            *scale = divided;
        }
        for (factors, words) in left.as_chunks::<N>().0.iter().zip(words.0.iter().zip(words.1)) {
            prefetch(words.0, words_ahead);
            prefetch(words.1, words_ahead);
            let words: [__m256i; 4] = transmute!([*words.0, *words.1]);
            for (nth, factor) in factors.iter().enumerate() {
                for at in 0..4 {
                    let numbers = _mm256_cvtepi32_ps(at_top::<N>(words[at], nth));
                    let weights = _mm256_mul_ps(numbers, scales[at]);
                    sums[at] = _mm256_fmadd_ps(_mm256_set1_ps(*factor), weights, sums[at]);
                }
            }
        }
    }
    Some(transmute!(sums))
}

/// The `nth` of the `N` numbers of each word in the highest bits, with zeros below it.
#[target_feature(enable = "avx2")]
#[inline]
fn at_top<const N: usize>(words: __m256i, nth: usize) -> __m256i {
    let high_nibbles = _mm256_set1_epi8(!0xf);
    let bytes = match (N, nth % 2) {
        (4, _) => words,
        (_, 0) => _mm256_and_si256(_mm256_slli_epi32::<4>(words), high_nibbles),
        _ => _mm256_and_si256(words, high_nibbles),
    };
    _mm256_shuffle_epi8(bytes, BYTE_TO_TOP[nth * 4 / N])
}

const BYTE_TO_TOP: [__m256i; 4] = [byte_to_top(0), byte_to_top(1), byte_to_top(2), byte_to_top(3)];

/// The shuffle that moves a byte of each word to its top. An index of 128 gives zero.
const fn byte_to_top(byte: u8) -> __m256i {
    const Z: u8 = 128;
    transmute!([[Z, Z, Z, byte, Z, Z, Z, byte + 4, Z, Z, Z, byte + 8, Z, Z, Z, byte + 12]; 2])
}
