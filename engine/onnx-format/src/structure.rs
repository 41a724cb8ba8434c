//! Decodes a file in one pass, and keeps its weights apart from its messages.
//!
//! prost decodes only what is in memory, and its messages keep all of that alive. So the file is first
//! copied without its weights, which leaves a few hundred kilobytes of most models, and prost decodes
//! the copy. Lengths have 64 bits, so a file may exceed the 2 GiB that other protobuf libraries allow.

use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;

use prost::encoding::{bytes, uint64};

use crate::error::{FormatError, malformed};
use crate::proto;
use crate::wire::{self, DEPTH_MAX, FIXED_32, FIXED_64, LENGTH_DELIMITED, VARINT};

/// Shorter `raw_data` stays in its message.
const DETACHED_BYTES_MIN: u64 = 4 << 10;
/// Limit for all of a file but its weights, encoded and decoded. It is that of a protobuf message.
const STRUCTURE_BYTES_MAX: u64 = 2 << 30;
const VARINT_BYTES_MAX: usize = 10;

/// Field numbers of [`proto::TensorProto`] and [`proto::NodeProto`].
const RAW_DATA: u32 = 9;
const DETACHED: u32 = 19_000;
const OP_TYPE: u32 = 4;

/// A model whose weights are not in its messages.
#[derive(Debug)]
pub struct Structure<W> {
    pub model: proto::ModelProto,
    /// The `raw_data` of large initializers and `Constant` nodes, indexed by [`proto::TensorProto::detached`].
    pub weights: Vec<W>,
}

/// Decodes a file from its start without reading its weights, and returns their positions in the file.
///
/// # Errors
/// The outer error if the file cannot be read. The inner one as [`decode`](crate::decode); it depends
/// only on the file's contents.
pub fn decode_structure(
    mut file: impl Read + Seek,
    memory: u64,
) -> io::Result<Result<Structure<Range<u64>>, FormatError>> {
    let file_bytes = file.seek(SeekFrom::End(0))?;
    file.rewind()?;
    split(file, file_bytes, memory, |file, range| {
        file.seek_relative((range.end - range.start).cast_signed()).map(|()| range)
    })
}

/// Decodes a stream of `file_bytes` bytes. Each weight gets its own allocation, so it can be freed alone.
///
/// # Errors
/// As [`decode_structure`]. A stream that ends early gives the outer error.
pub fn decode_stream(
    file: &mut dyn Read,
    file_bytes: u64,
    memory: u64,
) -> io::Result<Result<Structure<Vec<u8>>, FormatError>> {
    split(file, file_bytes, memory, |file, range| {
        let mut weight = Vec::new();
        append(file, range.end - range.start, &mut weight).map(|()| weight)
    })
}

fn split<R: Read, W>(
    file: R,
    file_bytes: u64,
    memory: u64,
    detach: Detach<R, W>,
) -> io::Result<Result<Structure<W>, FormatError>> {
    let file = BufReader::new(file);
    let mut copier = Copier { file, position: 0, copy: Vec::new(), weights: Vec::new(), detach };
    match copier.message(Message::Model, file_bytes, DEPTH_MAX) {
        Ok(()) => {}
        Err(CopyError::Io(error)) => return Err(error),
        Err(CopyError::Format(error)) => return Ok(Err(error)),
    }
    let model = wire::decode_part(copier.copy.into(), file_bytes, memory.min(STRUCTURE_BYTES_MAX));
    Ok(model.map(|model| Structure { model, weights: copier.weights }))
}

fn append(file: &mut impl Read, length: u64, to: &mut Vec<u8>) -> io::Result<()> {
    to.reserve(usize::try_from(length).map_err(io::Error::other)?);
    match file.take(length).read_to_end(to)? as u64 == length {
        true => Ok(()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
enum CopyError {
    Io(#[from] io::Error),
    Format(#[from] FormatError),
}

/// The messages that can contain tensors.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Message {
    Model,
    Function,
    Graph,
    Node,
    ConstantNode,
    Attribute,
    ConstantAttribute,
    /// A tensor that configures an operator, so a check of the model needs its elements.
    Setting,
    Weight,
}

impl Message {
    fn nested(self, field: u32) -> Option<Self> {
        Some(match (self, field) {
            (Self::Model, 7) | (Self::Attribute | Self::ConstantAttribute, 6) => Self::Graph,
            (Self::Model, 25) => Self::Function,
            (Self::Graph, 1) | (Self::Function, 7) => Self::Node,
            (Self::Node, 5) | (Self::Function, 11) => Self::Attribute,
            (Self::ConstantNode, 5) => Self::ConstantAttribute,
            (Self::Attribute, 5) => Self::Setting,
            (Self::Graph | Self::ConstantAttribute, 5) => Self::Weight,
            _ => return None,
        })
    }
}

/// Reads or skips the weight at these positions, at whose start the reader is.
type Detach<R, W> = fn(&mut BufReader<R>, Range<u64>) -> io::Result<W>;

/// Copies a file without its weights. Every `end` is a position in the file.
struct Copier<R, W> {
    file: BufReader<R>,
    position: u64,
    copy: Vec<u8>,
    weights: Vec<W>,
    detach: Detach<R, W>,
}

impl<R: Read, W> Copier<R, W> {
    fn message(&mut self, mut message: Message, end: u64, depth: usize) -> Result<(), CopyError> {
        let depth = wire::descend(depth)?;
        while self.position < end {
            let start = self.copy.len();
            let key = self.varint(end)?;
            let field = u32::try_from(key >> 3).unwrap_or(u32::MAX);
            if field == DETACHED {
                return Err(malformed(format!("the field number {field} is reserved")).into());
            }
            let length_start = self.copy.len();
            let length = match key & 7 {
                VARINT => self.varint(end).map(|_| 0)?,
                FIXED_64 => 8,
                FIXED_32 => 4,
                LENGTH_DELIMITED => self.varint(end)?,
                other => {
                    return Err(malformed(format!("unknown protobuf wire type {other}")).into());
                }
            };
            if length > end - self.position {
                return Err(malformed("a protobuf field is truncated").into());
            }
            let body_start = self.copy.len();
            if let Some(nested) = message.nested(field).filter(|_| key & 7 == LENGTH_DELIMITED) {
                self.message(nested, self.position + length, depth)?;
                let copied = self.copy.len() - body_start;
                overwrite_varint(&mut self.copy[length_start..body_start], copied);
            } else if (message, field) == (Message::Weight, RAW_DATA)
                && length >= DETACHED_BYTES_MIN
            {
                self.copy.truncate(start);
                self.weight(length)?;
            } else {
                self.bytes(length)?;
            }
            if (message, field) == (Message::Node, OP_TYPE)
                && self.copy[body_start..] == *b"Constant"
            {
                message = Message::ConstantNode;
            }
        }
        Ok(())
    }

    fn weight(&mut self, length: u64) -> io::Result<()> {
        // If a field is repeated, the last one counts.
        bytes::encode(RAW_DATA, &Vec::new(), &mut self.copy);
        uint64::encode(DETACHED, &(self.weights.len() as u64), &mut self.copy);
        self.weights.push((self.detach)(&mut self.file, self.position..self.position + length)?);
        self.position += length;
        Ok(())
    }

    fn bytes(&mut self, length: u64) -> Result<(), CopyError> {
        self.advance(length)?;
        Ok(append(&mut self.file, length, &mut self.copy)?)
    }

    fn varint(&mut self, end: u64) -> Result<u64, CopyError> {
        let start = self.copy.len();
        let mut byte = [0x80];
        while byte[0] >= 0x80 && self.position < end && self.copy.len() - start < VARINT_BYTES_MAX {
            self.advance(1)?;
            self.file.read_exact(&mut byte)?;
            self.copy.push(byte[0]);
        }
        Ok(wire::varint(&mut &self.copy[start..])?)
    }

    /// Counts bytes that are about to be copied.
    fn advance(&mut self, length: u64) -> Result<(), FormatError> {
        if length.saturating_add(self.copy.len() as u64) > STRUCTURE_BYTES_MAX {
            return Err(FormatError::LimitExceeded(format!(
                "the file has more than {STRUCTURE_BYTES_MAX} bytes outside the raw_data of its weights"
            )));
        }
        self.position += length;
        Ok(())
    }
}

/// Replaces a varint by one that is not larger, padded to the same width.
fn overwrite_varint(varint: &mut [u8], mut value: usize) {
    let width = varint.len();
    for (at, byte) in varint.iter_mut().enumerate() {
        *byte = (value.to_le_bytes()[0] & 0x7f) | (u8::from(at + 1 < width) << 7);
        value >>= 7;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use prost::Message as _;
    use prost::encoding::encode_varint;

    use super::*;

    /// A model with a tensor in a `Constant`, in another operator, in a subgraph and as an initializer.
    fn model([constant, setting, inner, outer]: [proto::TensorProto; 4]) -> proto::ModelProto {
        let node = |op_type: &str, t, g| proto::NodeProto {
            op_type: op_type.to_owned(),
            attribute: vec![proto::AttributeProto { t, g, ..Default::default() }],
            ..Default::default()
        };
        let body = proto::GraphProto { initializer: vec![inner], ..Default::default() };
        let node = vec![
            node("Constant", Some(constant), None),
            node("TreeEnsemble", Some(setting), None),
            node("Loop", None, Some(body)),
        ];
        let graph = proto::GraphProto { node, initializer: vec![outer], ..Default::default() };
        proto::ModelProto { graph: Some(graph), ..Default::default() }
    }

    fn filled(byte: u8) -> proto::TensorProto {
        proto::TensorProto { raw_data: vec![byte; 5_000].into(), ..Default::default() }
    }

    fn detached(index: u64) -> proto::TensorProto {
        proto::TensorProto { detached: Some(index), ..Default::default() }
    }

    #[test]
    fn weights_are_detached_at_every_depth() {
        let file = model([1, 2, 3, 4].map(filled)).encode_to_vec();
        let read = decode_stream(&mut &file[..], file.len() as u64, u64::MAX).unwrap().unwrap();
        assert_eq!(read.model, model([detached(0), filled(2), detached(1), detached(2)]));
        assert_eq!(read.weights, [1, 3, 4].map(|byte| vec![byte; 5_000]));
        let skipped = decode_structure(Cursor::new(&file), u64::MAX).unwrap().unwrap();
        assert_eq!(skipped.model, read.model);
        assert_eq!(skipped.weights[2], file.len() as u64 - 5_000..file.len() as u64);
    }

    #[test]
    fn a_short_stream_is_an_io_error_and_a_short_file_is_malformed() {
        let file = model([1, 2, 3, 4].map(filled)).encode_to_vec();
        for cut in [1, 2, 9, 3_000, 8_000, file.len() - 1] {
            let decode = |length: usize| decode_stream(&mut &file[..cut], length as u64, u64::MAX);
            assert_eq!(decode(file.len()).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
            assert!(matches!(decode(cut), Ok(Err(FormatError::Malformed(_)))));
        }
    }

    #[test]
    fn a_file_cannot_claim_the_weight_of_another_tensor() {
        let file = model([filled(1), detached(0), filled(2), filled(3)]).encode_to_vec();
        let error = decode_structure(Cursor::new(file), u64::MAX).unwrap().unwrap_err();
        assert_eq!(error, malformed("the field number 19000 is reserved"));
    }

    #[test]
    fn only_weights_may_exceed_two_gibibytes() {
        const LENGTH: u64 = 15 << 30;
        // The start of a file whose only initializer has one field. A key and a length take 6 bytes.
        let decode = |field: u64| {
            let mut start = Vec::new();
            for (field, length) in [(7, LENGTH + 12), (5, LENGTH + 6), (field, LENGTH)] {
                encode_varint(field << 3 | LENGTH_DELIMITED, &mut start);
                encode_varint(length, &mut start);
            }
            split(&start[..], LENGTH + 18, u64::MAX, |_, range| Ok(range)).unwrap()
        };
        assert_eq!(decode(RAW_DATA.into()).unwrap().weights[0], 18..LENGTH + 18);
        assert!(matches!(decode(12), Err(FormatError::LimitExceeded(_))));
    }
}
