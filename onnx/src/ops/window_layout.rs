//! Lays out the inputs of convolutions so that adjacent windows read adjacent elements. A line is a row along the last
//! spatial axis, and a tap is one kernel position in one channel. For tap `t`, window `x` of line `l` reads the element
//! at `taps[t] + lines[l] + x`.

use crate::call::Call;
use crate::error::{Result, trap};
use crate::kernels::{SLACK, Windows};
use crate::shape::{strides, volume};

use super::window::{Axis, Window};

/// Prices of computing an offset that windows read, of copying a line, and of each of its elements.
const OFFSET_MILLIFUEL: u64 = 2_000;
const LINE_MILLIFUEL: u64 = 5_000;
const COPY_MILLIFUEL: u64 = 100;

/// The memory layout that windows read: the channels of the input itself, or a copy of them with padding in
/// which elements at the distance of the stride are adjacent.
pub(super) struct WindowLayout {
    taps: Vec<usize>,
    lines: Vec<usize>,
    width: usize,
    channels: usize,
    copy: Option<Padded>,
}

impl WindowLayout {
    /// Needs at least one window. `copied` forces a copy even if the input could be read in place. Counts the
    /// memory of the offsets, but not that of the copy.
    pub(super) fn new(
        call: &Call<'_>,
        window: &Window,
        channels: usize,
        copied: bool,
    ) -> Result<Self> {
        let split = window.axes.split_last();
        let (last, outer) = split.ok_or_else(|| trap("the input has no spatial axes"))?;
        let inside = |axis: &Axis| axis.before == 0 && reach(axis) <= axis.input;
        let copied = copied || last.stride > 1 || !window.axes.iter().all(inside);
        let extent = (last.kernel - 1) * last.dilation + 1;
        let length = |axis: &Axis| if copied { reach(axis) } else { axis.input };
        // In a copy, elements of the last axis with the same index modulo the stride are adjacent. They
        // form a phase, which neighbouring windows read with the same tap.
        let (phases, phase_length) = match copied {
            true => (
                last.stride.min(extent),
                (extent - 1) / last.stride + last.output,
            ),
            false => (1, last.input),
        };
        let lengths: Vec<usize> = outer
            .iter()
            .map(length)
            .chain([phases, phase_length])
            .collect();
        let channel = volume(&lengths)?;
        volume(&[channels, channel])?;
        let steps = strides(&lengths);
        reserve_offsets(call, window, channels, copied)?;

        let mut taps: Vec<usize> = (0..channels).map(|at| at * channel).collect();
        let mut lines = vec![0];
        for (axis, step) in outer.iter().zip(&steps) {
            taps = spread(&taps, axis.kernel, |tap, at| {
                tap + at * axis.dilation * step
            });
            lines = spread(&lines, axis.output, |line, at| {
                line + at * axis.stride * step
            });
        }
        taps = spread(&taps, last.kernel, |tap, at| {
            let distance = at * last.dilation;
            tap + distance % last.stride * phase_length + distance / last.stride
        });
        let mut width = last.output;
        if lines
            .iter()
            .enumerate()
            .all(|(at, line)| *line == at * width)
        {
            // Contiguous lines are merged into one.
            width *= lines.len();
            lines.truncate(1);
        }
        let copy = copied.then(|| Padded::new(window, &steps, channel, phases));
        Ok(Self {
            taps,
            lines,
            width,
            channels,
            copy,
        })
    }

    /// Charges for preparing the layout, and for copying `count` sets of channels.
    pub(super) fn charge(&self, call: &Call<'_>, count: usize) -> Result<()> {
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

    /// The number of lines of windows, and of windows in each.
    pub(super) fn lines(&self) -> [usize; 2] {
        [self.lines.len(), self.width]
    }

    /// The number of windows.
    pub(super) fn count(&self) -> usize {
        self.lines.len() * self.width
    }

    /// The number of elements that the copy takes.
    pub(super) fn copy_elements(&self) -> usize {
        let copy = self.copy.as_ref();
        copy.map_or(0, |copy| self.channels * copy.channel + SLACK)
    }

    /// The windows over some channels of an input. `copy` has [`WindowLayout::copy_elements`] elements, which are
    /// zeros before the first use.
    pub(super) fn windows<'a, T: Copy>(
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
        Windows {
            input,
            taps: &self.taps,
            lines: &self.lines,
            width: self.width,
        }
    }
}

/// Counts the offsets of a layout. Each list is built from a shorter one, so its memory counts twice.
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
struct Padded {
    /// Number of elements of a channel in the copy.
    channel: usize,
    /// Number of elements of a channel in the input.
    input: usize,
    /// Start of each line in the input and in the copy.
    lines: Vec<(usize, usize)>,
    /// The last spatial axis, along which the lines run.
    axis: Axis,
    /// Number of offsets within a stride that are read; the elements of each are adjacent in the copy.
    phases: usize,
    phase_length: usize,
}

impl Padded {
    /// `steps` are the strides of the copy.
    fn new(window: &Window, steps: &[usize], channel: usize, phases: usize) -> Self {
        let outer = window.axes.len() - 1;
        let lines = copied_lines(window, steps);
        let axis = window.axes[outer];
        let input = window.input_elements();
        let phase_length = steps[outer];
        Self {
            channel,
            input,
            lines,
            axis,
            phases,
            phase_length,
        }
    }

    fn copy<T: Copy>(&self, input: &[T], copy: &mut [T]) {
        let channels = input.chunks_exact(self.input.max(1));
        for (input, copy) in channels.zip(copy.chunks_exact_mut(self.channel)) {
            for (from, to) in &self.lines {
                let line = &input[*from..][..self.axis.input];
                for (at, phase) in copy[*to..]
                    .chunks_exact_mut(self.phase_length)
                    .take(self.phases)
                    .enumerate()
                {
                    self.copy_phase(line, at, phase);
                }
            }
        }
    }

    /// Copies the elements of a line whose index, including the padding, is `at` modulo the stride.
    #[inline(always)]
    fn copy_phase<T: Copy>(&self, line: &[T], at: usize, phase: &mut [T]) {
        let Axis { stride, before, .. } = self.axis;
        let first = before.saturating_sub(at).div_ceil(stride);
        let from = line.get(first * stride + at - before..).unwrap_or_default();
        let to = phase.get_mut(first..).unwrap_or_default();
        if stride == 1 {
            let len = from.len().min(to.len());
            to[..len].copy_from_slice(&from[..len]);
        } else {
            let pairs = to.iter_mut().zip(from.iter().step_by(stride));
            pairs.for_each(|(to, from)| *to = *from);
        }
    }
}

/// Starts of the lines of a channel that windows read: in the input, and in a padded copy with the strides
/// `steps`.
fn copied_lines(window: &Window, steps: &[usize]) -> Vec<(usize, usize)> {
    let lengths: Vec<usize> = window.axes.iter().map(|axis| axis.input).collect();
    // An empty channel has nothing to copy, but may have any number of lines.
    if lengths.contains(&0) {
        return Vec::new();
    }
    let own = strides(&lengths);
    let mut lines = vec![(0, 0)];
    for (at, axis) in window.axes[..lengths.len() - 1].iter().enumerate() {
        // Lines that no window reads are not copied.
        let read = axis.input.min(reach(axis).saturating_sub(axis.before));
        lines = spread(&lines, read, |(from, to), index| {
            (
                from + index * own[at],
                to + (index + axis.before) * steps[at],
            )
        });
    }
    lines
}

/// The length from the first element that a window reads to the last one of the last window.
fn reach(axis: &Axis) -> usize {
    (axis.output - 1) * axis.stride + (axis.kernel - 1) * axis.dilation + 1
}

/// Returns `offset(start, i)` for every start and every `i` in `0..count`, with `i` varying fastest.
fn spread<T: Copy>(starts: &[T], count: usize, offset: impl Fn(T, usize) -> T) -> Vec<T> {
    let mut offsets = Vec::with_capacity(starts.len() * count);
    for start in starts {
        offsets.extend((0..count).map(|at| offset(*start, at)));
    }
    offsets
}
