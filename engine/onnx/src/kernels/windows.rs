//! Convolution kernels: packing of input windows for a matrix product (im2col), and direct convolution.
//!
//! A window is the input elements that one output element reads. A tap is one element of the filter. A line is a series
//! of windows that start at consecutive input elements, such as one row of an output image.

use std::ops::Range;

use super::packed::{
    Columns, PACKED_PANELS_MAX, PANEL_WIDTH, PanelRow, prefetch_next_group, split_panels,
};
use super::{MatrixElement, vectorised, vectorised_with};

/// Padding that an input needs at its end, in elements: [`slide`] reads whole vectors past the last window.
pub(crate) const SLACK: usize = 2 * LANES;
/// Minimum number of windows whose sums are computed together.
const LANES: usize = 16;
/// Maximum number of sums that [`slide`] buffers before it copies them to the output.
const SUMS_AT_ONCE: usize = 1 << 12;

/// The windows of a convolution: tap k of window w in line l reads `input[taps[k] + lines[l] + w]`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Windows<'a, T> {
    pub(crate) input: &'a [T],
    pub(crate) taps: &'a [usize],
    pub(crate) lines: &'a [usize],
    /// The number of windows in a line.
    pub(crate) width: usize,
}

impl<T> Windows<'_, T> {
    /// The input offset of each window from number `first` on.
    pub(super) fn starts(&self, first: usize) -> impl Iterator<Item = usize> {
        let lines = self.lines[first / self.width..].iter();
        lines.flat_map(|line| *line..line + self.width).skip(first % self.width)
    }

    /// Packs the windows as a matrix (im2col): every window is a column of a panel with `rows` rows. One more row
    /// follows each panel, so that the excess of a `write` (see below) cannot reach the next panel.
    ///
    /// `write(row, start, to)` fills `to` with that panel row for the adjacent windows from input offset `start` on. It
    /// may write sixteen columns even if there are fewer windows: the excess is overwritten or ignored.
    #[inline(always)]
    pub(super) fn pack<E>(
        &self,
        panels: Range<usize>,
        rows: usize,
        scratch: &mut [[E; PANEL_WIDTH]],
        write: impl Fn(usize, usize, &mut [E]),
    ) {
        let mut next = panels.start;
        let mut rest = scratch;
        while next < panels.end {
            let first = next * PANEL_WIDTH;
            let line = first / self.width;
            let offset = first % self.width;
            // The number of whole panels that fit in the rest of this line.
            let whole = ((self.width - offset) / PANEL_WIDTH).min(panels.end - next);
            let count = whole.max(1);
            let (current, following) = std::mem::take(&mut rest).split_at_mut(count * (rows + 1));
            if whole > 0 {
                // All windows of these panels are adjacent.
                let start = self.lines[line] + offset;
                for row in 0..rows {
                    for (at, panel) in current.chunks_exact_mut(rows + 1).enumerate() {
                        write(row, start + at * PANEL_WIDTH, &mut panel[row]);
                    }
                }
            } else {
                // The panel crosses the end of a line.
                let (runs, run_count) = self.runs(line, offset);
                let elements = current.as_flattened_mut();
                for row in 0..rows {
                    for (column, start) in &runs[..run_count] {
                        write(row, *start, &mut elements[row * PANEL_WIDTH + column..]);
                    }
                }
            }
            next += count;
            rest = following;
        }
    }

    /// Splits the panel that begins at window `offset` of `line` into runs of adjacent windows, one per line. Returns
    /// `(first panel column, input offset)` for each run, and the number of runs.
    #[inline(always)]
    fn runs(&self, mut line: usize, mut offset: usize) -> ([(usize, usize); PANEL_WIDTH], usize) {
        let mut runs = [(0, 0); PANEL_WIDTH];
        let mut count = 0;
        let mut column = 0;
        while column < PANEL_WIDTH && line < self.lines.len() {
            runs[count] = (column, self.lines[line] + offset);
            count += 1;
            column += self.width - offset;
            line += 1;
            offset = 0;
        }
        (runs, count)
    }
}

impl Columns for Windows<'_, f32> {
    fn panels<'s>(
        &'s self,
        panels: Range<usize>,
        rows: Range<usize>,
        scratch: &'s mut [PanelRow],
    ) -> [&'s [PanelRow]; PACKED_PANELS_MAX] {
        let taps = &self.taps[rows];
        vectorised_with(
            #[inline(always)]
            |scratch| {
                self.pack(
                    panels.clone(),
                    taps.len(),
                    scratch,
                    #[inline(always)]
                    |row, start, to| copy_panel_row(&self.input[taps[row] + start..], to),
                );
            },
            &mut *scratch,
        );
        split_panels(scratch, taps.len())
    }
}

/// Copies sixteen elements, or as many as there are.
#[inline(always)]
fn copy_panel_row(from: &[f32], to: &mut [f32]) {
    match (from.first_chunk::<PANEL_WIDTH>(), to.first_chunk_mut::<PANEL_WIDTH>()) {
        (Some(from), Some(to)) => {
            prefetch_next_group(from);
            *to = *from;
        }
        _ => to.iter_mut().zip(from).for_each(|(to, from)| *to = *from),
    }
}

/// Direct convolution with one filter, which is faster than im2col for one channel and few filters.
/// `Conv` also uses it for all f64 inputs. The input must end in [`SLACK`] spare elements.
///
/// Each window's output starts at 0, is updated by `sum = fma(weights[k], window[k], sum)` for
/// ascending k, and then gets the bias added.
pub(crate) fn slide<T: MatrixElement>(
    windows: Windows<'_, T>,
    weights: &[T],
    bias: Option<T>,
    mut out: &mut [T],
) {
    let Windows { lines, width, .. } = windows;
    // Evenly spaced lines with small gaps are computed as one long line; the sums in the gaps are discarded.
    let step = match lines {
        [first, second, ..] => second - first,
        _ => width,
    };
    let lines_at_once = if step < 2 * width { SUMS_AT_ONCE / step } else { 1 };
    let evenly_spaced = lines.chunk_by(|line, next| next - line == step);
    let mut sums = Vec::with_capacity(SUMS_AT_ONCE + LANES);
    for lines in evenly_spaced.flat_map(|lines| lines.chunks(lines_at_once.max(1))) {
        let length = lines[lines.len() - 1] - lines[0] + width;
        // This loop repeats only for a single long line: merged lines always fit in `SUMS_AT_ONCE`.
        for from in (0..length).step_by(SUMS_AT_ONCE) {
            let length = SUMS_AT_ONCE.min(length - from);
            let first = lines[0] + from;
            add_taps(windows, weights, bias, first..first + length, &mut sums);
            for line in lines {
                let width = width.min(length);
                let (row, rest) = std::mem::take(&mut out).split_at_mut(width);
                row.copy_from_slice(&sums[line - lines[0]..][..width]);
                out = rest;
            }
        }
    }
}

/// Fills `sums` for the windows at the input offsets `starts`. It computes whole blocks, so fewer
/// than [`SLACK`] extra sums may follow, which the caller ignores.
fn add_taps<T: MatrixElement>(
    windows: Windows<'_, T>,
    weights: &[T],
    bias: Option<T>,
    starts: Range<usize>,
    sums: &mut Vec<T>,
) {
    sums.clear();
    while sums.len() < starts.len() {
        let from = starts.start + sums.len();
        let remaining = starts.len() - sums.len();
        // One function for each size, so that the sums stay in registers.
        macro_rules! add {
            ($rows:literal) => {{
                let block = vectorised(
                    #[inline(always)]
                    || add_block::<T, $rows>(windows, weights, bias, from),
                );
                sums.extend_from_slice(block.as_flattened());
            }};
        }
        // The largest block has 256 bytes of sums, which fill eight 256-bit registers.
        match size_of::<T>() {
            ..=4 if remaining > 2 * LANES => add!(4),
            8 if remaining > LANES => add!(2),
            _ => add!(1),
        }
    }
}

/// Computes the sums of `N * LANES` adjacent windows, from input offset `from` on.
#[inline(always)]
fn add_block<T: MatrixElement, const N: usize>(
    windows: Windows<'_, T>,
    weights: &[T],
    bias: Option<T>,
    from: usize,
) -> [[T; LANES]; N] {
    let mut sums = [[T::default(); LANES]; N];
    for (weight, tap) in weights.iter().zip(windows.taps) {
        let (rows, _) = windows.input[tap + from..][..N * LANES].as_chunks();
        // Copied first: reading through the slice would keep the sums out of registers.
        let rows: [[T; LANES]; N] = std::array::from_fn(|at| rows[at]);
        for (row, sums) in rows.iter().zip(&mut sums) {
            *sums = add_row(*weight, row, *sums);
        }
    }
    if let Some(bias) = bias {
        for sum in sums.as_flattened_mut() {
            *sum = sum.plus(bias);
        }
    }
    sums
}

#[inline(always)]
fn add_row<T: MatrixElement>(weight: T, row: &[T; LANES], sums: [T; LANES]) -> [T; LANES] {
    std::array::from_fn(|at| weight.fma(row[at], sums[at]))
}
