//! `palisade model import`, `names` and `forget`: the models that this user has on this machine.

use std::sync::Arc;

use anyhow::Result;
use palisade_api::{Exit, Problem, printable};
use palisade_models::{
    ImportEngine as _, ImportOptions, ImportSource, ModelStore, Pooling, Precision, SourceFile,
    trial_answer,
};
use palisade_protocol::digest::Digest;
use palisade_sdk::requests::{Task, WrittenPolicy};
use palisade_sdk::{ModelHandle, ProgressCallback};
use serde::Serialize;

use super::card::CardDocument;
use crate::cmd::Context;
use crate::local::{self, LocalEngine};

#[derive(clap::Args, Debug)]
pub(crate) struct ImportArgs {
    /// A repository on Hugging Face (OWNER/NAME), a folder, or an .onnx file.
    source: String,
    /// Name for the model on this machine; that of the source by default. It does not change the root.
    #[arg(long)]
    name: Option<String>,
    /// Branch, tag or commit of the repository; main by default.
    #[arg(long)]
    revision: Option<String>,
    /// How to store the weights of safetensors; int8 for decoders by default, and always f32 for encoders.
    #[arg(long, value_enum, conflicts_with = "file")]
    precision: Option<PrecisionArg>,
    /// Version of the rules that turn safetensors into a model; the newest by default.
    #[arg(long, value_name = "N", conflicts_with = "file")]
    recipe: Option<u32>,
    /// ONNX file within the source, instead of its safetensors. Without those, onnx/model.onnx,
    /// model.onnx or the only one by default.
    #[arg(long, value_name = "PATH")]
    file: Option<String>,
    /// What to import the model as; recognised from its files by default.
    #[arg(long, value_enum)]
    task: Option<TaskArg>,
    /// Pool embeddings like this and normalise them, whatever the source's configuration says.
    #[arg(long, value_enum)]
    pooling: Option<PoolingArg>,
    /// Take pooling and length limit from this repository or folder, of which the source is an export.
    #[arg(long, value_name = "SOURCE", conflicts_with = "pooling")]
    pooling_from: Option<String>,
    /// The most tokens of one text; as the source's configuration says by default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    tokens_max: Option<u32>,
    /// Leave out the chat template. The model then completes texts, but does not chat.
    #[arg(long)]
    no_chat_template: bool,
    /// Make a text classifier decide: a label, and bands on its score with their lower limits, from the
    /// most favourable to the least, such as toxic:keep=0,remove=0.8.
    #[arg(long, value_name = "LABEL:BAND=FROM,...")]
    policy: Option<WrittenPolicy>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum PrecisionArg {
    F32,
    Int8,
    Int4,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum TaskArg {
    Embedding,
    Generation,
    Classification,
    Reranking,
    TokenClassification,
    #[value(alias = "onnx")]
    Tensors,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum PoolingArg {
    Mean,
    Cls,
    LastToken,
}

impl ImportArgs {
    fn options(&self) -> ImportOptions {
        ImportOptions {
            task: self.task.map(|task| match task {
                TaskArg::Embedding => Task::Embedding,
                TaskArg::Generation => Task::Generation,
                TaskArg::Classification => Task::Classification,
                TaskArg::Reranking => Task::Reranking,
                TaskArg::TokenClassification => Task::TokenClassification,
                TaskArg::Tensors => Task::Tensors,
            }),
            precision: self.precision.map(|precision| match precision {
                PrecisionArg::F32 => Precision::F32,
                PrecisionArg::Int8 => Precision::Int8,
                PrecisionArg::Int4 => Precision::Int4,
            }),
            recipe: self.recipe,
            file: self.file.clone(),
            pooling: self.pooling.map(|pooling| match pooling {
                PoolingArg::Mean => Pooling::Mean,
                PoolingArg::Cls => Pooling::Cls,
                PoolingArg::LastToken => Pooling::LastToken,
            }),
            pooling_from: self.pooling_from.clone(),
            tokens_max: self.tokens_max,
            no_chat_template: self.no_chat_template,
            policy: self.policy.clone(),
        }
    }
}

/// The output of `model import`.
#[derive(Serialize)]
pub(super) struct ImportDocument<'a> {
    schema: &'static str,
    name: &'a str,
    root: String,
    #[serde(flatten)]
    card: CardDocument,
    licence: String,
    size: u64,
    commit: Option<&'a str>,
    file: String,
    /// The files of the source that went into the model.
    embedded: Vec<EmbeddedDocument>,
    /// Null for a model that takes no text, and if this host cannot run the model.
    trial: Option<String>,
    /// The publisher's settings that are not applied.
    notices: Vec<String>,
}

#[derive(Serialize)]
struct EmbeddedDocument {
    name: String,
    bytes: u64,
    sha256: String,
}

impl From<&SourceFile> for EmbeddedDocument {
    fn from(file: &SourceFile) -> Self {
        Self { name: file.name.clone(), bytes: file.bytes, sha256: file.sha256.to_string() }
    }
}

impl ImportDocument<'_> {
    fn to_text(&self) -> String {
        let Self { root, name, card, licence, size, .. } = self;
        let tokens = card.tokens_max.map(|max| format!(", a context of {max} tokens"));
        let mut lines = vec![
            format!("{root}  {}", with_precision(name, card.precision.as_deref())),
            format!(
                "{} model, {size} bytes{}, licence {licence}",
                card.task,
                tokens.unwrap_or_default()
            ),
            "made from these files, which others can read once it is pushed or used in a job:"
                .to_owned(),
        ];
        let file =
            |file: &EmbeddedDocument| format!("{:>12} B  {}", file.bytes, printable(&file.name));
        lines.extend(self.embedded.iter().map(file));
        lines.extend(card.columns().map(|column| format!("column {}", printable(&column))));
        let policy_row = |(key, value): (_, String)| format!("{key} {}", printable(&value));
        lines.extend(card.policy_rows().into_iter().map(policy_row));
        lines.extend(self.trial.iter().map(|answer| format!("trial: {answer}")));
        let route = match card.task {
            Task::Tensors => format!("/v2/models/{name}/infer"),
            Task::Embedding => "/v1/embeddings".to_owned(),
            Task::Generation => "/v1/chat/completions or /v1/completions".to_owned(),
            Task::Classification | Task::TokenClassification => format!("/models/{name}"),
            Task::Reranking => "/v2/rerank".to_owned(),
            Task::Table => format!("/v1/models/{name}:predict"),
        };
        lines.push(format!("the gateway serves it at POST {route}"));
        lines.join("\n") + &format!("\nnext: palisade run {name} {}", card.example_input())
    }
}

/// The output of `model list --local` and `model remove --local`.
#[derive(Serialize)]
struct NamesDocument {
    schema: &'static str,
    models: Vec<NameDocument>,
}

#[derive(Serialize)]
struct NameDocument {
    name: String,
    root: String,
    precision: Option<String>,
}

impl NameDocument {
    fn new(store: &ModelStore, name: String, root: &Digest) -> Self {
        let precision =
            store.manifest(root).ok().and_then(|model| CardDocument::of(&model).precision);
        Self { name, root: root.to_string(), precision }
    }
}

fn with_precision(name: &str, precision: Option<&str>) -> String {
    precision.map_or_else(|| name.to_owned(), |precision| format!("{name} ({precision})"))
}

pub(super) fn import(context: &Context, args: &ImportArgs) -> Result<Exit> {
    let output = context.output;
    let progress: ProgressCallback = Arc::new(move |text: &str| output.progress(&printable(text)));
    let source = ImportSource::open(&args.source, args.revision.as_deref(), &progress)?;
    let name = &args.name.clone().unwrap_or_else(|| source.default_name());
    let document = import_as(context, &source, name, &args.options(), &progress)?;
    output.document(&document, || document.to_text());
    Ok(Exit::Ok)
}

/// Imports a model, tries it, and stores it under `name`.
pub(super) fn import_as<'a>(
    context: &Context,
    source: &'a ImportSource,
    name: &'a str,
    options: &ImportOptions,
    progress: &ProgressCallback,
) -> Result<ImportDocument<'a>> {
    ModelStore::check_name(name)?;
    let store = ModelStore::of_user();
    let output = context.output;
    let engine = LocalEngine::new(output);
    let staged = palisade_models::import(source, options, &store, &engine, progress)?;
    for notice in &staged.notices {
        output.notice(&printable(notice));
    }
    let model = &staged.model;
    let trial = trial(context, &engine, model)?;
    let root = model.root();
    let document = ImportDocument {
        schema: "palisade.model-import/1",
        name,
        root: root.to_string(),
        card: CardDocument::of(&model.manifest),
        licence: model.manifest.licence.clone(),
        size: model.manifest.file.size,
        commit: source.commit(),
        file: store.file_of(&root).display().to_string(),
        embedded: staged.files.iter().map(Into::into).collect(),
        trial,
        notices: staged.notices.clone(),
    };
    let before = store.root_of(name).ok().filter(|before| *before != root);
    store.add(name, staged)?;
    if let Some(before) = before {
        output.notice(&format!("{name} stood for {before} until now"));
    }
    Ok(document)
}

/// A text model's answer in one line, so that nobody pays to publish a model that cannot answer. `None`,
/// after a notice, if this host cannot run the model: validators still can.
fn trial(context: &Context, engine: &LocalEngine, model: &ModelHandle) -> Result<Option<String>> {
    if model.card().is_none_or(|card| card.task == Task::Table) {
        return Ok(None);
    }
    if let Err(Problem { detail, .. }) = local::check_host(model) {
        context.output.notice(&format!("the model is imported without a trial answer: {detail}"));
        return Ok(None);
    }
    context.output.progress("computing a trial answer");
    Ok(Some(trial_answer(model, &*engine.load(model)?)?))
}

pub(super) fn names(context: &Context) -> Exit {
    let store = ModelStore::of_user();
    let models =
        store.list().into_iter().map(|entry| NameDocument::new(&store, entry.name, &entry.root));
    let document = NamesDocument { schema: "palisade.model-names/1", models: models.collect() };
    context.output.document(&document, || {
        let lines = document.models.iter().map(|model| {
            format!("{}  {}", model.root, with_precision(&model.name, model.precision.as_deref()))
        });
        let lines: Vec<String> = lines.collect();
        if lines.is_empty() {
            "no model is imported on this machine".to_owned()
        } else {
            lines.join("\n")
        }
    });
    Exit::Ok
}

pub(super) fn forget(context: &Context, name: &str) -> Result<Exit> {
    let store = ModelStore::of_user();
    let models = vec![NameDocument::new(&store, name.to_owned(), &store.root_of(name)?)];
    store.remove(name)?;
    let document = NamesDocument { schema: "palisade.model-forget/1", models };
    context.output.document(&document, || format!("removed {name} from this machine's imports"));
    Ok(Exit::Ok)
}
