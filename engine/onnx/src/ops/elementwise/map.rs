//! Helpers for unary operators, such as activations, that apply a function to each element.
//!
//! An operator's function is inlined into a vectorised loop only for f32; f16 and bf16 are computed as f32. For other
//! types, all operators share one loop, which makes an indirect call per element.

use crate::call::Call;
use crate::error::{Result, unsupported_type};
use crate::kernels::vectorised_widest;
use crate::tensor::{Element, TensorData};
use crate::{Buffer, Dtype, Tensor};

/// Extra price per element of an indirect call, compared with a vectorised loop.
const CALL_MILLIFUEL: u64 = 1_500;
/// In f64, a function comes from `libm` and is not vectorised. Its extra price per element is a multiple of that in
/// f32, up to a limit: the functions with the highest prices use `libm` for all types.
const F64_FACTOR: u64 = 4;
const F64_MILLIFUEL_MAX: u64 = 6_000;
/// Number of elements processed at a time. A piece of this size stays in the L1 cache between being
/// copied and being modified.
pub(crate) const PIECE: usize = 4_096;

/// Charges for the indirect call per element that types other than f32 need.
pub(crate) fn charge_calls(call: &Call<'_>, elements: usize, dtype: Dtype) -> Result<()> {
    match dtype {
        Dtype::F32 => Ok(()),
        _ => call.charge(elements, CALL_MILLIFUEL),
    }
}

/// Takes the first input and reserves an output of the same dimensions and type.
pub(crate) fn take_input(call: &mut Call<'_>) -> Result<(Vec<usize>, TensorData)> {
    let input = call.take(0)?;
    let elements = call.reserve_output(input.dims(), input.dtype())?;
    charge_calls(call, elements, input.dtype())?;
    Ok(input.into_parts())
}

/// Applies `f` in place if the buffer is not shared, and otherwise to a copy, [`PIECE`] elements at
/// a time.
fn map_pieces<T: Element>(
    dims: Vec<usize>,
    elements: Buffer<T>,
    f: &dyn Fn(&mut [T]),
) -> Result<Vec<Tensor>> {
    let mapped = match elements.try_unwrap() {
        Ok(mut owned) => {
            f(&mut owned);
            owned
        }
        Err(shared) => {
            let mut out = Vec::with_capacity(shared.len());
            for piece in shared.chunks(PIECE) {
                let from = out.len();
                out.extend_from_slice(piece);
                f(&mut out[from..]);
            }
            out
        }
    };
    Ok(vec![Tensor::new(dims, mapped)?])
}

/// Applies a function to each element.
pub(crate) fn map_elements<T: Element + Copy>(
    dims: Vec<usize>,
    elements: Buffer<T>,
    f: &dyn Fn(T) -> T,
) -> Result<Vec<Tensor>> {
    map_pieces(dims, elements, &|piece| {
        for x in piece {
            *x = f(*x);
        }
    })
}

/// Applies a function with two parameters to each floating-point number of the first input. `single`, the f32 version,
/// is compiled into the loop, so it has to be marked `#[inline(always)]` unless it is short.
pub(crate) fn map_floats_with(
    call: &mut Call<'_>,
    parameters: [f32; 2],
    single: impl Fn(f32, [f32; 2]) -> f32 + Copy,
    double: fn(f64, [f64; 2]) -> f64,
) -> Result<Vec<Tensor>> {
    #[inline(always)]
    fn apply((piece, parameters, f): (&mut [f32], [f32; 2], impl Fn(f32, [f32; 2]) -> f32)) {
        for x in piece {
            *x = f(*x, parameters);
        }
    }
    let map_piece = |piece: &mut [f32]| vectorised_widest(apply, (piece, parameters, single));
    map_float_pieces(call, &map_piece, &|x| double(x, parameters.map(f64::from)))
}

/// As [`map_floats_with`], without parameters.
pub(crate) fn map_floats(
    call: &mut Call<'_>,
    single: impl Fn(f32) -> f32 + Copy,
    double: fn(f64) -> f64,
) -> Result<Vec<Tensor>> {
    #[inline(always)]
    fn apply((piece, f): (&mut [f32], impl Fn(f32) -> f32)) {
        for x in piece {
            *x = f(*x);
        }
    }
    map_float_pieces(call, &|piece| vectorised_widest(apply, (piece, single)), &double)
}

/// Maps the first input: `single` processes pieces of f32, and `double` individual f64 elements.
fn map_float_pieces(
    call: &mut Call<'_>,
    single: &dyn Fn(&mut [f32]),
    double: &dyn Fn(f64) -> f64,
) -> Result<Vec<Tensor>> {
    call.run_widened(|call| match take_input(call)? {
        (dims, TensorData::F32(elements)) => map_pieces(dims, elements, single),
        (dims, TensorData::F64(elements)) => {
            let price = call.node.operator.millifuel_per_write * F64_FACTOR;
            call.charge(elements.len(), price.min(F64_MILLIFUEL_MAX))?;
            map_elements(dims, elements, double)
        }
        (_, other) => Err(unsupported_type(other.dtype())),
    })
}
