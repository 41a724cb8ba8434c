//! The price of matrix products and convolutions.
//!
//! A kernel computes whole tiles, even if part of them is dropped, and has to pack both sides first. So small and
//! narrow products cost more for each multiplication.

use super::window_layout::WindowLayout;
use crate::Dtype;
use crate::call::Call;
use crate::error::Result;
use crate::kernels::{Strips, padded_multiplications};

/// Price of a multiplication and addition.
const MULTIPLY_MILLIFUEL: u64 = 20;
/// Price of packing an element of a side.
const SIDE_MILLIFUEL: u64 = 200;
/// Adjacent elements of a row that are written together, and the price of that.
const WRITTEN: usize = 64;
const WRITE_MILLIFUEL: u64 = 8_000;
/// Price of starting a product, however small.
const PRODUCT_MILLIFUEL: u64 = 300_000;

/// Prices for types without a packed kernel, which are multiplied row by row: of a multiplication, and of starting
/// a row of the right side for an element of the left one.
const PLAIN_MILLIFUEL: u64 = 150;
const ROW_MILLIFUEL: u64 = 5_000;

/// Adjacent windows that a filter slides over together, and the prices of such a block and of each weight for it.
const BLOCK: usize = 16;
const BLOCK_MILLIFUEL: u64 = 6_000;
const TAP_MILLIFUEL: u64 = 600;

/// Adjacent windows that are read together for one weight, and the price of that.
const RUN: usize = 16;
const RUN_MILLIFUEL: u64 = 500;

/// Charges for `count` products of matrices with `[rows, steps]` and `[steps, columns]` elements. Bytes cost as much as
/// f32.
pub(super) fn charge_products(
    call: &Call<'_>,
    dtype: Dtype,
    count: usize,
    [rows, steps, columns]: [usize; 3],
) -> Result<()> {
    let all = |lengths: &[usize]| lengths.iter().copied().fold(count, usize::saturating_mul);
    call.charge(count, PRODUCT_MILLIFUEL)?;
    if dtype != Dtype::F32 {
        call.charge(all(&[rows, steps]), ROW_MILLIFUEL)?;
        return call.charge(all(&[rows, steps, columns]), PLAIN_MILLIFUEL);
    }
    call.charge(
        all(&[steps, padded_multiplications(rows, columns)]),
        MULTIPLY_MILLIFUEL,
    )?;
    call.charge(all(&[rows, steps]), SIDE_MILLIFUEL)?;
    call.charge(all(&[steps, columns]), SIDE_MILLIFUEL)?;
    call.charge(all(&[rows, columns.div_ceil(WRITTEN)]), WRITE_MILLIFUEL)
}

/// As [`charge_products`], and counts what the kernel of f32 allocates at most for one of them: the packed left side,
/// and a slice for each row of the output.
pub(super) fn reserve_products(
    call: &Call<'_>,
    dtype: Dtype,
    count: usize,
    [rows, steps, columns]: [usize; 3],
) -> Result<()> {
    // Without columns, there may be any number of rows.
    if dtype == Dtype::F32 && columns > 0 {
        call.reserve_scratch(Strips::elements(rows, steps), dtype)?;
        call.reserve_list::<&[f32]>(rows)?;
    }
    charge_products(call, dtype, count, [rows, steps, columns])
}

/// Charges for sliding `count` filters of `steps` weights over one channel each.
pub(super) fn charge_slides(
    call: &Call<'_>,
    dtype: Dtype,
    count: usize,
    steps: usize,
    layout: &WindowLayout,
) -> Result<()> {
    let [lines, width] = layout.lines();
    let blocks = lines.saturating_mul(width.div_ceil(BLOCK));
    let blocks = count.saturating_mul(blocks);
    call.charge(blocks, BLOCK_MILLIFUEL)?;
    let price = TAP_MILLIFUEL * dtype.width() as u64 / 4;
    call.charge(blocks.saturating_mul(steps), price)
}

/// Charges for `count` products of `filters` of `steps` weights with all windows, of f32 or bytes.
pub(super) fn charge_windows(
    call: &Call<'_>,
    count: usize,
    [filters, steps]: [usize; 2],
    layout: &WindowLayout,
) -> Result<()> {
    let windows = layout.count();
    charge_products(call, Dtype::F32, count, [filters, steps, windows])?;
    // Panels of windows are read in runs.
    let runs = windows / RUN + layout.lines()[0];
    let runs = count.saturating_mul(steps).saturating_mul(runs);
    call.charge(runs, RUN_MILLIFUEL)
}
