//! Matrix products and convolutions of quantised 8-bit integers.
//!
//! The operators subtract the zero points (`zeros`) from both operands and accumulate the products
//! in wrapping i32. `MatMulInteger` and `ConvInteger` return these sums; `QLinearMatMul`,
//! `QLinearConv` and `QGemm` requantise them to 8 bits.
//!
//! A product multiplies `[rows, steps]` by `[steps, columns]`, so `steps` is the inner dimension.
//! Both operands are first packed, that is, copied into the memory layout that the kernel reads.
//! Weights are packed once, when the model is loaded, if they and their zero points are constants
//! that no other input reads. Otherwise they are packed in every run.

mod convolution;
mod requantize;

use std::sync::Arc;

use crate::attributes::Attributes;
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::graph::GraphNode;
use crate::image::stored;
use crate::kernels::{
    Byte, BytePanels, ByteProduct, ByteRow, ByteStrips, ConvertSums, Matrix, byte_rows, pack_bytes,
    subtract_zero_point,
};
use crate::operator::{AttributeSpec, Kind, Operator, Prepared, ReserveFn, attribute, operator};
use crate::ops::linear_algebra::matmul::Batch;
use crate::ops::linear_algebra::product_cost::charge_products;
use crate::shape::{StridedSpan, StridedSpans, volume};
use crate::tensor::by_type;
use crate::{Buffer, Dtype, Tensor};
use convolution::{Filters, convolve, pack_filters, quantized_convolve};
use requantize::{Requantization, ScaleInputs, check_zero_points, read_zero_points, zero_at};

/// Element types of quantised numbers.
pub(crate) const BYTES: Types = Types::of(&[Dtype::I8, Dtype::U8]);

pub(crate) const OPERATORS: &[Operator] = &[
    operator("MatMulInteger", matmul)
        .since(10)
        .types(BYTES)
        .inputs(2, 4)
        .pack::<PackedRight>(|node, constants, claim| pack_right(node, constants, claim, UNSCALED)),
    operator("QLinearMatMul", quantized_matmul)
        .since(10)
        .types(BYTES)
        .inputs(8, 8)
        .pack::<PackedRight>(|node, constants, claim| pack_right(node, constants, claim, SCALED)),
    operator("ConvInteger", convolve)
        .since(10)
        .types(BYTES)
        .inputs(2, 4)
        .attributes(CONV_ATTRIBUTES)
        .pack::<Filters>(|node, constants, claim| pack_filters(node, constants, claim, UNSCALED)),
    operator("QLinearConv", quantized_convolve)
        .since(10)
        .types(BYTES)
        .inputs(8, 9)
        .attributes(CONV_ATTRIBUTES)
        .pack::<Filters>(|node, constants, claim| pack_filters(node, constants, claim, SCALED)),
    operator("QGemm", quantized_gemm)
        .microsoft()
        .types(BYTES)
        .inputs(9, 9)
        .attributes(&[
            attribute("alpha", Kind::Float),
            attribute("transA", Kind::Int),
            attribute("transB", Kind::Int),
        ])
        .pack::<PackedRight>(|node, constants, claim| pack_right(node, constants, claim, SCALED)),
];

const CONV_ATTRIBUTES: &[AttributeSpec] = &[
    attribute("auto_pad", Kind::String),
    attribute("dilations", Kind::Ints),
    attribute("group", Kind::Int),
    attribute("kernel_shape", Kind::Ints),
    attribute("pads", Kind::Ints),
    attribute("strides", Kind::Ints),
];

/// Positions of the operands of a product, and of their zero points, among the inputs of a node.
#[derive(Clone, Copy)]
struct Operands {
    /// The left matrix, or the images of a convolution.
    left: usize,
    left_zero_point: usize,
    /// The right matrix, or the filters of a convolution.
    right: usize,
    right_zero_point: usize,
}

/// The inputs of `MatMulInteger` and `ConvInteger`.
const UNSCALED: Operands = Operands { left: 0, right: 1, left_zero_point: 2, right_zero_point: 3 };
/// The inputs of `QLinearMatMul`, `QLinearConv` and `QGemm`, in which a scale follows each operand.
const SCALED: Operands = Operands { left: 0, left_zero_point: 2, right: 3, right_zero_point: 5 };

/// Positions of the scales and the output zero point of `QLinearMatMul`.
const MATMUL_SCALES: ScaleInputs =
    ScaleInputs { rows: 1, columns: 4, output: 6, output_zero_point: 7 };
/// Position of the addend (the input `C`) of `QGemm`.
const GEMM_ADDEND: usize = 6;
/// Positions of the scales and the output zero point of `QGemm`.
const GEMM_SCALES: ScaleInputs =
    ScaleInputs { rows: 1, columns: 4, output: 7, output_zero_point: 8 };

/// Fuel price per element of subtracting a zero point and packing the result.
pub(crate) const PACK_MILLIFUEL: u64 = 1_000;

/// The packed right operand of a product: one matrix or a batch of them.
struct PackedRight {
    dims: Vec<usize>,
    /// The packed rows of all matrices, one matrix after another.
    rows: Buffer<ByteRow>,
    rows_per_matrix: usize,
    /// The zero point of all columns, or one for each, as [`stored_zeros`] returns them.
    zeros: Buffer<i32>,
}

stored!(PackedRight { dims, rows, rows_per_matrix, zeros });

impl PackedRight {
    /// `zeros` has one zero point, or one for each column. Only a single matrix can be `transposed`.
    fn new(tensor: &Tensor, zeros: &[i16], transposed: bool, claim: ReserveFn<'_>) -> Result<Self> {
        let (steps, columns, dims) = match *tensor.dims() {
            [columns, steps] if transposed => (steps, columns, vec![steps, columns]),
            _ if transposed => {
                return Err(trap(format!(
                    "a transposed operand must have rank 2, got shape {:?}",
                    tensor.dims()
                )));
            }
            [.., steps, columns] => (steps, columns, tensor.dims().to_vec()),
            _ => (tensor.len(), 1, tensor.dims().to_vec()),
        };
        if tensor.is_empty() {
            let rows = Vec::new().into();
            let zeros = vec![0].into();
            return Ok(Self { dims, rows, rows_per_matrix: 0, zeros });
        }
        let matrix_len = steps * columns;
        let rows_per_matrix = byte_rows(steps, columns);
        let row_count = (tensor.len() / matrix_len).saturating_mul(rows_per_matrix);
        claim(row_count.saturating_mul(size_of::<ByteRow>()), Dtype::U8)?;
        let mut rows = vec![ByteRow::default(); row_count];
        let zeros = by_type!(tensor.data(), [I8 U8], elements => {
            let matrices = elements.chunks_exact(matrix_len);
            for (elements, rows) in matrices.zip(rows.chunks_exact_mut(rows_per_matrix)) {
                let matrix = match transposed {
                    true => Matrix::new(elements, columns, steps).transposed(),
                    false => Matrix::new(elements, steps, columns),
                };
                pack_bytes(matrix, rows);
            }
            stored_zeros(&elements[..], zeros)
        });
        Ok(Self { dims, rows: rows.into(), rows_per_matrix, zeros: zeros.into() })
    }

    /// The matrix with index `at` in the batch. `steps` is its number of rows before packing.
    fn matrix(&self, at: usize, steps: usize) -> BytePanels<'_> {
        let rows = &self.rows[at * self.rows_per_matrix..][..self.rows_per_matrix];
        BytePanels::new(rows, steps)
    }
}

/// Adds [`Byte::OFFSET`] to the zero points, because packing adds it to every element. The first
/// argument only lets the compiler infer `B`.
pub(crate) fn stored_zeros<B: Byte>(_: &[B], zeros: &[i16]) -> Vec<i32> {
    let stored = |zero: &i16| i32::from(*zero) + i32::from(B::OFFSET);
    zeros.iter().map(stored).collect()
}

/// The number of columns of a right operand; 1 for a vector.
fn columns(dims: &[usize], transposed: bool) -> usize {
    match dims {
        [columns, _] if transposed => *columns,
        [.., _, columns] => *columns,
        _ => 1,
    }
}

/// Whether the right operand is transposed.
fn is_transposed(attributes: &Attributes) -> bool {
    attributes.int("transB").is_some_and(|flag| flag != 0)
}

/// Packs the right operand at load time if it and its zero points are unshared constants.
fn pack_right(
    node: &GraphNode,
    constants: &mut [Option<Tensor>],
    claim: ReserveFn<'_>,
    operands: Operands,
) -> Prepared {
    let transposed = is_transposed(&node.attributes);
    let count = |dims: &[usize]| columns(dims, transposed);
    let zeros = constant_zeros(node, constants, operands, count)?;
    let right = constants.get_mut(operands.right)?;
    let packed = PackedRight::new(right.as_ref()?, &zeros, transposed, claim).ok()?;
    *right = None;
    Some(Arc::new(packed))
}

/// Returns the zero points of the right operand at load time; `None` if the operand or its zero
/// points are not unshared constants, or if the zero points are invalid. `count` maps the operand's
/// dimensions to its number of columns or filters, each of which may have its own zero point.
fn constant_zeros(
    node: &GraphNode,
    constants: &[Option<Tensor>],
    operands: Operands,
    count: impl Fn(&[usize]) -> usize,
) -> Option<Vec<i16>> {
    let right = constants.get(operands.right)?.as_ref()?;
    let zeros_at = operands.right_zero_point;
    match (node.inputs.get(zeros_at), constants.get(zeros_at)) {
        // The node omits the optional input.
        (None | Some(None), _) => Some(vec![0]),
        (_, Some(Some(zeros))) => check_zero_points(zeros, count(right.dims()), right.dtype()).ok(),
        _ => None,
    }
}

fn matmul(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    multiply(call, UNSCALED, |_| {
        Ok(|_: [usize; 2], sums: &[i32], out: &mut [i32]| out.copy_from_slice(sums))
    })
}

fn quantized_matmul(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    match call.input(MATMUL_SCALES.output_zero_point)?.dtype() {
        Dtype::I8 => multiply::<i8, _>(call, SCALED, |sizes| matmul_requantizer(call, sizes)),
        _ => multiply::<u8, _>(call, SCALED, |sizes| matmul_requantizer(call, sizes)),
    }
}

/// Returns the function that requantises the sums of `QLinearMatMul`. `sizes` is `[rows, columns]`.
fn matmul_requantizer<T: Number>(
    call: &Call<'_>,
    sizes: [usize; 2],
) -> Result<impl ConvertSums<T>> {
    let requantization = Requantization::new(call, MATMUL_SCALES, sizes)?;
    Ok(
        #[inline(always)]
        move |from: [usize; 2], sums: &[i32], out: &mut [T]| requantization.write(from, sums, out),
    )
}

/// `QGemm`: requantises `alpha · (left · right + addend)`. The addend has one i32 for each column
/// or, with the shape `[rows, 1]`, for each row, in the scale of the product. Unlike in onnxruntime,
/// the output's scale and zero point are required, so the output cannot be f32.
fn quantized_gemm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    if call.flag("transA", false) {
        return Err(unsupported("transA"));
    }
    match call.input(GEMM_SCALES.output_zero_point)?.dtype() {
        Dtype::I8 => multiply::<i8, _>(call, SCALED, |sizes| gemm_requantizer(call, sizes)),
        _ => multiply::<u8, _>(call, SCALED, |sizes| gemm_requantizer(call, sizes)),
    }
}

/// As [`matmul_requantizer`], but also applies the addend and `alpha` of `QGemm`.
fn gemm_requantizer<T: Number>(call: &Call<'_>, sizes: [usize; 2]) -> Result<impl ConvertSums<T>> {
    let mut requantization = Requantization::new(call, GEMM_SCALES, sizes)?;
    requantization.scale_by(call.float("alpha").unwrap_or(1.0));
    if let Some(addend) = call.optional(GEMM_ADDEND) {
        call.charge(addend.len(), requantize::PARAMETER_MILLIFUEL)?;
        // `set_column_biases` allocates a bias and a scale for each column.
        call.reserve_scratch(addend.len().saturating_mul(2), Dtype::I32)?;
        let [rows, columns] = sizes;
        match *addend.dims() {
            [_, _, _, ..] => return Err(trap("the bias must have at most two axes")),
            [count, 1] if count > 1 => {
                requantization.set_row_biases(addend.elements()?, rows)?;
            }
            _ => requantization.set_column_biases(addend.elements()?, columns)?,
        }
    }
    Ok(
        #[inline(always)]
        move |from: [usize; 2], sums: &[i32], out: &mut [T]| requantization.write(from, sums, out),
    )
}

/// Multiplies the operands minus their zero points. `make_converter` takes `[rows, columns]` and
/// returns the function that converts the i32 sums to output elements.
fn multiply<T: Number, F: ConvertSums<T>>(
    call: &Call<'_>,
    operands: Operands,
    make_converter: impl FnOnce([usize; 2]) -> Result<F>,
) -> Result<Vec<Tensor>> {
    let left = call.input(operands.left)?;
    let packed_now;
    let right = match call.prepared::<PackedRight>() {
        Ok(packed) => packed,
        Err(_) => {
            packed_now = pack_right_at_run_time(call, operands)?;
            &packed_now
        }
    };
    let mut batch = Batch::new(left.dims(), &right.dims)?;
    let elements = call.reserve_output(&batch.dims, T::DTYPE)?;
    let steps = batch.right.rows;
    let columns = batch.right.columns;
    let (_, leading_dims) = left.dims().split_last().unzip();
    let total_rows = volume(leading_dims.unwrap_or_default())?;
    let zeros = read_zero_points(call, operands.left_zero_point, total_rows, left.dtype())?;
    let convert_sums = make_converter([total_rows, columns])?;
    let mut out = vec![T::default(); elements];
    if elements == 0 {
        return Ok(vec![Tensor::new(batch.dims, out)?]);
    }
    batch.merge_products(elements);
    let rows = batch.left.rows;
    // 8-bit products have the price of f32 products. Charge at least two columns, because integers
    // have no cheaper matrix-vector kernel.
    let sizes = [rows, steps, columns.max(2)];
    charge_products(call, Dtype::F32, volume(&batch.outer)?, sizes)?;
    // `ByteStrips`, the packed left operand, also stores the sum of each row.
    let packed_len = ByteStrips::elements(rows, steps).saturating_add(rows);
    call.reserve_scratch(packed_len, Dtype::I32)?;
    call.charge((elements / columns).saturating_mul(steps), PACK_MILLIFUEL)?;
    let outs = out.chunks_exact_mut(rows * columns);
    for ([left_row, matrix], out) in batch_positions(&batch).zip(outs) {
        let left_strips = pack_left(left, left_row, [rows, steps], &zeros)?;
        let product = ByteProduct {
            left: &left_strips,
            right: &right.matrix(matrix, steps),
            zeros: &right.zeros,
        };
        let threads = call.budget().threads();
        product.write(
            out,
            threads,
            #[inline(always)]
            |[row, column]: [usize; 2], sums: &[i32], out: &mut [T]| {
                convert_sums([left_row + row, column], sums, out);
            },
        );
    }
    Ok(vec![Tensor::new(batch.dims, out)?])
}

/// Yields, for each product of a batch, the index of its first row in the left operand and the
/// index of its matrix in the right operand.
fn batch_positions(batch: &Batch<'_>) -> impl Iterator<Item = [usize; 2]> {
    let strides = [batch.left.batch_strides(&batch.outer), batch.right.batch_strides(&batch.outer)];
    let matrix_len = batch.right.rows * batch.right.columns;
    let columns = batch.left.columns;
    let runs = StridedSpans::new(&batch.outer, [&strides[0][..], &strides[1][..]]);
    runs.flat_map(move |StridedSpan { at, step, len }| {
        (0..len).map(move |nth| {
            let row = (at[0] + nth * step[0]).checked_div(columns);
            let matrix = (at[1] + nth * step[1]).checked_div(matrix_len);
            [row.unwrap_or(0), matrix.unwrap_or(0)]
        })
    })
}

/// Packs `rows` rows of the left operand, starting at row `first`, minus their zero points.
fn pack_left(
    left: &Tensor,
    first: usize,
    [rows, steps]: [usize; 2],
    zeros: &[i16],
) -> Result<ByteStrips> {
    by_type!(left.data(), [I8 U8], elements => Ok(ByteStrips::new(rows, steps, |row, to| {
        let row = first + row;
        subtract_zero_point(&elements[row * steps..][..steps], zero_at(zeros, row), to);
    })))
}

/// Returns a callback that reserves memory and charges fuel for packing at run time.
fn run_time_claim(call: &Call<'_>) -> impl FnMut(usize, Dtype) -> Result<()> {
    move |elements, dtype| {
        call.reserve_scratch(elements, dtype)?;
        call.charge(elements, PACK_MILLIFUEL)
    }
}

/// Packs the right operand at run time, if it was not packed at load time.
fn pack_right_at_run_time(call: &Call<'_>, operands: Operands) -> Result<PackedRight> {
    let right = call.input(operands.right)?;
    let transposed = is_transposed(&call.node.attributes);
    let columns = columns(right.dims(), transposed);
    let zeros = read_zero_points(call, operands.right_zero_point, columns, right.dtype())?;
    // Memory for the result of `stored_zeros`.
    call.reserve_scratch(zeros.len(), Dtype::I32)?;
    PackedRight::new(right, &zeros, transposed, &mut run_time_claim(call))
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    #[test]
    fn zero_points_are_checked_even_for_empty_rows() {
        let run = |zeros: Tensor| {
            let left = tensor::<u8>(&[2, 0], []);
            let right = tensor::<u8>(&[0, 3], []);
            let outputs = node("MatMulInteger").run(vec![Some(left), Some(right), Some(zeros)]);
            outputs.map_err(|error| error.kind)
        };
        assert_eq!(run(tensor(&[1], [7_u8])), Ok(vec![tensor(&[2, 3], [0_i32; 6])]));
        assert_eq!(run(tensor::<u8>(&[0], [])), Err(ErrorKind::Trap));
    }
}
