//! The operators for layer, RMS, instance, group, mean-variance and Lp normalisation.
//!
//! A line is a set of elements that are normalised together (see `Lines`). A row is a line that is
//! contiguous in memory.

use crate::call::{Call, to_usize};
use crate::convert::{Number, narrow, widen};
use crate::error::{Result, bad_model, trap, unsupported};
use crate::kernels::{change_lines, sum_of, vectorised};
use crate::operator::{AttributeSpec, Kind, Operator, OperatorFn, attribute, operator};
use crate::shape::{Lines, broadcast, broadcast_strides, gather, normalize_axis, volume};
use crate::tensor::{TensorData, by_type, unshared};
use crate::{Dtype, Tensor};

use super::merged_axes::{marked_axes, merge_axes, unmerged_strides};
use super::softmax::LINE_MILLIFUEL;
use crate::ops::layout::view::copy_strided;

pub(crate) const OPERATORS: &[Operator] = &[
    // Standard since operator set 17, but onnxruntime accepts it in every set.
    operator("LayerNormalization", |call| in_f32(call, X, layer_norm))
        .inputs(2, 3)
        .outputs(3)
        .attributes(ROW_ATTRIBUTES)
        .millifuel_per_write(900),
    // The standard gives this output the type of the scale, not that of `X`.
    operator("RMSNormalization", |call| in_f32(call, SCALE, rms_norm))
        .since(23)
        .inputs(2, 2)
        .attributes(ROW_ATTRIBUTES)
        .millifuel_per_write(700),
    // onnxruntime's name for `RMSNormalization`, also in the default domain.
    operator("SimplifiedLayerNormalization", |call| in_f32(call, SCALE, rms_norm))
        .inputs(2, 2)
        .attributes(ROW_ATTRIBUTES)
        .millifuel_per_write(700),
    operator("InstanceNormalization", |call| call.run_widened(instance_norm))
        .inputs(3, 3)
        .attributes(&[attribute("epsilon", Kind::Float)])
        .millifuel_per_write(900),
    operator("GroupNormalization", |call| in_f32(call, X, group_norm))
        .since(18)
        .inputs(3, 3)
        .attributes(&[
            attribute("epsilon", Kind::Float),
            attribute("num_groups", Kind::Int),
            attribute("stash_type", Kind::Int).since(21),
        ])
        .millifuel_per_write(900),
    operator("MeanVarianceNormalization", |call| call.run_widened(mean_variance_norm))
        .since(9)
        .attributes(&[attribute("axes", Kind::Ints), attribute("epsilon", Kind::Float).since(29)])
        .millifuel_per_write(1_500),
    operator("LpNormalization", |call| call.run_widened(lp_norm))
        .attributes(&[attribute("axis", Kind::Int), attribute("p", Kind::Int)])
        .millifuel_per_write(1_000),
];

/// Positions of the first two inputs, with the standard's names.
const X: usize = 0;
const SCALE: usize = 1;

const ROW_ATTRIBUTES: &[AttributeSpec] = &[
    attribute("axis", Kind::Int),
    attribute("epsilon", Kind::Float),
    attribute("stash_type", Kind::Int),
];

/// Calls `run` with all floating-point inputs, even f64, converted to f32, and converts its first
/// output to the type of the input at position `like`. The attribute `stash_type` is the type to
/// compute in; only its default, 1 (f32), is supported.
pub(crate) fn in_f32(call: &mut Call<'_>, like: usize, run: OperatorFn) -> Result<Vec<Tensor>> {
    match call.int("stash_type") {
        None | Some(1) => {}
        Some(other) => return Err(unsupported(format!("the stash_type {other}"))),
    }
    let dtype = call.input(like)?.dtype();
    for at in 0..call.inputs.len() {
        let Some(input) = call.inputs[at].take_if(|input| input.dtype() != Dtype::F32) else {
            continue;
        };
        call.reserve_scratch(input.len(), Dtype::F32)?;
        call.inputs[at] = Some(match input.data() {
            TensorData::F64(elements) => Tensor::new(input.dims(), converted::<_, f32>(elements))?,
            _ => widen(input)?,
        });
    }
    let mut outputs = run(call)?;
    if dtype != Dtype::F32 {
        let output = outputs.remove(0);
        call.reserve_scratch(output.len(), dtype)?;
        let output = match dtype {
            Dtype::F64 => Tensor::new(output.dims(), converted::<f32, f64>(output.elements()?))?,
            _ => narrow(output, dtype)?,
        };
        outputs.insert(0, output);
    }
    Ok(outputs)
}

fn converted<T: Number, U: Number>(elements: &[T]) -> Vec<U> {
    elements.iter().map(|element| U::from_f64(element.to_f64())).collect()
}

/// Subtracts the mean from a row, and returns the mean and the variance.
///
/// The mean is summed in f64. In f32, the mean of a constant row could differ from its elements by
/// a rounding error, which the division by `√(variance + epsilon)` magnifies several hundred times.
#[inline(always)]
fn centre<T: Number>(row: &mut [T]) -> (T, T) {
    let count = T::from_f64(row.len() as f64);
    let mean = T::from_f64(sum_of(row, T::to_f64) / row.len() as f64);
    for element in &mut *row {
        *element = element.minus(mean);
    }
    (mean, sum_of(row, |x: T| x.times(x)).over(count))
}

/// `1 / √(mean_square + epsilon)`, computed in 64 bits and rounded once.
fn inverse_sqrt<T: Number>(mean_square: T, epsilon: f32) -> T {
    T::from_f64(1.0 / (mean_square.to_f64() + f64::from(epsilon)).sqrt())
}

fn epsilon(call: &Call<'_>) -> f32 {
    call.float("epsilon").unwrap_or(1e-5)
}

/// `LayerNormalization`. A row is the elements of the axes from `axis` on. Returns the result, and
/// the mean and the inverse standard deviation of each row.
fn layer_norm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let dims = call.input(0)?.dims().to_vec();
    let epsilon = epsilon(call);
    let axis = normalize_axis(call.int("axis").unwrap_or(-1), dims.len())?;
    let rows = volume(&dims[..axis])?;
    let length = volume(&dims[axis..])?;
    let scale = broadcast_parameter(call, SCALE, &dims, axis)?;
    let bias = match call.optional(2) {
        Some(_) => broadcast_parameter(call, 2, &dims, axis)?,
        None => {
            call.reserve_scratch(scale.len(), Dtype::F32)?;
            vec![0.0; scale.len()]
        }
    };
    call.reserve_output(&dims, Dtype::F32)?;
    let mut statistics_dims = dims.clone();
    statistics_dims[axis..].fill(1);
    call.reserve_output(&statistics_dims, Dtype::F32)?;
    call.reserve_output(&statistics_dims, Dtype::F32)?;
    call.charge(rows, LINE_MILLIFUEL)?;
    let mut elements = call.take(0)?.into_elements::<f32>()?;
    // Rows without elements have no mean.
    let mut means = vec![f32::NAN; rows];
    let mut inv_std_devs = vec![f32::NAN; rows];
    vectorised(
        #[inline(always)]
        || {
            for (at, row) in elements.chunks_exact_mut(length.max(1)).enumerate() {
                let (mean, variance) = centre(row);
                let factor = inverse_sqrt(variance, epsilon);
                means[at] = mean;
                inv_std_devs[at] = factor;
                let scale = row_of(&scale, at, length);
                let bias = row_of(&bias, at, length);
                for ((x, scale), bias) in row.iter_mut().zip(scale).zip(bias) {
                    *x = *x * factor * scale + bias;
                }
            }
        },
    );
    Ok(vec![
        Tensor::new(dims, elements)?,
        Tensor::new(statistics_dims.clone(), means)?,
        Tensor::new(statistics_dims, inv_std_devs)?,
    ])
}

/// Broadcasts a scale or bias to `dims`, as rows over the axes from `axis` on. Returns only one row if the input does
/// not vary along the axes before `axis`.
fn broadcast_parameter(
    call: &Call<'_>,
    at: usize,
    dims: &[usize],
    axis: usize,
) -> Result<Vec<f32>> {
    let input = call.input(at)?;
    if broadcast(input.dims(), dims)? != dims {
        let input_dims = input.dims();
        return Err(trap(format!(
            "input {at} of shape {input_dims:?} does not broadcast to {dims:?}"
        )));
    }
    let steps = broadcast_strides(input.dims(), dims);
    let varies = steps[..axis].iter().any(|step| *step != 0);
    // An empty tensor needs no row, however long its rows would be.
    let from = if varies || dims.contains(&0) { 0 } else { axis };
    call.reserve_scratch(volume(&dims[from..])?, Dtype::F32)?;
    Ok(gather(input.elements()?, &dims[from..], 0, &steps[from..]))
}

/// Row `at` of a result of `broadcast_parameter`, or its only row if it has just one.
fn row_of(rows: &[f32], at: usize, length: usize) -> &[f32] {
    &rows[at * length % rows.len()..][..length]
}

/// `RMSNormalization`: divides each row by its root mean square, and multiplies it by the scale.
fn rms_norm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let dims = call.input(0)?.dims().to_vec();
    let epsilon = epsilon(call);
    let axis = normalize_axis(call.int("axis").unwrap_or(-1), dims.len())?;
    let length = volume(&dims[axis..])?;
    let scale = broadcast_parameter(call, SCALE, &dims, axis)?;
    call.reserve_output(&dims, Dtype::F32)?;
    call.charge(volume(&dims[..axis])?, LINE_MILLIFUEL)?;
    let mut elements = call.take(0)?.into_elements::<f32>()?;
    vectorised(
        #[inline(always)]
        || {
            for (at, row) in elements.chunks_exact_mut(length.max(1)).enumerate() {
                let mean_square = sum_of(row, |x| x * x) / f32::from_f64(length as f64);
                let factor = inverse_sqrt(mean_square, epsilon);
                for (x, scale) in row.iter_mut().zip(row_of(&scale, at, length)) {
                    *x = *x * factor * scale;
                }
            }
        },
    );
    Ok(vec![Tensor::new(dims, elements)?])
}

/// `InstanceNormalization`: group normalisation with one channel in each group.
fn instance_norm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let channels = call.input(0)?.dims().get(1).copied();
    normalize_groups(call, channels.ok_or_else(|| trap("the input has no channel axis"))?)
}

fn group_norm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let groups = call.int("num_groups").ok_or_else(|| bad_model("num_groups is missing"))?;
    normalize_groups(call, to_usize(groups)?)
}

/// Normalises groups of neighbouring channels, then scales and shifts each channel.
fn normalize_groups(call: &mut Call<'_>, groups: usize) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    let &[_, channels, ..] = input.dims() else {
        return Err(trap("the input has no channel axis"));
    };
    if channels.checked_rem(groups) != Some(0) {
        return Err(trap(format!("{channels} channels cannot be split into {groups} groups")));
    }
    let channels_per_group = channels / groups;
    let epsilon = epsilon(call);
    call.reserve_output(input.dims(), input.dtype())?;
    let channel_len = Lines::along(input.dims(), 1).inner;
    call.charge(input.dims()[0].saturating_mul(groups), LINE_MILLIFUEL)?;
    let (dims, data) = input.into_parts();
    by_type!(data, [F32 F64], elements => {
        let mut elements = unshared(elements);
        let scale = call.elements(1)?;
        let bias = call.elements(2)?;
        // Up to operator set 20 a group has one scale and bias for all its channels.
        let channels_per_scale = if call.opset() < 21 { channels_per_group } else { 1 };
        if scale.len().saturating_mul(channels_per_scale) != channels || bias.len() != scale.len() {
            return Err(trap("scale or bias has the wrong length"));
        }
        vectorised(#[inline(always)] || {
            let group_len = channels_per_group.saturating_mul(channel_len).max(1);
            for (at, group) in elements.chunks_exact_mut(group_len).enumerate() {
                let (_, variance) = centre(group);
                let factor = inverse_sqrt(variance, epsilon);
                for (nth, channel) in group.chunks_exact_mut(channel_len).enumerate() {
                    let scale_at = (at % groups * channels_per_group + nth) / channels_per_scale;
                    let slope = factor.times(scale[scale_at]);
                    let bias = bias[scale_at];
                    for x in channel {
                        *x = x.times(slope).plus(bias);
                    }
                }
            }
        });
        Ok(vec![Tensor::new(dims, elements)?])
    })
}

/// `(x − mean) / (√variance + epsilon)` over any axes.
fn mean_variance_norm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    let axes = call.short_int_list("axes")?.unwrap_or(&[0, 2, 3]);
    let marked = match axes {
        [] => vec![true; input.rank()],
        _ => marked_axes(axes, input.rank())?,
    };
    let dims = input.dims().to_vec();
    call.reserve_output(&dims, input.dtype())?;
    let (merged, lines) = merge_axes(call, &input, &marked)?;
    // `merged` may share its elements with `input`. Dropping `input` avoids copying them below.
    drop(input);
    call.reserve_scratch(lines.scratch_elements(), merged.dtype())?;
    call.charge(lines.count(), LINE_MILLIFUEL)?;
    let epsilon = call.float("epsilon").map_or(1e-9, f64::from);
    let (merged_dims, data) = merged.into_parts();
    let normalised = by_type!(data, [F32 F64], elements => {
        let mut elements = unshared(elements);
        change_lines(&mut elements, lines, |line| vectorised(#[inline(always)] || {
            let (_, variance) = centre(line);
            scale_line(line, 1.0 / (variance.to_f64().sqrt() + epsilon));
        }));
        Tensor::new(merged_dims, elements)?
    });
    // If the axes are not adjacent, `merge_axes` moved them to the end; restore their order.
    Ok(vec![match Lines::over(&dims, &marked) {
        Some(_) => normalised,
        None => copy_strided(call, &normalised, &dims, 0, &unmerged_strides(&dims, &marked))?,
    }])
}

/// Divides each line by its L1 or L2 norm. A line of zeros stays unchanged.
fn lp_norm(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let is_l2 = match call.int("p") {
        Some(1) => false,
        None | Some(2) => true,
        Some(other) => return Err(unsupported(format!("the norm p={other}"))),
    };
    let input = call.take(0)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(-1), input.rank())?;
    let lines = Lines::along(input.dims(), axis);
    call.reserve_output(input.dims(), input.dtype())?;
    call.reserve_scratch(lines.scratch_elements(), input.dtype())?;
    call.charge(lines.count(), LINE_MILLIFUEL)?;
    let (dims, data) = input.into_parts();
    by_type!(data, [F32 F64], elements => {
        let mut elements = unshared(elements);
        change_lines(&mut elements, lines, |line| vectorised(#[inline(always)] || {
            let norm = match is_l2 {
                true => sum_of(line, |x| x.to_f64() * x.to_f64()).sqrt(),
                false => sum_of(line, |x| x.to_f64().abs()),
            };
            if norm != 0.0 {
                scale_line(line, 1.0 / norm);
            }
        }));
        Ok(vec![Tensor::new(dims, elements)?])
    })
}

/// Multiplies every element by `factor`, computing in f64.
#[inline(always)]
fn scale_line<T: Number>(line: &mut [T], factor: f64) {
    for element in line {
        *element = T::from_f64(element.to_f64() * factor);
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn epsilon_is_added_to_the_standard_deviation() {
        let case = node("MeanVarianceNormalization").ints("axes", &[1]);
        let input = tensor(&[1, 2], [1.0_f32, 3.0]);
        let output = case.float("epsilon", 1.0).output(&[input]);
        assert_eq!(output, tensor(&[1, 2], [-0.5_f32, 0.5]));
    }
}
