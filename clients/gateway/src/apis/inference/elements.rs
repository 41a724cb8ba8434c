//! The elements of a tensor in JSON. They are converted one at a time, because a tree of values would take
//! sixteen times the memory of its text.
//!
//! JSON has no numbers that are not finite, so they are the strings `NaN`, `Infinity` and `-Infinity`.

use std::fmt;

use half::{bf16, f16};
use palisade_protocol::tensor::{Dtype, string_elements};
use serde::de::{DeserializeSeed, Error, SeqAccess, Visitor};
use serde::{Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

/// Encodes an element or nested arrays of them, in row-major order; `None` if one does not fit the type.
pub(super) fn encode(dtype: Dtype, data: &RawValue) -> Option<Vec<u8>> {
    let mut encoder = ElementEncoder { dtype, out: Vec::new() };
    data.deserialize_any(&mut encoder).ok().map(|()| encoder.out)
}

/// An upper bound on the length of what [`encode`] returns.
pub(super) fn encoded_bytes_max(dtype: Dtype, data: &RawValue) -> usize {
    let count = data.get().bytes().filter(|byte| *byte == b',').count() + 1;
    if dtype == Dtype::String { data.get().len() + 2 * count } else { size_of::<u64>() * count }
}

struct ElementEncoder {
    dtype: Dtype,
    out: Vec<u8>,
}

impl ElementEncoder {
    fn push<E: Error>(&mut self, value: impl Into<Value>) -> Result<(), E> {
        append(self.dtype, &value.into(), &mut self.out).ok_or_else(|| E::custom("wrong type"))
    }
}

impl<'de> DeserializeSeed<'de> for &mut ElementEncoder {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut ElementEncoder {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an element or an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(&mut *self)?.is_some() {}
        Ok(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.push(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.push(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.push(value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.push(value)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.push(value)
    }
}

#[expect(clippy::cast_possible_truncation, reason = "JSON has only f64")]
fn append(dtype: Dtype, value: &Value, out: &mut Vec<u8>) -> Option<()> {
    let float = || match value.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().ok(),
        _ => value.as_f64(),
    };
    let signed = value.as_i64();
    let unsigned = value.as_u64();
    match dtype {
        Dtype::Bool => out.push(value.as_bool()?.into()),
        Dtype::U8 => out.push(unsigned?.try_into().ok()?),
        Dtype::U16 => out.extend(u16::try_from(unsigned?).ok()?.to_le_bytes()),
        Dtype::U32 => out.extend(u32::try_from(unsigned?).ok()?.to_le_bytes()),
        Dtype::U64 => out.extend(unsigned?.to_le_bytes()),
        Dtype::I8 => out.extend(i8::try_from(signed?).ok()?.to_le_bytes()),
        Dtype::I16 => out.extend(i16::try_from(signed?).ok()?.to_le_bytes()),
        Dtype::I32 => out.extend(i32::try_from(signed?).ok()?.to_le_bytes()),
        Dtype::I64 => out.extend(signed?.to_le_bytes()),
        Dtype::F16 => out.extend(f16::from_f64(float()?).to_le_bytes()),
        Dtype::Bf16 => out.extend(bf16::from_f64(float()?).to_le_bytes()),
        Dtype::F32 => out.extend((float()? as f32).to_le_bytes()),
        Dtype::F64 => out.extend(float()?.to_le_bytes()),
        Dtype::String => {
            let text = value.as_str()?;
            out.extend(u32::try_from(text.len()).ok()?.to_le_bytes());
            out.extend(text.as_bytes());
        }
    }
    Some(())
}

/// Encoded elements, which are serialised as a flat array.
pub(super) struct Elements<'a>(pub(super) Dtype, pub(super) &'a [u8]);

impl Elements<'_> {
    /// An upper bound on the length of the array, without its brackets.
    pub(super) fn json_bytes_max(&self) -> usize {
        // The longest are a float of 25 characters with its comma, `false,` and `\u0000`.
        self.1.len() * if matches!(self.0, Dtype::F16 | Dtype::Bf16) { 13 } else { 7 }
    }
}

impl Serialize for Elements<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self(dtype, elements) = *self;
        match dtype {
            Dtype::Bool => each(to, elements, |[byte]| byte != 0),
            Dtype::U8 => each(to, elements, u8::from_le_bytes),
            Dtype::U16 => each(to, elements, u16::from_le_bytes),
            Dtype::U32 => each(to, elements, u32::from_le_bytes),
            Dtype::U64 => each(to, elements, u64::from_le_bytes),
            Dtype::I8 => each(to, elements, i8::from_le_bytes),
            Dtype::I16 => each(to, elements, i16::from_le_bytes),
            Dtype::I32 => each(to, elements, i32::from_le_bytes),
            Dtype::I64 => each(to, elements, i64::from_le_bytes),
            Dtype::F16 => each(to, elements, |bytes| number(f16::from_le_bytes(bytes).into())),
            Dtype::Bf16 => each(to, elements, |bytes| number(bf16::from_le_bytes(bytes).into())),
            Dtype::F32 => each(to, elements, |bytes| number(f32::from_le_bytes(bytes).into())),
            Dtype::F64 => each(to, elements, |bytes| number(f64::from_le_bytes(bytes))),
            Dtype::String => to.collect_seq(string_elements(elements).map(String::from_utf8_lossy)),
        }
    }
}

fn each<const N: usize, T: Serialize, S: Serializer>(
    to: S,
    elements: &[u8],
    read: fn([u8; N]) -> T,
) -> Result<S::Ok, S::Error> {
    to.collect_seq(elements.as_chunks().0.iter().map(|bytes| read(*bytes)))
}

fn number(value: f64) -> Value {
    match value {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if value.is_nan() => "NaN".into(),
        _ => value.into(),
    }
}
