//! The nodes that choose a token from its logits.

use palisade_proof::ports;

use super::{branch, top_k};
use crate::import::graph::{Builder, F32, F64, I64};

/// From f32 `[vocabulary]` to i64 `[1]`. At temperature 0 it is the first of the largest logits.
pub(super) fn choose(builder: &mut Builder, logits: &str, random: &str) -> String {
    let zero = builder.float(0.0);
    let samples = builder.apply("Greater", &[ports::TEMPERATURE, &zero]);
    let [token] = branch(
        builder,
        &samples,
        [I64],
        |builder| [sample(builder, logits, random)],
        |builder| [builder.apply("ArgMax", &[logits])],
    );
    token
}

/// Inverts the cumulative distribution at `random`. With `top_p` below 1 that is nucleus sampling
/// (Holtzman et al., 2020).
fn sample(builder: &mut Builder, logits: &str, random: &str) -> String {
    let best = builder.apply("ReduceMax", &[logits]);
    let below_best = builder.apply("Sub", &[logits, &best]);
    let scaled = builder.apply("Div", &[&below_best, ports::TEMPERATURE]);
    let weights = builder.apply("Exp", &[&scaled]);
    let [weights, tokens] = candidates(builder, &weights);
    let (weights, axis) = (builder.cast(&weights, F64), builder.scalar(0));
    let sums = builder.apply("CumSum", &[&weights, &axis]);
    let (total, top_p) = (builder.pick(&sums, 0, -1), builder.cast(ports::TOP_P, F64));
    let target = builder.apply("Mul", &[&total, &top_p]);
    let is_short = builder.apply("Less", &[&sums, &target]);
    let reaching = builder.apply("Where", &[&is_short, &total, &sums]);
    let nucleus = builder.apply("ReduceMin", &[&reaching]);
    let random = builder.cast(random, F64);
    let point = builder.apply("Mul", &[&nucleus, &random]);
    let is_beyond = builder.apply("Greater", &[&sums, &point]);
    let is_beyond = builder.cast(&is_beyond, F32);
    let first = builder.apply("ArgMax", &[&is_beyond]);
    builder.apply("Gather", &[&tokens, &first])
}

/// The weights and their tokens: sorted by weight if `top_p` is below 1, else by token.
fn candidates(builder: &mut Builder, weights: &str) -> [String; 2] {
    let whole = builder.float(1.0);
    let is_cut = builder.apply("Less", &[ports::TOP_P, &whole]);
    let sorted = |builder: &mut Builder| {
        let all = builder.apply("Shape", &[weights]);
        top_k(builder, weights, &all)
    };
    branch(builder, &is_cut, [F32, I64], sorted, |builder| {
        let all = builder.apply("Size", &[weights]);
        let [zero, one] = [0, 1].map(|value| builder.scalar(value));
        [weights.to_owned(), builder.apply("Range", &[&zero, &all, &one])]
    })
}
