//! Converts the comparisons of the standard to the tests of a [`Forest`](super::forest::Forest).

use crate::ops::ml::forest::{Branch, Test};

/// How a branch compares a feature with its split value.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Mode {
    AtMost,
    Below,
    AtLeast,
    Above,
    Equal,
    NotEqual,
}

/// Builds a branch. `children` are the nodes for a true and a false comparison; `missing` is the result of the
/// comparison for a NaN.
pub(super) fn branch(
    mode: Mode,
    split: f64,
    feature: i64,
    missing: bool,
    children: [usize; 2],
) -> Branch {
    // `x < split` is `x <= split.next_down()`. For -∞ it is always false, like membership in an empty set.
    let below = match split {
        f64::NEG_INFINITY => Test::Among(Vec::new()),
        _ => Test::AtMost(split.next_down()),
    };
    // The other comparisons are negations of the available tests.
    let (test, negated) = match mode {
        _ if split.is_nan() => (Test::Among(Vec::new()), mode == Mode::NotEqual),
        Mode::AtMost => (Test::AtMost(split), false),
        Mode::Above => (Test::AtMost(split), true),
        Mode::Below => (below, false),
        Mode::AtLeast => (below, true),
        Mode::Equal => (Test::Equal(split), false),
        Mode::NotEqual => (Test::Equal(split), true),
    };
    let [yes, no] = children;
    Branch {
        test,
        feature,
        nan: missing != negated,
        children: if negated { [no, yes] } else { [yes, no] },
    }
}
