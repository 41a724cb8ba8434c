//! Derives a model's [`Vocabulary`] from its `tokenizer.json`.
//!
//! A proof shows text as the bytes of its tokens, one after another. That is what the tokenizer's decoder
//! gives, apart from its cosmetics: the space before the first word stays, and so do WordPiece's spaces
//! before punctuation. A tokenizer whose text cannot be shown in this way is refused.
//!
//! The result is part of the root of every imported model. The gateway's tests compare it with the
//! `tokenizers` crate, which defines the file's format.

use std::collections::BTreeMap;

use palisade_proof::{Token, Vocabulary};
use palisade_sdk::Result;
use serde::Deserialize;
use serde_json::Value;

use crate::import::unsupported;

/// Bounds the memory for a file with one huge id. Large vocabularies have a quarter of a million tokens.
pub(crate) const TOKENS_MAX: usize = 1 << 22;

/// The parts of `tokenizer.json` that say what an id means.
#[derive(Deserialize)]
struct TokenizerFile {
    model: TokenModel,
    #[serde(default)]
    added_tokens: Vec<AddedToken>,
    #[serde(default)]
    normalizer: Value,
    decoder: Option<Decoder>,
}

#[derive(Deserialize)]
struct TokenModel {
    /// Old files lack it.
    #[serde(rename = "type")]
    kind: Option<ModelKind>,
    vocab: Pieces,
    unk_token: Option<String>,
    unk_id: Option<usize>,
    continuing_subword_prefix: Option<String>,
    end_of_word_suffix: Option<String>,
    #[serde(default)]
    byte_fallback: bool,
}

#[derive(Clone, Copy, Deserialize)]
enum ModelKind {
    #[serde(rename = "BPE")]
    Bpe,
    Unigram,
    WordLevel,
    WordPiece,
}

/// The tokens as the file spells them, such as `Ġthe`, `▁the` or `##ing`.
#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum Pieces {
    WithIds(BTreeMap<String, usize>),
    /// In the order of their ids.
    WithScores(Vec<(String, f64)>),
}

#[derive(Deserialize)]
struct AddedToken {
    id: usize,
    content: String,
    special: bool,
    normalized: bool,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "type")]
enum Decoder {
    Sequence {
        decoders: Vec<Self>,
    },
    ByteLevel,
    ByteFallback,
    Metaspace {
        replacement: String,
    },
    WordPiece {
        prefix: String,
    },
    #[serde(rename = "BPEDecoder")]
    Suffix {
        suffix: String,
    },
    Replace {
        pattern: Pattern,
        content: String,
    },
    Fuse,
    Strip {
        content: char,
    },
}

/// A regular expression is not supported.
#[derive(Clone, Debug, Deserialize)]
enum Pattern {
    String(String),
}

/// How a piece stands for bytes.
enum Spelling {
    /// A character for each byte, as in GPT-2. CLIP also marks the ends of words with a suffix.
    ByteLevel { suffix: Option<String> },
    /// A mark for each space, such as `▁` or `</w>`. With byte fallback, `<0x0A>` is one byte.
    MarkedSpaces { mark: String, has_byte_fallback: bool },
    /// Each piece begins a word, unless it has a prefix such as `##`.
    Words { prefix: Option<String> },
}

/// The vocabulary of a `tokenizer.json`. Special tokens and the unknown token are control tokens.
///
/// # Errors
/// `model.refused`, with the name of the part that is not supported.
pub fn vocabulary_of(tokenizer: &[u8]) -> Result<Vocabulary> {
    let file = serde_json::from_slice(tokenizer).map_err(|error| error.to_string());
    file.and_then(|file| tokens_of(&file)).map(Vocabulary::new).map_err(|why| {
        let why = palisade_api::printable(&why);
        unsupported(format!("proofs could not show the text of this tokenizer.json: {why:.400}"))
    })
}

fn tokens_of(file: &TokenizerFile) -> Result<Vec<Token>, String> {
    let (model, spelling) = (&file.model, Spelling::of(file)?);
    let pieces: Vec<(&String, usize)> = match &model.vocab {
        Pieces::WithIds(ids) => ids.iter().map(|(piece, id)| (piece, *id)).collect(),
        Pieces::WithScores(scores) => scores.iter().map(|(piece, _)| piece).zip(0..).collect(),
    };
    let control = |piece: &str| Token { is_control: true, bytes: piece.into() };
    let text = |bytes| Token { is_control: false, bytes };
    let mut tokens = BTreeMap::new();
    for &(piece, id) in &pieces {
        let is_unknown = model.unk_id == Some(id) || model.unk_token.as_ref() == Some(piece);
        let token = if is_unknown { control(piece) } else { text(spelling.bytes(piece)) };
        if tokens.insert(id, token).is_some() {
            return Err(format!("two tokens have the id {id}"));
        }
    }
    let mut ids = BTreeMap::from_iter(pieces);
    for added in file.added_tokens.iter().filter(|added| !added.content.is_empty()) {
        // `tokenizers` numbers added tokens itself, whatever the file says.
        let known = ids.insert(&added.content, added.id);
        let next = Some(tokens.len()).filter(|next| !tokens.contains_key(next));
        if known.or(next) != Some(added.id) {
            return Err(format!(
                "the added token {:?} cannot have the id {}",
                added.content, added.id
            ));
        }
        if added.special {
            tokens.insert(added.id, control(&added.content));
        } else if known.is_none() {
            tokens.insert(added.id, text(spelling.added_bytes(added, &file.normalizer)));
        }
    }
    match tokens.keys().next_back() {
        Some(&last) if last < TOKENS_MAX => {
            Ok((0..=last).map(|id| tokens.remove(&id).unwrap_or_default()).collect())
        }
        _ => Err(format!("it must have tokens, with ids below {TOKENS_MAX}")),
    }
}

impl Spelling {
    fn of(file: &TokenizerFile) -> Result<Self, String> {
        use Decoder::{
            ByteFallback, ByteLevel, Fuse, Metaspace, Replace, Strip, Suffix, WordPiece,
        };
        let model = &file.model;
        let [prefix, suffix] = [&model.continuing_subword_prefix, &model.end_of_word_suffix]
            .map(|affix| affix.clone().filter(|affix| !affix.is_empty()));
        let all = match &file.decoder {
            Some(Decoder::Sequence { decoders }) => decoders,
            other => other.as_slice(),
        };
        // After `Fuse`, `Strip` only trims the ends of the whole text.
        let ([steps @ .., Fuse, Strip { content: ' ' }] | [steps @ .., Fuse] | steps) = all;
        let (steps, has_byte_fallback) = match steps {
            [steps @ .., ByteFallback] | [ByteFallback, steps @ ..] => (steps, true),
            steps => (steps, model.byte_fallback),
        };
        let marked = |mark: &String| Self::MarkedSpaces { mark: mark.clone(), has_byte_fallback };
        let has_words = matches!(model.kind, Some(ModelKind::WordLevel | ModelKind::WordPiece));
        Ok(match (steps, prefix, suffix) {
            ([ByteLevel], None, suffix) if !has_byte_fallback => Self::ByteLevel { suffix },
            ([Metaspace { replacement }], None, None) => marked(replacement),
            ([Replace { pattern: Pattern::String(mark), content }], None, None)
                if content == " " && !mark.is_empty() =>
            {
                marked(mark)
            }
            ([Suffix { suffix: mark }], None, Some(suffix)) if *mark == suffix => marked(mark),
            ([WordPiece { prefix: mark }], Some(prefix), None)
                if *mark == prefix && !has_byte_fallback =>
            {
                Self::Words { prefix: Some(prefix) }
            }
            ([], prefix, None) if all.is_empty() && has_words => Self::Words { prefix },
            _ if all.is_empty() => return Err("no decoder says where its words end".to_owned()),
            _ => return Err(format!("the decoder {all:?} is not supported for its model")),
        })
    }

    fn bytes(&self, piece: &str) -> Vec<u8> {
        match self {
            Self::ByteLevel { suffix } => {
                let word = suffix.as_ref().and_then(|suffix| piece.strip_suffix(suffix));
                let bytes = word.unwrap_or(piece).chars().map(byte_of_character);
                let bytes: Option<_> = bytes.chain(word.map(|_| Some(b' '))).collect();
                bytes.unwrap_or_else(|| piece.into())
            }
            Self::MarkedSpaces { mark, has_byte_fallback } => match fallback_byte(piece) {
                Some(byte) if *has_byte_fallback => vec![byte],
                _ => piece.replace(mark, " ").into(),
            },
            Self::Words { prefix } => {
                let rest = prefix.as_ref().and_then(|prefix| piece.strip_prefix(prefix));
                rest.map_or_else(|| format!(" {piece}").into(), Vec::from)
            }
        }
    }

    /// An added token is matched in the text itself, before bytes become characters. A normalised one also
    /// takes the space that a normaliser such as Llama's puts before it.
    fn added_bytes(&self, added: &AddedToken, normalizer: &Value) -> Vec<u8> {
        let first = normalizer.pointer("/normalizers/0").unwrap_or(normalizer);
        let prefix = first["prepend"].as_str().filter(|_| added.normalized).unwrap_or_default();
        let piece = format!("{prefix}{}", added.content);
        match self {
            Self::ByteLevel { .. } => piece.into(),
            _ => self.bytes(&piece),
        }
    }
}

/// GPT-2 writes a byte as its character in Latin-1 if that is visible, and numbers the others from U+0100.
fn byte_of_character(character: char) -> Option<u8> {
    let is_visible = |byte: &u8| matches!(byte, b'!'..=b'~' | 0xA1..=0xAC | 0xAE..);
    match u8::try_from(character) {
        Ok(byte) => Some(byte).filter(is_visible),
        Err(_) => (0..=u8::MAX).filter(|byte| !is_visible(byte)).nth(character as usize - 0x100),
    }
}

fn fallback_byte(piece: &str) -> Option<u8> {
    let digits = piece.strip_prefix("<0x")?.strip_suffix('>').filter(|digits| digits.len() == 2)?;
    u8::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn with(member: &str, value: Value) -> Result<Vocabulary> {
        let mut file = json!({
            "model": {"type": "BPE", "vocab": {"a": 0, "b": 2}},
            "decoder": {"type": "ByteLevel"},
        });
        file[member] = value;
        vocabulary_of(file.to_string().as_bytes())
    }

    #[test]
    fn an_unused_id_has_no_bytes() {
        let tokens = ["a", "", "b"].map(|text| Token { is_control: false, bytes: text.into() });
        assert_eq!(with("added_tokens", json!([])).unwrap(), Vocabulary::new(tokens.into()));
    }

    #[test]
    fn a_tokenizer_whose_text_cannot_be_shown_is_refused_by_name() {
        let added = |id, content| json!([{"id": id, "content": content, "special": true, "normalized": false}]);
        let replace = |pattern| json!({"type": "Replace", "pattern": pattern, "content": " "});
        let across_tokens = [json!({"type": "Fuse"}), replace(json!({"String": "ab"}))];
        for (member, value, named) in [
            ("decoder", json!({"type": "CTC"}), "`CTC`"),
            ("decoder", replace(json!({"Regex": "a+"})), "`Regex`"),
            ("decoder", json!({"type": "Sequence", "decoders": across_tokens}), "Fuse, Replace"),
            ("decoder", json!({"type": "Strip", "content": " "}), "Strip"),
            ("decoder", json!({"type": "WordPiece", "prefix": "##"}), "WordPiece"),
            ("decoder", Value::Null, "no decoder"),
            ("model", json!({"type": "Other", "vocab": {}}), "`Other`"),
            ("model", json!({"vocab": {"Yes": 0, "No": 0}}), "two tokens have the id 0"),
            ("model", json!({"vocab": {"a": u32::MAX}}), "ids below"),
            ("model", json!({"vocab": {}}), "must have tokens"),
            ("added_tokens", added(1, "a"), "cannot have the id 1"),
            ("added_tokens", added(2, "new"), "cannot have the id 2"),
            ("added_tokens", added(9, "new"), "cannot have the id 9"),
        ] {
            let refused = with(member, value).unwrap_err();
            assert!(refused.detail.contains(named), "{named}: {}", refused.detail);
        }
    }
}
