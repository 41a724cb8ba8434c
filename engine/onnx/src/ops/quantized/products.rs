//! onnxruntime's matrix products with 8-bit operands: `MatMulIntegerToFloat` and
//! `DynamicQuantizeMatMul`. They are expanded into standard operators.
//!
//! In `Expansion::add(operator, inputs, outputs, attributes)`, the inputs and outputs are
//! space-separated names of values.

use crate::operator::{Operator, expanded};
use crate::ops::expansion::{Expansion, has_input};
use crate::proto;

pub(crate) const OPERATORS: &[Operator] = &[
    expanded("MatMulIntegerToFloat", |node, _| Ok(matmul_8_bits(node, false))).inputs(4, 7),
    expanded("DynamicQuantizeMatMul", |node, _| Ok(matmul_8_bits(node, true))).inputs(3, 5),
];

/// Expands `MatMulIntegerToFloat` or, if `dynamic`, `DynamicQuantizeMatMul`, which first quantises its left operand.
fn matmul_8_bits(node: &proto::NodeProto, dynamic: bool) -> proto::FunctionProto {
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
