//! [`Metadata`]: the caller's own labels for a request, such as a case number.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// OpenAI's limits.
const ENTRIES_MAX: usize = 16;
const KEY_CHARS_MAX: usize = 64;
const VALUE_CHARS_MAX: usize = 512;
// A character has up to four bytes.
const _: () = assert!(
    ENTRIES_MAX * 4 * (KEY_CHARS_MAX + VALUE_CHARS_MAX + 1)
        <= palisade_requests::REFERENCE_BYTES_MAX
);

/// Up to 16 labels. They become the `reference` of the request, which its proof shows.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "BTreeMap<String, String>")]
pub(crate) struct Metadata(BTreeMap<String, String>);

impl Metadata {
    /// A line `key: value` for each entry, or only the value if the one key is `reference`.
    pub(crate) fn reference(&self) -> Option<String> {
        let lines = self.0.iter().map(|(key, value)| format!("{key}: {value}"));
        match (self.0.len(), self.0.get("reference")) {
            (0, _) => None,
            (1, Some(value)) => Some(value.clone()),
            _ => Some(lines.collect::<Vec<_>>().join("\n")),
        }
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
