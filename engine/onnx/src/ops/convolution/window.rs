//! Sliding windows over the spatial axes of a tensor, for pools, convolutions and transposed convolutions. The
//! spatial axes follow those for batch and channel. A tap is one position of the kernel.

use std::ops::Range;

use crate::Dtype;
use crate::call::Call;
use crate::error::{ErrorKind, ModelError, Result, trap, unsupported};
use crate::shape::ELEMENTS_MAX;

/// Largest kernel, stride, dilation or padding, so that indices cannot overflow.
const LENGTH_MAX: usize = 1 << 28;
/// Price of computing which row a tap reads.
const ROW_MILLIFUEL: u64 = 10_000;

/// The windows along one spatial axis. Tap `t` of window `w` lies at `w * stride + t * dilation` of the
/// padded input, which begins with `before` elements of padding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Axis {
    /// The length of the input without padding.
    pub(crate) input: usize,
    /// The number of windows.
    pub(crate) output: usize,
    /// The number of taps of a window.
    pub(crate) kernel: usize,
    pub(crate) stride: usize,
    pub(crate) dilation: usize,
    /// The length of the padding before the input.
    pub(crate) before: usize,
    /// The length of the padding after the input.
    pub(crate) after: usize,
}

impl Axis {
    /// The input index that a tap reads; `None` in the padding.
    #[inline(always)]
    pub(crate) fn input_index(&self, window: usize, tap: usize) -> Option<usize> {
        let padded = window * self.stride + tap * self.dilation;
        padded.checked_sub(self.before).filter(|index| *index < self.input)
    }

    /// The windows in which this tap reads the input rather than padding.
    pub(crate) fn windows(&self, tap: usize) -> Range<usize> {
        within(self.before, self.input, tap * self.dilation, self.stride, self.output)
    }

    /// The taps of this window that read the input rather than padding.
    pub(crate) fn taps(&self, window: usize) -> Range<usize> {
        within(self.before, self.input, window * self.stride, self.dilation, self.kernel)
    }

    /// The taps of this window that read the input or its padding. With `ceil_mode`, the last
    /// window may have further taps past the end of the padding.
    pub(crate) fn padded_taps(&self, window: usize) -> Range<usize> {
        let padded = self.before + self.input + self.after;
        within(0, padded, window * self.stride, self.dilation, self.kernel)
    }

    /// Number of input elements that all windows read, counted once for each window.
    pub(crate) fn reads(&self) -> usize {
        let reads = (0..self.output).map(|window| self.taps(window).len());
        reads.fold(0, usize::saturating_add)
    }

    /// The length from the first to the last tap of a window.
    pub(crate) fn extent(&self) -> usize {
        (self.kernel - 1) * self.dilation + 1
    }

    /// Sets `SAME` padding: one window for every `stride` elements of the input. If the total
    /// padding is odd, `more_before` puts the extra element before the input instead of after it.
    fn pad_same(&mut self, more_before: bool) {
        self.output = self.input.div_ceil(self.stride);
        let reach = self.output.saturating_sub(1) * self.stride + self.extent();
        let padding = reach.saturating_sub(self.input);
        self.after = padding / 2;
        self.before = padding - self.after;
        if !more_before {
            std::mem::swap(&mut self.before, &mut self.after);
        }
    }

    /// Sets `output` to the number of windows that fit. With `round_up` (`ceil_mode`), the last
    /// window may extend past the padding, but is dropped if it begins after the input.
    fn count_windows(&mut self, round_up: bool) -> Result<()> {
        let padded = self.before + self.input + self.after;
        let extent = self.extent();
        let steps = match padded.checked_sub(extent) {
            Some(slack) if round_up => slack.div_ceil(self.stride),
            Some(slack) => slack / self.stride,
            // The window is longer than the padded input, but the negative number of steps rounds
            // up to 0.
            None if round_up && extent - padded < self.stride => 0,
            None => {
                return Err(trap(format!(
                    "the dilated kernel size {extent} exceeds the padded input size {padded}"
                )));
            }
        };
        let begins_after_input = steps * self.stride >= self.before + self.input;
        self.output = steps + usize::from(!(round_up && begins_after_input));
        Ok(())
    }
}

/// The indices `i` below `count` for which `from + i * step` lies within `start..start + len`.
fn within(start: usize, len: usize, from: usize, step: usize, count: usize) -> Range<usize> {
    // Divisions are slow, and the usual step 1 needs none.
    let steps = |length: usize| {
        if step == 1 { length } else { length.div_ceil(step) }
    };
    let first = steps(start.saturating_sub(from)).min(count);
    let end = steps((start + len).saturating_sub(from)).min(count);
    first..end.max(first)
}

/// An output row (`window`), a kernel row (`tap`), and the input row that this pair reads. A row runs along the last
/// spatial axis; rows are numbered in row-major order of the other spatial axes.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct TapRow {
    pub(crate) window: usize,
    pub(crate) tap: usize,
    pub(crate) input_row: usize,
}

/// The windows along all spatial axes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Window {
    pub(crate) axes: Vec<Axis>,
}

impl Window {
    /// Reads `strides`, `dilations`, `pads`, `auto_pad` and `ceil_mode`. `input` and `kernel` are the spatial
    /// dimensions, and must have the same rank. `pads` is ignored unless `auto_pad` is `NOTSET`.
    pub(crate) fn new(call: &Call<'_>, input: &[usize], kernel: &[usize]) -> Result<Self> {
        let mut window = Self::unpadded(call, input, kernel)?;
        let round_up = call.flag("ceil_mode", false);
        let auto_pad = call.text("auto_pad").unwrap_or("NOTSET");
        if auto_pad == "NOTSET" {
            let pads = lengths(call, "pads", 2 * input.len(), 0)?;
            let (before, after) = pads.split_at(input.len());
            for (axis, (before, after)) in window.axes.iter_mut().zip(before.iter().zip(after)) {
                axis.before = *before;
                axis.after = *after;
            }
        }
        for axis in &mut window.axes {
            match auto_pad {
                "NOTSET" | "VALID" => axis.count_windows(round_up)?,
                "SAME_UPPER" => axis.pad_same(false),
                "SAME_LOWER" => axis.pad_same(true),
                other => return Err(unsupported(format!("auto_pad {other:?}"))),
            }
        }
        Ok(window)
    }

    /// Reads `strides` and `dilations`; padding and number of windows are left at zero.
    pub(crate) fn unpadded(call: &Call<'_>, input: &[usize], kernel: &[usize]) -> Result<Self> {
        let rank = input.len();
        if rank == 0 || kernel.len() != rank {
            let why =
                format!("kernel shape {kernel:?} does not match the spatial dimensions {input:?}");
            return Err(trap(why));
        }
        let strides = lengths(call, "strides", rank, 1)?;
        let dilations = lengths(call, "dilations", rank, 1)?;
        let mut values = kernel.iter().chain(&strides).chain(&dilations);
        if !values.all(|length| (1..=LENGTH_MAX).contains(length)) {
            return Err(trap("a kernel size, stride or dilation is zero or too large"));
        }
        // An empty tensor can have longer axes, on which indices could overflow.
        if input.iter().any(|length| *length > ELEMENTS_MAX) {
            return Err(too_long());
        }
        let axes = (0..rank).map(|at| Axis {
            input: input[at],
            output: 0,
            kernel: kernel[at],
            stride: strides[at],
            dilation: dilations[at],
            before: 0,
            after: 0,
        });
        let axes = axes.collect();
        Ok(Self { axes })
    }

    /// Every [`TapRow`] that reads the input rather than padding, sorted by the window's index on the
    /// first axis. The list is built axis by axis: each entry is extended by every pair of a window
    /// and a tap on the next axis.
    pub(crate) fn rows(&self, call: &Call<'_>) -> Result<Vec<TapRow>> {
        let mut rows = vec![TapRow::default()];
        for axis in &self.axes[..self.axes.len() - 1] {
            call.charge(rows.len().max(1).saturating_mul(axis.output), ROW_MILLIFUEL)?;
            let count = rows.len().saturating_mul(axis.reads());
            call.charge(count, ROW_MILLIFUEL)?;
            // A `TapRow` consists of three 64-bit fields.
            call.reserve_scratch(count.saturating_mul(3), Dtype::I64)?;
            let extended = rows.iter().flat_map(|row| {
                let windows = (0..axis.output)
                    .flat_map(|window| axis.taps(window).map(move |tap| (window, tap)));
                windows.map(|(window, tap)| TapRow {
                    window: row.window * axis.output + window,
                    tap: row.tap * axis.kernel + tap,
                    input_row: row.input_row * axis.input
                        + window * axis.stride
                        + tap * axis.dilation
                        - axis.before,
                })
            });
            let mut all = Vec::with_capacity(count);
            all.extend(extended);
            rows = all;
        }
        Ok(rows)
    }

    /// The number of elements of an input channel. The product saturates, because in an empty
    /// tensor each non-empty axis can have up to `ELEMENTS_MAX` elements.
    pub(crate) fn input_elements(&self) -> usize {
        let lengths = self.axes.iter().map(|axis| axis.input);
        lengths.fold(1, usize::saturating_mul)
    }

    /// The number of windows along each axis.
    pub(crate) fn output(&self) -> Vec<usize> {
        self.axes.iter().map(|axis| axis.output).collect()
    }
}

/// Reads the attribute `kernel_shape`, which pools require.
pub(crate) fn kernel_shape(call: &Call<'_>) -> Result<Vec<usize>> {
    let rank = call.short_int_list("kernel_shape")?.map_or(0, <[i64]>::len);
    lengths(call, "kernel_shape", rank, 1)
}

/// The spatial dimensions of a kernel's weights; `kernel_shape` must be equal to them if present.
pub(crate) fn kernel_of<'w>(call: &Call<'_>, weights: &'w [usize]) -> Result<&'w [usize]> {
    let kernel = weights.get(2..).unwrap_or_default();
    if call.int_list("kernel_shape").is_some() && kernel_shape(call)? != kernel {
        return Err(trap(format!("kernel_shape does not match weight shape {weights:?}")));
    }
    Ok(kernel)
}

/// Reads the attribute `name`, which must list `count` lengths. If it is absent or empty, every
/// length is `default`.
pub(crate) fn lengths(
    call: &Call<'_>,
    name: &str,
    count: usize,
    default: usize,
) -> Result<Vec<usize>> {
    let Some(values) = call.int_list(name).filter(|values| !values.is_empty()) else {
        return Ok(vec![default; count]);
    };
    if values.len() != count {
        return Err(trap(format!("{name} has {} values, not {count}", values.len())));
    }
    let length = |value: &i64| match usize::try_from(*value) {
        Ok(length) if length <= LENGTH_MAX => Ok(length),
        Ok(_) => Err(too_long()),
        Err(_) => Err(trap(format!("{name} has the negative value {value}"))),
    };
    values.iter().map(length).collect()
}

fn too_long() -> ModelError {
    ModelError::new(
        ErrorKind::LimitExceeded,
        "an axis, kernel, stride, dilation or pad is too large",
    )
}

#[cfg(test)]
mod tests {
    use super::Axis;

    fn axis(input: usize, kernel: usize, stride: usize, dilation: usize) -> Axis {
        Axis { input, output: 0, kernel, stride, dilation, before: 0, after: 0 }
    }

    #[test]
    fn ranges_agree_with_input_indices() {
        for (before, after) in [(0, 0), (1, 2), (3, 0), (5, 5)] {
            for (kernel, stride, dilation) in [(1, 1, 1), (3, 2, 1), (2, 3, 2), (4, 1, 3)] {
                let mut axis = Axis { before, after, ..axis(7, kernel, stride, dilation) };
                if axis.count_windows(true).is_err() {
                    continue;
                }
                for window in 0..axis.output {
                    for tap in 0..kernel {
                        let inside = axis.input_index(window, tap).is_some();
                        assert_eq!(axis.windows(tap).contains(&window), inside, "{axis:?}");
                        assert_eq!(axis.taps(window).contains(&tap), inside, "{axis:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn rounding_up_drops_a_window_that_begins_after_the_input() {
        let mut rounded = Axis { after: 1, ..axis(4, 1, 4, 1) };
        rounded.count_windows(true).unwrap();
        assert_eq!(rounded.output, 1);
        let mut rounded = axis(7, 2, 2, 1);
        rounded.count_windows(true).unwrap();
        assert_eq!((rounded.output, rounded.padded_taps(3)), (4, 0..1));
        rounded.count_windows(false).unwrap();
        assert_eq!(rounded.output, 3);
    }

    #[test]
    fn one_window_may_be_longer_than_the_input_if_rounded_up() {
        let mut short = axis(2, 3, 2, 1);
        assert!(short.count_windows(false).is_err());
        short.count_windows(true).unwrap();
        assert_eq!((short.output, short.taps(0)), (1, 0..2));
        let mut shorter = axis(2, 4, 2, 1);
        assert!(shorter.count_windows(true).is_err());
    }

    #[test]
    fn same_padding_puts_the_odd_element_after_or_before() {
        let mut same = axis(6, 4, 1, 1);
        same.pad_same(false);
        assert_eq!((same.output, same.before, same.after), (6, 1, 2));
        same.pad_same(true);
        assert_eq!((same.output, same.before, same.after), (6, 2, 1));
        let mut empty = axis(0, 3, 2, 1);
        empty.pad_same(true);
        assert_eq!((empty.output, empty.before + empty.after), (0, 3));
    }
}
