//! Creates the manifest of an ONNX file, which a client uploads together with the file.
//!
//! The manifest states the digest of the file and the inputs and outputs of the model
//! ([`palisade_protocol::manifest`]).

use std::io;

use palisade_onnx_format::proto::{self, ValueInfoProto};
use palisade_onnx_format::{Dim, FormatError, dims_of, element_type_of, graph_of, inputs_of};
use palisade_protocol::engine::loaded_bytes_max;
use palisade_protocol::limits::{INPUT_BYTES_MAX, MODEL_BYTES_MAX};
use palisade_protocol::manifest::{
    DimSpec, InputSpec, MANIFEST_VERSION, ManifestError, ModelKind, ModelManifest, OutputSpec,
};
use palisade_protocol::tensor::{Dtype, TENSOR_RANK_MAX};
use thiserror::Error;

use crate::ModelFile;

/// Default limit for an input axis without a fixed length. An element takes at least one byte, so
/// this value excludes no valid input that has elements.
pub const FREE_AXIS_MAX: u64 = INPUT_BYTES_MAX;
/// The entry of an ONNX file's metadata that holds its card. A model of tables has one, so that one file
/// is all that an auditor needs.
pub const CARD_KEY: &str = "palisade.card";
/// Maximum length of the entries that [`list_output_sizes`] spells out.
pub const OUTPUT_LIST_BYTES_MAX: usize = 896;

/// Why no manifest can be created.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum DescribeError {
    #[error("the model has {bytes} bytes, at most {MODEL_BYTES_MAX} allowed")]
    TooLong { bytes: u64 },
    #[error("cannot read the model: {0}")]
    Unreadable(String),
    /// The file cannot be decoded.
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error("input {0:?} is not declared as a tensor with an element type")]
    Untyped(String),
    /// The manifest would be invalid, for example because of a long name.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
}

impl From<io::Error> for DescribeError {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error.to_string())
    }
}

/// Creates the manifest of an ONNX file from its declarations. Its nodes are not checked, and its
/// weights are only hashed.
///
/// The manifest limits each input axis without a fixed length to `free_axis_max`.
///
/// # Errors
/// [`DescribeError`] if the file is malformed, or no valid manifest describes it.
pub fn create_manifest(
    file: &ModelFile,
    name: &str,
    licence: &str,
    free_axis_max: u64,
) -> Result<ModelManifest, DescribeError> {
    check_length(file)?;
    let model = decode(file)?;
    let graph = graph_of(&model)?;
    let inputs = inputs_of(graph);
    let card = model.metadata_props.iter().find(|entry| entry.key == CARD_KEY);
    let manifest = ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Onnx,
        name: name.to_owned(),
        licence: licence.to_owned(),
        origin: None,
        card: card.map(|entry| entry.value.clone().into_bytes()).unwrap_or_default(),
        file: file.digest(drop)?,
        inputs: inputs.map(|input| input_spec(input, free_axis_max)).collect::<Result<_, _>>()?,
        outputs: graph.output.iter().map(output_spec).collect(),
    };
    manifest.check()?;
    Ok(manifest)
}

/// Rejects a file that is too long for every chain.
///
/// # Errors
/// [`DescribeError::TooLong`].
pub fn check_length(file: &ModelFile) -> Result<(), DescribeError> {
    if file.len() > MODEL_BYTES_MAX {
        return Err(DescribeError::TooLong { bytes: file.len() });
    }
    Ok(())
}

/// The length in bytes of each output whose type and shape an ONNX file declares, if each axis
/// without a fixed length has one element. A run does not enforce these shapes.
///
/// # Errors
/// If the file is malformed.
pub fn declared_output_bytes(file: &ModelFile) -> Result<Vec<(String, u64)>, DescribeError> {
    let declared = |output: &ValueInfoProto| {
        let dims = dims_of(output)?;
        let fixed = dims.iter().filter_map(|dim| match dim {
            Dim::Fixed(length) => Some(*length as u64),
            Dim::Free(_) => None,
        });
        let bytes = dtype_of(output)?.tensor_bytes(&fixed.collect::<Vec<_>>())?;
        Some((output.name.clone(), bytes))
    };
    Ok(graph_of(&decode(file)?)?.output.iter().filter_map(declared).collect())
}

/// Lists outputs with their lengths in bytes, for an error message. A long list is cut short.
pub fn list_output_sizes<'a>(mut sizes: impl Iterator<Item = (&'a str, u64)>) -> String {
    let mut entries = Vec::new();
    let mut length = 0;
    for (name, bytes) in sizes.by_ref() {
        let entry = format!("{name:?} {bytes}");
        length += entry.len() + ", ".len();
        if length > OUTPUT_LIST_BYTES_MAX {
            entries.push(format!("and {} more", sizes.count() + 1));
            break;
        }
        entries.push(entry);
    }
    entries.join(", ")
}

/// Decodes a file without its weights, within the memory that validators allow for it.
fn decode(file: &ModelFile) -> Result<proto::ModelProto, DescribeError> {
    Ok(palisade_onnx_format::decode_structure(file.reader(), loaded_bytes_max(file.len()))??.model)
}

/// The declared element type, if the protocol has it. The protocol uses the codes of ONNX.
fn dtype_of(value: &ValueInfoProto) -> Option<Dtype> {
    Dtype::from_code(u8::try_from(element_type_of(value)?).ok()?)
}

fn input_spec(input: &ValueInfoProto, free_axis_max: u64) -> Result<InputSpec, DescribeError> {
    let dtype = dtype_of(input);
    let dim = |dim: &Dim| match dim {
        Dim::Fixed(length) => DimSpec::Fixed(*length as u64),
        Dim::Free(_) => DimSpec::UpTo(free_axis_max),
    };
    let dims = dims_of(input);
    Ok(InputSpec {
        name: input.name.clone(),
        dtype: dtype.ok_or_else(|| DescribeError::Untyped(input.name.clone()))?,
        dims: dims.map_or(vec![DimSpec::Any], |dims| dims.iter().map(dim).collect()),
    })
}

/// A rank above [`TENSOR_RANK_MAX`] is left out, because it would make the manifest invalid.
fn output_spec(output: &ValueInfoProto) -> OutputSpec {
    let rank = dims_of(output).map(|dims| dims.len());
    OutputSpec {
        name: output.name.clone(),
        dtype: dtype_of(output),
        rank: rank.filter(|rank| *rank <= TENSOR_RANK_MAX).and_then(|rank| u8::try_from(rank).ok()),
    }
}
