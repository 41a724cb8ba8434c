//! Shared code of operators that interpolate: filters, and the types to compute in.

use crate::call::Call;
use crate::convert::{Number, narrow, widen};
use crate::error::Result;
use crate::tensor::by_type;
use crate::{Data, Dtype, Tensor};

/// An interpolation kernel: gives the weight of an element from its distance to the sampled position.
#[derive(Clone, Copy, Debug)]
pub(super) enum Filter {
    Linear,
    /// Keys' cubic convolution with this coefficient, <https://ieeexplore.ieee.org/document/1163711>.
    Cubic(f64),
}

impl Filter {
    /// The radius of the kernel: the weight is 0 at this distance and beyond.
    pub(super) fn reach(self) -> u8 {
        match self {
            Self::Linear => 1,
            Self::Cubic(_) => 2,
        }
    }

    pub(super) fn weight(self, distance: f64) -> f64 {
        let x = distance.abs();
        match self {
            Self::Linear => (1.0 - x).max(0.0),
            Self::Cubic(a) if x <= 1.0 => ((a + 2.0) * x - (a + 3.0)) * x * x + 1.0,
            Self::Cubic(a) if x < 2.0 => ((a * x - 5.0 * a) * x + 8.0 * a) * x - 4.0 * a,
            Self::Cubic(_) => 0.0,
        }
    }
}

/// An operator's interpolation for any element type.
pub(super) trait Interpolation {
    /// The elements of the output, computed in the type of the input's.
    fn apply<T: Number>(&self, elements: &[T]) -> Result<Vec<T>>;
}

/// Interpolates elements of any numeric type. f16 and bf16 are computed in f32. Integers are computed in f64 and
/// rounded to nearest, ties to even.
pub(super) fn interpolated(
    call: &Call<'_>,
    input: &Tensor,
    dims: &[usize],
    by: &impl Interpolation,
) -> Result<Tensor> {
    let elements = call.reserve_output(dims, input.dtype())?;
    match input.data() {
        Data::F32(all) => Tensor::new(dims, by.apply(all)?),
        Data::F64(all) => Tensor::new(dims, by.apply(all)?),
        Data::F16(_) | Data::BF16(_) => {
            call.reserve_scratch(input.len().saturating_add(elements), Dtype::F32)?;
            let wide = widen(input.clone())?;
            let wide = by.apply::<f32>(wide.elements()?)?;
            narrow(Tensor::new(dims, wide)?, input.dtype())
        }
        integers => by_type!(integers, [I8 I16 I32 I64 U8 U16 U32 U64], all => {
            call.reserve_scratch(input.len().saturating_add(elements), Dtype::F64)?;
            Tensor::new(dims, rounded(all, by)?)
        }),
    }
}

fn rounded<T: Number>(elements: &[T], by: &impl Interpolation) -> Result<Vec<T>> {
    let wide: Vec<f64> = elements.iter().map(|element| element.to_f64()).collect();
    let wide = by.apply(&wide)?.into_iter();
    Ok(wide
        .map(|element| T::from_f64(element.round_ties_even()))
        .collect())
}
