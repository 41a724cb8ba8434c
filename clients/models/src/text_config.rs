//! [`TextConfig`]: what a client needs to know to turn text into the tensors of a model.

use palisade_protocol::digest::sha256;
use prost::Message as _;
use serde::{Deserialize, Serialize};

/// The key of the configuration among the metadata of an ONNX file.
const KEY: &str = "palisade.text/1";
/// The first byte of `ModelProto.metadata_props`: field 14, length-delimited.
const METADATA_TAG: u8 = 14 << 3 | 2;

/// The first field of an imported model's file, so the model's root covers it. Proofs do not contain it:
/// what their readers need is in the model's [`Card`](palisade_proof::Card).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextConfig {
    /// SHA-256 of `tokenizer.json`, in hexadecimal.
    pub tokenizer: String,
    /// The most tokens of one text, or of a prompt and its answer.
    pub tokens_max: u32,
    /// Whether text is converted to lower case before the tokenizer sees it.
    pub lowercase: bool,
    pub chat_template: Option<ChatTemplate>,
}

/// Turns the messages of a chat into a prompt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChatTemplate {
    /// In Jinja, with the variables of Hugging Face's `transformers`.
    pub source: String,
    /// The values of the variables with these names.
    pub bos_token: String,
    pub eos_token: String,
}

/// `StringStringEntryProto` of ONNX.
#[derive(Clone, PartialEq, prost::Message)]
struct Metadata {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    value: String,
}

impl TextConfig {
    /// Whether this is the model's `tokenizer.json`.
    #[must_use]
    pub fn has_tokenizer(&self, file: &[u8]) -> bool {
        sha256(file).to_string() == self.tokenizer
    }

    /// The bytes with which the model's file begins.
    pub(crate) fn to_head(&self) -> Vec<u8> {
        let value = serde_json::to_string(self).unwrap_or_default();
        let entry = Metadata { key: KEY.to_owned(), value }.encode_length_delimited_to_vec();
        [&[METADATA_TAG], &entry[..]].concat()
    }

    /// Reads the configuration from the start of a model's file; `None` if it has none.
    #[must_use]
    pub fn of_file(head: &[u8]) -> Option<Self> {
        let entry = Metadata::decode_length_delimited(head.strip_prefix(&[METADATA_TAG])?).ok()?;
        serde_json::from_str(&entry.value).ok().filter(|_| entry.key == KEY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the encoding stays as it is, because it is part of the root of every imported model.
    #[test]
    fn a_text_config_has_one_encoding() {
        let config = TextConfig {
            tokenizer: "0".repeat(64),
            tokens_max: 256,
            lowercase: false,
            chat_template: None,
        };
        let json = format!(
            r#"{{"tokenizer":"{:064}","tokens_max":256,"lowercase":false,"chat_template":null}}"#,
            0
        );
        let head = [b"\x72\x9c\x01\x0a\x0fpalisade.text/1\x12\x88\x01", json.as_bytes()].concat();
        assert_eq!(config.to_head(), head);
        assert_eq!(TextConfig::of_file(&[&head[..], b"\x08\x07"].concat()), Some(config));
        assert_eq!(TextConfig::of_file(&head[..head.len() - 1]), None);
        assert_eq!(TextConfig::of_file(&[b"\x08\x07", &head[..]].concat()), None);
    }
}
