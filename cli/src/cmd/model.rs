//! `palisade model …`: runs ONNX models locally, uploads them to a node and lists stored models.
//!
//! A model is stored as its ONNX file plus a manifest, which lists the hashes of the file and the
//! model's name, licence, inputs and outputs. Its root, a hash derived from the manifest,
//! identifies the model, so the same file under another name is another model.
//! `palisade job` also uses the upload and download functions of this module.

mod run;

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::{ErrorCode, Exit, Problem, printable, refuse};
use clap::Subcommand;
use keystore::file::read_user_file;
use protocol::codec::{decode_canonical, encode};
use protocol::digest::Digest;
use protocol::limits::MODEL_BYTES_MAX;
use protocol::manifest::{
    CHUNK_BYTES, FileDigest, InputManifest, LABEL_BYTES_MAX, MANIFEST_VERSION, ModelKind,
    ModelManifest, OutputSpec,
};
use protocol::params::Params;
use protocol::result::Dtype;
use runner::{describe, external};
use serde_json::{Value, json};

use super::Context;
use super::chain::{key_value_lines, list_lines};
use crate::client::node_client::NodeClient;
use crate::client::{ApiClient, number, text};

/// SPDX's expression for a licence that is not stated.
pub(crate) const LICENCE_UNKNOWN: &str = "NOASSERTION";
/// Minimum number of digits to select a model by the start of its root.
const ROOT_PREFIX_MIN: usize = 4;

#[derive(Subcommand, Debug)]
pub(crate) enum ModelCommand {
    /// Run an ONNX file on this machine as a validator would, without a node or a chain.
    Run(run::RunArgs),
    /// Upload an ONNX file with its external data to a node. Anybody can then download it.
    Put {
        /// ONNX file to upload.
        file: PathBuf,
        /// Display name of the model; the file name by default.
        #[arg(long)]
        name: Option<String>,
        /// Licence of the model as an SPDX expression.
        #[arg(long, default_value = LICENCE_UNKNOWN)]
        licence: String,
    },
    /// List the models that the node stores.
    List,
    /// Show inputs, outputs and licence of a model.
    Show {
        /// Root of the model, a prefix of it, or its name.
        model: String,
    },
}

pub(crate) fn run(context: &Context, command: &ModelCommand) -> Result<Exit> {
    match command {
        ModelCommand::Run(args) => return run::run(context, args),
        ModelCommand::Put { file, name, licence } => {
            let (manifest, bytes) = read_model(file, name.as_deref(), licence)?;
            let node = context.node_client()?;
            check_size(&node.chain()?.genesis.params, &manifest)?;
            upload_model(context, &node, &manifest, &bytes)?;
            let root = manifest.root();
            let document = json!({
                "schema": "palisade.model-put/1", "root": root.to_string(),
                "name": manifest.name, "size": manifest.file.size,
            });
            context.output.document(&document, || {
                format!(
                    "{root}  {}\nnext: palisade job submit --model {root} --input FILE.npy",
                    printable(&manifest.name)
                )
            });
        }
        ModelCommand::List => {
            let value = fetch_models(&context.node_client()?)?;
            context.output.document(&value, || format_models(&value));
        }
        ModelCommand::Show { model } => {
            let node = context.node_client()?;
            let root = find_root(&node, model)?;
            let mut value = node.api.get(&format!("/v1/models/{root}"))?;
            value["schema"] = json!("palisade.model/1");
            context.output.document(&value, || {
                let mut shown = value.clone();
                if let Some(map) = shown.as_object_mut() {
                    map.remove("manifest");
                }
                key_value_lines(&shown)
            });
        }
    }
    Ok(Exit::Ok)
}

/// Fetches the list of all models that a node stores, page by page.
fn fetch_models(node: &NodeClient) -> Result<Value> {
    let mut path = "/v1/models?limit=100".to_owned();
    let mut models = Vec::new();
    loop {
        let page = node.api.get(&path)?;
        models.extend(page["models"].as_array().into_iter().flatten().cloned());
        let Some(after) = page["after"].as_str() else {
            return Ok(json!({"schema": "palisade.models/1", "models": models}));
        };
        path = format!("/v1/models?limit=100&after={after}");
    }
}

/// Formats models as lines of text. Names come from the uploader and are escaped.
fn format_models(value: &Value) -> String {
    list_lines(value, "models", |row| {
        format!(
            "{}  {:>10} B  {}",
            text(row, "root"),
            number(row, "size"),
            printable(text(row, "name"))
        )
    })
}

/// Reads an ONNX file with its external data, and creates its manifest.
pub(crate) fn read_model(
    path: &Path,
    name: Option<&str>,
    licence: &str,
) -> Result<(ModelManifest, Vec<u8>)> {
    let bytes = read_user_file(path, MODEL_BYTES_MAX, ErrorCode::ModelRefused)?;
    let bytes = external::inline_external_data(path, bytes)
        .map_err(|error| Problem::new(ErrorCode::ModelRefused, printable(&error.to_string())))?;
    let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let name = name.map_or(stem, str::to_owned);
    let manifest = describe::create_manifest(&bytes, &name, licence, describe::FREE_AXIS_MAX)
        .map_err(|error| Problem::new(ErrorCode::ModelRefused, printable(&error.to_string())))?;
    Ok((manifest, bytes))
}

/// Rejects a model that is larger than the chain allows.
pub(crate) fn check_size(params: &Params, model: &ModelManifest) -> Result<()> {
    let (bytes, max) = (model.file.size, params.model_bytes_max);
    if bytes > max {
        refuse!(ErrorCode::ModelRefused, "a file of {bytes} bytes, this chain allows {max}");
    }
    Ok(())
}

/// Creates the manifest and file of a model for the probe engine, which tests the sandbox on local
/// chains by attacking it. The file contains only the name of the attack.
pub(crate) fn attack_model(name: &str) -> (ModelManifest, Vec<u8>) {
    let bytes = name.as_bytes().to_vec();
    let manifest = ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Probe,
        name: format!("probe/{name}").chars().take(LABEL_BYTES_MAX).collect(),
        licence: "Apache-2.0".to_owned(),
        file: FileDigest::of(&bytes),
        inputs: Vec::new(),
        outputs: vec![OutputSpec {
            name: "none".to_owned(),
            dtype: Some(Dtype::U8),
            rank: Some(0),
        }],
    };
    (manifest, bytes)
}

/// Uploads a model to the node.
pub(crate) fn upload_model(
    context: &Context,
    node: &NodeClient,
    manifest: &ModelManifest,
    bytes: &[u8],
) -> Result<()> {
    node.request_as_wallet(|api| upload(context, api, &encode(manifest), bytes))
}

/// Uploads the input of a job to the node.
pub(crate) fn upload_input(
    context: &Context,
    node: &NodeClient,
    manifest: &InputManifest,
    bytes: &[u8],
) -> Result<()> {
    node.request_as_wallet(|api| upload(context, api, &encode(manifest), bytes))
}

/// Bytes between two progress messages of an upload; must be a multiple of `CHUNK_BYTES`.
const PROGRESS_BYTES: usize = 32 << 20;

/// Uploads a file and its manifest. The node answers a manifest with the chunks that this account
/// still has to upload, and stores the manifest only if there are none. So the manifest is sent
/// again after those chunks.
fn upload(context: &Context, api: &ApiClient, manifest: &[u8], bytes: &[u8]) -> Result<()> {
    let path = "/v1/blobs/manifests";
    let missing = missing_chunks(&api.post(path, manifest)?)?;
    if missing.is_empty() {
        return Ok(());
    }
    let mut sent = 0_usize;
    for chunk in bytes.chunks(CHUNK_BYTES) {
        let digest = protocol::digest::sha256(chunk);
        if missing.contains(&digest) {
            api.put(&format!("/v1/blobs/{digest}"), chunk)?;
        }
        sent += chunk.len();
        if sent.is_multiple_of(PROGRESS_BYTES) {
            let text = format!("{} of {} MiB sent", sent >> 20, bytes.len() >> 20);
            context.output.progress(&text);
        }
    }
    context.output.progress(&format!("{} chunks sent to {}", missing.len(), api.base()));
    match missing_chunks(&api.post(path, manifest)?)?.len() {
        0 => Ok(()),
        left => {
            refuse!(ErrorCode::BlobMissing, "{left} chunks are still missing after sending them")
        }
    }
}

/// The hashes of the chunks that are still to be uploaded, from the node's response to a manifest.
fn missing_chunks(response: &Value) -> Result<Vec<Digest>> {
    let list = response["missing"].as_array().into_iter().flatten();
    list.map(|item| {
        let digest = item.as_str().and_then(|text| text.parse().ok());
        digest.ok_or_else(|| {
            Problem::new(ErrorCode::ApiBadRequest, "`missing` is not a list of hashes").into()
        })
    })
    .collect()
}

/// Finds the root of a stored model by its name or the first digits of the root.
pub(crate) fn find_root(node: &NodeClient, model: &str) -> Result<Digest> {
    if let Ok(root) = model.parse() {
        return Ok(root);
    }
    let value = fetch_models(node)?;
    let mut matches = value["models"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|row| matches_name_or_root(row, model))
        .filter_map(|row| text(row, "root").parse::<Digest>().ok());
    match (matches.next(), matches.next()) {
        (Some(root), None) => Ok(root),
        (Some(_), Some(_)) => {
            refuse!(ErrorCode::ModelUnknown, "{model} matches several models; give the root")
        }
        (None, _) => refuse!(ErrorCode::ModelUnknown, "{model}"),
    }
}

/// Whether a row of the list of models has this name, or a root that starts with these digits.
fn matches_name_or_root(row: &Value, model: &str) -> bool {
    let is_prefix = || text(row, "root").starts_with(&model.to_ascii_lowercase());
    text(row, "name") == model || (model.len() >= ROOT_PREFIX_MIN && is_prefix())
}

/// Downloads the manifest of a model and verifies it against its root.
pub(crate) fn fetch_manifest(node: &NodeClient, root: &Digest) -> Result<ModelManifest> {
    let value = node.api.get(&format!("/v1/models/{root}"))?;
    let bytes = hex::decode(text(&value, "manifest")).unwrap_or_default();
    let manifest: ModelManifest = decode_canonical(&bytes)
        .map_err(|error| Problem::new(ErrorCode::ApiBadRequest, format!("manifest: {error}")))?;
    if manifest.root() != *root {
        refuse!(ErrorCode::ApiBadRequest, "the node sent the wrong manifest for {root}");
    }
    Ok(manifest)
}

/// Downloads a file in chunks and verifies its hash. For a model, call [`fetch_manifest`] first:
/// a node keeps a bounded set of public files, and a request for a model's manifest adds its file.
pub(crate) fn fetch_file(node: &NodeClient, file: &FileDigest) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while u64::try_from(bytes.len())? < file.size {
        let path = format!("/v1/blobs/{}?offset={}", file.sha256, bytes.len());
        let part = node.api.get_bytes(&path)?;
        if part.is_empty() {
            refuse!(
                ErrorCode::BlobMissing,
                "the node sent {} of {} bytes of {}",
                bytes.len(),
                file.size,
                file.sha256
            );
        }
        bytes.extend(part);
    }
    if !file.matches(&bytes) {
        refuse!(ErrorCode::BlobDigest, "the node sent the wrong file for {}", file.sha256);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn models_are_found_by_exact_name_or_case_insensitive_root_prefix() {
        let row = json!({"root": "ab12cd34", "name": "Digits"});
        for (model, expected) in [
            ("Digits", true),
            ("digits", false),
            ("ab12", true),
            ("AB12C", true),
            ("ab1", false),
            ("b12c", false),
        ] {
            assert_eq!(matches_name_or_root(&row, model), expected, "{model}");
        }
    }

    #[test]
    fn control_characters_in_names_and_licences_are_escaped() {
        let model = json!({
            "root": "ab12", "size": 7, "name": "\x1b[2J\nx", "licence": "\u{202e}TIM",
            "inputs": [{"name": "\u{9b}2J"}],
        });
        let shown = format_models(&json!({"models": [&model]}));
        assert_eq!(shown, "ab12           7 B  \\u{1b}[2J\\nx");
        let shown = key_value_lines(&model);
        assert_eq!(shown.lines().count(), 5, "{shown}");
        assert!(!shown.contains(['\x1b', '\u{202e}', '\u{9b}']), "{shown:?}");
    }
}
