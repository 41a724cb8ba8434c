//! Decodes the JSON of a request into a struct, with errors that name the field at fault.

mod decoder;
mod error;
mod forms;
mod keys;
mod size;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use self::decoder::JsonDecoder;
use self::error::DecodeError;
pub(crate) use self::forms::{OneOrMany, TextOr};
pub(crate) use self::size::{BYTES_MAX, TEXT_COPIES, decoded_bytes_max};
use crate::shared::error::{HttpRefusal, RefusalCode, Result};

/// Decodes a body that has passed [`decoded_bytes_max`].
pub(crate) fn decode<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T> {
    let why = match serde_json::from_slice::<&RawValue>(body) {
        Ok(object) if object.get().starts_with('{') => {
            keys::check_unique_keys(object)?;
            return decode_at("", object);
        }
        Ok(_) => String::new(),
        Err(error) => format!(": {error}"),
    };
    Err(HttpRefusal::new(RefusalCode::InvalidJson, format!("the body must be a JSON object{why}")))
}

/// Decodes the value of the field `param`.
pub(crate) fn decode_at<'a, T: Deserialize<'a>>(param: &str, value: &'a RawValue) -> Result<T> {
    serde_path_to_error::deserialize(JsonDecoder(value)).map_err(|error| {
        let path = join(param, error.path().to_string().trim_matches('.'));
        match error.inner() {
            DecodeError::UnknownField(name) => {
                let last = error.path().iter().next_back();
                let is_named = last.is_some_and(|last| last.to_string() == *name);
                let path = if is_named { path } else { join(&path, name) };
                HttpRefusal::unsupported(&path, "is not supported")
            }
            DecodeError::MissingField(name) => {
                HttpRefusal::invalid(&join(&path, name), "is missing")
            }
            DecodeError::Other(why) => {
                let param = if path.is_empty() { "body" } else { &path };
                HttpRefusal::invalid(param, format!("{why:.300}"))
            }
        }
    })
}

fn join(parent: &str, child: &str) -> String {
    let has_dot = !parent.is_empty() && !child.is_empty() && !child.starts_with('[');
    format!("{parent}{}{child:.200}", if has_dot { "." } else { "" })
}

/// Accepts a parameter that is not implemented only with the value that changes nothing.
pub(crate) fn neutral<T: PartialEq + Serialize>(
    param: &str,
    value: Option<T>,
    neutral: T,
) -> Result<()> {
    if value.is_none_or(|value| value == neutral) {
        return Ok(());
    }
    let neutral = serde_json::to_string(&neutral).unwrap_or_default();
    Err(HttpRefusal::unsupported(param, format!("is not supported; omit it, or send {neutral}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct SampleBody {
        stream: bool,
        parts: Option<TextOr<Vec<SamplePart>>>,
        stop: OneOrMany<String>,
        schema: serde_json::Value,
        choice: Option<TextOr<SamplePart>>,
        kind: Option<SampleKind>,
    }

    #[derive(Debug, Deserialize)]
    enum SampleKind {
        Plain,
        Part { text: String },
    }

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct SamplePart {
        text: String,
    }

    #[test]
    fn null_is_absent_in_structs_and_kept_in_free_json() {
        let text = br#" {"stream": null, "other": null, "stop": "a", "schema": {"const": null},
            "parts": [{"text": "b", "other": null}], "choice": {"text": "c"}, "kind": {"Part": {"text": "d"}}}"#;
        let body: SampleBody = decode(text).unwrap();
        assert_eq!((body.stream, body.stop.0), (false, vec!["a".to_owned()]));
        assert_eq!(body.schema.to_string(), r#"{"const":null}"#);
        assert!(matches!(body.parts, Some(TextOr::Other(parts)) if parts[0].text == "b"));
        assert!(matches!(body.choice, Some(TextOr::Other(part)) if part.text == "c"));
        assert!(matches!(body.kind, Some(SampleKind::Part { text }) if text == "d"));
    }

    #[test]
    fn errors_name_their_field() {
        for (text, code, param) in [
            (r#"{"other": 1}"#, RefusalCode::UnsupportedParameter, Some("other")),
            (r#"{"a`b": 1}"#, RefusalCode::UnsupportedParameter, Some("a`b")),
            (r#"{"choice": {"x": 1}}"#, RefusalCode::UnsupportedParameter, Some("choice.x")),
            (r#"{"choice": {}}"#, RefusalCode::InvalidValue, Some("choice.text")),
            (r#"{"kind": {"Part": {}}}"#, RefusalCode::InvalidValue, Some("kind.Part.text")),
            (r#"{"kind": {"Plain": null, "x": 1}}"#, RefusalCode::InvalidValue, Some("kind")),
            (r#"{"parts": [{"x": 1}]}"#, RefusalCode::UnsupportedParameter, Some("parts[0].x")),
            (r#"{"parts": [{"text": null}]}"#, RefusalCode::InvalidValue, Some("parts[0].text")),
            (r#"{"parts": [["a"]]}"#, RefusalCode::InvalidValue, Some("parts[0]")),
            (r#"{"stop": ["a", 1]}"#, RefusalCode::InvalidValue, Some("stop[1]")),
            ("[true]", RefusalCode::InvalidJson, None),
            ("{} {}", RefusalCode::InvalidJson, None),
        ] {
            let refusal = decode::<SampleBody>(text.as_bytes()).unwrap_err();
            assert_eq!((refusal.code, refusal.param.as_deref()), (code, param), "{text}");
        }
    }
}
