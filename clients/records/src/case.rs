//! [`Case`]: says when two requests ask for the same decision.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use palisade_clock::timestamp::parse_date;
use palisade_proof::CaseName;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::units::TimeMs;
use palisade_requests::{Prompt, Request, RequestBody};

use crate::DAY_MS;

/// Below this, each whole number has a float of its own.
const EXACT_INTEGER_LIMIT: f64 = (1_u64 << 53) as f64;

/// A request with a reference. Two are equal if they have the same [`CaseName`] and the model gets the same
/// input, so neither tags count, nor the order of a row's columns, nor whether it has 3 or 3.0.
///
/// Its hash can confirm a guess at the request, and is therefore never stored.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Case {
    pub(crate) name: Arc<CaseName>,
    fingerprint: [u8; 32],
}

impl Case {
    /// `None` if the request has no reference.
    ///
    /// If you give chats today's date, call this first. A chat without a date also matches one that had the
    /// date of its own day, so that a batch can resume after midnight.
    #[must_use]
    pub fn of(request: &Request) -> Option<Self> {
        let name = CaseName::of(request.reference.as_deref()?);
        let is_named = !name.as_str().is_empty();
        is_named.then(|| Self { name: name.into(), fingerprint: fingerprint(&request.body).0 })
    }

    /// For each case, the position at which the list has it first. `None` is equal to nothing.
    #[must_use]
    pub fn first_positions(cases: &[Option<Self>]) -> Vec<usize> {
        let mut seen = HashMap::new();
        let mut firsts = Vec::with_capacity(cases.len());
        for (at, case) in cases.iter().enumerate() {
            firsts.push(case.as_ref().map_or(at, |case| *seen.entry(case).or_insert(at)));
        }
        firsts
    }

    /// The cases that an encoded request answers, which was sent at about this time.
    pub(crate) fn answered_by(request: &[u8], sent: TimeMs) -> Vec<Self> {
        // A job may have any bytes. What this release cannot read is none of its requests.
        let Ok(mut request) = Request::from_bytes(request) else { return Vec::new() };
        let mut cases = Vec::from_iter(Self::of(&request));
        if let RequestBody::Generation(generation) = &mut request.body
            && let Prompt::Chat(chat) = &mut generation.prompt
            && chat.date.take().is_some_and(|date| is_current(&date, sent))
        {
            cases.extend(Self::of(&request));
        }
        cases
    }
}

/// Omits the reference and the hash.
impl fmt::Debug for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Case").finish_non_exhaustive()
    }
}

/// A request that got its date before midnight may be sent after it.
fn is_current(date: &str, sent: TimeMs) -> bool {
    let age = parse_date(date).and_then(|seconds| sent.0.checked_sub(seconds * 1000));
    age.is_some_and(|age| age < 2 * DAY_MS)
}

fn fingerprint(body: &RequestBody) -> Digest {
    let RequestBody::Table { row } = body else {
        return sha256(&Request { body: body.clone(), reference: None }.to_bytes());
    };
    // Writing the numbers as text would take several times as long as hashing them.
    let mut bytes = Vec::with_capacity(32 * row.len());
    for (name, value) in row.sorted() {
        bytes.extend_from_slice(name.as_bytes());
        // UTF-8 has neither of these bytes, so no two rows give the same.
        if let Some(float) = value.as_f64().filter(|float| float.abs() < EXACT_INTEGER_LIMIT) {
            // 3.0 has the bits of 3. The graph can tell -0.0 from 0, and so do the bits.
            bytes.push(0xfe);
            bytes.extend(float.to_le_bytes());
        } else {
            bytes.push(0xff);
            serde_json::to_writer(&mut bytes, value).expect("all keys are strings");
            bytes.push(0xff);
        }
    }
    sha256(&bytes)
}

#[cfg(test)]
mod tests {
    use palisade_requests::{Chat, Generation, Message, MessageRole, Row};

    use super::*;

    fn row(reference: &str, json: &str) -> Option<Case> {
        let row: Row = serde_json::from_str(json).unwrap();
        Case::of(&Request { reference: Some(reference.to_owned()), ..row.into() })
    }

    fn chat(date: Option<&str>) -> Request {
        let chat = Chat::from(vec![Message::new(MessageRole::User, "May I?".to_owned())]);
        let prompt = Prompt::Chat(Chat { date: date.map(str::to_owned), ..chat });
        Request { reference: Some("7".to_owned()), ..Generation::new(prompt, 8).into() }
    }

    #[test]
    fn rows_are_equal_if_the_model_gets_the_same() {
        for (one, other, is_equal) in [
            (r#"{"a": 3, "b": "x"}"#, r#"{"b": "x", "a": 3.0}"#, true),
            (r#"{"a": -52000}"#, r#"{"a": -5.2e4}"#, true),
            (r#"{"a": 3}"#, r#"{"a": 3.5}"#, false),
            (r#"{"a": 3}"#, r#"{"a": "3"}"#, false),
            (r#"{"a": 1}"#, r#"{"a": true}"#, false),
            (r#"{"a": 0}"#, r#"{"a": null}"#, false),
            (r#"{"a": 0}"#, r#"{"a": -0.0}"#, false),
            (r#"{"a": 1, "b": 2}"#, r#"{"b": 1, "a": 2}"#, false),
            (r#"{"a": 9007199254740992}"#, r#"{"a": 9007199254740993}"#, false),
        ] {
            assert_eq!(row("7", one) == row("7", other), is_equal, "{one} and {other}");
        }
        assert_ne!(row("7", "{}"), row("07", "{}"));
        assert_eq!(row("7", "{}"), row("case: 7\ntrace: 1", "{}"));
        assert_eq!(row("", "{}"), None);
    }

    #[test]
    fn a_chat_without_a_date_matches_only_one_that_had_that_of_its_day() {
        let sent = TimeMs(parse_date("2027-03-02").unwrap() * 1000 + 5);
        for (recorded, asked, is_match) in [
            ("2027-03-02", None, true),
            ("2027-03-01", None, true),
            ("2020-01-01", None, false),
            ("2027-03-03", None, false),
            ("2020-01-01", Some("2020-01-01"), true),
            ("2027-03-02", Some("2027-03-03"), false),
        ] {
            let answered = Case::answered_by(&chat(Some(recorded)).to_bytes(), sent);
            let asked = Case::of(&chat(asked)).unwrap();
            assert_eq!(answered.contains(&asked), is_match, "{recorded}");
        }
    }

    #[test]
    fn a_repeated_case_points_to_its_first_position() {
        let cases = [row("1", "{}"), None, row("2", "{}"), None, row("1", "{}")];
        assert_eq!(Case::first_positions(&cases), [0, 1, 2, 3, 0]);
    }
}
