//! `Scan`: runs a graph, the body, once for each slice of its inputs.
//!
//! The first inputs of the node are states, which each iteration passes to the next. The remaining
//! scan inputs are sliced along an axis. The node returns the final states, followed by the scan
//! outputs: the body's other outputs, stacked over all iterations.

use std::mem::take;
use std::sync::Arc;

use super::iteration::{Iterations, RUN_MILLIFUEL, ScanAxis};
use crate::attributes::Attributes;
use crate::call::{Call, to_i64, to_usize};
use crate::dtype::{ANY, Types};
use crate::error::{Result, bad_model, trap, unsupported};
use crate::graph::GraphNode;
use crate::operator::{Kind, Operator, Prepared, VARIADIC, attribute, operator};
use crate::shape::{normalize_axis, volume};
use crate::tensor::by_type;
use crate::{Dtype, Element, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Scan", scan_batches)
        .since(8)
        .until(8)
        // The type of the first input, `sequence_lens`; the others may have any type.
        .types(Types::of(&[Dtype::I64]))
        .inputs(2, VARIADIC)
        .outputs(VARIADIC)
        .attributes(&[
            attribute("body", Kind::Graph),
            attribute("num_scan_inputs", Kind::Int),
            attribute("directions", Kind::Ints),
        ])
        .prepare(prepare_plan),
    operator("Scan", scan)
        .since(9)
        .types(ANY)
        .inputs(1, VARIADIC)
        .outputs(VARIADIC)
        .attributes(&[
            attribute("body", Kind::Graph),
            attribute("num_scan_inputs", Kind::Int),
            attribute("scan_input_axes", Kind::Ints),
            attribute("scan_input_directions", Kind::Ints),
            attribute("scan_output_axes", Kind::Ints),
            attribute("scan_output_directions", Kind::Ints),
        ])
        .prepare(prepare_plan),
];

/// The attributes of a node, checked at load time and with defaults filled in.
struct ScanSettings {
    /// Number of loop-carried states.
    states: usize,
    /// The axis along which each input after the states is sliced.
    scan_inputs: Vec<ScanAxis>,
    /// The axis along which each output after the states is stacked.
    scan_outputs: Vec<ScanAxis>,
}

/// Reads the attributes and checks the signature of the body. The body must take the states and a
/// slice of each scan input, and return the next states and a slice of each scan output.
fn prepare_plan(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let body = attributes.graph("body")?;
    let inputs = body.inputs.len();
    let outputs = body.outputs.len();
    let scan_inputs = to_usize(attributes.int("num_scan_inputs").unwrap_or(0))?;
    let states = inputs.checked_sub(scan_inputs);
    // Up to operator set 8, the first input of the node is `sequence_lens`.
    let has_sequence_lens = node.opset <= 8;
    let node_inputs = node.inputs.len() - usize::from(has_sequence_lens);
    let expected = (node_inputs, node.outputs.len());
    let states = states.filter(|states| scan_inputs > 0 && *states <= outputs);
    let states = states.filter(|_| expected == (inputs, outputs));
    let states = states.ok_or_else(|| {
        bad_model(format!("body: wrong number of inputs ({inputs}) or outputs ({outputs})"))
    })?;
    let directions = match has_sequence_lens {
        true => "directions",
        false => "scan_input_directions",
    };
    let scan_outputs = outputs - states;
    Ok(Some(Arc::new(ScanSettings {
        states,
        scan_inputs: scan_axes(attributes, "scan_input_axes", directions, scan_inputs)?,
        scan_outputs: scan_axes(
            attributes,
            "scan_output_axes",
            "scan_output_directions",
            scan_outputs,
        )?,
    })))
}

/// Reads `count` values from each of the attributes named `axes` and `directions`. The defaults are
/// axis 0 and forwards.
fn scan_axes(
    attributes: &Attributes,
    axes: &str,
    directions: &str,
    count: usize,
) -> Result<Vec<ScanAxis>> {
    let list = |name: &str| match attributes.int_list(name) {
        None => Ok(vec![0; count]),
        Some(values) if values.len() == count => Ok(values.to_vec()),
        Some(values) => Err(bad_model(format!("{name} has {} values, not {count}", values.len()))),
    };
    let pairs = list(axes)?.into_iter().zip(list(directions)?);
    let pairs = pairs.map(|(axis, direction)| match direction {
        0 | 1 => Ok(ScanAxis { axis, reversed: direction == 1 }),
        _ => Err(unsupported(format!("the direction {direction}"))),
    });
    pairs.collect()
}

fn scan(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let states = call.prepared::<ScanSettings>()?.states;
    let states = (0..states).map(|at| call.take(at)).collect::<Result<_>>()?;
    let call = &*call;
    // The states have been taken, so only the scan inputs remain.
    let scan_inputs = call.inputs.iter().flatten().collect::<Vec<_>>();
    let plan = call.prepared::<ScanSettings>()?;
    if scan_inputs.len() != plan.scan_inputs.len() {
        return Err(bad_model("an input is missing"));
    }
    iterate(call, states, &scan_inputs, None)
}

/// Runs the body once for each slice of the scan inputs, or `length` times if that is given.
fn iterate(
    call: &Call<'_>,
    states: Vec<Tensor>,
    scan_inputs: &[&Tensor],
    length: Option<usize>,
) -> Result<Vec<Tensor>> {
    let plan = call.prepared::<ScanSettings>()?;
    let body = call.node.attributes.graph("body")?;
    let mut sliced_inputs = Vec::new();
    for (tensor, along) in scan_inputs.iter().zip(&plan.scan_inputs) {
        let axis = normalize_axis(along.axis, tensor.rank())?;
        sliced_inputs.push((tensor, axis, along.reversed));
    }
    let (first_input, first_axis, _) = sliced_inputs[0];
    let steps = first_input.dims()[first_axis];
    if sliced_inputs.iter().any(|(tensor, axis, _)| tensor.dims()[*axis] != steps) {
        return Err(trap("the scanned inputs have different lengths"));
    }
    let mut iterations = Iterations::new(call, body, states, plan.scan_outputs.clone());
    for step in 0..length.unwrap_or(steps) {
        let mut inputs = take(&mut iterations.states);
        for (tensor, axis, reversed) in &sliced_inputs {
            let at = if *reversed { steps - 1 - step } else { step };
            inputs.push(slice(call, tensor, *axis, at)?);
        }
        iterations.record(call.run_subgraph(body, inputs)?);
    }
    iterations.finish()
}

/// `Scan` of operator set 8, whose inputs have an additional first axis for the batch. Input 0 is
/// the optional `sequence_lens`, the number of iterations for each batch entry.
fn scan_batches(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let call = &*call;
    let plan = call.prepared::<ScanSettings>()?;
    let body = call.node.attributes.graph("body")?;
    let inputs = (1..call.inputs.len()).map(|at| call.input(at));
    let inputs = inputs.collect::<Result<Vec<_>>>()?;
    let scan_dims = inputs[plan.states].dims();
    let &[batches, steps, ..] = scan_dims else {
        return Err(trap(format!(
            "a scan input has the shape {scan_dims:?}, without a batch and a sequence axis"
        )));
    };
    if batches == 0 || inputs.iter().any(|input| input.dims().first() != Some(&batches)) {
        return Err(trap("the inputs must have the same non-zero batch size"));
    }
    let lengths = match call.optional(0) {
        Some(_) => call.ints(0)?,
        None => {
            call.reserve_scratch(batches, Dtype::I64)?;
            vec![to_i64(steps)?; batches]
        }
    };
    let lengths = lengths.into_iter().map(to_usize).collect::<Result<Vec<_>>>()?;
    let any_shorter = lengths.iter().any(|length| *length < steps);
    if lengths.len() != batches || lengths.iter().any(|length| *length > steps) {
        return Err(trap(format!("sequence_lens is invalid for input shape {scan_dims:?}")));
    }
    // `iterate` starts a reverse scan at the end of the axis, so it would read the padding.
    if any_shorter && plan.scan_inputs.iter().any(|along| along.reversed) {
        return Err(unsupported("a reverse scan of padded sequences"));
    }
    // Each batch entry is scanned on its own; all its outputs are then stacked along axis 0.
    let batch_axes = vec![ScanAxis::default(); body.outputs.len()];
    let mut batch_outputs = Iterations::new(call, body, Vec::new(), batch_axes);
    for (batch, length) in lengths.into_iter().enumerate() {
        let parts = inputs.iter().map(|input| slice(call, input, 0, batch));
        let mut parts = parts.collect::<Result<Vec<_>>>()?;
        let scan_inputs = parts.split_off(plan.states);
        let scan_inputs: Vec<_> = scan_inputs.iter().collect();
        let mut outputs = iterate(call, parts, &scan_inputs, Some(length))?;
        for output in &mut outputs[plan.states..] {
            *output = padded_with_zeros(call, output, steps)?;
        }
        batch_outputs.record(outputs);
    }
    batch_outputs.finish()
}

/// The slice at one index of an axis, without that axis.
fn slice(call: &Call<'_>, tensor: &Tensor, axis: usize, at: usize) -> Result<Tensor> {
    let mut dims = tensor.dims().to_vec();
    let length = dims.remove(axis);
    let inner = volume(&dims[axis..])?;
    let outer = call.reserve_copies(&dims, tensor)?.checked_div(inner).unwrap_or(0);
    call.charge(outer.saturating_sub(1), RUN_MILLIFUEL)?;
    by_type!(tensor.data(), any, elements => {
        let mut out = Vec::with_capacity(outer * inner);
        for start in (0..outer).map(|outer| (outer * length + at) * inner) {
            out.extend_from_slice(&elements[start..start + inner]);
        }
        Tensor::new(dims, out)
    })
}

/// Appends zeros until the first axis of `tensor` has the length `length`.
fn padded_with_zeros(call: &Call<'_>, tensor: &Tensor, length: usize) -> Result<Tensor> {
    let mut dims = tensor.dims().to_vec();
    dims[0] = length;
    let len = call.reserve_copies(&dims, tensor)?;
    fn resized<T: Element>(elements: &[T], len: usize) -> Vec<T> {
        let mut out = Vec::with_capacity(len);
        out.extend_from_slice(elements);
        out.resize(len, T::default());
        out
    }
    by_type!(tensor.data(), any, elements => Tensor::new(dims, resized(elements, len)))
}

#[cfg(test)]
mod tests {
    use crate::error::{ErrorKind, Result};
    use crate::testing::{TestNode, graph, model, node, tensor};
    use crate::{Budget, Tensor};

    /// Scans with a body that adds a slice to the state and returns the sum as both state and scan output.
    fn scan(scan: TestNode, inputs: Vec<Tensor>) -> Result<Vec<Tensor>> {
        let add = node("Add").wired("state slice", "sum");
        let body = graph("state slice", vec![add], "sum sum");
        let scan = scan.int("num_scan_inputs", 1).graph("body", body);
        let graph = graph("a b", vec![scan.wired("a b", "last all")], "last all");
        model(graph, Vec::new())?.run(inputs, &mut Budget::new(1 << 30, 1 << 30))
    }

    #[test]
    fn scan_follows_its_axes_and_directions() {
        let inputs =
            vec![tensor(&[2], [0.0, 0.0]), tensor(&[2, 3], [1.0, 2.0, 3.0, 4.0, 5.0, 6.0])];
        let backwards = node("Scan")
            .ints("scan_input_axes", &[-1])
            .ints("scan_input_directions", &[1])
            .ints("scan_output_axes", &[1])
            .ints("scan_output_directions", &[1]);
        let outputs = scan(backwards, inputs).unwrap();
        let stacked = tensor(&[2, 3], [6.0, 5.0, 3.0, 15.0, 11.0, 6.0]);
        assert_eq!(outputs, [tensor(&[2], [6.0, 15.0]), stacked]);
    }

    #[test]
    fn bad_axes_and_directions_end_in_an_error() {
        let inputs = || vec![Tensor::scalar(0.0), tensor(&[2], [1.0, 2.0])];
        let kind = |case: TestNode| scan(case, inputs()).unwrap_err().kind;
        assert_eq!(kind(node("Scan").ints("scan_input_axes", &[1])), ErrorKind::Trap);
        assert_eq!(kind(node("Scan").ints("scan_output_axes", &[i64::MIN])), ErrorKind::Trap);
        assert_eq!(kind(node("Scan").ints("scan_input_axes", &[0, 0])), ErrorKind::BadModel);
        let sideways = node("Scan").ints("scan_input_directions", &[2]);
        assert_eq!(kind(sideways), ErrorKind::UnsupportedOperator);
    }
}
