//! Decodes the `TensorProto` messages of an ONNX file (initializers and tensor attributes) to
//! tensors when the model is loaded.

use half::{bf16, f16};
use palisade_onnx_format::{count_varints, varint};
use prost::bytes::Bytes;

use crate::error::{ErrorKind, ModelError, Result, bad_model};
use crate::proto;
use crate::run::RANK_MAX;
use crate::shape::volume;
use crate::tensor::{Element, by_dtype};
use crate::{Buffer, Dtype, Tensor, TensorData};

/// The `TensorProto.DataType` codes of unsigned and signed 4-bit integers.
const UINT4: i32 = 21;
const INT4: i32 = 22;

/// Whether a constant has 4-bit elements, which the engine stores as i8. The decoded tensor
/// does not record this, so the graph builder does, to keep the i8 type from reaching an output.
pub(crate) fn is_4_bit(proto: &proto::TensorProto) -> bool {
    matches!(proto.data_type, UINT4 | INT4)
}

/// Decodes a constant. Its elements are little-endian in `raw_data`, or in the list field of their type.
///
/// External data is rejected: clients inline it before they upload a model.
pub(crate) fn tensor_of(proto: &proto::TensorProto) -> Result<Tensor> {
    let (dims, dtype) = declared(proto)?;
    let data = if proto.raw_data.is_empty() {
        typed_field(proto, dtype)?
    } else {
        from_raw(&proto.raw_data, dtype)?
    };
    shaped(proto, dims, data)
}

/// Checks a constant that has this many bytes of `raw_data`, and returns the bytes that its tensor takes.
pub(crate) fn check_detached(proto: &proto::TensorProto, raw_bytes: u64) -> Result<u64> {
    let (dims, dtype) = declared(proto)?;
    from_raw(&[], dtype)?;
    let bytes = volume(&dims).ok().map(|elements| (elements * dtype.width()) as u64);
    let per_raw_byte = if is_4_bit(proto) { 2 } else { 1 };
    bytes.filter(|bytes| bytes.div_ceil(per_raw_byte) == raw_bytes).ok_or_else(|| {
        let name = &proto.name;
        bad_model(format!(
            "{name:?} has {raw_bytes} bytes, which does not match its shape {dims:?}"
        ))
    })
}

/// Decodes a constant that has passed [`check_detached`], and frees `raw` meanwhile.
pub(crate) fn detached_tensor_of(proto: &proto::TensorProto, raw: Vec<u8>) -> Result<Tensor> {
    let (dims, dtype) = declared(proto)?;
    let data = match dtype {
        Dtype::U8 => TensorData::U8(raw.into()),
        Dtype::Bool => from_raw(&raw, dtype)?,
        _ => by_dtype!(dtype, numbers, Number => converted(raw, Number::from_le_bytes)),
    };
    shaped(proto, dims, data)
}

fn converted<T: Element, const N: usize>(
    raw: Vec<u8>,
    convert: impl Fn([u8; N]) -> T,
) -> TensorData {
    let mut elements = Vec::with_capacity(raw.len() / N);
    Buffer::from(raw).drain(N, |piece| {
        elements.extend(piece.as_chunks().0.iter().map(|bytes| convert(*bytes)));
    });
    T::wrap(elements.into())
}

/// The dimensions of a constant, and the type as which its elements are read.
fn declared(proto: &proto::TensorProto) -> Result<(Vec<usize>, Dtype)> {
    let name = &proto.name;
    if proto.data_location != 0 {
        let why = format!("{name:?} is stored as external data");
        return Err(ModelError::new(ErrorKind::UnsupportedType, why));
    }
    if proto.dims.len() > RANK_MAX {
        let why = format!("{name:?} has {} axes, at most {RANK_MAX} allowed", proto.dims.len());
        return Err(ModelError::new(ErrorKind::LimitExceeded, why));
    }
    let dims = proto.dims.iter().map(|dim| usize::try_from(*dim)).collect::<Result<Vec<_>, _>>();
    let dims = dims.map_err(|_| bad_model(format!("{name:?} has a negative dimension")))?;
    // 4-bit elements are read as bytes first, and unpacked below.
    let code = match is_4_bit(proto) {
        true => Dtype::U8.code(),
        false => proto.data_type.into(),
    };
    let dtype = Dtype::from_code(code).ok_or_else(|| {
        let why = format!("{name:?} has elements of the unknown type {}", proto.data_type);
        ModelError::new(ErrorKind::UnsupportedType, why)
    })?;
    Ok((dims, dtype))
}

fn shaped(proto: &proto::TensorProto, dims: Vec<usize>, data: TensorData) -> Result<Tensor> {
    let name = &proto.name;
    let data = match data {
        TensorData::U8(bytes) if is_4_bit(proto) => {
            let mut nibbles = unpack_nibbles(&bytes, proto.data_type == INT4);
            // An odd number of elements (every dimension is odd) leaves half of the last byte unused.
            if dims.iter().all(|dim| dim % 2 == 1) {
                nibbles.pop();
            }
            i8::wrap(nibbles.into())
        }
        data => data,
    };
    if volume(&dims).ok() != Some(data.len()) {
        let elements = data.len();
        return Err(bad_model(format!(
            "{name:?} has {elements} elements, which does not match its shape {dims:?}"
        )));
    }
    Tensor::from_data(dims, data)
}

/// Unpacks two 4-bit integers from each byte, the low nibble first.
fn unpack_nibbles(bytes: &[u8], signed: bool) -> Vec<i8> {
    let nibbles = bytes.iter().flat_map(|byte| [*byte & 15, *byte >> 4]);
    let number = |nibble: u8| match signed {
        true => (nibble << 4).cast_signed() >> 4,
        false => nibble.cast_signed(),
    };
    nibbles.map(number).collect()
}

macro_rules! from_le {
    ($bytes:expr, $type:ty) => {{
        let (chunks, _) = $bytes.as_chunks();
        <$type>::wrap(chunks.iter().map(|chunk| <$type>::from_le_bytes(*chunk)).collect())
    }};
}

/// Decodes elements from their little-endian bytes.
///
/// # Errors
/// If the length is not a multiple of the element size, or the type is string or sequence.
pub(crate) fn from_raw(bytes: &[u8], dtype: Dtype) -> Result<TensorData> {
    if !bytes.len().is_multiple_of(dtype.width()) {
        return Err(bad_model(format!(
            "{} bytes are not a whole number of {dtype} elements",
            bytes.len()
        )));
    }
    Ok(match dtype {
        Dtype::F32 => from_le!(bytes, f32),
        Dtype::F64 => from_le!(bytes, f64),
        Dtype::F16 => from_le!(bytes, f16),
        Dtype::BF16 => from_le!(bytes, bf16),
        Dtype::I8 => from_le!(bytes, i8),
        Dtype::I16 => from_le!(bytes, i16),
        Dtype::I32 => from_le!(bytes, i32),
        Dtype::I64 => from_le!(bytes, i64),
        Dtype::U8 => TensorData::U8(bytes.to_vec().into()),
        Dtype::U16 => from_le!(bytes, u16),
        Dtype::U32 => from_le!(bytes, u32),
        Dtype::U64 => from_le!(bytes, u64),
        Dtype::Bool => TensorData::Bool(bytes.iter().map(|byte| *byte != 0).collect()),
        Dtype::String | Dtype::Sequence => {
            return Err(bad_model(format!("raw_data cannot hold a {dtype}")));
        }
    })
}

/// Decodes elements from the list field that the standard assigns to their type.
fn typed_field(proto: &proto::TensorProto, dtype: Dtype) -> Result<TensorData> {
    Ok(match dtype {
        Dtype::F32 => from_raw(&proto.float_data.concat(), dtype)?,
        Dtype::F64 => from_raw(&proto.double_data.concat(), dtype)?,
        Dtype::I64 => integers(&proto.int64_data, u64::cast_signed)?,
        Dtype::U64 => integers(&proto.uint64_data, |wide| wide)?,
        Dtype::U32 => integers(&proto.uint64_data, |wide| u32::from_le_bytes(low(wide)))?,
        Dtype::I32 => integers(&proto.int32_data, |wide| i32::from_le_bytes(low(wide)))?,
        Dtype::F16 => integers(&proto.int32_data, |wide| f16::from_le_bytes(low(wide)))?,
        Dtype::BF16 => integers(&proto.int32_data, |wide| bf16::from_le_bytes(low(wide)))?,
        Dtype::I16 => integers(&proto.int32_data, |wide| i16::from_le_bytes(low(wide)))?,
        Dtype::U16 => integers(&proto.int32_data, |wide| u16::from_le_bytes(low(wide)))?,
        Dtype::I8 => integers(&proto.int32_data, |wide| i8::from_le_bytes(low(wide)))?,
        Dtype::U8 => integers(&proto.int32_data, |wide| u8::from_le_bytes(low(wide)))?,
        Dtype::Bool => integers(&proto.int32_data, |wide| wide != 0)?,
        Dtype::String => {
            let texts = proto.string_data.iter().map(|text| text_of(text));
            String::wrap(texts.collect::<Result<_>>()?)
        }
        Dtype::Sequence => return Err(bad_model("a constant cannot be a sequence")),
    })
}

/// Decodes packed varints; `convert` converts each to the element type.
fn integers<T: Element>(lists: &[Bytes], convert: impl Fn(u64) -> T) -> Result<TensorData> {
    let count = lists.iter().map(|list| count_varints(list)).sum();
    let mut elements = Vec::with_capacity(count);
    for mut list in lists.iter().map(Bytes::as_ref) {
        while !list.is_empty() {
            elements.push(convert(varint(&mut list)?));
        }
    }
    Ok(T::wrap(elements.into()))
}

/// The low `N` bytes of an integer, little-endian. `N` must be at most 8.
fn low<const N: usize>(wide: u64) -> [u8; N] {
    *wide.to_le_bytes().first_chunk().unwrap_or(&[0; N])
}

/// Decodes text, which must be UTF-8.
pub(crate) fn text_of(bytes: &[u8]) -> Result<String> {
    let text = std::str::from_utf8(bytes).map_err(|_| bad_model("a string is not UTF-8"))?;
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::{INT4, UINT4};
    use crate::testing::{graph, model, node, tensor};
    use crate::{Budget, ErrorKind, proto};

    fn constant(
        name: &str,
        dims: &[i64],
        data_type: i32,
        bytes: &'static [u8],
    ) -> proto::TensorProto {
        proto::TensorProto {
            name: name.to_owned(),
            dims: dims.to_vec(),
            data_type,
            raw_data: bytes.into(),
            ..Default::default()
        }
    }

    #[test]
    fn integers_of_4_bits_are_unpacked() {
        for (code, expected) in [(UINT4, [13.0_f32, 6.0, 60.0]), (INT4, [-3.0, -10.0, 60.0])] {
            let dequantize = node("DequantizeLinear").int("axis", 0).int("block_size", 2);
            let mut graph = graph("s", vec![dequantize.wired("w s z", "y")], "y");
            let weights = constant("w", &[3, 1], code, &[0x8f, 0x07]);
            graph.initializer = vec![weights, constant("z", &[2, 1], code, &[0x12])];
            let scales = tensor(&[2, 1], [1.0_f32, 10.0]);
            let model = model(graph, Vec::new()).unwrap();
            let outputs = model.run(vec![scales], &mut Budget::new(1 << 30, 1 << 30));
            assert_eq!(outputs.unwrap(), [tensor(&[3, 1], expected)]);
        }
    }

    #[test]
    fn outputs_of_4_bit_types_are_rejected() {
        let load_error = |node: proto::NodeProto| {
            let mut graph = graph("x", vec![node], "y");
            graph.initializer = vec![constant("z", &[], INT4, &[1])];
            model(graph, Vec::new()).unwrap_err().kind
        };
        let cast = || node("CastLike").wired("x z", "y");
        assert_eq!(load_error(cast()), ErrorKind::UnsupportedOperator);
        for (nodes, output) in [(vec![cast()], "y"), (Vec::new(), "z")] {
            let mut branch = graph("x", nodes, output);
            branch.input.clear();
            let choice = node("If")
                .graph("then_branch", branch.clone())
                .graph("else_branch", branch)
                .wired("x", "y");
            assert_eq!(load_error(choice), ErrorKind::UnsupportedOperator);
        }
        // `QuantizeLinear` takes its output type from its zero point, so these operators must not
        // pass on a 4-bit constant as i8.
        for (operator, inputs) in [("Identity", "z"), ("Reshape", "z x")] {
            let error = load_error(node(operator).wired(inputs, "y"));
            assert_eq!(error, ErrorKind::UnsupportedOperator);
        }
        let mut filled = node("ConstantOfShape").wired("x", "y");
        filled.attribute.push(proto::AttributeProto {
            name: "value".to_owned(),
            t: Some(constant("", &[1], INT4, &[1])),
            ..Default::default()
        });
        assert_eq!(load_error(filled), ErrorKind::UnsupportedOperator);
    }
}
