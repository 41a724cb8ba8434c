//! Finds a key that an object has twice. A decoder would keep one of its values in silence, and a proxy
//! in front of the gateway may have read the other.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde_json::value::RawValue;

use super::join;
use super::size::{VALUES_MAX, take_string, too_many_values};
use crate::shared::error::{HttpRefusal, Result};

/// An array or object that is being read, and the place in it.
enum Container<'a> {
    Array { index: usize },
    Object { keys: BTreeSet<Cow<'a, [u8]>>, key: Cow<'a, [u8]> },
}

/// It decodes no value, so it is cheap also for the elements of a tensor.
pub(super) fn check_unique_keys(json: &RawValue) -> Result<()> {
    let mut open = Vec::new();
    let mut rest = json.get().as_bytes();
    let mut last_string = &[][..];
    let mut key_count = 0;
    while let Some(byte) = rest.split_off_first() {
        match (byte, open.last_mut()) {
            (b'"', _) => last_string = take_string(&mut rest),
            (b'[', _) => open.push(Container::Array { index: 0 }),
            (b'{', _) => {
                open.push(Container::Object { keys: BTreeSet::new(), key: Cow::default() })
            }
            (b']' | b'}', _) => drop(open.pop()),
            (b',', Some(Container::Array { index })) => *index += 1,
            (b':', Some(Container::Object { keys, key })) => {
                *key = unescape(last_string);
                if !keys.insert(key.clone()) {
                    return Err(HttpRefusal::invalid(
                        &path_of(&open),
                        "is there twice; remove one",
                    ));
                }
                // The limits of a body do not count what is inside a streamed member.
                key_count += 1;
                if key_count > VALUES_MAX {
                    return Err(too_many_values());
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn unescape(string: &[u8]) -> Cow<'_, [u8]> {
    if !string.contains(&b'\\') {
        return string.into();
    }
    // Half of a surrogate pair is no text, and is refused where it is decoded.
    let text = serde_json::from_slice::<String>(&[b"\"", string, b"\""].concat());
    text.map_or(string.into(), |text| text.into_bytes().into())
}

fn path_of(open: &[Container<'_>]) -> String {
    open.iter().fold(String::new(), |path, container| match container {
        Container::Array { index } => join(&path, &format!("[{index}]")),
        Container::Object { key, .. } => join(&path, &String::from_utf8_lossy(key)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_key_is_named_at_any_depth() {
        for (json, expected) in [
            (r#"{"a": {"a": 1}, "b": [{"a": "a:"}, {"a": "\"a\":"}], "A": 1e999}"#, None),
            (r#"{"a": 1, "a": 1}"#, Some("a")),
            (r#"{"a": null, "b": {}, "\u0061": 2}"#, Some("a")),
            (r#"{"rows": [[1, 2], {"x": {"y": 1, "z": [], "y": 2}}]}"#, Some("rows[1].x.y")),
        ] {
            let refusal = check_unique_keys(serde_json::from_str(json).unwrap()).err();
            assert_eq!(refusal.and_then(|it| it.param).as_deref(), expected, "{json}");
        }
    }
}
