//! `palisade model import`, `names` and `forget`: the models that this user has on this machine.

use std::sync::Arc;

use anyhow::Result;
use palisade_api::{Exit, printable};
use palisade_models::{ImportOptions, ImportSource, ModelStore, Pooling, Precision};
use palisade_protocol::digest::Digest;
use palisade_sdk::ProgressCallback;
use palisade_sdk::requests::{Task, WrittenPolicy};
use serde::Serialize;

use crate::context::Context;
use crate::models::card::CardDocument;
use crate::models::import::{import_as, with_precision};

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

pub(super) fn import(context: &Context, args: &ImportArgs) -> Result<Exit> {
    let output = context.output;
    let progress: ProgressCallback = Arc::new(move |text: &str| output.progress(&printable(text)));
    let source = ImportSource::open(&args.source, args.revision.as_deref(), &progress)?;
    let name = &args.name.clone().unwrap_or_else(|| source.default_name());
    let document = import_as(context, &source, name, &args.options(), &progress)?;
    output.document(&document, || document.to_text());
    Ok(Exit::Ok)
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
