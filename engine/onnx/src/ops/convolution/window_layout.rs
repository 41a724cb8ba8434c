//! Lays out the inputs of convolutions so that adjacent windows read adjacent elements. A line is a row along the last
//! spatial axis, and a tap is one kernel position in one channel. For tap `t`, window `x` of line `l` reads the element
//! at `taps[t] + lines[l] + x`.
//!
//! If the last axis has a stride `s` above 1, each line is copied and split into phases: phase `p`
//! holds the elements `p`, `p + s`, `p + 2s`, … of the padded line. One tap of adjacent windows
//! then reads adjacent elements of one phase.

use crate::call::Call;
use crate::error::{Result, trap};
use crate::kernels::{SLACK, Windows};
use crate::shape::{strides, volume};

use super::window::{Axis, Window};

/// Price of computing the offset of a tap or a line.
const OFFSET_MILLIFUEL: u64 = 2_000;
/// Fixed price of copying one phase of a line.
const LINE_MILLIFUEL: u64 = 5_000;
/// Price of each element of the copy.
const COPY_MILLIFUEL: u64 = 100;

/// The memory layout that windows read: either the input itself, or a copy of it that is padded and
/// split into phases.
pub(crate) struct WindowLayout {
    /// The offset of each tap within a window.
    taps: Vec<usize>,
    /// The offset of the first window of each line.
    lines: Vec<usize>,
    /// The number of windows in a line.
    width: usize,
    channels: usize,
    /// `None` if the input is read in place.
    copy: Option<PaddedCopy>,
}

impl WindowLayout {
    /// Computes the layout for `channels` channels; `window` must have at least one output element.
    /// `force_copy` is for the sliding kernel, which reads up to [`SLACK`] elements past the last
    /// window: only a copy has that space. Reserves memory for the offsets; the caller reserves it
    /// for the copy.
    pub(crate) fn new(
        call: &Call<'_>,
        window: &Window,
        channels: usize,
        force_copy: bool,
    ) -> Result<Self> {
        let split = window.axes.split_last();
        let (last, outer) = split.ok_or_else(|| trap("the input has no spatial axes"))?;
        let reads_no_padding = |axis: &Axis| axis.before == 0 && reach(axis) <= axis.input;
        let copied = force_copy || last.stride > 1 || !window.axes.iter().all(reads_no_padding);
        let extent = (last.kernel - 1) * last.dilation + 1;
        let length = |axis: &Axis| if copied { reach(axis) } else { axis.input };
        // A window that is shorter than the stride reads only the first `extent` phases.
        let (phases, phase_length) = match copied {
            true => (last.stride.min(extent), (extent - 1) / last.stride + last.output),
            false => (1, last.input),
        };
        let lengths: Vec<usize> = outer.iter().map(length).chain([phases, phase_length]).collect();
        let channel_len = volume(&lengths)?;
        // Fails if all channels together exceed the maximum size of a tensor.
        volume(&[channels, channel_len])?;
        let steps = strides(&lengths);
        reserve_offsets(call, window, channels, copied)?;

        let mut taps: Vec<usize> = (0..channels).map(|at| at * channel_len).collect();
        let mut lines = vec![0];
        for (axis, step) in outer.iter().zip(&steps) {
            taps = expand_offsets(&taps, axis.kernel, |tap, at| tap + at * axis.dilation * step);
            lines = expand_offsets(&lines, axis.output, |line, at| line + at * axis.stride * step);
        }
        taps = expand_offsets(&taps, last.kernel, |tap, at| {
            let distance = at * last.dilation;
            tap + distance % last.stride * phase_length + distance / last.stride
        });
        let mut width = last.output;
        if lines.iter().enumerate().all(|(at, line)| *line == at * width) {
            // Contiguous lines are merged into one.
            width *= lines.len();
            lines.truncate(1);
        }
        let copy = copied.then(|| PaddedCopy::new(window, &steps, channel_len, phases));
        Ok(Self { taps, lines, width, channels, copy })
    }

    /// Charges for preparing the layout, and for copying all its channels `count` times.
    pub(crate) fn charge(&self, call: &Call<'_>, count: usize) -> Result<()> {
        let offsets = self.taps.len().saturating_add(self.lines.len());
        call.charge(offsets, OFFSET_MILLIFUEL)?;
        if let Some(copy) = &self.copy {
            let lines = copy.lines.len() * copy.phases;
            let lines = count.saturating_mul(self.channels).saturating_mul(lines);
            call.charge(lines, LINE_MILLIFUEL)?;
            call.charge(count.saturating_mul(self.copy_elements()), COPY_MILLIFUEL)?;
        }
        Ok(())
    }

    /// Returns `[number of lines, windows per line]`.
    pub(crate) fn lines(&self) -> [usize; 2] {
        [self.lines.len(), self.width]
    }

    /// The number of windows.
    pub(crate) fn count(&self) -> usize {
        self.lines.len() * self.width
    }

    /// The number of elements of the copy, or 0 if the input is read in place.
    pub(crate) fn copy_elements(&self) -> usize {
        let copy = self.copy.as_ref();
        copy.map_or(0, |copy| self.channels * copy.channel_len + SLACK)
    }

    /// Returns the windows over `input`, after copying it to `copy` if the layout needs a copy.
    /// `copy` must have [`WindowLayout::copy_elements`] elements and be initialised with the
    /// padding value, because the padding is never written.
    pub(crate) fn windows<'a, T: Copy>(
        &'a self,
        input: &'a [T],
        copy: &'a mut [T],
    ) -> Windows<'a, T> {
        let input = match &self.copy {
            Some(padded) => {
                padded.copy(input, copy);
                copy
            }
            None => input,
        };
        Windows { input, taps: &self.taps, lines: &self.lines, width: self.width }
    }
}

/// Reserves memory for the offset lists of a layout. Each list is built from a shorter one, so
/// twice its size is reserved.
fn reserve_offsets(call: &Call<'_>, window: &Window, channels: usize, copied: bool) -> Result<()> {
    let product = |axes: &[Axis], length: fn(&Axis) -> usize| {
        axes.iter().map(length).fold(2, usize::saturating_mul)
    };
    let outer = &window.axes[..window.axes.len() - 1];
    let taps = product(&window.axes, |axis| axis.kernel).saturating_mul(channels);
    call.reserve_list::<usize>(taps)?;
    call.reserve_list::<usize>(product(outer, |axis| axis.output))?;
    if copied && window.input_elements() > 0 {
        call.reserve_list::<(usize, usize)>(product(outer, |axis| axis.input))?;
    }
    Ok(())
}

/// How channels are copied to the padded layout.
struct PaddedCopy {
    /// Number of elements of a channel in the copy.
    channel_len: usize,
    /// Number of elements of a channel in the input.
    input_len: usize,
    /// Start of each line in the input and in the copy.
    lines: Vec<(usize, usize)>,
    /// The last spatial axis, along which the lines run.
    axis: Axis,
    /// The number of phases of each line that windows read.
    phases: usize,
    phase_length: usize,
}

impl PaddedCopy {
    /// `steps` are the strides of the copy.
    fn new(window: &Window, steps: &[usize], channel_len: usize, phases: usize) -> Self {
        let outer = window.axes.len() - 1;
        let lines = copied_lines(window, steps);
        let axis = window.axes[outer];
        let input_len = window.input_elements();
        let phase_length = steps[outer];
        Self { channel_len, input_len, lines, axis, phases, phase_length }
    }

    fn copy<T: Copy>(&self, input: &[T], copy: &mut [T]) {
        let channels = input.chunks_exact(self.input_len.max(1));
        for (input, copy) in channels.zip(copy.chunks_exact_mut(self.channel_len)) {
            for (from, to) in &self.lines {
                let line = &input[*from..][..self.axis.input];
                for (at, phase) in
                    copy[*to..].chunks_exact_mut(self.phase_length).take(self.phases).enumerate()
                {
                    self.copy_phase(line, at, phase);
                }
            }
        }
    }

    /// Fills phase number `at` with the elements of `line` whose index in the padded line is `at`
    /// modulo the stride.
    #[inline(always)]
    fn copy_phase<T: Copy>(&self, line: &[T], at: usize, phase: &mut [T]) {
        let Axis { stride, before, .. } = self.axis;
        let leading_padding = before.saturating_sub(at).div_ceil(stride);
        let start = leading_padding * stride + at - before;
        let from = line.get(start..).unwrap_or_default();
        let to = phase.get_mut(leading_padding..).unwrap_or_default();
        if stride == 1 {
            let len = from.len().min(to.len());
            to[..len].copy_from_slice(&from[..len]);
        } else if stride == 2 {
            // A constant stride lets the compiler use vectors.
            let (pairs, rest) = from.as_chunks::<2>();
            to.iter_mut().zip(pairs).for_each(|(to, [from, _])| *to = *from);
            to.iter_mut().skip(pairs.len()).zip(rest).for_each(|(to, from)| *to = *from);
        } else {
            let pairs = to.iter_mut().zip(from.iter().step_by(stride));
            pairs.for_each(|(to, from)| *to = *from);
        }
    }
}

/// For each line of a channel that windows read, returns its offset in the input and its offset in
/// the padded copy, whose strides are `steps`.
fn copied_lines(window: &Window, steps: &[usize]) -> Vec<(usize, usize)> {
    let lengths: Vec<usize> = window.axes.iter().map(|axis| axis.input).collect();
    // An empty channel has nothing to copy, but may have any number of lines.
    if lengths.contains(&0) {
        return Vec::new();
    }
    let input_strides = strides(&lengths);
    let mut lines = vec![(0, 0)];
    for (at, axis) in window.axes[..lengths.len() - 1].iter().enumerate() {
        // Lines that no window reads are not copied.
        let read = axis.input.min(reach(axis).saturating_sub(axis.before));
        lines = expand_offsets(&lines, read, |(from, to), index| {
            (from + index * input_strides[at], to + (index + axis.before) * steps[at])
        });
    }
    lines
}

/// The length of the padded axis that the windows span, from the first tap to the last.
fn reach(axis: &Axis) -> usize {
    (axis.output - 1) * axis.stride + (axis.kernel - 1) * axis.dilation + 1
}

/// Returns `offset(start, i)` for every start and every `i` in `0..count`, with `i` varying fastest.
fn expand_offsets<T: Copy>(starts: &[T], count: usize, offset: impl Fn(T, usize) -> T) -> Vec<T> {
    let mut offsets = Vec::with_capacity(starts.len() * count);
    for start in starts {
        offsets.extend((0..count).map(|at| offset(*start, at)));
    }
    offsets
}
