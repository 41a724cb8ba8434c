//! What `model import` and `model show` print of a model's card and origin.

use std::collections::BTreeMap;

use palisade_models::Precision;
use palisade_protocol::manifest::{ModelManifest, ModelOrigin};
use palisade_sdk::proof::import_command;
use palisade_sdk::requests::{Card, ChatFeatures, Column, ColumnKind, Policy, Range, Row, Task};
use serde::Serialize;

/// It is the word of the model's author, so its strings are untrusted.
#[derive(Serialize)]
pub(crate) struct CardDocument {
    pub(crate) task: Task,
    pub(crate) tokens_max: Option<u32>,
    labels: Option<Vec<String>>,
    /// Null unless it is a model of tables.
    columns: Option<Vec<Column>>,
    /// The numbers that a column takes, by its name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    ranges: BTreeMap<String, Range>,
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<Policy>,
    #[serde(skip_serializing_if = "Option::is_none")]
    baseline: Option<Row>,
    /// Null without a chat template.
    chat: Option<ChatFeatures>,
    /// The SHA-256 of each file that the import has read, by its path.
    sources: BTreeMap<String, String>,
    /// Null for a model that came as an ONNX file.
    pub(crate) precision: Option<String>,
    origin: Option<OriginDocument>,
}

#[derive(Serialize)]
struct OriginDocument {
    repository: String,
    commit: String,
    recipe: u32,
    options: Vec<String>,
    /// Gives the same root if the origin is true.
    command: Option<String>,
}

impl CardDocument {
    pub(crate) fn of(model: &ModelManifest) -> Self {
        let card = Card::from_bytes(&model.card);
        let card = card.as_ref();
        let table = card.and_then(|card| card.table.as_ref());
        let labels = card.and_then(|card| card.head.as_ref()).map(|head| &head.labels);
        let labels = labels.or(table.map(|table| &table.labels));
        Self {
            task: card.map_or(Task::Tensors, |card| card.task),
            tokens_max: card.filter(|_| table.is_none()).map(|card| card.tokens_max),
            labels: labels.filter(|labels| !labels.is_empty()).cloned(),
            columns: table.map(|table| table.columns.clone()),
            ranges: table.into_iter().flat_map(|table| table.ranges.clone()).collect(),
            policy: card.and_then(|card| card.policy.clone()),
            baseline: table.and_then(|table| table.baseline.clone()),
            chat: card.and_then(|card| card.chat),
            sources: card.map(|card| card.sources.clone()).unwrap_or_default(),
            precision: card.and_then(|_| precision_of(model)),
            origin: model.origin.clone().map(OriginDocument::from),
        }
    }

    /// Keys, and values that are not yet escaped.
    pub(crate) fn rows(&self) -> Vec<(&'static str, String)> {
        let mut rows = vec![("task", self.task.to_string())];
        rows.extend(self.tokens_max.map(|max| ("context", format!("{max} tokens"))));
        rows.extend(self.precision.clone().map(|precision| ("precision", precision)));
        rows.extend(self.labels.iter().map(|labels| ("labels", labels.join(", "))));
        rows.extend(self.columns().map(|column| ("column", column)));
        rows.extend(self.policy_rows());
        if let Some(ChatFeatures { thinks, calls_tools, .. }) = self.chat {
            let features = [(true, "yes"), (thinks, ", thinks"), (calls_tools, ", calls tools")];
            rows.push((
                "chat",
                features.iter().filter_map(|(has, name)| has.then_some(*name)).collect(),
            ));
        }
        let source = |(name, sha256)| ("stated source", format!("{sha256}  {name}"));
        rows.extend(self.sources.iter().map(source));
        if let Some(OriginDocument { recipe, options, command, .. }) = &self.origin {
            rows.push(("recipe", [&[recipe.to_string()], &options[..]].concat().join(" ")));
            rows.extend(command.clone().map(|command| ("check the root", command)));
        }
        rows
    }

    /// Each column with the values that it takes, not yet escaped.
    pub(crate) fn columns(&self) -> impl Iterator<Item = String> {
        self.columns.iter().flatten().map(|column| describe(column, self.ranges.get(&column.name)))
    }

    /// The whole policy and baseline, as part of [`Self::rows`]. Nothing is shortened, because each
    /// value can change a decision or its reasons.
    pub(crate) fn policy_rows(&self) -> Vec<(&'static str, String)> {
        let policy = self.policy.iter().map(|policy| ("policy", policy.to_string()));
        let values = self.baseline.iter().flatten();
        policy
            .chain(values.map(|(column, value)| ("baseline", format!("{column}: {value}"))))
            .collect()
    }

    /// What `palisade run` takes after the model.
    pub(crate) const fn example_input(&self) -> &'static str {
        match self.task {
            Task::Tensors => "FILE.npy",
            Task::Reranking => "QUERY DOCUMENT...",
            Task::Table => "FILE.csv",
            _ => "TEXT",
        }
    }
}

fn describe(Column { name, kind, missing }: &Column, range: Option<&Range>) -> String {
    let values = match kind {
        ColumnKind::Number => range.map_or_else(|| "a number".to_owned(), Range::to_string),
        ColumnKind::Boolean => "true or false".to_owned(),
        ColumnKind::Category { categories } => {
            Vec::from_iter(categories.iter().map(ToString::to_string)).join(", ")
        }
    };
    format!("{name}: {values}{}", if *missing { ", or null" } else { "" })
}

/// A model from a folder has no origin, but the import ends every name with the precision.
fn precision_of(model: &ModelManifest) -> Option<String> {
    let names = [Precision::F32, Precision::Int8, Precision::Int4].map(|it| it.to_string());
    names.into_iter().find(|name| model.name.ends_with(&format!(" ({name})")))
}

impl From<ModelOrigin> for OriginDocument {
    fn from(origin: ModelOrigin) -> Self {
        let command = import_command(&origin);
        let ModelOrigin { repository, commit, recipe, options, .. } = origin;
        Self { repository, commit, recipe, options, command }
    }
}
