//! `palisade model import`, `names` and `remove`: the models that this user has on this machine.

use std::sync::Arc;

use anyhow::Result;
use palisade_api::{Exit, printable};
use palisade_models::{ImportOptions, Kind, Pooling, Source, Store};
use palisade_sdk::Progress;
use serde::Serialize;

use crate::cmd::Context;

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
    /// ONNX file within the source; onnx/model.onnx, model.onnx or the only one by default.
    #[arg(long, value_name = "PATH")]
    file: Option<String>,
    /// What to import the model as; recognised from its inputs and outputs by default.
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
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum TaskArg {
    Embedding,
    Generation,
    Onnx,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum PoolingArg {
    Mean,
    Cls,
}

/// The output of `model import`.
#[derive(Serialize)]
struct ImportDocument<'a> {
    schema: &'static str,
    name: &'a str,
    root: String,
    task: &'static str,
    size: u64,
    tokens_max: Option<u32>,
    commit: Option<&'a str>,
    file: String,
}

/// The output of `model names` and `model remove`.
#[derive(Serialize)]
struct NamesDocument {
    schema: &'static str,
    models: Vec<NameDocument>,
}

#[derive(Serialize)]
struct NameDocument {
    name: String,
    root: String,
}

pub(super) fn import(context: &Context, args: &ImportArgs) -> Result<Exit> {
    let output = context.output;
    let progress: Progress = Arc::new(move |text: &str| output.progress(&printable(text)));
    let source = Source::open(&args.source, args.revision.as_deref(), &progress)?;
    let name = &args.name.clone().unwrap_or_else(|| source.default_name());
    Store::check_name(name)?;
    let options = ImportOptions {
        kind: args.task.map(|task| match task {
            TaskArg::Embedding => Kind::Embedding,
            TaskArg::Generation => Kind::Generation,
            TaskArg::Onnx => Kind::Onnx,
        }),
        file: args.file.clone(),
        pooling: args.pooling.map(|pooling| match pooling {
            PoolingArg::Mean => Pooling::Mean,
            PoolingArg::Cls => Pooling::Cls,
        }),
        pooling_from: args.pooling_from.clone(),
        tokens_max: args.tokens_max,
    };
    let imported = palisade_models::import(&source, &options, &progress)?;
    let (store, root) = (Store::of_user(), imported.model.root());
    let before = store.root_of(name).ok().filter(|before| *before != root);
    store.add(name, &imported)?;
    if let Some(before) = before {
        output.notice(&format!("{name} stood for {before} until now"));
    }
    let document = ImportDocument {
        schema: "palisade.model-import/1",
        name,
        root: root.to_string(),
        task: imported.kind().name(),
        size: imported.model.manifest.file.size,
        tokens_max: imported.text_config().map(|config| config.tokens_max),
        commit: source.commit(),
        file: store.file_of(&root).display().to_string(),
    };
    output.document(&document, || {
        let tokens = document.tokens_max.map(|max| format!(", a context of {max} tokens"));
        let (task, size, tokens) = (document.task, document.size, tokens.unwrap_or_default());
        format!("{root}  {name}\n{task} model, {size} bytes{tokens}\nnext: palisade-gateway")
    });
    Ok(Exit::Ok)
}

pub(super) fn names(context: &Context) -> Exit {
    let entries = Store::of_user().list().into_iter();
    let models =
        entries.map(|entry| NameDocument { name: entry.name, root: entry.root.to_string() });
    let document = NamesDocument { schema: "palisade.model-names/1", models: models.collect() };
    context.output.document(&document, || {
        let lines = document.models.iter().map(|model| format!("{}  {}", model.root, model.name));
        let lines: Vec<String> = lines.collect();
        if lines.is_empty() { "none".to_owned() } else { lines.join("\n") }
    });
    Exit::Ok
}

pub(super) fn remove(context: &Context, name: &str) -> Result<Exit> {
    let root = Store::of_user().remove(name)?.to_string();
    let models = vec![NameDocument { name: name.to_owned(), root }];
    let document = NamesDocument { schema: "palisade.model-remove/1", models };
    context.output.document(&document, || format!("removed {name}"));
    Ok(Exit::Ok)
}
