//! Fused operators that onnxruntime's optimiser emits. Each is expanded into simpler operators at
//! load time.
//!
//! The functions here build the replacement with [`Expansion`]: `add(operator, inputs, outputs, …)`
//! appends a node, and `replacing` names the original node's inputs and outputs by position. Value
//! names are separated by spaces. The suffix `_bytes` marks a quantised tensor, `_step` its scale
//! and `_zero` its zero point.

use super::expansion::{Expansion, float, has_input, has_output, int, text};
use crate::attributes::Attributes;
use crate::error::{Result, unsupported};
use crate::operator::{AttributeSpec, Kind, Operator, attribute, expanded, only_default};
use crate::proto;

const EPSILON: AttributeSpec = attribute("epsilon", Kind::Float);

pub(super) const OPERATORS: &[Operator] = &[
    expanded("Gelu", |node, _| Ok(gelu(node, "none"))),
    expanded("BiasGelu", |node, _| Ok(gelu(node, "none"))).inputs(2, 2),
    expanded("FastGelu", |node, _| Ok(gelu(node, "tanh"))).inputs(1, 2),
    expanded("QuickGelu", quick_gelu).attributes(&[attribute("alpha", Kind::Float)]),
    expanded("SkipLayerNormalization", skip_normalization)
        .inputs(3, 5)
        .outputs(4)
        .attributes(&[EPSILON]),
    expanded("SkipSimplifiedLayerNormalization", skip_normalization)
        .inputs(3, 4)
        .outputs(4)
        .attributes(&[EPSILON]),
    expanded("EmbedLayerNormalization", embedding)
        .inputs(7, 9)
        .outputs(3)
        .attributes(&[EPSILON, attribute("mask_index_type", Kind::Int)]),
    expanded("QEmbedLayerNormalization", embedding)
        .inputs(18, 18)
        .outputs(2)
        .attributes(&[EPSILON]),
    expanded("FusedMatMul", fused_matmul).inputs(2, 2).attributes(&[
        attribute("alpha", Kind::Float),
        attribute("transA", Kind::Int),
        attribute("transB", Kind::Int),
        only_default("transBatchA", 0),
        only_default("transBatchB", 0),
    ]),
    expanded("FusedGemm", |node, attributes| with_activation(node, attributes, "Gemm", "a b c"))
        .inputs(2, 3)
        .attributes(&[
            ACTIVATION,
            attribute("activation_alpha", Kind::Float),
            attribute("activation_beta", Kind::Float),
            // Ignored: no supported activation has a third parameter.
            attribute("activation_gamma", Kind::Float),
            attribute("alpha", Kind::Float),
            attribute("beta", Kind::Float),
            attribute("transA", Kind::Int),
            attribute("transB", Kind::Int),
        ]),
    expanded("FusedConv", |node, attributes| with_activation(node, attributes, "Conv", "x w b z"))
        .inputs(2, 4)
        .attributes(&[
            ACTIVATION,
            attribute("activation_params", Kind::Floats),
            attribute("auto_pad", Kind::String),
            attribute("dilations", Kind::Ints),
            attribute("group", Kind::Int),
            attribute("kernel_shape", Kind::Ints),
            attribute("pads", Kind::Ints),
            attribute("strides", Kind::Ints),
        ]),
    expanded("Attention", attention).inputs(2, 6).outputs(2).attributes(&[
        attribute("mask_filter_value", Kind::Float),
        attribute("num_heads", Kind::Int),
        attribute("qkv_hidden_sizes", Kind::Ints),
        // Ignored: it matters only with `do_rotary`.
        attribute("rotary_embedding_dim", Kind::Int),
        attribute("scale", Kind::Float),
        attribute("unidirectional", Kind::Int),
        only_default("do_rotary", 0),
        only_default("past_present_share_buffer", 0),
    ]),
    expanded("QAttention", attention).inputs(5, 9).outputs(2).attributes(&[
        attribute("mask_filter_value", Kind::Float),
        attribute("num_heads", Kind::Int),
        attribute("scale", Kind::Float),
        attribute("unidirectional", Kind::Int),
        only_default("do_rotary", 0),
        only_default("past_present_share_buffer", 0),
    ]),
];

const ACTIVATION: AttributeSpec = attribute("activation", Kind::String);

/// `Gelu(x + bias)`, where the bias is optional.
fn gelu(node: &proto::NodeProto, approximate: &str) -> proto::FunctionProto {
    let mut body = Expansion::default();
    let mut last_value = "x";
    if has_input(node, 1) {
        body.add("Add", "x bias", "sum", &[]);
        last_value = "sum";
    }
    body.add("Gelu", last_value, "y", &[text("approximate", approximate)]);
    body.replacing(node, "x bias", "y")
}

/// `x · sigmoid(alpha · x)`.
fn quick_gelu(node: &proto::NodeProto, attributes: &Attributes) -> Result<proto::FunctionProto> {
    let mut body = Expansion::default();
    let alpha = float("alpha", attributes.float("alpha").unwrap_or(1.702));
    body.add("Swish", "x", "y", &[alpha]);
    Ok(body.replacing(node, "x", "y"))
}

/// Normalises `x + skip + bias`, where the bias is optional. The sum is an output, too. `scale` and
/// `shift` are onnxruntime's inputs `gamma` and `beta`.
fn skip_normalization(
    node: &proto::NodeProto,
    attributes: &Attributes,
) -> Result<proto::FunctionProto> {
    if has_output(node, 1) || has_output(node, 2) {
        return Err(unsupported("the mean or inv_std_var output"));
    }
    let simplified = node.op_type == "SkipSimplifiedLayerNormalization";
    let (normalization, inputs, bias_position) = match simplified {
        true => ("RMSNormalization", "x skip scale bias", 3),
        false => ("LayerNormalization", "x skip scale shift bias", 4),
    };
    let mut body = Expansion::default();
    if has_input(node, bias_position) {
        body.add("Add", "x skip", "unbiased", &[]);
        body.add("Add", "unbiased bias", "sum", &[]);
    } else {
        body.add("Add", "x skip", "sum", &[]);
    }
    let parameters = if simplified { "sum scale" } else { "sum scale shift" };
    body.add(normalization, parameters, "y", &[epsilon(attributes)]);
    Ok(body.replacing(node, inputs, "y mean deviation sum"))
}

/// Returns the node's `epsilon` attribute, or onnxruntime's default for it.
fn epsilon(attributes: &Attributes) -> proto::AttributeProto {
    float("epsilon", attributes.float("epsilon").unwrap_or(1e-12))
}

/// Computes the normalised sum of word, position and segment embeddings, and the number of unmasked
/// tokens per sequence. The values `of_*` are the rows gathered from each embedding table. The
/// number is computed whenever the node has output 1, whatever `mask_index_type` says.
///
/// The optional inputs are 1 `segments`, 4 `segment_vectors`, 7 `mask` and, unless the tables are
/// quantised, 8 `positions`, which defaults to 0, 1, 2 and so on.
fn embedding(node: &proto::NodeProto, attributes: &Attributes) -> Result<proto::FunctionProto> {
    let quantised = node.op_type == "QEmbedLayerNormalization";
    // With quantised tables, gather first, so that only the selected rows are dequantised.
    let gathered_name = |name: &str| match quantised {
        true => format!("{name}_bytes"),
        false => name.to_owned(),
    };
    let of_words = gathered_name("of_words");
    let of_positions = gathered_name("of_positions");
    let mut body = Expansion::default();
    body.add("Gather", "word_vectors words", &of_words, &[]);
    if !quantised && has_input(node, 8) {
        body.add("Gather", "position_vectors positions", &of_positions, &[]);
    } else {
        body.add_ints(&[0], "first");
        body.add("Shape", "words", "end", &[int("start", 1)]);
        body.add("Slice", "position_vectors first end", &of_positions, &[]);
    }
    let has_segments = has_input(node, 1);
    if has_segments {
        let of_segments = gathered_name("of_segments");
        body.add("Gather", "segment_vectors segments", &of_segments, &[]);
    }
    if quantised {
        let names = ["of_words", "of_positions", "scale", "shift"];
        let segments = has_segments.then_some("of_segments");
        for name in names.into_iter().chain(segments) {
            let inputs = format!("{name}_bytes {name}_step {name}_zero");
            body.add("DequantizeLinear", &inputs, name, &[]);
        }
    }
    if has_segments {
        body.add("Add", "of_words of_positions", "of_both", &[]);
        body.add("Add", "of_both of_segments", "sum", &[]);
    } else {
        body.add("Add", "of_words of_positions", "sum", &[]);
    }
    body.add("LayerNormalization", "sum scale shift", "y", &[epsilon(attributes)]);
    if has_output(node, 1) {
        let mut mask = "mask";
        if !has_input(node, 7) {
            // Without a mask, onnxruntime returns counts of 0; `words - words` is all zeros.
            mask = "nothing";
            body.add("Sub", "words words", mask, &[]);
        }
        let inputs = format!("{mask} axis");
        let drop_axis = int("keepdims", 0);
        body.add_ints(&[1], "axis");
        body.add("ReduceSum", &inputs, "count", &[drop_axis]);
    }
    let tables = "words segments word_vectors position_vectors segment_vectors";
    let other_inputs = match quantised {
        true => concat!(
            "scale_bytes shift_bytes mask ",
            "of_words_step of_positions_step of_segments_step scale_step shift_step ",
            "of_words_zero of_positions_zero of_segments_zero scale_zero shift_zero"
        ),
        false => "scale shift mask positions",
    };
    Ok(body.replacing(node, &format!("{tables} {other_inputs}"), "y count sum"))
}

/// `alpha · A · B`, where `transA` and `transB` transpose the last two axes of an operand.
fn fused_matmul(node: &proto::NodeProto, attributes: &Attributes) -> Result<proto::FunctionProto> {
    let is_set = |name: &str| attributes.int(name).is_some_and(|flag| flag != 0);
    let mut body = Expansion::default();
    let mut operand = |flag: &str, name: &str, transposed: &str| {
        if !is_set(flag) {
            return name.to_owned();
        }
        let equation = text("equation", "...ij->...ji");
        body.add("Einsum", name, transposed, &[equation]);
        transposed.to_owned()
    };
    let left = operand("transA", "a", "a_t");
    let right = operand("transB", "b", "b_t");
    body.add("MatMul", &format!("{left} {right}"), "product", &[]);
    body.add_number(attributes.float("alpha").unwrap_or(1.0), "a", "alpha");
    body.add("Mul", "product alpha", "y", &[]);
    Ok(body.replacing(node, "a b", "y"))
}

/// `activation(Gemm(a, b, c))` or `activation(Conv(x, w, b) + z)`, where `z` is optional.
fn with_activation(
    node: &proto::NodeProto,
    attributes: &Attributes,
    operator: &str,
    inputs: &str,
) -> Result<proto::FunctionProto> {
    let mut body = Expansion::default();
    let forwarded: Vec<_> = node
        .attribute
        .iter()
        .filter(|attribute| !attribute.name.starts_with("activation"))
        .cloned()
        .collect();
    // `z` is added afterwards, so it is not an input of `operator`.
    let (operands, _) = inputs.split_once(" z").unwrap_or((inputs, ""));
    body.add(operator, operands, "result", &forwarded);
    let mut last_value = "result";
    if has_input(node, 3) {
        body.add("Add", "result z", "sum", &[]);
        last_value = "sum";
    }
    let parameters = attributes.float_list("activation_params").unwrap_or(&[]);
    // `FusedConv` lists the parameters in `activation_params`; `FusedGemm` has named attributes.
    let parameter = |at: usize, name: &str| {
        let value = parameters.get(at).copied().or(attributes.float(name));
        value.ok_or_else(|| unsupported("an activation without its parameters"))
    };
    let alpha = "activation_alpha";
    let beta = "activation_beta";
    match attributes.text("activation").unwrap_or("") {
        "" => body.add("Identity", last_value, "y", &[]),
        name @ ("Relu" | "Sigmoid" | "Tanh") => body.add(name, last_value, "y", &[]),
        "LeakyRelu" => {
            let alpha = float("alpha", parameter(0, alpha)?);
            body.add("LeakyRelu", last_value, "y", &[alpha]);
        }
        "HardSigmoid" => {
            let parameters =
                [float("alpha", parameter(0, alpha)?), float("beta", parameter(1, beta)?)];
            body.add("HardSigmoid", last_value, "y", &parameters);
        }
        "Clip" => {
            body.add_number(parameter(0, alpha)?, last_value, "low");
            body.add_number(parameter(1, beta)?, last_value, "high");
            body.add("Clip", &format!("{last_value} low high"), "y", &[]);
        }
        other => return Err(unsupported(format!("the activation {other:?}"))),
    }
    Ok(body.replacing(node, inputs, "y"))
}

/// One matrix product that projects the input to query, key and value, followed by `MultiHeadAttention`.
///
/// Among the names of inputs, `scores` is onnxruntime's `attention_bias`, which is added to the attention scores.
/// `QAttention` has no such input; the name after its last input makes `scores` count as omitted.
fn attention(node: &proto::NodeProto, attributes: &Attributes) -> Result<proto::FunctionProto> {
    let mut body = Expansion::default();
    let mut last_value = "product";
    let (names, past_position) = if node.op_type == "QAttention" {
        let operands = "x weights x_step weight_step x_zero weight_zero bias";
        body.add_microsoft("MatMulIntegerToFloat", operands, last_value, &[]);
        let names = "x weights bias x_step weight_step mask x_zero weight_zero past scores";
        (names, 8)
    } else {
        body.add("MatMul", "x weights", last_value, &[]);
        if has_input(node, 2) {
            body.add("Add", "product bias", "joined", &[]);
            last_value = "joined";
        }
        ("x weights bias mask past scores", 4)
    };
    let parts = "query key value";
    let last_axis = int("axis", -1);
    match attributes.int_list("qkv_hidden_sizes") {
        Some(sizes) if !sizes.is_empty() => {
            body.add_ints(sizes, "sizes");
            body.add("Split", &format!("{last_value} sizes"), parts, &[last_axis]);
        }
        _ => {
            let split_in_three = [last_axis, int("num_outputs", 3)];
            body.add("Split", last_value, parts, &split_in_three);
        }
    }
    let mut inputs = "query key value _ mask scores".to_owned();
    if has_input(node, past_position) {
        // `past` is `[2, batch, heads, length, size]`: keys, then values.
        let split_in_two = [int("axis", 0), int("num_outputs", 2)];
        body.add("Split", "past", "past_keys past_values", &split_in_two);
        body.add_ints(&[0], "first");
        body.add("Squeeze", "past_keys first", "past_key", &[]);
        body.add("Squeeze", "past_values first", "past_value", &[]);
        inputs += " past_key past_value";
    }
    let shared = ["mask_filter_value", "num_heads", "scale", "unidirectional"];
    let forwarded: Vec<_> = node
        .attribute
        .iter()
        .filter(|attribute| shared.contains(&attribute.name.as_str()))
        .cloned()
        .collect();
    let has_present = has_output(node, 1);
    let outputs = if has_present { "y present_key present_value" } else { "y" };
    body.add_microsoft("MultiHeadAttention", &inputs, outputs, &forwarded);
    if has_present {
        body.add_ints(&[0], "front");
        body.add("Unsqueeze", "present_key front", "keys", &[]);
        body.add("Unsqueeze", "present_value front", "values", &[]);
        body.add("Concat", "keys values", "present", &[int("axis", 0)]);
    }
    Ok(body.replacing(node, names, "y present"))
}
