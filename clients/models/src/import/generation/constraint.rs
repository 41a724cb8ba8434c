//! The nodes that keep an answer within a constraint: an automaton over classes of tokens, which the job
//! gets as inputs (Willard and Louf, 2023, "Efficient Guided Generation for Large Language Models").

use palisade_proof::ports;

use super::branch;
use crate::import::graph::{Builder, F32, I64};

/// i64 `[]`: the state of the automaton before a step.
pub(super) const STATE: &str = "palisade/state";
/// [`ports::TOKEN_CLASSES`] as indices.
const CLASSES: &str = "palisade/classes";

/// Runs before the loop, and returns the first state.
pub(super) fn start(builder: &mut Builder) -> String {
    let classes = builder.cast(ports::TOKEN_CLASSES, I64);
    builder.node("Identity", &[&classes], &[CLASSES], &[]);
    builder.scalar(0)
}

/// The logits, f32 `[vocabulary]`, with −∞ for each token that the state forbids. They end with the last
/// token that has a class, because models pad their vocabularies.
pub(super) fn mask(builder: &mut Builder, logits: &str) -> String {
    let masked = |builder: &mut Builder| {
        let successors = successors(builder);
        let [allowed, forbidden] = [0.0, f32::NEG_INFINITY].map(|value| builder.float(value));
        let zero = builder.ints(&[0]);
        let is_forbidden = builder.apply("Less", &[&successors, &zero]);
        let by_class = builder.apply("Where", &[&is_forbidden, &forbidden, &allowed]);
        let by_token = builder.apply("Gather", &[&by_class, CLASSES]);
        let [logits, by_token] = [(logits, CLASSES), (&by_token, logits)].map(|(list, other)| {
            let length = builder.apply("Shape", &[other]);
            builder.apply("Slice", &[list, &zero, &length])
        });
        [builder.apply("Add", &[&logits, &by_token])]
    };
    let is_constrained = has_elements(builder, CLASSES);
    let [logits] = branch(builder, &is_constrained, [F32], masked, |_| [logits.to_owned()]);
    logits
}

/// The state after `token`, which has one element, or none within the prompt.
pub(super) fn advance(builder: &mut Builder, token: &str) -> String {
    let next = |builder: &mut Builder| {
        let (successors, token) = (successors(builder), builder.reshape(token, &[]));
        let class = builder.apply("Gather", &[CLASSES, &token]);
        [builder.apply("Gather", &[&successors, &class])]
    };
    let [is_constrained, has_token] = [CLASSES, token].map(|list| has_elements(builder, list));
    let moves = builder.apply("And", &[&is_constrained, &has_token]);
    let [state] = branch(builder, &moves, [I64], next, |_| [STATE.to_owned()]);
    state
}

/// The row of [`STATE`]: i64 `[classes]`.
fn successors(builder: &mut Builder) -> String {
    let row = builder.apply("Gather", &[ports::TRANSITIONS, STATE]);
    builder.cast(&row, I64)
}

fn has_elements(builder: &mut Builder, list: &str) -> String {
    let (size, zero) = (builder.apply("Size", &[list]), builder.scalar(0));
    builder.apply("Greater", &[&size, &zero])
}
