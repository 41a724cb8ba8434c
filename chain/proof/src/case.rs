//! [`CaseName`]: the case that a reference names. Search, erasure, deciding once and the audit all use it.

use unicode_normalization::UnicodeNormalization as _;

use crate::marks::{is_hidden, is_typed_space};

/// A case, as a reader would take it from a reference. Spellings that look alike have the same name: hidden
/// characters, extra spaces and the Unicode normal form do not count. Letter case does, since many ids
/// differ only in that.
///
/// A reference may have lines `key: value`. The line `case`, or else `reference`, then names the case, and the
/// others are tags. Without such a line, the whole reference is the name.
///
/// Databases index a hash of this name, so a change to these rules needs a migration.
///
/// ```
/// use palisade_proof::CaseName;
///
/// assert!(CaseName::of("case: 2041\ntrace: 7f3a") == CaseName::of(" 2041"));
/// assert!(CaseName::of("order: 2041") != CaseName::of("2041"));
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CaseName(String);

impl CaseName {
    /// The keys that name a case, in the order of their precedence.
    pub const KEYS: [&str; 2] = ["case", "reference"];

    #[must_use]
    pub fn of(reference: &str) -> Self {
        Self(as_read(Self::written(reference)))
    }

    /// The part of a reference that names its case, as the sender has spelled it.
    #[must_use]
    pub fn written(reference: &str) -> &str {
        let Some(mut name) = Self::KEYS.iter().find_map(|key| entry(reference, key)) else {
            return reference;
        };
        // What this returns must name the same case when somebody searches for it.
        while let Some(inner) = Self::KEYS.iter().find_map(|key| value_of(name, key)) {
            name = inner;
        }
        name
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Omits the name, which is private.
impl std::fmt::Debug for CaseName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CaseName").finish_non_exhaustive()
    }
}

/// The value of the first line with this key. It includes the following lines that have no key.
fn entry<'a>(reference: &'a str, key: &str) -> Option<&'a str> {
    let mut rest = reference;
    loop {
        let mut lines = rest.split_inclusive('\n');
        let first = lines.next()?;
        let continued = lines.take_while(|line| split_key(line).is_none());
        let length = continued.map(str::len).fold(first.len(), usize::saturating_add);
        let (entry, after) = rest.split_at_checked(length)?;
        if let Some(value) = value_of(entry.strip_suffix('\n').unwrap_or(entry), key) {
            return Some(value);
        }
        rest = after;
    }
}

/// An empty value names no case.
fn value_of<'a>(entry: &'a str, key: &str) -> Option<&'a str> {
    let (found, value) = split_key(entry)?;
    let has_text = value.chars().any(|character| !is_space(character) && !is_hidden(character));
    (has_text && as_read(found).eq_ignore_ascii_case(key)).then_some(value)
}

/// A key ends with a colon and a space, so `urn:7` and `12:30` have none.
fn split_key(entry: &str) -> Option<(&str, &str)> {
    let is_unseen = |character| is_hidden(character) && !is_space(character);
    entry.match_indices(':').find_map(|(at, colon)| {
        let (key, rest) = entry.split_at_checked(at)?;
        let value =
            rest.strip_prefix(colon)?.trim_start_matches(is_unseen).strip_prefix(is_space)?;
        Some((key, value))
    })
}

fn is_space(character: char) -> bool {
    character == ' ' || is_typed_space(character)
}

fn as_read(text: &str) -> String {
    if text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return text.to_owned();
    }
    let words = text.split(is_space).map(|word| word.replace(is_hidden, ""));
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ").nfc().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_names_its_case() {
        for (reference, name) in [
            ("2041", "2041"),
            (" 20\u{200b}41\u{a0}\r\n", "2041"),
            ("A  7", "A 7"),
            ("Mu\u{308}ller", "M\u{fc}ller"),
            ("case: 2041", "2041"),
            ("Ca\u{200b}se :\u{200b}\u{a0}2041", "2041"),
            ("app: x\ncase: 2041\ntrace: 7f", "2041"),
            ("note: two\nlines\nreference: 2041\r\ntrace: 7f", "2041"),
            ("case: 2041\notel:trace: 7f", "2041"),
            ("reference: 7\ncase: 2041", "2041"),
            ("case: 2041\nB\ntrace: 7f", "2041B"),
            ("case: \nreference: 2041", "2041"),
            ("case: reference: 2041", "2041"),
            ("case: 12: 30", "12: 30"),
            ("case:2041", "case:2041"),
            ("order: 2041", "order: 2041"),
            ("showcase: 2041\ntrace: 7f", "showcase: 2041trace: 7f"),
            ("", ""),
        ] {
            assert_eq!(CaseName::of(reference).as_str(), name, "{reference:?}");
            let written = CaseName::written(reference);
            assert_eq!(CaseName::of(written).as_str(), name, "{written:?}");
        }
        assert_ne!(CaseName::of("aB3"), CaseName::of("Ab3"));
    }
}
