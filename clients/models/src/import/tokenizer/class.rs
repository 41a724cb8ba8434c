//! [`Class`]: the steps that the tokenizer classes of `transformers` put around a vocabulary.

use std::collections::BTreeMap;

use palisade_sdk::Result;
use serde::{Deserialize, Serialize};

use super::settings::ROLES;
use super::{AddedToken, Object, Pieces, Settings, refused};

/// SentencePiece's mark for a space.
const SPACE: &str = "▁";
/// How Qwen splits a text into words.
const QWEN_WORDS: &str = r"(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Bert,
    Mpnet,
    Roberta,
    XlmRoberta,
    Gpt2,
    Qwen2,
    Llama,
    Gemma,
}

/// How a vocabulary splits words.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    WordPiece,
    Unigram,
    ByteLevelBpe,
    CharacterBpe,
}

impl Algorithm {
    /// Old files do not name the type of their model, so it is told by its members.
    pub(super) fn of(file: &Object<'_>, model: &Object<'_>, pieces: &Pieces) -> Option<Self> {
        let has = |member| model.text(member) != "null";
        let has_bytes = file.text("pre_tokenizer").contains("\"ByteLevel\"");
        match pieces {
            Pieces::WithScores(_) => Some(Self::Unigram),
            _ if has("merges") && has_bytes => Some(Self::ByteLevelBpe),
            _ if has("merges") => Some(Self::CharacterBpe),
            _ => has("max_input_chars_per_word").then_some(Self::WordPiece),
        }
    }
}

/// A normaliser, pre-tokenizer, post-processor or decoder, as the crate `tokenizers` reads it.
#[derive(Serialize)]
#[serde(tag = "type")]
pub(super) enum Step<'a> {
    BertNormalizer {
        clean_text: bool,
        handle_chinese_chars: bool,
        strip_accents: Option<bool>,
        lowercase: bool,
    },
    #[serde(rename = "NFC")]
    Nfc,
    Precompiled {
        precompiled_charsmap: String,
    },
    Replace {
        pattern: Pattern,
        content: &'a str,
    },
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
    Metaspace {
        replacement: &'a str,
        prepend_scheme: &'a str,
        split: bool,
    },
    Split {
        pattern: Pattern,
        behavior: &'a str,
        invert: bool,
    },
    WhitespaceSplit,
    RobertaProcessing {
        sep: (&'a str, usize),
        cls: (&'a str, usize),
        trim_offsets: bool,
        add_prefix_space: bool,
    },
    TemplateProcessing {
        single: Vec<Piece<'a>>,
        pair: Vec<Piece<'a>>,
        special_tokens: BTreeMap<&'a str, Inserted<'a>>,
    },
    #[serde(rename = "Sequence")]
    Decoders {
        decoders: Vec<Self>,
    },
    ByteFallback,
    Fuse,
    Strip {
        content: char,
        start: usize,
        stop: usize,
    },
    WordPiece {
        prefix: &'a str,
        cleanup: bool,
    },
}

#[derive(Serialize)]
pub(super) enum Pattern {
    String(&'static str),
    Regex(&'static str),
}

#[derive(Serialize)]
pub(super) enum Piece<'a> {
    Sequence { id: char, type_id: u32 },
    SpecialToken { id: &'a str, type_id: u32 },
}

#[derive(Serialize)]
pub(super) struct Inserted<'a> {
    id: &'a str,
    ids: [usize; 1],
    tokens: [&'a str; 1],
}

/// Of a published normaliser, only SentencePiece's table of characters is kept.
#[derive(Deserialize)]
struct Normalizer {
    precompiled_charsmap: Option<String>,
    #[serde(default)]
    normalizers: Vec<Self>,
}

impl Normalizer {
    fn table(self) -> Option<String> {
        self.precompiled_charsmap.or_else(|| self.normalizers.into_iter().find_map(Self::table))
    }
}

impl Class {
    /// Chooses as `AutoTokenizer.from_pretrained` does. `None` keeps the steps of `tokenizer.json`.
    pub(super) fn of(settings: &Settings) -> Result<Option<Self>> {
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
            ("xlm-roberta", None) | (_, Some("XLMRobertaTokenizer")) => Self::XlmRoberta,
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

    pub(super) const fn algorithm(self) -> Algorithm {
        match self {
            Self::Bert | Self::Mpnet => Algorithm::WordPiece,
            Self::XlmRoberta => Algorithm::Unigram,
            Self::Roberta | Self::Gpt2 | Self::Qwen2 => Algorithm::ByteLevelBpe,
            Self::Llama | Self::Gemma => Algorithm::CharacterBpe,
        }
    }

    /// The token for one of the [`ROLES`], unless the files name another.
    pub(super) fn default_token(self, role: &str) -> Option<&'static str> {
        const END: &str = "<|endoftext|>";
        let tokens = match self {
            Self::Bert => ["", "", "[UNK]", "[SEP]", "[PAD]", "[CLS]", "[MASK]"],
            Self::Mpnet => ["<s>", "</s>", "[UNK]", "</s>", "<pad>", "<s>", "<mask>"],
            Self::Roberta | Self::XlmRoberta => {
                ["<s>", "</s>", "<unk>", "</s>", "<pad>", "<s>", "<mask>"]
            }
            Self::Gpt2 => [END, END, END, "", "", "", ""],
            Self::Qwen2 => ["", END, END, "", END, "", ""],
            Self::Llama => ["<s>", "</s>", "<unk>", "", "", "", ""],
            Self::Gemma => ["<bos>", "<eos>", "<unk>", "", "<pad>", "", "<mask>"],
        };
        Some(tokens[ROLES.iter().position(|known| *known == role)?]).filter(|text| !text.is_empty())
    }

    /// Replaces the normaliser, the pre-tokenizer and the decoder.
    pub(super) fn set_steps(self, file: &mut Object<'_>, settings: &Settings) -> Result<()> {
        let add_prefix_space =
            settings.add_prefix_space.unwrap_or(matches!(self, Self::XlmRoberta | Self::Llama));
        let prepend_scheme = match add_prefix_space {
            true if self == Self::Llama && settings.legacy != Some(true) => "first",
            true => "always",
            false => "never",
        };
        let (split, use_regex) = (self != Self::Llama, self != Self::Qwen2);
        let marks = || Step::Metaspace { replacement: SPACE, prepend_scheme, split };
        let bytes = || Step::ByteLevel { add_prefix_space, trim_offsets: true, use_regex };
        let replace = |text, content| Step::Replace { pattern: Pattern::String(text), content };
        let both = |first, second| Step::PreTokenizers { pretokenizers: vec![first, second] };
        let mut decoders = vec![replace(SPACE, " "), Step::ByteFallback, Step::Fuse];
        let (normalizer, pre_tokenizer, decoder) = match self {
            Self::Bert | Self::Mpnet => {
                let normalizer = Step::BertNormalizer {
                    clean_text: true,
                    handle_chinese_chars: settings.tokenize_chinese_chars.unwrap_or(true),
                    strip_accents: settings.strip_accents,
                    lowercase: settings.do_lower_case.unwrap_or(true),
                };
                let decoder = Step::WordPiece { prefix: "##", cleanup: true };
                (Some(normalizer), Some(Step::BertPreTokenizer), decoder)
            }
            Self::Roberta | Self::Gpt2 => (None, Some(bytes()), bytes()),
            Self::Qwen2 => {
                let pattern = Pattern::Regex(QWEN_WORDS);
                let words = Step::Split { pattern, behavior: "Isolated", invert: false };
                (Some(Step::Nfc), Some(both(words, bytes())), bytes())
            }
            Self::XlmRoberta => {
                let table = file.get("normalizer")?.and_then(Normalizer::table);
                let table = table.map(|table| Step::Precompiled { precompiled_charsmap: table });
                (table, Some(both(Step::WhitespaceSplit, marks())), marks())
            }
            Self::Llama => {
                let strip = Step::Strip { content: ' ', start: 1, stop: 0 };
                decoders.extend(add_prefix_space.then_some(strip));
                (None, Some(marks()), Step::Decoders { decoders })
            }
            Self::Gemma => (Some(replace(" ", SPACE)), None, Step::Decoders { decoders }),
        };
        file.set("normalizer", &normalizer)?;
        file.set("pre_tokenizer", &pre_tokenizer)?;
        file.set("decoder", &decoder)
    }

    /// The step that puts special tokens around a text; `None` keeps that of the file. `named` finds
    /// the token of a role, and the error is a role that has none.
    pub(super) fn post_processor<'a>(
        self,
        settings: &Settings,
        named: impl Fn(&str) -> Option<&'a AddedToken>,
    ) -> Result<Option<Step<'a>>, &'static str> {
        let needed = |role| named(role).ok_or(role);
        let with_id = |role| needed(role).map(|token| (token.content.as_str(), token.id));
        Ok(match self {
            Self::Bert => {
                let (start, end) = (Some(needed("cls_token")?), Some(needed("sep_token")?));
                Some(template([start, None], end, 1))
            }
            Self::XlmRoberta => {
                let (start, end) = (Some(needed("bos_token")?), Some(needed("eos_token")?));
                Some(template([start, end], end, 0))
            }
            Self::Mpnet | Self::Roberta => Some(Step::RobertaProcessing {
                sep: with_id("sep_token")?,
                cls: with_id("cls_token")?,
                trim_offsets: settings.trim_offsets.unwrap_or(true),
                add_prefix_space: settings.add_prefix_space.unwrap_or(false),
            }),
            Self::Gpt2 | Self::Qwen2 | Self::Llama | Self::Gemma => {
                let start = named("bos_token").filter(|_| settings.add_bos_token == Some(true));
                let end = named("eos_token").filter(|_| settings.add_eos_token == Some(true));
                start.or(end).map(|_| template([start, start], end, 1))
            }
        })
    }
}

/// Puts one of `starts` before each text of a pair, and `end` after each.
fn template<'a>(
    starts: [Option<&'a AddedToken>; 2],
    end: Option<&'a AddedToken>,
    second_type_id: u32,
) -> Step<'a> {
    let text = |start: Option<&'a AddedToken>, id, type_id| {
        let piece = |token: &'a AddedToken| Piece::SpecialToken { id: &token.content, type_id };
        [start.map(piece), Some(Piece::Sequence { id, type_id }), end.map(piece)]
            .into_iter()
            .flatten()
    };
    let inserted = starts.into_iter().chain([end]).flatten().map(|token| {
        let id = token.content.as_str();
        (id, Inserted { id, ids: [token.id], tokens: [id] })
    });
    Step::TemplateProcessing {
        single: text(starts[0], 'A', 0).collect(),
        pair: text(starts[0], 'A', 0).chain(text(starts[1], 'B', second_type_id)).collect(),
        special_tokens: inserted.collect(),
    }
}
