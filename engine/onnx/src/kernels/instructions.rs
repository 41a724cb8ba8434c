//! Runs code compiled for the vector instructions of the processor, detected at run time.
//!
//! [`vectorised`] and its variants call a closure inside a `#[target_feature]` function, so the
//! compiler vectorises the inlined loops. [`PairSums`] wraps the intrinsics of 8-bit products, and
//! [`transposed`] those that move numbers between vectors.
#![cfg_attr(
    target_arch = "x86_64",
    expect(unsafe_code, reason = "no safe way to call code for a processor found at run time")
)]

/// A set of vector instructions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Instructions {
    /// No extensions beyond the target's baseline. Used on processors other than x86-64 only.
    Basic,
    /// 256-bit vectors: AVX2 and FMA, required on x86-64.
    Avx2,
    /// 512-bit vectors: the AVX-512 subsets F, VL, BW and DQ.
    Avx512,
}

impl Instructions {
    /// The sets that this processor supports, the smallest first. There are none on x86-64 without
    /// AVX2 and FMA.
    pub(crate) fn available() -> impl DoubleEndedIterator<Item = Self> {
        let sets = [Self::Basic, Self::Avx2, Self::Avx512];
        sets.into_iter().filter(|set| set.is_available())
    }

    /// The largest set that this processor supports. If there is none, it returns `Basic`, and the
    /// kernels panic (see [`vectorised_with`]).
    pub(crate) fn best() -> Self {
        Self::available().next_back().unwrap_or(Self::Basic)
    }

    #[inline]
    pub(super) fn is_available(self) -> bool {
        #[cfg(target_arch = "x86_64")]
        return match self {
            Self::Basic => false,
            Self::Avx2 => {
                std::arch::is_x86_feature_detected!("avx2")
                    && std::arch::is_x86_feature_detected!("fma")
            }
            Self::Avx512 => {
                std::arch::is_x86_feature_detected!("avx512f")
                    && std::arch::is_x86_feature_detected!("avx512vl")
                    && std::arch::is_x86_feature_detected!("avx512bw")
                    && std::arch::is_x86_feature_detected!("avx512dq")
            }
        };
        #[cfg(not(target_arch = "x86_64"))]
        return self == Self::Basic;
    }
}

/// Asks the processor to load the cache line that lies `ahead` elements after `element`, if there is one.
#[inline(always)]
pub(super) fn prefetch<T>(element: &T, ahead: usize) {
    let address = std::ptr::from_ref(element).wrapping_add(ahead);
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every x86-64 processor has SSE, and a prefetch never faults, whatever its address.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}

/// Exchanges rows and columns. The compiler does not find these shuffles by itself. Call it within [`vectorised`].
#[cfg(target_arch = "x86_64")]
#[inline(always)]
pub(super) fn transposed(rows: [[f32; 8]; 8]) -> [[f32; 8]; 8] {
    use std::arch::x86_64::{__m256, _mm256_unpackhi_ps, _mm256_unpacklo_ps};

    assert!(Instructions::Avx2.is_available(), "the engine needs a processor with avx2");
    // Each vector gets a half of two rows, so that the rest happens within halves.
    let halves: [[[f32; 4]; 2]; 8] = zerocopy::transmute!(rows);
    let paired: [[[f32; 4]; 2]; 8] =
        std::array::from_fn(|at| [halves[at % 4][at / 4], halves[at % 4 + 4][at / 4]]);
    let mut vectors: [[__m256; 4]; 2] = zerocopy::transmute!(paired);
    for group in &mut vectors {
        // Interleaving twice transposes 4 × 4.
        for _ in 0..2 {
            let [a, b, c, d] = *group;
            // SAFETY: the assertion above checked for AVX2.
            *group = unsafe {
                [
                    _mm256_unpacklo_ps(a, c),
                    _mm256_unpackhi_ps(a, c),
                    _mm256_unpacklo_ps(b, d),
                    _mm256_unpackhi_ps(b, d),
                ]
            };
        }
    }
    zerocopy::transmute!(vectors)
}

#[cfg(not(target_arch = "x86_64"))]
#[inline(always)]
pub(super) fn transposed(rows: [[f32; 8]; 8]) -> [[f32; 8]; 8] {
    std::array::from_fn(|column| std::array::from_fn(|row| rows[row][column]))
}

/// Sixteen i32 accumulators for 8-bit products. They use `pmaddwd` through intrinsics, because the compiler does not
/// reliably emit it. A value of such a type proves that the processor supports its instructions.
pub(super) trait PairSums: Copy {
    /// Returns accumulators that are all zero.
    ///
    /// # Panics
    /// If the processor lacks the instructions.
    fn zeros() -> Self;

    /// Zero-extends sixteen pairs of bytes to pairs of 16-bit integers, for [`PairSums::add`].
    /// The value of `self` is ignored; it only proves that the instructions are supported.
    fn pairs(self, bytes: &[u16; 16]) -> Self;

    /// Computes `sum[i] += factors.low · pairs[i].low + factors.high · pairs[i].high` with wrapping addition; `low` and
    /// `high` are the signed 16-bit halves.
    fn add(self, factors: i32, pairs: Self) -> Self;

    fn to_array(self) -> [i32; 16];
}

#[cfg(target_arch = "x86_64")]
pub(super) use vectors::{Sums256, Sums512};

#[cfg(target_arch = "x86_64")]
mod vectors {
    use std::arch::x86_64::{
        __m128i, __m256i, __m512i, _mm256_add_epi32, _mm256_cvtepu8_epi16, _mm256_madd_epi16,
        _mm256_set1_epi32, _mm256_setzero_si256, _mm512_add_epi32, _mm512_cvtepu8_epi16,
        _mm512_madd_epi16, _mm512_set1_epi32, _mm512_setzero_si512,
    };
    use std::mem::transmute;

    use super::{Instructions, PairSums};

    /// Sums in two vectors of 256 bits.
    #[derive(Clone, Copy)]
    pub(in crate::kernels) struct Sums256([__m256i; 2]);

    impl PairSums for Sums256 {
        #[inline(always)]
        fn zeros() -> Self {
            assert!(Instructions::Avx2.is_available(), "the engine needs a processor with avx2");
            // SAFETY: the assertion above checked for AVX2.
            Self([unsafe { _mm256_setzero_si256() }; 2])
        }

        #[inline(always)]
        fn pairs(self, bytes: &[u16; 16]) -> Self {
            // SAFETY: `zeros` has checked for AVX2. Both arrays have 256 bits, and every bit pattern is valid.
            unsafe {
                let halves = transmute::<[u16; 16], [__m128i; 2]>(*bytes);
                Self([_mm256_cvtepu8_epi16(halves[0]), _mm256_cvtepu8_epi16(halves[1])])
            }
        }

        #[inline(always)]
        fn add(self, factors: i32, pairs: Self) -> Self {
            // SAFETY: `zeros` has checked for AVX2.
            unsafe {
                let factors = _mm256_set1_epi32(factors);
                let products = [
                    _mm256_madd_epi16(factors, pairs.0[0]),
                    _mm256_madd_epi16(factors, pairs.0[1]),
                ];
                Self([
                    _mm256_add_epi32(self.0[0], products[0]),
                    _mm256_add_epi32(self.0[1], products[1]),
                ])
            }
        }

        #[inline(always)]
        fn to_array(self) -> [i32; 16] {
            // SAFETY: both arrays have 512 bits, and every bit pattern is valid.
            unsafe { transmute::<[__m256i; 2], [i32; 16]>(self.0) }
        }
    }

    /// Sums in one vector of 512 bits.
    #[derive(Clone, Copy)]
    pub(in crate::kernels) struct Sums512(__m512i);

    impl PairSums for Sums512 {
        #[inline(always)]
        fn zeros() -> Self {
            assert!(
                Instructions::Avx512.is_available(),
                "512-bit sums need a processor with avx512"
            );
            // SAFETY: the assertion above checked for AVX-512.
            Self(unsafe { _mm512_setzero_si512() })
        }

        #[inline(always)]
        fn pairs(self, bytes: &[u16; 16]) -> Self {
            // SAFETY: `zeros` has checked for AVX-512. Both types have 256 bits, and every bit pattern is valid.
            Self(unsafe { _mm512_cvtepu8_epi16(transmute::<[u16; 16], __m256i>(*bytes)) })
        }

        #[inline(always)]
        fn add(self, factors: i32, pairs: Self) -> Self {
            // SAFETY: `zeros` has checked for AVX-512.
            Self(unsafe {
                let products = _mm512_madd_epi16(_mm512_set1_epi32(factors), pairs.0);
                _mm512_add_epi32(self.0, products)
            })
        }

        #[inline(always)]
        fn to_array(self) -> [i32; 16] {
            // SAFETY: both types have 512 bits, and every bit pattern is valid.
            unsafe { transmute::<__m512i, [i32; 16]>(self.0) }
        }
    }
}

#[cfg(not(target_arch = "x86_64"))]
pub(super) type Sums256 = [i32; 16];
#[cfg(not(target_arch = "x86_64"))]
pub(super) type Sums512 = [i32; 16];

/// Portable fallback. Its `pairs` leaves both bytes in the low 16 bits, and `add` separates them.
#[cfg(not(target_arch = "x86_64"))]
impl PairSums for [i32; 16] {
    #[inline(always)]
    fn zeros() -> Self {
        [0; 16]
    }

    #[inline(always)]
    fn pairs(self, bytes: &[u16; 16]) -> Self {
        bytes.map(i32::from)
    }

    #[inline(always)]
    fn add(self, factors: i32, pairs: Self) -> Self {
        let low = factors << 16 >> 16;
        let high = factors >> 16;
        let product = |at: usize| low * (pairs[at] & 0xff) + high * (pairs[at] >> 8);
        std::array::from_fn(|at| self[at].wrapping_add(product(at)))
    }

    #[inline(always)]
    fn to_array(self) -> [i32; 16] {
        self
    }
}

/// Defines a function that runs its argument compiled for a set of instructions.
macro_rules! compiled_for {
    ($($(#[$doc:meta])* $visible:vis $name:ident: $set:expr, $features:literal;)+) => {
        $($(#[$doc])*
        #[inline]
        $visible fn $name<A, R>(f: impl Fn(A) -> R, argument: A) -> R {
            #[cfg(target_arch = "x86_64")]
            {
                #[target_feature(enable = $features)]
                fn compiled<A, R>(f: impl Fn(A) -> R, argument: A) -> R {
                    f(argument)
                }
                assert!($set.is_available(), "the engine needs a processor with {}", $features);
                // SAFETY: the assertion above checked that the processor supports these instructions.
                return unsafe { compiled(f, argument) };
            }
            #[cfg(not(target_arch = "x86_64"))]
            f(argument)
        })+
    };
}

compiled_for! {
    /// Calls `f(argument)`, compiled for 256-bit vectors. Use it for every loop over many elements.
    ///
    /// `f` and everything it calls must be inlined: mark them `#[inline(always)]`.
    ///
    /// # Panics
    /// On an x86-64 processor without AVX2 and FMA. A fallback for older processors would need
    /// another compiled copy of every loop.
    pub(crate) vectorised_with: Instructions::Avx2, "avx2,fma";
    /// As [`vectorised_with`], for 512-bit vectors; panics without [`Instructions::Avx512`].
    pub(super) widest_with: Instructions::Avx512, "avx2,fma,avx512f,avx512vl,avx512bw,avx512dq";
}

/// As [`vectorised_with`], for the widest vectors of this processor. It compiles `f` twice, so it is for loops that
/// compute much for each element.
#[inline]
pub(crate) fn vectorised_widest<A, R>(f: impl Fn(A) -> R, argument: A) -> R {
    match Instructions::Avx512.is_available() {
        true => widest_with(f, argument),
        false => vectorised_with(f, argument),
    }
}

/// As [`vectorised_with`], for a closure without an argument. Keep the closure short: the compiler
/// may not inline a long one.
#[inline]
pub(crate) fn vectorised<R>(f: impl FnOnce() -> R) -> R {
    vectorised_with(
        #[inline(always)]
        |f| f(),
        f,
    )
}
