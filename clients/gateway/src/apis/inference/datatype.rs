//! [`Datatype`]: the protocol's names for the types of elements.

use palisade_protocol::tensor::Dtype;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

#[derive(Clone, Copy)]
pub(super) struct Datatype(pub(super) Dtype);

pub(crate) fn name_of(dtype: Dtype) -> &'static str {
    match dtype {
        Dtype::Bool => "BOOL",
        Dtype::U8 => "UINT8",
        Dtype::U16 => "UINT16",
        Dtype::U32 => "UINT32",
        Dtype::U64 => "UINT64",
        Dtype::I8 => "INT8",
        Dtype::I16 => "INT16",
        Dtype::I32 => "INT32",
        Dtype::I64 => "INT64",
        Dtype::F16 => "FP16",
        Dtype::Bf16 => "BF16",
        Dtype::F32 => "FP32",
        Dtype::F64 => "FP64",
        Dtype::String => "BYTES",
    }
}

fn names() -> Vec<&'static str> {
    Dtype::ALL.iter().copied().map(name_of).collect()
}

impl Serialize for Datatype {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(name_of(self.0))
    }
}

impl<'de> Deserialize<'de> for Datatype {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let found = Dtype::ALL.iter().copied().find(|dtype| name_of(*dtype) == name);
        found.map(Self).ok_or_else(|| D::Error::custom(format!("must be one of {:?}", names())))
    }
}

impl PartialSchema for Datatype {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new().schema_type(Type::String).enum_values(Some(names())).into()
    }
}

impl ToSchema for Datatype {}
