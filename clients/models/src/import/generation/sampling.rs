//! The nodes that choose a token from its logits.

use palisade_proof::ports;

use super::{branch, select, top_k};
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
    let [logits, tokens] = candidates(builder, logits);
    let best = builder.apply("ReduceMax", &[&logits]);
    let below_best = builder.apply("Sub", &[&logits, &best]);
    let scaled = builder.apply("Div", &[&below_best, ports::TEMPERATURE]);
    let weights = builder.apply("Exp", &[&scaled]);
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

/// The `top_k` largest logits and their tokens. They are sorted only if `top_k` or `top_p` leaves some out.
fn candidates(builder: &mut Builder, logits: &str) -> [String; 2] {
    let (whole, zero) = (builder.float(1.0), builder.scalar(0));
    let has_top_p = builder.apply("Less", &[ports::TOP_P, &whole]);
    let has_top_k = builder.apply("Greater", &[ports::TOP_K, &zero]);
    let is_cut = builder.apply("Or", &[&has_top_p, &has_top_k]);
    let all = builder.apply("Size", &[logits]);
    let sorted = |builder: &mut Builder| {
        let wanted = builder.apply("Where", &[&has_top_k, ports::TOP_K, &all]);
        let count = select(builder, "Less", &wanted, &all);
        top_k(builder, logits, &count)
    };
    branch(builder, &is_cut, [F32, I64], sorted, |builder| {
        let one = builder.scalar(1);
        [logits.to_owned(), builder.apply("Range", &[&zero, &all, &one])]
    })
}
