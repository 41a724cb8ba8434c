//! NaN canonicalisation, the last step of a run. Processors give NaNs different signs and payloads,
//! but validators compare results by their bytes, so all NaNs in outputs get one bit pattern.
//! Operators that expose the bits of a float, such as `BitCast`, canonicalise their input too.

use half::{bf16, f16};

use crate::Tensor;
use crate::error::Result;
use crate::tensor::{Element, TensorData, unshared};

/// A floating-point type.
pub(crate) trait CanonicalNan {
    /// The number itself, or the positive quiet NaN without payload if it is a NaN.
    fn canonical(self) -> Self;
}

macro_rules! canonical_nans {
    ($($type:ty: $bits:expr),+) => {
        $(impl CanonicalNan for $type {
            #[inline]
            fn canonical(self) -> Self {
                if self.is_nan() { Self::from_bits($bits) } else { self }
            }
        })+
    };
}
canonical_nans!(f32: 0x7fc0_0000, f64: 0x7ff8 << 48, f16: 0x7e00, bf16: 0x7fc0);

/// Replaces every NaN by the positive quiet one without payload.
pub(crate) fn canonicalize_nans(tensor: Tensor) -> Result<Tensor> {
    macro_rules! canonical {
        ($elements:expr) => {{
            let mut elements = unshared($elements);
            for element in &mut elements {
                // The store is unconditional, so that the compiler vectorises the loop.
                *element = element.canonical();
            }
            Element::wrap(elements.into())
        }};
    }
    let (dims, data) = tensor.into_parts();
    let data = match data {
        TensorData::F32(elements) => canonical!(elements),
        TensorData::F64(elements) => canonical!(elements),
        TensorData::F16(elements) => canonical!(elements),
        TensorData::BF16(elements) => canonical!(elements),
        TensorData::Sequence(sequence) => {
            let tensors =
                sequence.tensors().iter().cloned().map(canonicalize_nans).collect::<Result<_>>()?;
            return Tensor::sequence(tensors);
        }
        other => other,
    };
    Tensor::from_data(dims, data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nans_lose_sign_and_payload() {
        let numbers = vec![f32::from_bits(0xffc0_0001), 1.0, -0.0];
        let tensor = canonicalize_nans(Tensor::new([3], numbers).unwrap()).unwrap();
        let elements = tensor.elements::<f32>().unwrap().iter();
        let bits: Vec<u32> = elements.map(|element| element.to_bits()).collect();
        assert_eq!(bits, [0x7fc0_0000, 0x3f80_0000, 0x8000_0000]);
    }
}
