//! Reads and writes NumPy's `.npy` files, which clients use for the inputs and outputs of jobs.
//!
//! A file consists of a magic string, a version, the length of the header, the header (a Python
//! dictionary with element type, order and shape) and the elements. Versions 1 and 2 are supported,
//! little-endian and in C order, with all element types of the protocol.

use std::borrow::Cow;
use std::num::NonZeroU64;

use palisade_protocol::manifest::{ManifestError, ModelManifest};
use palisade_protocol::tensor::{Dtype, Tensor, string_elements};
use thiserror::Error;

const MAGIC: &[u8] = b"\x93NUMPY";
/// Major and minor version of written files.
const VERSION: [u8; 2] = [1, 0];
/// Maximal length of a header, the same as in NumPy.
const HEADER_BYTES_MAX: usize = 10_000;
/// Maximal total size of the strings in a written file, after each is padded to the longest.
const PADDED_BYTES_MAX: usize = 1 << 30;

/// Contents of a `.npy` file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Array {
    pub dtype: Dtype,
    pub dims: Vec<u64>,
    /// The elements as in [`Tensor::elements`].
    pub elements: Vec<u8>,
}

/// Why a file cannot be read or written.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum NpyError {
    #[error("not a .npy file of version 1 or 2")]
    NotNpy,
    #[error("the header is truncated, too long or not text")]
    MalformedHeader,
    #[error("the header has no valid {0}")]
    Header(&'static str),
    #[error("element type {0:?}; convert it with astype to numbers, bool or str (little-endian)")]
    Dtype(String),
    #[error("a string contains invalid Unicode characters")]
    Text,
    #[error("the array is in Fortran order; save it with numpy.ascontiguousarray")]
    FortranOrder,
    #[error("{bytes} bytes of data do not match the shape {dims:?}")]
    Length { bytes: usize, dims: Vec<u64> },
    #[error("the padded strings take {bytes} bytes, at most {PADDED_BYTES_MAX} allowed")]
    Padding { bytes: usize },
}

/// Why arrays are not valid inputs for a model.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum InputError {
    #[error("input {0:?} is missing")]
    MissingInput(String),
    #[error("the model has no input {0:?}")]
    UnknownInput(String),
    /// A type or shape does not match the model.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
}

/// Parses a `.npy` file.
///
/// # Errors
/// [`NpyError`] if it is malformed or not supported.
pub fn read(file: &[u8]) -> Result<Array, NpyError> {
    let rest = file.strip_prefix(MAGIC).ok_or(NpyError::NotNpy)?;
    // The length of the header takes two bytes in version 1, and four in version 2.
    let (length, rest) = match rest {
        [1, _, low, high, rest @ ..] => (u32::from(u16::from_le_bytes([*low, *high])), rest),
        [2, _, a, b, c, d, rest @ ..] => (u32::from_le_bytes([*a, *b, *c, *d]), rest),
        _ => return Err(NpyError::NotNpy),
    };
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    let header_and_data = rest.split_at_checked(length);
    let (header, data) =
        header_and_data.filter(|_| length <= HEADER_BYTES_MAX).ok_or(NpyError::MalformedHeader)?;
    let header = std::str::from_utf8(header).map_err(|_| NpyError::MalformedHeader)?;
    let element_type = parse_element_type(header)?;
    match header_value(header, "fortran_order") {
        Some(value) if value.starts_with("False") => {}
        Some(value) if value.starts_with("True") => return Err(NpyError::FortranOrder),
        _ => return Err(NpyError::Header("fortran_order")),
    }
    let dims = parse_shape(header)?;
    let count = dims.iter().try_fold(1_u64, |n, dim| n.checked_mul(*dim));
    let bytes = count.and_then(|count| count.checked_mul(element_type.width()));
    if bytes != Some(data.len() as u64) {
        return Err(NpyError::Length { bytes: data.len(), dims });
    }
    let (dtype, elements) = match element_type {
        NpyType::Number(dtype) => (dtype, data.to_vec()),
        NpyType::Text(_) => {
            let width = usize::try_from(element_type.width()).unwrap_or(usize::MAX);
            (Dtype::String, decode_texts(data, width)?)
        }
    };
    Ok(Array { dtype, dims, elements })
}

/// Element type of a `.npy` file.
enum NpyType {
    /// Numbers and bools, encoded as in the protocol.
    Number(Dtype),
    /// UTF-32 strings, padded with zeros to this number of characters. Zero is rejected, because a
    /// short file could then declare any number of strings.
    Text(NonZeroU64),
}

impl NpyType {
    /// Size of one element in bytes.
    fn width(&self) -> u64 {
        match self {
            Self::Number(dtype) => dtype.width(),
            Self::Text(characters) => characters.get().saturating_mul(4),
        }
    }
}

/// Converts the strings of a `.npy` file, of `width` bytes each, to the encoding of the protocol.
fn decode_texts(data: &[u8], width: usize) -> Result<Vec<u8>, NpyError> {
    let mut out = Vec::new();
    for text in data.chunks_exact(width) {
        let (characters, _) = text.as_chunks();
        let text = characters
            .iter()
            .map(|bytes| char::from_u32(u32::from_le_bytes(*bytes)).ok_or(NpyError::Text))
            .collect::<Result<String, _>>()?;
        push_text(text.trim_end_matches('\0'), &mut out);
    }
    Ok(out)
}

/// Appends a string in the encoding of the protocol: a `u32` length, then UTF-8.
fn push_text(text: &str, out: &mut Vec<u8>) {
    let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(text.as_bytes());
}

/// Converts strings of the protocol to the encoding of `.npy` files. Returns the number of characters,
/// which is equal for all strings, and the data.
fn encode_texts(elements: &[u8]) -> Result<(usize, Vec<u8>), NpyError> {
    let texts: Vec<Vec<char>> = string_elements(elements)
        .map(|text| String::from_utf8_lossy(text).chars().collect())
        .collect();
    let longest = texts.iter().map(Vec::len).max().unwrap_or(0).max(1);
    let bytes = texts.len().saturating_mul(longest).saturating_mul(4);
    if bytes > PADDED_BYTES_MAX {
        return Err(NpyError::Padding { bytes });
    }
    let padded = texts.iter().flat_map(|text| {
        let padding = std::iter::repeat_n(&'\0', longest - text.len());
        text.iter().chain(padding)
    });
    let elements = padded.flat_map(|character| u32::from(*character).to_le_bytes());
    Ok((longest, elements.collect()))
}

/// Returns the rest of the header, starting at the value of `key`. The header is a Python dictionary.
fn header_value<'a>(header: &'a str, key: &str) -> Option<&'a str> {
    let quoted = [format!("'{key}':"), format!("\"{key}\":")];
    let start = quoted.iter().find_map(|key| Some(header.find(key.as_str())? + key.len()))?;
    header.get(start..).map(str::trim_start)
}

fn parse_element_type(header: &str) -> Result<NpyType, NpyError> {
    let missing = NpyError::Header("descr");
    let value = header_value(header, "descr").ok_or(missing.clone())?;
    let text = value
        .strip_prefix(['\'', '"'])
        .ok_or(missing.clone())?
        .split(['\'', '"'])
        .next()
        .ok_or(missing)?;
    let unsupported = || NpyError::Dtype(text.to_owned());
    let code = text.strip_prefix(['<', '|']).ok_or_else(unsupported)?;
    if let Some(characters) = code.strip_prefix('U') {
        let characters = characters.parse().map_err(|_| unsupported())?;
        return Ok(NpyType::Text(characters));
    }
    let dtype = Dtype::ALL.iter().find(|dtype| type_code(**dtype) == code);
    dtype.map(|dtype| NpyType::Number(*dtype)).ok_or_else(unsupported)
}

/// NumPy's code for an element type, without the byte order. NumPy has no bf16, so that type is
/// written as two raw bytes (`V2`).
const fn type_code(dtype: Dtype) -> &'static str {
    match dtype {
        Dtype::F32 => "f4",
        Dtype::F64 => "f8",
        Dtype::F16 => "f2",
        Dtype::Bf16 => "V2",
        Dtype::U8 => "u1",
        Dtype::U16 => "u2",
        Dtype::U32 => "u4",
        Dtype::U64 => "u8",
        Dtype::I8 => "i1",
        Dtype::I16 => "i2",
        Dtype::I32 => "i4",
        Dtype::I64 => "i8",
        Dtype::Bool => "b1",
        Dtype::String => "U",
    }
}

fn parse_shape(header: &str) -> Result<Vec<u64>, NpyError> {
    let missing = || NpyError::Header("shape");
    let value = header_value(header, "shape").ok_or_else(missing)?;
    let inside = value.strip_prefix('(').and_then(|value| value.split_once(')'));
    let (inside, _) = inside.ok_or_else(missing)?;
    let lengths = inside.split(',').map(str::trim).filter(|length| !length.is_empty());
    lengths.map(|length| length.parse().map_err(|_| missing())).collect()
}

/// Encodes an array as a `.npy` file of version 1.
///
/// # Errors
/// [`NpyError::Padding`] if its strings are too long together.
pub fn write(array: &Array) -> Result<Vec<u8>, NpyError> {
    let mut shape = String::new();
    for dim in &array.dims {
        shape.push_str(&format!("{dim}, "));
    }
    // A Python tuple with one element keeps its trailing comma: `(3,)`.
    let shape = if array.dims.len() > 1 { shape.trim_end_matches(", ") } else { shape.trim_end() };
    // `<` means little-endian, and `|` that byte order does not apply.
    let byte_order = if array.dtype.width() == 1 { '|' } else { '<' };
    // The type code of strings ends with their length in characters, as in `<U5`.
    let (suffix, elements) = match array.dtype {
        Dtype::String => {
            let (characters, elements) = encode_texts(&array.elements)?;
            (characters.to_string(), Cow::Owned(elements))
        }
        _ => (String::new(), Cow::Borrowed(&array.elements)),
    };
    let mut header = format!(
        "{{'descr': '{byte_order}{}{suffix}', 'fortran_order': False, 'shape': ({shape}), }}",
        type_code(array.dtype)
    );
    // Magic, version, length, header and a newline together must be a multiple of 64 bytes.
    while !(MAGIC.len() + VERSION.len() + 2 + header.len() + 1).is_multiple_of(64) {
        header.push(' ');
    }
    header.push('\n');
    let length = u16::try_from(header.len()).unwrap_or(u16::MAX);
    let mut file = MAGIC.to_vec();
    file.extend_from_slice(&VERSION);
    file.extend_from_slice(&length.to_le_bytes());
    file.extend_from_slice(header.as_bytes());
    file.extend_from_slice(&elements);
    Ok(file)
}

impl From<&Tensor> for Array {
    fn from(output: &Tensor) -> Self {
        Self { dtype: output.dtype, dims: output.dims.clone(), elements: output.elements.clone() }
    }
}

/// Turns named arrays into the tensors of a request, in the order of the model's inputs. The name can be
/// omitted if the model has only one input.
///
/// # Errors
/// [`InputError`] if the arrays do not match the inputs of the model.
pub fn tensors(
    model: &ModelManifest,
    mut arrays: Vec<(Option<String>, Array)>,
) -> Result<Vec<Tensor>, InputError> {
    if let ([only], [(name @ None, _)]) = (model.inputs.as_slice(), arrays.as_mut_slice()) {
        *name = Some(only.name.clone());
    }
    let mut tensors = Vec::new();
    for spec in &model.inputs {
        let index = arrays
            .iter()
            .position(|(name, _)| name.as_ref() == Some(&spec.name))
            .ok_or_else(|| InputError::MissingInput(spec.name.clone()))?;
        let (_, Array { dtype, dims, elements }) = arrays.swap_remove(index);
        tensors.push(Tensor { name: spec.name.clone(), dtype, dims, elements });
    }
    if let Some((name, _)) = arrays.pop() {
        return Err(InputError::UnknownInput(name.unwrap_or_default()));
    }
    model.accepts(&tensors)?;
    Ok(tensors)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file whose header has these values, followed by `data` zero bytes.
    fn file(descr: &str, fortran_order: &str, shape: &str, data: usize) -> Vec<u8> {
        let header =
            format!("{{'descr': '{descr}', 'fortran_order': {fortran_order}, 'shape': {shape}, }}");
        let prefix = [1, 0, u8::try_from(header.len()).unwrap(), 0];
        [MAGIC, &prefix, header.as_bytes(), &vec![0; data][..]].concat()
    }

    #[test]
    fn numbers_round_trip() {
        let numbers = Dtype::ALL.iter().filter(|dtype| **dtype != Dtype::String);
        for dtype in numbers.copied() {
            for dims in [vec![], vec![3], vec![2, 3], vec![1, 1, 8, 8]] {
                let length = usize::try_from(dtype.tensor_bytes(&dims).unwrap()).unwrap();
                let array = Array { dtype, dims, elements: vec![1; length] };
                let file = write(&array).unwrap();
                assert_eq!((file.len() - length) % 64, 0, "data must be aligned");
                assert_eq!(read(&file), Ok(array));
            }
        }
    }

    #[test]
    fn strings_round_trip() {
        let mut file = file("<U2", "False", "(2,)", 0);
        let characters = ['ä', 'b', 'c', '\0'].map(|c| u32::from(c).to_le_bytes());
        file.extend_from_slice(characters.as_flattened());
        let array = read(&file).unwrap();
        assert_eq!((array.dtype, array.dims.as_slice()), (Dtype::String, &[2][..]));
        let texts: Vec<_> = string_elements(&array.elements).collect();
        assert_eq!(texts, ["äb".as_bytes(), b"c"]);
        assert_eq!(read(&write(&array).unwrap()), Ok(array));
        let last = file.len() - 1;
        file[last] = 0xff;
        assert_eq!(read(&file), Err(NpyError::Text));
    }

    /// Goal: the encoding equals that of NumPy 2, byte for byte.
    #[test]
    fn files_are_compatible_with_numpy() {
        let digit = include_bytes!("../../../examples/digits/samples/digit-00.npy");
        let array = read(digit).unwrap();
        assert_eq!((array.dtype, array.dims.as_slice()), (Dtype::F32, &[1, 1, 8, 8][..]));
        assert_eq!(write(&array).unwrap(), digit);
    }

    /// Goal: a small file or output cannot expand to strings that take a lot of time or memory.
    #[test]
    fn the_number_of_strings_is_limited_by_their_data() {
        let refused = read(&file("<U0", "False", "(3,)", 0));
        assert_eq!(refused, Err(NpyError::Dtype("<U0".to_owned())));
        let wide = read(&file("<U4611686018427387904", "False", "(0,)", 0)).unwrap();
        assert!(wide.elements.is_empty());
        let mut elements = Vec::new();
        push_text(&"a".repeat(1 << 16), &mut elements);
        (1..1 << 13).for_each(|_| push_text("", &mut elements));
        let array = Array { dtype: Dtype::String, dims: vec![1 << 13], elements };
        assert_eq!(write(&array), Err(NpyError::Padding { bytes: 1 << 31 }));
    }

    #[test]
    fn malformed_files_are_rejected_with_specific_errors() {
        let refused = |descr: &str, order: &str, shape: &str, data: usize| {
            read(&file(descr, order, shape, data)).unwrap_err()
        };
        assert_eq!(read(b"PNG"), Err(NpyError::NotNpy));
        for descr in ["|O", ">f4"] {
            assert_eq!(refused(descr, "False", "(2,)", 16), NpyError::Dtype(descr.to_owned()));
        }
        assert_eq!(refused("<f4", "True", "(2,)", 8), NpyError::FortranOrder);
        let short = NpyError::Length { bytes: 7, dims: vec![2] };
        assert_eq!(refused("<f4", "False", "(2,)", 7), short);
        let negative = refused("<f4", "False", "(-2,)", 8);
        assert_eq!(negative, NpyError::Header("shape"));
        let huge = refused("<f4", "False", "(18446744073709551615, 8)", 8);
        assert!(matches!(huge, NpyError::Length { .. }));
    }
}
