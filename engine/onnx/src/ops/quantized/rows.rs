//! `GatherBlockQuantized`: gathers and dequantises rows of a block-quantised table, such as the token
//! embeddings of a language model.

use super::quantize::dequantize_blocks;
use super::scales::Blocks;
use crate::call::Call;
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::graph::GraphNode;
use crate::kernels::BlockPanels;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::indexing::gather::gather_slices;
use crate::ops::indexing::index_offsets::normalize_indices;
use crate::shape::volume;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[operator("GatherBlockQuantized", gather_rows)
    .microsoft()
    // 4-bit constants are loaded as one i8 per value. A u8 tensor holds two values per byte if `bits` is 4.
    .types(Types::of(&[Dtype::I8, Dtype::U8]))
    .inputs(3, 4)
    .millifuel_per_write(400)
    .attributes(&[
        attribute("bits", Kind::Int),
        attribute("block_size", Kind::Int),
        attribute("gather_axis", Kind::Int),
        attribute("quantize_axis", Kind::Int),
    ])
    .check(check_axes)
    // `packing` gives the node the weights of a `MatMulNBits` with the same numbers, if there is one.
    .pack::<BlockPanels>(|_, _, _| None)];

/// onnxruntime's default for the attribute `block_size`.
const DEFAULT_BLOCK_SIZE: i64 = 128;

/// Price of unpacking one 4-bit value.
const NIBBLE_MILLIFUEL: u64 = 1_000;
/// Price of a byte from packed weights, where every four bytes of a row are in another cache line.
const PACKED_BYTE_MILLIFUEL: u64 = 2_000;
/// Price of finding such a row.
const PACKED_ROW_MILLIFUEL: u64 = 50_000;

fn check_axes(node: &GraphNode) -> Result<()> {
    let axes = ["gather_axis", "quantize_axis"].map(|name| node.attributes.int(name));
    // The table must be gathered along its first axis and quantised along its second.
    if !matches!(axes, [None | Some(0 | -2), None | Some(1 | -1)]) {
        return Err(unsupported("gather_axis != 0 or quantize_axis != 1"));
    }
    Ok(())
}

/// Gathers the same rows from the table (input 0), its scales (2) and its optional zero points (3),
/// by the indices in input 1, and dequantises them.
fn gather_rows(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let packed = call.prepared::<BlockPanels>().ok();
    let is_u8 = packed.is_some() || call.input(0)?.dtype() == Dtype::U8;
    let bits = call.int("bits").unwrap_or(4);
    if is_u8 && ![4, 8].contains(&bits) {
        return Err(unsupported(format!("{bits}-bit quantization")));
    }
    let rows = |at: usize| match call.input(at)? {
        table if table.rank() == 2 => gather_slices(call, table, call.input(1)?, 0),
        other => Err(trap(format!("expected rank 2, got shape {:?}", other.dims()))),
    };
    let mut values = packed.map_or_else(|| rows(0), |table| packed_rows(call, table))?;
    let scales = rows(2)?;
    let mut zeros = call.optional(3).map(|_| rows(3)).transpose()?;
    if is_u8 && bits == 4 {
        let width = width_of(&values).saturating_mul(2);
        values = unpacked(call, &values, width)?;
        let unpack = |zeros: Tensor| unpacked(call, &zeros, width_of(&scales));
        zeros = zeros.map(unpack).transpose()?;
    }
    if is_u8 && zeros.is_none() {
        call.reserve_scratch(scales.len(), Dtype::U8)?;
        // As in onnxruntime, the default zero point is the middle of the range only for a u8 table.
        // It is 0 for an i8 table, including one loaded from an unsigned 4-bit constant.
        let middle = if bits == 4 { 8_u8 } else { 128 };
        zeros = Some(Tensor::new(scales.dims(), vec![middle; scales.len()])?);
    }
    // Replaces the inputs by those that `DequantizeLinear` expects.
    call.inputs = vec![Some(values), Some(scales), zeros];
    let size = call.int("block_size").unwrap_or(DEFAULT_BLOCK_SIZE);
    dequantize_blocks(call, Blocks { axis: -1, size })
}

/// Gathers from a table whose rows are the columns of a product's weights.
fn packed_rows(call: &Call<'_>, table: &BlockPanels) -> Result<Tensor> {
    let indices = call.input(1)?;
    let rows = normalize_indices(call, indices, table.shape.columns)?;
    let dims = [indices.dims(), &[table.shape.words() * size_of::<u32>()]].concat();
    let bytes = call.reserve_output(&dims, Dtype::U8)?;
    call.charge(rows.len(), PACKED_ROW_MILLIFUEL)?;
    call.charge(bytes, PACKED_BYTE_MILLIFUEL)?;
    let mut out = Vec::with_capacity(bytes);
    rows.into_iter().for_each(|row| table.numbers_of(row, &mut out));
    Tensor::new(dims, out)
}

fn width_of(rows: &Tensor) -> usize {
    rows.dims().last().copied().unwrap_or(0)
}

/// Unpacks two 4-bit values from each byte, low nibble first, into rows of `width` values.
fn unpacked(call: &Call<'_>, rows: &Tensor, width: usize) -> Result<Tensor> {
    let bytes = width_of(rows);
    if bytes != width.div_ceil(2) {
        return Err(trap(format!("{bytes} bytes do not match {width} nibbles")));
    }
    let mut dims = rows.dims().to_vec();
    dims.pop();
    dims.push(width);
    let elements = volume(&dims)?;
    call.reserve_scratch(elements, Dtype::U8)?;
    call.charge(elements, NIBBLE_MILLIFUEL)?;
    let mut out: Vec<u8> = Vec::with_capacity(elements);
    for row in rows.elements::<u8>()?.chunks(bytes.max(1)) {
        let nibbles = row.iter().flat_map(|byte| [*byte & 15, *byte >> 4]);
        out.extend(nibbles.take(width));
    }
    Tensor::new(dims, out)
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    fn rows() -> TestNode {
        node("GatherBlockQuantized").domain("com.microsoft")
    }

    /// Gathers the second of two rows. Each row is one block; the second has the scale 0.5.
    fn gather_second_row(
        case: TestNode,
        table: Tensor,
        zeros: Option<Tensor>,
    ) -> Result<Tensor, ErrorKind> {
        let inputs = [tensor(&[1], [1_i64]), tensor(&[2, 1], [1.0_f32, 0.5])];
        let [index, scales] = inputs.map(Some);
        let outputs = case.run(vec![Some(table), index, scales, zeros]);
        outputs.map(|mut outputs| outputs.remove(0)).map_err(|error| error.kind)
    }

    #[test]
    fn packed_and_unpacked_tables_are_dequantised() {
        let packed = || tensor(&[2, 2], [0_u8, 0, 0x2f, 0x08]);
        let unpacked = tensor(&[2, 4], [0_i8, 0, 0, 0, 15, 2, 8, 0]);
        let expected = Ok(tensor(&[1, 4], [6.0_f32, -0.5, 2.5, -1.5]));
        let zeros = tensor(&[2, 1], [0x10_u8, 0x13]);
        assert_eq!(gather_second_row(rows(), packed(), Some(zeros)), expected);
        let zeros = tensor(&[2, 1], [0_i8, 3]);
        assert_eq!(gather_second_row(rows(), unpacked, Some(zeros)), expected);
        let middle = Ok(tensor(&[1, 4], [3.5_f32, -3.0, 0.0, -4.0]));
        assert_eq!(gather_second_row(rows(), packed(), None), middle);
        let bytes = Ok(tensor(&[1, 2], [-40.5_f32, -60.0]));
        assert_eq!(gather_second_row(rows().int("bits", 8), packed(), None), bytes);
    }

    #[test]
    fn unsupported_bits_axes_and_shapes_are_rejected() {
        let table = |dims: &[usize]| tensor(dims, [0_u8; 4]);
        let kind =
            |case: TestNode, table: Tensor| gather_second_row(case, table, None).unwrap_err();
        let unsupported = ErrorKind::UnsupportedOperator;
        assert_eq!(kind(rows().int("bits", 2), table(&[2, 2])), unsupported);
        let columns = rows().int("gather_axis", 1);
        assert_eq!(kind(columns, table(&[2, 2])), unsupported);
        assert_eq!(kind(rows(), table(&[4])), ErrorKind::Trap);
        let short = tensor(&[2, 0], Vec::<u8>::new());
        let refused = gather_second_row(rows(), table(&[2, 2]), Some(short));
        assert_eq!(refused, Err(ErrorKind::Trap));
    }
}
