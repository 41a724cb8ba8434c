//! `MatMulNBits`: onnxruntime's product with weights of 2, 4 or 8 bits, as language models have them.
//!
//! Each of the N columns of the `[K, N]` weights is stored as blocks of numbers, `[N, blocks, bytes]`,
//! lowest bits first. Each block has a scale and a zero point, and a weight is
//! `(number − zero point) · scale` in f32. The activations are never quantised.

use std::sync::Arc;

use crate::attributes::Attributes;
use crate::call::Call;
use crate::convert::widen;
use crate::dtype::Types;
use crate::error::{Result, bad_model, trap, unsupported, unsupported_type};
use crate::graph::GraphNode;
use crate::kernels::{BlockPanels, BlockShape};
use crate::operator::{Kind, Operator, Prepared, ReserveFn, attribute, operator};
use crate::ops::linear_algebra::product_cost::reserve_blockwise_product;
use crate::ops::linear_algebra::stacked::{StackedProduct, are_f32};
use crate::{Dtype, Element as _, Tensor};

pub(crate) const OPERATORS: &[Operator] =
    &[operator("MatMulNBits", |call| call.run_widened(multiply))
        .microsoft()
        .types(Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]))
        .inputs(3, 6)
        .attributes(&[
            attribute("K", Kind::Int),
            attribute("N", Kind::Int),
            // Ignored: it only allows onnxruntime to compute in lower precision.
            attribute("accuracy_level", Kind::Int),
            attribute("bits", Kind::Int),
            attribute("block_size", Kind::Int),
            attribute("weight_prepacked", Kind::Int),
        ])
        .check(|node| shape_of(node).map(drop))
        .pack::<BlockPanels>(pack)
        .together(|calls| {
            let weights = calls[0].prepared().ok()?;
            are_f32(calls).then(|| multiply_packed(calls, weights))
        })];

/// Positions of the inputs after the activations.
const NUMBERS: usize = 1;
const SCALES: usize = 2;
const ZERO_POINTS: usize = 3;
const G_IDX: usize = 4;
const BIAS: usize = 5;

/// Price per 32 bits of packing weights that are not constant.
const PACK_MILLIFUEL: u64 = 2_000;

fn shape_of(node: &GraphNode) -> Result<BlockShape> {
    let attributes: &Attributes = &node.attributes;
    if has_input(node, G_IDX) {
        return Err(unsupported("g_idx"));
    }
    if attributes.int("weight_prepacked").is_some_and(|layout| layout != 0) {
        return Err(unsupported("weight_prepacked, a layout for GPUs,"));
    }
    let size = |name: &str| {
        let size = attributes.int(name).and_then(|size| usize::try_from(size).ok());
        let size = size.filter(|size| (1..1 << 30).contains(size));
        size.ok_or_else(|| bad_model(format!("{name} is missing or out of range")))
    };
    let bits = match attributes.int("bits").unwrap_or(4) {
        2 => 2,
        4 => 4,
        8 => 8,
        other => return Err(unsupported(format!("{other}-bit quantization"))),
    };
    let block = size("block_size")?;
    if block < 16 || !block.is_power_of_two() {
        return Err(bad_model(format!("block_size is {block}, not a power of two from 16 on")));
    }
    Ok(BlockShape { steps: size("K")?, columns: size("N")?, bits, block })
}

fn has_input(node: &GraphNode, at: usize) -> bool {
    node.inputs.get(at).is_some_and(Option::is_some)
}

/// Packs the weights at load time, if numbers, scales and zero points are all constants.
fn pack(node: &GraphNode, constants: &mut [Option<Tensor>], claim: ReserveFn<'_>) -> Prepared {
    let [_, numbers, Some(scales), rest @ ..] = constants else { return None };
    let zeros = match has_input(node, ZERO_POINTS) {
        true => Some(rest.first()?.as_ref()?),
        false => None,
    };
    let shape = shape_of(node).ok()?;
    let panels = packed(shape, numbers, scales, zeros, claim).ok()?;
    constants.iter_mut().take(ZERO_POINTS + 1).skip(NUMBERS).for_each(|weights| *weights = None);
    Some(Arc::new(panels))
}

/// Takes `numbers` if it succeeds, and frees them while it packs unless they are shared.
fn packed(
    shape: BlockShape,
    numbers: &mut Option<Tensor>,
    scales: &Tensor,
    zeros: Option<&Tensor>,
    claim: ReserveFn<'_>,
) -> Result<BlockPanels> {
    let bytes = numbers.as_ref().ok_or_else(|| bad_model("B is missing"))?;
    let blocks = shape.columns * shape.blocks();
    // Zero points of the numbers' own width are packed like them, each column in whole bytes.
    let zero_bytes = (shape.blocks() * shape.bits).div_ceil(8);
    let are_packed = zeros.is_some_and(|zeros| zeros.dtype() == Dtype::U8);
    for (name, tensor, length) in [
        ("B", Some(bytes), shape.columns * shape.words() * 4),
        ("scales", Some(scales), blocks),
        ("zero_points", zeros, if are_packed { shape.columns * zero_bytes } else { blocks }),
    ] {
        if let Some(found) = tensor.map(Tensor::len).filter(|found| *found != length) {
            return Err(trap(format!(
                "{name} has {found} elements, but K, N, bits and block_size call for {length}"
            )));
        }
    }
    claim(shape.packed_elements(zeros.is_some()), Dtype::U32)?;
    let zeros = zeros.map(|zeros| match zeros.elements::<u8>() {
        Ok(bytes) => Tensor::new([blocks], unpacked(bytes, zero_bytes, shape)),
        Err(_) => widen(zeros.clone()),
    });
    let scales = widen(scales.clone())?;
    let zeros = zeros.transpose()?;
    let zeros = zeros.as_ref().map(Tensor::elements).transpose()?;
    let bytes = u8::shared(bytes.data()).cloned().ok_or_else(|| unsupported_type(bytes.dtype()))?;
    let scales = scales.elements()?;
    *numbers = None;
    Ok(BlockPanels::new(shape, bytes, scales, zeros))
}

/// The zero point of each block, from columns of `bytes_per_column` bytes.
fn unpacked(bytes: &[u8], bytes_per_column: usize, shape: BlockShape) -> Vec<f32> {
    let mut zeros = Vec::with_capacity(shape.columns * shape.blocks());
    for column in bytes.chunks(bytes_per_column) {
        let number = |bit: usize| (column[bit / 8] >> (bit % 8)) & (u8::MAX >> (8 - shape.bits));
        zeros.extend((0..shape.blocks()).map(|block| f32::from(number(block * shape.bits))));
    }
    zeros
}

fn multiply(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let packed_now;
    let weights = match call.prepared::<BlockPanels>() {
        Ok(weights) => weights,
        Err(_) => {
            // As much again covers the zero points while they are unpacked.
            let claim = &mut |elements: usize, dtype| {
                call.reserve_scratch(elements.saturating_mul(2), dtype)?;
                call.charge(elements, PACK_MILLIFUEL)
            };
            let numbers = &mut Some(call.input(NUMBERS)?.clone());
            let scales = call.input(SCALES)?;
            let zeros = call.optional(ZERO_POINTS);
            packed_now = packed(shape_of(call.node)?, numbers, scales, zeros, claim)?;
            &packed_now
        }
    };
    multiply_packed(std::slice::from_ref(call), weights).remove(0)
}

fn multiply_packed(calls: &[Call<'_>], weights: &BlockPanels) -> Vec<Result<Vec<Tensor>>> {
    let product = StackedProduct {
        right_dims: [weights.shape.steps, weights.shape.columns],
        reserve: &|call| reserve(call, weights.shape),
        multiply: &|left, out, threads| weights.multiply(left, out, threads),
        finish: add_bias,
    };
    product.run(calls)
}

/// Returns the dimensions of the output.
fn reserve(call: &Call<'_>, weights: BlockShape) -> Result<Vec<usize>> {
    let BlockShape { steps, columns, .. } = weights;
    let left = call.input(0)?;
    let mut dims = left.dims().to_vec();
    if dims.pop() != Some(steps) {
        return Err(trap(format!("A has the shape {:?}, but K is {steps}", left.dims())));
    }
    dims.push(columns);
    let elements = call.reserve_output(&dims, Dtype::F32)?;
    reserve_blockwise_product(call, elements / columns, weights)?;
    Ok(dims)
}

fn add_bias(call: &Call<'_>, dims: Vec<usize>, mut out: Vec<f32>) -> Result<Vec<Tensor>> {
    let columns = dims[dims.len() - 1];
    if let Some(bias) = call.optional(BIAS) {
        if bias.len() != columns {
            return Err(trap(format!("bias has {} elements, but N is {columns}", bias.len())));
        }
        let bias = bias.elements::<f32>()?;
        for row in out.chunks_exact_mut(columns) {
            row.iter_mut().zip(bias).for_each(|(sum, bias)| *sum += bias);
        }
    }
    Ok(vec![Tensor::new(dims, out)?])
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    /// One column of 16 weights with 2 bits each.
    fn product() -> TestNode {
        let case = node("MatMulNBits").domain("com.microsoft");
        case.int("K", 16).int("N", 1).int("bits", 2)
    }

    /// The numbers are 0, 1, 2, 3 and twelve times 2; the scale is 0.5.
    fn inputs(more: &[Option<Tensor>]) -> Vec<Option<Tensor>> {
        let left =
            tensor(&[16], [[1.0_f32, 10.0, 100.0, 1_000.0], [0.0; 4], [0.0; 4], [0.0; 4]].concat());
        let numbers = tensor(&[1, 1, 4], [0b1110_0100_u8, 0xaa, 0xaa, 0xaa]);
        [&[left, numbers, tensor(&[1], [0.5_f32])].map(Some)[..], more].concat()
    }

    #[test]
    fn zero_points_are_the_middle_or_packed_or_floats() {
        let bias = Some(tensor(&[1], [7.0_f32]));
        for (more, expected) in [
            (vec![], 494.0_f32),
            (vec![Some(tensor(&[1], [0b1111_1101_u8]))], 1_049.5),
            (vec![Some(tensor(&[1], [0.5_f32]))], 1_327.25),
            (vec![None, None, bias], 501.0),
        ] {
            let outputs = product().int("block_size", 16).run(inputs(&more));
            assert_eq!(outputs, Ok(vec![tensor(&[1], [expected])]), "{more:?}");
        }
    }

    #[test]
    fn errors_name_the_node_of_the_file_and_what_does_not_fit() {
        let two = || Some(tensor(&[2], [0.0_f32; 2]));
        for (block, more, kind, text) in [
            (24, vec![], ErrorKind::BadModel, "block_size is 24"),
            (32, vec![], ErrorKind::Trap, "B has 4 elements"),
            (16, vec![two()], ErrorKind::Trap, "zero_points has 2 elements"),
            (16, vec![None, two()], ErrorKind::UnsupportedOperator, "g_idx"),
            (16, vec![None, None, two()], ErrorKind::Trap, "bias has 2 elements"),
        ] {
            let error = product().int("block_size", block).run(inputs(&more)).unwrap_err();
            let message = error.to_string();
            assert_eq!(error.kind, kind, "{message}");
            assert!(message.contains("MatMulNBits") && message.contains(text), "{message}");
        }
    }
}
