//! Control flow: `If` and `Loop`.

use std::mem::take;

use crate::call::Call;
use crate::dtype::{BOOL, SEQUENCE, Types};
use crate::error::{Result, bad_model};
use crate::graph::Node;
use crate::operator::{Kind, Operator, Prepared, VARIADIC, attribute, operator};
use crate::ops::iteration::{Iterations, ScanAxis};
use crate::{Dim, Dtype, Element, Tensor, ValueInfo};

pub(super) const OPERATORS: &[Operator] = &[
    operator("If", run_if)
        .types(BOOL)
        .outputs(VARIADIC)
        .attributes(&[
            attribute("then_branch", Kind::Graph),
            attribute("else_branch", Kind::Graph),
        ])
        .prepare(check_branches),
    LOOP.until(10).inputs(3, VARIADIC),
    LOOP.since(11).inputs(2, VARIADIC),
];

const LOOP: Operator = operator("Loop", run_loop)
    .types(Types::of(&[Dtype::I64]).union(SEQUENCE))
    .outputs(VARIADIC)
    .attributes(&[attribute("body", Kind::Graph)])
    .prepare(check_loop);

fn check_branches(node: &mut Node, _: &[Tensor]) -> Result<Prepared> {
    for name in ["then_branch", "else_branch"] {
        let branch = node.attributes.graph(name)?;
        let (inputs, outputs) = (branch.inputs.len(), branch.outputs.len());
        if inputs != 0 || outputs != node.outputs.len() {
            let why = format!("{name} cannot have {inputs} inputs and {outputs} outputs");
            return Err(bad_model(why));
        }
    }
    Ok(None)
}

fn run_if(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let branch = if call.scalar(0)? {
        "then_branch"
    } else {
        "else_branch"
    };
    call.run_subgraph(call.node.attributes.graph(branch)?, Vec::new())
}

/// Checks the signature of a loop's body. Its inputs are the iteration number, the condition and the states; its
/// outputs are the next condition, the next states, and a slice for each scan output.
fn check_loop(node: &mut Node, _: &[Tensor]) -> Result<Prepared> {
    let body = node.attributes.graph("body")?;
    let (inputs, outputs) = (body.inputs.len(), body.outputs.len());
    if inputs != node.inputs.len().max(2)
        || outputs != node.outputs.len() + 1
        || outputs < inputs - 1
    {
        let why = format!("the body cannot have {inputs} inputs and {outputs} outputs");
        return Err(bad_model(why));
    }
    Ok(None)
}

/// Runs the body until it returns a false condition, at most as often as the first input says.
///
/// As in onnxruntime, the body's condition applies even if the node has no initial condition.
fn run_loop(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let max_trip_count = match call.optional(0) {
        Some(_) => call.scalar(0)?,
        None => i64::MAX,
    };
    let mut condition = match call.optional(1) {
        Some(_) => call.scalar(1)?,
        None => true,
    };
    let states = (2..call.inputs.len()).map(|at| call.take(at));
    let states = states.collect::<Result<_>>()?;
    let body = call.node.attributes.graph("body")?;
    let scan_outputs = vec![ScanAxis::default(); body.outputs.len() + 1 - body.inputs.len()];
    let mut iterations = Iterations::new(call, body, states, scan_outputs);
    let mut iteration = 0_i64;
    while condition && iteration < max_trip_count {
        let mut inputs = vec![
            single(iteration, &body.inputs[0])?,
            single(condition, &body.inputs[1])?,
        ];
        inputs.append(&mut take(&mut iterations.states));
        let mut outputs = call.run_subgraph(body, inputs)?;
        let next_condition = outputs.remove(0);
        iterations.record(outputs);
        condition = match next_condition.elements()? {
            [condition] => *condition,
            _ => {
                return Err(bad_model(
                    "the condition of the body must be a single truth value",
                ));
            }
        };
        iteration += 1;
    }
    iterations.finish()
}

/// A tensor with one element, of the rank that the body declares: 0 or 1.
fn single<T: Element>(value: T, declared: &ValueInfo) -> Result<Tensor> {
    match declared.dims.as_deref() {
        Some([Dim::Fixed(1)]) => Tensor::new([1], vec![value]),
        _ => Ok(Tensor::scalar(value)),
    }
}

#[cfg(test)]
mod tests {
    use crate::error::{ErrorKind, Result};
    use crate::testing::{graph, model, node, tensor, typed};
    use crate::{Budget, Dtype, Tensor, proto};

    /// A loop that doubles its state, has the state as a scan output, and passes its condition through.
    fn doubling() -> proto::Graph {
        let add = node("Add").wired("x x", "next");
        let mut body = graph("i going x", vec![add], "going next x");
        body.output[2] = typed("x", Dtype::F32, &[0, 3]);
        let repeat = node("Loop").graph("body", body);
        graph(
            "n going x",
            vec![repeat.wired("n going x", "last all")],
            "last all",
        )
    }

    fn run(times: i64, x: Tensor, budget: &mut Budget) -> Result<Vec<Tensor>> {
        let inputs = vec![Tensor::scalar(times), Tensor::scalar(true), x];
        model(doubling(), Vec::new())?.run(inputs, budget)
    }

    #[test]
    fn loops_keep_the_last_state_and_collect_the_others() {
        let budget = &mut Budget::new(1 << 30, 1 << 30);
        let outputs = run(3, tensor(&[2], [1.0, 2.0]), budget).unwrap();
        let all = tensor(&[3, 2], [1.0, 2.0, 2.0, 4.0, 4.0, 8.0]);
        assert_eq!(outputs, [tensor(&[2], [8.0, 16.0]), all]);
    }

    #[test]
    fn no_iteration_gives_the_declared_type_and_rank() {
        let budget = &mut Budget::new(1 << 30, 1 << 30);
        let x = tensor(&[2], [1.0, 2.0]);
        for times in [0, -1, i64::MIN] {
            let outputs = run(times, x.clone(), budget).unwrap();
            assert_eq!(outputs, [x.clone(), tensor::<f32>(&[0, 0, 3], [])]);
        }
    }

    #[test]
    fn only_what_iterations_keep_stays_live() {
        let (width, times) = (1_000, 200);
        let budget = &mut Budget::new(1 << 30, 1 << 30);
        run(times, tensor(&[width], vec![0.0_f32; width]), budget).unwrap();
        let one = 4 * width as u64;
        // The slices of the scan output are still live while they are stacked, so they count twice.
        let collected = 200 * one;
        let expected = 2 * collected..2 * collected + 10 * one + 200 * 200;
        assert!(
            expected.contains(&budget.peak_bytes()),
            "{}",
            budget.peak_bytes()
        );
    }

    #[test]
    fn loops_without_end_use_up_their_fuel() {
        let empty = graph("i going", Vec::new(), "going");
        let repeat = node("Loop").graph("body", empty).wired("_ going", "");
        let endless = graph("going", vec![repeat], "going");
        let budget = &mut Budget::new(1_000_000, 1 << 30);
        let ended = model(endless, Vec::new())
            .unwrap()
            .run(vec![Tensor::scalar(true)], budget);
        assert_eq!(ended.unwrap_err().kind, ErrorKind::FuelExhausted);
    }

    #[test]
    fn bodies_that_do_not_fit_are_refused() {
        let body = graph("i going x", Vec::new(), "going");
        let repeat = node("Loop").graph("body", body).wired("_ going x", "");
        let refused = model(graph("going x", vec![repeat], "x"), Vec::new());
        assert_eq!(refused.unwrap_err().kind, ErrorKind::BadModel);
    }
}
