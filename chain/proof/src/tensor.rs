//! [`ShownTensor`]: the first values of a tensor, for a report.

use std::fmt;

use half::{bf16, f16};
use palisade_primitives::tensor::{Dtype, Tensor, string_elements};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::marks::escape;

const VALUES_MAX: usize = 1_024;

/// A tensor with its first values.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ShownTensor {
    pub dtype: &'static str,
    pub shape: Vec<Integer>,
    /// The number of its elements. `values` has the first 1,024 of them, in row-major order.
    pub count: u64,
    /// A bool is its byte, a 16-bit float is widened, and a string is escaped.
    pub values: Vec<Value>,
}

impl ShownTensor {
    pub(crate) fn of(tensor: &Tensor) -> Self {
        Self {
            dtype: tensor.dtype.name(),
            shape: tensor.dims.iter().copied().map(Integer::from).collect(),
            count: tensor.dims.iter().copied().fold(1, u64::saturating_mul),
            values: first_values(tensor),
        }
    }
}

fn first_values(tensor: &Tensor) -> Vec<Value> {
    fn each<const N: usize>(tensor: &Tensor, read: impl Fn([u8; N]) -> Value) -> Vec<Value> {
        tensor.elements.as_chunks().0.iter().take(VALUES_MAX).copied().map(read).collect()
    }
    fn integers<const N: usize, T: Into<i128>>(of: &Tensor, read: fn([u8; N]) -> T) -> Vec<Value> {
        each(of, |bytes| json!(Integer(read(bytes).into())))
    }
    match tensor.dtype {
        Dtype::U8 | Dtype::Bool => integers(tensor, u8::from_le_bytes),
        Dtype::I8 => integers(tensor, i8::from_le_bytes),
        Dtype::U16 => integers(tensor, u16::from_le_bytes),
        Dtype::I16 => integers(tensor, i16::from_le_bytes),
        Dtype::U32 => integers(tensor, u32::from_le_bytes),
        Dtype::I32 => integers(tensor, i32::from_le_bytes),
        Dtype::U64 => integers(tensor, u64::from_le_bytes),
        Dtype::I64 => integers(tensor, i64::from_le_bytes),
        Dtype::F16 => each(tensor, |bytes| float(f16::from_le_bytes(bytes).to_f32())),
        Dtype::Bf16 => each(tensor, |bytes| float(bf16::from_le_bytes(bytes).to_f32())),
        Dtype::F32 => each(tensor, |bytes| float(f32::from_le_bytes(bytes))),
        Dtype::F64 => each(tensor, |bytes| float(f64::from_le_bytes(bytes))),
        Dtype::String => {
            let strings = string_elements(&tensor.elements).take(VALUES_MAX);
            strings.map(|text| Value::String(escape(text))).collect()
        }
    }
}

/// The fewest digits that identify it. JSON has no numbers for `NaN`, `inf` and `-inf`.
fn float(number: impl Serialize + fmt::Display) -> Value {
    let digits = serde_json::to_string(&number).ok().and_then(|digits| digits.parse().ok());
    digits.map_or_else(|| Value::String(number.to_string()), Value::Number)
}

/// A number that is a string in JSON from 2⁵³ on, where readers that use doubles would change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Integer(pub i128);

impl From<u64> for Integer {
    fn from(number: u64) -> Self {
        Self(number.into())
    }
}

impl fmt::Display for Integer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for Integer {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match i64::try_from(self.0) {
            Ok(number) if number.unsigned_abs() < 1 << 53 => to.serialize_i64(number),
            _ => to.collect_str(self),
        }
    }
}
