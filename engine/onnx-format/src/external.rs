//! External data: constants that a model stores in other files, as exporters do for large models.
//!
//! A job has one model file, so clients inline such constants. [`plan_inlining`] describes the new
//! file as byte ranges of the old ones, which lets the caller write it without holding any weights.
//!
//! A model's root depends on these bytes, so they must not change between releases.

use std::io::{self, BufReader, Read, Seek};
use std::ops::Range;

use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::error::{FormatError, malformed};
use crate::proto;

/// Fields of `TensorProto`.
const RAW_DATA: u32 = 9;
const EXTERNAL_DATA: u32 = 13;
const DATA_LOCATION: u32 = 14;
/// `TensorProto.DataLocation.EXTERNAL`: the elements are in another file.
const EXTERNAL: u64 = 1;

/// These bound the stack and the memory that a hostile file can take.
const DEPTH_MAX: usize = 100;
const PARTS_MAX: usize = 1 << 22;
const ENTRY_BYTES_MAX: u64 = 8 << 10;

/// Location of a constant's elements in another file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExternalData {
    /// The file's path, relative to the model's directory. It is untrusted input.
    pub location: String,
    /// Position of the first byte in the file.
    pub offset: u64,
    /// Length in bytes; `None` means up to the end of the file.
    pub length: Option<u64>,
}

/// Consecutive bytes of a model whose external data is inlined.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InlinedPart<F> {
    /// The key and the length of a field.
    Header(Vec<u8>),
    /// Bytes of the original model file.
    Model(Range<u64>),
    /// Bytes of a data file.
    Data(F, Range<u64>),
}

impl<F> InlinedPart<F> {
    /// Its length.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Header(header) => header.len() as u64,
            Self::Model(range) | Self::Data(_, range) => range.end - range.start,
        }
    }

    fn header(field: u32, length: u64) -> Self {
        let mut header = Vec::new();
        encode_key(field, WireType::LengthDelimited, &mut header);
        encode_varint(length, &mut header);
        Self::Header(header)
    }
}

/// The messages of `onnx.proto` that can contain constants or notes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Message {
    Model,
    Function,
    Graph,
    Node,
    Attribute,
    Tensor,
    ValueInfo,
}

impl Message {
    const fn nested(self, field: u32) -> Option<Self> {
        Some(match (self, field) {
            (Self::Model, 25) => Self::Function,
            (Self::Model, 7) | (Self::Attribute, 6) => Self::Graph,
            (Self::Graph, 1) | (Self::Function, 7) => Self::Node,
            (Self::Node, 5) | (Self::Function, 11) => Self::Attribute,
            (Self::Graph | Self::Attribute, 5) => Self::Tensor,
            (Self::Graph, 11..=13) | (Self::Function, 12) => Self::ValueInfo,
            _ => return None,
        })
    }

    /// `doc_string` and `metadata_props`, where exporters leave stack traces with local paths.
    const fn notes(self) -> &'static [u32] {
        match self {
            Self::Model => &[6, 14],
            Self::Function => &[8, 14],
            Self::Graph => &[10, 16],
            Self::Node => &[6, 9],
            Self::Attribute => &[13],
            Self::Tensor => &[12, 16],
            Self::ValueInfo => &[3, 4],
        }
    }
}

/// Returns the parts of the model with all external constants inlined and without documentation or
/// metadata, or `None` if it has no external constants.
///
/// `file` is at its start and has `file_bytes` bytes. `locate` returns the caller's handle for a data
/// file, and the constant's bytes in it.
///
/// # Errors
/// If the file is malformed or cannot be read, a location is invalid, or `locate` fails.
pub fn plan_inlining<F, E: From<FormatError> + From<io::Error>>(
    file: impl Read + Seek,
    file_bytes: u64,
    locate: impl FnMut(&ExternalData) -> Result<(F, Range<u64>), E>,
) -> Result<Option<Vec<InlinedPart<F>>>, E> {
    let mut planner = Planner { file: BufReader::new(file), at: 0, parts: Vec::new(), locate };
    planner.message(Message::Model, file_bytes, DEPTH_MAX)?;
    let has_data = planner.parts.iter().any(|part| matches!(part, InlinedPart::Data(..)));
    Ok(has_data.then_some(planner.parts))
}

struct Planner<R, F, L> {
    file: BufReader<R>,
    /// The position in `file`.
    at: u64,
    parts: Vec<InlinedPart<F>>,
    locate: L,
}

/// A field whose key has been read.
struct Field {
    number: u32,
    /// Where it is in the file, including its key.
    range: Range<u64>,
    is_delimited: bool,
    varint: Option<u64>,
}

impl<R, F, L, E> Planner<R, F, L>
where
    R: Read + Seek,
    L: FnMut(&ExternalData) -> Result<(F, Range<u64>), E>,
    E: From<FormatError> + From<io::Error>,
{
    /// Adds the parts of the message that ends at `end`. `depth` more levels of nesting are allowed.
    fn message(&mut self, message: Message, end: u64, depth: usize) -> Result<(), E> {
        let mut entries = Entries::default();
        let mut is_external = false;
        while self.at < end {
            if depth == 0 || self.parts.len() > PARTS_MAX {
                let why = "the protobuf messages are too many, or nested too deeply";
                return Err(FormatError::LimitExceeded(why.to_owned()).into());
            }
            let field = self.field(end)?;
            match (message, field.number, message.nested(field.number)) {
                (_, _, Some(inner)) if field.is_delimited => self.nested(inner, &field, depth)?,
                (Message::Tensor, EXTERNAL_DATA, _) => entries.add(self.entry(&field)?),
                (Message::Tensor, DATA_LOCATION, _) => is_external = field.varint == Some(EXTERNAL),
                _ if message.notes().contains(&field.number) => {}
                _ => self.keep(field.range.clone()),
            }
            self.file.seek_relative((field.range.end - self.at).cast_signed())?;
            self.at = field.range.end;
        }
        if is_external {
            let (file, range) = (self.locate)(&entries.parse()?)?;
            let data = InlinedPart::Data(file, range);
            self.parts.extend([InlinedPart::header(RAW_DATA, data.bytes()), data]);
        }
        Ok(())
    }

    /// Adds a field that holds a message: as it is if nothing in it changes, or with its new length.
    fn nested(&mut self, message: Message, field: &Field, depth: usize) -> Result<(), E> {
        let header = self.parts.len();
        let content = self.at..field.range.end;
        self.parts.push(InlinedPart::Header(Vec::new()));
        self.message(message, content.end, depth - 1)?;
        let parts = &self.parts[header + 1..];
        if content.is_empty() || matches!(parts, [InlinedPart::Model(kept)] if *kept == content) {
            self.parts.truncate(header);
            self.keep(field.range.clone());
        } else {
            let length = parts.iter().map(InlinedPart::bytes).fold(0, u64::saturating_add);
            self.parts[header] = InlinedPart::header(field.number, length);
        }
        Ok(())
    }

    fn keep(&mut self, range: Range<u64>) {
        match self.parts.last_mut() {
            Some(InlinedPart::Model(last)) if last.end == range.start => last.end = range.end,
            _ => self.parts.push(InlinedPart::Model(range)),
        }
    }

    /// Reads up to the content of the next field, which must end by `end`.
    fn field(&mut self, end: u64) -> Result<Field, E> {
        let start = self.at;
        let key = self.varint(end)?;
        let (varint, length) = match WireType::try_from(key & 7) {
            Ok(WireType::Varint) => (Some(self.varint(end)?), 0),
            Ok(WireType::LengthDelimited) => (None, self.varint(end)?),
            Ok(WireType::SixtyFourBit) => (None, 8),
            Ok(WireType::ThirtyTwoBit) => (None, 4),
            _ => return Err(not_onnx(&format!("unknown protobuf wire type {}", key & 7)).into()),
        };
        if length > end - self.at {
            return Err(not_onnx("a protobuf field is truncated").into());
        }
        let number = u32::try_from(key >> 3).unwrap_or(u32::MAX);
        let is_delimited = key & 7 == WireType::LengthDelimited as u64;
        Ok(Field { number, range: start..self.at + length, is_delimited, varint })
    }

    fn varint(&mut self, end: u64) -> Result<u64, E> {
        let mut value = 0;
        for (shift, _) in (0..64).step_by(7).zip(self.at..end) {
            let mut byte = [0];
            self.file.read_exact(&mut byte)?;
            self.at += 1;
            value |= u64::from(byte[0] & 0x7f) << shift;
            if byte[0] & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(not_onnx("a protobuf varint is truncated or too long").into())
    }

    fn entry(&mut self, field: &Field) -> Result<proto::StringStringEntryProto, E> {
        let length = field.range.end - self.at;
        let mut bytes = Vec::new();
        if length > ENTRY_BYTES_MAX {
            return Err(malformed("an entry of external data is too long").into());
        }
        self.at += self.file.by_ref().take(length).read_to_end(&mut bytes)? as u64;
        Ok(proto::StringStringEntryProto::decode(&bytes[..])
            .map_err(|error| not_onnx(&error.to_string()))?)
    }
}

fn not_onnx(why: &str) -> FormatError {
    malformed(format!("not an ONNX file: {why}"))
}

/// The key-value entries that locate an external tensor. Of several with one key, the first counts.
#[derive(Default)]
struct Entries {
    location: Option<String>,
    offset: Option<String>,
    length: Option<String>,
}

impl Entries {
    fn add(&mut self, entry: proto::StringStringEntryProto) {
        let value = match entry.key.as_str() {
            "location" => &mut self.location,
            "offset" => &mut self.offset,
            "length" => &mut self.length,
            _ => return,
        };
        value.get_or_insert(entry.value);
    }

    fn parse(self) -> Result<ExternalData, FormatError> {
        let number = |key: &str, value: Option<String>| {
            let number = value.as_deref().map(str::parse).transpose();
            number.map_err(|_| malformed(format!("the {key} of external data is not a number")))
        };
        Ok(ExternalData {
            location: self.location.ok_or_else(|| malformed("external data has no location"))?,
            offset: number("offset", self.offset)?.unwrap_or(0),
            length: number("length", self.length)?,
        })
    }
}
