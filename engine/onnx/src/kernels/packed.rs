//! The right operand of a matrix product, packed in panels of columns: the order in which the innermost loop reads
//! it. A step is one index of the inner dimension. The layout is the same on every processor; instruction sets differ
//! in how many panels they process at a time.

use std::io;
use std::ops::Range;

use super::instructions::prefetch;
use super::{Matrix, vectorised_with};
use crate::Buffer;
use crate::error::Result;
use crate::image::{ImageReader, ImageWriter, Stored};

/// Columns of a panel: 16 f32 fill one cache line, or one 512-bit vector.
pub(super) const PANEL_WIDTH: usize = 16;

/// Maximum number of panels that [`Columns::panels`] returns at a time.
pub(crate) const PACKED_PANELS_MAX: usize = 16;

/// One row of a panel.
pub(crate) type PanelRow = [f32; PANEL_WIDTH];

/// Rows aligned to cache lines: reading an unaligned row touches two lines.
#[derive(Debug)]
pub(crate) struct AlignedRows {
    buffer: Vec<f32>,
    /// Index in `buffer` of the first aligned element.
    first: usize,
}

impl AlignedRows {
    const LINE_BYTES: usize = 64;

    pub(crate) fn new(count: usize) -> Self {
        // One more row allows for the alignment.
        let buffer = vec![0.0_f32; (count + 1) * PANEL_WIDTH];
        // `align_offset` may fail and return `usize::MAX`. The remainder then keeps `first` within
        // the spare row; unaligned rows are only slower.
        let first = buffer.as_ptr().align_offset(Self::LINE_BYTES) % PANEL_WIDTH;
        Self { buffer, first }
    }

    pub(super) fn get_mut(&mut self) -> &mut [PanelRow] {
        self.buffer[self.first..].as_chunks_mut().0
    }
}

/// The right operand of a product, read in panels of sixteen columns.
pub(crate) trait Columns: Sync {
    /// The rows from one panel to the next if they are already packed, so that `panels` needs no scratch memory.
    fn packed_rows(&self) -> Option<usize> {
        None
    }

    /// Returns the given rows of up to [`PACKED_PANELS_MAX`] panels, borrowed or packed into `scratch`. `scratch` needs
    /// one spare row per panel: copies of 16 elements may overrun a panel, and panels that are a power of two apart
    /// would evict one another from the L1 cache.
    fn panels<'s>(
        &'s self,
        panels: Range<usize>,
        rows: Range<usize>,
        scratch: &'s mut [PanelRow],
    ) -> [&'s [PanelRow]; PACKED_PANELS_MAX];
}

/// Prefetches what the next group of panels will pack in place of this row. Packing reads more streams than the
/// processor can follow by itself.
#[inline(always)]
pub(super) fn prefetch_next_group(row: &PanelRow) {
    prefetch(row, PACKED_PANELS_MAX);
}

/// Splits `scratch` into panels of `rows` rows, skipping the spare row after each.
#[inline(always)]
pub(super) fn split_panels<R, const N: usize>(scratch: &[R], rows: usize) -> [&[R]; N] {
    let mut panels = scratch.chunks_exact(rows + 1).map(|panel| &panel[..rows]);
    std::array::from_fn(|_| panels.next().unwrap_or_default())
}

/// The right operand of a product, packed once for many products.
#[derive(Debug)]
pub(crate) struct Panels {
    steps: usize,
    columns: usize,
    data: Buffer<f32>,
    /// Index in `data` of the first row; see [`AlignedRows`].
    first: usize,
}

impl Panels {
    /// The number of f32 in the packed form of a matrix, including a spare row per panel and one for alignment.
    pub(crate) fn elements(steps: usize, columns: usize) -> usize {
        let rows = columns.div_ceil(PANEL_WIDTH).saturating_mul(steps + 1);
        rows.saturating_add(1).saturating_mul(PANEL_WIDTH)
    }

    pub(crate) fn new(matrix: Matrix<'_, f32>) -> Self {
        let steps = matrix.rows;
        let columns = matrix.columns;
        let panels = columns.div_ceil(PANEL_WIDTH);
        let mut data = AlignedRows::new(panels * (steps + 1));
        let buffers = data.get_mut().chunks_exact_mut(steps + 1).take(panels);
        for (at, panel) in buffers.enumerate() {
            // `Matrix::panels` packs into its scratch argument, which here is the final storage.
            matrix.panels(at..at + 1, 0..steps, panel);
        }
        Self { steps, columns, data: data.buffer.into(), first: data.first }
    }

    pub(crate) fn as_slice(&self) -> PanelSlice<'_> {
        let rows_per_panel = self.steps + 1;
        let count = self.columns.div_ceil(PANEL_WIDTH) * rows_per_panel;
        PanelSlice { rows: &self.data[self.first..].as_chunks().0[..count], rows_per_panel }
    }

    pub(crate) fn rows(&self) -> usize {
        self.steps
    }

    pub(crate) fn columns(&self) -> usize {
        self.columns
    }
}

impl Stored for Panels {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write(&(self.steps, self.columns))?;
        image.write_weights(
            &self.data,
            self.first..self.first + self.as_slice().rows.len() * PANEL_WIDTH,
        )
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        let (steps, columns) = image.read()?;
        Ok(Self { steps, columns, data: image.read()?, first: 0 })
    }
}

/// Packed panels, one after the other.
pub(crate) struct PanelSlice<'a> {
    pub(super) rows: &'a [PanelRow],
    pub(super) rows_per_panel: usize,
}

impl Columns for PanelSlice<'_> {
    fn packed_rows(&self) -> Option<usize> {
        Some(self.rows_per_panel)
    }

    fn panels<'s>(
        &'s self,
        panels: Range<usize>,
        rows: Range<usize>,
        _: &'s mut [PanelRow],
    ) -> [&'s [PanelRow]; PACKED_PANELS_MAX] {
        std::array::from_fn(|at| match panels.start + at {
            panel if panel < panels.end => &self.rows[panel * self.rows_per_panel..][rows.clone()],
            _ => &[],
        })
    }
}

impl Columns for Matrix<'_, f32> {
    fn panels<'s>(
        &'s self,
        panels: Range<usize>,
        rows: Range<usize>,
        scratch: &'s mut [PanelRow],
    ) -> [&'s [PanelRow]; PACKED_PANELS_MAX] {
        let steps = rows.len();
        if steps == 0 {
            return [&[]; PACKED_PANELS_MAX];
        }
        let first = panels.start * PANEL_WIDTH;
        let part = Matrix {
            data: &self.data[rows.start * self.row_stride + first * self.column_stride..],
            rows: steps,
            columns: self.columns.min(panels.end * PANEL_WIDTH) - first,
            ..*self
        };
        // Lanes past the last column get or keep any numbers; their results are discarded.
        if self.column_stride == 1 {
            vectorised_with(
                #[inline(always)]
                |scratch| pack_rows(part, scratch),
                &mut *scratch,
            );
        } else {
            let starts = (0..part.columns).step_by(PANEL_WIDTH);
            for (start, panel) in starts.zip(scratch.chunks_exact_mut(steps + 1)) {
                let columns = start..part.columns.min(start + PANEL_WIDTH);
                pack_columns(part.transposed().rows_in(columns), panel);
            }
        }
        split_panels(scratch, steps)
    }
}

/// Packs a matrix whose rows are contiguous, so that each row of a panel is one copy of 16 elements.
#[inline(always)]
fn pack_rows(matrix: Matrix<'_, f32>, scratch: &mut [PanelRow]) {
    for step in 0..matrix.rows {
        let source = &matrix.data[step * matrix.row_stride..];
        for panel in 0..matrix.columns.div_ceil(PANEL_WIDTH) {
            let from = &source[panel * PANEL_WIDTH..];
            let to = &mut scratch[panel * (matrix.rows + 1) + step];
            match from.first_chunk() {
                Some(full) => {
                    prefetch_next_group(full);
                    *to = *full;
                }
                None => to[..from.len()].copy_from_slice(from),
            }
        }
    }
}

/// Packs one panel, whose columns are the rows of `columns`.
fn pack_columns(columns: Matrix<'_, f32>, panel: &mut [PanelRow]) {
    if columns.column_stride == 1 {
        return columns.transpose_into(panel.as_flattened_mut(), PANEL_WIDTH);
    }
    for (step, row) in panel[..columns.columns].iter_mut().enumerate() {
        for (column, element) in row[..columns.rows].iter_mut().enumerate() {
            *element = columns.data[column * columns.row_stride + step * columns.column_stride];
        }
    }
}
