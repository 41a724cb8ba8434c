//! Products with a right operand whose elements have 2, 4 or 8 bits, quantised in blocks of steps.
//!
//! A weight is `(number − zero point) · scale` in f32, and the product is that of `product`, bit for
//! bit. The weights never exist as a whole: a product with one row, which is what a decoder computes for
//! each token, dequantises them in registers. Others dequantise a few panels at a time.

use std::ops::Range;

use super::instructions::{
    Instructions, prefetch, vectorised_widest, vectorised_with, widest_with,
};
use super::packed::{Columns, PACKED_PANELS_MAX, PANEL_WIDTH, PanelRow, split_panels};
use super::threads::{share_pieces, threads_for};
use super::{Matrix, multiply_stack};
use crate::Buffer;
use crate::image::stored;

/// The panels are padded to a multiple of this, the most that a product with one row reads at a time.
const PANELS_PER_GROUP: usize = 4;
const GROUP_WIDTH: usize = PANELS_PER_GROUP * PANEL_WIDTH;
/// With one row, a weight takes about as long as this many multiplications of a large product.
const ROW_COST_FACTOR: usize = 4;

/// One word for each column of a panel. A word holds the numbers of consecutive steps, lowest bits first.
type Words = [u32; PANEL_WIDTH];

/// The sizes of a blockwise quantised `[steps, columns]` matrix.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockShape {
    pub(crate) steps: usize,
    pub(crate) columns: usize,
    /// 2, 4 or 8.
    pub(crate) bits: usize,
    /// Steps per block, a power of two from 16 on. The last block of a column is padded.
    pub(crate) block: usize,
}

stored!(BlockShape { steps, columns, bits, block });

impl BlockShape {
    /// The number of blocks in a column.
    pub(crate) fn blocks(self) -> usize {
        self.steps.div_ceil(self.block)
    }

    /// The number of columns after padding.
    pub(crate) fn padded_columns(self) -> usize {
        self.columns.next_multiple_of(GROUP_WIDTH)
    }

    /// The number of 32-bit words in a column.
    pub(crate) fn words(self) -> usize {
        self.blocks() * self.block * self.bits / 32
    }

    /// The highest bit of each number in a word. Flipping it subtracts the middle of the number's range, in
    /// two's complement.
    fn highest_bits(self) -> u32 {
        (u32::MAX / ((1 << self.bits) - 1)) << (self.bits - 1)
    }

    /// The number of 32-bit elements in the packed form.
    pub(crate) fn packed_elements(self, has_zeros: bool) -> usize {
        let per_column = self.words() + self.blocks() * (1 + usize::from(has_zeros));
        per_column.saturating_mul(self.padded_columns())
    }
}

/// A blockwise quantised matrix, packed in panels of sixteen columns.
#[derive(Debug)]
pub(crate) struct BlockPanels {
    pub(crate) shape: BlockShape,
    /// `[panels, words, 16]`.
    words: Buffer<u32>,
    /// `[panels, blocks, 16]`.
    scales: Buffer<f32>,
    /// As `scales`. Without them, the middle of the range has been subtracted from the numbers, which are signed.
    zeros: Option<Buffer<f32>>,
}

stored!(BlockPanels { shape, words, scales, zeros });

/// Calls a method whose first two constant parameters are the bits of a number, and whether there are zero points.
macro_rules! by_format {
    ($panels:ident.$method:ident $(::<$more:tt>)? ($($argument:expr),*)) => {
        match ($panels.shape.bits, $panels.zeros.is_some()) {
            (2, false) => $panels.$method::<2, false, $($more)?>($($argument),*),
            (2, true) => $panels.$method::<2, true, $($more)?>($($argument),*),
            (4, false) => $panels.$method::<4, false, $($more)?>($($argument),*),
            (4, true) => $panels.$method::<4, true, $($more)?>($($argument),*),
            (_, false) => $panels.$method::<8, false, $($more)?>($($argument),*),
            (_, true) => $panels.$method::<8, true, $($more)?>($($argument),*),
        }
    };
}

impl BlockPanels {
    /// `numbers` holds [`BlockShape::words`] little-endian words for each column, and `scales` and `zeros`
    /// a value for each block of each column. The default zero point is the middle of the range.
    pub(crate) fn new(
        shape: BlockShape,
        numbers: Buffer<u8>,
        scales: &[f32],
        zeros: Option<&[f32]>,
    ) -> Self {
        let flipped = if zeros.is_some() { 0 } else { shape.highest_bits() };
        let word = |bytes: [u8; 4]| u32::from_le_bytes(bytes) ^ flipped;
        // Zeroed pages take no memory until they are written, and `numbers` shrinks meanwhile.
        let mut words = vec![0; shape.padded_columns() * shape.words()];
        let mut done = 0;
        numbers.drain(size_of::<Words>() * shape.words(), |panels| {
            let (panels, _) = panels.as_chunks();
            interleave(panels, shape.words(), word, &mut words[done..]);
            done += panels.len();
        });
        let per_block = |values: &[f32]| {
            let mut panels = vec![0.0; shape.padded_columns() * shape.blocks()];
            interleave(values, shape.blocks(), |value| value, &mut panels);
            Buffer::from(panels)
        };
        Self { shape, words: words.into(), scales: per_block(scales), zeros: zeros.map(per_block) }
    }

    /// Appends the numbers of a column as [`Self::new`] got them.
    pub(crate) fn numbers_of(&self, column: usize, out: &mut Vec<u8>) {
        let flipped = if self.zeros.is_some() { 0 } else { self.shape.highest_bits() };
        let words = self.panel(column / PANEL_WIDTH).words.iter();
        out.extend(words.flat_map(|words| (words[column % PANEL_WIDTH] ^ flipped).to_le_bytes()));
    }

    /// As [`multiply_stack`].
    pub(crate) fn multiply(
        &self,
        left: &[Matrix<'_, f32>],
        mut out: Vec<&mut [f32]>,
        threads: usize,
    ) {
        match (left, &mut out[..]) {
            ([left], [out]) => self.multiply_row(Instructions::best(), left.row(0), out, threads),
            _ => multiply_stack(left, self, out, threads),
        }
    }

    pub(super) fn multiply_row(
        &self,
        instructions: Instructions,
        left: &[f32],
        out: &mut [f32],
        threads: usize,
    ) {
        let multiplications = left.len().saturating_mul(out.len());
        let threads = threads_for(multiplications.saturating_mul(ROW_COST_FACTOR), threads);
        let groups = out.chunks_mut(GROUP_WIDTH).enumerate().collect();
        share_pieces(groups, threads, |groups| {
            for (group, out) in groups {
                let first = group * PANELS_PER_GROUP;
                // Four vectors of sums hide the latency of an addition, and leave registers for the rest.
                if instructions == Instructions::Avx512 {
                    let sums = widest_with(
                        #[inline(always)]
                        |first| by_format!(self.sums::<PANELS_PER_GROUP>(left, first)),
                        first,
                    );
                    out.copy_from_slice(&sums.as_flattened()[..out.len()]);
                    continue;
                }
                for (first, out) in (first..).step_by(2).zip(out.chunks_mut(2 * PANEL_WIDTH)) {
                    let sums = self.sums_of_pair(left, first);
                    out.copy_from_slice(&sums.as_flattened()[..out.len()]);
                }
            }
        });
    }

    /// The product of one row and two panels, with vectors of up to 256 bits.
    fn sums_of_pair(&self, left: &[f32], first: usize) -> [PanelRow; 2] {
        #[cfg(target_arch = "x86_64")]
        if self.zeros.is_none() {
            let panels = [self.panel(first), self.panel(first + 1)];
            if let Some(sums) = super::blockwise_avx2::sums(self.shape, left, &panels) {
                return sums;
            }
        }
        vectorised_with(
            #[inline(always)]
            |first| by_format!(self.sums::<2>(left, first)),
            first,
        )
    }

    /// The product of one row and `P` panels.
    #[inline(always)]
    fn sums<const BITS: usize, const ZEROS: bool, const P: usize>(
        &self,
        left: &[f32],
        first: usize,
    ) -> [PanelRow; P] {
        let panels: [Panel<'_>; P] = std::array::from_fn(|at| self.panel(first + at));
        let per_word = 32 / BITS;
        let mut sums = [[0.0; PANEL_WIDTH]; P];
        let words_ahead = P * self.shape.words();
        let scales_ahead = P * self.shape.blocks();
        let mut word = 0;
        for (block, left) in left.chunks(self.shape.block).enumerate() {
            let scales: [&PanelRow; P] = std::array::from_fn(|at| &panels[at].scales[block]);
            let zeros: [&PanelRow; P] = std::array::from_fn(|at| &panels[at].zeros[block]);
            // The next call reads the next panels, which are too short for the processor's own prefetching.
            scales.iter().for_each(|scales| prefetch(*scales, scales_ahead));
            for factors in left.chunks(per_word) {
                panels.iter().for_each(|panel| prefetch(&panel.words[word], words_ahead));
                let words: [Words; P] = std::array::from_fn(|at| panels[at].words[word]);
                word += 1;
                for (nth, factor) in factors.iter().enumerate() {
                    for at in 0..P {
                        let row = weights::<BITS, ZEROS>(&words[at], nth, zeros[at], scales[at]);
                        sums[at] = super::tile::add_row(*factor, &row, sums[at]);
                    }
                }
            }
        }
        sums
    }

    /// Writes the weights of one panel, from step `first` on. Prefetches those that are `words_ahead` further on.
    #[inline(always)]
    fn dequantize<const BITS: usize, const ZEROS: bool>(
        &self,
        panel: usize,
        first: usize,
        words_ahead: usize,
        rows: &mut [PanelRow],
    ) {
        let panel = self.panel(panel);
        let per_word = 32 / BITS;
        let block_shift = self.shape.block.ilog2();
        let block_of = |word: usize| (word * per_word) >> block_shift;
        // Whole words have a loop of their own, whose shifts are constants.
        let mut words = rows.chunks_exact_mut(per_word);
        let mut word = first / per_word;
        for rows in &mut words {
            prefetch(&panel.words[word], words_ahead);
            panel.dequantize::<BITS, ZEROS>(word, block_of(word), rows);
            word += 1;
        }
        if let rest @ [_, ..] = words.into_remainder() {
            panel.dequantize::<BITS, ZEROS>(word, block_of(word), rest);
        }
    }

    #[inline(always)]
    fn panel(&self, at: usize) -> Panel<'_> {
        let words = self.shape.words();
        let blocks = self.shape.blocks();
        let zeros = self.zeros.as_ref().unwrap_or(&self.scales);
        Panel {
            words: &self.words.as_chunks().0[at * words..][..words],
            scales: &self.scales.as_chunks().0[at * blocks..][..blocks],
            zeros: &zeros.as_chunks().0[at * blocks..][..blocks],
        }
    }
}

pub(super) struct Panel<'a> {
    pub(super) words: &'a [Words],
    pub(super) scales: &'a [PanelRow],
    /// Not read if the matrix has no zero points.
    zeros: &'a [PanelRow],
}

impl Panel<'_> {
    /// Writes the weights of the first steps of a word.
    #[inline(always)]
    fn dequantize<const BITS: usize, const ZEROS: bool>(
        &self,
        word: usize,
        block: usize,
        rows: &mut [PanelRow],
    ) {
        let words = self.words[word];
        let zeros = self.zeros[block];
        let scales = self.scales[block];
        for (nth, row) in rows.iter_mut().enumerate() {
            *row = weights::<BITS, ZEROS>(&words, nth, &zeros, &scales);
        }
    }
}

/// The weights of a panel at the `nth` step of these words.
#[inline(always)]
fn weights<const BITS: usize, const ZEROS: bool>(
    words: &Words,
    nth: usize,
    zeros: &PanelRow,
    scales: &PanelRow,
) -> PanelRow {
    std::array::from_fn(|at| {
        let highest = words[at] << ((32 - BITS - nth * BITS) % 32);
        let centred = match ZEROS {
            true => (highest >> (32 - BITS)).cast_signed() as f32 - zeros[at],
            false => (highest.cast_signed() >> (32 - BITS)) as f32,
        };
        centred * scales[at]
    })
}

/// Turns `[columns, length]` values into `[panels, length, 16]`. Padding columns are not written.
fn interleave<A: Copy, B>(values: &[A], length: usize, convert: impl Fn(A) -> B, out: &mut [B]) {
    let (rows, _) = out.as_chunks_mut::<PANEL_WIDTH>();
    for (panel, columns) in rows.chunks_mut(length).zip(values.chunks(PANEL_WIDTH * length)) {
        for (at, column) in columns.chunks(length).enumerate() {
            panel.iter_mut().zip(column).for_each(|(row, value)| row[at] = convert(*value));
        }
    }
}

impl Columns for BlockPanels {
    fn panels<'s>(
        &'s self,
        panels: Range<usize>,
        rows: Range<usize>,
        scratch: &'s mut [PanelRow],
    ) -> [&'s [PanelRow]; PACKED_PANELS_MAX] {
        // A block of steps of a product begins at a word.
        debug_assert!(rows.start.is_multiple_of(16));
        let steps = rows.len();
        let words_ahead = panels.len() * self.shape.words();
        for (panel, scratch) in panels.zip(scratch.chunks_exact_mut(steps + 1)) {
            vectorised_widest(
                #[inline(always)]
                |out| by_format!(self.dequantize(panel, rows.start, words_ahead, out)),
                &mut scratch[..steps],
            );
        }
        split_panels(scratch, steps)
    }
}
