//! Control flow: `If` and `Loop`.

use std::mem::take;

use super::iteration::{Iterations, ScanAxis};
use crate::call::Call;
use crate::dtype::{BOOL, SEQUENCE, Types};
use crate::error::{Result, bad_model};
use crate::graph::{GraphNode, Subgraph};
use crate::lockstep::run_subgraphs;
use crate::operator::{Kind, Operator, Prepared, VARIADIC, attribute, operator};
use crate::{Dim, Dtype, Element, Tensor, ValueInfo};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("If", run_if)
        .types(BOOL)
        .outputs(VARIADIC)
        .attributes(&[attribute("then_branch", Kind::Graph), attribute("else_branch", Kind::Graph)])
        .prepare(check_branches)
        .together(run_ifs),
    LOOP.until(10).inputs(3, VARIADIC),
    LOOP.since(11).inputs(2, VARIADIC),
];

/// The first input is the i64 trip count. `SEQUENCE` is listed so that states may be sequences.
const LOOP: Operator = operator("Loop", run_loop)
    .types(Types::of(&[Dtype::I64]).union(SEQUENCE))
    .outputs(VARIADIC)
    .attributes(&[attribute("body", Kind::Graph)])
    .prepare(check_loop);

/// Checks that both branches take no inputs and return as many outputs as the node.
fn check_branches(node: &GraphNode) -> Result<Prepared> {
    for name in ["then_branch", "else_branch"] {
        let branch = node.attributes.graph(name)?;
        let inputs = branch.inputs.len();
        let outputs = branch.outputs.len();
        if inputs != 0 || outputs != node.outputs.len() {
            let why = format!("{name}: wrong number of inputs ({inputs}) or outputs ({outputs})");
            return Err(bad_model(why));
        }
    }
    Ok(None)
}

fn run_if(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    call.run_subgraph(branch(call.node, call.scalar(0)?)?, Vec::new())
}

/// The runs that take the same branch stay together. A decoder's largest product is in a branch.
fn run_ifs(calls: &[Call<'_>]) -> Option<Vec<Result<Vec<Tensor>>>> {
    let conditions = calls.iter().map(|call| call.scalar::<bool>(0).ok());
    let conditions: Vec<bool> = conditions.collect::<Option<_>>()?;
    let branches = [branch(calls[0].node, false).ok()?, branch(calls[0].node, true).ok()?];
    let mut results = [false, true].map(|condition| {
        let frames = calls.iter().zip(&conditions).filter(|(_, own)| **own == condition);
        run_subgraphs(branches[usize::from(condition)], frames.map(|(call, _)| call.frame))
            .into_iter()
    });
    Some(conditions.iter().filter_map(|own| results[usize::from(*own)].next()).collect())
}

fn branch(node: &GraphNode, condition: bool) -> Result<&Subgraph> {
    node.attributes.graph(if condition { "then_branch" } else { "else_branch" })
}

/// Checks the signature of a loop's body. Its inputs are the iteration number, the condition and the states; its
/// outputs are the next condition, the next states, and a slice for each scan output.
fn check_loop(node: &GraphNode) -> Result<Prepared> {
    let body = node.attributes.graph("body")?;
    let inputs = body.inputs.len();
    let outputs = body.outputs.len();
    if inputs != node.inputs.len().max(2)
        || outputs != node.outputs.len() + 1
        || outputs < inputs - 1
    {
        let why = format!("body: wrong number of inputs ({inputs}) or outputs ({outputs})");
        return Err(bad_model(why));
    }
    Ok(None)
}

/// Runs the body until it returns a false condition or the maximum trip count is reached.
/// Inputs: 0 maximum trip count, 1 initial condition, then the initial loop-carried states.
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
    let states = (2..call.inputs.len()).map(|at| call.take(at)).collect::<Result<_>>()?;
    let body = call.node.attributes.graph("body")?;
    let scan_outputs = vec![ScanAxis::default(); body.outputs.len() + 1 - body.inputs.len()];
    let mut iterations = Iterations::new(call, body, states, scan_outputs);
    let mut iteration = 0_i64;
    while condition && iteration < max_trip_count {
        let mut inputs = vec![
            one_element_tensor(iteration, &body.inputs[0])?,
            one_element_tensor(condition, &body.inputs[1])?,
        ];
        inputs.append(&mut take(&mut iterations.states));
        let mut outputs = call.run_subgraph(body, inputs)?;
        let next_condition = outputs.remove(0);
        iterations.record(outputs);
        condition = match next_condition.elements()? {
            [condition] => *condition,
            _ => {
                return Err(bad_model("the condition output of the body must be a single bool"));
            }
        };
        iteration += 1;
    }
    iterations.finish()
}

/// A tensor with one element, of the rank that the body declares: 0 or 1.
fn one_element_tensor<T: Element>(value: T, declared: &ValueInfo) -> Result<Tensor> {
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
    fn doubling() -> proto::GraphProto {
        let add = node("Add").wired("x x", "next");
        let mut body = graph("i cond x", vec![add], "cond next x");
        body.output[2] = typed("x", Dtype::F32, &[0, 3]);
        let repeat = node("Loop").graph("body", body);
        graph("n cond x", vec![repeat.wired("n cond x", "last all")], "last all")
    }

    fn run(trip_count: i64, x: Tensor, budget: &mut Budget) -> Result<Vec<Tensor>> {
        let inputs = vec![Tensor::scalar(trip_count), Tensor::scalar(true), x];
        model(doubling(), Vec::new())?.run(inputs, budget)
    }

    #[test]
    fn loop_returns_the_final_state_and_the_scan_output() {
        let budget = &mut Budget::new(1 << 30, 1 << 30);
        let outputs = run(3, tensor(&[2], [1.0, 2.0]), budget).unwrap();
        let all = tensor(&[3, 2], [1.0, 2.0, 2.0, 4.0, 4.0, 8.0]);
        assert_eq!(outputs, [tensor(&[2], [8.0, 16.0]), all]);
    }

    #[test]
    fn zero_iterations_give_the_declared_type_and_rank() {
        let budget = &mut Budget::new(1 << 30, 1 << 30);
        let x = tensor(&[2], [1.0, 2.0]);
        for trip_count in [0, -1, i64::MIN] {
            let outputs = run(trip_count, x.clone(), budget).unwrap();
            assert_eq!(outputs, [x.clone(), tensor::<f32>(&[0, 0, 3], [])]);
        }
    }

    #[test]
    fn peak_memory_counts_only_states_and_scan_outputs() {
        let width = 1_000;
        let trip_count = 200;
        let budget = &mut Budget::new(1 << 30, 1 << 30);
        run(trip_count, tensor(&[width], vec![0.0_f32; width]), budget).unwrap();
        let slice_bytes = 4 * width as u64;
        // The slices of the scan output are still live while they are stacked, so they count twice.
        let collected = 200 * slice_bytes;
        // The margin allows for ten states, and for 200 bytes of overhead per slice.
        let expected = 2 * collected..2 * collected + 10 * slice_bytes + 200 * 200;
        assert!(expected.contains(&budget.peak_bytes()), "{}", budget.peak_bytes());
    }

    #[test]
    fn endless_loop_runs_out_of_fuel() {
        let empty = graph("i cond", Vec::new(), "cond");
        let repeat = node("Loop").graph("body", empty).wired("_ cond", "");
        let endless = graph("cond", vec![repeat], "cond");
        let budget = &mut Budget::new(1_000_000, 1 << 30);
        let result = model(endless, Vec::new()).unwrap().run(vec![Tensor::scalar(true)], budget);
        assert_eq!(result.unwrap_err().kind, ErrorKind::FuelExhausted);
    }

    #[test]
    fn body_with_a_wrong_signature_is_rejected() {
        let body = graph("i cond x", Vec::new(), "cond");
        let repeat = node("Loop").graph("body", body).wired("_ cond x", "");
        let result = model(graph("cond x", vec![repeat], "x"), Vec::new());
        assert_eq!(result.unwrap_err().kind, ErrorKind::BadModel);
    }
}
