//! [`Config`]: typed access to a configuration file, with errors that name the setting.
//!
//! Published files have many keys that `transformers` never reads, so an unknown key is not an error.
//! Instead, each builder checks every setting that the reference implementation of its family reads.

use palisade_api::{ErrorCode, Problem};
use palisade_sdk::Result;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::ImportSource;

/// The largest length or count. The product of two cannot overflow.
const SIZE_MAX: usize = 1 << 24;

/// A JSON object. A setting that is null counts as absent.
#[derive(Clone, Debug)]
pub(super) struct Config {
    file: String,
    /// The keys that lead to this object, each with a dot after it.
    path: String,
    value: Value,
}

impl Config {
    pub(super) fn new(file: &str, value: Value) -> Self {
        Self { file: file.to_owned(), path: String::new(), value }
    }

    /// A missing file has no settings.
    pub(super) fn read(source: &ImportSource, file: &str) -> Result<Self> {
        Ok(Self::new(file, source.json(file)?))
    }

    pub(super) fn raw(&self) -> &Value {
        &self.value
    }

    /// The family, such as `bert`; empty if the file names none.
    pub(super) fn model_type(&self) -> &str {
        self.value["model_type"].as_str().unwrap_or_default()
    }

    /// The class of `transformers` that saved the model; empty if the file names none.
    pub(super) fn architecture(&self) -> &str {
        self.value["architectures"][0].as_str().unwrap_or_default()
    }

    pub(super) fn section(&self, key: &str) -> Option<Self> {
        let value = self.value.get(key).filter(|value| !value.is_null())?.clone();
        Some(Self { file: self.file.clone(), path: format!("{}{key}.", self.path), value })
    }

    pub(super) fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        serde::Deserialize::deserialize(&self.value[key]).map_err(|_| self.refuse(key))
    }

    pub(super) fn require<T: DeserializeOwned>(&self, key: &str) -> Result<T> {
        self.get(key)?.ok_or_else(|| self.refuse(key))
    }

    /// A length or count from 1 to 2²⁴.
    pub(super) fn size(&self, key: &str) -> Result<usize> {
        self.size_or(key, 0)
    }

    pub(super) fn size_or(&self, key: &str, default: usize) -> Result<usize> {
        let size = self.get(key)?.unwrap_or(default);
        if (1..=SIZE_MAX).contains(&size) { Ok(size) } else { Err(self.refuse(key)) }
    }

    /// Refuses a setting unless it is absent or has the one value that is implemented.
    pub(super) fn only(&self, key: &str, implemented: impl Into<Value>) -> Result<()> {
        let found = &self.value[key];
        let implemented = implemented.into();
        let is_equal_number = found.is_number() && found.as_f64() == implemented.as_f64();
        let is_implemented = found.is_null() || *found == implemented || is_equal_number;
        if is_implemented { Ok(()) } else { Err(self.refuse(key)) }
    }

    /// Refuses a setting that none of these lists has.
    pub(super) fn only_keys(&self, known: &[&[&str]]) -> Result<()> {
        let Self { file, path, value } = self;
        if !value.is_object() && !value.is_null() {
            let text = format!("{file}: {:?} is not an object", path.trim_end_matches('.'));
            return Err(Problem::new(ErrorCode::ModelRefused, text));
        }
        let is_known = |key: &str| known.iter().any(|keys| keys.contains(&key));
        let mut settings = value.as_object().into_iter().flatten();
        let unknown = settings.find(|(key, value)| !value.is_null() && !is_known(key));
        unknown.map_or(Ok(()), |(key, _)| Err(self.refuse(key)))
    }

    /// The error for a setting that is missing or whose value is not supported.
    pub(super) fn refuse(&self, key: &str) -> Problem {
        let Self { file, path, value } = self;
        let text = match &value[key] {
            Value::Null => format!("{file} does not set {path}{key}"),
            value => {
                format!("{file}: {path}{key:.100} = {:.200} is not supported", value.to_string())
            }
        };
        Problem::new(ErrorCode::ModelRefused, text)
    }
}
