//! Bounds what a JSON text takes once it is decoded, without decoding it. Its length says little: `{},`
//! has three bytes, and becomes a struct of hundreds.

use crate::shared::error::{HttpRefusal, RefusalCode, Result};

/// The most JSON in a request.
pub(crate) const BYTES_MAX: usize = 16 << 20;
pub(super) const VALUES_MAX: usize = 1 << 18;
/// Objects and arrays.
const CONTAINERS_MAX: usize = 1 << 15;
const DEPTH_MAX: usize = 100;
const VALUE_BYTES: usize = 256;
const CONTAINER_BYTES: usize = 1024;
/// A text is copied into its request, the job's input and the proof, and encoded for the disk.
pub(crate) const TEXT_COPIES: usize = 5;

/// The memory that handling this text needs. Members named `streamed` do not count, because their handler
/// builds no tree of them. Malformed JSON gets some number here, and is refused when it is decoded.
pub(crate) fn decoded_bytes_max(json: &[u8], streamed: Option<&str>) -> Result<usize> {
    let mut values = 0;
    let mut containers = 0;
    let mut text_bytes = 0;
    let mut depth = 0_usize;
    let mut rest = json;
    let mut last_string = &[][..];
    let mut streamed_at = None;
    while let Some(byte) = rest.split_off_first() {
        if matches!(byte, b',' | b'}') && streamed_at == Some(depth) {
            streamed_at = None;
        }
        let weight = usize::from(streamed_at.is_none());
        match byte {
            b'"' => {
                last_string = take_string(&mut rest);
                text_bytes += weight * last_string.len();
            }
            b':' if streamed.map(str::as_bytes) == Some(last_string) => {
                streamed_at.get_or_insert(depth);
            }
            b',' => values += weight,
            b'[' | b'{' => {
                depth += 1;
                containers += weight;
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => continue,
        }
        if depth > DEPTH_MAX {
            let text = format!("the body must be nested at most {DEPTH_MAX} levels deep");
            return Err(HttpRefusal::new(RefusalCode::InvalidJson, text));
        }
        if values >= VALUES_MAX || containers > CONTAINERS_MAX {
            return Err(too_many_values());
        }
    }
    Ok(values * VALUE_BYTES + containers * CONTAINER_BYTES + text_bytes * TEXT_COPIES)
}

pub(super) fn too_many_values() -> HttpRefusal {
    let text = format!(
        "the body may have {VALUES_MAX} JSON values, and {CONTAINERS_MAX} objects and arrays; split \
         it into several requests"
    );
    HttpRefusal::new(RefusalCode::RequestTooLarge, text)
}

/// Takes a string whose opening quote has been read, and its closing quote.
pub(super) fn take_string<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let mut end = 0;
    while let Some(byte) = rest.get(end).filter(|byte| **byte != b'"') {
        end += if *byte == b'\\' { 2 } else { 1 };
    }
    let string = rest.get(..end).unwrap_or_default();
    *rest = rest.get(end + 1..).unwrap_or_default();
    string
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_count_except_in_strings_and_streamed_members() {
        let too_large = Some(RefusalCode::RequestTooLarge);
        for (frame, expected) in [
            (r#"{"a": [*]}"#, too_large),
            (r#"{"a": "\"*"}"#, None),
            (r#"{"a": "\\", "b": [*]}"#, too_large),
            (r#"{"data": [[*], {"data": 1}, *]}"#, None),
            (r#"{"data": [1], "shape": [*]}"#, too_large),
            (r#"[{"data": 1}, *]"#, too_large),
            (r#"["data", *]"#, too_large),
            (r#"]"*\"#, None),
            (&"[".repeat(DEPTH_MAX + 1), Some(RefusalCode::InvalidJson)),
        ] {
            for many in ["1,".repeat(VALUES_MAX), "{},".repeat(CONTAINERS_MAX)] {
                let found = decoded_bytes_max(frame.replace('*', &many).as_bytes(), Some("data"));
                assert_eq!(found.err().map(|refusal| refusal.code), expected, "{frame}");
            }
        }
    }
}
