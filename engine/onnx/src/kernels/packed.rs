//! The operands of a matrix product, packed in the order in which the innermost loop reads them: the left one in strips
//! of rows, the right one in panels of columns. A step is one index of the inner dimension. The layout is the same on
//! every processor; instruction sets differ in how many panels they process at a time.

use std::io;
use std::ops::Range;

use super::Matrix;
use crate::Buffer;
use crate::error::Result;
use crate::image::{ImageReader, ImageWriter, Stored};

/// Columns of a panel: 16 f32 fill one cache line, or one 512-bit vector.
pub(super) const PANEL_WIDTH: usize = 16;
/// Maximum number of rows in a strip.
pub(super) const STRIP_HEIGHT: usize = 6;

/// Maximum number of panels that [`Columns::panels`] returns at a time.
pub(super) const PACKED_PANELS_MAX: usize = 16;

/// One row of a panel.
pub(super) type PanelRow = [f32; PANEL_WIDTH];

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

/// The left operand, a `[rows, steps]` matrix, in strips of up to six rows. Each strip is in column-major order.
#[derive(Debug)]
pub(crate) struct Strips<'a> {
    pub(super) rows: usize,
    pub(super) steps: usize,
    data: StripData<'a>,
}

#[derive(Debug)]
enum StripData<'a> {
    Borrowed(&'a [f32]),
    Packed(Buffer<f32>),
}

impl StripData<'_> {
    #[inline(always)]
    fn elements(&self) -> &[f32] {
        match self {
            Self::Borrowed(elements) => elements,
            Self::Packed(elements) => elements,
        }
    }

    fn to_buffer(&self) -> Buffer<f32> {
        match self {
            Self::Borrowed(elements) => elements.to_vec().into(),
            Self::Packed(elements) => elements.clone(),
        }
    }
}

impl<'a> Strips<'a> {
    /// The number of f32 in the packed form of a `[rows, steps]` matrix, including padding.
    pub(crate) fn elements(rows: usize, steps: usize) -> usize {
        padded_rows(rows).saturating_mul(steps)
    }

    pub(crate) fn new(matrix: Matrix<'a, f32>) -> Self {
        let rows = matrix.rows;
        let steps = matrix.columns;
        // A contiguous row is already a strip.
        if rows == 1 && matrix.column_stride == 1 {
            let data = StripData::Borrowed(&matrix.data[..steps]);
            return Self { rows, steps, data };
        }
        let mut data = vec![0.0; Self::elements(rows, steps)];
        for (at, strip) in data.chunks_mut((STRIP_HEIGHT * steps).max(1)).enumerate() {
            let first = at * STRIP_HEIGHT;
            match height(rows - first) {
                1 => pack_rows::<1>(matrix, first, strip),
                2 => pack_rows::<2>(matrix, first, strip),
                4 => pack_rows::<4>(matrix, first, strip),
                _ => pack_rows::<STRIP_HEIGHT>(matrix, first, strip),
            }
        }
        let data = StripData::Packed(data.into());
        Self { rows, steps, data }
    }

    /// The same strips with owned elements.
    pub(crate) fn into_owned(self) -> Strips<'static> {
        let Self { rows, steps, data } = self;
        let data = StripData::Packed(data.to_buffer());
        Strips { rows, steps, data }
    }

    /// The padded height of strip `at`, and its elements for a range of steps, with the shape `[steps, height]`.
    #[inline(always)]
    pub(super) fn strip(&self, at: usize, steps: &Range<usize>) -> (usize, &[f32]) {
        let height = height(self.rows - at * STRIP_HEIGHT);
        let strip = &self.data.elements()[at * STRIP_HEIGHT * self.steps..];
        (height, &strip[steps.start * height..steps.end * height])
    }
}

impl Stored for Strips<'static> {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write(&(self.rows, self.steps))?;
        image.write(&self.data.to_buffer())
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        let (rows, steps) = image.read()?;
        Ok(Self { rows, steps, data: StripData::Packed(image.read()?) })
    }
}

/// The height of the next strip if `rows` rows remain. The last strip may be padded to a height for
/// which `Tile` is compiled.
#[inline(always)]
fn height(rows: usize) -> usize {
    match rows {
        0..=2 => rows,
        3 | 4 => 4,
        _ => STRIP_HEIGHT,
    }
}

/// The number of rows after the last strip has been padded.
fn padded_rows(rows: usize) -> usize {
    (rows / STRIP_HEIGHT * STRIP_HEIGHT).saturating_add(height(rows % STRIP_HEIGHT))
}

/// Multiplications per index of the inner dimension for a `[rows, columns]` output, including those for padding.
pub(crate) fn padded_multiplications(rows: usize, columns: usize) -> usize {
    // `multiply_f32` computes a product with one column as its transpose, which has one row.
    let (rows, columns) = if columns == 1 { (1, rows) } else { (rows, columns) };
    padded_rows(rows).saturating_mul(columns.div_ceil(PANEL_WIDTH).saturating_mul(PANEL_WIDTH))
}

/// Copies `R` rows of `matrix`, from row `first` on, to `strip` in column-major order.
fn pack_rows<const R: usize>(matrix: Matrix<'_, f32>, first: usize, strip: &mut [f32]) {
    // Padding rows repeat the last row; their results are discarded.
    let starts: [usize; R] = std::array::from_fn(|row| (first + row).min(matrix.rows - 1));
    let sources = starts.map(|row| &matrix.data[row * matrix.row_stride..]);
    let (strip, _) = strip.as_chunks_mut::<R>();
    for (step, elements) in strip.iter_mut().enumerate() {
        for (element, source) in elements.iter_mut().zip(&sources) {
            *element = source[step * matrix.column_stride];
        }
    }
}

/// The right operand of a product, read in panels of sixteen columns.
pub(super) trait Columns: Sync {
    /// Whether the panels are already packed, so that `panels` needs no scratch memory.
    const IS_PACKED: bool;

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

    #[inline(always)]
    fn packed_rows(&self) -> &[PanelRow] {
        let count = self.columns.div_ceil(PANEL_WIDTH) * (self.steps + 1);
        &self.data[self.first..].as_chunks().0[..count]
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
            self.first..self.first + self.packed_rows().len() * PANEL_WIDTH,
        )
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        let (steps, columns) = image.read()?;
        Ok(Self { steps, columns, data: image.read()?, first: 0 })
    }
}

impl Columns for Panels {
    const IS_PACKED: bool = true;

    #[inline(always)]
    fn panels<'s>(
        &'s self,
        panels: Range<usize>,
        rows: Range<usize>,
        _: &'s mut [PanelRow],
    ) -> [&'s [PanelRow]; PACKED_PANELS_MAX] {
        let data = self.packed_rows();
        std::array::from_fn(|at| match panels.start + at {
            panel if panel < panels.end => &data[panel * (self.steps + 1)..][rows.clone()],
            _ => &[],
        })
    }
}

impl Columns for Matrix<'_, f32> {
    const IS_PACKED: bool = false;

    #[inline(always)]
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
        let end = self.columns.min(panels.end * PANEL_WIDTH);
        let data = &self.data[rows.start * self.row_stride + first * self.column_stride..];
        if self.column_stride == 1 {
            // Matrix rows are contiguous, so each panel row is one copy of 16 elements.
            for step in 0..steps {
                let source = &data[step * self.row_stride..];
                for panel in 0..panels.len() {
                    let from = &source[panel * PANEL_WIDTH..];
                    let to = panel * (steps + 1) + step;
                    // Elements past the last column are copied too; their results are discarded.
                    match from.first_chunk() {
                        Some(full) => scratch[to] = *full,
                        None => scratch[to][..from.len()].copy_from_slice(from),
                    }
                }
            }
        } else {
            for (at, panel) in scratch.chunks_exact_mut(steps + 1).take(panels.len()).enumerate() {
                let columns = PANEL_WIDTH.min(end - first - at * PANEL_WIDTH);
                let data = &data[at * PANEL_WIDTH * self.column_stride..];
                pack_strided_panel(
                    data,
                    self.column_stride,
                    self.row_stride,
                    columns,
                    &mut panel[..steps],
                );
            }
        }
        split_panels(scratch, steps)
    }
}

/// Packs a panel from a matrix whose rows are not contiguous, such as a transposed one.
#[inline(always)]
fn pack_strided_panel(
    data: &[f32],
    column_stride: usize,
    row_stride: usize,
    columns: usize,
    rows: &mut [PanelRow],
) {
    // Padding columns repeat the last column; their results are discarded.
    let sources: [&[f32]; PANEL_WIDTH] =
        std::array::from_fn(|column| &data[column.min(columns - 1) * column_stride..]);
    if row_stride == 1 {
        // Columns are contiguous: transpose them in blocks of 8 × 8, two across the panel's width.
        let sources = sources.map(|source| &source[..rows.len()]);
        let (blocks, rest) = rows.as_chunks_mut::<8>();
        let done = blocks.len() * 8;
        for (at, block) in blocks.iter_mut().enumerate() {
            for half in 0..2 {
                let mut from = [[0.0; 8]; 8];
                for (from, source) in from.iter_mut().zip(&sources[half * 8..]) {
                    if let Some(chunk) = source[at * 8..].first_chunk() {
                        *from = *chunk;
                    }
                }
                for (step, row) in block.iter_mut().enumerate() {
                    for column in 0..8 {
                        row[half * 8 + column] = from[column][step];
                    }
                }
            }
        }
        for (at, row) in rest.iter_mut().enumerate() {
            *row = std::array::from_fn(|column| sources[column][done + at]);
        }
    } else {
        for (at, row) in rows.iter_mut().enumerate() {
            *row = std::array::from_fn(|column| sources[column][at * row_stride]);
        }
    }
}
