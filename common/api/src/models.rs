//! Models that a node stores, and the upload of manifests.

use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::{self, DimSpec, ModelManifest};
use palisade_protocol::tensor::Dtype;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::named;
use crate::wire::{self, Wire, names, schema_tag};

schema_tag!(ModelListSchema = "palisade.models/1");
schema_tag!(ModelDetailsSchema = "palisade.model/1");
schema_tag!(ManifestResultSchema = "palisade.manifest/1");

names! {
    /// Format of a model's file. A `probe` tests the sandbox, on local chains only.
    pub enum ModelKind {
        Onnx = "onnx",
        Probe = "probe",
    }
}

/// Summary of a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Model)]
pub struct ModelInfo {
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub root: Digest,
    pub name: String,
    pub kind: ModelKind,
    /// The licence that the uploader has declared, if possible as an SPDX expression.
    pub licence: String,
    /// Length of the file in bytes.
    pub size: u64,
    /// SHA-256 of the file, for `GET /v1/blobs/{sha256}`.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub sha256: Digest,
}

impl From<&ModelManifest> for ModelInfo {
    fn from(model: &ModelManifest) -> Self {
        Self {
            root: model.root(),
            name: model.name.clone(),
            kind: match model.kind {
                manifest::ModelKind::Onnx => ModelKind::Onnx,
                manifest::ModelKind::Probe => ModelKind::Probe,
            },
            licence: model.licence.clone(),
            size: model.file.size,
            sha256: model.file.sha256,
        }
    }
}

/// One page of the list of models.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModelList {
    #[schema(inline)]
    pub schema: ModelListSchema,
    /// In the order of their roots.
    pub models: Vec<ModelInfo>,
    /// Pass this as `after` to get the next page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub after: Option<Digest>,
}

/// A model with its inputs and outputs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModelDetails {
    #[schema(inline)]
    pub schema: ModelDetailsSchema,
    #[serde(flatten)]
    pub model: ModelInfo,
    /// The encoded manifest, from which all other fields are derived.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub manifest: Vec<u8>,
    pub inputs: Vec<ModelInput>,
    /// The outputs that the model's file declares. The node does not verify them.
    pub outputs: Vec<ModelOutput>,
}

impl From<&ModelManifest> for ModelDetails {
    fn from(model: &ModelManifest) -> Self {
        let inputs = model.inputs.iter().map(|input| ModelInput {
            name: input.name.clone(),
            dtype: input.dtype,
            dims: input.dims.clone(),
        });
        let outputs = model.outputs.iter().map(|output| ModelOutput {
            name: output.name.clone(),
            dtype: output.dtype,
            rank: output.rank,
        });
        Self {
            schema: ModelDetailsSchema,
            model: model.into(),
            manifest: palisade_protocol::codec::encode(model),
            inputs: inputs.collect(),
            outputs: outputs.collect(),
        }
    }
}

/// An input tensor of a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModelInput {
    pub name: String,
    #[serde(with = "wire")]
    #[schema(value_type = named::ElementType)]
    pub dtype: Dtype,
    /// The size of each axis: a number, `0..N` for any size up to N, or `...` for any further axes.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<String>)]
    pub dims: Vec<DimSpec>,
}

impl Wire for DimSpec {
    type Json = String;

    fn to_json(&self) -> String {
        self.to_string()
    }

    fn from_json(text: String) -> Result<Self, String> {
        let parsed = match text.strip_prefix("0..") {
            Some(max) => max.parse().map(Self::UpTo),
            None if text == "..." => Ok(Self::Any),
            None => text.parse().map(Self::Fixed),
        };
        parsed.map_err(|_| "expected a length, `0..N` or `...`".to_owned())
    }
}

/// An output tensor of a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModelOutput {
    pub name: String,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<named::ElementType>)]
    pub dtype: Option<Dtype>,
    /// Number of axes.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub rank: Option<u8>,
}

/// Maximum length of [`ManifestResult::missing`]: the chunks of 1 GiB.
pub const MISSING_CHUNKS_MAX: usize = 4_096;

/// The state of the file of an uploaded manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ManifestResult {
    #[schema(inline)]
    pub schema: ManifestResultSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub root: Digest,
    /// SHA-256 of the next chunks to upload, at most 4096, in the order of the file. If there are
    /// none, the file is stored.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Hash>)]
    pub missing: Vec<Digest>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axes_are_read_as_they_are_written() {
        for axis in [DimSpec::Fixed(3), DimSpec::UpTo(64), DimSpec::Any] {
            assert_eq!(DimSpec::from_json(axis.to_json()), Ok(axis));
        }
        for bad in ["", "0..", "1..4", "..", "N"] {
            assert!(DimSpec::from_json(bad.to_owned()).is_err(), "{bad}");
        }
    }
}
