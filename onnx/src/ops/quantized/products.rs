//! onnxruntime's matrix products with quantised weights: `MatMulIntegerToFloat`,
//! `DynamicQuantizeMatMul` and `MatMulNBits`. They are expanded into standard operators.
//!
//! In `Expansion::add(operator, inputs, outputs, attributes)`, the inputs and outputs are
//! space-separated names of values.

use crate::attributes::Attributes;
use crate::error::{Result, bad_model, unsupported};
use crate::operator::{Kind, Operator, attribute, expanded};
use crate::ops::expansion::{Expansion, has_input, int, text};
use crate::proto;

pub(crate) const OPERATORS: &[Operator] = &[
    expanded("MatMulIntegerToFloat", |node, _| Ok(matmul_8_bits(node, false))).inputs(4, 7),
    expanded("DynamicQuantizeMatMul", |node, _| Ok(matmul_8_bits(node, true))).inputs(3, 5),
    expanded("MatMulNBits", matmul_n_bits).inputs(3, 6).attributes(&[
        attribute("K", Kind::Int),
        attribute("N", Kind::Int),
        // Ignored: it only allows onnxruntime to compute in lower precision.
        attribute("accuracy_level", Kind::Int),
        attribute("bits", Kind::Int),
        attribute("block_size", Kind::Int),
    ]),
];

/// Positions of the optional inputs of `MatMulNBits`, with onnxruntime's names.
const ZERO_POINTS: usize = 3;
const G_IDX: usize = 4;
const BIAS: usize = 5;

/// Expands `MatMulIntegerToFloat` or, if `dynamic`, `DynamicQuantizeMatMul`, which first quantises its left operand.
fn matmul_8_bits(node: &proto::Node, dynamic: bool) -> proto::Function {
    let mut body = Expansion::default();
    let (inputs, bias_at) = if dynamic {
        body.add("DynamicQuantizeLinear", "x", "a a_scale a_zero", &[]);
        ("x b b_scale b_zero bias", 4)
    } else {
        ("a b a_scale b_scale a_zero b_zero bias", 6)
    };
    body.add("MatMulInteger", "a b a_zero b_zero", "int32", &[]);
    body.add("CastLike", "int32 b_scale", "product", &[]);
    body.add("Mul", "a_scale b_scale", "scale", &[]);
    if has_input(node, bias_at) {
        body.add("Mul", "product scale", "scaled", &[]);
        body.add("Add", "scaled bias", "y", &[]);
    } else {
        body.add("Mul", "product scale", "y", &[]);
    }
    body.replacing(node, inputs, "y")
}

/// Expands `MatMulNBits` into nodes that dequantise the `[K, N]` weights, and a `MatMul`.
///
/// Each of the N columns has blocks of 4- or 8-bit values, stored as `[N, blocks, bytes]`.
/// Each block has its own scale and zero point.
fn matmul_n_bits(node: &proto::Node, attributes: &Attributes) -> Result<proto::Function> {
    if has_input(node, G_IDX) {
        return Err(unsupported("g_idx"));
    }
    let size = |name: &str| {
        let size = attributes.int(name).filter(|size| (1..1 << 31).contains(size));
        size.ok_or_else(|| bad_model(format!("{name} is missing or out of range")))
    };
    let (rows, columns, block) = (size("K")?, size("N")?, size("block_size")?);
    let bits = attributes.int("bits").unwrap_or(4);
    let is_4_bit = match bits {
        4 => true,
        8 => false,
        _ => return Err(unsupported(format!("{bits}-bit quantization"))),
    };
    let blocks = (rows + block - 1) / block;
    let mut body = Expansion::default();
    // Two shapes for `Reshape`: `blocks` has an axis for the blocks of each weight column, and
    // `lines` has all values of a column on one axis. `start` and `axis_1` are inputs of `Slice`.
    body.add_ints(&[columns, blocks, -1], "blocks");
    body.add_ints(&[columns, -1], "lines");
    body.add_ints(&[0], "start");
    body.add_ints(&[1], "axis_1");
    unpack(&mut body, is_4_bit, "packed", "numbers");
    body.add("Reshape", "numbers blocks", "in_blocks", &[]);
    body.add("CastLike", "in_blocks scales", "wide", &[]);
    if has_input(node, ZERO_POINTS) {
        // With an odd number of blocks, each row of 4-bit zero points ends in padding, which is sliced off.
        unpack(&mut body, is_4_bit, "packed_zeros", "zeros");
        body.add("Reshape", "zeros lines", "zero_lines", &[]);
        body.add_ints(&[blocks], "stop");
        body.add("Slice", "zero_lines start stop axis_1", "own_zeros", &[]);
        body.add("Reshape", "own_zeros blocks", "zero_blocks", &[]);
        body.add("CastLike", "zero_blocks scales", "zero", &[]);
    } else {
        // The default zero point is the middle of the range.
        body.add_number(if is_4_bit { 8.0 } else { 128.0 }, "scales", "zero");
    }
    body.add("Sub", "wide zero", "centred", &[]);
    body.add("Reshape", "scales blocks", "scale_blocks", &[]);
    body.add("Mul", "centred scale_blocks", "values", &[]);
    body.add("Reshape", "values lines", "padded", &[]);
    // The last block of a column may be padded beyond K values; the padding is sliced off.
    body.add_ints(&[rows], "end");
    body.add("Slice", "padded start end axis_1", "transposed", &[]);
    body.add("Transpose", "transposed", "weights", &[]);
    let has_bias = has_input(node, BIAS);
    let to = if has_bias { "product" } else { "y" };
    body.add("MatMul", "x weights", to, &[]);
    if has_bias {
        body.add("Add", "product bias", "y", &[]);
    }
    Ok(body.replacing(node, "x packed scales packed_zeros g_idx bias", "y"))
}

/// Adds nodes that unpack two 4-bit values from each byte, low nibble first. If `is_4_bit` is
/// false, adds only an `Identity`.
fn unpack(body: &mut Expansion, is_4_bit: bool, from: &str, to: &str) {
    if !is_4_bit {
        return body.add("Identity", from, to, &[]);
    }
    let name = |part: &str| format!("{from}_{part}");
    let [mask, width, low, high] = ["mask", "width", "low", "high"].map(name);
    body.add_number(15.0, from, &mask);
    body.add_number(4.0, from, &width);
    body.add("BitwiseAnd", &format!("{from} {mask}"), &low, &[]);
    let right = text("direction", "RIGHT");
    body.add("BitShift", &format!("{from} {width}"), &high, &[right]);
    let [last, lows, highs] = ["last", "lows", "highs"].map(name);
    body.add_ints(&[-1], &last);
    body.add("Unsqueeze", &format!("{low} {last}"), &lows, &[]);
    body.add("Unsqueeze", &format!("{high} {last}"), &highs, &[]);
    body.add("Concat", &format!("{lows} {highs}"), to, &[int("axis", -1)]);
}
