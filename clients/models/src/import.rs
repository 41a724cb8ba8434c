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
mod json;
mod layers;
mod licence;
mod modules;
mod other_ways;
mod policy;
mod recipe;
mod source;
mod text;
mod tokenizer;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{BufWriter, Write as _};
use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::limits::MODEL_BYTES_MAX;
use palisade_protocol::manifest::LABEL_BYTES_MAX;
use palisade_requests::cost::JSON_BYTE_FUEL;
use palisade_requests::{Card, ChatFeatures, FuelFormula, Head, Task, WrittenPolicy};
use palisade_runner::report::TextFacts;
use palisade_sdk::{LICENCE_UNKNOWN, ModelFile, ModelHandle, ProgressCallback, Result};
use palisade_terminal as terminal;
use palisade_text::TextFiles;
use serde_json::Value;
use tempfile::NamedTempFile;

use self::config::Config;
pub use self::embedding::Pooling;
use self::graph::{Builder, F32, ModelProto, Port};
use self::modules::{Modules, Pipeline};
pub use self::recipe::RECIPE;
pub use self::source::{ImportSource, SourceFile};
use crate::runnable::check_runnable;
use crate::store::failed;
use crate::{ImportEngine, ModelStore, engine};

/// Maximum size of a tokenizer or a configuration file.
pub(crate) const TEXT_FILE_BYTES_MAX: u64 = 64 << 20;

/// How the weights of a model are stored. Fewer bits change its answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    F32,
    Int8,
    Int4,
}

impl Precision {
    pub const ALL: &[Self] = &[Self::F32, Self::Int8, Self::Int4];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::F32 => "f32",
            Self::Int8 => "int8",
            Self::Int4 => "int4",
        }
    }
}

impl fmt::Display for Precision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Choices that otherwise follow from the source.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    /// [`Task::Tensors`] takes an ONNX file as it is.
    pub task: Option<Task>,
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
    /// Makes a text classifier decide.
    pub policy: Option<WrittenPolicy>,
}

/// The result of [`import`]. Its file is deleted unless it is given to [`ModelStore::add`].
#[derive(Debug)]
pub struct StagedModel {
    pub model: ModelHandle,
    /// The files whose contents or hashes the model publishes.
    pub files: Vec<SourceFile>,
    /// What the user should know, such as settings of the publisher that are not applied.
    pub notices: Vec<String>,
    pub(crate) file: NamedTempFile,
}

/// What the encoder or decoder builder gives.
struct BuiltGraph {
    model: ModelProto,
    tokens_max: u32,
    fuel: FuelFormula,
}

/// A text model that has yet to be written.
struct Draft {
    model: ModelProto,
    task: Task,
    text: Tokenization,
    tokens_max: u32,
    head: Option<Head>,
    made: DraftKind,
}

enum DraftKind {
    ByRecipe {
        precision: Precision,
        fuel: FuelFormula,
    },
    FromExport {
        /// What was read of the repository that it is an export of.
        other_files: Vec<SourceFile>,
    },
}

/// How a source turns text into tokens.
struct Tokenization {
    files: TextFiles,
    facts: TextFacts,
}

impl Tokenization {
    fn read_files(
        source: &ImportSource,
        task: Task,
        modules: &Modules,
        options: &ImportOptions,
    ) -> Result<TextFiles> {
        let tokenizer = tokenizer::read(source)?;
        let mut settings = text::settings(source, task, &tokenizer)?;
        settings.lowercase = modules.lowercase;
        settings.chat_template.take_if(|_| options.no_chat_template);
        Ok(TextFiles { tokenizer, settings })
    }

    /// Loads the files with a graph of one node. So they are refused before any weights are downloaded,
    /// and a host that is too small for the model still derives its root.
    fn inspect(files: TextFiles, engine: &dyn ImportEngine) -> Result<Self> {
        let mut file = files.to_head();
        let mut builder = Builder::default();
        builder.node("Identity", &["x"], &["y"], &[]);
        let [inputs, outputs] = ["x", "y"].map(|name| vec![Port::new(name, F32, &[])]);
        builder.into_model("text", inputs, outputs).write(&mut |bytes| {
            file.extend_from_slice(bytes);
            Ok(())
        })?;
        let loaded = engine.load(&ModelHandle::from_file(file, "text", LICENCE_UNKNOWN)?)?;
        Ok(Self { files, facts: engine::inspect(&*loaded)? })
    }

    /// How many tokens at the start of a text are not pooled.
    fn unpooled_tokens(&self, pipeline: &Pipeline) -> u32 {
        let pools_all = pipeline.includes_prompt || self.files.settings.default_prompt.is_empty();
        if pools_all { 0 } else { self.facts.prompt_tokens }
    }

    fn chat_features(&self) -> Option<ChatFeatures> {
        let TextFacts { thinks, calls_tools, reads_date, .. } = self.facts;
        let template = self.files.settings.chat_template.as_ref();
        template.map(|_| ChatFeatures { thinks, calls_tools, reads_date })
    }
}

/// Imports a model into a temporary file of the store. Safetensors of a supported family are preferred
/// to the ONNX files of the same source.
///
/// # Errors
/// `model.unknown` if the source has no weights that can be imported, and `model.refused` if the engine
/// cannot run the model or its configuration is not supported. The hint names another way.
pub fn import(
    source: &ImportSource,
    options: &ImportOptions,
    store: &ModelStore,
    engine: &dyn ImportEngine,
    progress: &ProgressCallback,
) -> Result<StagedModel> {
    let config = &Config::read(source, "config.json")?;
    let draft = if recipe::applies(source, config, options)? {
        let draft = recipe::draft(source, config, options, engine, progress);
        draft.map_err(|problem| other_ways::add_hint(problem, source, config))?
    } else {
        let name = export::choose(source, config, options)?;
        progress(&format!("reading {name}"));
        let file = source.onnx(&name)?;
        let _checking = terminal::Task::new("checking the model");
        check_runnable(&file)?;
        match export::draft(&file, source, config, options, engine, progress)? {
            Some(draft) => draft,
            None => {
                policy::check(options, Task::Tensors, None)?;
                return stage_unchanged(&file, &name, source, store);
            }
        }
    };
    stage(draft, source, config, options, store, engine)
}

/// Writes the file of a text model, and makes its manifest.
fn stage(
    draft: Draft,
    source: &ImportSource,
    config: &Config,
    options: &ImportOptions,
    store: &ModelStore,
    engine: &dyn ImportEngine,
) -> Result<StagedModel> {
    let Draft { model, task, text, tokens_max, head, made } = draft;
    let width = model.graph.output[0].length(1).filter(|_| task == Task::Embedding);
    let mut card = Card {
        task,
        tokens_max,
        vocabulary_size: text.facts.vocabulary_size,
        dimensions: width.and_then(|width| width.try_into().ok()),
        head,
        policy: None,
        chat: text.chat_features(),
        end_tokens: Vec::new(),
        table: None,
        fuel: FuelFormula::default(),
        sources: BTreeMap::new(),
    };
    if let Some(written) = &options.policy {
        card.policy = Some(written.policy.clone());
        card.check().map_err(policy::invalid)?;
    }
    let mut notices = Vec::new();
    if task == Task::Generation {
        card.end_tokens = text::end_tokens(source, &text.files.tokenizer)?;
        notices.extend(generation::ignored_settings(source)?);
    }
    let licence = licence::read(source)?;

    let file = write(&text.files.to_head(), model, store)?;
    let checking = terminal::Task::new("checking the model");
    let written = open(&file)?;
    check_runnable(&written)?;
    let mut model =
        ModelHandle::from_file(written, &name_of(source, config, task, &made), &licence)?;

    let mut files = source.files_read();
    match made {
        DraftKind::ByRecipe { precision, fuel } => {
            model.manifest.origin = recipe::origin(source, task, precision, options);
            let sources = files.iter().map(|file| (file.name.clone(), file.sha256.to_string()));
            card = Card { fuel, sources: sources.collect(), ..card };
        }
        DraftKind::FromExport { other_files } => {
            files.extend(other_files);
            checking.detail("measuring its fuel");
            card.fuel = fuel::measure(&model.manifest, &card, &*engine.load(&model)?)?;
        }
    }
    // A job also pays for reading the card, which this number makes longer by at most 20 digits.
    let card_fuel = (card.to_bytes().len() as u64 + 20) * JSON_BYTE_FUEL;
    card.fuel.setup =
        card.fuel.setup.saturating_add(text.facts.text_fuel).saturating_add(card_fuel);
    card.check().map_err(unsupported)?;
    Ok(StagedModel { model: model.with_card(card.to_bytes())?, files, notices, file })
}

/// Copies an ONNX file, which gets the root that it has without an import.
fn stage_unchanged(
    onnx: &ModelFile,
    name: &str,
    source: &ImportSource,
    store: &ModelStore,
) -> Result<StagedModel> {
    let file = store.temporary_file()?;
    let copied = std::io::copy(&mut onnx.reader(), &mut file.as_file());
    copied.map_err(|error| failed(file.path(), &error))?;
    let stem = Path::new(name).file_stem().unwrap_or_default().to_string_lossy();
    let model = ModelHandle::from_file(open(&file)?, &label(&stem, ""), LICENCE_UNKNOWN)?;
    Ok(StagedModel { model, notices: Vec::new(), files: source.files_read(), file })
}

fn write(head: &[u8], model: ModelProto, store: &ModelStore) -> Result<NamedTempFile> {
    let total = model.file_bytes().saturating_add(head.len() as u64);
    if total > MODEL_BYTES_MAX {
        let text =
            format!("the model would have {total} bytes, and the limit is {MODEL_BYTES_MAX}");
        return Err(Problem::new(ErrorCode::ModelRefused, text)
            .hint("Choose a smaller model, or for a decoder fewer bits: --precision int4."));
    }
    let file = store.temporary_file()?;
    let mut writer = BufWriter::new(file.as_file());
    let mut done = 0;
    let writing = terminal::Task::bytes("writing the model", total);
    let mut write = |bytes: &[u8]| {
        done += bytes.len() as u64;
        writing.set(done);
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
fn name_of(source: &ImportSource, config: &Config, task: Task, made: &DraftKind) -> String {
    let family = Some(config.model_type()).filter(|family| !family.is_empty());
    let generic = format!("{} {task}", family.unwrap_or("text"));
    match made {
        DraftKind::ByRecipe { precision, .. } => {
            label(source.repository().unwrap_or(&generic), &format!(" ({precision})"))
        }
        DraftKind::FromExport { .. } => label(&generic, ""),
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

pub(crate) fn unsupported(why: impl fmt::Display) -> Problem {
    Problem::new(ErrorCode::ModelRefused, why)
        .hint("--task tensors imports an ONNX file as it is, for tensors instead of text.")
}
