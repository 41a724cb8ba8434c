//! `MatMul` and `Gemm`: single and batched matrix products.
//!
//! This module checks shapes, broadcasts batches and charges fuel; `kernels` does the arithmetic. A
//! constant right operand can be packed (copied into the kernel's layout) when the model is loaded.

use std::sync::Arc;

use crate::call::Call;
use crate::convert::widen;
use crate::dtype::{FLOATS, Types};
use crate::error::{Result, trap, unsupported, unsupported_type};
use crate::graph::GraphNode;
use crate::image::stored;
use crate::kernels::{
    Matrix, MatrixElement, Panels, multiply, multiply_columns, multiply_stack, vectorised,
};
use crate::operator::{Kind, Operator, OperatorFn, Prepared, ReserveFn, attribute, operator};
use crate::shape::{Lines, StridedSpan, broadcast, broadcast_strides, strides, volume, walk};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

use super::product_cost::{charge_transposed, reserve_products};
use super::stacked::{StackedProduct, are_f32};

const TYPES: Types = FLOATS.union(Types::of(&[Dtype::I32, Dtype::I64, Dtype::U32, Dtype::U64]));

pub(crate) const OPERATORS: &[Operator] = &[
    operator("MatMul", |call| run_widened(call, matmul))
        .types(TYPES)
        .inputs(2, 2)
        .pack::<PackedRight>(pack_right)
        .together(|calls| together(calls, packed_matmul)),
    operator("Gemm", |call| run_widened(call, gemm))
        .types(TYPES)
        .inputs(2, 3)
        .attributes(&[
            attribute("alpha", Kind::Float),
            attribute("beta", Kind::Float),
            attribute("transA", Kind::Int),
            attribute("transB", Kind::Int),
        ])
        .pack::<PackedRight>(pack_right)
        .together(|calls| together(calls, packed_gemm)),
];

/// Minimum number of columns for packing the right operand. Narrower matrices would be mostly padding.
const PACKED_COLUMNS_MIN: usize = 8;

/// A constant right operand. Weights of 16 bits are widened here, once for all runs.
struct PackedRight {
    panels: Panels,
    /// The type that the weights have in the model.
    dtype: Dtype,
}

stored!(PackedRight { panels, dtype });

/// Packs the right operand at load time, if it is a constant matrix of f32, f16 or bf16.
fn pack_right(
    node: &GraphNode,
    constants: &mut [Option<Tensor>],
    claim: ReserveFn<'_>,
) -> Prepared {
    let right = constants.get_mut(1)?;
    let transposed = node.attributes.int("transB").is_some_and(|flag| flag != 0);
    // Skip an empty matrix: its size does not bound its number of columns.
    let tensor = right.as_ref().filter(|tensor| !tensor.is_empty())?;
    let [rows, columns] = matrix_dims(tensor.dims(), transposed).ok()?;
    let dtype = tensor.dtype();
    if columns < PACKED_COLUMNS_MIN || !matches!(dtype, Dtype::F32 | Dtype::F16 | Dtype::BF16) {
        return None;
    }
    claim(Panels::elements(rows, columns), Dtype::F32).ok()?;
    let wide = widen(tensor.clone()).ok()?;
    let panels = Panels::new(matrix(&wide, wide.elements().ok()?, transposed).ok()?);
    *right = None;
    Some(Arc::new(PackedRight { panels, dtype }))
}

/// As [`Call::run_widened`], which cannot check the type of packed weights.
fn run_widened(call: &mut Call<'_>, run: OperatorFn) -> Result<Vec<Tensor>> {
    match call.prepared::<PackedRight>() {
        Ok(right) if right.dtype != call.input(0)?.dtype() => Err(unsupported_type(right.dtype)),
        _ => call.run_widened(run),
    }
}

/// Calls `run` if the node multiplies the rows of f32 tensors by packed f32 weights.
fn together(
    calls: &[Call<'_>],
    run: impl Fn(&[Call<'_>], &Panels) -> Vec<Result<Vec<Tensor>>>,
) -> Option<Vec<Result<Vec<Tensor>>>> {
    let right = calls[0].prepared::<PackedRight>().ok()?;
    let is_plain = right.dtype == Dtype::F32 && !calls[0].flag("transA", false);
    (is_plain && are_f32(calls)).then(|| run(calls, &right.panels))
}

fn packed_matmul(calls: &[Call<'_>], right: &Panels) -> Vec<Result<Vec<Tensor>>> {
    let right_dims = [right.rows(), right.columns()];
    let product = StackedProduct {
        right_dims,
        reserve: &|call| Ok(reserve_batch(call, &right_dims)?.dims),
        multiply: &|left, out, threads| multiply_stack(left, &right.as_slice(), out, threads),
        finish: |_, dims, out| Ok(vec![Tensor::new(dims, out)?]),
    };
    product.run(calls)
}

fn packed_gemm(calls: &[Call<'_>], right: &Panels) -> Vec<Result<Vec<Tensor>>> {
    let product = StackedProduct {
        right_dims: [right.rows(), right.columns()],
        reserve: &|call| Ok(GemmSizes::reserve(call)?.dims),
        multiply: &|left, out, threads| multiply_stack(left, &right.as_slice(), out, threads),
        finish: scale_and_add,
    };
    product.run(calls)
}

/// One operand of a batched product, with the shape `[outer.., rows, columns]`.
pub(crate) struct Operand<'a> {
    pub(crate) outer: &'a [usize],
    pub(crate) rows: usize,
    pub(crate) columns: usize,
}

impl<'a> Operand<'a> {
    /// A tensor of rank 1 is treated as a matrix; `vector_shape` maps its length to
    /// `(rows, columns)`.
    fn new(dims: &'a [usize], vector_shape: impl Fn(usize) -> (usize, usize)) -> Result<Self> {
        let (outer, (rows, columns)) = match dims {
            [] => return Err(trap("an operand must not be a scalar")),
            [len] => (&[][..], vector_shape(*len)),
            [outer @ .., rows, columns] => (outer, (*rows, *columns)),
        };
        Ok(Self { outer, rows, columns })
    }

    /// The matrix whose first element is at `from`.
    fn matrix<'e, T: Copy>(&self, elements: &'e [T], from: usize) -> Matrix<'e, T> {
        let elements = &elements[from..][..self.rows * self.columns];
        Matrix::new(elements, self.rows, self.columns)
    }

    /// Strides of this operand, in elements, along the broadcast batch axes.
    pub(crate) fn batch_strides(&self, batch: &[usize]) -> Vec<usize> {
        let steps = broadcast_strides(self.outer, batch).into_iter();
        let matrix_len = self.rows.saturating_mul(self.columns);
        steps.map(|step| step.saturating_mul(matrix_len)).collect()
    }
}

/// A batch of products by the rules of `numpy.matmul`.
pub(crate) struct Batch<'a> {
    pub(crate) left: Operand<'a>,
    pub(crate) right: Operand<'a>,
    /// The broadcast batch dimensions; there is one product for each index into them.
    pub(crate) outer: Vec<usize>,
    /// The dimensions of the output.
    pub(crate) dims: Vec<usize>,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(left_dims: &'a [usize], right_dims: &'a [usize]) -> Result<Self> {
        let left = Operand::new(left_dims, |len| (1, len))?;
        let right = Operand::new(right_dims, |len| (len, 1))?;
        if left.columns != right.rows {
            return Err(trap(format!("cannot multiply shapes {left_dims:?} and {right_dims:?}")));
        }
        let outer = broadcast(left.outer, right.outer)?;
        let mut dims = outer.clone();
        dims.extend((left_dims.len() > 1).then_some(left.rows));
        dims.extend((right_dims.len() > 1).then_some(right.columns));
        Ok(Self { left, right, outer, dims })
    }

    /// If all products share one right matrix, merges them into a single product with more rows.
    /// `elements` is the size of the output.
    pub(crate) fn merge_products(&mut self, elements: usize) {
        if elements > 0 && self.right.outer.iter().all(|len| *len == 1) {
            self.left.rows = elements / self.right.columns;
            self.left.outer = &[];
            self.right.outer = &[];
            self.outer.clear();
        }
    }
}

/// Checks the shapes of a `MatMul`, and charges for it.
fn reserve_batch<'a>(call: &'a Call<'_>, right_dims: &'a [usize]) -> Result<Batch<'a>> {
    let left = call.input(0)?;
    let mut batch = Batch::new(left.dims(), right_dims)?;
    let elements = call.reserve_output(&batch.dims, left.dtype())?;
    batch.merge_products(elements);
    if elements > 0 {
        let sizes = [batch.left.rows, batch.right.rows, batch.right.columns];
        reserve_products(call, left.dtype(), volume(&batch.outer)?, sizes)?;
    }
    Ok(batch)
}

fn matmul(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    if let Ok(right) = call.prepared::<PackedRight>() {
        return packed_matmul(std::slice::from_ref(call), &right.panels).remove(0);
    }
    let left = call.input(0)?;
    let batch = reserve_batch(call, call.input(1)?.dims())?;
    let Batch { left: left_operand, right: right_operand, outer, dims } = batch;
    let elements = volume(&dims)?;
    let threads = call.budget().threads();
    by_type!(left.data(), [F32 F64 I32 I64 U32 U64], left => {
        let mut out = vec![Default::default(); elements];
        let operands = [&left_operand, &right_operand];
        multiply_batch(operands, [left, call.elements(1)?], &outer, &mut out, threads);
        Ok(vec![Tensor::new(dims, out)?])
    })
}

/// Computes one product for each index into the batch dimensions `batch`.
fn multiply_batch<T: MatrixElement>(
    [left, right]: [&Operand<'_>; 2],
    elements: [&[T]; 2],
    batch: &[usize],
    out: &mut [T],
    threads: usize,
) {
    // An empty output may have huge batch axes, so do not iterate over them.
    if out.is_empty() {
        return;
    }
    let steps = [left.batch_strides(batch), right.batch_strides(batch)];
    let product_len = left.rows.saturating_mul(right.columns);
    let mut outs = out.chunks_exact_mut(product_len.max(1));
    walk(batch, [&steps[0], &steps[1]], |StridedSpan { at, step, len }| {
        for (nth, out) in (0..len).zip(&mut outs) {
            let left = left.matrix(elements[0], at[0] + nth * step[0]);
            let right = right.matrix(elements[1], at[1] + nth * step[1]);
            multiply(left, right, out, threads);
        }
    });
}

/// A `Gemm` is `count` products of a `[rows, inner]` and an `[inner, columns]` matrix.
struct GemmSizes {
    count: usize,
    rows: usize,
    inner: usize,
    columns: usize,
    left_transposed: bool,
    /// Those of the output.
    dims: Vec<usize>,
}

impl GemmSizes {
    /// Checks the shapes, and charges for the products.
    fn reserve(call: &Call<'_>) -> Result<Self> {
        let left = call.input(0)?;
        let left_transposed = call.flag("transA", false) && left.rank() > 1;
        let right_transposed = call.flag("transB", false);
        let packed = call.prepared::<PackedRight>().ok().map(|right| &right.panels);
        let inner_axis = left.rank().checked_sub(if left_transposed { 2 } else { 1 });
        let inner_axis = inner_axis.ok_or_else(|| trap("A must not be a scalar"))?;
        let lines = Lines::along(left.dims(), inner_axis);
        // Without `transA`, the leading axes of A are flattened into the rows of a single matrix.
        let (count, rows) = match left_transposed {
            true => (lines.outer, lines.inner),
            false => (1, lines.outer),
        };
        let inner = lines.length;
        let [right_rows, columns] = match packed {
            Some(packed) => [packed.rows(), packed.columns()],
            None => matrix_dims(call.input(1)?.dims(), right_transposed)?,
        };
        if inner != right_rows {
            return Err(trap(format!("inner dimensions differ: {inner} in A, {right_rows} in B")));
        }
        let mut dims = left.dims().to_vec();
        dims.remove(inner_axis);
        dims.push(columns);
        // An empty output may have a huge `count`, but needs no products.
        let count = count.min(call.reserve_output(&dims, left.dtype())?);
        reserve_products(call, left.dtype(), count, [rows, inner, columns])?;
        if right_transposed && packed.is_none() {
            charge_transposed(call, left.dtype(), count, [rows, inner, columns])?;
        }
        Ok(Self { count, rows, inner, columns, left_transposed, dims })
    }
}

/// Computes `alpha · A · B + beta · C`. The scalings and the addition are rounded separately. If
/// `beta` is 0, C is not read.
///
/// A may have any rank of at least 1. The standard allows this from operator set 29 on; the engine
/// accepts it in every set. `transA` swaps the last two axes of A.
fn gemm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let GemmSizes { count, rows, inner, columns, left_transposed, dims } =
        GemmSizes::reserve(call)?;
    let left = call.input(0)?;
    let elements = volume(&dims)?;
    let threads = call.budget().threads();
    let product_len = rows.saturating_mul(columns).max(1);
    if let Ok(right) = call.prepared::<PackedRight>() {
        let left_matrices = matrices(left.elements()?, count, [rows, inner], left_transposed);
        let mut out = vec![0.0; elements];
        for (left, out) in left_matrices.zip(out.chunks_exact_mut(product_len)) {
            multiply_columns(left, &right.panels.as_slice(), out, threads);
        }
        return scale_and_add(call, dims, out);
    }
    by_type!(left.data(), [F32 F64 I32 I64 U32 U64], left => {
        let left_matrices = matrices(left, count, [rows, inner], left_transposed);
        let right = matrix(call.input(1)?, call.elements(1)?, call.flag("transB", false))?;
        let mut out = vec![Default::default(); elements];
        for (left, out) in left_matrices.zip(out.chunks_exact_mut(product_len)) {
            multiply(left, right, out, threads);
        }
        scale_and_add(call, dims, out)
    })
}

/// Views `count` consecutive matrices, stored in row-major order or, if `transposed`, in column-major order.
fn matrices<T: Copy>(
    elements: &[T],
    count: usize,
    [rows, columns]: [usize; 2],
    transposed: bool,
) -> impl Iterator<Item = Matrix<'_, T>> {
    let size = rows.saturating_mul(columns);
    (0..count).map(move |at| {
        let elements = &elements[at * size..][..size];
        match transposed {
            true => Matrix::new(elements, columns, rows).transposed(),
            false => Matrix::new(elements, rows, columns),
        }
    })
}

/// Computes the output of `Gemm` from the matrix product: `alpha · product + beta · C`.
fn scale_and_add<T: MatrixElement>(
    call: &Call<'_>,
    dims: Vec<usize>,
    mut product: Vec<T>,
) -> Result<Vec<Tensor>> {
    let alpha: T = read_factor(call, "alpha")?;
    if alpha != T::from_i64(1) {
        vectorised(
            #[inline(always)]
            || product.iter_mut().for_each(|sum| *sum = alpha.times(*sum)),
        );
    }
    let beta: T = read_factor(call, "beta")?;
    if let Some(addend) = call.optional(2).filter(|_| beta != T::default()) {
        if broadcast(addend.dims(), &dims)? != dims {
            let addend = addend.dims();
            return Err(trap(format!("C of shape {addend:?} does not broadcast to {dims:?}")));
        }
        let steps = broadcast_strides(addend.dims(), &dims);
        add_scaled(&mut product, &dims, addend.elements()?, beta, &steps);
    }
    Ok(vec![Tensor::new(dims, product)?])
}

/// The rows and columns of a tensor of two axes, exchanged if `transposed`.
fn matrix_dims(dims: &[usize], transposed: bool) -> Result<[usize; 2]> {
    match *dims {
        [rows, columns] if transposed => Ok([columns, rows]),
        [rows, columns] => Ok([rows, columns]),
        _ => Err(trap(format!("expected rank 2, got shape {dims:?}"))),
    }
}

/// A tensor of two axes as a matrix, or its transpose.
fn matrix<'a, T: Copy>(
    tensor: &Tensor,
    elements: &'a [T],
    transposed: bool,
) -> Result<Matrix<'a, T>> {
    let [rows, columns] = matrix_dims(tensor.dims(), false)?;
    let matrix = Matrix::new(elements, rows, columns);
    Ok(if transposed { matrix.transposed() } else { matrix })
}

/// Reads `alpha` or `beta` as a `T`. Fails if `T` is an integer type that cannot hold it exactly.
fn read_factor<T: MatrixElement>(call: &Call<'_>, name: &str) -> Result<T> {
    let value = f64::from(call.float(name).unwrap_or(1.0));
    let factor = T::from_f64(value);
    if !T::IS_FLOAT && factor.to_f64() != value {
        return Err(unsupported(format!("{name}={value} with integer inputs")));
    }
    Ok(factor)
}

/// Adds `factor · addend` to `out`, which has the shape `dims`. `steps` are the strides that
/// broadcast `addend` to that shape.
fn add_scaled<T: MatrixElement>(
    out: &mut [T],
    dims: &[usize],
    addend: &[T],
    factor: T,
    steps: &[usize],
) {
    let is_one = factor == T::from_i64(1);
    let product = |addend: T| if is_one { addend } else { factor.times(addend) };
    walk(dims, [&strides(dims), steps], |StridedSpan { at, step, len }| {
        let out = &mut out[at[0]..][..len];
        vectorised(
            #[inline(always)]
            || match step[1] {
                1 => out
                    .iter_mut()
                    .zip(&addend[at[1]..])
                    .for_each(|(sum, addend)| *sum = sum.plus(product(*addend))),
                _ => out
                    .iter_mut()
                    .enumerate()
                    .for_each(|(nth, sum)| *sum = sum.plus(product(addend[at[1] + nth * step[1]]))),
            },
        );
    });
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn the_left_operand_of_gemm_may_have_any_rank() {
        let right = tensor(&[2, 2], [1_i64, 10, 100, 1_000]);
        let addend = tensor(&[2], [5_i64, 6]);
        let sums = [206_i64, 2_016, 408, 4_036];
        for (dims, transposed, expected, sums) in [
            (&[2][..], 1, &[2][..], &sums[..2]),
            (&[2, 1, 2], 0, &[2, 1, 2], &sums),
            (&[2, 2, 1], 1, &[2, 1, 2], &sums),
            (&[3, 0, 2], 0, &[3, 0, 2], &[]),
            (&[3, 2, 0], 1, &[3, 0, 2], &[]),
        ] {
            let count = dims.iter().product();
            let left = tensor(dims, (1_i64..).take(count).collect::<Vec<_>>());
            let case = node("Gemm").int("transA", transposed);
            let output = case.output(&[left, right.clone(), addend.clone()]);
            assert_eq!(output, tensor(expected, sums), "{dims:?}");
        }
    }

    #[test]
    fn an_empty_inner_dimension_gives_zeros() {
        for (left, right, expected) in [
            (&[2, 0][..], &[0, 20][..], &[2, 20][..]),
            (&[0], &[0, 17], &[17]),
            (&[2, 0], &[0], &[2]),
        ] {
            let left = tensor::<f32>(left, []);
            let right = tensor::<f32>(right, []);
            let output = node("MatMul").output(&[left, right]);
            assert_eq!(output.dims(), expected);
            let elements = output.elements::<f32>().unwrap();
            assert!(elements.iter().all(|sum| *sum == 0.0));
        }
    }
}
