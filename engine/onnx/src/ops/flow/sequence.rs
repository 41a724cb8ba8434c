//! Operators that build, edit and concatenate sequences of tensors, and `SequenceMap`.
//!
//! A sequence is represented as a [`Tensor`] with one axis and the type [`Dtype::Sequence`].

use std::slice::from_ref;

use super::iteration::stack;
use crate::budget::Budget;
use crate::call::{Call, to_i64, to_usize};
use crate::dtype::{ANY, SEQUENCE};
use crate::error::{Result, bad_model, trap};
use crate::graph::GraphNode;
use crate::operator::{Kind, Operator, OperatorFn, Prepared, VARIADIC, attribute, operator};
use crate::ops::layout::concat::concat;
use crate::ops::layout::reshape::size;
use crate::ops::layout::slice::parts;
use crate::shape::normalize_axis;
use crate::{Dtype, Tensor, TensorData};

pub(crate) const OPERATORS: &[Operator] = &[
    // The first tensor that is inserted gives a sequence its type, so `dtype` has no effect.
    on_sequence("SequenceEmpty", construct)
        .inputs(0, 0)
        .attributes(&[attribute("dtype", Kind::Int)]),
    on_sequence("SequenceConstruct", construct).types(ANY).inputs(1, VARIADIC),
    on_sequence("SequenceInsert", insert).inputs(2, 3),
    on_sequence("SequenceErase", erase).inputs(1, 2),
    on_sequence("SequenceAt", at).inputs(2, 2),
    // The elements of a sequence are its tensors, so the operator `Size` counts them.
    on_sequence("SequenceLength", size),
    on_sequence("SequenceMap", map)
        .since(17)
        .inputs(1, VARIADIC)
        .outputs(VARIADIC)
        .attributes(&[attribute("body", Kind::Graph)])
        .prepare(check_body),
    operator("SplitToSequence", split)
        .since(11)
        .types(ANY)
        .inputs(1, 2)
        .attributes(&[attribute("axis", Kind::Int), attribute("keepdims", Kind::Int)]),
    operator("ConcatFromSequence", join)
        .since(11)
        .types(SEQUENCE)
        .attributes(&[attribute("axis", Kind::Int), attribute("new_axis", Kind::Int)]),
];

/// Price of putting a tensor into a sequence or taking it out. Its elements are shared, not copied.
const TENSOR_MILLIFUEL: u64 = 60_000;
/// Fixed price of each tensor that `SplitToSequence` creates.
const PART_MILLIFUEL: u64 = 300_000;
/// Price of an element that is copied to an output of the model.
const ELEMENT_MILLIFUEL: u64 = 250;

/// An operator table entry for a sequence operator, priced per tensor of its output.
const fn on_sequence(name: &'static str, run: OperatorFn) -> Operator {
    operator(name, run).since(11).types(SEQUENCE).millifuel_per_write(TENSOR_MILLIFUEL)
}

/// Builds the output sequence from the tensors of all `parts`. Their elements are shared, but the
/// budget counts them as copies.
fn build_sequence(call: &Call<'_>, parts: &[&[Tensor]]) -> Result<Vec<Tensor>> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    call.reserve_output(&[len], Dtype::Sequence)?;
    for tensor in parts.iter().copied().flatten() {
        call.budget().claim(call.budget().bytes_of(tensor)?)?;
    }
    Ok(vec![Tensor::sequence(parts.concat())?])
}

/// Reads a position from input number `input`. A negative position counts back from `length`, the
/// length of the sequence. The result must be below `end`, which is `length + 1` for an insertion.
fn position(call: &Call<'_>, input: usize, length: usize, end: usize) -> Result<usize> {
    let position = match call.ints(input)?.as_slice() {
        [position] => *position,
        several => {
            let count = several.len();
            return Err(trap(format!("position must have one element, not {count}")));
        }
    };
    let from_start = if position < 0 { position.saturating_add(to_i64(length)?) } else { position };
    let found = usize::try_from(from_start).ok().filter(|at| *at < end);
    found.ok_or_else(|| trap(format!("position {position} is out of range for length {length}")))
}

fn construct(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let tensors = (0..call.inputs.len()).map(|at| call.take(at)).collect::<Result<Vec<_>>>()?;
    build_sequence(call, &[tensors.as_slice()])
}

fn insert(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let tensors = call.input(0)?.tensors()?;
    let tensor = call.input(1)?;
    let length = tensors.len();
    let at = match call.optional(2) {
        Some(_) => position(call, 2, length, length + 1)?,
        None => length,
    };
    let (before, after) = tensors.split_at(at);
    build_sequence(call, &[before, from_ref(tensor), after])
}

fn erase(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let tensors = call.input(0)?.tensors()?;
    let length = tensors.len();
    let at = match call.optional(1) {
        Some(_) => position(call, 1, length, length)?,
        None => length.checked_sub(1).ok_or_else(|| trap("the sequence is empty"))?,
    };
    build_sequence(call, &[&tensors[..at], &tensors[at + 1..]])
}

fn at(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let tensors = call.input(0)?.tensors()?;
    let tensor = &tensors[position(call, 1, tensors.len(), tensors.len())?];
    call.budget().claim(call.budget().bytes_of(tensor)?)?;
    Ok(vec![tensor.clone()])
}

/// Checks at load time that the body of `SequenceMap` has as many inputs and outputs as the node,
/// and that the node omits no input.
fn check_body(node: &GraphNode) -> Result<Prepared> {
    if let Some(at) = node.inputs.iter().position(Option::is_none) {
        return Err(bad_model(format!("input {at} is missing")));
    }
    let body = node.attributes.graph("body")?;
    let inputs = body.inputs.len();
    let outputs = body.outputs.len();
    if (inputs, outputs) != (node.inputs.len(), node.outputs.len()) {
        let why = format!("body: wrong number of inputs ({inputs}) or outputs ({outputs})");
        return Err(bad_model(why));
    }
    Ok(None)
}

/// Price of taking a tensor from a sequence for the body, or of adding one of its results to a sequence.
const PASS_MILLIFUEL: u64 = 50_000;

/// `SequenceMap`: runs the body once for each index of the first sequence, on the tensor at that index of every
/// sequence. Inputs that are plain tensors are passed unchanged to every iteration.
fn map(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let body = call.node.attributes.graph("body")?;
    let length = call.input(0)?.len();
    let mut outputs = vec![Vec::new(); call.node.outputs.len()];
    call.reserve_output(&[length, outputs.len()], Dtype::Sequence)?;
    let passed = call.inputs.len().saturating_add(outputs.len());
    call.charge(length.saturating_mul(passed), PASS_MILLIFUEL)?;
    for output in &mut outputs {
        output.reserve_exact(length);
    }
    for at in 0..length {
        let inputs = call.inputs.iter().flatten().map(|input| match input.data() {
            TensorData::Sequence(sequence) => {
                let tensor = sequence.tensors().get(at).cloned();
                tensor.ok_or_else(|| trap("the sequences have different lengths"))
            }
            _ => Ok(input.clone()),
        });
        let results = call.run_subgraph(body, inputs.collect::<Result<_>>()?)?;
        for (output, result) in outputs.iter_mut().zip(results) {
            output.push(result);
        }
        call.budget().count_iteration();
    }
    outputs.into_iter().map(Tensor::sequence).collect()
}

/// `SplitToSequence`. The input `split` is either a list with the length of each part, or a scalar
/// (default 1) with the length of all parts but the last.
///
/// The standard ignores `keepdims` if `split` is given. Like onnxruntime, this function honours
/// `keepdims` if `split` is the scalar 1, because PyTorch's exporter relies on it.
fn split(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(0), input.rank())?;
    let mut dims_without_axis = input.dims().to_vec();
    let length = dims_without_axis.remove(axis);
    let split_values = match call.optional(1) {
        Some(_) => call.ints(1)?,
        None => vec![1],
    };
    let split_values = split_values.into_iter().map(to_usize);
    let split_values = split_values.collect::<Result<Vec<_>>>()?;
    let is_list = call.optional(1).is_some_and(|split| split.rank() > 0);
    let part_length = (!is_list).then(|| split_values[0]);
    let count = match part_length {
        None => split_values.len(),
        Some(0) => return Err(trap("a scalar split must be positive")),
        Some(part_length) => length.div_ceil(part_length),
    };
    call.reserve_output(&[count], Dtype::Sequence)?;
    call.charge(count, PART_MILLIFUEL)?;
    let lengths = match part_length {
        None => split_values,
        Some(part_length) => {
            let starts = (0..length).step_by(part_length);
            starts.map(|start| part_length.min(length - start)).collect()
        }
    };
    let tensors = parts(call, input, axis, &lengths)?;
    if part_length != Some(1) || call.flag("keepdims", true) {
        return Ok(vec![Tensor::sequence(tensors)?]);
    }
    let tensors = tensors.into_iter().map(|tensor| tensor.reshaped(dims_without_axis.as_slice()));
    Ok(vec![Tensor::sequence(tensors.collect::<Result<_>>()?)?])
}

/// `ConcatFromSequence`: runs `Concat` on the tensors. With `new_axis`, each first gets an axis of length 1.
fn join(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let sequence = call.take(0)?;
    let tensors = sequence.tensors()?;
    if tensors.is_empty() {
        return Err(trap("the sequence is empty"));
    }
    call.reserve_scratch(tensors.len(), Dtype::Sequence)?;
    call.charge(tensors.len(), TENSOR_MILLIFUEL)?;
    let new_axis = call.int("axis").filter(|_| call.flag("new_axis", false));
    let inputs = tensors.iter().cloned().map(|tensor| match new_axis {
        Some(axis) => with_axis(tensor, axis).map(Some),
        None => Ok(Some(tensor)),
    });
    call.inputs = inputs.collect::<Result<_>>()?;
    concat(call)
}

fn with_axis(tensor: Tensor, axis: i64) -> Result<Tensor> {
    let mut dims = tensor.dims().to_vec();
    dims.insert(normalize_axis(axis, dims.len() + 1)?, 1);
    tensor.reshaped(dims)
}

/// Converts a model output: a non-empty sequence of equally shaped tensors is stacked along a new first axis. Any other
/// value is returned unchanged.
pub(crate) fn stacked(output: Tensor, budget: &Budget) -> Result<Tensor> {
    let TensorData::Sequence(sequence) = output.data() else {
        return Ok(output);
    };
    let tensors = sequence.tensors();
    budget.charge(tensors.len() as u64, TENSOR_MILLIFUEL)?;
    let mut pairs = tensors.windows(2);
    if tensors.is_empty() || pairs.any(|pair| pair[0].dims() != pair[1].dims()) {
        // The caller then canonicalises NaNs, which may copy the tensors.
        budget.claim(output.bytes())?;
        return Ok(output);
    }
    stack(budget, ELEMENT_MILLIFUEL, tensors, 0)
}

#[cfg(test)]
mod tests;
