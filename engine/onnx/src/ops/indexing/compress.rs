//! Operators that select or reorder elements depending on the values of an input: `Compress`,
//! `NonZero` and `ReverseSequence`.

use crate::budget::collect_exact;
use crate::call::{Call, to_i64, to_usize};
use crate::dtype::ANY;
use crate::error::{Result, trap, unsupported};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::layout::{offset_tables, view};
use crate::shape::{normalize_axis, strides, volume};
use crate::tensor::{Element, by_type};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Compress", compress)
        .since(9)
        .types(ANY)
        .inputs(2, 2)
        .attributes(&[attribute("axis", Kind::Int)]),
    operator("NonZero", non_zero)
        .since(9)
        .types(ANY)
        .millifuel_per_read(1_000)
        .millifuel_per_write(2_000),
    operator("ReverseSequence", reverse_sequence)
        .since(10)
        .types(ANY)
        .inputs(2, 2)
        .attributes(&[attribute("batch_axis", Kind::Int), attribute("time_axis", Kind::Int)]),
];

/// Price of reading a condition or a length, which is done even if the output is empty.
const SCAN_MILLIFUEL: u64 = 1_000;

/// Keeps the slices along `axis` whose condition is true. Without `axis`, selects from the
/// flattened input.
fn compress(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let condition = call.elements::<bool>(1)?;
    call.charge(condition.len(), SCAN_MILLIFUEL)?;
    let indices = non_zero_indices(call, condition)?;
    let check_bounds = |length: usize| match indices.last() {
        Some(last) if *last >= length => Err(trap(format!(
            "condition selects index {last}, but there are only {length} elements"
        ))),
        _ => Ok(()),
    };
    let Some(axis) = call.int("axis") else {
        check_bounds(input.len())?;
        let dims = [indices.len()];
        // Each index is the offset of a block of one element.
        return Ok(vec![offset_tables::copy_blocks(call, input, &dims, &[indices], 1)?]);
    };
    let axis = normalize_axis(axis, input.rank())?;
    check_bounds(input.dims()[axis])?;
    let mut dims = input.dims().to_vec();
    dims[axis] = indices.len();
    Ok(vec![offset_tables::copy_slices(call, input, axis, indices, &dims)?])
}

/// Returns the coordinates of the non-zero elements as `[rank, count]`.
fn non_zero(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let indices = by_type!(input.data(), any, elements => non_zero_indices(call, elements)?);
    let elements = call.reserve_output(&[input.rank(), indices.len()], Dtype::I64)?;
    let mut out = Vec::with_capacity(elements);
    for (length, stride) in input.dims().iter().zip(strides(input.dims())) {
        for index in &indices {
            out.push(to_i64(index / stride % length)?);
        }
    }
    Ok(vec![Tensor::new([input.rank(), indices.len()], out)?])
}

/// The indices of elements other than zero, false or an empty string.
fn non_zero_indices<T: Element>(call: &Call<'_>, elements: &[T]) -> Result<Vec<usize>> {
    let zero = T::default();
    let count = elements.iter().filter(|element| **element != zero).count();
    call.reserve_scratch(count, Dtype::I64)?;
    let non_zeros = elements.iter().enumerate().filter(|(_, element)| **element != zero);
    let mut indices = Vec::with_capacity(count);
    indices.extend(non_zeros.map(|(index, _)| index));
    Ok(indices)
}

/// Reverses the first `sequence_lens[b]` time steps of each batch entry `b`.
fn reverse_sequence(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let lengths = call.elements::<i64>(1)?;
    let batch_axis = call.int("batch_axis").unwrap_or(1);
    let time_axis = call.int("time_axis").unwrap_or(0);
    if !matches!((batch_axis, time_axis), (0, 1) | (1, 0)) {
        return Err(unsupported(format!("batch_axis {batch_axis} with time_axis {time_axis}")));
    }
    let &[rows, columns, ..] = input.dims() else {
        return Err(trap(format!(
            "the input must have a batch and a time axis, got shape {:?}",
            input.dims()
        )));
    };
    let (batches, steps) = if batch_axis == 0 { (rows, columns) } else { (columns, rows) };
    call.charge(lengths.len(), SCAN_MILLIFUEL)?;
    call.reserve_scratch(lengths.len(), Dtype::I64)?;
    let lengths = lengths.iter().map(|length| to_usize(*length));
    let lengths = collect_exact(lengths)?;
    if lengths.len() != batches || lengths.iter().any(|length| *length > steps) {
        return Err(trap(format!("sequence_lens is invalid for input shape {:?}", input.dims())));
    }
    if input.is_empty() {
        return Ok(vec![view::empty(call, input, input.dims())?]);
    }
    let block = volume(&input.dims()[2..])?;
    let reversed = |step: usize, length: usize| {
        if step < length { length - 1 - step } else { step }
    };
    // A block is one time step of one batch entry. The table has the input offset of each block.
    let table = offset_tables::build_table(call, rows * columns, |index| {
        let row = index / columns;
        let column = index % columns;
        let (row, column) = match batch_axis {
            0 => (row, reversed(column, lengths[row])),
            _ => (reversed(row, lengths[column]), column),
        };
        (row * columns + column) * block
    })?;
    Ok(vec![offset_tables::copy_blocks(call, input, input.dims(), &[table], block)?])
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    #[test]
    fn condition_may_have_any_length_if_true_entries_are_in_range() {
        let run = |chosen: &[bool]| {
            let inputs = [tensor(&[2, 2], [1_u8, 2, 3, 4]), tensor(&[chosen.len()], chosen)];
            let outputs = node("Compress").int("axis", -1).run(inputs.map(Some).to_vec());
            outputs.map(|mut outputs| outputs.swap_remove(0)).map_err(|error| error.kind)
        };
        assert_eq!(run(&[true]), Ok(tensor(&[2, 1], [1_u8, 3])));
        assert_eq!(run(&[false, true, false]), Ok(tensor(&[2, 1], [2_u8, 4])));
        assert_eq!(run(&[false, false, true]), Err(ErrorKind::Trap));
        assert_eq!(run(&[]), Ok(tensor::<u8>(&[2, 0], [])));
    }

    #[test]
    fn non_zero_handles_scalars_negative_zero_and_nan() {
        let indices = |input: Tensor| node("NonZero").output(&[input]);
        assert_eq!(indices(Tensor::scalar(3_u8)), tensor::<i64>(&[0, 1], []));
        let input = tensor(&[2, 2], [-0.0, f32::NAN, 0.0, 1.0]);
        assert_eq!(indices(input), tensor(&[2, 2], [0_i64, 1, 1, 1]));
    }

    #[test]
    fn sequence_lengths_must_fit_the_input() {
        for lengths in [&[1_i64][..], &[1, 4], &[-1, 0]] {
            let inputs = [tensor(&[3, 2], [0_u8; 6]), tensor(&[lengths.len()], lengths)];
            let error = node("ReverseSequence").run(inputs.map(Some).to_vec()).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Trap, "{lengths:?}");
        }
    }
}
