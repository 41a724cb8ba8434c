//! Imports a model into the store of this machine.

use anyhow::Result;
use palisade_api::{Problem, printable};
use palisade_models::{
    ImportEngine as _, ImportOptions, ImportSource, ModelStore, SourceFile, trial_answer,
};
use palisade_sdk::requests::Task;
use palisade_sdk::{ModelHandle, ProgressCallback};
use serde::Serialize;

use super::card::CardDocument;
use crate::context::Context;
use crate::local::{self, LocalEngine};

/// The output of `model import`.
#[derive(Serialize)]
pub(crate) struct ImportDocument<'a> {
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
    pub(crate) fn to_text(&self) -> String {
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

pub(crate) fn with_precision(name: &str, precision: Option<&str>) -> String {
    precision.map_or_else(|| name.to_owned(), |precision| format!("{name} ({precision})"))
}

/// Imports a model, tries it, and stores it under `name`.
pub(crate) fn import_as<'a>(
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
