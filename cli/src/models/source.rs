//! Finds the model that a command's argument names, and imports it if necessary.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_models::{ImportOptions, ImportSource, ModelStore};
use palisade_protocol::digest::sha256;
use palisade_sdk::{LICENCE_UNKNOWN, ModelHandle, ProgressCallback, Transport};

use super::import::import_as;
use crate::context::Context;

pub(crate) const MODEL_HELP: &str = "A model on Hugging Face (OWNER/NAME) or a folder, which \
    is imported when it is first used; an .onnx file; the name of an imported model; a member's listing \
    such as audit.example/toxic-bert; or the root of a registered model";

/// Without `nodes`, only a model whose file this machine has or can import is found.
///
/// Listings, roots and imported names come before paths, so a file in the working directory cannot pose
/// as one of them.
pub(crate) fn open(
    context: &Context,
    text: &str,
    nodes: Option<&Transport>,
) -> Result<ModelHandle> {
    let store = ModelStore::of_user();
    let path = Path::new(text);
    let is_onnx = text.ends_with(".onnx");
    if let (Ok(listing), Some(nodes), false) = (text.parse(), nodes, is_onnx) {
        return Ok(store.load_listed(nodes, &listing)?);
    }
    let unknown = match (store.root_of(text), nodes) {
        (Ok(root), Some(nodes)) if !store.contains(&root) => {
            return Ok(ModelHandle::registered(nodes, &root)?);
        }
        (Ok(root), _) => return Ok(store.load(&root)?),
        (Err(unknown), _) => unknown,
    };
    if !path.is_dir() && (is_onnx || path.exists()) {
        return Ok(read_file(text, None, LICENCE_UNKNOWN)?);
    }
    if !path.exists() {
        check_repository(text, unknown)?;
    }
    let output = context.output;
    let progress: ProgressCallback = Arc::new(move |text: &str| output.progress(&printable(text)));
    let source = ImportSource::open(text, None, &progress)?;
    let name = source.repository().map_or_else(|| name_of_folder(&source, path), str::to_owned);
    if store.root_of(&name).is_err() {
        import_as(context, &source, &name, &ImportOptions::default(), &progress)?;
    }
    Ok(store.load(&store.root_of(&name)?)?)
}

/// Keeps a mistyped path or name from being looked up on Hugging Face, where anybody could have taken it.
fn check_repository(text: &str, unknown: Problem) -> Result<(), Problem> {
    let Some((owner, _)) = text.split_once('/') else { return Err(unknown) };
    if let Some(name) = text.strip_prefix("https://huggingface.co/") {
        return Err(unknown.hint(format!("Name it without the address: {}", printable(name))));
    }
    match (ModelStore::check_name(text), owner.is_empty() || Path::new(owner).is_dir()) {
        (Ok(()), false) => Ok(()),
        (Ok(()), true) => {
            Err(Problem::new(ErrorCode::FileUnreadable, format!("{text} does not exist")).hint(
                format!("Check the path. If it is on Hugging Face: palisade model import {text}"),
            ))
        }
        (Err(_), true) => refuse!(ErrorCode::FileUnreadable, "{text} does not exist"),
        (Err(_), false) => Err(unknown),
    }
}

/// The folder's name with a fingerprint of its files' metadata. An unchanged folder is therefore not read
/// again, a changed one is, and neither replaces a model to which the user has given a name.
fn name_of_folder(source: &ImportSource, folder: &Path) -> String {
    // `palisade run . TEXT` saves its proofs in the folder.
    let files = source.names().filter(|name| !name.starts_with("proof"));
    let stamps = files.filter_map(|name| {
        let file = folder.join(name).metadata().ok()?;
        Some((name, file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
    });
    let fingerprint = sha256(format!("{:?}", Vec::from_iter(stamps)).as_bytes()).to_string();
    let name = format!("{}-{fingerprint:.12}", source.default_name());
    if ModelStore::check_name(&name).is_ok() { name } else { format!("folder-{fingerprint:.12}") }
}

/// Reads and hashes an ONNX file.
pub(crate) fn read_file(
    path: &str,
    name: Option<&str>,
    licence: &str,
) -> palisade_sdk::Result<ModelHandle> {
    palisade_models::read_runnable(path.as_ref(), name, licence).map_err(|problem| {
        if path.ends_with(".onnx") || problem.code != ErrorCode::ModelRefused {
            return problem;
        }
        let hint = format!(
            "{} was taken for the model, which comes before its input. {}",
            printable(path),
            problem.hint
        );
        problem.hint(hint)
    })
}
