//! [`TextConfig`]: what a client needs to know to turn text into the tensors of a model.

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::sha256;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_sdk::{Model, Result};
use palisade_text::TextSettings;
use prost::Message as _;
use serde::{Deserialize, Serialize};

/// The key of the configuration among the metadata of an ONNX file.
const KEY: &str = "palisade.text/1";
/// The first byte of `ModelProto.metadata_props`: field 14, length-delimited.
const METADATA_TAG: u8 = 14 << 3 | 2;
/// How far a file is searched for the end of its configuration.
const HEAD_BYTES_MAX: usize = 8 << 20;

/// The first field of an imported model's file, so the model's root covers it. Proofs do not contain it:
/// what their readers need is in the model's [`Card`](palisade_proof::Card).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextConfig {
    /// SHA-256 of `tokenizer.json`, in hexadecimal.
    pub tokenizer: String,
    /// The most tokens of one text, or of a prompt and its answer.
    pub tokens_max: u32,
    /// The length of an embedding, if the model declares it.
    pub dimensions: Option<u64>,
    pub batching: Batching,
    pub settings: TextSettings,
}

/// Whether several texts may be the rows of one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Batching {
    Shared,
    /// A row's result would depend on the other rows and on padding.
    Alone,
}

impl Batching {
    /// For a model with these operators. Dynamic quantisation takes its scale from the extremes of a
    /// whole tensor, in one operator or spelled out.
    pub(crate) fn of_operators(operators: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let operators: Vec<_> = operators.into_iter().collect();
        let has = |part: &str| operators.iter().any(|name| name.as_ref().contains(part));
        let is_spelled_out =
            has("ReduceMax") && ["QuantizeLinear", "Round", "Integer"].into_iter().any(has);
        if has("DynamicQuantize") || is_spelled_out { Self::Alone } else { Self::Shared }
    }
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

    /// Reads the configuration of a model; `None` if it has none. Only the chunks that hold it are read.
    ///
    /// # Errors
    /// `model.refused` if one of them cannot be read or does not match the manifest.
    pub fn read(model: &Model) -> Result<Option<Self>> {
        let mut head = Vec::new();
        for hash in model.manifest.file.chunks.iter().take(HEAD_BYTES_MAX / CHUNK_BYTES) {
            let chunk = model.file.read_at(head.len() as u64, CHUNK_BYTES).ok();
            head.extend(chunk.filter(|chunk| sha256(chunk) == *hash).ok_or_else(|| {
                Problem::new(
                    ErrorCode::ModelRefused,
                    format!("the file of {} is damaged", model.root()),
                )
                .hint("Import the model again: palisade model import SOURCE")
            })?);
            let config = Self::of_file(&head);
            if config.is_some() || head.first() != Some(&METADATA_TAG) {
                return Ok(config);
            }
        }
        Ok(None)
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

    fn config(settings: TextSettings) -> TextConfig {
        TextConfig {
            tokenizer: "0".to_owned(),
            tokens_max: 256,
            dimensions: Some(8),
            batching: Batching::Shared,
            settings,
        }
    }

    /// Goal: the encoding stays as it is, because it is part of the root of every imported model.
    #[test]
    fn a_text_config_has_one_encoding() {
        let config = config(TextSettings::default());
        let json = concat!(
            r#"{"tokenizer":"0","tokens_max":256,"dimensions":8,"batching":"shared","settings":{"#,
            r#""lowercase":false,"default_prompt":"","special_tokens":{},"control_tokens":[],"#,
            r#""chat_template":null}}"#,
        );
        let head = [b"\x72\xc9\x01\x0a\x0fpalisade.text/1\x12\xb5\x01", json.as_bytes()].concat();
        assert_eq!(config.to_head(), head);
        assert_eq!(TextConfig::of_file(&[&head[..], b"\x08\x07"].concat()), Some(config));
        assert_eq!(TextConfig::of_file(&head[..head.len() - 1]), None);
        assert_eq!(TextConfig::of_file(&[b"\x08\x07", &head[..]].concat()), None);
    }

    #[test]
    fn only_the_chunks_of_the_configuration_are_verified() {
        let config = config(TextSettings {
            chat_template: Some("a".repeat(CHUNK_BYTES)),
            ..TextSettings::default()
        });
        let file = [config.to_head(), vec![0; 2 * CHUNK_BYTES]].concat();
        let mut model = Model::read("../../examples/demo/echo.onnx").unwrap();
        model.manifest.file = palisade_protocol::manifest::FileDigest::of(&file);
        let mut read_with_change = |at: usize| {
            let mut changed = file.clone();
            changed[at] = b'b';
            model.file = changed.into();
            TextConfig::read(&model)
        };
        assert_eq!(read_with_change(CHUNK_BYTES).unwrap_err().code, ErrorCode::ModelRefused);
        assert_eq!(read_with_change(2 * CHUNK_BYTES).unwrap(), Some(config));
    }

    #[test]
    fn rows_of_dynamically_quantised_models_are_alone() {
        for (operators, expected) in [
            ("DynamicQuantizeLinear MatMulInteger", Batching::Alone),
            ("DynamicQuantizeMatMul", Batching::Alone),
            ("DynamicQuantizeLSTM", Batching::Alone),
            ("ReduceMax Div QuantizeLinear", Batching::Alone),
            ("QuantizeLinear QLinearMatMul", Batching::Shared),
            ("ReduceMax DequantizeLinear MatMulNBits", Batching::Shared),
        ] {
            assert_eq!(Batching::of_operators(operators.split(' ')), expected, "{operators}");
        }
    }
}
