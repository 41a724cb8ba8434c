//! [`Stack`]: many rows that have run as one matrix, each with the results that it would have alone.
//!
//! The author of a model is not trusted, so this follows from the graph. Every computed value must be a matrix
//! with one line for each row, and come from a node that [treats rows apart](treats_rows_apart).

use std::cell::RefCell;

use crate::budget::Budget;
use crate::dtype::{BOOL, NUMBERS};
use crate::error::Result;
use crate::graph::{GraphNode, ValueSource};
use crate::nan::canonicalize_nans;
use crate::operator::Domain;
use crate::run::{read_input, run_alone};
use crate::samples::sample_rows;
use crate::tensor::by_type;
use crate::{Model, Tensor};

/// The results of [`Model::run_stack`].
#[derive(Debug)]
pub struct Stack {
    rows: usize,
    outputs: Vec<Tensor>,
    /// For each output of each node, the samples of one row after the other.
    samples: Vec<Vec<u8>>,
}

impl Model {
    /// Runs a model with one input on the lines of a matrix, of which there must be several.
    ///
    /// If that gives a stack, and a run on one such line `[1, columns]` succeeds, then a run on any of them has
    /// the stack's outputs and samples, and takes the same fuel and memory as that one.
    ///
    /// Nothing limits this run, which takes up to the work and memory of all those runs together. So begin with
    /// one of them.
    #[must_use]
    pub fn run_stack(&self, matrix: Tensor) -> Option<Stack> {
        let graph = &self.graph;
        let rows = *matrix.dims().first()?;
        if rows < 2 || graph.inputs != 1 || !has_lines(&matrix, rows) {
            return None;
        }
        let budget = Budget::new(u64::MAX, u64::MAX);
        let mut values = vec![None; graph.slots];
        values[0] = Some(matrix);
        let mut samples = Vec::with_capacity(graph.nodes.len());
        for node in &graph.nodes {
            let read = |source: &Option<_>| read_input(graph, (*source)?, &mut values);
            let inputs: Vec<_> = node.inputs.iter().map(read).collect();
            if !treats_rows_apart(node, &inputs) {
                return None;
            }
            for (slot, output) in node.outputs.iter().zip(run_alone(node, inputs, &budget).ok()?) {
                if !has_lines(&output, rows) {
                    return None;
                }
                if let Some(slot) = slot {
                    samples.push(samples_of(&output, rows));
                    values[*slot] = Some(output);
                }
            }
            node.dead_slots.iter().for_each(|slot| values[*slot] = None);
        }
        let outputs = graph.outputs.iter().map(|source| match source {
            ValueSource::Constant(_) => None,
            ValueSource::Slot(slot) | ValueSource::LastRead(slot) => {
                canonicalize_nans(values[*slot].clone()?).ok()
            }
        });
        Some(Stack { rows, outputs: outputs.collect::<Option<_>>()?, samples })
    }
}

impl Stack {
    /// Returns the outputs of a row, and passes its samples to `sink`, as [`Model::run_sampled`] does.
    ///
    /// # Errors
    /// None that a model can cause.
    ///
    /// # Panics
    /// If the stack has no such row.
    pub fn replay(&self, row: usize, sink: &mut dyn FnMut(&[u8])) -> Result<Vec<Tensor>> {
        for samples in &self.samples {
            sink(self.line(samples, row));
        }
        let output = |matrix: &Tensor| {
            by_type!(matrix.data(), any, elements => {
                let line = self.line(elements, row);
                Tensor::new([1, line.len()], line.to_vec())
            })
        };
        self.outputs.iter().map(output).collect()
    }

    fn line<'a, T>(&self, elements: &'a [T], row: usize) -> &'a [T] {
        let length = elements.len() / self.rows;
        &elements[row * length..][..length]
    }
}

/// Strings are left out, because their fuel depends on their lengths.
fn has_lines(value: &Tensor, rows: usize) -> bool {
    matches!(value.dims(), [lines, columns] if *lines == rows && *columns > 0)
        && NUMBERS.union(BOOL).contains(value.dtype())
}

fn samples_of(output: &Tensor, rows: usize) -> Vec<u8> {
    let samples = RefCell::new(Vec::new());
    sample_rows(output, rows, &|piece| samples.borrow_mut().extend_from_slice(piece));
    samples.into_inner()
}

/// Whether each line of the node's output follows from that line of its computed inputs, in the same order of
/// operations for any number of lines. Neither the fuel nor an error of these operators depends on a value.
fn treats_rows_apart(node: &GraphNode, inputs: &[Option<Tensor>]) -> bool {
    let is_computed = |source: &Option<ValueSource>| {
        matches!(source, Some(ValueSource::Slot(_) | ValueSource::LastRead(_)))
    };
    let computed = node.inputs.iter().filter(|source| is_computed(source)).count();
    let only_first = computed == 1 && is_computed(&node.inputs[0]);
    // A constant with a line for each row would give each another value.
    let is_broadcast = |at: usize| {
        let dims = inputs[at].as_ref().map_or(&[][..], Tensor::dims);
        is_computed(&node.inputs[at]) || matches!(dims, [] | [_] | [1, _])
    };
    let are_broadcast_from = |first: usize| (first..inputs.len()).all(is_broadcast);
    let second = inputs.get(1).and_then(Option::as_ref);
    let is_along_line = |axis: i64| axis == 1 || axis == -1;
    let axis = node.attributes.int("axis");
    match (node.operator.domain, node.operator.name) {
        (
            Domain::Onnx,
            "Abs" | "Add" | "And" | "Cast" | "Ceil" | "Div" | "Equal" | "Exp" | "Floor" | "Greater"
            | "GreaterOrEqual" | "Identity" | "IsInf" | "IsNaN" | "Less" | "LessOrEqual" | "Log"
            | "Max" | "Mean" | "Min" | "Mul" | "Neg" | "Not" | "Or" | "Reciprocal" | "Relu"
            | "Round" | "Sigmoid" | "Sign" | "Softplus" | "Sqrt" | "Sub" | "Sum" | "Tanh" | "Where",
        ) => computed > 0 && are_broadcast_from(0),
        // The fuel of a power depends on its exponent.
        (Domain::Onnx, "Clip" | "Pow") => only_first && are_broadcast_from(1),
        (Domain::Onnx, "Concat") => computed == inputs.len() && axis.is_some_and(is_along_line),
        (Domain::Onnx, "Gather") => only_first && axis.is_some_and(is_along_line),
        (Domain::Onnx, "Softmax" | "LogSoftmax") => only_first && axis.is_none_or(is_along_line),
        (Domain::Onnx, "ReduceMax" | "ReduceMean" | "ReduceMin" | "ReduceSum") => {
            let as_input = second.and_then(|axes| axes.elements::<i64>().ok());
            let axes = as_input.or(node.attributes.int_list("axes"));
            only_first && matches!(axes, Some([axis]) if is_along_line(*axis))
        }
        // Its output has as many lines as its input, and so the same.
        (Domain::Onnx, "Reshape") => only_first,
        // Packed weights are a matrix too.
        (Domain::Onnx, "MatMul") => only_first && second.is_none_or(|right| right.rank() == 2),
        (Domain::Onnx, "Gemm") => {
            only_first && node.attributes.int("transA").unwrap_or(0) == 0 && are_broadcast_from(2)
        }
        (Domain::Ml, "TreeEnsemble" | "TreeEnsembleRegressor") => only_first,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestNode, node};
    use crate::{Dtype, proto};

    const ROWS: usize = 4;

    /// Has as many columns as rows, so that no shape gives a wrong axis away.
    fn matrix() -> Vec<f32> {
        let mut numbers = Vec::from_iter((0..16_u8).map(|at| f32::from(at * 7 % 11) / 3.0 - 1.0));
        numbers[5] = f32::NAN;
        numbers[10] = f32::INFINITY;
        numbers
    }

    fn constant(name: &str, dims: &[i64], dtype: Dtype, bytes: Vec<u8>) -> proto::TensorProto {
        proto::TensorProto {
            name: name.to_owned(),
            dims: dims.to_vec(),
            data_type: i32::try_from(dtype.code()).unwrap(),
            raw_data: bytes.into(),
            ..Default::default()
        }
    }

    fn model_of(node: TestNode, inputs: &str) -> Model {
        let floats = |name, dims: &[i64]| {
            let numbers = (1..).take(usize::try_from(dims.iter().product::<i64>()).unwrap());
            let bytes = numbers.flat_map(|at: u8| (1.0 / f32::from(at)).to_le_bytes());
            constant(name, dims, Dtype::F32, bytes.collect())
        };
        let ints = |name, numbers: &[i64]| {
            let bytes = numbers.iter().flat_map(|number| number.to_le_bytes());
            constant(name, &[i64::try_from(numbers.len()).unwrap()], Dtype::I64, bytes.collect())
        };
        let constants = vec![
            floats("scalar", &[]),
            floats("line", &[4]),
            floats("column", &[4, 1]),
            floats("square", &[4, 4]),
            floats("wide", &[4, 9]),
            ints("zero", &[0]),
            ints("one", &[1]),
            ints("order", &[3, 1, 2, 0]),
            ints("lines", &[-1, 4]),
            ints("pairs", &[-1, 2]),
        ];
        node.model_with(inputs, constants).unwrap()
    }

    fn stack_of(model: &Model) -> Option<Stack> {
        model.run_stack(Tensor::new([ROWS, 4], matrix()).unwrap())
    }

    #[test]
    fn each_row_has_the_outputs_and_samples_of_its_own_run_and_all_take_equal_fuel() {
        let unary = "Abs Ceil Exp Floor Identity IsInf IsNaN Log LogSoftmax Neg Reciprocal Relu Round \
                     Sigmoid Sign Softmax Softplus Sqrt Tanh";
        let binary =
            "Add Div Equal Greater GreaterOrEqual Less LessOrEqual Max Mean Min Mul Sub Sum";
        let mut cases = vec![
            (node("Cast").int("to", 11), "x"),
            (node("Clip"), "x scalar"),
            (node("Pow"), "x line"),
            (node("Concat").int("axis", -1), "x x"),
            (node("Gather").int("axis", 1), "x order"),
            (node("Reshape"), "x lines"),
            (node("MatMul"), "x square"),
            (node("MatMul"), "x wide"),
            (node("Gemm").int("transB", 1), "x square line"),
            (node("ReduceMax").opset(17).ints("axes", &[1]), "x"),
        ];
        cases.extend(unary.split(' ').map(|name| (node(name), "x")));
        for inputs in ["x x", "line x", "x scalar"] {
            cases.extend(binary.split(' ').map(|name| (node(name), inputs)));
        }
        let reductions = ["ReduceMax", "ReduceMean", "ReduceMin", "ReduceSum"];
        cases.extend(reductions.map(|name| (node(name), "x one")));
        for (at, (node, inputs)) in cases.into_iter().enumerate() {
            let model = model_of(node, inputs);
            let stack = stack_of(&model).unwrap_or_else(|| panic!("case {at} is not stacked"));
            let mut costs = Vec::new();
            for (row, line) in matrix().chunks(4).enumerate() {
                let mut budget = Budget::new(1 << 30, 1 << 30);
                let mut alone = Vec::new();
                let mut stacked = Vec::new();
                let input = vec![Tensor::new([1, 4], line.to_vec()).unwrap()];
                let own =
                    model.run_sampled(input, &mut budget, &mut |it| alone.extend(it.to_vec()));
                let replayed = stack.replay(row, &mut |it| stacked.extend(it.to_vec()));
                let [own, replayed] = [own, replayed].map(|outputs| {
                    let output = outputs.unwrap().remove(0);
                    (output.dims().to_vec(), output.to_bytes())
                });
                assert_eq!((replayed, stacked), (own, alone), "case {at}");
                costs.push((budget.fuel_used(), budget.peak_bytes()));
            }
            assert_eq!(costs, [costs[0]; ROWS], "case {at}");
        }
    }

    #[test]
    fn a_node_that_mixes_rows_or_whose_fuel_varies_gives_no_stack() {
        let cases = [
            (node("Add"), "x column"),
            (node("Add"), "square x"),
            (node("Add"), "square square"),
            (node("Pow"), "x x"),
            (node("Cast").int("to", 8), "x"),
            (node("Concat").int("axis", 1), "x square"),
            (node("Gather"), "x order"),
            (node("Softmax").int("axis", 0), "x"),
            (node("Softmax").int("axis", -2), "x"),
            (node("ReduceSum"), "x zero"),
            (node("Reshape"), "x pairs"),
            (node("MatMul"), "x x"),
            (node("MatMul"), "square x"),
            (node("Gemm").int("transA", 1), "x square"),
            (node("Gemm"), "x square column"),
            (node("Transpose"), "x"),
            (node("RandomUniformLike"), "x"),
        ];
        for (at, (node, inputs)) in cases.into_iter().enumerate() {
            assert!(stack_of(&model_of(node, inputs)).is_none(), "case {at}");
        }
    }
}
