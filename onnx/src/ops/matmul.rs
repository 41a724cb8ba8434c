//! `MatMul` and `Gemm`: matrix products, also batched.

use crate::call::Call;
use crate::dtype::{FLOATS, Types};
use crate::error::{Result, trap, unsupported};
use crate::graph::Node;
use crate::kernels::{Matrix, MatrixElement, Panels, multiply, multiply_packed, vectorised};
use crate::operator::{Claim, Kind, Operator, Prepared, attribute, operator};
use crate::shape::{Lines, Run, broadcast, broadcast_strides, strides, volume, walk};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

use super::product_cost::reserve_products;

const TYPES: Types = FLOATS.union(Types::of(&[Dtype::I32, Dtype::I64, Dtype::U32, Dtype::U64]));

pub(super) const OPERATORS: &[Operator] = &[
    operator("MatMul", |call| call.run_widened(matmul))
        .types(TYPES)
        .inputs(2, 2)
        .pack(pack_right),
    operator("Gemm", |call| call.run_widened(gemm))
        .types(TYPES)
        .inputs(2, 3)
        .attributes(&[
            attribute("alpha", Kind::Float),
            attribute("beta", Kind::Float),
            attribute("transA", Kind::Int),
            attribute("transB", Kind::Int),
        ])
        .pack(pack_right),
];

/// Minimum number of columns for packing the right operand. Narrower matrices would be mostly padding.
const PACKED_COLUMNS: usize = 8;

/// Packs the right operand into the kernel's layout at load time, if it is a constant f32 matrix.
fn pack_right(node: &Node, constants: &mut [Option<Tensor>], claim: Claim<'_>) -> Prepared {
    let right = constants.get_mut(1)?;
    let transposed = node.attributes.int("transB").is_some_and(|flag| flag != 0);
    // An empty matrix may have any number of columns.
    let given = right.as_ref().filter(|given| !given.is_empty())?;
    let matrix = matrix(given, given.elements::<f32>().ok()?, transposed).ok()?;
    if matrix.columns < PACKED_COLUMNS {
        return None;
    }
    let packed = Panels::elements(matrix.rows, matrix.columns);
    claim(packed, Dtype::F32).ok()?;
    let panels = Panels::new(matrix);
    *right = None;
    Some(Box::new(panels))
}

/// One operand of a batched product, with the shape `[outer.., rows, columns]`.
pub(super) struct Side<'a> {
    pub(super) outer: &'a [usize],
    pub(super) rows: usize,
    pub(super) columns: usize,
}

impl<'a> Side<'a> {
    /// `vector` returns the matrix size for a tensor of one axis with the given length.
    fn new(dims: &'a [usize], vector: impl Fn(usize) -> (usize, usize)) -> Result<Self> {
        let (outer, (rows, columns)) = match dims {
            [] => return Err(trap("an operand has no axes")),
            [len] => (&[][..], vector(*len)),
            [outer @ .., rows, columns] => (outer, (*rows, *columns)),
        };
        Ok(Self {
            outer,
            rows,
            columns,
        })
    }

    /// The matrix whose first element is at `from`.
    fn matrix<'e, T: Copy>(&self, elements: &'e [T], from: usize) -> Matrix<'e, T> {
        let elements = &elements[from..][..self.rows * self.columns];
        Matrix::new(elements, self.rows, self.columns)
    }

    /// Strides of this operand, in elements, along the broadcast batch axes.
    pub(super) fn steps(&self, batch: &[usize]) -> Vec<usize> {
        let steps = broadcast_strides(self.outer, batch).into_iter();
        let matrix = self.rows.saturating_mul(self.columns);
        steps.map(|step| step.saturating_mul(matrix)).collect()
    }
}

/// A batch of products by the rules of `numpy.matmul`.
pub(super) struct Batch<'a> {
    pub(super) left: Side<'a>,
    pub(super) right: Side<'a>,
    /// There is one product for each index of these axes.
    pub(super) outer: Vec<usize>,
    /// The dimensions of the output.
    pub(super) dims: Vec<usize>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(left_dims: &'a [usize], right_dims: &'a [usize]) -> Result<Self> {
        let left = Side::new(left_dims, |len| (1, len))?;
        let right = Side::new(right_dims, |len| (len, 1))?;
        if left.columns != right.rows {
            return Err(trap(format!(
                "operands of {left_dims:?} and {right_dims:?} have no product"
            )));
        }
        let outer = broadcast(left.outer, right.outer)?;
        let mut dims = outer.clone();
        dims.extend((left_dims.len() > 1).then_some(left.rows));
        dims.extend((right_dims.len() > 1).then_some(right.columns));
        Ok(Self {
            left,
            right,
            outer,
            dims,
        })
    }

    /// Merges products that share their right operand into one. `elements` is the size of the output.
    pub(super) fn join(&mut self, elements: usize) {
        if elements > 0 && self.right.outer.iter().all(|len| *len == 1) {
            self.left.rows = elements / self.right.columns;
            (self.left.outer, self.right.outer) = (&[], &[]);
            self.outer.clear();
        }
    }
}

fn matmul(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let left = call.input(0)?;
    let packed = call.prepared::<Panels>().ok();
    let packed_dims = packed.map(|packed| [packed.rows(), packed.columns()]);
    let right_dims = match &packed_dims {
        Some(dims) => &dims[..],
        None => call.input(1)?.dims(),
    };
    let mut batch = Batch::new(left.dims(), right_dims)?;
    let elements = call.reserve_output(&batch.dims, left.dtype())?;
    batch.join(elements);
    if elements > 0 {
        let sizes = [batch.left.rows, batch.right.rows, batch.right.columns];
        reserve_products(call, left.dtype(), volume(&batch.outer)?, sizes)?;
    }
    let Batch {
        left: left_side,
        right: right_side,
        outer,
        dims,
    } = batch;
    let threads = call.budget().threads();
    if let Some(packed) = packed {
        let mut out = vec![0.0; elements];
        if elements > 0 {
            multiply_packed(
                left_side.matrix(left.elements()?, 0),
                packed,
                &mut out,
                threads,
            );
        }
        return Ok(vec![Tensor::new(dims, out)?]);
    }
    by_type!(left.data(), [F32 F64 I32 I64 U32 U64], left => {
        let mut out = vec![Default::default(); elements];
        let sides = [&left_side, &right_side];
        multiply_batch(sides, [left, call.elements(1)?], &outer, &mut out, threads);
        Ok(vec![Tensor::new(dims, out)?])
    })
}

/// One product for each index of the axes of `batch`.
fn multiply_batch<T: MatrixElement>(
    [left, right]: [&Side<'_>; 2],
    elements: [&[T]; 2],
    batch: &[usize],
    out: &mut [T],
    threads: usize,
) {
    // An empty output may have huge batch axes, so do not iterate over them.
    if out.is_empty() {
        return;
    }
    let steps = [left.steps(batch), right.steps(batch)];
    let product = left.rows.saturating_mul(right.columns);
    let mut outs = out.chunks_exact_mut(product.max(1));
    walk(batch, [&steps[0], &steps[1]], |Run { at, step, len }| {
        for (nth, out) in (0..len).zip(&mut outs) {
            let left = left.matrix(elements[0], at[0] + nth * step[0]);
            let right = right.matrix(elements[1], at[1] + nth * step[1]);
            multiply(left, right, out, threads);
        }
    });
}

/// `alpha · A · B + beta · C`, each operation rounded. If `beta` is 0, C is not read.
///
/// From operator set 29 on, A may have any rank of at least 1. `transA` swaps its last two axes.
fn gemm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let left = call.input(0)?;
    let left_transposed = call.flag("transA", false) && left.rank() > 1;
    let right_transposed = call.flag("transB", false);
    let packed = call.prepared::<Panels>().ok();
    let inner_at = left.rank().checked_sub(if left_transposed { 2 } else { 1 });
    let inner_at = inner_at.ok_or_else(|| trap("the left side has no axes"))?;
    let lines = Lines::along(left.dims(), inner_at);
    // Without `transA`, the leading axes of A are flattened into the rows of a single matrix.
    let (count, rows) = match left_transposed {
        true => (lines.outer, lines.inner),
        false => (1, lines.outer),
    };
    let inner = lines.length;
    let [steps, columns] = match packed {
        Some(packed) => [packed.rows(), packed.columns()],
        None => matrix_dims(call.input(1)?.dims(), right_transposed)?,
    };
    if inner != steps {
        return Err(trap(format!(
            "the left side has {inner} columns, the right side {steps} rows"
        )));
    }
    let mut dims = left.dims().to_vec();
    dims.remove(inner_at);
    dims.push(columns);
    let elements = call.reserve_output(&dims, left.dtype())?;
    // An empty output may have a huge `count`, but needs no products.
    let count = count.min(elements);
    reserve_products(call, left.dtype(), count, [rows, inner, columns])?;
    let threads = call.budget().threads();
    let product = rows.saturating_mul(columns).max(1);
    if let Some(packed) = packed {
        let lefts = matrices(left.elements()?, count, [rows, inner], left_transposed);
        let mut out = vec![0.0; elements];
        for (left, out) in lefts.zip(out.chunks_exact_mut(product)) {
            multiply_packed(left, packed, out, threads);
        }
        return scaled(call, dims, out);
    }
    by_type!(left.data(), [F32 F64 I32 I64 U32 U64], left => {
        let lefts = matrices(left, count, [rows, inner], left_transposed);
        let right = matrix(call.input(1)?, call.elements(1)?, right_transposed)?;
        let mut out = vec![Default::default(); elements];
        for (left, out) in lefts.zip(out.chunks_exact_mut(product)) {
            multiply(left, right, out, threads);
        }
        scaled(call, dims, out)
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

/// `alpha · product + beta · C`.
fn scaled<T: MatrixElement>(
    call: &Call<'_>,
    dims: Vec<usize>,
    mut product: Vec<T>,
) -> Result<Vec<Tensor>> {
    let alpha: T = scale(call, "alpha")?;
    if alpha != T::from_i64(1) {
        vectorised(
            #[inline(always)]
            || product.iter_mut().for_each(|sum| *sum = alpha.times(*sum)),
        );
    }
    let beta: T = scale(call, "beta")?;
    if let Some(addend) = call.optional(2).filter(|_| beta != T::default()) {
        if broadcast(addend.dims(), &dims)? != dims {
            let addend = addend.dims();
            return Err(trap(format!(
                "C of {addend:?} does not broadcast to {dims:?}"
            )));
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
        _ => Err(trap(format!("a tensor of {dims:?} is not a matrix"))),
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
    Ok(if transposed {
        matrix.transposed()
    } else {
        matrix
    })
}

/// Reads a floating-point attribute as a factor for elements of any type.
fn scale<T: MatrixElement>(call: &Call<'_>, name: &str) -> Result<T> {
    let given = f64::from(call.float(name).unwrap_or(1.0));
    let scale = T::from_f64(given);
    if !T::IS_FLOAT && scale.to_f64() != given {
        return Err(unsupported(format!("{name} {given} with integers")));
    }
    Ok(scale)
}

/// Adds `factor · addend` to every element.
fn add_scaled<T: MatrixElement>(
    out: &mut [T],
    dims: &[usize],
    addend: &[T],
    factor: T,
    steps: &[usize],
) {
    let one = factor == T::from_i64(1);
    let product = |addend: T| if one { addend } else { factor.times(addend) };
    walk(dims, [&strides(dims), steps], |Run { at, step, len }| {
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
    fn the_left_side_of_a_gemm_may_have_any_axes() {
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
    fn a_sum_over_nothing_is_zero() {
        for (left, right, expected) in [
            (&[2, 0][..], &[0, 20][..], &[2, 20][..]),
            (&[0], &[0, 17], &[17]),
            (&[2, 0], &[0], &[2]),
        ] {
            let (left, right) = (tensor::<f32>(left, []), tensor::<f32>(right, []));
            let output = node("MatMul").output(&[left, right]);
            assert_eq!(output.dims(), expected);
            let elements = output.elements::<f32>().unwrap();
            assert!(elements.iter().all(|sum| *sum == 0.0));
        }
    }
}
