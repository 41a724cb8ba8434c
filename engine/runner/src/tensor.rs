//! The task `tensors`: passes a request's tensors to the graph, and returns its outputs.

use palisade_model_files::describe::list_output_sizes;
use palisade_onnx::TensorData;
use palisade_protocol::limits::PADDING_STEP_BYTES;
use palisade_protocol::tensor::TENSOR_RANK_MAX;
use palisade_requests::{Dtype, RequestError, Response, Task, Tensor};

use crate::context::{RequestContext, RequestFailure};

/// Fuel for describing an output, which is done even if the response is too large.
const OUTPUT_FUEL: u64 = 1_000;

/// The encoded response to a request that has passed [`palisade_requests::Request::check`].
pub(crate) fn respond(
    context: &mut RequestContext<'_>,
    inputs: Vec<Tensor>,
    names: &[String],
    model_task: Task,
) -> Result<Vec<u8>, RequestFailure> {
    context.require_memory(inputs.iter().map(decoding_bytes).sum())?;
    let outputs = context.run(inputs.into_iter().map(decode).collect::<Result<_, _>>()?)?;
    let all = context.graph.outputs().iter().map(|output| output.name.as_str()).zip(&outputs);
    let requested: Vec<_> = match names {
        [] => all.collect(),
        _ => names.iter().filter_map(|name| all.clone().find(|(other, _)| other == name)).collect(),
    };
    context.charge(requested.len() as u64 * OUTPUT_FUEL)?;
    let tensors = requested.iter().map(|(name, output)| describe(name, output));
    let mut response =
        Response::Tensors { tensors: tensors.collect::<Result<_, _>>()?, model_task }.to_bytes();
    hide_string_lengths(&mut response, requested.iter().map(|(_, output)| *output));

    // The elements are copied only when they are known to fit and are paid for.
    let sizes = requested.iter().map(|(name, output)| (*name, encoded_bytes(output)));
    let bytes = response.len() as u64 + sizes.clone().map(|(_, bytes)| bytes).sum::<u64>();
    context.charge_response(bytes).map_err(|error| {
        let remark = format!("{error}: {}", list_output_sizes(sizes));
        RequestFailure { error, remark }
    })?;
    // The engine has given all NaNs in its outputs the same bits.
    requested.iter().for_each(|(_, output)| response.extend(output.to_bytes()));
    response.shrink_to_fit();
    Ok(response)
}

/// Adds spaces to the JSON, so that they and the strings fill whole steps of the padding. The length of a
/// job's output is public, and a step could otherwise end between a short label and a longer one.
fn hide_string_lengths<'a>(
    json: &mut Vec<u8>,
    outputs: impl Iterator<Item = &'a palisade_onnx::Tensor>,
) {
    let strings = outputs.filter(|output| matches!(output.data(), TensorData::String(_)));
    let bytes: u64 = strings.map(encoded_bytes).sum();
    let end = json.iter().rposition(|byte| *byte == b'}').unwrap_or(0);
    json.splice(end..end, (bytes..bytes.next_multiple_of(PADDING_STEP_BYTES)).map(|_| b' '));
}

/// Converts an element type of the engine to one of the protocol. Both use the codes of ONNX.
fn dtype_of(dtype: palisade_onnx::Dtype) -> Option<Dtype> {
    Dtype::from_code(u8::try_from(dtype.code()).ok()?)
}

/// Memory for an input in both of its forms, as the budget of a run counts it.
fn decoding_bytes(Tensor { dtype, dims, elements, .. }: &Tensor) -> u64 {
    let prefix_bytes = dtype.tensor_bytes(dims).filter(|_| *dtype == Dtype::String).unwrap_or(0);
    // Numbers keep their size. A string loses its length prefix and gains a fixed overhead.
    let extra_per_string = palisade_onnx::Dtype::String.width() as u64 - Dtype::String.width();
    prefix_bytes / Dtype::String.width() * extra_per_string + 2 * elements.len() as u64
}

fn decode(
    Tensor { name, dtype, dims, elements }: Tensor,
) -> Result<palisade_onnx::Tensor, RequestFailure> {
    let invalid = |why: &str| {
        let error = RequestError::Invalid { member: "/tensors".to_owned() };
        RequestFailure::new(error, format!("input {name:?}: {why}"))
    };
    // A verifier could show any other byte differently from how the engine reads it.
    if dtype == Dtype::Bool && elements.iter().any(|byte| *byte > 1) {
        return Err(invalid("a bool is 0 or 1"));
    }
    let dtype = palisade_onnx::Dtype::from_code(dtype.code().into())
        .ok_or_else(|| invalid("unsupported element type"))?;
    let dims: Result<Vec<_>, _> = dims.into_iter().map(usize::try_from).collect();
    let dims = dims.map_err(|_| invalid("an axis is too long"))?;
    palisade_onnx::Tensor::read(dtype, dims, &mut &elements[..])
        .map_err(|error| invalid(&error.why))
}

/// Length of a tensor's elements in a response. Strings have a length prefix of four bytes.
fn encoded_bytes(tensor: &palisade_onnx::Tensor) -> u64 {
    match tensor.data() {
        TensorData::String(texts) => texts.iter().map(|text| 4 + text.len() as u64).sum(),
        _ => tensor.bytes(),
    }
}

/// An output without its elements.
fn describe(name: &str, output: &palisade_onnx::Tensor) -> Result<Tensor, RequestFailure> {
    let bad = |why| RequestFailure::new(RequestError::BadOutput, format!("output {name:?} {why}"));
    // The engine has stacked every sequence that it could into one tensor.
    let dtype = dtype_of(output.dtype())
        .ok_or_else(|| bad("is a sequence that is empty or whose tensors differ in shape"))?;
    let dims: Vec<u64> = output.dims().iter().map(|dim| *dim as u64).collect();
    // The other axes of an empty tensor can have any length, which readers could not multiply.
    let is_readable = dims.len() <= TENSOR_RANK_MAX
        && dims.iter().all(|dim| *dim < 1 << 53)
        && dtype.tensor_bytes(&dims).is_some();
    if !is_readable {
        return Err(bad("has too many or too long axes"));
    }
    Ok(Tensor { name: name.to_owned(), dtype, dims, elements: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_and_protocol_have_the_same_types() {
        assert_eq!(palisade_onnx::Dtype::ALL.len(), Dtype::ALL.len());
        for dtype in palisade_onnx::Dtype::ALL {
            let converted = dtype_of(dtype).unwrap();
            if converted != Dtype::String {
                assert_eq!(converted.width(), dtype.width() as u64, "{dtype}");
            }
        }
    }
}
