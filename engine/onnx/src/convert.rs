//! Conversions between element types, as in the `Cast` operator, and the [`Number`] trait, which
//! gives generic operators arithmetic that wraps and never panics.
#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "lossy casts implement the semantics of the Cast operator"
)]

use half::slice::HalfFloatSliceExt;
use half::{bf16, f16};

use crate::error::{Result, unsupported_type};
use crate::tensor::{Element, TensorData, by_type};
use crate::{Dtype, Tensor};

/// A numeric element type. Integer operations wrap around, and integer division by zero gives zero.
pub(crate) trait Number: Element + Copy + PartialOrd {
    /// Whether it is a floating-point number.
    const IS_FLOAT: bool;
    fn plus(self, other: Self) -> Self;
    fn minus(self, other: Self) -> Self;
    fn times(self, other: Self) -> Self;
    /// Divides `self` by `other`.
    fn over(self, other: Self) -> Self;
    /// Converts to f64. Integers above 2⁵³ are rounded.
    fn to_f64(self) -> f64;
    /// Rounds to nearest, ties to even. Integer types truncate and saturate, and map NaN to 0.
    fn from_f64(value: f64) -> Self;
    /// Converts to i64 as `as` does: a u64 wraps, and a float is truncated and saturated.
    fn to_i64(self) -> i64;
    /// Integer types keep the low bits of `value`; floating-point types round it to nearest.
    fn from_i64(value: i64) -> Self;
    /// As [`Number::from_i64`], for an unsigned value.
    fn from_u64(value: u64) -> Self;

    #[inline(always)]
    fn is_nan(self) -> bool {
        self.partial_cmp(&self).is_none()
    }

    /// The larger of two numbers; `self` if they are equal, and NaN if either is NaN.
    #[inline(always)]
    fn larger(self, other: Self) -> Self {
        let larger = if self < other { other } else { self };
        unless_nan(larger, other)
    }

    /// The smaller of two numbers; `self` if they are equal, and NaN if either is NaN.
    #[inline(always)]
    fn smaller(self, other: Self) -> Self {
        let smaller = if self > other { other } else { self };
        unless_nan(smaller, other)
    }
}

/// Returns NaN if `compared` is NaN, and `value` otherwise.
///
/// Returns a constant NaN, not `compared`: otherwise in-place loops compile to masked stores, which take ten times as
/// long on some processors.
#[inline(always)]
fn unless_nan<T: Number>(value: T, compared: T) -> T {
    if compared.is_nan() { T::from_f64(f64::NAN) } else { value }
}

/// Implements the conversion methods of [`Number`] with `as` casts.
macro_rules! conversions {
    () => {
        #[inline(always)]
        fn to_f64(self) -> f64 {
            self as f64
        }
        #[inline(always)]
        fn from_f64(value: f64) -> Self {
            value as Self
        }
        #[inline(always)]
        fn to_i64(self) -> i64 {
            self as i64
        }
        #[inline(always)]
        fn from_i64(value: i64) -> Self {
            value as Self
        }
        #[inline(always)]
        fn from_u64(value: u64) -> Self {
            value as Self
        }
    };
}

macro_rules! integers {
    ($($type:ty)+) => {
        $(impl Number for $type {
            const IS_FLOAT: bool = false;
            #[inline(always)]
            fn plus(self, other: Self) -> Self {
                self.wrapping_add(other)
            }
            #[inline(always)]
            fn minus(self, other: Self) -> Self {
                self.wrapping_sub(other)
            }
            #[inline(always)]
            fn times(self, other: Self) -> Self {
                self.wrapping_mul(other)
            }
            #[inline(always)]
            fn over(self, other: Self) -> Self {
                if other == 0 { 0 } else { self.wrapping_div(other) }
            }
            conversions!();
        })+
    };
}

integers!(i8 i16 i32 i64 u8 u16 u32 u64);

macro_rules! floats {
    ($($type:ty)+) => {
        $(impl Number for $type {
            const IS_FLOAT: bool = true;
            #[inline(always)]
            fn plus(self, other: Self) -> Self {
                self + other
            }
            #[inline(always)]
            fn minus(self, other: Self) -> Self {
                self - other
            }
            #[inline(always)]
            fn times(self, other: Self) -> Self {
                self * other
            }
            #[inline(always)]
            fn over(self, other: Self) -> Self {
                self / other
            }
            conversions!();
        })+
    };
}

floats!(f32 f64);

macro_rules! halves {
    ($($type:ty)+) => {
        $(impl Number for $type {
            const IS_FLOAT: bool = true;
            // Computing in f32 and then rounding to 16 bits gives the correctly rounded result of one operation.
            fn plus(self, other: Self) -> Self {
                Self::from_f32(self.to_f32() + other.to_f32())
            }
            fn minus(self, other: Self) -> Self {
                Self::from_f32(self.to_f32() - other.to_f32())
            }
            fn times(self, other: Self) -> Self {
                Self::from_f32(self.to_f32() * other.to_f32())
            }
            fn over(self, other: Self) -> Self {
                Self::from_f32(self.to_f32() / other.to_f32())
            }
            fn to_f64(self) -> f64 {
                f64::from(self.to_f32())
            }
            fn from_f64(value: f64) -> Self {
                // The `half` crate's own `from_f64` rounds once or twice, depending on the
                // processor, so it is not used.
                Self::from_f32(rounded_to_odd(value))
            }
            fn to_i64(self) -> i64 {
                self.to_f32() as i64
            }
            fn from_i64(value: i64) -> Self {
                let magnitude = <Self as Number>::from_u64(value.unsigned_abs());
                if value < 0 { -magnitude } else { magnitude }
            }
            fn from_u64(value: u64) -> Self {
                // An f64 has 53 significant bits. Fold the low 11 into a sticky bit to avoid double rounding.
                let kept = value & !0x7ff;
                let lost = value & 0x7ff;
                let exact = value < 1 << 53 || lost == 0;
                <Self as Number>::from_f64(if exact { value } else { kept | 0x800 } as f64)
            }
        })+
    };
}

halves!(f16 bf16);

/// Rounds to odd: an inexact number becomes the neighbour with an odd significand. Rounding that to 16 bits
/// gives the same result as rounding the number itself.
fn rounded_to_odd(value: f64) -> f32 {
    let near = value as f32;
    let rounded = f64::from(near).abs();
    let exact = value.abs();
    if rounded == exact || value.is_nan() || near.to_bits() & 1 == 1 {
        return near;
    }
    let bits = near.to_bits();
    f32::from_bits(if rounded > exact { bits - 1 } else { bits + 1 })
}

/// Converts a number. Integer to integer keeps the low bits, float to integer truncates and
/// saturates, and a conversion to a float rounds once.
#[inline(always)]
pub(crate) fn convert<A: Number, B: Number>(value: A) -> B {
    // Integers of up to 32 bits are exact in f64, and that conversion vectorises.
    if A::IS_FLOAT || B::IS_FLOAT && size_of::<A>() <= 4 {
        B::from_f64(value.to_f64())
    } else if A::DTYPE == Dtype::U64 {
        B::from_u64(value.to_i64().cast_unsigned())
    } else {
        B::from_i64(value.to_i64())
    }
}

/// Converts an f16 or bf16 tensor to f32; returns other tensors unchanged.
pub(crate) fn widen(tensor: Tensor) -> Result<Tensor> {
    let (dims, data) = tensor.into_parts();
    match data {
        TensorData::F16(elements) => Tensor::new(dims, elements.to_f32_vec()),
        TensorData::BF16(elements) => Tensor::new(dims, elements.to_f32_vec()),
        other => Tensor::from_data(dims, other),
    }
}

/// Converts between numeric and boolean types. A number is true unless it is zero.
pub(crate) fn cast(tensor: Tensor, to: Dtype) -> Result<Tensor> {
    let tensor = if tensor.dtype() == to { tensor } else { widen(tensor)? };
    match (tensor.dtype(), to) {
        (from, to) if from == to => Ok(tensor),
        (Dtype::F32, Dtype::F16 | Dtype::BF16) => narrow(tensor, to),
        _ => {
            let data = match tensor.data() {
                TensorData::Bool(bools) => {
                    let bytes: Vec<u8> = bools.iter().map(|flag| u8::from(*flag)).collect();
                    convert_all(&bytes, to)
                }
                data => {
                    by_type!(data, [F32 F64 I8 I16 I32 I64 U8 U16 U32 U64], elements => convert_all(elements, to))
                }
            };
            Tensor::from_data(tensor.into_parts().0, data?)
        }
    }
}

fn convert_all<A: Number>(elements: &[A], to: Dtype) -> Result<TensorData> {
    fn typed<A: Number, B: Number>(elements: &[A]) -> TensorData {
        let numbers: Vec<B> = elements.iter().map(|element| convert(*element)).collect();
        B::wrap(numbers.into())
    }
    Ok(match to {
        Dtype::F32 => typed::<A, f32>(elements),
        Dtype::F64 => typed::<A, f64>(elements),
        Dtype::F16 => typed::<A, f16>(elements),
        Dtype::BF16 => typed::<A, bf16>(elements),
        Dtype::I8 => typed::<A, i8>(elements),
        Dtype::I16 => typed::<A, i16>(elements),
        Dtype::I32 => typed::<A, i32>(elements),
        Dtype::I64 => typed::<A, i64>(elements),
        Dtype::U8 => typed::<A, u8>(elements),
        Dtype::U16 => typed::<A, u16>(elements),
        Dtype::U32 => typed::<A, u32>(elements),
        Dtype::U64 => typed::<A, u64>(elements),
        Dtype::Bool => {
            let bools: Vec<bool> =
                elements.iter().map(|element| *element != A::default()).collect();
            bool::wrap(bools.into())
        }
        Dtype::String | Dtype::Sequence => return Err(unsupported_type(to)),
    })
}

/// Rounds f32 to a 16-bit type, to nearest with ties to even; returns other tensors unchanged.
pub(crate) fn narrow(tensor: Tensor, to: Dtype) -> Result<Tensor> {
    let (dims, data) = tensor.into_parts();
    match (data, to) {
        (TensorData::F32(elements), Dtype::F16) => {
            let mut halves = vec![f16::ZERO; elements.len()];
            halves.convert_from_f32_slice(&elements);
            Tensor::new(dims, halves)
        }
        (TensorData::F32(elements), Dtype::BF16) => {
            let mut halves = vec![bf16::ZERO; elements.len()];
            halves.convert_from_f32_slice(&elements);
            Tensor::new(dims, halves)
        }
        (other, _) => Tensor::from_data(dims, other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_rounded_to_16_bits_once() {
        // Halfway between two f16 values, then above that by less than f32 can represent.
        let tie = 1.0 + libm::exp2(-11.0);
        assert_eq!(<f16 as Number>::from_f64(tie).to_f64(), 1.0);
        let above = <f16 as Number>::from_f64(tie + libm::exp2(-40.0));
        assert_eq!(above.to_f64(), 1.0 + libm::exp2(-10.0));
        assert_eq!(<f16 as Number>::from_f64(-1e-50).to_bits(), 0x8000);
        assert_eq!(<f16 as Number>::from_f64(65_519.999_999), f16::MAX);
        assert_eq!(<f16 as Number>::from_f64(1e300), f16::INFINITY);
        let tie = (1_i64 << 62) + (1 << 54);
        let excess = |value: i64| convert::<i64, bf16>(value).to_f64() - libm::exp2(62.0);
        assert_eq!([tie, tie + 1].map(excess), [0.0, libm::exp2(55.0)]);
        assert_eq!(convert::<i64, bf16>(-tie - 1), -convert::<i64, bf16>(tie + 1));
    }

    #[test]
    fn conversions_keep_low_bits_and_saturate() {
        assert_eq!(convert::<i64, u8>(-1), 255);
        assert_eq!(convert::<u64, f32>(u64::MAX), 18_446_744_073_709_551_616.0);
        assert_eq!(convert::<f32, u8>(-1.5), 0);
        assert_eq!(convert::<f32, i32>(f32::INFINITY), i32::MAX);
        assert_eq!(convert::<f64, i8>(f64::NAN), 0);
    }
}
