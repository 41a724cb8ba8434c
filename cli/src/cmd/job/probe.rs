//! Model and input of a job for the probe engine, which tests the sandbox on local chains by
//! attacking it from inside.

use palisade_protocol::job::JobSecret;
use palisade_protocol::manifest::{
    FileDigest, InputManifest, InputTensor, LABEL_BYTES_MAX, MANIFEST_VERSION, ModelKind,
    ModelManifest, OutputSpec,
};
use palisade_protocol::tensor::Dtype;
use palisade_sdk::{Input, Model};

/// A model whose file contains only the name of the attack.
pub(super) fn model(attack: &str) -> Model {
    let file = attack.as_bytes().to_vec();
    let manifest = ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Probe,
        name: format!("probe/{attack}").chars().take(LABEL_BYTES_MAX).collect(),
        licence: "Apache-2.0".to_owned(),
        card: Vec::new(),
        file: FileDigest::of(&file),
        inputs: Vec::new(),
        outputs: vec![OutputSpec {
            name: "none".to_owned(),
            dtype: Some(Dtype::U8),
            rank: Some(0),
        }],
    };
    Model { manifest, file: file.into() }
}

/// Every job has an input; the probe reads none. The secret is replaced on submission.
pub(super) fn input() -> Input {
    let bundle = vec![0; JobSecret::LEN + 1];
    let offset = JobSecret::LEN as u64;
    let none = InputTensor { name: "none".to_owned(), dtype: Dtype::U8, dims: vec![1], offset };
    let manifest = InputManifest {
        version: MANIFEST_VERSION,
        inputs: vec![none],
        bundle: FileDigest::of(&bundle),
    };
    Input { manifest, bundle }
}
