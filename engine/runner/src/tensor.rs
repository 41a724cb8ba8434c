//! Converts between the tensors of the `onnx` engine and their encoding in the protocol: decodes
//! the inputs of a job from the elements in its bundle, and encodes its outputs.

use palisade_onnx::{Data, Tensor};
use palisade_protocol::manifest::InputTensor;
use palisade_protocol::tensor::{Dtype, Tensor};

use crate::report::RefusalReason;
use crate::run::RunFailure;

/// Converts an element type of the engine to one of the protocol. Both use the codes of ONNX.
fn dtype_of(dtype: palisade_onnx::Dtype) -> Option<Dtype> {
    Dtype::from_code(u8::try_from(dtype.code()).ok()?)
}

/// Memory that the inputs of a job take when they are decoded, as the budget of a run counts it.
pub(crate) fn decoded_bytes(specs: &[InputTensor], elements: &[u8]) -> u64 {
    let strings = specs.iter().filter(|spec| spec.dtype == Dtype::String);
    let prefix_bytes = strings.filter_map(|spec| spec.dtype.tensor_bytes(&spec.dims));
    let string_count = prefix_bytes.sum::<u64>() / Dtype::String.width();
    // Numbers keep their size. A string loses its length prefix and gains a fixed overhead.
    let extra_per_string = palisade_onnx::Dtype::String.width() as u64 - Dtype::String.width();
    string_count * extra_per_string + elements.len() as u64
}

/// Decodes the inputs of a job, which follow one another in `elements`. The offsets in `specs` are
/// not read: the length of a tensor follows from its shape, or from the prefixes of its strings.
/// `InputManifest::check` cannot verify the offset after a string tensor exactly; a wrong one has
/// no effect on the result.
pub(crate) fn decode_inputs(
    specs: &[InputTensor],
    elements: &[u8],
) -> Result<Vec<Tensor>, RunFailure> {
    let mut rest = elements;
    let mut tensors = Vec::with_capacity(specs.len());
    for spec in specs {
        let refused = |error: &str| {
            let remark = format!("input {:?}: {error}", spec.name);
            RunFailure::refused(RefusalReason::ShapeMismatch, remark)
        };
        let dtype = palisade_onnx::Dtype::from_code(spec.dtype.code().into())
            .ok_or_else(|| refused("unsupported element type"))?;
        let dims = spec
            .dims
            .iter()
            .map(|dim| usize::try_from(*dim))
            .collect::<Result<Vec<_>, _>>()
            .map_err(|_| refused("an axis is too long"))?;
        let tensor = Tensor::read(dtype, dims, &mut rest);
        tensors.push(tensor.map_err(|error| refused(&error.why))?);
    }
    match rest {
        [] => Ok(tensors),
        _ => Err(RunFailure::refused(
            RefusalReason::ShapeMismatch,
            "the input bundle has trailing bytes",
        )),
    }
}

/// Length of a tensor's elements in the encoded outputs. Strings have a length prefix of four bytes.
pub(crate) fn encoded_bytes(tensor: &Tensor) -> u64 {
    match tensor.data() {
        Data::String(texts) => texts.iter().map(|text| 4 + text.len() as u64).sum(),
        _ => tensor.bytes(),
    }
}

/// Converts an output to the protocol's type. Returns `None` for an ONNX sequence that the engine
/// could not stack into one tensor, because the protocol has no sequences.
pub(crate) fn encode_output(name: &str, tensor: &Tensor) -> Option<Tensor> {
    Some(Tensor {
        name: name.to_owned(),
        dtype: dtype_of(tensor.dtype())?,
        dims: tensor.dims().iter().map(|dim| *dim as u64).collect(),
        elements: tensor.to_bytes(),
    })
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

    #[test]
    fn inputs_must_have_the_length_of_the_bundle() {
        let spec = |dims: &[u64]| InputTensor {
            name: "x".to_owned(),
            dtype: Dtype::String,
            dims: dims.to_vec(),
            offset: 0,
        };
        let bundle = b"\x01\0\0\0a\0\0\0\0";
        let texts = decode_inputs(&[spec(&[2])], bundle).unwrap();
        assert_eq!(texts[0].elements::<String>().unwrap(), ["a", ""]);
        for dims in [&[1][..], &[3], &[u64::MAX, 2]] {
            let refused = decode_inputs(&[spec(dims)], bundle).unwrap_err();
            assert_eq!(refused.code, RefusalReason::ShapeMismatch.code(), "{dims:?}");
        }
    }
}
