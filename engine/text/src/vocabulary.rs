//! [`Vocabulary`]: the bytes for which each token stands.
//!
//! An answer is the bytes of its tokens, one after another. That is what a tokenizer's decoder gives, apart
//! from the space before the first word and WordPiece's spaces before punctuation. A decoder that does
//! more than this is refused.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::image::{ImageTable, Strings, Trie};
use crate::narrow;
use crate::tokenizer::{ModelFile, flatten, type_of};

/// Large vocabularies have a quarter of a million tokens.
pub const TOKENS_MAX: usize = 1 << 21;
/// The most bytes for which a token may stand.
pub const TOKEN_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct VocabularyTables {
    /// The tokens as the file spells them, such as `Ġthe`, `▁the` or `##ing`.
    pub(crate) pieces: Strings,
    pub(crate) bytes: Strings,
    /// One byte for each token.
    pub(crate) is_special: ImageTable,
    pub(crate) sorted: ImageTable,
    /// A trie from the names of the added tokens to their ids.
    pub(crate) added: ImageTable,
    pub(crate) drops_first_space: bool,
}

/// The tokens of a model by their ids.
#[derive(Clone, Copy, Debug)]
pub struct Vocabulary<'a> {
    pub(crate) image: &'a [u8],
    pub(crate) tables: VocabularyTables,
}

#[expect(clippy::len_without_is_empty, reason = "an empty vocabulary is refused")]
impl<'a> Vocabulary<'a> {
    /// One more than the highest id. A graph may have more logits than this.
    #[must_use]
    #[inline]
    pub fn len(self) -> u32 {
        narrow(self.tables.is_special.bytes(self.image).len())
    }

    /// The text of a token, or the name of a control token. Empty for an id without a token.
    #[must_use]
    #[inline]
    pub fn bytes(self, id: u32) -> &'a [u8] {
        self.tables.bytes.get(self.image, id)
    }

    /// Whether it is a special token or the unknown token, which are not part of an answer's text.
    #[must_use]
    #[inline]
    pub fn is_control(self, id: u32) -> bool {
        self.tables.is_special.bytes(self.image).get(id as usize) == Some(&1)
    }

    /// The id of an added token, such as `</think>`.
    #[must_use]
    pub fn added_id(self, name: &str) -> Option<u32> {
        Trie(self.tables.added.numbers(self.image)).get(name)
    }

    /// The number of tokens that stand for text.
    #[must_use]
    #[inline]
    pub fn sorted_len(self) -> u32 {
        narrow(self.tables.sorted.numbers(self.image).len())
    }

    /// The ids of those tokens, sorted by bytes and then by id. `index` is below [`Self::sorted_len`].
    #[must_use]
    #[inline]
    pub fn sorted(self, index: u32) -> u32 {
        self.tables.sorted.numbers(self.image).at(index as usize)
    }

    /// Whether the decoder removes the space that begins a text, as that of SentencePiece does.
    #[must_use]
    pub fn drops_first_space(self) -> bool {
        self.tables.drops_first_space
    }
}

/// How a piece stands for bytes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Spelling {
    /// A character for each byte, as in GPT-2. CLIP also marks the ends of words with a suffix.
    ByteLevel { suffix: String },
    /// A mark for each space, such as `▁` or `</w>`. With byte fallback, `<0x0A>` is one byte.
    MarkedSpaces { mark: String, has_byte_fallback: bool, drops_first_space: bool },
    /// Each piece begins a word, unless it has a prefix such as `##`.
    Words { prefix: String, joins_punctuation: bool },
}

impl Spelling {
    pub(crate) fn of(decoder: &Value, model: &ModelFile) -> Result<Self, String> {
        let mut steps = flatten(decoder, "decoders");
        let names = Vec::from_iter(steps.iter().map(|step| type_of(step))).join(", ");
        // After `Fuse`, `Strip` only trims the ends of the whole text.
        let strip = steps.pop_if(|step| names.ends_with("Fuse, Strip") && step["content"] == " ");
        steps.pop_if(|step| type_of(step) == "Fuse");
        steps.retain(|step| type_of(step) != "ByteFallback");
        let has_byte_fallback = model.byte_fallback == Some(true) || names.contains("ByteFallback");
        let prefix = model.prefix().to_owned();
        let suffix = model.suffix().to_owned();
        let unsupported = || format!("the decoder {names} is not supported for its model");
        let step = match steps[..] {
            [step] => step,
            _ if !names.is_empty() => return Err(unsupported()),
            _ if model.kind().starts_with("Word") => {
                return Ok(Self::Words { prefix, joins_punctuation: false });
            }
            _ => return Err("no decoder says where its words end".to_owned()),
        };
        let mark = match (type_of(step), &*prefix, &*suffix) {
            ("ByteLevel", "", _) if !has_byte_fallback => return Ok(Self::ByteLevel { suffix }),
            ("WordPiece", _, "") if step["prefix"] == prefix && !has_byte_fallback => {
                return Ok(Self::Words { prefix, joins_punctuation: step["cleanup"] == true });
            }
            ("Metaspace", "", "") => &step["replacement"],
            ("Replace", "", "") if step["content"] == " " => &step["pattern"]["String"],
            ("BPEDecoder", "", _) if step["suffix"] == suffix => &step["suffix"],
            _ => return Err(unsupported()),
        };
        let mark = mark.as_str().filter(|mark| (1..=16).contains(&mark.len()));
        Ok(Self::MarkedSpaces {
            mark: mark.ok_or_else(unsupported)?.to_owned(),
            has_byte_fallback,
            drops_first_space: strip.is_some_and(|strip| strip["start"] != 0)
                || (type_of(step) == "Metaspace" && step["prepend_scheme"] != "never"),
        })
    }

    pub(crate) fn drops_first_space(&self) -> bool {
        matches!(self, Self::Words { .. } | Self::MarkedSpaces { drops_first_space: true, .. })
    }

    /// Appends the bytes of a piece.
    pub(crate) fn write(&self, piece: &str, out: &mut Vec<u8>) {
        match self {
            Self::ByteLevel { suffix } => {
                let start = out.len();
                let word = piece.strip_suffix(suffix).unwrap_or(piece);
                for character in word.chars() {
                    let Some(byte) = byte_of_character(character) else {
                        out.truncate(start);
                        return out.extend_from_slice(piece.as_bytes());
                    };
                    out.push(byte);
                }
                if word.len() < piece.len() {
                    out.push(b' ');
                }
            }
            Self::MarkedSpaces { has_byte_fallback: true, .. }
                if fallback_byte(piece).is_some() =>
            {
                out.extend(fallback_byte(piece));
            }
            Self::MarkedSpaces { mark, .. } => {
                let mut bytes = piece.as_bytes();
                let mark = mark.as_bytes();
                while let [first, rest @ ..] = bytes {
                    let is_mark = *first == mark[0] && bytes.starts_with(mark);
                    out.push(if is_mark { b' ' } else { *first });
                    bytes = if is_mark { &bytes[mark.len()..] } else { rest };
                }
            }
            Self::Words { prefix, .. } => {
                let rest = piece.strip_prefix(prefix).unwrap_or(piece);
                if rest.len() == piece.len() {
                    out.push(b' ');
                }
                out.extend_from_slice(rest.as_bytes());
            }
        }
    }

    /// The text of pieces, with the spaces that the decoder gives it.
    pub(crate) fn join(&self, pieces: &[&str]) -> String {
        const JOINED: [&str; 9] = [".", "?", "!", ",", "n't", "'m", "'s", "'ve", "'re"];
        let mut bytes = Vec::new();
        for (at, piece) in pieces.iter().enumerate() {
            let is_joined = || JOINED.iter().any(|start| piece.starts_with(start));
            match *self {
                Self::Words { joins_punctuation, .. }
                    if at == 0 || (joins_punctuation && is_joined()) =>
                {
                    bytes.extend_from_slice(piece.as_bytes());
                }
                _ => self.write(piece, &mut bytes),
            }
        }
        let rest = bytes.strip_prefix(b" ").filter(|_| self.drops_first_space());
        String::from_utf8_lossy(rest.unwrap_or(&bytes)).into_owned()
    }
}

/// GPT-2 writes a byte as its character in Latin-1 if that is visible, and numbers the others from U+0100.
#[inline]
pub(crate) fn character_of_byte(byte: u8) -> char {
    let code = match u32::from(byte) {
        code @ 0..=0x20 => code + 0x100,
        code @ 0x7f..=0xa0 => code + 0xa2,
        0xad => 0x143,
        code => code,
    };
    char::from_u32(code).unwrap_or('\0')
}

fn byte_of_character(character: char) -> Option<u8> {
    let code = match u32::from(character) {
        code @ 0x100..=0x120 => code - 0x100,
        code @ 0x121..=0x142 => code - 0xa2,
        0x143 => 0xad,
        code => code,
    };
    let byte = code.to_le_bytes()[0];
    (character_of_byte(byte) == character).then_some(byte)
}

fn fallback_byte(piece: &str) -> Option<u8> {
    let digits = piece.strip_prefix("<0x")?.strip_suffix('>').filter(|digits| digits.len() == 2)?;
    u8::from_str_radix(digits, 16).ok()
}
