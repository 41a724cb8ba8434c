//! Adapts a decoder that Optimum or onnxruntime-genai exported to the step that validators run.

use std::collections::{BTreeMap, BTreeSet};

use palisade_requests::ports::{ATTENTION_MASK, INPUT_IDS, LOGITS, WHOLE_PROMPT};
use palisade_sdk::Result;
use serde_json::Value;

use super::values::{READ_AFTER, READ_BEFORE, SCORED};
use super::{Cache, Decoder, step};
use crate::import::graph::{Builder, ModelProto, NodeProto, Port, int};
use crate::import::{ImportSource, count, unsupported};

/// The start of the names of a decoder's cache inputs.
pub(in crate::import) const CACHE: &str = "past_key_values";
const POSITIONS: &str = "position_ids";
/// The first operator set with `Range`.
const OPSET_MIN: i64 = 11;

/// Dynamic quantisation takes its scale from the extremes of a whole tensor, in one operator or spelled
/// out. A token's result then depends on the tokens that are read with it.
fn quantises_dynamically(operators: &[String]) -> bool {
    let has = |part: &str| operators.iter().any(|name| name.contains(part));
    has("DynamicQuantize")
        || has("ReduceMax") && ["QuantizeLinear", "Round", "Integer"].into_iter().any(has)
}

/// Replaces the graph of a decoder, and returns the length of its context if the source gives one.
pub(in crate::import) fn wrap(
    model: &mut ModelProto,
    source: &ImportSource,
    config: &Value,
    operators: &[String],
) -> Result<Option<u32>> {
    if model.opset() < OPSET_MIN {
        return Err(unsupported(format!("generation needs operator set {OPSET_MIN} or later")));
    }
    let genai = &source.json("genai_config.json")?["model"];
    let head_size = count(&genai["decoder"]["head_size"])
        .or_else(|| count(&config["head_dim"]))
        .or_else(|| Some(count(&config["hidden_size"])? / count(&config["num_attention_heads"])?));
    let mut builder = model.builder();
    let graph = &mut model.graph;
    let mut caches = Vec::new();
    for port in &graph.input {
        match port.name.starts_with(CACHE) {
            true => caches.push(cache(port, head_size)?),
            false => supply(&mut builder, &port.name)?,
        }
    }
    if caches.is_empty() || graph.output.iter().all(|port| port.name != LOGITS) {
        return Err(unsupported(format!("a decoder takes {CACHE}.* and gives {LOGITS}")));
    }
    let mut body = builder.take_nodes();
    body.append(&mut graph.node);
    // Such a cache must be allocated in advance. One that grows gives the same attention.
    body.iter_mut().for_each(|node| node.remove_attribute("sliding_window_cache"));
    let is_invariant = !quantises_dynamically(operators) && !may_depend_on_length(&body, config);
    let (hidden, head, logits) = match split_off_head(&mut body) {
        Some((hidden, head)) => (hidden, head, LOGITS.to_owned()),
        None => (LOGITS.to_owned(), Vec::new(), SCORED.to_owned()),
    };
    (graph.input, graph.output) =
        step(&mut builder, Decoder { body, hidden, head, logits, caches });
    if !is_invariant {
        graph.input[0].name_last_axis(WHOLE_PROMPT);
    }
    graph.name = "step".to_owned();
    model.append(builder);
    let limits =
        [&genai["context_length"], &config["max_position_embeddings"], &config["n_positions"]];
    Ok(limits.into_iter().find_map(count))
}

fn cache(port: &Port, head_size: Option<u32>) -> Result<Cache> {
    let head_size = port.length(3).or(head_size.map(i64::from));
    let (Some(heads), Some(head_size)) = (port.length(1), head_size) else {
        return Err(unsupported(format!("the shape of {} is not known", port.name)));
    };
    let past = port.name.clone();
    let present = port.name.replace(CACHE, "present");
    Ok(Cache { past, present, element: port.element(), heads, head_size })
}

/// Computes an input of the decoder.
fn supply(builder: &mut Builder, input: &str) -> Result<()> {
    match input {
        INPUT_IDS => {}
        ATTENTION_MASK => {
            let one = builder.ints(&[1]);
            let shape = builder.apply_with("Concat", &[&one, READ_AFTER], &[int("axis", 0)]);
            builder.node("Expand", &[&one, &shape], &[input], &[]);
        }
        POSITIONS => {
            let [start, end] = [READ_BEFORE, READ_AFTER].map(|bound| builder.reshape(bound, &[]));
            let one = builder.scalar(1);
            let positions = builder.apply("Range", &[&start, &end, &one]);
            builder.node("Flatten", &[&positions], &[input], &[int("axis", 0)]);
        }
        _ => return Err(unsupported(format!("generation does not give the input {input:?}"))),
    }
    Ok(())
}

/// LongRoPE chooses its angles by the length of the whole text, which a piece does not show. An export
/// of onnxruntime-genai has no `config.json`, and makes that choice with an `If`.
fn may_depend_on_length(nodes: &[NodeProto], config: &Value) -> bool {
    ["rope_scaling", "rope_parameters"].iter().any(|key| !config[key]["long_factor"].is_null())
        || nodes.iter().any(|node| node.op_type == "If")
}

/// Removes the output matrix and all that follows from it. Returns its former input, and those nodes,
/// which now read [`SCORED`]. `None` if the matrix is not recognised.
fn split_off_head(nodes: &mut Vec<NodeProto>) -> Option<(String, Vec<NodeProto>)> {
    let at = output_matrix(nodes)?;
    let hidden = std::mem::replace(&mut nodes[at].input[0], SCORED.to_owned());
    let mut derived = BTreeSet::from([SCORED.to_owned()]);
    let head = nodes.extract_if(at.., |node| {
        let follows = node.input.iter().any(|name| derived.contains(name));
        derived.extend(node.output.iter().filter(|name| follows && !name.is_empty()).cloned());
        follows
    });
    Some((hidden, head.collect()))
}

/// The position of the product from which [`LOGITS`] follow element by element.
fn output_matrix(nodes: &[NodeProto]) -> Option<usize> {
    let computing = nodes.iter().enumerate().filter(|(_, node)| node.op_type != "Constant");
    let producers: BTreeMap<&str, usize> = computing
        .flat_map(|(at, node)| node.output.iter().map(move |name| (name.as_str(), at)))
        .collect();
    let mut at = *producers.get(LOGITS)?;
    loop {
        let mut computed = nodes[at].input.iter().filter_map(|name| producers.get(name.as_str()));
        at = match (nodes[at].op_type.as_str(), computed.next(), computed.next()) {
            ("MatMul" | "MatMulNBits", Some(_), _) => return Some(at),
            ("Cast" | "Identity" | "Add" | "Mul" | "Div" | "Tanh", Some(only), None)
                if *only < at =>
            {
                *only
            }
            _ => return None,
        };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn dynamic_quantisation_is_recognised() {
        for (operators, expected) in [
            ("DynamicQuantizeLinear MatMulInteger", true),
            ("DynamicQuantizeMatMul", true),
            ("ReduceMax Div QuantizeLinear", true),
            ("QuantizeLinear QLinearMatMul", false),
            ("ReduceMax DequantizeLinear MatMulNBits", false),
        ] {
            let names: Vec<String> = operators.split(' ').map(str::to_owned).collect();
            assert_eq!(super::quantises_dynamically(&names), expected, "{operators}");
        }
    }
}
