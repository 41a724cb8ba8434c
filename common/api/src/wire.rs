//! The JSON form of the values in requests and responses.
//!
//! Structs of this crate have members of the types of `protocol`, which know nothing of JSON. Such a
//! member is marked `#[serde(with = "wire")]`, and names its schema with `value_type`:
//!
//! | type | JSON | schema |
//! |---|---|---|
//! | `Digest`, `ChainId`, `BlockId`, `TxId`, `JobId`, `EvidenceId` | hexadecimal | [`Hash`](enum@Hash) |
//! | `Address`, `ValidatorId` | bech32m | [`Address`], [`ValidatorId`] |
//! | `PublicKey`, `Signature` | hexadecimal | [`PublicKey`], [`Signature`] |
//! | `Amount` | decimal string, because JavaScript loses digits above 2^53 | [`Amount`] |
//! | `Vec<u8>` | hexadecimal | [`Hex`] |
//! | `TxBody`, `Statement`, `StatementPath`, `LightBlock`, `CheckpointBlock` | canonical encoding in hexadecimal | [`Hex`] |
//! | `Checkpoint` | `SIZE:ROOT` | [`Checkpoint`] |
//! | `Height`, `Round`, `Fuel`, `TimeMs`, `ByteLen` | number | `u64`, `u32` |
//! | `MemberName`, `ListingName` | the name | [`MemberName`], [`ListingName`] |
//! | `TxKind` | its name | `String` |
//! | `Option` and `Vec` of these | `null`, array | `Option`, `Vec` |
//!
//! Text is parsed while a document is read, so an id in a response is never arbitrary text.
//!
//! A member that may be `null` must still be present. Serde would read a missing `Option` as `None`,
//! but not if the member has `with` or `deserialize_with`. So an `Option` of any other type is
//! marked `#[serde(deserialize_with = "Option::deserialize")]`.

use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{self, BlockId, ChainId, Digest, EvidenceId, JobId, TxId};
use palisade_protocol::history::{self, StatementPath};
use palisade_protocol::keys;
use palisade_protocol::light_client::{CheckpointBlock, LightBlock};
use palisade_protocol::statement::Statement;
use palisade_protocol::tx::{TxBody, TxKind};
use palisade_protocol::units::{self, ByteLen, Fuel, Height, Round, TimeMs};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize as _, Deserializer, Serialize, Serializer};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

/// A value that has a JSON form.
pub(crate) trait Wire: Sized {
    type Json: Serialize + DeserializeOwned;

    fn to_json(&self) -> Self::Json;
    fn from_json(json: Self::Json) -> Result<Self, String>;
}

pub(crate) fn serialize<T: Wire, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    value.to_json().serialize(to)
}

pub(crate) fn deserialize<'de, T: Wire, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::from_json(T::Json::deserialize(from)?).map_err(D::Error::custom)
}

macro_rules! as_text {
    ($($type:ty),*) => {$(
        impl Wire for $type {
            type Json = String;

            fn to_json(&self) -> String {
                self.to_string()
            }

            fn from_json(text: String) -> Result<Self, String> {
                text.parse::<Self>().map_err(|error| error.to_string())
            }
        }
    )*};
}
as_text!(Digest, ChainId, BlockId, TxId, JobId, EvidenceId);
as_text!(digest::Address, keys::PublicKey, history::Checkpoint);
as_text!(palisade_protocol::names::MemberName, palisade_protocol::names::ListingName);

macro_rules! as_encoding {
    ($($type:ty),*) => {$(
        impl Wire for $type {
            type Json = String;

            fn to_json(&self) -> String {
                encode(self).to_json()
            }

            fn from_json(text: String) -> Result<Self, String> {
                decode_canonical(&Vec::<u8>::from_json(text)?).map_err(|error| error.to_string())
            }
        }
    )*};
}
as_encoding!(TxBody, Statement, StatementPath, LightBlock, CheckpointBlock);

macro_rules! as_number {
    ($($type:ident($number:ty)),*) => {$(
        impl Wire for $type {
            type Json = $number;

            fn to_json(&self) -> $number {
                self.0
            }

            fn from_json(number: $number) -> Result<Self, String> {
                Ok(Self(number))
            }
        }
    )*};
}
as_number!(Height(u64), Round(u32), Fuel(u64), TimeMs(u64), ByteLen(u64));

impl Wire for digest::ValidatorId {
    type Json = String;

    fn to_json(&self) -> String {
        self.to_text()
    }

    fn from_json(text: String) -> Result<Self, String> {
        Self::from_text(&text).map_err(|error| error.to_string())
    }
}

impl Wire for units::Amount {
    type Json = String;

    fn to_json(&self) -> String {
        self.to_string()
    }

    fn from_json(text: String) -> Result<Self, String> {
        text.parse().map(Self).map_err(|_| "expected a decimal number of upal".to_owned())
    }
}

impl Wire for TxKind {
    type Json = String;

    fn to_json(&self) -> String {
        self.name().to_owned()
    }

    fn from_json(name: String) -> Result<Self, String> {
        let kind = Self::ALL.into_iter().find(|kind| kind.name() == name);
        kind.ok_or_else(|| "unknown kind of transaction".to_owned())
    }
}

impl Wire for Vec<u8> {
    type Json = String;

    fn to_json(&self) -> String {
        // The input of a job can be long, and the forms for slices are several times as fast.
        let mut digits = vec![0; 2 * self.len()];
        hex::encode_to_slice(self, &mut digits).expect("a byte has two digits");
        String::from_utf8(digits).expect("digits are ASCII")
    }

    fn from_json(text: String) -> Result<Self, String> {
        let mut bytes = vec![0; text.len() / 2];
        let decoded = hex::decode_to_slice(text, &mut bytes);
        decoded.map(|()| bytes).map_err(|_| "expected pairs of hexadecimal digits".to_owned())
    }
}

impl Wire for keys::Signature {
    type Json = String;

    fn to_json(&self) -> String {
        hex::encode(self.0)
    }

    fn from_json(text: String) -> Result<Self, String> {
        let mut bytes = [0; 64];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| "expected 128 hexadecimal digits")?;
        Ok(Self(bytes))
    }
}

impl<T: Wire> Wire for Option<T> {
    type Json = Option<T::Json>;

    fn to_json(&self) -> Self::Json {
        self.as_ref().map(T::to_json)
    }

    fn from_json(json: Self::Json) -> Result<Self, String> {
        json.map(T::from_json).transpose()
    }
}

impl<T: Wire> Wire for Vec<T> {
    type Json = Vec<T::Json>;

    fn to_json(&self) -> Self::Json {
        self.iter().map(T::to_json).collect()
    }

    fn from_json(json: Self::Json) -> Result<Self, String> {
        json.into_iter().map(T::from_json).collect()
    }
}

/// Defines types that only name the schema of a string in the OpenAPI document.
macro_rules! text_schemas {
    ($(#[doc = $doc:literal] $name:ident = $pattern:literal;)*) => {$(
        #[doc = $doc]
        pub(crate) enum $name {}

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                let text = ObjectBuilder::new().schema_type(Type::String);
                text.pattern(Some($pattern)).description(Some($doc.trim())).into()
            }
        }

        impl ToSchema for $name {}
    )*};
}
text_schemas! {
    /// 32 bytes in lower-case hexadecimal.
    Hash = "^[0-9a-f]{64}$";
    /// Address of an account, in bech32m.
    Address = "^pal1[0-9a-z]{40}$";
    /// Id of a validator, in bech32m.
    ValidatorId = "^palval1[0-9a-z]{59}$";
    /// Name of a member, which looks like a domain.
    MemberName = "^[a-z0-9][a-z0-9.-]{2,62}$";
    /// Name of a listed model: its member, a slash, and the name that the member gave it.
    ListingName = "^[a-z0-9][a-z0-9.-]{2,62}/[a-z0-9][a-z0-9._-]{0,62}$";
    /// Compressed secp256k1 key in hexadecimal.
    PublicKey = "^0[23][0-9a-f]{64}$";
    /// ECDSA signature, 64 bytes in hexadecimal.
    Signature = "^[0-9a-f]{128}$";
    /// Decimal number of upal, below 2^64. 1 PAL is 1,000,000 upal.
    Amount = "^[0-9]{1,20}$";
    /// The first blocks of the chain's history: their number, a colon, and their Merkle root.
    Checkpoint = "^[0-9]{1,20}:[0-9a-f]{64}$";
    /// Canonical encoding in hexadecimal.
    Hex = "^([0-9a-f]{2})*$";
}

/// Defines the type of the member `schema` of a document: a unit struct that is written as this
/// text, and is read from no other.
macro_rules! schema_tag {
    ($name:ident = $text:literal) => {
        #[doc = concat!("The constant `", $text, "`, which names a document and its version.")]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct $name;

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_str($text)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                $crate::wire::expect_text(from, $text).map(|()| Self)
            }
        }

        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                $crate::wire::one_of(&[$text], "")
            }
        }

        impl utoipa::ToSchema for $name {}
    };
}
pub(crate) use schema_tag;

/// Defines an enum that is written as one of a closed set of names. `Display` prints the name.
macro_rules! names {
    ($(#[doc = $doc:literal])* pub enum $name:ident {
        $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)*
    }) => {
        $(#[doc = $doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(serde::Serialize, serde::Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* #[serde(rename = $text)] $variant,)*
        }

        impl $name {
            /// All values.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// The name in JSON.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            /// The value with this name in JSON.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                match name {
                    $($text => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.name())
            }
        }

        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                $crate::wire::one_of(&[$($text),*], concat!($($doc),*))
            }
        }

        impl utoipa::ToSchema for $name {}
    };
}
pub(crate) use names;

/// Reads a string that must be `expected`.
pub(crate) fn expect_text<'de, D: Deserializer<'de>>(
    from: D,
    expected: &str,
) -> Result<(), D::Error> {
    if String::deserialize(from)? == expected {
        return Ok(());
    }
    Err(D::Error::custom(format_args!("expected the schema {expected}")))
}

/// The schema of a string that is one of `names`.
pub(crate) fn one_of(names: &[&str], description: &str) -> RefOr<Schema> {
    let description = Some(description.trim()).filter(|text| !text.is_empty());
    let text = ObjectBuilder::new().schema_type(Type::String);
    text.enum_values(Some(names.iter().copied())).description(description).into()
}
