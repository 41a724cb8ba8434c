//! Gives a decoder the inputs and outputs of one step, around which validators loop.
//!
//! ```text
//! a piece of the text, caches ─▶ body ─▶ longer caches
//!                                  └─▶ if some tokens are scored: head ─▶ their logits
//! ```
//! The operators used here have the same form in all operator sets from 11 on.

mod export;
mod settings;

use palisade_requests::ports;

pub(super) use self::export::{CACHE, wrap};
pub(super) use self::settings::ignored_settings;
use self::values::{READ_AFTER, READ_BEFORE, SCORED};
use super::graph::{Builder, F32, GraphProto, I64, NodeProto, Port, int, subgraph};

/// i64 `[1]`: how many of the piece's last tokens need logits.
const SCORED_TOKENS: &str = "scored_tokens";
/// f32 `[scored tokens, vocabulary]`.
const SCORED_LOGITS: &str = "scored_logits";

/// What a [`Decoder`] can read besides the piece in [`ports::INPUT_IDS`].
pub(super) mod values {
    /// i64 `[1]`: the number of tokens before the piece, and up to its end.
    pub(in crate::import) const READ_BEFORE: &str = "tokens_before";
    pub(in crate::import) const READ_AFTER: &str = "palisade/read_after";
    /// The part of the hidden states that needs logits: `[1, positions, width]`.
    pub(in crate::import) const SCORED: &str = "palisade/scored";
}

/// The keys or the values of one layer: `[1, heads, tokens, head_size]`.
pub(super) struct Cache {
    /// Its names before and after a piece is read.
    pub(super) past: String,
    pub(super) present: String,
    pub(super) element: i32,
    pub(super) heads: i64,
    pub(super) head_size: i64,
}

/// The nodes of a decoder. They may read the [`values`].
pub(super) struct Decoder {
    /// Reads a piece, and gives `hidden`, `[1, tokens, width]`, and the present caches.
    pub(super) body: Vec<NodeProto>,
    pub(super) hidden: String,
    /// Turns [`SCORED`] into `logits`, `[.., positions, vocabulary]`.
    pub(super) head: Vec<NodeProto>,
    pub(super) logits: String,
    pub(super) caches: Vec<Cache>,
}

/// Adds the nodes of the main graph to the builder, and returns its inputs and outputs.
pub(super) fn step(builder: &mut Builder, decoder: Decoder) -> (Vec<Port>, Vec<Port>) {
    let Decoder { body, hidden, head, logits, caches } = decoder;
    let [zero, one, end] = [0, 1, i64::MAX].map(|value| builder.ints(&[value]));
    let length = builder.apply("Size", &[ports::INPUT_IDS]);
    builder.node("Add", &[READ_BEFORE, &length], &[READ_AFTER], &[]);
    builder.extend(body);

    let scored = branch(builder, |builder| {
        // Counted from the end, because some exports give only the last position.
        let start = builder.apply("Sub", &[&zero, SCORED_TOKENS]);
        builder.node("Slice", &[&hidden, &start, &end, &one], &[SCORED], &[]);
        builder.extend(head);
        builder.apply_with("Flatten", &[&logits], &[int("axis", -1)])
    });
    let unscored = branch(builder, |builder| builder.constant(F32, &[0, 0], Vec::new()));
    let is_scored = builder.apply("Greater", &[SCORED_TOKENS, &zero]);
    let branches = [subgraph("then_branch", scored), subgraph("else_branch", unscored)];
    builder.node("If", &[&is_scored], &[SCORED_LOGITS], &branches);

    let mut inputs = vec![
        Port::new(ports::INPUT_IDS, I64, &[Some(1), None]),
        Port::new(READ_BEFORE, I64, &[Some(1)]),
        Port::new(SCORED_TOKENS, I64, &[Some(1)]),
    ];
    let mut outputs = vec![Port::new(SCORED_LOGITS, F32, &[None, None])];
    for Cache { past, present, element, heads, head_size } in caches {
        let dims = [Some(1), Some(heads), None, Some(head_size)];
        inputs.push(Port::new(&past, element, &dims));
        outputs.push(Port::new(&present, element, &dims));
    }
    (inputs, outputs)
}

/// A subgraph of the nodes that `make` adds. Its output is the value that `make` returns, in f32.
fn branch(builder: &mut Builder, make: impl FnOnce(&mut Builder) -> String) -> GraphProto {
    let outer = builder.take_nodes();
    let value = make(builder);
    let output = vec![Port::shapeless(&builder.cast(&value, F32), F32)];
    let node = builder.take_nodes();
    builder.extend(outer);
    GraphProto { node, name: "branch".to_owned(), output, ..GraphProto::default() }
}
