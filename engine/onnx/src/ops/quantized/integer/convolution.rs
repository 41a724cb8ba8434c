//! `ConvInteger` and `QLinearConv`: convolutions of quantised 8-bit integers.
//!
//! Both subtract the zero points (`zeros`) and accumulate in wrapping i32. `ConvInteger` returns
//! the sums, and `QLinearConv` requantises them to 8 bits.
//!
//! Most convolutions run as a matrix product whose rows are the filters and whose columns are the
//! input windows; its inner dimension `steps` is the number of weights per filter. If a group has
//! one channel and few filters (depthwise convolution), each filter slides over the channel
//! instead.

use std::sync::Arc;

use super::requantize::{Requantization, ScaleInputs, read_zero_points, zero_at};
use super::{
    Operands, PACK_MILLIFUEL, SCALED, UNSCALED, constant_zeros, run_time_claim, stored_zeros,
};
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, unsupported_type};
use crate::graph::GraphNode;
use crate::image::stored;
use crate::kernels::{
    Byte, ByteProduct, ByteRow, ByteStrips, ConvertSums, scratch_rows, share_pieces, slide,
    subtract_zero_point, threads_for, vectorised,
};
use crate::operator::{Prepared, ReserveFn};
use crate::ops::convolution::conv::{GROUP_OVERHEAD, Group, Sizes};
use crate::ops::convolution::window_layout::WindowLayout;
use crate::ops::linear_algebra::product_cost::{charge_slides, charge_windows};
use crate::shape::volume;
use crate::tensor::by_type;
use crate::{Dtype, Tensor, TensorData};

/// Positions of the scales and the output zero point of `QLinearConv`. The filter scales apply to
/// the rows of the product, and the image scale to its columns.
const SCALES: ScaleInputs = ScaleInputs { rows: 4, columns: 1, output: 6, output_zero_point: 7 };
/// Position of the optional bias of `QLinearConv`, which has one i32 for each filter.
const BIAS: usize = 8;

/// Fixed price per group and image when filters are slid over their channel.
const GROUP_MILLIFUEL: u64 = 200_000;

/// Packed filters minus their zero points, with their original dimensions.
pub(super) struct Filters {
    dims: Vec<usize>,
    groups: Vec<ByteStrips>,
}

stored!(Filters { dims, groups });

impl Filters {
    fn new(groups: i64, weights: &Tensor, zeros: &[i16], claim: ReserveFn<'_>) -> Result<Self> {
        let dims = weights.dims().to_vec();
        let (groups, Group { filters, .. }) = Group::new(groups, &dims)?;
        let steps = volume(&dims[1..])?;
        // Each group stores its packed filters and the sum of each filter.
        let packed = ByteStrips::elements(filters, steps)
            .saturating_add(filters)
            .saturating_add(GROUP_OVERHEAD)
            .saturating_mul(groups);
        // Packing also needs a temporary row of `steps` i16, which is half as many i32.
        claim(packed.saturating_add(steps.div_ceil(2)), Dtype::I32)?;
        let groups = by_type!(weights.data(), [I8 U8], elements => {
            let strips = |group: usize| {
                ByteStrips::new(filters, steps, |row, to| {
                    let row = group * filters + row;
                    subtract_zero_point(&elements[row * steps..][..steps], zero_at(zeros, row), to);
                })
            };
            (0..groups).map(strips).collect()
        });
        Ok(Self { dims, groups })
    }
}

/// Packs the filters at load time if they and their zero points are unshared constants, and if the
/// convolution runs as a matrix product.
pub(super) fn pack_filters(
    node: &GraphNode,
    constants: &mut [Option<Tensor>],
    claim: ReserveFn<'_>,
    operands: Operands,
) -> Prepared {
    let zeros =
        constant_zeros(node, constants, operands, |dims| dims.first().copied().unwrap_or(1))?;
    let weights = constants.get_mut(operands.right)?;
    // Skip empty weights: their size does not bound the number of groups to allocate.
    let tensor = weights.as_ref().filter(|tensor| !tensor.is_empty())?;
    let groups = node.attributes.int("group").unwrap_or(1);
    let (_, group) = Group::new(groups, tensor.dims()).ok()?;
    if !group.is_product() {
        return None;
    }
    let filters = Filters::new(groups, tensor, &zeros, claim).ok()?;
    *weights = None;
    Some(Arc::new(filters))
}

pub(super) fn convolve(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    run(call, UNSCALED, |_| {
        Ok(|_: [usize; 2], sums: &[i32], out: &mut [i32]| out.copy_from_slice(sums))
    })
}

pub(super) fn quantized_convolve(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    match call.input(SCALES.output_zero_point)?.dtype() {
        Dtype::I8 => run::<i8, _>(call, SCALED, |filters| requantizer(call, filters)),
        _ => run::<u8, _>(call, SCALED, |filters| requantizer(call, filters)),
    }
}

/// Returns the function that adds the bias to the sums of `QLinearConv` and requantises them.
fn requantizer<T: Number>(call: &Call<'_>, filters: usize) -> Result<impl ConvertSums<T>> {
    let mut requantization = Requantization::new(call, SCALES, [filters, 1])?;
    if call.optional(BIAS).is_some() {
        call.reserve_scratch(filters, Dtype::I32)?;
        requantization.set_row_biases(call.elements(BIAS)?, filters)?;
    }
    Ok(
        #[inline(always)]
        move |from: [usize; 2], sums: &[i32], out: &mut [T]| requantization.write(from, sums, out),
    )
}

/// Convolves the operands minus their zero points. `make_converter` takes the number of filters and
/// returns the function that converts the i32 sums to output elements.
fn run<T: Number, F: ConvertSums<T>>(
    call: &Call<'_>,
    operands: Operands,
    make_converter: impl FnOnce(usize) -> Result<F>,
) -> Result<Vec<Tensor>> {
    let input = call.input(operands.left)?;
    let packed = call.prepared::<Filters>().ok();
    let dims = match packed {
        Some(packed) => &packed.dims[..],
        None => call.input(operands.right)?.dims(),
    };
    let sizes = Sizes::new(call, input.dims(), dims)?;
    let mut out = vec![T::default(); call.reserve_output(&sizes.dims, T::DTYPE)?];
    call.charge(input.len(), PACK_MILLIFUEL)?;
    let convert_sums = make_converter(dims[0])?;
    let zero = read_zero_points(call, operands.left_zero_point, 1, input.dtype())?[0];
    if !out.is_empty() {
        let packed_now;
        let filters = match packed {
            None if sizes.group.is_product() => {
                packed_now = pack_filters_at_run_time(call, operands)?;
                Some(&packed_now)
            }
            packed => packed,
        };
        if let Some(filters) = filters {
            multiply(call, &sizes, (input, zero), filters, &mut out, convert_sums)?;
        } else {
            let weights = weights_minus_zero_points(call, operands)?;
            by_type!(input.data(), [I8 U8], input => {
                slide_over(call, &sizes, (input, zero), &weights, &mut out, convert_sums)?;
            });
        }
    }
    Ok(vec![Tensor::new(sizes.dims, out)?])
}

/// Packs the filters at run time, if they were not packed at load time.
fn pack_filters_at_run_time(call: &Call<'_>, operands: Operands) -> Result<Filters> {
    let weights = call.input(operands.right)?;
    let zeros =
        read_zero_points(call, operands.right_zero_point, weights.dims()[0], weights.dtype())?;
    let groups = call.int("group").unwrap_or(1);
    Filters::new(groups, weights, &zeros, &mut run_time_claim(call))
}

/// Returns the weights minus their zero points, unpacked, for [`slide_over`].
fn weights_minus_zero_points(call: &Call<'_>, operands: Operands) -> Result<Vec<i32>> {
    let weights = call.input(operands.right)?;
    let filters = weights.dims()[0];
    let zeros = read_zero_points(call, operands.right_zero_point, filters, weights.dtype())?;
    call.reserve_scratch(weights.len(), Dtype::I32)?;
    let steps = weights.len() / filters;
    by_type!(weights.data(), [I8 U8], elements => {
        let rows = elements.chunks_exact(steps.max(1)).enumerate().flat_map(|(at, row)| {
            let zero = i32::from(zero_at(&zeros, at));
            row.iter().map(move |weight| i32::from(*weight) - zero)
        });
        Ok(rows.collect())
    })
}

/// Computes the matrix product of each group's filters and windows.
fn multiply<T: Number>(
    call: &Call<'_>,
    sizes: &Sizes,
    (input, zero): (&Tensor, i16),
    filters: &Filters,
    out: &mut [T],
    convert_sums: impl ConvertSums<T>,
) -> Result<()> {
    let converted: Vec<u8>;
    let (bytes, zeros) = match input.data() {
        TensorData::U8(bytes) => (bytes.as_slice(), stored_zeros::<u8>(&[], &[zero])),
        TensorData::I8(bytes) => {
            call.reserve_scratch(input.len(), Dtype::U8)?;
            converted = bytes.iter().map(|byte| byte.stored()).collect();
            (converted.as_slice(), stored_zeros::<i8>(&[], &[zero]))
        }
        other => return Err(unsupported_type(other.dtype())),
    };
    let Group { channels, filters: group_filters } = sizes.group;
    let force_copy = false;
    let layout = WindowLayout::new(call, &sizes.window, channels, force_copy)?;
    let total_groups = sizes.dims[0].saturating_mul(sizes.groups);
    layout.charge(call, total_groups)?;
    charge_windows(call, total_groups, [group_filters, sizes.steps], &layout)?;
    call.reserve_scratch(layout.copy_elements(), Dtype::U8)?;
    call.reserve_list::<ByteRow>(scratch_rows(sizes.steps))?;
    // Padding has the value of the zero point.
    let padding = u8::try_from(zeros[0]).unwrap_or_default();
    let mut copy = vec![padding; layout.copy_elements()];
    let group_len = bytes.len() / total_groups;
    let outs = out.chunks_exact_mut(group_filters * layout.count());
    for (at, out) in outs.enumerate() {
        let product = ByteProduct {
            left: &filters.groups[at % sizes.groups],
            right: &layout.windows(&bytes[at * group_len..][..group_len], &mut copy),
            zeros: &zeros,
        };
        let first_filter = at % sizes.groups * group_filters;
        let threads = call.budget().threads();
        product.write(
            out,
            threads,
            #[inline(always)]
            |[row, column]: [usize; 2], sums: &[i32], out: &mut [T]| {
                convert_sums([first_filter + row, column], sums, out);
            },
        );
    }
    Ok(())
}

/// Slides each filter over the single channel of its group.
fn slide_over<B: Copy + Sync, T: Number>(
    call: &Call<'_>,
    sizes: &Sizes,
    (input, zero): (&[B], i16),
    weights: &[i32],
    out: &mut [T],
    convert_sums: impl ConvertSums<T>,
) -> Result<()>
where
    i32: From<B>,
{
    // `slide` reads past the last window, and only a copy has spare elements there.
    let channels = 1;
    let force_copy = true;
    let layout = WindowLayout::new(call, &sizes.window, channels, force_copy)?;
    let total_groups = sizes.dims[0].saturating_mul(sizes.groups);
    layout.charge(call, total_groups)?;
    charge_slides(call, Dtype::I32, total_groups * sizes.group.filters, sizes.steps, &layout)?;
    call.charge(total_groups, GROUP_MILLIFUEL)?;
    let windows = layout.count();
    let group_filters = sizes.group.filters;
    let plane = sizes.window.input_elements();
    let threads = threads_for(out.len().saturating_mul(sizes.steps), call.budget().threads());
    let scratch = (layout.copy_elements() + plane).saturating_add(windows);
    call.reserve_scratch(scratch, Dtype::I32)?;
    call.reserve_list::<(usize, &[T])>(total_groups)?;
    let groups: Vec<_> = out.chunks_exact_mut(group_filters * windows).enumerate().collect();
    share_pieces(groups, threads, |groups| {
        let mut copy = vec![0; layout.copy_elements()];
        let mut channel = vec![0; plane];
        let mut sums = vec![0; windows];
        for (at, out) in groups {
            subtract_zero_point(&input[at * plane..][..plane], zero.into(), &mut channel);
            let input_windows = layout.windows(&channel, &mut copy);
            for (filter, out) in
                (at % sizes.groups * group_filters..).zip(out.chunks_exact_mut(windows))
            {
                slide(
                    input_windows,
                    &weights[filter * sizes.steps..][..sizes.steps],
                    None,
                    &mut sums,
                );
                vectorised(
                    #[inline(always)]
                    || convert_sums([filter, 0], &sums, out),
                );
            }
        }
    });
    Ok(())
}
