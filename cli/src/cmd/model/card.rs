//! What `model import` and `model show` print of a model's card.

use palisade_models::Kind;
use palisade_protocol::manifest::ModelManifest;
use palisade_sdk::proof::{Card, Origin, SourceFile, Task};
use serde::Serialize;

/// It is the word of the model's author, so its strings are untrusted.
#[derive(Serialize)]
pub(super) struct CardDocument {
    pub(super) task: &'static str,
    /// Null for a model that came as an ONNX file, as is `origin`.
    pub(super) precision: Option<&'static str>,
    labels: Option<Vec<String>>,
    origin: Option<OriginDocument>,
}

#[derive(Serialize)]
struct OriginDocument {
    /// Empty for a folder, as is the commit.
    repository: String,
    commit: String,
    recipe: u32,
    options: Vec<String>,
    files: Vec<FileDocument>,
    /// Gives the same root if the origin is true. Null for a folder.
    command: Option<String>,
}

#[derive(Serialize)]
struct FileDocument {
    name: String,
    sha256: String,
}

impl CardDocument {
    pub(super) fn of(model: &ModelManifest) -> Self {
        let Some(Card { task, head, origin, .. }) = Card::from_bytes(&model.card) else {
            return Self { task: Kind::Onnx.name(), precision: None, labels: None, origin: None };
        };
        Self {
            task: task.name(),
            precision: origin.as_ref().map(|origin| origin.precision.name()),
            labels: head.map(|head| head.labels),
            origin: origin.map(|origin| OriginDocument::new(origin, task)),
        }
    }

    /// Keys, and values that are not yet escaped.
    pub(super) fn rows(&self) -> Vec<(&'static str, String)> {
        let mut rows = vec![("task", self.task.to_owned())];
        rows.extend(self.precision.map(|precision| ("precision", precision.to_owned())));
        rows.extend(self.labels.iter().map(|labels| ("labels", labels.join(", "))));
        if let Some(OriginDocument { recipe, options, files, command, .. }) = &self.origin {
            rows.push(("recipe", [&[recipe.to_string()], &options[..]].concat().join(" ")));
            rows.extend(
                files
                    .iter()
                    .map(|file| ("stated source", format!("{}  {}", file.sha256, file.name))),
            );
            rows.extend(command.clone().map(|command| ("check the root", command)));
        }
        rows
    }
}

impl OriginDocument {
    fn new(origin: Origin, task: Task) -> Self {
        let command = origin.import_command(task);
        let Origin { repository, commit, recipe, options, files, .. } = origin;
        let file = |SourceFile { name, sha256 }| FileDocument { name, sha256: sha256.to_string() };
        Self {
            repository,
            commit,
            recipe,
            options,
            files: files.into_iter().map(file).collect(),
            command,
        }
    }
}
