//! Tensor contraction: products of tensors with labelled axes, summed over the labels that the result does not
//! keep. `Einsum`, attention and the Fourier transforms use it.
//!
//! [`product`] sorts the labels into batch, row, column and summed axes, which turns the
//! contraction into a batch of matrix products.

use crate::Tensor;
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, trap};
use crate::kernels::{Matrix, MatrixElement, fold_lines, multiply, vectorised};
use crate::shape::{Lines, StridedSpan, joined, strides, volume, walk};
use crate::tensor::{TensorData, by_type};

use super::product_cost::reserve_products;
use crate::ops::layout::view::copy_strided;

/// Price of adding an element to a sum.
const SUM_MILLIFUEL: u64 = 250;
/// Fixed price per run (one pass of the innermost loop) of an elementwise product.
const RUN_MILLIFUEL: u64 = 4_000;

/// An axis of a view.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Axis<L> {
    pub(crate) label: L,
    pub(crate) length: usize,
    /// Stride in elements; 0 if one element is broadcast along the axis.
    pub(crate) step: usize,
}

/// A strided view of a tensor with labelled axes; labels are distinct.
#[derive(Clone, Debug)]
pub(crate) struct View<L> {
    pub(crate) tensor: Tensor,
    pub(crate) axes: Vec<Axis<L>>,
}

impl<L: Copy + PartialEq> View<L> {
    /// Labels the axes of a row-major tensor, in order.
    pub(crate) fn new(tensor: Tensor, labels: impl Iterator<Item = L>) -> Self {
        let lengths = tensor.dims().iter().zip(strides(tensor.dims()));
        let axis =
            |(label, (length, step)): (L, (&usize, usize))| Axis { label, length: *length, step };
        let axes = labels.zip(lengths).map(axis).collect();
        Self { tensor, axes }
    }

    fn has(&self, label: L) -> bool {
        self.axes.iter().any(|axis| axis.label == label)
    }

    /// The axes with these labels, in this order.
    fn pick(&self, labels: &[L]) -> Vec<Axis<L>> {
        let find = |label: &L| self.axes.iter().find(|axis| axis.label == *label);
        labels.iter().filter_map(find).copied().collect()
    }

    /// Partitions the labels into those that satisfy `f` and the others.
    fn partition_labels(&self, f: impl Fn(L) -> bool) -> (Vec<L>, Vec<L>) {
        let labels = self.axes.iter().map(|axis| axis.label);
        labels.partition(|label| f(*label))
    }

    /// Transposes to a row-major tensor with the axis order `labels`, a permutation of the view's labels.
    /// If the layout already matches, shares the tensor and reserves no memory.
    pub(crate) fn in_order(&self, call: &Call<'_>, labels: &[L]) -> Result<Self> {
        let axes = self.pick(labels);
        let dims = lengths(&axes);
        let steps: Vec<usize> = axes.iter().map(|axis| axis.step).collect();
        let tensor = if self.tensor.dims() == dims && steps == strides(&dims) {
            self.tensor.clone()
        } else {
            copy_strided(call, &self.tensor, &dims, 0, &steps)?
        };
        Ok(Self::new(tensor, labels.iter().copied()))
    }

    /// Sums over the axes that are not kept.
    pub(crate) fn summed(self, call: &Call<'_>, keep: impl Fn(L) -> bool) -> Result<Self> {
        let (mut order, summed) = self.partition_labels(keep);
        if summed.is_empty() {
            return Ok(self);
        }
        let kept = order.len();
        order.extend(summed);
        let arranged = self.in_order(call, &order)?.tensor;
        call.charge(arranged.len(), SUM_MILLIFUEL)?;
        let (dims, summed_dims) = arranged.dims().split_at(kept);
        let lines = Lines {
            outer: call.reserve_output(dims, arranged.dtype())?,
            length: volume(summed_dims)?,
            inner: 1,
        };
        order.truncate(kept);
        by_type!(arranged.data(), numbers, elements => {
            let sums = fold_lines(elements, lines, Default::default(), |x| x, Number::plus);
            Ok(Self::new(Tensor::new(dims, sums)?, order.into_iter()))
        })
    }
}

/// One operand of a batched matrix product.
struct Operand {
    tensor: Tensor,
    /// Strides along the batch axes.
    batch: Vec<usize>,
    /// `(count, stride)` of the rows, and likewise of the columns.
    rows: (usize, usize),
    columns: (usize, usize),
}

impl Operand {
    /// Uses the view in place, or copies it if its row axes or its column axes cannot be merged into one strided axis.
    fn new<L: Copy + PartialEq>(
        call: &Call<'_>,
        mut view: View<L>,
        [batch, rows, columns]: [&[L]; 3],
    ) -> Result<Self> {
        if merged_axis(&view.pick(rows)).is_none() || merged_axis(&view.pick(columns)).is_none() {
            view = view.in_order(call, &[batch, rows, columns].concat())?;
        }
        let group = |labels| {
            merged_axis(&view.pick(labels)).ok_or_else(|| trap("the axes cannot be merged"))
        };
        Ok(Self {
            batch: view.pick(batch).iter().map(|axis| axis.step).collect(),
            rows: group(rows)?,
            columns: group(columns)?,
            tensor: view.tensor,
        })
    }

    /// The matrix of the batch whose first element is at offset `from`.
    fn matrix<'e, T>(&self, elements: &'e [T], from: usize) -> Matrix<'e, T> {
        let (rows, row_stride) = self.rows;
        let (columns, column_stride) = self.columns;
        Matrix { data: &elements[from..], rows, columns, row_stride, column_stride }
    }
}

fn lengths<L>(axes: &[Axis<L>]) -> Vec<usize> {
    axes.iter().map(|axis| axis.length).collect()
}

/// The length and stride of these axes merged into one. `None` if they cannot be merged, or if the stride is 0, which
/// the kernels do not accept.
fn merged_axis<L>(axes: &[Axis<L>]) -> Option<(usize, usize)> {
    let steps: Vec<usize> = axes.iter().map(|axis| axis.step).collect();
    let (lengths, steps) = joined(&lengths(axes), [&steps]);
    match (&lengths[..], &steps[..]) {
        ([1], _) => Some((1, 1)),
        ([length], [[step]]) if *step > 0 => Some((*length, *step)),
        _ => None,
    }
}

/// Multiplies two tensors and sums over the axes that are not kept: first over those that only one operand has, then
/// over the shared ones, in row-major order of the left operand's axes. The result has the kept shared axes, then the
/// left operand's, then the right operand's.
pub(crate) fn product<L: Copy + PartialEq>(
    call: &Call<'_>,
    left: View<L>,
    right: View<L>,
    keep: impl Fn(L) -> bool,
) -> Result<View<L>> {
    let left = left.summed(call, |label| keep(label) || right.has(label))?;
    let right = right.summed(call, |label| keep(label) || left.has(label))?;
    let (shared, rows) = left.partition_labels(|label| right.has(label));
    let (batch, summed): (Vec<L>, Vec<L>) = shared.into_iter().partition(|label| keep(*label));
    let (_, columns) = right.partition_labels(|label| left.has(label));
    let order = [&batch[..], &rows, &columns].concat();
    let find = |label: &L| left.pick(&[*label]).pop().or_else(|| right.pick(&[*label]).pop());
    let dims: Vec<usize> = order.iter().filter_map(find).map(|axis| axis.length).collect();
    let terms_per_sum = volume(&lengths(&left.pick(&summed)))?;
    let elements = call.reserve_output(&dims, left.tensor.dtype())?;
    let product = if elements == 0 || terms_per_sum == 0 {
        Tensor::from_data(&dims[..], TensorData::zeros(left.tensor.dtype(), elements))?
    } else if terms_per_sum == 1 {
        multiply_each(call, &left, &right, &order, &dims)?
    } else {
        let left = Operand::new(call, left, [&batch, &rows, &summed])?;
        let right = Operand::new(call, right, [&batch, &summed, &columns])?;
        multiply_batch(call, &left, &right, &dims)?
    };
    Ok(View::new(product, order.into_iter()))
}

/// Computes one matrix product for each index of the batch axes, the leading axes of `dims`.
fn multiply_batch(
    call: &Call<'_>,
    left: &Operand,
    right: &Operand,
    dims: &[usize],
) -> Result<Tensor> {
    let batch = &dims[..left.batch.len()];
    let sizes = [left.rows.0, left.columns.0, right.columns.0];
    reserve_products(call, left.tensor.dtype(), volume(batch)?, sizes)?;
    let threads = call.budget().threads();
    by_type!(left.tensor.data(), [F32 F64 I8 I16 I32 I64 U8 U16 U32 U64], elements => {
        let right_elements = right.tensor.elements()?;
        let mut out = vec![Default::default(); volume(dims)?];
        let mut outs = out.chunks_exact_mut(left.rows.0 * right.columns.0);
        walk(batch, [&left.batch, &right.batch], |StridedSpan { at, step, len }| {
            for (nth, out) in (0..len).zip(&mut outs) {
                let left = left.matrix(elements, at[0] + nth * step[0]);
                let right = right.matrix(right_elements, at[1] + nth * step[1]);
                multiply(left, right, out, threads);
            }
        });
        Tensor::new(dims, out)
    })
}

/// Multiplies elementwise with broadcasting, for a contraction whose sums have a single term.
fn multiply_each<L: Copy + PartialEq>(
    call: &Call<'_>,
    left: &View<L>,
    right: &View<L>,
    order: &[L],
    dims: &[usize],
) -> Result<Tensor> {
    let steps = |view: &View<L>| -> Vec<usize> {
        let step = |label: &L| view.pick(&[*label]).first().map_or(0, |axis| axis.step);
        order.iter().map(step).collect()
    };
    let steps = [steps(left), steps(right)];
    let elements = volume(dims)?;
    let (merged_dims, _) = joined(dims, [&steps[0], &steps[1]]);
    call.charge(elements / merged_dims[merged_dims.len() - 1], RUN_MILLIFUEL)?;
    by_type!(left.tensor.data(), [F32 F64 I8 I16 I32 I64 U8 U16 U32 U64], elements => {
        let right_elements = right.tensor.elements()?;
        let out = strided_products(elements, right_elements, dims, [&steps[0], &steps[1]]);
        Tensor::new(dims, out)
    })
}

/// The row-major tensor of shape `dims` of the products of two operands with the strides `steps`.
fn strided_products<T: MatrixElement>(
    left: &[T],
    right: &[T],
    dims: &[usize],
    steps: [&[usize]; 2],
) -> Vec<T> {
    let mut out = vec![T::default(); dims.iter().product()];
    let mut rest = &mut out[..];
    walk(dims, steps, |StridedSpan { at, step, len }| {
        let (row, tail) = std::mem::take(&mut rest).split_at_mut(len);
        rest = tail;
        vectorised(
            #[inline(always)]
            || {
                for (nth, out) in row.iter_mut().enumerate() {
                    let factor = right[at[1] + nth * step[1]];
                    // Add the product to 0, as a matrix product does, so that -0 becomes 0 here too.
                    *out = left[at[0] + nth * step[0]].fma(factor, T::default());
                }
            },
        );
    });
    out
}
