//! Arithmetic of dimensions: volumes, strides, broadcasting, and walks over strided elements.

use crate::error::{ErrorKind, ModelError, Result, trap};
use crate::run::RANK_MAX;

/// Maximum number of elements of a tensor, regardless of the budget. It keeps index arithmetic from
/// overflowing.
pub(crate) const ELEMENTS_MAX: usize = 1 << 34;

/// The number of elements of a tensor with these dimensions. Fails above [`ELEMENTS_MAX`].
pub(crate) fn volume(dims: &[usize]) -> Result<usize> {
    // A zero anywhere makes the tensor empty, whatever the other axes multiply to.
    if dims.contains(&0) {
        return Ok(0);
    }
    let volume = dims.iter().try_fold(1_usize, |volume, dim| {
        volume.checked_mul(*dim).filter(|volume| *volume <= ELEMENTS_MAX)
    });
    volume.ok_or_else(|| {
        // A shape from an attribute can be arbitrarily long, so the message shows only its start.
        let shown = &dims[..dims.len().min(RANK_MAX)];
        let why = format!("a tensor of the shape {shown:?} is too large");
        ModelError::new(ErrorKind::MemoryExceeded, why)
    })
}

/// Converts an `axis` attribute, which may count from the end as a negative number, to the index of the axis.
pub(crate) fn normalize_axis(axis: i64, rank: usize) -> Result<usize> {
    let from_start = if axis < 0 {
        usize::try_from(axis.unsigned_abs()).ok().and_then(|back| rank.checked_sub(back))
    } else {
        usize::try_from(axis).ok().filter(|axis| *axis < rank)
    };
    from_start.ok_or_else(|| trap(format!("axis {axis} is out of range for rank {rank}")))
}

/// Row-major strides, in elements.
pub(crate) fn strides(dims: &[usize]) -> Vec<usize> {
    let mut strides = vec![1_usize; dims.len()];
    for at in (1..dims.len()).rev() {
        // Only the strides of an empty tensor can overflow, and no element is read with them.
        strides[at - 1] = strides[at].wrapping_mul(dims[at].max(1));
    }
    strides
}

/// The common dimensions of two tensors by the broadcasting rule of ONNX and numpy.
pub(crate) fn broadcast(left: &[usize], right: &[usize]) -> Result<Vec<usize>> {
    let rank = left.len().max(right.len());
    // The shorter shape is padded with leading axes of length 1.
    let length =
        |dims: &[usize], at: usize| (at + dims.len()).checked_sub(rank).map_or(1, |at| dims[at]);
    (0..rank)
        .map(|at| match (length(left, at), length(right, at)) {
            (one, other) if one == other || other == 1 => Ok(one),
            (1, other) => Ok(other),
            _ => Err(trap(format!("the shapes {left:?} and {right:?} do not broadcast"))),
        })
        .collect()
}

/// The strides of a tensor that is broadcast to the dimensions `to`: zero along repeated axes.
pub(crate) fn broadcast_strides(dims: &[usize], to: &[usize]) -> Vec<usize> {
    let own_strides = strides(dims);
    let added = to.len() - dims.len();
    let stride = |at: usize| match at.checked_sub(added) {
        Some(at) if dims[at] != 1 => own_strides[at],
        _ => 0,
    };
    (0..to.len()).map(stride).collect()
}

/// A tensor as `[outer, length, inner]`. A line is the `length` elements along the middle axis, which are
/// reduced, normalised or sorted together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lines {
    pub(crate) outer: usize,
    pub(crate) length: usize,
    pub(crate) inner: usize,
}

impl Lines {
    /// The lines along one axis.
    pub(crate) fn along(dims: &[usize], axis: usize) -> Self {
        // The product saturates, because the other axes of an empty tensor can be arbitrarily long.
        let product =
            |dims: &[usize]| dims.iter().fold(1, |all: usize, dim| all.saturating_mul(*dim));
        Self {
            outer: product(&dims[..axis]),
            length: dims[axis],
            inner: product(&dims[axis + 1..]),
        }
    }

    /// The lines that span all `marked` axes. Returns `None` unless the marked axes are adjacent;
    /// axes of length 1 are ignored.
    pub(crate) fn over(dims: &[usize], marked: &[bool]) -> Option<Self> {
        let mut lengths = [1_usize; 3];
        let mut part = 0;
        for (dim, marked) in dims.iter().zip(marked).filter(|(dim, _)| **dim != 1) {
            // `part` is 0 (outer), 1 (length) or 2 (inner), and advances whenever `marked` changes.
            part += usize::from(*marked != (part == 1));
            let length = lengths.get_mut(part)?;
            *length = length.saturating_mul(*dim);
        }
        let [outer, length, inner] = lengths;
        Some(Self { outer, length, inner })
    }

    /// How many lines there are.
    pub(crate) fn count(self) -> usize {
        self.outer.saturating_mul(self.inner)
    }
}

/// One innermost loop of a [`walk`], called a run: `len` elements at a constant stride in each of `N` tensors.
///
/// Negative steps are two's complements: indices are added with wrapping arithmetic.
#[derive(Clone, Copy)]
pub(crate) struct StridedSpan<const N: usize> {
    /// The offset of the run's first element in each tensor.
    pub(crate) at: [usize; N],
    /// The stride of the run in each tensor.
    pub(crate) step: [usize; N],
    /// The number of elements.
    pub(crate) len: usize,
}

/// Merges axes that are contiguous in all `N` tensors and drops those of length 1. Returns the lengths of the remaining
/// axes (at least one), and for each axis its stride in every tensor.
pub(crate) fn joined<const N: usize>(
    dims: &[usize],
    strides: [&[usize]; N],
) -> (Vec<usize>, Vec<[usize; N]>) {
    let mut lengths = vec![1];
    let mut steps = vec![[0; N]];
    for (axis, length) in dims.iter().enumerate().filter(|(_, length)| **length != 1) {
        let step: [usize; N] = std::array::from_fn(|tensor| strides[tensor][axis]);
        let last = lengths.len() - 1;
        let joins = (0..N).all(|tensor| steps[last][tensor] == step[tensor].wrapping_mul(*length));
        // Only the initial placeholder axis has length 1; the first real axis replaces it.
        if lengths[last] == 1 || joins {
            lengths[last] *= length;
            steps[last] = step;
        } else {
            lengths.push(*length);
            steps.push(step);
        }
    }
    (lengths, steps)
}

/// Iterates over the elements of `N` tensors with common dimensions in row-major order, as the longest runs
/// of constant step.
pub(crate) struct StridedSpans<const N: usize> {
    next: Option<StridedSpan<N>>,
    /// The axes outside of a run: their lengths, the strides along them, and the index of the next run.
    lengths: Vec<usize>,
    steps: Vec<[usize; N]>,
    index: Vec<usize>,
}

impl<const N: usize> StridedSpans<N> {
    pub(crate) fn new(dims: &[usize], strides: [&[usize]; N]) -> Self {
        let (mut lengths, mut steps) = match dims.contains(&0) {
            true => (vec![0], vec![[0; N]]),
            false => joined(dims, strides),
        };
        let len = lengths.pop().unwrap_or(0);
        let step = steps.pop().unwrap_or([0; N]);
        Self {
            next: (len > 0).then_some(StridedSpan { at: [0; N], step, len }),
            index: vec![0; lengths.len()],
            lengths,
            steps,
        }
    }

    /// The number of runs. Call it before iterating: it does not count down.
    pub(crate) fn total(&self) -> usize {
        self.next.iter().len() * self.lengths.iter().product::<usize>()
    }

    /// Increments `index` and returns the offsets of the next run, given the offsets `at` of the
    /// current one. Returns `None` after the last run.
    fn advance(&mut self, mut at: [usize; N]) -> Option<[usize; N]> {
        for axis in (0..self.lengths.len()).rev() {
            let length = self.lengths[axis];
            let steps = self.steps[axis];
            self.index[axis] += 1;
            let wraps = self.index[axis] == length;
            for (at, step) in at.iter_mut().zip(steps) {
                *at = at.wrapping_add(step);
                if wraps {
                    *at = at.wrapping_sub(step.wrapping_mul(length));
                }
            }
            if !wraps {
                return Some(at);
            }
            self.index[axis] = 0;
        }
        None
    }
}

impl<const N: usize> Iterator for StridedSpans<N> {
    type Item = StridedSpan<N>;

    fn next(&mut self) -> Option<StridedSpan<N>> {
        let run = self.next?;
        self.next = self.advance(run.at).map(|at| StridedSpan { at, ..run });
        Some(run)
    }
}

/// Calls `visit` for each [`StridedSpan`] of `N` tensors that have the dimensions `dims` and these strides.
pub(crate) fn walk<const N: usize>(
    dims: &[usize],
    strides: [&[usize]; N],
    mut visit: impl FnMut(StridedSpan<N>),
) {
    for run in StridedSpans::new(dims, strides) {
        visit(run);
    }
}

/// Copies the elements at `from + strides · index` for every index within `dims`, in row-major order.
pub(crate) fn gather<T: Clone>(
    elements: &[T],
    dims: &[usize],
    from: usize,
    strides: &[usize],
) -> Vec<T> {
    let mut out = Vec::with_capacity(volume(dims).unwrap_or(0));
    walk(dims, [strides], |StridedSpan { at: [at], step: [step], len }| {
        let first = from.wrapping_add(at);
        match step {
            1 => out.extend_from_slice(&elements[first..first + len]),
            0 => out.extend(std::iter::repeat_n(&elements[first], len).cloned()),
            _ => out.extend(
                (0..len).map(|nth| elements[first.wrapping_add(nth.wrapping_mul(step))].clone()),
            ),
        }
    });
    out
}
