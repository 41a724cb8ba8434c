//! Turns the files of a repository or folder into a model that runs as a job.

mod embedding;
mod fuel;
mod generation;
mod graph;
mod hub;
mod source;

use std::path::Path;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_proof::{Card, Task, Vocabulary};
use palisade_protocol::digest::sha256;
use palisade_protocol::manifest::LABEL_BYTES_MAX;
use palisade_sdk::{LICENCE_UNKNOWN, Model, Progress, Result};
use serde_json::Value;

pub use self::embedding::Pooling;
use self::graph::ModelProto;
pub use self::source::Source;
use crate::runnable::{check_runnable, read_runnable};
use crate::{ChatTemplate, TextConfig, vocabulary_of};

/// Maximum size of a tokenizer or a configuration file.
pub(crate) const TEXT_FILE_BYTES_MAX: u64 = 64 << 20;

/// What a model is imported as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Embedding,
    Generation,
    /// The ONNX file as it is.
    Onnx,
}

impl Kind {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Embedding => "embedding",
            Self::Generation => "generation",
            Self::Onnx => "onnx",
        }
    }
}

/// Choices that otherwise follow from the source.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    pub kind: Option<Kind>,
    /// Path of the ONNX file within the source.
    pub file: Option<String>,
    /// Replaces the configuration of sentence-transformers. The embeddings get length 1.
    pub pooling: Option<Pooling>,
    /// A repository or folder with the configuration of sentence-transformers, which exports lack.
    pub pooling_from: Option<String>,
    /// Replaces the most tokens of one text.
    pub tokens_max: Option<u32>,
}

/// What the configuration files of a source say about a model of text.
#[derive(Default)]
struct SourceSettings {
    tokens_max: Option<u32>,
    lowercase: bool,
    chat_template: Option<ChatTemplate>,
    end_tokens: Vec<u32>,
}

/// A model, with the tokenizer that its [`TextConfig`] names.
#[derive(Clone, Debug)]
pub struct ImportedModel {
    pub model: Model,
    /// `tokenizer.json`; `None` for a model of [`Kind::Onnx`].
    pub tokenizer: Option<Vec<u8>>,
}

impl ImportedModel {
    #[must_use]
    pub fn card(&self) -> Option<Card> {
        Card::from_bytes(&self.model.manifest.card)
    }

    #[must_use]
    pub fn text_config(&self) -> Option<TextConfig> {
        self.tokenizer.as_ref().and_then(|_| TextConfig::of_file(&self.model.file))
    }

    /// Derives the vocabulary to which its card commits; `None` for a model of [`Kind::Onnx`].
    pub fn vocabulary(&self) -> Result<Option<Vocabulary>> {
        self.tokenizer.as_deref().map(vocabulary_of).transpose()
    }

    #[must_use]
    pub fn kind(&self) -> Kind {
        self.card().map_or(Kind::Onnx, |card| match card.task {
            Task::Embedding => Kind::Embedding,
            Task::Generation => Kind::Generation,
        })
    }
}

/// Imports a model.
///
/// # Errors
/// `model.unknown` if the source has no ONNX file, with the command that exports one, and
/// `model.refused` if the engine cannot run the model or its configuration is not supported.
pub fn import(
    source: &Source,
    options: &ImportOptions,
    progress: &Progress,
) -> Result<ImportedModel> {
    let config = source.json("config.json")?;
    let file = source.choose_onnx(options.file.as_deref(), &config)?;
    let path = source.onnx_path(&file)?;
    progress(&format!("reading {file}"));
    let stem = Path::new(&file).file_stem().unwrap_or_default().to_string_lossy();
    let origin = origin(&config);
    let plain = read_runnable(&path, Some(label(origin.unwrap_or(&stem))), LICENCE_UNKNOWN)?;
    let kind = options.kind.unwrap_or_else(|| kind_of(&plain, source, options));
    if kind == Kind::Onnx {
        return Ok(ImportedModel { model: plain, tokenizer: None });
    }
    let Some(tokenizer) = source.read("tokenizer.json")? else {
        refuse!(ErrorCode::ModelRefused, "{source} has no tokenizer.json");
    };
    let vocabulary = vocabulary_of(&tokenizer)?;
    let mut proto = ModelProto::parse(plain.file)?;
    let (task, SourceSettings { tokens_max, lowercase, chat_template, end_tokens }) = match kind {
        Kind::Generation => (Task::Generation, generation::wrap(&mut proto, source, &config)?),
        _ => (Task::Embedding, embedding::wrap(&mut proto, source, &config, options, progress)?),
    };
    let Some(tokens_max) = options.tokens_max.or(tokens_max) else {
        let text = format!("{source} does not say how many tokens the model takes");
        return Err(Problem::new(ErrorCode::ModelRefused, text).hint("Add --tokens-max N."));
    };
    let hash = sha256(&tokenizer).to_string();
    let head = TextConfig { tokenizer: hash, tokens_max, lowercase, chat_template }.to_head();
    let family = source.json("genai_config.json")?["model"]["type"].as_str().map(str::to_owned);
    let family = config["model_type"].as_str().or(family.as_deref()).unwrap_or("text");
    let name = origin.map_or_else(|| format!("{family} {}", kind.name()), str::to_owned);
    progress(&format!("checking the {} model", kind.name()));
    let wrapped = proto.encode_after(head);
    check_runnable(&wrapped)?;
    let model = Model::from_bytes(wrapped, label(&name), LICENCE_UNKNOWN)?;
    let fuel = fuel::measure(&model, task, tokens_max, progress)?;
    let card = Card::new(task, &vocabulary, end_tokens).with_fuel(fuel);
    Ok(ImportedModel { model: model.with_card(card.to_bytes())?, tokenizer: Some(tokenizer) })
}

/// The repository that a model was exported from, if its `config.json` says so.
fn origin(config: &Value) -> Option<&str> {
    config["_name_or_path"].as_str().filter(|name| hub::is_repository(name))
}

fn label(name: &str) -> &str {
    &name[..name.floor_char_boundary(LABEL_BYTES_MAX)]
}

/// Recognises a model of text by its tokenizer, and by the names that exporters give its tensors.
fn kind_of(model: &Model, source: &Source, options: &ImportOptions) -> Kind {
    let takes = |start| model.manifest.inputs.iter().any(|input| input.name.starts_with(start));
    let gives = |name: &&str| model.manifest.outputs.iter().any(|output| output.name == *name);
    if options.pooling.is_some() || options.pooling_from.is_some() {
        Kind::Embedding
    } else if !source.has("tokenizer.json") || !takes("input_ids") {
        Kind::Onnx
    } else if takes(generation::CACHE) {
        Kind::Generation
    } else if embedding::HIDDEN_STATES.iter().any(gives) {
        Kind::Embedding
    } else {
        Kind::Onnx
    }
}

/// A positive number of a configuration file. Tokenizers write 10³⁰ for "no limit".
fn count(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok().filter(|count| *count > 0)
}

pub(crate) fn unsupported(why: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ModelRefused, why)
        .hint("--task onnx imports the file as it is, for tensors instead of text.")
}
