//! [`Metadata`]: the caller's own labels for a request, such as a case number.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// OpenAI's limits.
const ENTRIES_MAX: usize = 16;
const KEY_CHARS_MAX: usize = 64;
const VALUE_CHARS_MAX: usize = 512;

/// The entries of a job's note, each named after the field of the request that it comes from.
pub(crate) type NoteEntries = Vec<(String, String)>;

/// Up to 16 labels that the job commits to. A proof discloses them together with the input.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "BTreeMap<String, String>")]
pub(crate) struct Metadata(BTreeMap<String, String>);

impl Metadata {
    /// The entries under the caller's own names.
    pub(crate) fn into_entries(self) -> NoteEntries {
        self.0.into_iter().collect()
    }

    pub(crate) fn note_entries(&self) -> NoteEntries {
        self.0.iter().map(|(key, value)| (format!("metadata.{key}"), value.clone())).collect()
    }
}

impl TryFrom<BTreeMap<String, String>> for Metadata {
    type Error = String;

    fn try_from(entries: BTreeMap<String, String>) -> Result<Self, String> {
        let fits = |(key, value): (&String, &String)| {
            key.chars().count() <= KEY_CHARS_MAX && value.chars().count() <= VALUE_CHARS_MAX
        };
        if entries.len() > ENTRIES_MAX || !entries.iter().all(fits) {
            return Err(format!(
                "must have at most {ENTRIES_MAX} entries, with keys of up to {KEY_CHARS_MAX} \
                 characters and values of up to {VALUE_CHARS_MAX}"
            ));
        }
        Ok(Self(entries))
    }
}
