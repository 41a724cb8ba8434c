//! Element types with their ONNX codes, and sets of element types.

use std::fmt;

/// The type of a tensor's elements. The numbers are those of ONNX's `TensorProto.DataType`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[repr(u8)]
pub enum Dtype {
    /// The elements are tensors, see [`TensorData::Sequence`](crate::TensorData::Sequence). `DataType` has no number for them.
    Sequence = 0,
    F32 = 1,
    U8 = 2,
    I8 = 3,
    U16 = 4,
    I16 = 5,
    I32 = 6,
    I64 = 7,
    String = 8,
    /// True or false, one byte.
    Bool = 9,
    F16 = 10,
    F64 = 11,
    U32 = 12,
    U64 = 13,
    /// bfloat16: the upper 16 bits of an f32.
    BF16 = 16,
}

impl Dtype {
    /// Every type that the elements of a tensor can have, sorted by code. Excludes `Sequence`.
    pub const ALL: [Self; 14] = [
        Self::F32,
        Self::U8,
        Self::I8,
        Self::U16,
        Self::I16,
        Self::I32,
        Self::I64,
        Self::String,
        Self::Bool,
        Self::F16,
        Self::F64,
        Self::U32,
        Self::U64,
        Self::BF16,
    ];

    /// The type with this ONNX code; `None` if the engine does not support it.
    #[must_use]
    pub fn from_code(code: i64) -> Option<Self> {
        Self::ALL.into_iter().find(|dtype| dtype.code() == code)
    }

    /// The number of this type in `TensorProto.DataType`.
    #[must_use]
    pub const fn code(self) -> i64 {
        self as i64
    }

    /// Bytes counted for one element. For a string, or a tensor in a sequence, this is a fixed overhead for headers and
    /// minimal allocations; the content is counted in addition, see [`Tensor::bytes`](crate::Tensor::bytes).
    #[must_use]
    pub const fn width(self) -> usize {
        match self {
            Self::U8 | Self::I8 | Self::Bool => 1,
            Self::U16 | Self::I16 | Self::F16 | Self::BF16 => 2,
            Self::F32 | Self::I32 | Self::U32 => 4,
            Self::I64 | Self::U64 | Self::F64 => 8,
            Self::String => 56,
            Self::Sequence => 256,
        }
    }
}

impl fmt::Display for Dtype {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::F32 => "float32",
            Self::U8 => "uint8",
            Self::I8 => "int8",
            Self::U16 => "uint16",
            Self::I16 => "int16",
            Self::I32 => "int32",
            Self::I64 => "int64",
            Self::String => "string",
            Self::Bool => "bool",
            Self::F16 => "float16",
            Self::F64 => "float64",
            Self::U32 => "uint32",
            Self::U64 => "uint64",
            Self::BF16 => "bfloat16",
            Self::Sequence => "sequence",
        })
    }
}

/// A set of element types, with one bit per ONNX code. Operators use it to list their input types.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Types(u32);

impl Types {
    pub(crate) const fn of(dtypes: &[Dtype]) -> Self {
        let mut bits = 0;
        let mut at = 0;
        while at < dtypes.len() {
            bits |= 1 << dtypes[at] as u32;
            at += 1;
        }
        Self(bits)
    }

    pub(crate) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(crate) const fn contains(self, dtype: Dtype) -> bool {
        self.0 & (1 << dtype as u32) != 0
    }
}

/// Binary floating-point numbers of every width.
pub(crate) const FLOATS: Types = Types::of(&[Dtype::F32, Dtype::F64, Dtype::F16, Dtype::BF16]);
/// Signed integers of every width.
pub(crate) const SIGNED: Types = Types::of(&[Dtype::I8, Dtype::I16, Dtype::I32, Dtype::I64]);
/// Unsigned integers of every width.
pub(crate) const UNSIGNED: Types = Types::of(&[Dtype::U8, Dtype::U16, Dtype::U32, Dtype::U64]);
/// All numeric element types.
pub(crate) const NUMBERS: Types = FLOATS.union(SIGNED).union(UNSIGNED);
pub(crate) const BOOL: Types = Types::of(&[Dtype::Bool]);
pub(crate) const STRING: Types = Types::of(&[Dtype::String]);
/// Every type of a tensor's elements.
pub(crate) const ANY: Types = NUMBERS.union(BOOL).union(STRING);
/// An operator accepts sequences, at any input, only if its types include `SEQUENCE`.
pub(crate) const SEQUENCE: Types = Types::of(&[Dtype::Sequence]);
