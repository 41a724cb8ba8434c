//! Wraps a decoder in a `Loop` that samples a token and carries the cache of keys and values, so that
//! one job generates a whole answer. [`ports`] has its inputs and output.

use std::collections::BTreeMap;

use palisade_proof::ports;
use palisade_sdk::Result;
use serde_json::Value;

use super::graph::{BOOL, Builder, F32, F64, Graph, I64, ModelProto, Node, Port, int, subgraph};
use super::{Source, SourceSettings, count, unsupported};
use crate::ChatTemplate;

/// The start of the names of a decoder's cache inputs: `[1, heads, tokens, head size]`.
pub(super) const CACHE: &str = "past_key_values";
const IDS: &str = "input_ids";
const MASK: &str = "attention_mask";
const POSITIONS: &str = "position_ids";
const LOGITS: &str = "logits";
/// The first operator set with `CumSum` and `Range`.
const OPSET_MIN: i64 = 11;
/// Stands for a temperature of 0: all weights but the largest become 0.
const TEMPERATURE_MIN: f32 = 1e-20;

/// Replaces the graph of a decoder.
pub(super) fn wrap(
    model: &mut ModelProto,
    source: &Source,
    config: &Value,
) -> Result<SourceSettings> {
    if model.opset() < OPSET_MIN {
        return Err(unsupported(format!("generation needs operator set {OPSET_MIN} or later")));
    }
    let genai = &source.json("genai_config.json")?["model"];
    let head_size = count(&genai["decoder"]["head_size"])
        .or_else(|| count(&config["head_dim"]))
        .or_else(|| Some(count(&config["hidden_size"])? / count(&config["num_attention_heads"])?));
    model.graph = generator(std::mem::take(&mut model.graph), head_size)?;

    let generation = source.json("generation_config.json")?;
    let stop = [&generation, genai, config].map(|file| &file["eos_token_id"]);
    let end_tokens =
        stop.into_iter().map(token_ids).find(|ids| !ids.is_empty()).unwrap_or_default();
    let tokenizer = source.json("tokenizer_config.json")?;
    let token = |name: &str| {
        let token = &tokenizer[name];
        token.as_str().or(token["content"].as_str()).unwrap_or_default().to_owned()
    };
    let chat_template = match source.read("chat_template.jinja")? {
        Some(file) => Some(String::from_utf8_lossy(&file).into_owned()),
        None => default_template(&tokenizer["chat_template"]).map(str::to_owned),
    };
    let (bos_token, eos_token) = (token("bos_token"), token("eos_token"));
    let limits =
        [&genai["context_length"], &config["max_position_embeddings"], &config["n_positions"]];
    Ok(SourceSettings {
        tokens_max: limits.into_iter().find_map(count),
        lowercase: false,
        chat_template: chat_template.map(|source| ChatTemplate { source, bos_token, eos_token }),
        end_tokens,
    })
}

/// One id, or a list of them.
fn token_ids(value: &Value) -> Vec<u32> {
    let ids = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    ids.iter().filter_map(|id| u32::try_from(id.as_u64()?).ok()).collect()
}

/// One template, or the default among named ones.
fn default_template(value: &Value) -> Option<&str> {
    let named = || value.as_array()?.iter().find(|one| one["name"] == "default");
    value.as_str().or_else(|| named()?["template"].as_str())
}

fn generator(mut decoder: Graph, head_size: Option<u32>) -> Result<Graph> {
    let (caches, others): (Vec<Port>, Vec<Port>) =
        decoder.input.drain(..).partition(|port| port.name.starts_with(CACHE));
    let is_supplied = |port: &&Port| [IDS, MASK, POSITIONS].contains(&port.name.as_str());
    if let Some(other) = others.iter().find(|port| !is_supplied(port)) {
        return Err(unsupported(format!("generation does not give the input {:?}", other.name)));
    }
    if caches.is_empty() || decoder.output.iter().all(|port| port.name != LOGITS) {
        return Err(unsupported(format!("a decoder takes {CACHE}.* and gives {LOGITS}")));
    }
    let mut builder = Builder::default();
    if others.iter().any(|port| port.name == POSITIONS) {
        number_new_tokens(&mut builder);
    }
    let body = step(&mut builder, decoder.node, &caches);

    let mut empty_caches = Vec::new();
    for cache in &caches {
        let size = cache.length(3).or(head_size.map(i64::from));
        let (Some(heads), Some(size)) = (cache.length(1), size) else {
            return Err(unsupported(format!("the shape of {} is not known", cache.name)));
        };
        empty_caches.push(builder.constant(cache.element(), &[1, heads, 0, size], Vec::new()));
    }
    let steps = builder.apply("Size", &[ports::RANDOM]);
    let always = builder.constant(BOOL, &[], vec![1]);
    let (one, shape) = (builder.scalar(1), builder.apply("Shape", &[ports::PROMPT]));
    let mask = builder.apply("Expand", &[&one, &shape]);
    let mut inputs = vec![steps.as_str(), &always, ports::PROMPT, &mask];
    inputs.extend(empty_caches.iter().map(String::as_str));
    let last_states: Vec<String> = (2..inputs.len()).map(|_| builder.fresh_name()).collect();
    let outputs: Vec<&str> =
        last_states.iter().map(String::as_str).chain([ports::TOKENS]).collect();
    builder.node("Loop", &inputs, &outputs, &[subgraph("body", body)]);
    Ok(Graph {
        node: builder.take_nodes(),
        name: "generate".to_owned(),
        initializer: [decoder.initializer, builder.constants].concat(),
        sparse_initializer: decoder.sparse_initializer,
        input: vec![
            Port::new(ports::PROMPT, I64, &[Some(1), None]),
            Port::new(ports::RANDOM, F32, &[None]),
            Port::new(ports::TEMPERATURE, F32, &[Some(1)]),
            Port::new(ports::TOP_P, F32, &[Some(1)]),
            Port::new(ports::STOP, I64, &[None]),
        ],
        output: vec![Port::new(ports::TOKENS, I64, &[None])],
    })
}

/// Computes [`POSITIONS`]. The new tokens are the last ones of the mask.
fn number_new_tokens(builder: &mut Builder) {
    let [total, added] = [MASK, IDS].map(|value| {
        let shape = builder.apply("Shape", &[value]);
        builder.pick(&shape, 0, 1)
    });
    let (first, one) = (builder.apply("Sub", &[&total, &added]), builder.scalar(1));
    let (numbers, row) = (builder.apply("Range", &[&first, &total, &one]), builder.ints(&[1, -1]));
    builder.node("Reshape", &[&numbers, &row], &[POSITIONS], &[]);
}

/// The body of the loop: the builder's nodes so far, the decoder, and the choice of a token.
fn step(builder: &mut Builder, mut decoder: Vec<Node>, caches: &[Port]) -> Graph {
    let mut node = builder.take_nodes();
    score_last_position_only(builder, &mut decoder);
    node.extend(decoder);
    let (number, going) = (builder.fresh_name(), builder.fresh_name());
    let token = sample(builder, &number, &mut node);
    let (ids, scalar) = (builder.reshape(&token, &[1, 1]), builder.reshape(&token, &[]));
    let one = builder.constant(I64, &[1, 1], 1_i64.to_le_bytes().to_vec());
    let mask = builder.apply_with("Concat", &[MASK, &one], &[int("axis", 1)]);
    let matches = builder.apply("Equal", &[&token, ports::STOP]);
    let matches = builder.cast(&matches, F32);
    let stops = builder.apply_with("ReduceMax", &[&matches], &[int("keepdims", 0)]);
    let stops = builder.cast(&stops, BOOL);
    let goes_on = builder.apply("Not", &[&stops]);
    node.extend(builder.take_nodes());

    let row = |name: &str| Port::new(name, I64, &[Some(1), None]);
    let past = caches.iter().map(|port| Port::shapeless(&port.name, port.element()));
    let present = caches
        .iter()
        .map(|port| Port::shapeless(&port.name.replace(CACHE, "present"), port.element()));
    let inputs = [Port::new(&number, I64, &[]), Port::new(&going, BOOL, &[]), row(IDS), row(MASK)];
    let outputs = [Port::new(&goes_on, BOOL, &[]), row(&ids), row(&mask)];
    Graph {
        node,
        name: "step".to_owned(),
        input: inputs.into_iter().chain(past).collect(),
        output: outputs.into_iter().chain(present).chain([Port::new(&scalar, I64, &[])]).collect(),
        ..Graph::default()
    }
}

/// Cuts the input of the output matrix to the last token. The other tokens of a prompt need no scores,
/// which would cost a large part of the job. Does nothing if that matrix is not recognised.
fn score_last_position_only(builder: &mut Builder, nodes: &mut Vec<Node>) {
    let Some(at) = output_matrix(nodes) else {
        return;
    };
    let bounds = [-1, i64::MAX, 1].map(|value| builder.ints(&[value]));
    let last = builder.apply("Slice", &[&nodes[at].input[0], &bounds[0], &bounds[1], &bounds[2]]);
    nodes[at].input[0] = last;
    nodes.splice(at..at, builder.take_nodes());
}

/// The position of the product from which [`LOGITS`] follow element by element.
fn output_matrix(nodes: &[Node]) -> Option<usize> {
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

/// Chooses a token, i64 `[1]`, by inverting the cumulative distribution at the step's random number. With
/// `top_p` below 1 that is nucleus sampling (Holtzman et al., 2020). `nodes` gets the first of the nodes.
fn sample(builder: &mut Builder, step: &str, nodes: &mut Vec<Node>) -> String {
    let scores = builder.pick(LOGITS, 1, -1);
    let scores = builder.reshape(&scores, &[-1]);
    let scores = builder.cast(&scores, F32);
    let best = builder.apply("ReduceMax", &[&scores]);
    let least = builder.float(TEMPERATURE_MIN);
    let temperature = builder.apply("Max", &[ports::TEMPERATURE, &least]);
    let below_best = builder.apply("Sub", &[&scores, &best]);
    let scaled = builder.apply("Div", &[&below_best, &temperature]);
    let weights = builder.apply("Exp", &[&scaled]);
    nodes.extend(builder.take_nodes());

    let (weights, tokens) = candidates(builder, &weights);
    let (weights, axis) = (builder.cast(&weights, F64), builder.scalar(0));
    let sums = builder.apply("CumSum", &[&weights, &axis]);
    let (total, top_p) = (builder.pick(&sums, 0, -1), builder.cast(ports::TOP_P, F64));
    let target = builder.apply("Mul", &[&total, &top_p]);
    let is_short = builder.apply("Less", &[&sums, &target]);
    let reaching = builder.apply("Where", &[&is_short, &total, &sums]);
    let nucleus = builder.apply("ReduceMin", &[&reaching]);
    let random = builder.apply("Gather", &[ports::RANDOM, step]);
    let random = builder.cast(&random, F64);
    let point = builder.apply("Mul", &[&nucleus, &random]);
    let is_beyond = builder.apply("Greater", &[&sums, &point]);
    let is_beyond = builder.cast(&is_beyond, F32);
    let first = builder.apply("ArgMax", &[&is_beyond]);
    builder.apply("Gather", &[&tokens, &first])
}

/// The weights and their tokens: sorted by weight if `top_p` is below 1, else by token.
fn candidates(builder: &mut Builder, weights: &str) -> (String, String) {
    let branch = |builder: &mut Builder, name: &str, weights: &str, tokens: &str| Graph {
        node: builder.take_nodes(),
        name: name.to_owned(),
        output: vec![Port::new(weights, F32, &[None]), Port::new(tokens, I64, &[None])],
        ..Graph::default()
    };
    let (values, tokens) = (builder.fresh_name(), builder.fresh_name());
    let all = builder.apply("Shape", &[weights]);
    builder.node("TopK", &[weights, &all], &[&values, &tokens], &[]);
    let sorted = branch(builder, "sorted", &values, &tokens);

    let (values, all) = (builder.apply("Identity", &[weights]), builder.apply("Size", &[weights]));
    let (zero, one) = (builder.scalar(0), builder.scalar(1));
    let tokens = builder.apply("Range", &[&zero, &all, &one]);
    let unsorted = branch(builder, "unsorted", &values, &tokens);

    let whole = builder.float(1.0);
    let is_cut = builder.apply("Less", &[ports::TOP_P, &whole]);
    let (values, tokens) = (builder.fresh_name(), builder.fresh_name());
    let branches = [subgraph("then_branch", sorted), subgraph("else_branch", unsorted)];
    builder.node("If", &[&is_cut], &[&values, &tokens], &branches);
    (values, tokens)
}
