//! The model of a job for the probe engine, which tests the sandbox on local chains by
//! attacking it from inside.

use palisade_protocol::manifest::{
    FileDigest, LABEL_BYTES_MAX, MANIFEST_VERSION, ModelKind, ModelManifest, OutputSpec,
};
use palisade_protocol::tensor::Dtype;
use palisade_sdk::ModelHandle;

/// A model whose file contains only the name of the attack.
pub(super) fn model(attack: &str) -> ModelHandle {
    let file = attack.as_bytes().to_vec();
    let manifest = ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Probe,
        name: format!("probe/{attack}").chars().take(LABEL_BYTES_MAX).collect(),
        licence: "Apache-2.0".to_owned(),
        origin: None,
        card: Vec::new(),
        file: FileDigest::of(&file),
        inputs: Vec::new(),
        outputs: vec![OutputSpec {
            name: "none".to_owned(),
            dtype: Some(Dtype::U8),
            rank: Some(0),
        }],
    };
    ModelHandle { manifest, file: file.into(), listing: None }
}
