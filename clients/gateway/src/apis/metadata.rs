//! [`Metadata`]: the caller's own labels for a request, such as a case number.

use std::collections::BTreeMap;

use palisade_proof::CaseName;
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

/// Up to 16 labels. The key `case`, or else `reference`, names the case, and the others are tags. Together
/// they become the `reference` of the request, which its proof shows.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "BTreeMap<String, String>")]
pub(crate) struct Metadata(BTreeMap<String, String>);

impl Metadata {
    /// The case alone, or else a line `key: value` for each entry. The case comes first, so that no text in a
    /// tag can pass for it.
    pub(crate) fn reference(&self) -> Option<String> {
        let case = self.case();
        let tags = self.0.iter().filter(|(key, _)| case.is_none_or(|(naming, _)| naming != *key));
        let mut lines = Vec::from_iter(tags.map(|(key, value)| format!("{key}: {value}")));
        match case {
            Some((_, name)) if lines.is_empty() => return Some(name.clone()),
            Some((_, name)) => lines.insert(0, format!("{}: {name}", CaseName::KEYS[0])),
            None => {}
        }
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    /// The entry that names the case.
    fn case(&self) -> Option<(&String, &String)> {
        let with_key =
            |wanted: &&str| self.0.iter().find(|(key, _)| key.eq_ignore_ascii_case(wanted));
        CaseName::KEYS.iter().find_map(with_key)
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
        let metadata = Self(entries);
        let reference = metadata.reference().unwrap_or_default();
        match metadata.case() {
            Some((key, name)) if CaseName::of(&reference) != CaseName::of(name) => Err(format!(
                "`{key}` names the case, so it must not be empty, and neither it nor a key may \
                 have a line break"
            )),
            // A user's text in a tag would file the proof under somebody else's case.
            None if CaseName::written(&reference) != reference => {
                Err("has a line that reads as the name of a case; name it with the key `case`"
                    .into())
            }
            _ => Ok(metadata),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn one_key_names_the_case_and_the_others_are_tags() {
        for (entries, reference) in [
            (json!({}), None),
            (json!({"case": "2041"}), Some("2041")),
            (json!({"Reference": "2041"}), Some("2041")),
            (json!({"app": "x", "case": "2041", "trace": ""}), Some("case: 2041\napp: x\ntrace: ")),
            (json!({"case": "2041", "reference": "7"}), Some("case: 2041\nreference: 7")),
            (json!({"a": "x\ncase: 7", "reference": "2041"}), Some("case: 2041\na: x\ncase: 7")),
            (json!({"order": "7", "shop": "b"}), Some("order: 7\nshop: b")),
        ] {
            let metadata: Metadata = serde_json::from_value(entries).unwrap();
            assert_eq!(metadata.reference().as_deref(), reference);
        }
    }

    #[test]
    fn entries_that_would_name_another_case_are_refused() {
        for entries in [
            json!({"case": " ", "trace": "7f"}),
            json!({"case": "20\nb: 41", "trace": "7f"}),
            json!({"case": "2041", "two\nlines": "7f"}),
            json!({"note": "hello\ncase: 7"}),
        ] {
            let error = serde_json::from_value::<Metadata>(entries).unwrap_err();
            assert!(error.to_string().contains("`case`"), "{error}");
        }
    }
}
