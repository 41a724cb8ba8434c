//! The three types of values that both databases store alike, and their conversions.

use std::sync::Arc;

use palisade_protocol::digest::{Address, ChainId, Digest, JobId, TxId};
use palisade_protocol::units::{Amount, TimeMs};

use crate::{Result, damaged};

/// A parameter or a column. `None` is NULL, which has a type because PostgreSQL asks for one.
#[derive(Clone)]
pub(crate) enum SqlValue {
    Integer(Option<i64>),
    Text(Option<String>),
    Bytes(Option<Vec<u8>>),
}

/// A row of a result.
pub(crate) struct SqlRow {
    /// All rows of a result share them.
    names: Arc<[Box<str>]>,
    values: Vec<SqlValue>,
}

/// A type that a column can be read as.
pub(crate) trait FromValue: Sized {
    fn from_value(value: &SqlValue) -> Option<Self>;
}

impl SqlRow {
    pub(super) const fn new(names: Arc<[Box<str>]>, values: Vec<SqlValue>) -> Self {
        Self { names, values }
    }

    /// Reads a column by its name, which has no table before it. An expression needs `AS`.
    ///
    /// # Errors
    /// `records.damaged` if its value is not of this type.
    pub(crate) fn get<T: FromValue>(&self, name: &str) -> Result<T> {
        let mut found = self.names.iter().zip(&self.values).filter(|(own, _)| &***own == name);
        let value = found.next().and_then(|(_, value)| T::from_value(value));
        debug_assert!(found.next().is_none(), "two columns have the name {name}");
        value.ok_or_else(|| damaged(format!("a row lacks its {name}, or has it in the wrong type")))
    }

    /// As [`Self::get`], for a query that gives one value.
    pub(crate) fn first<T: FromValue>(&self) -> Result<T> {
        self.get(self.names.first().map_or("", |name| name))
    }
}

/// Converts a type, and an `Option` of it, into a parameter.
macro_rules! parameter {
    ($variant:ident: $($type:ty => $convert:expr),+ $(,)?) => {$(
        impl From<Option<$type>> for SqlValue {
            fn from(value: Option<$type>) -> Self {
                Self::$variant(value.map($convert))
            }
        }

        impl From<$type> for SqlValue {
            fn from(value: $type) -> Self {
                Some(value).into()
            }
        }
    )+};
}

/// Only limits and ends of periods are this large, and they keep their meaning.
fn saturate(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

parameter! { Integer:
    i64 => i64::from,
    u32 => i64::from,
    bool => i64::from,
    u64 => saturate,
    usize => saturate,
    TimeMs => |time| saturate(time.0),
    Amount => |amount| saturate(amount.0),
}
parameter! { Text: &str => str::to_owned, String => String::from }
parameter! { Bytes:
    &[u8] => <[u8]>::to_vec,
    Vec<u8> => Vec::from,
    Digest => |digest| digest.0.to_vec(),
    JobId => |id| id.as_bytes().to_vec(),
    TxId => |id| id.as_bytes().to_vec(),
    ChainId => |id| id.as_bytes().to_vec(),
    Address => |address| address.0.to_vec(),
}

/// Reads a column from the content of a [`SqlValue`] that is not NULL.
macro_rules! column {
    ($variant:ident($content:ident): $($type:ty => $convert:expr),+ $(,)?) => {$(
        impl FromValue for $type {
            fn from_value(value: &SqlValue) -> Option<Self> {
                let SqlValue::$variant(Some($content)) = value else { return None };
                $convert
            }
        }
    )+};
}

column! { Integer(number):
    i64 => Some(*number),
    u32 => (*number).try_into().ok(),
    u64 => (*number).try_into().ok(),
    usize => (*number).try_into().ok(),
    bool => matches!(number, 0 | 1).then_some(*number == 1),
    TimeMs => (*number).try_into().ok().map(TimeMs),
    Amount => (*number).try_into().ok().map(Amount),
}
column! { Text(text): String => Some(text.clone()) }
column! { Bytes(bytes):
    Vec<u8> => Some(bytes.clone()),
    Digest => array(bytes).map(Digest),
    JobId => array(bytes).map(Digest).map(JobId),
    TxId => array(bytes).map(Digest).map(TxId),
    ChainId => array(bytes).map(Digest).map(ChainId),
    Address => array(bytes).map(Address),
}

fn array<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    bytes.try_into().ok()
}

impl<const N: usize> FromValue for [u8; N] {
    fn from_value(value: &SqlValue) -> Option<Self> {
        let SqlValue::Bytes(Some(bytes)) = value else { return None };
        array(bytes)
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: &SqlValue) -> Option<Self> {
        match value {
            SqlValue::Integer(None) | SqlValue::Text(None) | SqlValue::Bytes(None) => Some(None),
            _ => T::from_value(value).map(Some),
        }
    }
}
