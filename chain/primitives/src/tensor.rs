//! Tensors, as requests and responses carry them.
//!
//! Elements are row-major and little-endian, and a bool is one byte.

use crate::codec::byte_enum;

/// Maximum length of a tensor name.
pub const TENSOR_NAME_BYTES_MAX: usize = 255;
/// Maximum number of axes of a tensor.
pub const TENSOR_RANK_MAX: usize = 8;

byte_enum! {
    /// Element types, by their ONNX codes.
    Dtype, "not an element type" {
        F32 = 1, "f32";
        U8 = 2, "u8";
        I8 = 3, "i8";
        U16 = 4, "u16";
        I16 = 5, "i16";
        I32 = 6, "i32";
        I64 = 7, "i64";
        /// UTF-8 text. An element is its length in bytes as a little-endian u32, then the text.
        String = 8, "string";
        Bool = 9, "bool";
        F16 = 10, "f16";
        F64 = 11, "f64";
        U32 = 12, "u32";
        U64 = 13, "u64";
        /// bfloat16: the upper 16 bits of an f32.
        Bf16 = 16, "bf16";
    }
}

impl Dtype {
    /// Length of one element in bytes; for strings, only the length prefix is counted.
    #[must_use]
    pub const fn width(self) -> u64 {
        match self {
            Self::U8 | Self::I8 | Self::Bool => 1,
            Self::U16 | Self::I16 | Self::F16 | Self::Bf16 => 2,
            Self::F32 | Self::I32 | Self::U32 | Self::String => 4,
            Self::I64 | Self::U64 | Self::F64 => 8,
        }
    }

    /// Bytes of a tensor with these dims, without the text of strings; `None` if that exceeds a `u64`.
    #[must_use]
    pub fn tensor_bytes(self, dims: &[u64]) -> Option<u64> {
        dims.iter().try_fold(self.width(), |bytes, dim| bytes.checked_mul(*dim))
    }

    /// Length of the elements of a tensor with these dims at the start of `bytes`; `None` if `bytes` ends
    /// early.
    #[must_use]
    pub fn elements_len(self, dims: &[u64], bytes: &[u8]) -> Option<usize> {
        let fixed = usize::try_from(self.tensor_bytes(dims)?).ok()?;
        if fixed > bytes.len() || self != Self::String {
            return (fixed <= bytes.len()).then_some(fixed);
        }
        // `fixed` is the length of the prefixes, four bytes for each string.
        let mut missing = fixed / 4;
        let mut length = fixed;
        for text in string_elements(bytes).take(missing) {
            missing = missing.saturating_sub(1);
            length = length.saturating_add(text.len());
        }
        (missing == 0).then_some(length)
    }
}

impl std::fmt::Display for Dtype {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// Iterates over elements of type [`Dtype::String`], up to the first that is incomplete.
pub fn string_elements(mut elements: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = elements.split_first_chunk()?;
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        let (text, rest) = rest.split_at_checked(length)?;
        elements = rest;
        Some(text)
    })
}

/// A named input or output of a model.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tensor {
    pub name: String,
    pub dtype: Dtype,
    pub dims: Vec<u64>,
    /// Its elements, row-major little-endian.
    pub elements: Vec<u8>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_must_be_complete() {
        // The strings "ab" and "", each after its little-endian u32 length.
        let strings = b"\x02\0\0\0ab\0\0\0\0";
        assert_eq!(string_elements(strings).collect::<Vec<_>>(), [&b"ab"[..], b""]);
        for (dtype, dims, bytes, expected) in [
            (Dtype::String, &[2][..], &strings[..], Some(10)),
            (Dtype::String, &[1], strings, Some(6)),
            (Dtype::String, &[3], strings, None),
            (Dtype::String, &[2], &strings[..9], None),
            (Dtype::String, &[1], b"\xff\xff\xff\xff", None),
            (Dtype::F32, &[], strings, Some(4)),
            (Dtype::F32, &[3], strings, None),
            (Dtype::F32, &[u64::MAX; 8], strings, None),
        ] {
            assert_eq!(dtype.elements_len(dims, bytes), expected, "{dtype}{dims:?}");
        }
    }
}
