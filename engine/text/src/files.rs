//! [`TextFiles`]: a model's tokenizer, settings and template, and their place in its file.
//!
//! The *head* of the file is one entry of ONNX's `metadata_props`, so the file is valid ONNX both with and
//! without it. Its value is the settings as one line of JSON, followed by `tokenizer.json`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::vocabulary::character_of_byte;

/// How much of a file [`head_bytes`] needs.
pub const HEAD_PREFIX_BYTES: usize = 32;
/// The largest published tokenizers have about half of this size.
pub const HEAD_BYTES_MAX: usize = 64 << 20;
const SETTINGS_BYTES_MAX: usize = 1 << 20;
/// In Protocol Buffers: field 14 of the model.
const ENTRY_TAG: &[u8] = b"\x72";
/// Field 1 of the entry, and the tag of field 2.
const KEY: &[u8] = b"\x0a\x0fpalisade.text/2\x12";

/// What a model's configuration files add to its `tokenizer.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TextSettings {
    /// Whether a text is converted to lower case before the tokenizer sees it.
    pub lowercase: bool,
    /// Put before each text, such as `query: `. It comes from sentence-transformers.
    pub default_prompt: String,
    /// The variables of the template that name tokens, such as `bos_token`.
    pub special_tokens: BTreeMap<String, String>,
    /// Tokens that are control tokens even if `tokenizer.json` does not mark them as special.
    pub control_tokens: BTreeSet<String>,
    /// In Jinja.
    pub chat_template: Option<String>,
}

/// Everything that decides how a model reads text. The model's root covers it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextFiles {
    /// The content of `tokenizer.json`.
    pub tokenizer: Vec<u8>,
    pub settings: TextSettings,
}

/// Names what validators do not support. It may quote the files or a library, so it is never signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsupportedFiles(pub String);

impl UnsupportedFiles {
    pub(crate) fn new(part: &str, why: impl fmt::Display) -> Self {
        Self(format!("{part}: {:.300}", why.to_string()).replace(char::is_control, " "))
    }
}

impl fmt::Display for UnsupportedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UnsupportedFiles {}

impl TextFiles {
    /// The bytes with which the model's file begins.
    #[must_use]
    pub fn to_head(&self) -> Vec<u8> {
        let settings = serde_json::to_vec(&self.settings).expect("all keys are strings");
        let value_bytes = settings.len() + 1 + self.tokenizer.len();
        let start = [KEY, &varint(value_bytes)].concat();
        let length = varint(start.len() + value_bytes);
        [ENTRY_TAG, &length, &start, &settings, b"\n", &self.tokenizer].concat()
    }

    /// Reads what [`Self::to_head`] has written.
    ///
    /// # Errors
    /// If the bytes are not exactly one head.
    pub fn from_head(head: &[u8]) -> Result<Self, UnsupportedFiles> {
        let malformed = || UnsupportedFiles::new("text settings", "they are malformed or too long");
        let (_, value) =
            split_head(head).filter(|(bytes, _)| *bytes == head.len()).ok_or_else(malformed)?;
        let end = value.iter().take(SETTINGS_BYTES_MAX).position(|byte| *byte == b'\n');
        let (settings, rest) = value.split_at(end.ok_or_else(malformed)?);
        let settings = serde_json::from_slice(settings).map_err(|_| malformed())?;
        Ok(Self { tokenizer: rest[1..].to_vec(), settings })
    }

    /// A small tokenizer for tests. Its ids are the 256 bytes, then `words`, then `controls`.
    #[must_use]
    pub fn of_bytes(words: &[&str], controls: &[&str], chat_template: Option<&str>) -> Self {
        let vocab = BTreeMap::from_iter((0..=u8::MAX).map(|byte| (character_of_byte(byte), byte)));
        let added = words.iter().chain(controls).enumerate().map(|(at, content)| {
            let special = at >= words.len();
            json!({"id": 256 + at, "content": content, "special": special, "normalized": false})
        });
        let file = json!({
            "model": {"type": "BPE", "vocab": vocab, "merges": []},
            "added_tokens": Vec::from_iter(added),
            "pre_tokenizer": {"type": "ByteLevel", "add_prefix_space": false, "use_regex": false},
            "decoder": {"type": "ByteLevel"},
        });
        let chat_template = chat_template.map(str::to_owned);
        let settings = TextSettings { chat_template, ..TextSettings::default() };
        Self { tokenizer: file.to_string().into(), settings }
    }
}

/// The length of the head of a file that begins with `prefix`; `None` if it has none.
#[must_use]
pub fn head_bytes(prefix: &[u8]) -> Option<usize> {
    split_head(prefix).map(|(bytes, _)| bytes)
}

/// The length of the head, and the part of its value that is in `prefix`.
fn split_head(prefix: &[u8]) -> Option<(usize, &[u8])> {
    let (entry_bytes, entry) = split_varint(prefix.strip_prefix(ENTRY_TAG)?)?;
    let (value_bytes, value) = split_varint(entry.strip_prefix(KEY)?)?;
    let bytes = prefix.len() - value.len() + value_bytes;
    let is_consistent = entry_bytes == entry.len() - value.len() + value_bytes;
    (is_consistent && (HEAD_PREFIX_BYTES..=HEAD_BYTES_MAX).contains(&bytes))
        .then_some((bytes, value))
}

fn varint(number: usize) -> Vec<u8> {
    let low = number.to_le_bytes()[0];
    if number < 0x80 { vec![low] } else { [vec![low | 0x80], varint(number >> 7)].concat() }
}

fn split_varint(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (digits, rest) = bytes.split_at(bytes.iter().take(4).position(|byte| *byte < 0x80)? + 1);
    Some((digits.iter().rfold(0, |high, byte| high << 7 | usize::from(byte & 0x7f)), rest))
}
