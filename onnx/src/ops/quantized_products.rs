//! onnxruntime's matrix products with quantised weights. They are expanded into standard operators.

use super::expansion::{Expansion, has_input, int, text};
use crate::attributes::Attributes;
use crate::error::{Result, bad_model, unsupported};
use crate::operator::{Kind, Operator, attribute, expanded};
use crate::proto;

pub(super) const OPERATORS: &[Operator] = &[
    expanded("MatMulIntegerToFloat", |node, _| Ok(bytes(node, false))).inputs(4, 7),
    expanded("DynamicQuantizeMatMul", |node, _| Ok(bytes(node, true))).inputs(3, 5),
    expanded("MatMulNBits", packed).inputs(3, 6).attributes(&[
        attribute("K", Kind::Int),
        attribute("N", Kind::Int),
        // Ignored: it allows onnxruntime to compute in lower precision, for example with 8-bit activations.
        attribute("accuracy_level", Kind::Int),
        attribute("bits", Kind::Int),
        attribute("block_size", Kind::Int),
    ]),
];

/// Expands `MatMulIntegerToFloat` or, if `dynamic`, `DynamicQuantizeMatMul`, which first quantises its left operand.
fn bytes(node: &proto::Node, dynamic: bool) -> proto::Function {
    let mut body = Expansion::default();
    let (inputs, bias) = if dynamic {
        body.add("DynamicQuantizeLinear", "x", "a a_scale a_zero", &[]);
        ("x b b_scale b_zero bias", 4)
    } else {
        ("a b a_scale b_scale a_zero b_zero bias", 6)
    };
    body.add("MatMulInteger", "a b a_zero b_zero", "whole", &[]);
    body.add("CastLike", "whole b_scale", "product", &[]);
    body.add("Mul", "a_scale b_scale", "scale", &[]);
    if has_input(node, bias) {
        body.add("Mul", "product scale", "scaled", &[]);
        body.add("Add", "scaled bias", "y", &[]);
    } else {
        body.add("Mul", "product scale", "y", &[]);
    }
    body.replacing(node, inputs, "y")
}

/// A product with weights of 4 or 8 bits in blocks, each with a scale and zero point. The weights are
/// `[N, blocks, bytes]`; scales and zero points have a row of blocks for each of the N columns.
fn packed(node: &proto::Node, attributes: &Attributes) -> Result<proto::Function> {
    if has_input(node, 4) {
        return Err(unsupported("g_idx"));
    }
    let size = |name: &str| {
        let size = attributes
            .int(name)
            .filter(|size| (1..1 << 31).contains(size));
        size.ok_or_else(|| bad_model(format!("{name} is missing or out of range")))
    };
    let (rows, columns, block) = (size("K")?, size("N")?, size("block_size")?);
    let bits = attributes.int("bits").unwrap_or(4);
    let halves = match bits {
        4 => true,
        8 => false,
        _ => return Err(unsupported(format!("weights of {bits} bits"))),
    };
    let blocks = (rows + block - 1) / block;
    let mut body = Expansion::default();
    body.add_ints(&[columns, blocks, -1], "blocks");
    body.add_ints(&[columns, -1], "lines");
    body.add_ints(&[0], "first");
    body.add_ints(&[1], "second");
    unpack(&mut body, halves, "packed", "numbers");
    body.add("Reshape", "numbers blocks", "in_blocks", &[]);
    body.add("CastLike", "in_blocks scales", "wide", &[]);
    if has_input(node, 3) {
        // With an odd number of blocks, each row of 4-bit zero points ends in padding, which is sliced off.
        unpack(&mut body, halves, "packed_zeros", "zeros");
        body.add("Reshape", "zeros lines", "zero_lines", &[]);
        body.add_ints(&[blocks], "last");
        body.add("Slice", "zero_lines first last second", "own_zeros", &[]);
        body.add("Reshape", "own_zeros blocks", "zero_blocks", &[]);
        body.add("CastLike", "zero_blocks scales", "zero", &[]);
    } else {
        body.add_number(if halves { 8.0 } else { 128.0 }, "scales", "zero");
    }
    body.add("Sub", "wide zero", "centred", &[]);
    body.add("Reshape", "scales blocks", "scale_blocks", &[]);
    body.add("Mul", "centred scale_blocks", "values", &[]);
    body.add("Reshape", "values lines", "padded", &[]);
    body.add_ints(&[rows], "end");
    body.add("Slice", "padded first end second", "transposed", &[]);
    body.add("Transpose", "transposed", "weights", &[]);
    let biased = has_input(node, 5);
    let to = if biased { "product" } else { "y" };
    body.add("MatMul", "x weights", to, &[]);
    if biased {
        body.add("Add", "product bias", "y", &[]);
    }
    Ok(body.replacing(node, "x packed scales packed_zeros order bias", "y"))
}

/// Adds nodes that unpack two 4-bit values from each byte, low nibble first; an `Identity` unless `halves`.
fn unpack(body: &mut Expansion, halves: bool, from: &str, to: &str) {
    if !halves {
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
