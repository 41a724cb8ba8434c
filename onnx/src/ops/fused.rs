//! Fused operators that onnxruntime's optimiser emits. Each is expanded into simpler operators at load time. In the
//! names of values, `_step` is a quantisation scale and `_zero` a zero point.

use super::expansion::{Expansion, float, has_input, has_output, int, text};
use crate::attributes::Attributes;
use crate::error::{Result, unsupported};
use crate::operator::{AttributeSpec, Kind, Operator, attribute, expanded};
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
    expanded("FusedMatMul", product).inputs(2, 2).attributes(&[
        attribute("alpha", Kind::Float),
        attribute("transA", Kind::Int),
        attribute("transB", Kind::Int),
        attribute("transBatchA", Kind::Int),
        attribute("transBatchB", Kind::Int),
    ]),
    expanded("FusedGemm", |node, attributes| {
        activated(node, attributes, "Gemm", "a b c")
    })
    .inputs(2, 3)
    .attributes(&[
        ACTIVATION,
        attribute("activation_alpha", Kind::Float),
        attribute("activation_beta", Kind::Float),
        attribute("alpha", Kind::Float),
        attribute("beta", Kind::Float),
        attribute("transA", Kind::Int),
        attribute("transB", Kind::Int),
    ]),
    expanded("FusedConv", |node, attributes| {
        activated(node, attributes, "Conv", "x w b z")
    })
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
    expanded("Attention", attention)
        .inputs(2, 6)
        .outputs(2)
        .attributes(&[
            attribute("mask_filter_value", Kind::Float),
            attribute("num_heads", Kind::Int),
            attribute("qkv_hidden_sizes", Kind::Ints),
            attribute("scale", Kind::Float),
            attribute("unidirectional", Kind::Int),
        ]),
    expanded("QAttention", attention)
        .inputs(5, 9)
        .outputs(2)
        .attributes(&[
            attribute("mask_filter_value", Kind::Float),
            attribute("num_heads", Kind::Int),
            attribute("scale", Kind::Float),
            attribute("unidirectional", Kind::Int),
        ]),
];

const ACTIVATION: AttributeSpec = attribute("activation", Kind::String);

fn gelu(node: &proto::Node, approximate: &str) -> proto::Function {
    let mut body = Expansion::default();
    let mut from = "x";
    if has_input(node, 1) {
        body.add("Add", "x bias", "sum", &[]);
        from = "sum";
    }
    body.add("Gelu", from, "y", &[text("approximate", approximate)]);
    body.replacing(node, "x bias", "y")
}

fn quick_gelu(node: &proto::Node, attributes: &Attributes) -> Result<proto::Function> {
    let mut body = Expansion::default();
    let alpha = float("alpha", attributes.float("alpha").unwrap_or(1.702));
    body.add("Swish", "x", "y", &[alpha]);
    Ok(body.replacing(node, "x", "y"))
}

/// Normalises `x + skip + bias`, where the bias is optional. The sum is an output, too.
fn skip_normalization(node: &proto::Node, attributes: &Attributes) -> Result<proto::Function> {
    if has_output(node, 1) || has_output(node, 2) {
        return Err(unsupported("an output of the mean or deviation"));
    }
    let simplified = node.op_type == "SkipSimplifiedLayerNormalization";
    let (normalization, inputs, bias) = match simplified {
        true => ("RMSNormalization", "x skip scale bias", 3),
        false => ("LayerNormalization", "x skip scale shift bias", 4),
    };
    let mut body = Expansion::default();
    if has_input(node, bias) {
        body.add("Add", "x skip", "unbiased", &[]);
        body.add("Add", "unbiased bias", "sum", &[]);
    } else {
        body.add("Add", "x skip", "sum", &[]);
    }
    let parameters = if simplified {
        "sum scale"
    } else {
        "sum scale shift"
    };
    body.add(normalization, parameters, "y", &[epsilon(attributes)]);
    Ok(body.replacing(node, inputs, "y mean deviation sum"))
}

fn epsilon(attributes: &Attributes) -> proto::Attribute {
    float("epsilon", attributes.float("epsilon").unwrap_or(1e-12))
}

/// The normalised sum of word, position and segment embeddings, and the number of unmasked tokens per sequence.
fn embedding(node: &proto::Node, attributes: &Attributes) -> Result<proto::Function> {
    let quantised = node.op_type == "QEmbedLayerNormalization";
    // With quantised tables, gather first, so that only the selected rows are dequantised.
    let read = |name: &str| match quantised {
        true => format!("{name}_bytes"),
        false => name.to_owned(),
    };
    let (of_words, of_positions) = (read("of_words"), read("of_positions"));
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
        let of_segments = read("of_segments");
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
    body.add(
        "LayerNormalization",
        "sum scale shift",
        "y",
        &[epsilon(attributes)],
    );
    if has_output(node, 1) {
        let mut mask = "mask";
        if !has_input(node, 7) {
            // Without a mask, onnxruntime returns counts of 0.
            mask = "nothing";
            body.add("Sub", "words words", mask, &[]);
        }
        let (mask, flat) = (format!("{mask} axis"), int("keepdims", 0));
        body.add_ints(&[1], "axis");
        body.add("ReduceSum", &mask, "count", &[flat]);
    }
    let tables = "words segments word_vectors position_vectors segment_vectors";
    let others = match quantised {
        true => concat!(
            "scale_bytes shift_bytes mask ",
            "of_words_step of_positions_step of_segments_step scale_step shift_step ",
            "of_words_zero of_positions_zero of_segments_zero scale_zero shift_zero"
        ),
        false => "scale shift mask positions",
    };
    Ok(body.replacing(node, &format!("{tables} {others}"), "y count sum"))
}

/// `alpha · A · B`, where `transA` and `transB` transpose the last two axes of an operand.
fn product(node: &proto::Node, attributes: &Attributes) -> Result<proto::Function> {
    let set = |name: &str| attributes.int(name).is_some_and(|flag| flag != 0);
    if set("transBatchA") || set("transBatchB") {
        return Err(unsupported("transBatchA or transBatchB"));
    }
    let mut body = Expansion::default();
    let mut side = |flag: &str, name: &str, exchanged: &str| {
        if !set(flag) {
            return name.to_owned();
        }
        let equation = text("equation", "...ij->...ji");
        body.add("Einsum", name, exchanged, &[equation]);
        exchanged.to_owned()
    };
    let (left, right) = (side("transA", "a", "a_t"), side("transB", "b", "b_t"));
    body.add("MatMul", &format!("{left} {right}"), "product", &[]);
    body.add_number(attributes.float("alpha").unwrap_or(1.0), "a", "alpha");
    body.add("Mul", "product alpha", "y", &[]);
    Ok(body.replacing(node, "a b", "y"))
}

/// `activation(Gemm(a, b, c))` or `activation(Conv(x, w, b) + z)`, where `z` is optional.
fn activated(
    node: &proto::Node,
    attributes: &Attributes,
    operator: &str,
    inputs: &str,
) -> Result<proto::Function> {
    let mut body = Expansion::default();
    let own = node.attribute.iter();
    let own: Vec<_> = own
        .filter(|attribute| !attribute.name.starts_with("activation"))
        .cloned()
        .collect();
    let (operands, _) = inputs.split_once(" z").unwrap_or((inputs, ""));
    body.add(operator, operands, "result", &own);
    let mut from = "result";
    if has_input(node, 3) {
        body.add("Add", "result z", "sum", &[]);
        from = "sum";
    }
    let parameters = attributes.float_list("activation_params").unwrap_or(&[]);
    let parameter = |at: usize, name: &str| {
        let value = parameters.get(at).copied().or(attributes.float(name));
        value.ok_or_else(|| unsupported("an activation without its parameters"))
    };
    let (alpha, beta) = ("activation_alpha", "activation_beta");
    match attributes.text("activation").unwrap_or("") {
        "" => body.add("Identity", from, "y", &[]),
        plain @ ("Relu" | "Sigmoid" | "Tanh") => body.add(plain, from, "y", &[]),
        "LeakyRelu" => {
            let alpha = float("alpha", parameter(0, alpha)?);
            body.add("LeakyRelu", from, "y", &[alpha]);
        }
        "HardSigmoid" => {
            let parameters = [
                float("alpha", parameter(0, alpha)?),
                float("beta", parameter(1, beta)?),
            ];
            body.add("HardSigmoid", from, "y", &parameters);
        }
        "Clip" => {
            body.add_number(parameter(0, alpha)?, from, "low");
            body.add_number(parameter(1, beta)?, from, "high");
            body.add("Clip", &format!("{from} low high"), "y", &[]);
        }
        other => return Err(unsupported(format!("the activation {other:?}"))),
    }
    Ok(body.replacing(node, inputs, "y"))
}

/// One matrix product that projects the input to query, key and value, followed by `MultiHeadAttention`.
///
/// Among the names of inputs, `scores` is onnxruntime's `attention_bias`, which is added to the attention scores.
/// `QAttention` has no such input.
fn attention(node: &proto::Node, attributes: &Attributes) -> Result<proto::Function> {
    let mut body = Expansion::default();
    let mut from = "product";
    let (names, past) = if node.op_type == "QAttention" {
        let sides = "x weights x_step weight_step x_zero weight_zero bias";
        body.add_microsoft("MatMulIntegerToFloat", sides, from, &[]);
        let names = "x weights bias x_step weight_step mask x_zero weight_zero past scores";
        (names, 8)
    } else {
        body.add("MatMul", "x weights", from, &[]);
        if has_input(node, 2) {
            body.add("Add", "product bias", "joined", &[]);
            from = "joined";
        }
        ("x weights bias mask past scores", 4)
    };
    let (parts, last) = ("query key value", int("axis", -1));
    match attributes.int_list("qkv_hidden_sizes") {
        Some(sizes) if !sizes.is_empty() => {
            body.add_ints(sizes, "sizes");
            body.add("Split", &format!("{from} sizes"), parts, &[last]);
        }
        _ => body.add("Split", from, parts, &[last, int("num_outputs", 3)]),
    }
    let mut inputs = "query key value _ mask scores".to_owned();
    if has_input(node, past) {
        // `past` is `[2, batch, heads, length, size]`: keys, then values.
        let halves = [int("axis", 0), int("num_outputs", 2)];
        body.add("Split", "past", "past_keys past_values", &halves);
        body.add_ints(&[0], "first");
        body.add("Squeeze", "past_keys first", "past_key", &[]);
        body.add("Squeeze", "past_values first", "past_value", &[]);
        inputs += " past_key past_value";
    }
    let own = node.attribute.iter();
    let own: Vec<_> = own
        .filter(|attribute| attribute.name != "qkv_hidden_sizes")
        .cloned()
        .collect();
    let present = has_output(node, 1);
    let outputs = if present {
        "y present_key present_value"
    } else {
        "y"
    };
    body.add_microsoft("MultiHeadAttention", &inputs, outputs, &own);
    if present {
        body.add_ints(&[0], "front");
        body.add("Unsqueeze", "present_key front", "keys", &[]);
        body.add("Unsqueeze", "present_value front", "values", &[]);
        body.add("Concat", "keys values", "present", &[int("axis", 0)]);
    }
    Ok(body.replacing(node, names, "y present"))
}
