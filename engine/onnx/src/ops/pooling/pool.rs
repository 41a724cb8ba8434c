//! Max, average and Lp pooling, of windows and of whole channels.
//!
//! An average is the sum in the order of [`fold_windows`], or of [`sum_of`] for a whole channel, divided by the
//! number of elements. A norm is computed in 64 bits and rounded once.

use super::fold_windows::fold_windows;
use crate::budget::collect_exact;
use crate::call::{Call, to_i64};
use crate::convert::Number;
use crate::dtype::{FLOATS, Types};
use crate::error::{Result, trap, unsupported};
use crate::kernels::{fold, sum_of, vectorised};
use crate::operator::{AttributeSpec, Kind, Operator, attribute, operator};
use crate::ops::convolution::window::{Axis, Window, kernel_shape};
use crate::ops::reduction::merged_axes::charge_folds;
use crate::shape::{Lines, strides, volume};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("MaxPool", |call| call.run_widened(max))
        .types(FLOATS.union(Types::of(&[Dtype::I8, Dtype::U8])))
        .outputs(2)
        .attributes(&[
            KERNEL,
            STRIDES,
            PADS,
            AUTO_PAD,
            attribute("ceil_mode", Kind::Int).since(10),
            attribute("dilations", Kind::Ints).since(10),
            attribute("storage_order", Kind::Int).since(8),
        ]),
    operator("AveragePool", |call| call.run_widened(average)).attributes(&[
        KERNEL,
        STRIDES,
        PADS,
        AUTO_PAD,
        attribute("count_include_pad", Kind::Int),
        attribute("ceil_mode", Kind::Int).since(10),
        attribute("dilations", Kind::Ints).since(19),
    ]),
    operator("LpPool", |call| call.run_widened_to(Dtype::F64, norm))
        .millifuel_per_read(POWER_MILLIFUEL)
        .millifuel_per_write(POWER_MILLIFUEL)
        .attributes(&[
            KERNEL,
            STRIDES,
            PADS,
            AUTO_PAD,
            ORDER,
            attribute("ceil_mode", Kind::Int).since(18),
            attribute("dilations", Kind::Ints).since(18),
        ]),
    operator("GlobalMaxPool", |call| call.run_widened(global_max))
        .millifuel_per_read(100)
        .millifuel_per_write(100),
    operator("GlobalAveragePool", |call| call.run_widened(global_average))
        .millifuel_per_read(100)
        .millifuel_per_write(100),
    operator("GlobalLpPool", |call| call.run_widened_to(Dtype::F64, global_norm))
        .millifuel_per_read(POWER_MILLIFUEL)
        .millifuel_per_write(POWER_MILLIFUEL)
        .attributes(&[ORDER]),
];

const KERNEL: AttributeSpec = attribute("kernel_shape", Kind::Ints);
const STRIDES: AttributeSpec = attribute("strides", Kind::Ints);
const PADS: AttributeSpec = attribute("pads", Kind::Ints);
const AUTO_PAD: AttributeSpec = attribute("auto_pad", Kind::String);
const ORDER: AttributeSpec = attribute("p", Kind::Int);

/// Price of raising an element to a power.
const POWER_MILLIFUEL: u64 = 30_000;
/// Price of comparing an element while searching for the index of the largest.
const SEARCH_MILLIFUEL: u64 = 2_000;

/// Reads the window attributes and reserves the output. Returns the windows and the output shape.
fn windows(call: &Call<'_>) -> Result<(Window, Vec<usize>)> {
    let input = call.input(0)?;
    let (leading_dims, spatial) = split_dims(input)?;
    let window = Window::new(call, spatial, &kernel_shape(call)?)?;
    let dims = [leading_dims, &window.output()].concat();
    call.reserve_output(&dims, input.dtype())?;
    Ok((window, dims))
}

/// Splits the input shape into `[batch, channels]` and the spatial dimensions.
fn split_dims(input: &Tensor) -> Result<(&[usize], &[usize])> {
    let parts = input.dims().split_at_checked(2);
    parts.ok_or_else(|| trap("the input has no batch or channel axis"))
}

fn max(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64 I8 U8], elements => max_of(call, elements))
}

fn max_of<T: Number>(call: &Call<'_>, elements: &[T]) -> Result<Vec<Tensor>> {
    let (window, dims) = windows(call)?;
    let largest = fold_windows(call, &window, elements, lowest(), Number::larger)?;
    let mut indices = None;
    if call.is_output_used(1) {
        call.reserve_output(&dims, Dtype::I64)?;
        indices = Some(Tensor::new(
            dims.clone(),
            indices_of_largest(call, &window, elements, &largest)?,
        )?);
    }
    Ok([Some(Tensor::new(dims, largest)?), indices].into_iter().flatten().collect())
}

/// The lowest value of a type, -∞ if it has one.
fn lowest<T: Number>() -> T {
    T::from_f64(f64::NEG_INFINITY)
}

/// The index in the input of each window's largest element: the first of equal ones in row-major order, -1 for a
/// window within the padding.
fn indices_of_largest<T: Number>(
    call: &Call<'_>,
    window: &Window,
    elements: &[T],
    largest: &[T],
) -> Result<Vec<i64>> {
    let output = window.output();
    // A plane is one channel of one batch entry.
    let planes = largest.len() / volume(&output)?.max(1);
    if planes == 0 {
        return Ok(Vec::new());
    }
    // A window that lies in the padding of one axis reads nothing, but the search still loops over
    // the preceding axes. So each axis counts at least one read per window.
    let reads = window
        .axes
        .iter()
        .map(|axis| axis.reads().max(axis.output))
        .fold(planes, usize::saturating_mul);
    call.charge(reads.saturating_add(largest.len()), SEARCH_MILLIFUEL)?;

    let input_dims: Vec<usize> = window.axes.iter().map(|axis| axis.input).collect();
    let column_major = call.flag("storage_order", false);
    let output_strides = strides(&output);
    let input_strides = strides(&input_dims);
    let plane_len = elements.len() / planes;
    let plane_windows = largest.len() / planes;
    let index_of = |(at, largest): (usize, &T)| {
        let start = at / plane_windows * plane_len;
        let elements = &elements[start..start + plane_len];
        let found = find_in_window(
            &window.axes,
            &output_strides,
            at % plane_windows,
            0,
            elements,
            *largest,
        );
        match found {
            Some(found) if column_major => {
                // Converts the index within the plane from row-major to column-major order.
                let axes = input_dims.iter().zip(&input_strides);
                let index = axes
                    .rev()
                    .fold(0, |index, (length, stride)| index * length + found / stride % length);
                to_i64(start + index)
            }
            Some(found) => to_i64(start + found),
            None => Ok(-1),
        }
    };
    collect_exact(largest.iter().enumerate().map(index_of))
}

/// Finds the first index of a value among the elements of a window, in row-major order.
///
/// Recurses over `axes`. `window` is the window's flat output index within these axes, `strides` are the output
/// strides, and `from` is the flat input index over the preceding axes.
fn find_in_window<T: Number>(
    axes: &[Axis],
    strides: &[usize],
    window: usize,
    from: usize,
    elements: &[T],
    value: T,
) -> Option<usize> {
    let (Some((axis, axes)), Some((stride, strides))) = (axes.split_first(), strides.split_first())
    else {
        let element = elements[from];
        let found = element == value || Number::is_nan(element) && Number::is_nan(value);
        return found.then_some(from);
    };
    let at = window / stride;
    axis.taps(at).find_map(|tap| {
        let from = from * axis.input + axis.input_index(at, tap)?;
        find_in_window(axes, strides, window % stride, from, elements, value)
    })
}

pub(crate) fn average(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => average_of(call, elements))
}

fn average_of<T: Number>(call: &Call<'_>, elements: &[T]) -> Result<Vec<Tensor>> {
    let (window, dims) = windows(call)?;
    let mut out = fold_windows(call, &window, elements, T::default(), Number::plus)?;
    if !out.is_empty() {
        let divisors = divisors::<T>(call, &window)?;
        vectorised(
            #[inline(always)]
            || {
                for plane in out.chunks_exact_mut(divisors.len()) {
                    for (sum, divisor) in plane.iter_mut().zip(&divisors) {
                        *sum = sum.over(*divisor);
                    }
                }
            },
        );
    }
    Ok(vec![Tensor::new(dims, out)?])
}

/// The divisor of each window's sum, in the type of the elements.
fn divisors<T: Number>(call: &Call<'_>, window: &Window) -> Result<Vec<T>> {
    call.reserve_scratch(volume(&window.output())?.saturating_mul(2), T::DTYPE)?;
    let include_pad = call.flag("count_include_pad", false);
    // A window's divisor is the product of its numbers of taps (kernel positions) on each axis.
    let mut divisors = vec![T::from_i64(1)];
    for axis in &window.axes {
        let taps = (0..axis.output).map(|window| match include_pad {
            true => axis.padded_taps(window).len(),
            false => axis.taps(window).len(),
        });
        let taps: Vec<T> = taps.map(|taps| T::from_u64(taps as u64)).collect();
        let mut products = Vec::with_capacity(divisors.len() * taps.len());
        for divisor in &divisors {
            products.extend(taps.iter().map(|taps| divisor.times(*taps)));
        }
        divisors = products;
    }
    Ok(divisors)
}

fn norm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => norm_of(call, elements))
}

fn norm_of<T: Number>(call: &Call<'_>, elements: &[T]) -> Result<Vec<Tensor>> {
    let (window, dims) = windows(call)?;
    let order = order(call)?;
    call.reserve_scratch(elements.len(), Dtype::F64)?;
    let powers: Vec<f64> = elements.iter().map(|element| power(*element, order)).collect();
    call.reserve_scratch(volume(&dims)?, Dtype::F64)?;
    let sums = fold_windows(call, &window, &powers, 0.0, Number::plus)?;
    let norms: Vec<T> = sums.into_iter().map(|sum| root(sum, order)).collect();
    Ok(vec![Tensor::new(dims, norms)?])
}

/// Reads the order `p` of a norm.
fn order(call: &Call<'_>) -> Result<i64> {
    let order = call.int("p").unwrap_or(2);
    if order < 1 {
        return Err(unsupported(format!("the norm p={order}")));
    }
    Ok(order)
}

fn power<T: Number>(element: T, order: i64) -> f64 {
    let magnitude = element.to_f64().abs();
    match order {
        1 => magnitude,
        2 => magnitude * magnitude,
        _ => libm::pow(magnitude, order.to_f64()),
    }
}

fn root<T: Number>(sum: f64, order: i64) -> T {
    T::from_f64(match order {
        1 => sum,
        2 => sum.sqrt(),
        _ => libm::pow(sum, 1.0 / order.to_f64()),
    })
}

fn global_max(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => reduce_channels(call, elements, |channel| {
        fold(channel, lowest(), |element| element, Number::larger)
    }))
}

pub(crate) fn global_average(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => reduce_channels(call, elements, |channel| {
        sum_of(channel, |element| element).over(Number::from_f64(channel.len() as f64))
    }))
}

fn global_norm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let order = order(call)?;
    by_type!(call.input(0)?.data(), [F32 F64], elements => reduce_channels(call, elements, |channel| {
        root(sum_of(channel, |element| power(element, order)), order)
    }))
}

/// Reduces each channel to one element.
fn reduce_channels<T: Number>(
    call: &Call<'_>,
    elements: &[T],
    reduce: impl Fn(&[T]) -> T,
) -> Result<Vec<Tensor>> {
    let (leading_dims, spatial) = split_dims(call.input(0)?)?;
    let dims = [leading_dims, &vec![1; spatial.len()]].concat();
    let channels = call.reserve_output(&dims, T::DTYPE)?;
    let length = volume(spatial)?;
    charge_folds(call, Lines { outer: channels, length, inner: 1 })?;
    let reduced = vectorised(
        #[inline(always)]
        || {
            let channel = |at| reduce(&elements[at * length..][..length]);
            (0..channels).map(channel).collect::<Vec<_>>()
        },
    );
    Ok(vec![Tensor::new(dims, reduced)?])
}
