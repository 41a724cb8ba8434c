//! [`TokenizerClass`]: the steps that the tokenizer classes of `transformers` put around a vocabulary.

use std::collections::BTreeMap;

use palisade_sdk::Result;
use serde::Serialize;

use super::settings::ROLES;
use super::{AddedToken, TokenizerConfig, refused};

/// How Qwen splits a text into words.
const QWEN_WORDS: &str = r"(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenizerClass {
    Bert,
    Mpnet,
    Roberta,
    Gpt2,
    Qwen2,
    /// These two need a `tokenizer.json`, and only give the names of their special tokens.
    Llama,
    Gemma,
}

/// A normaliser, pre-tokenizer, post-processor or decoder, as the crate `tokenizers` reads it.
#[derive(Serialize)]
#[serde(tag = "type")]
pub(super) enum StepJson<'a> {
    BertNormalizer {
        clean_text: bool,
        handle_chinese_chars: bool,
        strip_accents: Option<bool>,
        lowercase: bool,
    },
    #[serde(rename = "NFC")]
    Nfc,
    #[serde(rename = "Sequence")]
    PreTokenizers {
        pretokenizers: Vec<Self>,
    },
    BertPreTokenizer,
    ByteLevel {
        add_prefix_space: bool,
        trim_offsets: bool,
        use_regex: bool,
    },
    Split {
        pattern: Pattern,
        behavior: &'a str,
        invert: bool,
    },
    RobertaProcessing {
        sep: (&'a str, usize),
        cls: (&'a str, usize),
        trim_offsets: bool,
        add_prefix_space: bool,
    },
    TemplateProcessing {
        single: Vec<TemplatePiece<'a>>,
        pair: Vec<TemplatePiece<'a>>,
        special_tokens: BTreeMap<&'a str, Inserted<'a>>,
    },
    WordPiece {
        prefix: &'a str,
        cleanup: bool,
    },
}

#[derive(Serialize)]
pub(super) enum Pattern {
    Regex(&'static str),
}

#[derive(Serialize)]
pub(super) enum TemplatePiece<'a> {
    Sequence { id: char, type_id: u32 },
    SpecialToken { id: &'a str, type_id: u32 },
}

#[derive(Serialize)]
pub(super) struct Inserted<'a> {
    id: &'a str,
    ids: [usize; 1],
    tokens: [&'a str; 1],
}

impl TokenizerClass {
    /// Chooses as `AutoTokenizer.from_pretrained` does.
    pub(super) fn of(settings: &TokenizerConfig) -> Result<Option<Self>> {
        let named = settings.tokenizer_class.as_deref().map(|name| name.trim_end_matches("Fast"));
        Ok(Some(match (settings.model_type.as_str(), named) {
            // For these three, the class that the files name does not count.
            ("mistral" | "phi3", _) => return Ok(None),
            ("qwen2", _) | ("qwen3", None) | (_, Some("Qwen2Tokenizer")) => Self::Qwen2,
            ("bert" | "distilbert", None) | (_, Some("BertTokenizer" | "DistilBertTokenizer")) => {
                Self::Bert
            }
            ("mpnet", None) | (_, Some("MPNetTokenizer")) => Self::Mpnet,
            ("roberta", None) | (_, Some("RobertaTokenizer")) => Self::Roberta,
            ("gpt2", None) | (_, Some("GPT2Tokenizer")) => Self::Gpt2,
            ("gemma2" | "gemma3" | "gemma3_text", None) | (_, Some("GemmaTokenizer")) => {
                Self::Gemma
            }
            (_, Some("LlamaTokenizer")) => Self::Llama,
            (
                _,
                Some(name @ ("BertJapaneseTokenizer" | "BertweetTokenizer" | "PhobertTokenizer")),
            ) => {
                return Err(refused(format!("{name} exists only as Python code")).hint(
                    "Export the model to ONNX and tokenize texts yourself: palisade model import \
                     FILE --task onnx",
                ));
            }
            _ => return Ok(None),
        }))
    }

    /// The token for one of the [`ROLES`], unless the files name another.
    pub(super) fn default_token(self, role: &str) -> Option<&'static str> {
        const END: &str = "<|endoftext|>";
        let tokens = match self {
            Self::Bert => ["", "", "[UNK]", "[SEP]", "[PAD]", "[CLS]", "[MASK]"],
            Self::Mpnet => ["<s>", "</s>", "[UNK]", "</s>", "<pad>", "<s>", "<mask>"],
            Self::Roberta => ["<s>", "</s>", "<unk>", "</s>", "<pad>", "<s>", "<mask>"],
            Self::Gpt2 => [END, END, END, "", "", "", ""],
            Self::Qwen2 => ["", END, END, "", END, "", ""],
            Self::Llama => ["<s>", "</s>", "<unk>", "", "", "", ""],
            Self::Gemma => ["<bos>", "<eos>", "<unk>", "", "<pad>", "", "<mask>"],
        };
        Some(tokens[ROLES.iter().position(|known| *known == role)?]).filter(|text| !text.is_empty())
    }

    /// The normaliser, the pre-tokenizer and the decoder.
    pub(super) fn steps(
        self,
        settings: &TokenizerConfig,
    ) -> (Option<StepJson<'_>>, StepJson<'_>, StepJson<'_>) {
        let add_prefix_space = settings.add_prefix_space == Some(true);
        let use_regex = self != Self::Qwen2;
        let bytes = || StepJson::ByteLevel { add_prefix_space, trim_offsets: true, use_regex };
        match self {
            Self::Bert | Self::Mpnet => {
                let normalizer = StepJson::BertNormalizer {
                    clean_text: true,
                    handle_chinese_chars: settings.tokenize_chinese_chars.unwrap_or(true),
                    strip_accents: settings.strip_accents,
                    lowercase: settings.do_lower_case.unwrap_or(true),
                };
                let decoder = StepJson::WordPiece { prefix: "##", cleanup: true };
                (Some(normalizer), StepJson::BertPreTokenizer, decoder)
            }
            Self::Qwen2 => {
                let pattern = Pattern::Regex(QWEN_WORDS);
                let words = StepJson::Split { pattern, behavior: "Isolated", invert: false };
                (
                    Some(StepJson::Nfc),
                    StepJson::PreTokenizers { pretokenizers: vec![words, bytes()] },
                    bytes(),
                )
            }
            _ => (None, bytes(), bytes()),
        }
    }

    /// The step that puts special tokens around a text, if there are any. `named` finds
    /// the token of a role, and the error is a role that has none.
    pub(super) fn post_processor<'a>(
        self,
        settings: &TokenizerConfig,
        named: impl Fn(&str) -> Option<&'a AddedToken>,
    ) -> Result<Option<StepJson<'a>>, &'static str> {
        let needed = |role| named(role).ok_or(role);
        let with_id = |role| needed(role).map(|token| (token.content.as_str(), token.id));
        Ok(match self {
            Self::Bert => {
                let start = Some(needed("cls_token")?);
                let end = Some(needed("sep_token")?);
                Some(template([start, None], end))
            }
            Self::Mpnet | Self::Roberta => Some(StepJson::RobertaProcessing {
                sep: with_id("sep_token")?,
                cls: with_id("cls_token")?,
                trim_offsets: settings.trim_offsets.unwrap_or(true),
                add_prefix_space: settings.add_prefix_space.unwrap_or(false),
            }),
            Self::Gpt2 | Self::Qwen2 | Self::Llama | Self::Gemma => {
                let start = named("bos_token").filter(|_| settings.add_bos_token == Some(true));
                let end = named("eos_token").filter(|_| settings.add_eos_token == Some(true));
                start.or(end).map(|_| template([start, start], end))
            }
        })
    }
}

/// Puts one of `starts` before each text of a pair, and `end` after each.
fn template<'a>(starts: [Option<&'a AddedToken>; 2], end: Option<&'a AddedToken>) -> StepJson<'a> {
    let text = |start: Option<&'a AddedToken>, id, type_id| {
        let piece =
            |token: &'a AddedToken| TemplatePiece::SpecialToken { id: &token.content, type_id };
        [start.map(piece), Some(TemplatePiece::Sequence { id, type_id }), end.map(piece)]
            .into_iter()
            .flatten()
    };
    let inserted = starts.into_iter().chain([end]).flatten().map(|token| {
        let id = token.content.as_str();
        (id, Inserted { id, ids: [token.id], tokens: [id] })
    });
    StepJson::TemplateProcessing {
        single: text(starts[0], 'A', 0).collect(),
        pair: text(starts[0], 'A', 0).chain(text(starts[1], 'B', 1)).collect(),
        special_tokens: inserted.collect(),
    }
}
