//! Tiny checkpoints for tests. Their bytes are the same on every host, so their roots are, too.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use palisade_protocol::digest::sha256;
use palisade_requests::{Dtype, Request, Response, Tensor};
use palisade_sdk::npy::Array;
use palisade_sdk::{ModelHandle, ProgressCallback, Result};
use safetensors::tensor::TensorView;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    ImportEngine as _, ImportOptions, ImportSource, InProcess, ModelStore, engine, import,
};

/// The message of every test that pins what a recipe produces.
pub(crate) const FROZEN: &str = "recipe 1 is frozen, because proofs name the roots that it gives. \
    A change needs a new recipe (docs/design/engine.md), not a new value in this test. \
    Only a new family adds values.";

const TOKENIZER: &str = r###"{
  "added_tokens": [],
  "pre_tokenizer": {"type": "Whitespace"},
  "decoder": {"type": "WordPiece", "prefix": "##", "cleanup": false},
  "model": {
    "type": "WordPiece", "unk_token": "?", "continuing_subword_prefix": "##",
    "max_input_chars_per_word": 100, "vocab": {"?": 0, "a": 1, "b": 2, "c": 3}
  }
}"###;

/// A folder with `config.json`, `model.safetensors` and `tokenizer.json`.
pub(crate) struct Fixture(TempDir);

impl Fixture {
    /// The elements of each tensor are those of [`elements`].
    pub(crate) fn new(config: Value, tensors: &[(String, Vec<usize>)]) -> Self {
        let fixture = Self(tempfile::tempdir().unwrap());
        fixture.write("config.json", config.to_string());
        fixture.write("tokenizer.json", TOKENIZER);
        fixture.write("model.safetensors", safetensors_of(tensors));
        fixture
    }

    pub(crate) fn write(&self, file: &str, bytes: impl AsRef<[u8]>) {
        let path = self.0.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    pub(crate) fn remove(&self, file: &str) {
        fs::remove_file(self.0.path().join(file)).unwrap();
    }

    pub(crate) fn source(&self) -> ImportSource {
        ImportSource::open(self.0.path().to_str().unwrap(), None, &quiet()).unwrap()
    }

    pub(crate) fn import(&self, options: &ImportOptions) -> Result<ModelHandle> {
        let store = tempfile::tempdir().unwrap();
        Ok(import(&self.source(), options, &ModelStore::at(store.path()), &InProcess, &quiet())?
            .model)
    }
}

pub(crate) fn quiet() -> ProgressCallback {
    Arc::new(|_| ())
}

/// Pseudo-random numbers in `[-0.5, 0.5)` that follow from a name. f16 and bf16 hold them exactly.
pub(crate) fn elements(name: &str, count: usize) -> Vec<f32> {
    let mut state = u64::from_le_bytes(*sha256(name.as_bytes()).0.first_chunk().unwrap());
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as f32 / 256.0 - 0.5
    };
    std::iter::repeat_with(next).take(count).collect()
}

/// A file with f32 tensors of these names and shapes.
pub(crate) fn safetensors_of(tensors: &[(String, Vec<usize>)]) -> Vec<u8> {
    let data =
        tensors.iter().map(|(name, shape)| floats(shape, &elements(name, shape.iter().product())));
    let data: Vec<Array> = data.collect();
    let views = tensors.iter().zip(&data).map(|((name, shape), data)| {
        (name, TensorView::new(safetensors::Dtype::F32, shape.clone(), &data.elements).unwrap())
    });
    safetensors::serialize(views, None).unwrap()
}

/// Answers a request as validators do, and returns the fuel of its job too.
pub(crate) fn ask(model: &ModelHandle, request: impl Into<Request>) -> Result<(Response, u64)> {
    engine::answer(&*InProcess.load(model)?, &model.manifest, request.into())
}

/// All outputs for these tensors, and the fuel.
pub(crate) fn run(
    model: &ModelHandle,
    inputs: &[(&str, Array)],
) -> (BTreeMap<String, Tensor>, u64) {
    let arrays = inputs.iter().map(|(name, array)| (Some((*name).to_owned()), array.clone()));
    let (response, fuel) = ask(model, model.tensors(arrays.collect()).unwrap()).unwrap();
    (response.tensors().iter().map(|output| (output.name.clone(), output.clone())).collect(), fuel)
}

pub(crate) fn ints(dims: &[usize], values: &[i64]) -> Array {
    array(Dtype::I64, dims, values.iter().map(|value| value.to_le_bytes()).collect())
}

pub(crate) fn floats(dims: &[usize], values: &[f32]) -> Array {
    array(Dtype::F32, dims, values.iter().map(|value| value.to_le_bytes()).collect())
}

fn array<const N: usize>(dtype: Dtype, dims: &[usize], elements: Vec<[u8; N]>) -> Array {
    let dims = dims.iter().map(|length| *length as u64).collect();
    Array { dtype, dims, elements: elements.into_flattened() }
}
