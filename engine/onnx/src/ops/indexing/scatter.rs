//! Operators that write elements by index: `ScatterElements`, `ScatterND` and `TensorScatter`.
//!
//! Each operator converts its indices to flat offsets into the data. `scatter_blocks` then writes
//! one block of contiguous updates at each offset, in order, so the result is deterministic even
//! if indices repeat.

use super::index_offsets;
use crate::call::{Call, to_i64};
use crate::convert::Number;
use crate::dtype::ANY;
use crate::error::{Result, trap, unsupported};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::layout::offset_tables::build_table;
use crate::shape::{Lines, normalize_axis, strides, volume};
use crate::tensor::{Element, by_type, unshared};
use crate::{Dtype, Tensor, TensorData};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Scatter", scatter_elements)
        .since(9)
        .until(10)
        .types(ANY)
        .inputs(3, 3)
        .attributes(&[attribute("axis", Kind::Int)]),
    operator("ScatterElements", scatter_elements).since(11).types(ANY).inputs(3, 3).attributes(&[
        attribute("axis", Kind::Int),
        attribute("reduction", Kind::String).since(16),
    ]),
    operator("ScatterND", scatter_nd).since(11).types(ANY).inputs(3, 3).attributes(&[attribute(
        "reduction",
        Kind::String,
    )
    .since(16)]),
    operator("TensorScatter", update_cache)
        .since(24)
        .types(ANY)
        .inputs(2, 3)
        .attributes(&[attribute("axis", Kind::Int), attribute("mode", Kind::String)]),
];

/// Price of writing a block of contiguous updates, including its first element.
const BLOCK_MILLIFUEL: u64 = 3_000;
/// Price of each further element of a block if there is a `reduction`.
const REDUCE_MILLIFUEL: u64 = 2_000;
/// Price of computing the offset of a row in the cache of `TensorScatter`.
const OFFSET_MILLIFUEL: u64 = 15_000;
/// Price of dividing a sum by the number of its terms.
const MEAN_MILLIFUEL: u64 = 30_000;

/// `ScatterElements`, formerly `Scatter`. An update is written at its own coordinates in `updates`,
/// except that the coordinate along `axis` comes from the matching element of `indices`.
fn scatter_elements(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let data = call.input(0)?;
    let indices = call.input(1)?;
    let updates = call.input(2)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(0), data.rank())?;
    if indices.dims() != updates.dims() {
        return Err(shape_mismatch(indices, updates));
    }
    let offsets = index_offsets::offsets_along_axis(call, indices, data.dims(), axis)?;
    scatter_blocks(call, &offsets, 1)
}

/// `ScatterND`: the last axis of `indices` holds tuples of `width` coordinates. Each tuple selects
/// one block, which spans the remaining axes of the data.
fn scatter_nd(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let data = call.input(0)?;
    let indices = call.input(1)?;
    let updates = call.input(2)?;
    let (width, tuple_dims) =
        indices.dims().split_last().ok_or_else(|| shape_mismatch(indices, updates))?;
    let block_dims = data
        .dims()
        .get(*width..)
        .filter(|_| *width > 0)
        .ok_or_else(|| shape_mismatch(indices, data))?;
    if [tuple_dims, block_dims].concat() != updates.dims() {
        return Err(shape_mismatch(indices, updates));
    }
    let offsets = index_offsets::offsets_of_tuples(
        call,
        indices,
        &data.dims()[..*width],
        &strides(data.dims()),
    )?;
    let block = if updates.is_empty() { 0 } else { volume(block_dims)? };
    scatter_blocks(call, &offsets, block)
}

/// `TensorScatter`: writes an update into a key/value cache along `axis`, starting at
/// `write_indices[batch]`. Axis 0 is the batch, so it cannot be `axis`. In `circular` mode, indices
/// wrap around, negative ones too.
fn update_cache(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let cache = call.input(0)?;
    let update = call.input(1)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(-2), cache.rank())?;
    let lines = Lines::along(cache.dims(), axis);
    let update_length = update.dims().get(axis).copied().unwrap_or(0);
    let mut dims = cache.dims().to_vec();
    dims[axis] = update_length;
    if axis == 0 || update_length > lines.length || update.dims() != dims {
        let update = update.dims();
        let cache = cache.dims();
        return Err(trap(format!(
            "update shape {update:?} is incompatible with cache shape {cache:?}"
        )));
    }
    let circular = match call.text("mode").unwrap_or("linear") {
        "linear" => false,
        "circular" => true,
        mode => return Err(unsupported(format!("the mode {mode:?}"))),
    };
    let starts = call.optional(2).map(|_| call.ints(2)).transpose()?;
    let length = to_i64(lines.length)?;
    let last_start = to_i64(lines.length - update_length)?;
    let fits = |start: &i64| circular || (0..=last_start).contains(start);
    if let Some(starts) = &starts
        && (starts.len() != dims[0] || !starts.iter().all(fits))
    {
        return Err(trap("write_indices is out of range or has the wrong length"));
    }
    // A row is the `lines.inner` contiguous elements that share one index along `axis`.
    let rows = update.len() / lines.inner.max(1);
    call.charge(rows, OFFSET_MILLIFUEL)?;
    let offsets = build_table(call, rows, |row| {
        let outer = row / update_length;
        let at = row % update_length;
        let batch = outer / (lines.outer / dims[0]);
        let start = starts.as_ref().map_or(0, |starts| starts[batch]);
        let start = usize::try_from(start.rem_euclid(length)).unwrap_or(0);
        (outer * lines.length + (start + at) % lines.length) * lines.inner
    })?;
    let cache = call.take(0)?;
    let update = call.take(1)?;
    // `scatter_blocks` expects the updates as the third input.
    call.inputs = vec![Some(cache), None, Some(update)];
    scatter_blocks(call, &offsets, lines.inner)
}

fn shape_mismatch(indices: &Tensor, other: &Tensor) -> crate::ModelError {
    let indices = indices.dims();
    let other = other.dims();
    trap(format!("indices shape {indices:?} is incompatible with data or updates shape {other:?}"))
}

/// Writes the updates (input 2) into the data (input 0), `block` elements at each of `offsets`, and
/// applies the node's `reduction`.
fn scatter_blocks(call: &mut Call<'_>, offsets: &[usize], block: usize) -> Result<Vec<Tensor>> {
    let data = call.take(0)?;
    let updates = call.take(2)?;
    call.reserve_copies(data.dims(), &data)?;
    call.reserve_texts(updates.len(), &updates)?;
    if updates.is_empty() {
        return Ok(vec![data]);
    }
    let reduction = call.text("reduction").unwrap_or("none");
    let millifuel = match reduction {
        "none" => call.node.operator.millifuel_per_write,
        _ => REDUCE_MILLIFUEL,
    };
    call.charge(offsets.len(), BLOCK_MILLIFUEL)?;
    call.charge(updates.len() - offsets.len(), millifuel)?;
    let (dims, data) = data.into_parts();
    let reduction = match reduction {
        "none" => {
            return by_type!(data, any, data => {
                let data = apply_updates(unshared(data), &updates, offsets, block, replace)?;
                Ok(vec![Tensor::new(dims, data)?])
            });
        }
        reduction @ ("add" | "mul") => reduction,
        reduction @ ("max" | "min") if call.opset() >= 18 => reduction,
        "mean" if call.opset() >= 29 => {
            call.charge(data.len(), MEAN_MILLIFUEL)?;
            // A sum and a count for each element, of up to 128 bits each.
            call.reserve_scratch(data.len().saturating_mul(4), Dtype::I64)?;
            return by_type!(data, numbers, data => {
                let data = means(&data, &updates, offsets, block)?;
                Ok(vec![Tensor::new(dims, data)?])
            });
        }
        reduction => return Err(unsupported(format!("the reduction {reduction:?}"))),
    };
    if let TensorData::Bool(data) = data {
        // For booleans, `add` and `max` are OR; `mul` and `min` are AND.
        let is_or = matches!(reduction, "add" | "max");
        let reduce = |old: &bool, new: &bool| if is_or { old | new } else { old & new };
        let data = apply_updates(unshared(data), &updates, offsets, block, reduce)?;
        return Ok(vec![Tensor::new(dims, data)?]);
    }
    by_type!(data, numbers, data => {
        let reduce = match reduction {
            "add" => Number::plus,
            "mul" => Number::times,
            "max" => Number::larger,
            _ => Number::smaller,
        };
        let reduce = |old: &_, new: &_| reduce(*old, *new);
        let data = apply_updates(unshared(data), &updates, offsets, block, reduce)?;
        Ok(vec![Tensor::new(dims, data)?])
    })
}

fn replace<T: Clone>(_: &T, new: &T) -> T {
    new.clone()
}

/// The mean of each element and its updates. Floats are summed as f64. Integers are summed exactly
/// as i128, and their mean is rounded down, as in ONNX's reference implementation.
fn means<T: Number>(
    data: &[T],
    updates: &Tensor,
    offsets: &[usize],
    block: usize,
) -> Result<Vec<T>> {
    if T::IS_FLOAT {
        let sums = data.iter().map(|x| (x.to_f64(), 1.0)).collect();
        let add = |(sum, count): &(f64, f64), x: &T| (sum + x.to_f64(), count + 1.0);
        let sums = apply_updates(sums, updates, offsets, block, add)?;
        let means = sums.iter().map(|(sum, count)| T::from_f64(sum / count));
        return Ok(means.collect());
    }
    let sums = data.iter().map(|x| (to_i128(*x), 1)).collect();
    let add = |(sum, count): &(i128, i128), x: &T| (sum + to_i128(*x), count + 1);
    let sums = apply_updates(sums, updates, offsets, block, add)?;
    let means = sums.iter().map(|(sum, count)| sum.div_euclid(*count)).map(|mean| {
        match i64::try_from(mean) {
            Ok(mean) => T::from_i64(mean),
            Err(_) => T::from_u64(u64::try_from(mean).unwrap_or_default()),
        }
    });
    Ok(means.collect())
}

/// Converts an integer of any type to i128 without changing its value.
fn to_i128<T: Number>(x: T) -> i128 {
    match T::DTYPE {
        Dtype::U64 => x.to_i64().cast_unsigned().into(),
        _ => x.to_i64().into(),
    }
}

/// Sets each updated element to `combine(old, update)`. Each offset receives `block` contiguous updates.
fn apply_updates<T, U: Element>(
    mut data: Vec<T>,
    updates: &Tensor,
    offsets: &[usize],
    block: usize,
    combine: impl Fn(&T, &U) -> T,
) -> Result<Vec<T>> {
    for (offset, chunk) in offsets.iter().zip(updates.elements()?.chunks_exact(block)) {
        for (old, new) in data[*offset..].iter_mut().zip(chunk) {
            *old = combine(old, new);
        }
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{Element, ErrorKind, Tensor};

    fn run<T: Element>(reduction: &str, data: &[T], updates: &[T]) -> Result<Tensor, ErrorKind> {
        let indices = tensor(&[updates.len(), 1], vec![-1_i64; updates.len()]);
        let data = tensor(&[data.len()], data);
        let updates = tensor(&[updates.len()], updates);
        let outputs = node("ScatterND").text("reduction", reduction).run(vec![
            Some(data),
            Some(indices),
            Some(updates),
        ]);
        outputs.map(|mut outputs| outputs.swap_remove(0)).map_err(|error| error.kind)
    }

    #[test]
    fn reductions_follow_the_order_of_updates() {
        assert_eq!(run("none", &[1, 2], &[7, 9]), Ok(tensor(&[2], [1, 9])));
        assert_eq!(run("add", &[1_u8, 250], &[7, 9]), Ok(tensor(&[2], [1_u8, 10])));
        assert_eq!(run("mul", &[true, true], &[true, false]), Ok(tensor(&[2], [true, false])));
        let greatest = run("max", &[1.0_f32], &[f32::NAN, 3.0]).unwrap();
        assert!(greatest.elements::<f32>().unwrap()[0].is_nan());
        let text = ["a".to_owned()];
        assert_eq!(run("none", &text, &text), Ok(tensor(&[1], text.clone())));
        assert_eq!(run("add", &text, &text), Err(ErrorKind::UnsupportedType));
    }

    #[test]
    fn each_element_of_a_block_costs_fuel() {
        let fuel = |reduction: &str| {
            let data = tensor(&[1, 1 << 12], vec![0.0_f32; 1 << 12]);
            let indices = tensor(&[64, 1], vec![0_i64; 64]);
            let updates = tensor(&[64, 1 << 12], vec![0.0_f32; 1 << 18]);
            let inputs = [data, indices, updates].map(Some);
            let case = node("ScatterND").text("reduction", reduction);
            case.fuel(inputs.into())
        };
        assert!(fuel("none") > 1 << 17);
        assert!(fuel("add") > 1 << 20);
    }

    #[test]
    fn means_do_not_overflow_and_integers_are_rounded_down() {
        let mean = run("mean", &[8, 7], &[2, -16]);
        assert_eq!(mean, Ok(tensor(&[2], [8, -3])));
        let mean = run("mean", &[u64::MAX], &[u64::MAX, u64::MAX - 3]);
        assert_eq!(mean, Ok(tensor(&[1], [u64::MAX - 1])));
        let mean = run("mean", &[f32::MAX], &[f32::MAX]);
        assert_eq!(mean, Ok(tensor(&[1], [f32::MAX])));
        let error = run("mean", &[true], &[true]);
        assert_eq!(error, Err(ErrorKind::UnsupportedType));
        let zero = Some(tensor(&[1], [0_i64]));
        let older = node("ScatterElements").opset(28).text("reduction", "mean");
        let error = older.run(vec![zero.clone(), zero.clone(), zero]);
        assert_eq!(error.unwrap_err().kind, ErrorKind::UnsupportedOperator);
    }

    #[test]
    fn a_cache_is_written_from_an_index_for_each_batch() {
        let run = |mode: &str, starts: &[i64]| {
            let cache = tensor(&[2, 3, 1], vec![0_u8; 6]);
            let update = tensor(&[2, 2, 1], [1_u8, 2, 3, 4]);
            let starts = (!starts.is_empty()).then(|| tensor(&[starts.len()], starts));
            let case = node("TensorScatter").text("mode", mode);
            let outputs = case.run(vec![Some(cache), Some(update), starts]);
            outputs
                .map(|outputs| outputs[0].elements::<u8>().unwrap().to_vec())
                .map_err(|error| error.kind)
        };
        assert_eq!(run("linear", &[]), Ok(vec![1, 2, 0, 3, 4, 0]));
        assert_eq!(run("linear", &[1, 0]), Ok(vec![0, 1, 2, 3, 4, 0]));
        assert_eq!(run("circular", &[2, 4]), Ok(vec![2, 0, 1, 0, 3, 4]));
        for starts in [&[2, 0][..], &[-1, 0], &[0]] {
            assert_eq!(run("linear", starts), Err(ErrorKind::Trap), "{starts:?}");
        }
    }

    #[test]
    fn indices_and_updates_must_fit() {
        let cases: [(&[usize], &[usize]); 4] =
            [(&[1, 3], &[1]), (&[1, 0], &[1, 2, 2]), (&[1, 1], &[1, 3]), (&[], &[])];
        for (indices, updates) in cases {
            let zeros = |dims: &[usize]| vec![0_i64; dims.iter().product()];
            let inputs =
                [&[2, 2][..], indices, updates].map(|dims| Some(tensor(dims, zeros(dims))));
            let error = node("ScatterND").run(inputs.to_vec()).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Trap, "{indices:?} {updates:?}");
        }
    }

    #[test]
    fn scatter_is_rejected_after_operator_set_10() {
        let inputs = || {
            let data = tensor(&[3], [1_u8, 2, 3]);
            let indices = tensor(&[1], [-1_i64]);
            vec![Some(data), Some(indices), Some(tensor(&[1], [9_u8]))]
        };
        let output = node("Scatter").opset(9).run(inputs()).unwrap().swap_remove(0);
        assert_eq!(output, tensor(&[3], [1_u8, 2, 9]));
        let error = node("Scatter").run(inputs()).unwrap_err();
        assert_eq!(error.kind, ErrorKind::UnsupportedOperator);
    }
}
