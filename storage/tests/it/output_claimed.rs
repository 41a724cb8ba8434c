//! Goal: a client cannot read the output of another client's job by declaring it as its own model
//! or input. Method: build manifests from the output's hash and length, which are public on the
//! chain. Offer them to a store that has the output, and to one that fetched it as a chunk from
//! another validator.

use std::path::Path;

use protocol::codec::encode;
use protocol::digest::{Digest, sha256};
use protocol::manifest::{
    FileDigest, InputManifest, InputTensor, MANIFEST_VERSION, ModelKind, ModelManifest, OutputSpec,
};
use protocol::result::{Dtype, OutputTensor, encode_blob};
use storage::blobs::{BlobConfig, BlobError, BlobStore};

use crate::setup::noise;

fn open(dir: &Path) -> BlobStore {
    BlobStore::open(BlobConfig { dir: dir.to_path_buf(), quota_bytes: 8 << 20 }).unwrap()
}

/// A model manifest and an input manifest that refer to `file`, each as its root and its encoding.
fn manifests_for(file: &FileDigest) -> [(Digest, Vec<u8>); 2] {
    let model = ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Probe,
        name: "claimed".to_owned(),
        licence: String::new(),
        file: file.clone(),
        inputs: Vec::new(),
        outputs: vec![OutputSpec {
            name: "none".to_owned(),
            dtype: Some(Dtype::U8),
            rank: Some(0),
        }],
    };
    let input = InputManifest {
        version: MANIFEST_VERSION,
        inputs: vec![InputTensor {
            name: "x".to_owned(),
            dtype: Dtype::U8,
            dims: vec![file.size],
            offset: 0,
        }],
        bundle: file.clone(),
    };
    [(model.root(), encode(&model)), (input.root(), encode(&input))]
}

#[test]
fn an_output_is_refused_as_model_or_input() {
    let tensor = OutputTensor {
        name: "y".to_owned(),
        dtype: Dtype::U8,
        dims: vec![5_000],
        elements: noise(1, 5_000),
    };
    let output = encode_blob(&[tensor]).unwrap();
    let file = FileDigest::of(&output);
    let (producer_dir, fetcher_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (mut producer, mut fetcher) = (open(producer_dir.path()), open(fetcher_dir.path()));
    producer.put(file.sha256, &output).unwrap();
    fetcher.put_chunk(file.sha256, &output).unwrap();
    for store in [&mut producer, &mut fetcher] {
        for (root, manifest) in manifests_for(&file) {
            assert_eq!(store.assemble(&file).unwrap(), []);
            let result = store.put_manifest(root, &manifest);
            assert!(
                matches!(result, Err(BlobError::Output { key }) if key == file.sha256),
                "{result:?}"
            );
            assert!(!store.has_file_of(&root));
        }
        assert_eq!(store.get(&file.sha256).unwrap(), output);
    }
    // A file of the same length that is not an output is accepted as a model and as an input.
    let file = noise(2, output.len());
    producer.put(sha256(&file), &file).unwrap();
    for (root, manifest) in manifests_for(&FileDigest::of(&file)) {
        producer.put_manifest(root, &manifest).unwrap();
        assert!(producer.has_file_of(&root));
    }
}
