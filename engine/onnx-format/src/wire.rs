//! Checks the memory that a protobuf file needs before it is decoded, and decodes varints.
//!
//! Two bytes of a file can encode an empty message that takes hundreds of bytes in memory. So the
//! whole file is scanned first, without allocating, and rejected if its decoded messages would
//! exceed the memory limit.

use prost::Message;
use prost::bytes::Bytes;

use crate::error::{FormatError, Result, malformed};
use crate::proto;

/// Bytes of memory that a decoded file may take regardless of its length, enough for the largest allowed graph.
const BASE_MEMORY: u64 = 32 << 20;
/// Further bytes of memory allowed for each byte of the file. A small integer takes one byte in the
/// file and eight when decoded.
const MEMORY_PER_FILE_BYTE: u64 = 8;
/// Deepest nesting of messages; prost has the same limit.
pub(crate) const DEPTH_MAX: usize = 100;
/// Bytes counted for a string, byte string or packed list of floats, regardless of its length. The
/// contents are not counted, because they take no more memory than they do in the file.
const TEXT_BYTES: u64 = 64;

/// Wire types of protobuf, in the low three bits of a field's key.
pub(crate) const VARINT: u64 = 0;
pub(crate) const FIXED_64: u64 = 1;
pub(crate) const LENGTH_DELIMITED: u64 = 2;
pub(crate) const FIXED_32: u64 = 5;

/// The size of a message in memory, and which of its fields hold other messages.
struct Layout {
    bytes: usize,
    /// Fields that hold messages: the field number, and the layout of the nested message.
    messages: &'static [(u64, &'static Layout)],
    /// Repeated integer fields: the field number, and the bytes of one decoded integer.
    lists: &'static [(u64, u64)],
}

macro_rules! layouts {
    ($($name:ident: $message:ident { $($field:literal: $inner:ident),* } [$($list:literal: $width:literal),*])+) => {
        $(static $name: Layout = Layout {
            bytes: size_of::<proto::$message>(),
            messages: &[$(($field, &$inner)),*],
            lists: &[$(($list, $width)),*],
        };)+
    };
}

// Mirrors `proto`. Syntax: `{ field number: nested message } [field number: bytes per decoded integer]`.
// The `*_data` integers of `TensorProto` stay packed, but are counted at their decoded size.
layouts! {
    MODEL: ModelProto { 7: GRAPH, 8: OPERATOR_SET, 14: ENTRY, 25: FUNCTION } []
    OPERATOR_SET: OperatorSetIdProto {} []
    FUNCTION: FunctionProto { 7: NODE, 9: OPERATOR_SET, 11: ATTRIBUTE } []
    GRAPH: GraphProto { 1: NODE, 5: TENSOR, 11: VALUE, 12: VALUE, 15: SPARSE_TENSOR } []
    NODE: NodeProto { 5: ATTRIBUTE } []
    ATTRIBUTE: AttributeProto { 5: TENSOR, 6: GRAPH } [8: 8]
    TENSOR: TensorProto { 13: ENTRY } [1: 8, 5: 4, 7: 8, 11: 8]
    ENTRY: StringStringEntryProto {} []
    SPARSE_TENSOR: SparseTensorProto { 1: TENSOR, 2: TENSOR } [3: 8]
    VALUE: ValueInfoProto { 2: VALUE_TYPE } []
    VALUE_TYPE: TypeProto { 1: TENSOR_TYPE } []
    TENSOR_TYPE: TensorType { 2: SHAPE } []
    SHAPE: TensorShapeProto { 1: DIMENSION } []
    DIMENSION: Dimension {} []
}

/// Decodes an ONNX file. Its constants share the memory of `file`.
///
/// # Errors
/// If the file is malformed, or its messages would take more than `memory` bytes, or far more than
/// the file itself.
pub fn decode(file: Bytes, memory: u64) -> Result<proto::ModelProto> {
    let file_bytes = file.len() as u64;
    decode_part(file, file_bytes, memory)
}

/// As [`decode`], for messages that were taken from a file of `file_bytes` bytes.
pub(crate) fn decode_part(
    messages: Bytes,
    file_bytes: u64,
    memory: u64,
) -> Result<proto::ModelProto> {
    check_size(&messages, file_bytes, memory)?;
    proto::ModelProto::decode(messages)
        .map_err(|error| malformed(format!("not an ONNX file: {error}")))
}

/// Fails if the decoded messages of a file would take more than `memory` bytes, or more than
/// [`BASE_MEMORY`] plus [`MEMORY_PER_FILE_BYTE`] for each byte of the file.
fn check_size(messages: &[u8], file_bytes: u64, memory: u64) -> Result<()> {
    let allowed = BASE_MEMORY.saturating_add(file_bytes.saturating_mul(MEMORY_PER_FILE_BYTE));
    let needed = decoded_bytes(messages, &MODEL, DEPTH_MAX)?;
    if needed > allowed.min(memory) {
        let why =
            format!("decoding the {file_bytes}-byte file would take {needed} bytes of memory");
        return Err(FormatError::LimitExceeded(why));
    }
    Ok(())
}

/// Estimates the bytes of memory of a decoded message, including nested messages. `depth` is the
/// number of nesting levels that are still allowed.
fn decoded_bytes(mut message: &[u8], layout: &Layout, depth: usize) -> Result<u64> {
    let depth = descend(depth)?;
    let mut bytes = layout.bytes as u64;
    while !message.is_empty() {
        let key = varint(&mut message)?;
        let field = key >> 3;
        let wire_type = key & 7;
        // Every scalar counts as 8 bytes, because it may be an element of an unpacked list.
        bytes += match wire_type {
            VARINT => varint(&mut message).map(|_| 8)?,
            FIXED_64 => take(&mut message, 8).map(|_| 8)?,
            FIXED_32 => take(&mut message, 4).map(|_| 8)?,
            LENGTH_DELIMITED => {
                let length = varint(&mut message)?;
                let inner = take(&mut message, length)?;
                let width_of = |(list, width): &(u64, u64)| (*list == field).then_some(*width);
                if let Some((_, layout)) = layout.messages.iter().find(|(known, _)| *known == field)
                {
                    decoded_bytes(inner, layout, depth)?
                } else if let Some(width) = layout.lists.iter().find_map(width_of) {
                    count_varints(inner) as u64 * width
                } else {
                    TEXT_BYTES
                }
            }
            _ => return Err(malformed(format!("unknown protobuf wire type {wire_type}"))),
        };
    }
    Ok(bytes)
}

/// The levels of nesting that remain inside a message.
pub(crate) fn descend(depth: usize) -> Result<usize> {
    depth.checked_sub(1).ok_or_else(|| {
        let why = format!("protobuf messages are nested more than {DEPTH_MAX} deep");
        FormatError::LimitExceeded(why)
    })
}

fn take<'a>(bytes: &mut &'a [u8], length: u64) -> Result<&'a [u8]> {
    let length = usize::try_from(length).ok();
    let parts = length.and_then(|length| bytes.split_at_checked(length));
    let (taken, rest) = parts.ok_or_else(|| malformed("a protobuf field is truncated"))?;
    *bytes = rest;
    Ok(taken)
}

/// Reads a protobuf varint: seven bits per byte, least significant bits first.
///
/// # Errors
/// If it is truncated or too long.
#[inline]
pub fn varint(bytes: &mut &[u8]) -> Result<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) =
            bytes.split_first().ok_or_else(|| malformed("a protobuf varint is truncated"))?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(malformed("a varint has more than 64 bits"))
}

/// The number of varints in `bytes`. Each ends with a byte whose high bit is clear.
#[must_use]
pub fn count_varints(bytes: &[u8]) -> usize {
    bytes.iter().filter(|byte| **byte & 0x80 == 0).count()
}
