//! `Gather`, `GatherElements` and `GatherND`: operators that copy elements or slices by index.

use super::index_offsets;
use crate::Tensor;
use crate::call::{Call, to_usize};
use crate::dtype::ANY;
use crate::error::{Result, trap};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::layout::{offset_tables, view};
use crate::shape::{normalize_axis, strides, volume};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Gather", gather).types(ANY).inputs(2, 2).attributes(&[attribute("axis", Kind::Int)]),
    operator("GatherElements", gather_elements)
        .since(11)
        .types(ANY)
        .inputs(2, 2)
        .attributes(&[attribute("axis", Kind::Int)]),
    operator("GatherND", gather_nd).since(11).types(ANY).inputs(2, 2).attributes(&[attribute(
        "batch_dims",
        Kind::Int,
    )
    .since(12)]),
];

fn gather(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let data = call.input(0)?;
    let indices = call.input(1)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(0), data.rank())?;
    Ok(vec![gather_slices(call, data, indices, axis)?])
}

/// The slices of `data` with these indices along an axis.
pub(crate) fn gather_slices(
    call: &Call<'_>,
    data: &Tensor,
    indices: &Tensor,
    axis: usize,
) -> Result<Tensor> {
    let slices = index_offsets::normalize_indices(call, indices, data.dims()[axis])?;
    let mut dims = data.dims().to_vec();
    dims.splice(axis..=axis, indices.dims().iter().copied());
    if let [slice] = slices.as_slice() {
        // A single slice can be copied as a strided view, without a table of offsets.
        let mut strides = strides(data.dims());
        let stride = strides[axis];
        strides.splice(axis..=axis, indices.dims().iter().map(|_| 0));
        // This can overflow only for an empty tensor, from which nothing is read.
        let from = slice.wrapping_mul(stride);
        return view::copy_strided(call, data, &dims, from, &strides);
    }
    offset_tables::copy_slices(call, data, axis, slices, &dims)
}

fn gather_elements(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let data = call.input(0)?;
    let indices = call.input(1)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(0), data.rank())?;
    let offsets = index_offsets::offsets_along_axis(call, indices, data.dims(), axis)?;
    let block_len = 1;
    let output = offset_tables::copy_blocks(call, data, indices.dims(), &[offsets], block_len)?;
    Ok(vec![output])
}

/// Copies the slice that each tuple of indices addresses. The first `batch_dims` axes are shared
/// by `data` and `indices`, and are not indexed.
fn gather_nd(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let data = call.input(0)?;
    let indices = call.input(1)?;
    let batch_dims = to_usize(call.int("batch_dims").unwrap_or(0))?;
    let misfit = || {
        trap(format!(
            "indices shape {:?} is incompatible with data shape {:?}",
            indices.dims(),
            data.dims()
        ))
    };
    // The last axis of `indices` holds tuples of indices.
    let (tuple_length, outer_dims) = indices.dims().split_last().ok_or_else(misfit)?;
    let end = batch_dims.saturating_add(*tuple_length);
    if *tuple_length == 0
        || end > data.rank()
        || outer_dims.get(..batch_dims) != data.dims().get(..batch_dims)
    {
        return Err(misfit());
    }
    let strides = strides(data.dims());
    let indexed_dims = &data.dims()[batch_dims..end];
    let steps = &strides[batch_dims..end];
    let mut offsets = index_offsets::offsets_of_tuples(call, indices, indexed_dims, steps)?;
    let dims = [outer_dims, &data.dims()[end..]].concat();
    if dims.contains(&0) {
        return Ok(vec![view::empty(call, data, &dims)?]);
    }
    // The offsets are relative to their batch entry so far; add the start of that entry.
    let batches = volume(&dims[..batch_dims])?;
    let tuples_per_batch = offsets.len() / batches;
    let batch_stride = data.len() / batches;
    for (index, offsets) in offsets.chunks_exact_mut(tuples_per_batch).enumerate() {
        for offset in offsets {
            *offset += index * batch_stride;
        }
    }
    let block_len = volume(&dims[indices.rank() - 1..])?;
    Ok(vec![offset_tables::copy_blocks(call, data, &dims, &[offsets], block_len)?])
}

#[cfg(test)]
mod tests {
    use crate::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn indices_out_of_range_end_in_a_trap() {
        for index in [3, -4, i64::MIN, i64::MAX] {
            for operator in ["Gather", "GatherElements", "GatherND"] {
                let inputs = vec![Some(tensor(&[3], [0_u8; 3])), Some(tensor(&[1], [index]))];
                let error = node(operator).run(inputs).unwrap_err();
                assert_eq!(error.kind, ErrorKind::Trap, "{operator} {index}");
            }
        }
    }

    #[test]
    fn tuples_may_have_indices_of_32_bits() {
        let data = tensor(&[2, 2], [1_u8, 2, 3, 4]);
        let output = node("GatherND").output(&[data, tensor(&[1, 2], [-1_i32, 0])]);
        assert_eq!(output, tensor(&[1], [3_u8]));
    }

    #[test]
    fn single_index_path_matches_the_general_path() {
        let data = || tensor(&[2, 3, 2], (0..12).collect::<Vec<i32>>());
        for axis in 0..3 {
            let case = || node("Gather").int("axis", axis);
            let one = case().output(&[data(), tensor(&[1], [-1_i32])]);
            let two = case().output(&[data(), tensor(&[2], [-1_i32, -1])]);
            let joined = node("Concat").int("axis", axis).output(&[one.clone(), one]);
            assert_eq!(joined, two, "axis {axis}");
        }
    }

    #[test]
    fn gathering_from_an_empty_tensor_gives_an_empty_result() {
        let empty = || Some(tensor::<f32>(&[5, 0], []));
        let indices = || Some(tensor(&[2, 1], [4_i64, -5]));
        let dims = |operator: &str| {
            node(operator).run(vec![empty(), indices()]).unwrap()[0].dims().to_vec()
        };
        assert_eq!(dims("Gather"), [2, 1, 0]);
        assert_eq!(dims("GatherND"), [2, 0]);
        let wide = vec![empty(), Some(tensor::<i64>(&[1 << 40, 0], []))];
        assert_eq!(node("GatherND").run(wide).unwrap_err().kind, ErrorKind::Trap);
    }
}
