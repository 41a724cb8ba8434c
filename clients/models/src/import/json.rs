//! Parses JSON from a source or a hub, which happens outside the sandbox.
//!
//! A limit on the length is not enough: the 7 bytes `{"":0},` take a hundred times as many once they are
//! parsed. So the memory is estimated first, in one pass that allocates nothing.

use serde::Deserialize;
use serde::de::Error as _;

/// The limit for settings. The `tokenizer_config.json` of Gemma 3, with 6,400 added tokens, needs a fifth.
pub(super) const SETTINGS_MEMORY_MAX: usize = 64 << 20;
/// The limit for the vocabulary in `tokenizer.json`, which may have up to two million tokens.
pub(super) const VOCABULARY_MEMORY_MAX: usize = 256 << 20;
/// Bytes of the smallest node of the B-tree in which `serde_json` keeps an object.
const OBJECT_MEMORY: usize = 640;
/// Bytes of a value and its key, with the spare room of their container.
const VALUE_MEMORY: usize = 128;

/// Refuses a text that could take more than `memory_max` bytes as a [`serde_json::Value`].
pub(super) fn parse<'a, T: Deserialize<'a>>(
    text: &'a [u8],
    memory_max: usize,
) -> serde_json::Result<T> {
    if estimate_memory(text) > memory_max {
        return Err(serde_json::Error::custom(format!(
            "it has too many values: reading them would take more than {} MiB",
            memory_max >> 20
        )));
    }
    serde_json::from_slice(text)
}

/// Every value but the outermost follows an opening bracket or a comma.
fn estimate_memory(text: &[u8]) -> usize {
    let mut memory = text.len();
    let mut is_in_string = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match (is_in_string, byte) {
            (_, b'"') => is_in_string = !is_in_string,
            (true, b'\\') => {
                bytes.next();
            }
            (false, b'{') => memory = memory.saturating_add(OBJECT_MEMORY + VALUE_MEMORY),
            (false, b'[' | b',') => memory = memory.saturating_add(VALUE_MEMORY),
            _ => {}
        }
    }
    memory
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::*;
    use crate::ImportOptions;
    use crate::import::fixture::Fixture;

    fn many_objects(count: usize) -> String {
        format!("[{}0]", r#"{"":0},"#.repeat(count))
    }

    #[test]
    fn only_brackets_and_commas_outside_strings_count() {
        let quoted = br#""{[,\"{[,""#;
        assert_eq!(estimate_memory(quoted), quoted.len());
        let after_a_backslash = br#"["\\",{}]"#;
        let expected = after_a_backslash.len() + 3 * VALUE_MEMORY + OBJECT_MEMORY;
        assert_eq!(estimate_memory(after_a_backslash), expected);
    }

    #[test]
    fn settings_with_four_times_the_added_tokens_of_gemma_3_are_read() {
        let token = json!({
            "content": "<unused1000>", "lstrip": false, "normalized": false, "rstrip": false,
            "single_word": false, "special": false,
        });
        let tokens: Map<_, _> = (0..4 * 6_415).map(|id| (id.to_string(), token.clone())).collect();
        let text = serde_json::to_vec_pretty(&json!({"added_tokens_decoder": tokens})).unwrap();
        parse::<Value>(&text, SETTINGS_MEMORY_MAX).unwrap();
    }

    #[test]
    fn no_file_of_a_source_is_parsed_into_too_many_values() {
        let settings = format!(r#"{{"a":{}}}"#, many_objects(100_000));
        let header = [&(settings.len() as u64).to_le_bytes(), settings.as_bytes()].concat();
        let tokenizer = format!(r#"{{"model":{{"vocab":{}}}}}"#, many_objects(400_000));
        for (file, contents) in [
            ("config.json", settings.as_bytes()),
            ("tokenizer_config.json", settings.as_bytes()),
            ("special_tokens_map.json", settings.as_bytes()),
            ("added_tokens.json", settings.as_bytes()),
            ("generation_config.json", settings.as_bytes()),
            ("modules.json", settings.as_bytes()),
            ("model.safetensors", &header[..]),
            ("tokenizer.json", tokenizer.as_bytes()),
        ] {
            let fixture = Fixture::new(json!({"model_type": "llama"}), &[]);
            fixture.write(file, contents);
            let detail = fixture.import(&ImportOptions::default()).unwrap_err().detail;
            assert!(detail.contains(file) && detail.contains("too many values"), "{detail}");
        }
    }
}
