//! Interpolation helpers for `Resize` and `GridSample`: the linear and cubic filters, and the
//! conversion of each element type to the floating-point type in which it is interpolated.

use crate::call::Call;
use crate::convert::{Number, narrow, widen};
use crate::error::Result;
use crate::tensor::by_type;
use crate::{Dtype, Tensor, TensorData};

/// An interpolation kernel: gives the weight of an element from its distance to the sampled position.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Filter {
    Linear,
    /// Keys' cubic convolution with this coefficient, <https://ieeexplore.ieee.org/document/1163711>.
    Cubic(f64),
}

impl Filter {
    /// The radius of the kernel: the weight is 0 at this distance and beyond.
    pub(crate) fn reach(self) -> u8 {
        match self {
            Self::Linear => 1,
            Self::Cubic(_) => 2,
        }
    }

    pub(crate) fn weight(self, distance: f64) -> f64 {
        let x = distance.abs();
        match self {
            Self::Linear => (1.0 - x).max(0.0),
            Self::Cubic(a) if x <= 1.0 => ((a + 2.0) * x - (a + 3.0)) * x * x + 1.0,
            Self::Cubic(a) if x < 2.0 => ((a * x - 5.0 * a) * x + 8.0 * a) * x - 4.0 * a,
            Self::Cubic(_) => 0.0,
        }
    }
}

/// The interpolation that an operator performs, generic over the element type.
pub(crate) trait Interpolation {
    /// Computes the output elements from the input `elements`, with arithmetic in `T`.
    fn apply<T: Number>(&self, elements: &[T]) -> Result<Vec<T>>;
}

/// Interpolates elements of any numeric type. f16 and bf16 are computed in f32. Integers are computed in f64 and
/// rounded to nearest, ties to even.
pub(crate) fn interpolated(
    call: &Call<'_>,
    input: &Tensor,
    dims: &[usize],
    interpolation: &impl Interpolation,
) -> Result<Tensor> {
    let elements = call.reserve_output(dims, input.dtype())?;
    match input.data() {
        TensorData::F32(values) => Tensor::new(dims, interpolation.apply(values)?),
        TensorData::F64(values) => Tensor::new(dims, interpolation.apply(values)?),
        TensorData::F16(_) | TensorData::BF16(_) => {
            call.reserve_scratch(input.len().saturating_add(elements), Dtype::F32)?;
            let wide = widen(input.clone())?;
            let wide = interpolation.apply::<f32>(wide.elements()?)?;
            narrow(Tensor::new(dims, wide)?, input.dtype())
        }
        integers => by_type!(integers, [I8 I16 I32 I64 U8 U16 U32 U64], values => {
            call.reserve_scratch(input.len().saturating_add(elements), Dtype::F64)?;
            Tensor::new(dims, interpolate_integers(values, interpolation)?)
        }),
    }
}

/// Interpolates integers in f64 and rounds the results back to `T`.
fn interpolate_integers<T: Number>(
    elements: &[T],
    interpolation: &impl Interpolation,
) -> Result<Vec<T>> {
    let wide: Vec<f64> = elements.iter().map(|element| element.to_f64()).collect();
    let wide = interpolation.apply(&wide)?.into_iter();
    Ok(wide.map(|element| T::from_f64(element.round_ties_even())).collect())
}
