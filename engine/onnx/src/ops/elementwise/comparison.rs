//! Elementwise predicates: comparisons with broadcasting (`Equal`, `Less`, …), `IsNaN` and `IsInf`.

use super::pairs::{Pair, combine};
use crate::call::{BYTE_MILLIFUEL, Call};
use crate::convert::Number;
use crate::dtype::{ANY, NUMBERS, Types};
use crate::error::Result;
use crate::operator::{Kind, Operator, OperatorFn, attribute, operator};
use crate::shape::{broadcast, volume};
use crate::tensor::{TensorData, by_type};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    comparison("Equal", ANY, run_equal),
    comparison("Less", NUMBERS, less),
    comparison("Greater", NUMBERS, |call| less(swap_inputs(call))),
    comparison("LessOrEqual", NUMBERS, less_or_equal).since(12),
    comparison("GreaterOrEqual", NUMBERS, |call| less_or_equal(swap_inputs(call))).since(12),
    operator("IsNaN", |call| apply_predicate(call, f64::is_nan)).since(9),
    operator("IsInf", is_inf).since(10).attributes(&[
        attribute("detect_negative", Kind::Int),
        attribute("detect_positive", Kind::Int),
    ]),
];

const fn comparison(name: &'static str, types: Types, run: OperatorFn) -> Operator {
    operator(name, run).types(types).inputs(2, 2)
}

/// Applies a comparison elementwise to a `Pair`, dispatching on its element type. For f32, which
/// has a vectorised loop, it returns from the calling function, so use it as the last expression.
macro_rules! compared {
    ($pair:expr, $f:expr) => {{
        let pair = $pair;
        if let TensorData::F32(left) = pair.left.data() {
            return pair.compare_f32(left, $f);
        }
        by_type!(pair.left.data(), [F64 I8 I16 I32 I64 U8 U16 U32 U64], left => pair.map_each(left, $f))
    }};
}

fn run_equal(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let left = call.input(0)?;
    let right = call.input(1)?;
    if let (TensorData::String(left_texts), TensorData::String(right_texts)) =
        (left.data(), right.data())
    {
        // Only strings of equal length are compared byte by byte, so a comparison reads at most
        // the smaller of the two inputs' maximum string lengths.
        let mut max_bytes = usize::MAX;
        for texts in [left_texts, right_texts] {
            call.budget().charge_lengths(texts)?;
            max_bytes = max_bytes.min(texts.iter().map(String::len).max().unwrap_or(0));
        }
        let pairs = volume(&broadcast(left.dims(), right.dims())?)?;
        call.charge(pairs.saturating_mul(max_bytes), BYTE_MILLIFUEL)?;
    }
    combine(call, Some(Dtype::Bool), equal)
}

fn equal(pair: Pair) -> Result<Tensor> {
    if let TensorData::Bool(left) = pair.left.data() {
        return pair.map_each(left, |left, right| left == right);
    }
    if let TensorData::String(left) = pair.left.data() {
        return pair.map_rows(left, &|out, left, right| {
            // `cycle` repeats a broadcast operand, whose row has a single element.
            let pairs = left.iter().cycle().zip(right.iter().cycle());
            for (out, (left, right)) in out.iter_mut().zip(pairs) {
                *out = left == right;
            }
        });
    }
    compared!(pair, |left, right| left == right)
}

fn less(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    combine(call, Some(Dtype::Bool), |pair| compared!(pair, |left, right| left < right))
}

fn less_or_equal(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    combine(call, Some(Dtype::Bool), |pair| compared!(pair, |left, right| left <= right))
}

/// Swaps the two inputs, so that `a > b` can be computed as `b < a`.
fn swap_inputs<'a, 'b>(call: &'a mut Call<'b>) -> &'a mut Call<'b> {
    call.inputs.reverse();
    call
}

/// Applies a predicate to each floating-point number.
fn apply_predicate(call: &mut Call<'_>, predicate: impl Fn(f64) -> bool) -> Result<Vec<Tensor>> {
    call.run_widened(|call| {
        let input = call.input(0)?;
        call.reserve_output(input.dims(), Dtype::Bool)?;
        by_type!(input.data(), [F32 F64], elements => {
            let results: Vec<bool> = elements.iter().map(|x| predicate(x.to_f64())).collect();
            Ok(vec![Tensor::new(input.dims(), results)?])
        })
    })
}

fn is_inf(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let negative = call.flag("detect_negative", true);
    let positive = call.flag("detect_positive", true);
    apply_predicate(call, |x| positive && x == f64::INFINITY || negative && x == f64::NEG_INFINITY)
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn comparisons_with_nan_are_false() {
        let left = tensor(&[3], [f32::NAN, 1.0, 2.0]);
        let right = tensor(&[], [1.0_f32]);
        let run = |operator| node(operator).output(&[left.clone(), right.clone()]);
        assert_eq!(run("Greater"), tensor(&[3], [false, false, true]));
        assert_eq!(run("GreaterOrEqual"), tensor(&[3], [false, true, true]));
        assert_eq!(run("LessOrEqual"), tensor(&[3], [false, true, false]));
        assert_eq!(run("Equal"), tensor(&[3], [false, true, false]));
    }

    #[test]
    fn a_prefix_does_not_equal_the_whole_string() {
        let left = tensor(&[2], ["a", "ab"].map(String::from));
        let right = tensor(&[], ["ab".to_owned()]);
        assert_eq!(node("Equal").output(&[left, right]), tensor(&[2], [false, true]));
    }
}
