//! Sums and other reductions in an order that does not depend on the vector width: element i is added to accumulator
//! ("lane") i mod 8, and the lanes are combined as `((0+4)+(2+6))+((1+5)+(3+7))`. A line is the 1-D slice of a tensor
//! along the reduced axis.

use super::vectorised;
use crate::convert::Number;
use crate::shape::Lines;

pub(super) const LANES: usize = 8;
/// The number of adjacent strided lines that are reduced together; their lanes fit in the L1 cache.
const COLUMNS_AT_ONCE: usize = 256;

/// Sums the elements of an iterator in the order that the module documentation defines.
#[inline(always)]
pub(crate) fn sum<T: Number>(elements: impl IntoIterator<Item = T>) -> T {
    let mut lanes = [T::default(); LANES];
    for (at, element) in elements.into_iter().enumerate() {
        let lane = &mut lanes[at % LANES];
        *lane = lane.plus(element);
    }
    join_rows(&mut lanes, T::plus);
    lanes[0]
}

/// Sums `value(element)` over a slice. Call it within [`vectorised`].
#[inline(always)]
pub(crate) fn sum_of<T: Copy, A: Number>(line: &[T], value: impl Fn(T) -> A) -> A {
    fold(line, A::default(), value, A::plus)
}

/// Reduces a slice: each lane starts as `start` and is updated by `lane = join(lane, value(element))`.
/// Call it within [`vectorised`].
#[inline(always)]
pub(crate) fn fold<T: Copy, A: Copy>(
    line: &[T],
    start: A,
    value: impl Fn(T) -> A,
    join: impl Fn(A, A) -> A,
) -> A {
    let mut lanes = [start; LANES];
    let (chunks, rest) = line.as_chunks::<LANES>();
    for chunk in chunks {
        for (lane, element) in lanes.iter_mut().zip(chunk) {
            *lane = join(*lane, value(*element));
        }
    }
    for (lane, element) in lanes.iter_mut().zip(rest) {
        *lane = join(*lane, value(*element));
    }
    join_rows(&mut lanes, join);
    lanes[0]
}

/// Reduces `rows`, of shape `[8, width]`, into its first row by joining the second half of the rows
/// to the first half three times.
#[inline(always)]
pub(super) fn join_rows<A: Copy>(rows: &mut [A], join: impl Fn(A, A) -> A) {
    let width = rows.len() / LANES;
    for half in [4 * width, 2 * width, width] {
        let (kept, joined) = rows.split_at_mut(half);
        for (kept, joined) in kept.iter_mut().zip(joined) {
            *kept = join(*kept, *joined);
        }
    }
}

/// Reduces every line of a tensor as [`fold`] does.
pub(crate) fn fold_lines<T: Copy, A: Copy>(
    elements: &[T],
    lines: Lines,
    start: A,
    value: impl Fn(T) -> A + Copy,
    join: impl Fn(A, A) -> A + Copy,
) -> Vec<A> {
    if elements.is_empty() {
        return vec![start; lines.count()];
    }
    let (length, inner) = match lines.length {
        // With lines of length 1, treat the whole tensor as one row, so that the loop vectorises.
        1 => (1, lines.count()),
        length => (length, lines.inner),
    };
    let mut out = Vec::with_capacity(lines.count());
    if inner == 1 {
        // `extend` would not be inlined, and so not be compiled for these instructions.
        vectorised(
            #[inline(always)]
            || {
                for line in elements.chunks_exact(length) {
                    out.push(fold(line, start, value, join));
                }
            },
        );
        return out;
    }
    // Strided lines are the columns of `[length, inner]` blocks, and are reduced side by side.
    let mut lanes = vec![start; LANES * inner.min(COLUMNS_AT_ONCE)];
    for block in elements.chunks_exact(length * inner) {
        for from in (0..inner).step_by(COLUMNS_AT_ONCE) {
            let width = COLUMNS_AT_ONCE.min(inner - from);
            let lanes = &mut lanes[..LANES * width];
            vectorised(
                #[inline(always)]
                || {
                    lanes.fill(start);
                    fold_columns(&block[from..], inner, lanes, value, join);
                    join_rows(lanes, join);
                    out.extend_from_slice(&lanes[..width]);
                },
            );
        }
    }
    out
}

/// Reduces adjacent columns: input row i is joined to row i mod 8 of `lanes`, which has the shape `[8, width]`. Input
/// rows begin `step` elements apart.
#[inline(always)]
fn fold_columns<T: Copy, A: Copy>(
    rows: &[T],
    step: usize,
    lanes: &mut [A],
    value: impl Fn(T) -> A,
    join: impl Fn(A, A) -> A,
) {
    let width = lanes.len() / LANES;
    // If the rows are contiguous, eight of them are processed as one slice.
    let stride = if width == step { LANES * width } else { step };
    for (at, row) in rows.chunks(stride).enumerate() {
        let lanes = match width == step {
            true => &mut *lanes,
            false => &mut lanes[at % LANES * width..][..width],
        };
        for (lane, element) in lanes.iter_mut().zip(row) {
            *lane = join(*lane, value(*element));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers whose sum depends on the order in which they are added.
    fn numbers(count: usize) -> Vec<f32> {
        let mut state = 1_u32;
        let next = || {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            f32::from_bits(0x3000_0000 | state >> 4)
        };
        std::iter::repeat_with(next).take(count).collect()
    }

    #[test]
    fn lines_are_summed_in_the_same_order_along_every_axis() {
        for (outer, length, inner) in [(2, 1, 3), (1, 7, 5), (3, 8, 1), (2, 29, 2), (2, 45, 600)] {
            let lines = Lines { outer, length, inner };
            let elements = numbers(outer * length * inner);
            let sums = fold_lines(&elements, lines, 0.0, |x| x, f32::plus);
            for (at, found) in sums.iter().enumerate() {
                let first = at / inner * length * inner + at % inner;
                let line: Vec<f32> =
                    (0..length).map(|index| elements[first + index * inner]).collect();
                let mut lanes = [0.0_f32; 8];
                for (index, element) in line.iter().enumerate() {
                    lanes[index % 8] += element;
                }
                let [a, b, c, d, e, f, g, h] = lanes;
                let expected = ((a + e) + (c + g)) + ((b + f) + (d + h));
                assert_eq!(found.to_bits(), expected.to_bits(), "{lines:?} {at}");
                assert_eq!(sum(line.clone()).to_bits(), expected.to_bits());
                assert_eq!(sum_of(&line, |x| x).to_bits(), expected.to_bits());
            }
        }
    }
}
