//! Reads and writes the file of a [`ModelProto`] without holding its weights in memory.
//!
//! Protocol Buffers put the length of a message before it. The length of every weight follows from its
//! shape, so the file is written in one pass.

use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_sdk::{ModelFile, Result};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::{BOOL, F64, GraphProto, Header, I64, ModelProto, TensorProto, U8, dim};

/// The numbers of `ModelProto.graph`, `GraphProto.initializer` and `TensorProto.raw_data`.
const GRAPH: u32 = 7;
const INITIALIZER: u32 = 5;
const RAW_DATA: u32 = 9;
const PIECE_BYTES: usize = 1 << 20;

type Producer = Box<dyn FnOnce(&mut Sink) -> Result<()>>;

/// The field of an initializer: `head`, and then `length` bytes that are produced on demand.
pub(super) struct Weight {
    head: Vec<u8>,
    length: u64,
    produce: Producer,
}

/// Takes the bytes of a model's file.
pub(in crate::import) struct Sink<'a> {
    write: &'a mut dyn FnMut(&[u8]) -> Result<()>,
    written: u64,
}

impl Sink<'_> {
    pub(in crate::import) fn bytes(&mut self, bytes: &[u8]) -> Result<()> {
        self.written += bytes.len() as u64;
        (self.write)(bytes)
    }

    pub(in crate::import) fn floats(&mut self, values: &[f32]) -> Result<()> {
        values.chunks(PIECE_BYTES / 4).try_for_each(|piece| {
            let elements: Vec<[u8; 4]> = piece.iter().map(|value| value.to_le_bytes()).collect();
            self.bytes(elements.as_flattened())
        })
    }
}

impl Weight {
    pub(super) fn new(name: &str, data_type: i32, dims: &[usize], produce: Producer) -> Self {
        let element: u64 = match data_type {
            U8 | BOOL => 1,
            I64 | F64 => 8,
            _ => 4,
        };
        let length = dims.iter().fold(element, |bytes, dim| bytes.saturating_mul(*dim as u64));
        let dims = dims.iter().copied().map(dim).collect();
        let tensor = TensorProto { dims, data_type, name: name.to_owned(), raw_data: Vec::new() };
        let fields = [tensor.encode_to_vec(), field_head(RAW_DATA, length)].concat();
        let head = field_head(INITIALIZER, length.saturating_add(fields.len() as u64));
        Self { head: [head, fields].concat(), length, produce }
    }

    /// The initializer that is encoded at `range` of a file.
    fn copied(file: ModelFile, range: Range<u64>) -> Self {
        let length = range.end - range.start;
        let produce = move |sink: &mut Sink| {
            range.clone().step_by(PIECE_BYTES).try_for_each(|at| {
                let left = usize::try_from(range.end - at).unwrap_or(usize::MAX);
                sink.bytes(&file.read_at(at, left.min(PIECE_BYTES)).map_err(unreadable)?)
            })
        };
        Self { head: field_head(INITIALIZER, length), length, produce: Box::new(produce) }
    }
}

impl ModelProto {
    /// Reads all of a file but the initializers of its main graph.
    pub(in crate::import) fn parse(file: &ModelFile) -> Result<Self> {
        let (header, graphs) = split(file, 0..file.len(), GRAPH).map_err(unreadable)?;
        let header = Header::decode(&header[..]).map_err(unreadable)?;
        let mut model = Self { header, graph: GraphProto::default(), weights: Vec::new() };
        for range in graphs {
            let (graph, weights) = split(file, range, INITIALIZER).map_err(unreadable)?;
            model.graph.merge(prost::bytes::Bytes::from(graph)).map_err(unreadable)?;
            model.weights.extend(weights.into_iter().map(|at| Weight::copied(file.clone(), at)));
        }
        Ok(model)
    }

    fn graph_bytes(&self) -> u64 {
        let parts = self.weights.iter().flat_map(|one| [one.head.len() as u64, one.length]);
        parts.fold(self.graph.encoded_len() as u64, u64::saturating_add)
    }

    /// The number of bytes that [`write`](Self::write) gives.
    pub(in crate::import) fn file_bytes(&self) -> u64 {
        let graph = self.graph_bytes();
        graph.saturating_add((self.header.encoded_len() + field_head(GRAPH, graph).len()) as u64)
    }

    /// Gives the bytes of the file to `write`, piece by piece.
    pub(in crate::import) fn write(self, write: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let mut sink = Sink { write, written: 0 };
        sink.bytes(&self.header.encode_to_vec())?;
        sink.bytes(&field_head(GRAPH, self.graph_bytes()))?;
        sink.bytes(&self.graph.encode_to_vec())?;
        for Weight { head, length, produce } in self.weights {
            sink.bytes(&head)?;
            let start = sink.written;
            produce(&mut sink)?;
            let found = sink.written - start;
            if found != length {
                refuse!(ErrorCode::ModelRefused, "a weight has {found} bytes instead of {length}");
            }
        }
        Ok(())
    }
}

fn field_head(number: u32, length: u64) -> Vec<u8> {
    let mut head = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut head);
    encode_varint(length, &mut head);
    head
}

/// Returns the message at `range` without the fields of one number, and where their contents are.
fn split(
    file: &ModelFile,
    range: Range<u64>,
    number: u32,
) -> io::Result<(Vec<u8>, Vec<Range<u64>>)> {
    let mut reader = BufReader::new(file.reader());
    reader.seek(SeekFrom::Start(range.start))?;
    let mut kept = Vec::new();
    let mut skipped = Vec::new();
    while reader.stream_position()? < range.end {
        let field = kept.len();
        let key = copy_varint(&mut reader, &mut kept)?;
        let wire_type = WireType::try_from(key & 7)?;
        let length = match wire_type {
            WireType::Varint => copy_varint(&mut reader, &mut kept).map(|_| 0)?,
            WireType::LengthDelimited => copy_varint(&mut reader, &mut kept)?,
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            WireType::StartGroup | WireType::EndGroup => 0,
        };
        let start = reader.stream_position()?;
        let end = start.checked_add(length).filter(|end| *end <= range.end);
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
        if (key >> 3, wire_type) == (number.into(), WireType::LengthDelimited) {
            kept.truncate(field);
            skipped.push(start..end);
            reader.seek(SeekFrom::Start(end))?;
        } else {
            reader.by_ref().take(length).read_to_end(&mut kept)?;
        }
    }
    Ok((kept, skipped))
}

fn copy_varint(reader: &mut impl Read, copy: &mut Vec<u8>) -> io::Result<u64> {
    let start = copy.len();
    let mut byte = [0x80];
    while byte[0] >= 0x80 && copy.len() < start + 10 {
        reader.read_exact(&mut byte)?;
        copy.extend(byte);
    }
    Ok(prost::encoding::decode_varint(&mut &copy[start..])?)
}

fn unreadable(error: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ModelRefused, format!("the ONNX file cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::super::{Builder, F32};
    use super::*;

    fn written(model: ModelProto) -> Result<Vec<u8>> {
        let expected = model.file_bytes();
        let mut file = Vec::new();
        model.write(&mut |bytes| {
            file.extend_from_slice(bytes);
            Ok(())
        })?;
        assert_eq!(file.len() as u64, expected);
        Ok(file)
    }

    fn model(declared: usize, produced: usize) -> ModelProto {
        let mut builder = Builder::default();
        let weight =
            builder.weight(F32, &[declared], move |sink| sink.floats(&vec![1.5; produced]));
        builder.apply("Relu", &[&weight]);
        builder.into_model("test", Vec::new(), Vec::new())
    }

    #[test]
    fn weights_of_several_pieces_are_copied() {
        let file = written(model(300_000, 300_000)).unwrap();
        let parsed = ModelProto::parse(&file.clone().into()).unwrap();
        assert!(parsed.graph.initializer.is_empty());
        assert!(written(parsed).unwrap() == file);
    }

    #[test]
    fn wrong_lengths_are_errors() {
        assert!(written(model(3, 2)).unwrap_err().detail.contains("8 bytes instead of 12"));
        let mut file = written(model(3, 3)).unwrap();
        file.pop();
        assert!(ModelProto::parse(&file.into()).is_err());
    }
}
