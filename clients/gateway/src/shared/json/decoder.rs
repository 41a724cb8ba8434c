//! [`JsonDecoder`]: `serde_json`, except that its errors have types, and a struct does not see members that
//! are null.
//!
//! Stock clients send null for parameters that are not set, including ones that the gateway does not know.
//! Nulls cannot be removed from the whole body, because they have a meaning in a schema.

use indexmap::IndexMap;
use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{Error as _, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::value::RawValue;

use super::error::DecodeError;

type Result<T> = std::result::Result<T, DecodeError>;

pub(super) struct JsonDecoder<'de>(pub(super) &'de RawValue);

impl<'de> JsonDecoder<'de> {
    fn is_null(&self) -> bool {
        self.0.get() == "null"
    }

    fn members(self) -> Result<impl Iterator<Item = (String, Self)>> {
        let members = IndexMap::<String, &'de RawValue>::deserialize(self.0)?;
        Ok(members.into_iter().map(|(name, value)| (name, Self(value))))
    }
}

impl<'de> Deserializer<'de> for JsonDecoder<'de> {
    type Error = DecodeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.0.get().as_bytes() {
            [b'[', ..] => {
                let items = Vec::deserialize(self.0)?.into_iter().map(Self);
                SeqDeserializer::new(items).deserialize_any(visitor)
            }
            [b'{', ..] => MapDeserializer::new(self.members()?).deserialize_any(visitor),
            _ => Ok(self.0.deserialize_any(visitor)?),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let members = self.members()?.filter(|(_, value)| !value.is_null());
        visitor.visit_map(MapDeserializer::new(members))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        Ok(self.0.deserialize_newtype_struct(name, visitor)?)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.0.get().as_bytes() {
            [b'"', ..] => Ok(self.0.deserialize_enum(name, variants, visitor)?),
            [b'{', ..] => {
                let mut members = MapDeserializer::<_, DecodeError>::new(self.members()?);
                let variant = visitor.visit_enum(MapAccessDeserializer::new(&mut members))?;
                members.end().map(|()| variant)
            }
            _ => Err(DecodeError::custom(format!("must be one of {variants:?}"))),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct seq
        tuple tuple_struct map identifier
    }
}

impl<'de> IntoDeserializer<'de, DecodeError> for JsonDecoder<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
