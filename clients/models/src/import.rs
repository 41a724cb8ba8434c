//! Turns the files of a repository or folder into a model that runs as a job.
//!
//! The graph of a text model is built from safetensors by [`recipe`], or taken from an ONNX file by
//! [`export`]. Either gives a [`Draft`], whose weights are read only when it is written to the store.

mod checkpoint;
mod config;
mod decoder;
mod embedding;
mod encoder;
mod export;
#[cfg(test)]
pub(crate) mod fixture;
mod fuel;
mod generation;
mod graph;
mod head;
mod hub;
mod layers;
mod licence;
mod modules;
mod other_ways;
mod recipe;
mod source;
mod text;
mod tokenizer;

use std::io::{BufWriter, Write as _};
use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_proof::{Card, FuelFormula, Head, Precision, Task, Vocabulary};
use palisade_protocol::digest::sha256;
use palisade_protocol::limits::MODEL_BYTES_MAX;
use palisade_protocol::manifest::LABEL_BYTES_MAX;
use palisade_sdk::{LICENCE_UNKNOWN, Model, ModelFile, Progress, Result};
use palisade_text::{TextSettings, Tokenizer, WorkerOptions};
use serde_json::Value;
use tempfile::NamedTempFile;

use self::config::Config;
pub use self::embedding::Pooling;
use self::graph::ModelProto;
use self::modules::{Modules, Pipeline};
pub use self::recipe::RECIPE;
pub use self::source::{Source, SourceFile};
use crate::runnable::check_runnable;
use crate::store::failed;
use crate::{Batching, Store, TextConfig, vocabulary_of};

/// Maximum size of a tokenizer or a configuration file.
pub(crate) const TEXT_FILE_BYTES_MAX: u64 = 64 << 20;
/// Bytes that are written between two progress messages.
const PROGRESS_BYTES: u64 = 128 << 20;

/// What a model is imported as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text(Task),
    /// The ONNX file as it is.
    Onnx,
}

impl Kind {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Text(task) => task.name(),
            Self::Onnx => "onnx",
        }
    }
}

/// Choices that otherwise follow from the source.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    pub kind: Option<Kind>,
    /// For safetensors. By default 8 bits for a decoder; an encoder stays in f32.
    pub precision: Option<Precision>,
    /// For safetensors. By default [`RECIPE`].
    pub recipe: Option<u32>,
    /// Path of an ONNX file within the source, which is then used instead of safetensors.
    pub file: Option<String>,
    /// Replaces the modules of sentence-transformers. The embeddings get length 1.
    pub pooling: Option<Pooling>,
    /// A repository or folder with the configuration of sentence-transformers, which exports lack.
    pub pooling_from: Option<String>,
    /// Replaces the most tokens of one text.
    pub tokens_max: Option<u32>,
    /// Leaves out the chat template, so that the model only completes texts.
    pub no_chat_template: bool,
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

    /// Derives the vocabulary to which its card commits; `None` for a model of [`Kind::Onnx`].
    pub fn vocabulary(&self) -> Result<Option<Vocabulary>> {
        self.tokenizer.as_deref().map(vocabulary_of).transpose()
    }

    #[must_use]
    pub fn kind(&self) -> Kind {
        self.card().map_or(Kind::Onnx, |card| Kind::Text(card.task))
    }
}

/// The result of [`import`]. Its file is deleted unless it is given to [`Store::add`].
#[derive(Debug)]
pub struct Staged {
    pub imported: ImportedModel,
    /// The files whose contents or hashes the model publishes.
    pub files: Vec<SourceFile>,
    pub(crate) file: NamedTempFile,
}

/// What the encoder or decoder builder gives.
struct Built {
    model: ModelProto,
    tokens_max: u32,
    fuel: FuelFormula,
}

/// A text model that has yet to be written.
struct Draft {
    model: ModelProto,
    task: Task,
    text: Text,
    tokens_max: u32,
    batching: Batching,
    made: Made,
}

enum Made {
    ByRecipe {
        precision: Precision,
        fuel: FuelFormula,
        head: Option<Head>,
    },
    FromExport {
        /// What was read of the repository that it is an export of.
        other_files: Vec<SourceFile>,
    },
}

/// How a source turns text into tokens.
struct Text {
    tokenizer: Vec<u8>,
    vocabulary: Vocabulary,
    settings: TextSettings,
}

impl Text {
    fn read(
        source: &Source,
        task: Task,
        modules: &Modules,
        options: &ImportOptions,
    ) -> Result<Self> {
        let tokenizer = tokenizer::read(source)?;
        let mut settings = text::settings(source, task, &tokenizer)?;
        settings.lowercase = modules.lowercase;
        settings.chat_template.take_if(|_| options.no_chat_template);
        Ok(Self { vocabulary: vocabulary_of(&tokenizer)?, tokenizer, settings })
    }

    /// How many tokens at the start of a text are not pooled. As sentence-transformers counts them,
    /// they are those of the prompt alone, without a control token at its end.
    fn unpooled_tokens(&self, pipeline: &Pipeline) -> Result<u32> {
        if pipeline.includes_prompt || self.settings.default_prompt.is_empty() {
            return Ok(0);
        }
        let (file, settings) = (self.tokenizer.clone(), self.settings.clone());
        let mut ids = Tokenizer::new(file, settings, WorkerOptions::default()).encode("")?;
        ids.pop_if(|id| self.vocabulary.get(*id).is_some_and(|token| token.is_control));
        Ok(u16::try_from(ids.len()).unwrap_or(u16::MAX).into())
    }
}

/// Imports a model into a temporary file of the store. Safetensors of a supported family are preferred
/// to the ONNX files of the same source.
///
/// # Errors
/// `model.unknown` if the source has no weights that can be imported, and `model.refused` if the engine
/// cannot run the model or its configuration is not supported. The hint names another way.
pub fn import(
    source: &Source,
    options: &ImportOptions,
    store: &Store,
    progress: &Progress,
) -> Result<Staged> {
    let config = &Config::read(source, "config.json")?;
    let draft = if recipe::applies(source, config, options)? {
        let draft = recipe::draft(source, config, options, progress);
        draft.map_err(|problem| other_ways::add_hint(problem, source, config))?
    } else {
        let name = export::choose(source, config, options)?;
        progress(&format!("reading {name}"));
        let file = source.onnx(&name)?;
        check_runnable(&file)?;
        match export::draft(&file, source, config, options, progress)? {
            Some(draft) => draft,
            None => return stage_unchanged(&file, &name, source, store),
        }
    };
    let Draft { model, task, text, tokens_max, batching, made } = draft;
    let Text { tokenizer, vocabulary, settings } = text;
    let end_tokens =
        if task == Task::Generation { text::end_tokens(source, &tokenizer)? } else { Vec::new() };
    let (card, licence) = (Card::new(task, &vocabulary, end_tokens), licence::read(source)?);
    drop(vocabulary);

    let width = model.graph.output[0].length(1).filter(|_| task == Task::Embedding);
    let dimensions = width.and_then(|width| width.try_into().ok());
    let hash = sha256(&tokenizer).to_string();
    let head = TextConfig { tokenizer: hash, tokens_max, dimensions, batching, settings }.to_head();
    let file = write(&head, model, store, progress)?;
    progress("checking and hashing the model");
    let written = open(&file)?;
    check_runnable(&written)?;
    let model = Model::from_file(written, &name_of(source, config, task, &made), &licence)?;

    let mut files = source.files_read();
    let card = match made {
        Made::ByRecipe { precision, fuel, head } => {
            let card = card.with_fuel(fuel).with_origin(recipe::origin(source, precision, options));
            head.into_iter().fold(card, Card::with_head)
        }
        Made::FromExport { other_files } => {
            files.extend(other_files);
            card.with_fuel(fuel::measure(&model, task, tokens_max, progress)?)
        }
    };
    let model = model.with_card(card.to_bytes())?;
    Ok(Staged { imported: ImportedModel { model, tokenizer: Some(tokenizer) }, files, file })
}

/// Copies an ONNX file, which gets the root that it has without an import.
fn stage_unchanged(onnx: &ModelFile, name: &str, source: &Source, store: &Store) -> Result<Staged> {
    let file = store.temporary_file()?;
    let copied = std::io::copy(&mut onnx.reader(), &mut file.as_file());
    copied.map_err(|error| failed(file.path(), &error))?;
    let stem = Path::new(name).file_stem().unwrap_or_default().to_string_lossy();
    let model = Model::from_file(open(&file)?, &label(&stem, ""), LICENCE_UNKNOWN)?;
    Ok(Staged {
        imported: ImportedModel { model, tokenizer: None },
        files: source.files_read(),
        file,
    })
}

fn write(
    head: &[u8],
    model: ModelProto,
    store: &Store,
    progress: &Progress,
) -> Result<NamedTempFile> {
    let total = model.file_bytes().saturating_add(head.len() as u64);
    if total > MODEL_BYTES_MAX {
        let text =
            format!("the model would have {total} bytes, and the limit is {MODEL_BYTES_MAX}");
        return Err(Problem::new(ErrorCode::ModelRefused, text)
            .hint("Choose a smaller model, or for a decoder fewer bits: --precision int4."));
    }
    let file = store.temporary_file()?;
    let (mut writer, mut done, mut next_message) = (BufWriter::new(file.as_file()), 0, 0);
    let mut write = |bytes: &[u8]| {
        if done >= next_message {
            progress(&format!(
                "writing the model: {} of {} MiB",
                done >> 20,
                total.div_ceil(1 << 20)
            ));
            next_message += PROGRESS_BYTES;
        }
        done += bytes.len() as u64;
        writer.write_all(bytes).map_err(|error| failed(file.path(), &error))
    };
    write(head)?;
    model.write(&mut write)?;
    writer.into_inner().map_err(|error| failed(file.path(), error.error()))?;
    Ok(file)
}

fn open(file: &NamedTempFile) -> Result<ModelFile> {
    ModelFile::open(file.path()).map_err(|error| failed(file.path(), &error))
}

/// The name in the manifest. It contains the precision, so that all who name the model show it. It is
/// public, so it is never that of a local folder.
fn name_of(source: &Source, config: &Config, task: Task, made: &Made) -> String {
    let family = Some(config.model_type()).filter(|family| !family.is_empty());
    let generic = format!("{} {}", family.unwrap_or("text"), task.name());
    match made {
        Made::ByRecipe { precision, .. } => {
            label(source.repository().unwrap_or(&generic), &format!(" ({precision})"))
        }
        Made::FromExport { .. } => label(&generic, ""),
    }
}

/// As much of `name` as fits before `suffix`.
fn label(name: &str, suffix: &str) -> String {
    [&name[..name.floor_char_boundary(LABEL_BYTES_MAX - suffix.len())], suffix].concat()
}

/// A positive number of a configuration file. Tokenizers write 10³⁰ for "no limit".
fn count(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok().filter(|count| *count > 0)
}

pub(crate) fn unsupported(why: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ModelRefused, why)
        .hint("--task onnx imports an ONNX file as it is, for tensors instead of text.")
}
