//! The fuel that matrix products and convolutions cost. Their operators call these functions before
//! they run a kernel.
//!
//! The prices and the counted memory are those of a kernel that packs both operands (copies them into its own
//! layout), and then computes the output in whole tiles, including their padding. Small and narrow products therefore
//! cost more per multiplication. They are rules of the protocol, and stay when a kernel does less. `steps` is the
//! length of the inner (summed) dimension.

use crate::Dtype;
use crate::call::Call;
use crate::error::Result;
use crate::kernels::BlockShape;
use crate::ops::convolution::window_layout::WindowLayout;

/// Price of one multiply-add in the f32 kernel.
pub(crate) const MULTIPLY_MILLIFUEL: u64 = 20;
/// Price of packing one element of an operand.
const PACK_MILLIFUEL: u64 = 200;
/// Writing an output row is charged per `WRITE_CHUNK` elements, the width of the widest tile.
const WRITE_CHUNK: usize = 64;
const WRITE_MILLIFUEL: u64 = 8_000;
/// Price of starting a product, however small.
const PRODUCT_MILLIFUEL: u64 = 300_000;

/// Price of dequantising one blockwise quantised weight, and of multiplying it if there is only one row.
const DEQUANTIZE_MILLIFUEL: u64 = 60;

/// Prices for types without a packed kernel, which are multiplied row by row: per multiplication, and per element of
/// the left operand (each starts a pass over one row of the right operand).
const PLAIN_MILLIFUEL: u64 = 150;
const ROW_MILLIFUEL: u64 = 5_000;

/// Further price of a multiplication without a packed kernel if the right operand is transposed: each may
/// read another cache line.
const STRIDED_MILLIFUEL: u64 = 1_500;

/// The smallest number of adjacent windows to which the kernel applies a sliding filter at once.
const BLOCK: usize = 16;
/// Price of starting one block of windows.
const BLOCK_MILLIFUEL: u64 = 6_000;
/// Price of applying one filter weight (tap) to one block.
const TAP_MILLIFUEL: u64 = 600;

/// For each weight, the inputs of `RUN` adjacent windows are read at once; the price is per such read.
const RUN: usize = 16;
const RUN_MILLIFUEL: u64 = 500;

/// The rows that count for a left operand: strips of six, and a last one of 1, 2, 4 or 6.
pub(crate) fn padded_rows(rows: usize) -> usize {
    rows.saturating_add(usize::from(matches!(rows % 6, 3 | 5)))
}

/// Multiplications per index of the inner dimension for a `[rows, columns]` output, including those for padding.
fn padded_multiplications(rows: usize, columns: usize) -> usize {
    // A product with one column is computed as its transpose, which has one row.
    let (rows, columns) = if columns == 1 { (1, rows) } else { (rows, columns) };
    padded_rows(rows).saturating_mul(columns.div_ceil(BLOCK).saturating_mul(BLOCK))
}

/// Charges for `count` products of a `[rows, steps]` and a `[steps, columns]` matrix. For 8-bit products, callers pass
/// `Dtype::F32`, as the price is the same.
pub(crate) fn charge_products(
    call: &Call<'_>,
    dtype: Dtype,
    count: usize,
    [rows, steps, columns]: [usize; 3],
) -> Result<()> {
    let total = |lengths: &[usize]| lengths.iter().copied().fold(count, usize::saturating_mul);
    call.charge(count, PRODUCT_MILLIFUEL)?;
    // Also without any row, the right operand may be copied.
    call.charge(total(&[steps, columns]), PACK_MILLIFUEL)?;
    if dtype != Dtype::F32 {
        call.charge(total(&[rows, steps]), ROW_MILLIFUEL)?;
        return call.charge(total(&[rows, steps, columns]), PLAIN_MILLIFUEL);
    }
    call.charge(total(&[steps, padded_multiplications(rows, columns)]), MULTIPLY_MILLIFUEL)?;
    call.charge(total(&[rows, steps]), PACK_MILLIFUEL)?;
    call.charge(total(&[rows, columns.div_ceil(WRITE_CHUNK)]), WRITE_MILLIFUEL)
}

/// As [`charge_products`], and reserves memory for one f32 product: a copy of the left operand, and
/// a slice for each row of the output.
pub(crate) fn reserve_products(
    call: &Call<'_>,
    dtype: Dtype,
    count: usize,
    [rows, steps, columns]: [usize; 3],
) -> Result<()> {
    // Without columns the output is empty and the kernel allocates nothing, however many rows
    // there are.
    if dtype == Dtype::F32 && columns > 0 {
        call.reserve_scratch(padded_rows(rows).saturating_mul(steps), dtype)?;
        call.reserve_list::<&[f32]>(rows)?;
    }
    charge_products(call, dtype, count, [rows, steps, columns])
}

/// Charges, in addition to [`charge_products`], for reading a right operand that is transposed and not packed.
pub(crate) fn charge_transposed(
    call: &Call<'_>,
    dtype: Dtype,
    count: usize,
    [rows, steps, columns]: [usize; 3],
) -> Result<()> {
    let steps = count.saturating_mul(steps);
    match dtype {
        // Whole panels are transposed, including their padding.
        Dtype::F32 => call.charge(steps.saturating_mul(columns.max(BLOCK)), PACK_MILLIFUEL),
        _ => call.charge(steps.saturating_mul(rows).saturating_mul(columns), STRIDED_MILLIFUEL),
    }
}

/// As [`reserve_products`], for one product with blockwise quantised weights.
pub(crate) fn reserve_blockwise_product(
    call: &Call<'_>,
    rows: usize,
    weights: BlockShape,
) -> Result<()> {
    let BlockShape { steps, columns, .. } = weights;
    if rows == 1 {
        call.reserve_scratch(columns, Dtype::U8)?;
        call.charge(1, PRODUCT_MILLIFUEL)?;
        return call.charge(steps * weights.padded_columns(), DEQUANTIZE_MILLIFUEL);
    }
    // This kernel pads a single column too.
    reserve_products(call, Dtype::F32, 1, [rows, steps, columns.next_multiple_of(BLOCK)])
}

/// Charges for applying `count` filters of `steps` weights to every window directly, for a
/// convolution that is not computed as a matrix product.
pub(crate) fn charge_slides(
    call: &Call<'_>,
    dtype: Dtype,
    count: usize,
    steps: usize,
    layout: &WindowLayout,
) -> Result<()> {
    // The windows are laid out as `lines` lines of `width` adjacent windows.
    let [lines, width] = layout.lines();
    let blocks = lines.saturating_mul(width.div_ceil(BLOCK));
    let blocks = count.saturating_mul(blocks);
    call.charge(blocks, BLOCK_MILLIFUEL)?;
    // `TAP_MILLIFUEL` is the price for 4-byte elements, and scales with their width.
    let price = TAP_MILLIFUEL * dtype.width() as u64 / 4;
    call.charge(blocks.saturating_mul(steps), price)
}

/// Charges for `count` f32 or 8-bit convolutions, each computed as a `[filters, steps]` by `[steps, windows]` product.
pub(crate) fn charge_windows(
    call: &Call<'_>,
    count: usize,
    [filters, steps]: [usize; 2],
    layout: &WindowLayout,
) -> Result<()> {
    let windows = layout.count();
    charge_products(call, Dtype::F32, count, [filters, steps, windows])?;
    // Packing reads `RUN` windows at a time, plus at most one partial read for each line of windows.
    let runs = windows / RUN + layout.lines()[0];
    let runs = count.saturating_mul(steps).saturating_mul(runs);
    call.charge(runs, RUN_MILLIFUEL)
}
