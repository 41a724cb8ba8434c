//! Serialisation of a tensor's elements. The caller stores the element type and shape separately.
//!
//! Elements are in row-major order and little-endian. A boolean is one byte; a string is its length in bytes as a
//! u32, then its UTF-8.

use crate::constant::{from_raw, text_of};
use crate::error::{ErrorKind, ModelError, Result};
use crate::shape::volume;
use crate::{Dtype, Tensor, TensorData};

impl Tensor {
    /// Reads the elements of a tensor from the start of `bytes` and advances `bytes` past them.
    ///
    /// # Errors
    /// `BadInput` if the bytes end early, and `MemoryExceeded` if the shape is too large. Text that
    /// is not UTF-8 gives `BadModel`, because the decoder is shared with a model's constants.
    pub fn read(dtype: Dtype, dims: impl Into<Vec<usize>>, bytes: &mut &[u8]) -> Result<Self> {
        let dims = dims.into();
        let count = volume(&dims)?;
        if dtype == Dtype::String {
            let texts = (0..count).map(|_| {
                let length = take(bytes, 4)?.iter().rev();
                let length = length.fold(0, |length, byte| length << 8 | usize::from(*byte));
                text_of(take(bytes, length)?)
            });
            return Self::new(dims, texts.collect::<Result<Vec<_>>>()?);
        }
        let raw = take(bytes, count * dtype.width())?;
        Self::from_data(dims, from_raw(raw, dtype)?)
    }

    /// The elements in the format that [`Tensor::read`] reads. For a sequence, which `read` does
    /// not support, the elements of its tensors are concatenated.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        macro_rules! little_endian {
            ($elements:expr) => {
                $elements.iter().flat_map(|element| element.to_le_bytes()).collect()
            };
        }
        match self.data() {
            TensorData::F32(elements) => little_endian!(elements),
            TensorData::F64(elements) => little_endian!(elements),
            TensorData::F16(elements) => little_endian!(elements),
            TensorData::BF16(elements) => little_endian!(elements),
            TensorData::I8(elements) => little_endian!(elements),
            TensorData::I16(elements) => little_endian!(elements),
            TensorData::I32(elements) => little_endian!(elements),
            TensorData::I64(elements) => little_endian!(elements),
            TensorData::U8(elements) => elements.to_vec(),
            TensorData::U16(elements) => little_endian!(elements),
            TensorData::U32(elements) => little_endian!(elements),
            TensorData::U64(elements) => little_endian!(elements),
            TensorData::Bool(elements) => {
                elements.iter().map(|element| u8::from(*element)).collect()
            }
            TensorData::String(texts) => {
                let text = |text: &String| {
                    let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
                    [&length.to_le_bytes(), text.as_bytes()].concat()
                };
                texts.iter().flat_map(text).collect()
            }
            TensorData::Sequence(sequence) => {
                let tensors = sequence.tensors().iter();
                tensors.flat_map(Self::to_bytes).collect()
            }
        }
    }
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Result<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(length).ok_or_else(|| {
        let why = format!("expected {length} bytes, only {} left", bytes.len());
        ModelError::new(ErrorKind::BadInput, why)
    })?;
    *bytes = rest;
    Ok(taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_round_trips() {
        for dtype in Dtype::ALL {
            let bytes = match dtype {
                Dtype::String => [b"\x02\0\0\0ab", &[0; 20][..]].concat(),
                _ => vec![1; 6 * dtype.width()],
            };
            let padded = [&bytes[..], b"rest"].concat();
            let mut rest = padded.as_slice();
            let tensor = Tensor::read(dtype, [2, 3], &mut rest).unwrap();
            assert_eq!((tensor.to_bytes(), rest), (bytes.clone(), &b"rest"[..]));
            let truncated = Tensor::read(dtype, [2, 3], &mut &bytes[1..]);
            assert_eq!(truncated.unwrap_err().kind, ErrorKind::BadInput, "{dtype}");
        }
    }
}
