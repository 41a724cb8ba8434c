//! Manifests of models and inputs: small records that describe a file.
//!
//! A manifest contains the SHA-256 of the file and of each 256 KiB chunk, so that chunks from
//! untrusted peers can be verified one by one. A model's manifest also says what the model takes, so
//! that a client can write requests without its file.
//!
//! A model or input is identified by its root: the [tagged hash](crate::digest) of the file's
//! length and a hash of the manifest ([`ManifestRef`]). The root covers the length, so that a job
//! cannot understate how many bytes validators have to fetch.

mod reference;

use std::fmt;

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::codec::{Canonical, encode};
use crate::digest::{Digest, sha256};
use crate::limits::{INPUT_BYTES_MAX, MODEL_BYTES_MAX};
use crate::tensor::{Dtype, TENSOR_NAME_BYTES_MAX, TENSOR_RANK_MAX, Tensor};

pub use reference::{ManifestRef, ModelSummary, verify_manifest};

/// Version of the layout of manifests.
pub const MANIFEST_VERSION: u8 = 1;
/// Files are transferred and verified in chunks of this size.
pub const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of inputs of a model. Models of tabular data have one for each column.
pub const INPUT_TENSORS_MAX: usize = 256;
/// Maximum number of outputs of a model.
pub const MODEL_OUTPUTS_MAX: usize = 1_024;
/// Maximum length of a model's name, and of its licence.
pub const LABEL_BYTES_MAX: usize = 64;
/// Maximum length of a model's card: enough for hundreds of source files and thousands of labels.
pub const CARD_BYTES_MAX: usize = 128 << 10;
/// Maximum length of a model's encoded [`ModelOrigin`].
pub const ORIGIN_BYTES_MAX: usize = 512;
/// Maximum length of an input's manifest.
pub const INPUT_MANIFEST_BYTES_MAX: usize = 16 << 10;
/// Maximum length of a model's manifest. Proofs contain only its [`ModelSummary`].
pub const MANIFEST_BYTES_MAX: usize = 2_304 << 10;
// The chunk hashes of the largest model, 32 bytes for each `CHUNK_BYTES`, leave space for the rest.
const _: () = assert!(MODEL_BYTES_MAX.div_ceil(256 << 10) * 32 <= 2 << 20);
const _: () = assert!((2 << 20) + 2 * CARD_BYTES_MAX <= MANIFEST_BYTES_MAX);

/// Length and hashes of a file.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct FileDigest {
    /// SHA-256 of the whole file.
    pub sha256: Digest,
    /// Its length in bytes.
    pub size: u64,
    /// SHA-256 of each chunk of [`CHUNK_BYTES`]; the last one may be shorter.
    pub chunks: Vec<Digest>,
}

/// Format of a model file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum ModelKind {
    Onnx,
    /// A sandbox test: the file names an attack that the runner tries. Only on local chains.
    Probe,
}

/// One axis of an input.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum DimSpec {
    /// Exactly this length.
    Fixed(u64),
    /// Any length from 0 to this maximum, chosen by each request.
    UpTo(u64),
    /// Any number of further axes of any length, for inputs without a declared shape. Allowed only
    /// as the last entry.
    Any,
}

impl DimSpec {
    /// Whether a request may use this length.
    #[must_use]
    pub fn allows(self, dim: u64) -> bool {
        match self {
            Self::Fixed(fixed) => dim == fixed,
            Self::UpTo(max) => dim <= max,
            Self::Any => true,
        }
    }
}

impl fmt::Display for DimSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed(dim) => dim.fmt(f),
            Self::UpTo(max) => write!(f, "0..{max}"),
            Self::Any => f.write_str("..."),
        }
    }
}

/// An input that a model takes.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct InputSpec {
    /// The graph input's name.
    pub name: String,
    pub dtype: Dtype,
    pub dims: Vec<DimSpec>,
}

/// An output of a model. Type and rank are copied from the model file and are not verified; each
/// result states its actual type and shape.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct OutputSpec {
    /// The graph output's name.
    pub name: String,
    pub dtype: Option<Dtype>,
    /// Its number of axes.
    pub rank: Option<u8>,
}

/// The arguments of the import that built a model, according to its author. Anybody can claim any origin.
/// It is confirmed only by importing it again and getting the same root.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ModelOrigin {
    /// `owner/name` on the Hugging Face Hub.
    pub repository: String,
    pub commit: String,
    pub task: String,
    /// How the weights are stored: `f32`, `int8` or `int4`.
    pub precision: String,
    /// The version of the rules by which the graph was written.
    pub recipe: u32,
    /// Further options that the root depends on, such as `--pooling cls`.
    pub options: Vec<String>,
}

/// Description of a model: its file, inputs and outputs.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ModelManifest {
    /// Layout version; must be [`MANIFEST_VERSION`].
    pub version: u8,
    /// Format of the file.
    pub kind: ModelKind,
    pub name: String,
    /// For information only: an SPDX expression if there is one.
    pub licence: String,
    /// `None` unless the model was built from a public repository.
    pub origin: Option<ModelOrigin>,
    /// The model's task and what it needs (`palisade_requests::Card`); empty if it only takes tensors.
    pub card: Vec<u8>,
    pub file: FileDigest,
    /// In the graph's order.
    pub inputs: Vec<InputSpec>,
    /// In the graph's order.
    pub outputs: Vec<OutputSpec>,
}

impl Canonical for ModelManifest {
    const BYTES_MAX: usize = MANIFEST_BYTES_MAX;
}

/// Describes the bundle of a job: the file with its [requests](crate::job_files).
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct InputManifest {
    /// Layout version; must be [`MANIFEST_VERSION`].
    pub version: u8,
    pub bundle: FileDigest,
}

impl Canonical for InputManifest {
    const BYTES_MAX: usize = INPUT_MANIFEST_BYTES_MAX;
}

/// Which rule a manifest breaks, or why a request's tensors do not fit a model.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// Written by a later release.
    #[error("version {0}, only {MANIFEST_VERSION} is known")]
    Version(u8),
    #[error("{bytes} bytes, at most {MANIFEST_BYTES_MAX} allowed")]
    TooLong { bytes: usize },
    #[error("name and licence may have at most {LABEL_BYTES_MAX} bytes each")]
    Label,
    #[error("the origin may have at most {ORIGIN_BYTES_MAX} bytes")]
    Origin,
    #[error("a card of {bytes} bytes, at most {CARD_BYTES_MAX} allowed")]
    Card { bytes: usize },
    #[error("a file of {size} bytes, 1 to {max} allowed")]
    FileSize { size: u64, max: u64 },
    /// The number of chunk hashes does not follow from the size.
    #[error("{chunks} chunk hashes for {size} bytes")]
    Chunks { chunks: usize, size: u64 },
    /// A model without inputs would always give the same answer.
    #[error("{count} inputs, 1 to {INPUT_TENSORS_MAX} allowed")]
    InputCount { count: usize },
    #[error("{count} outputs, 1 to {MODEL_OUTPUTS_MAX} allowed")]
    OutputCount { count: usize },
    /// An empty, overlong or repeated tensor name.
    #[error("tensor name {0:?} is empty, repeated or over {TENSOR_NAME_BYTES_MAX} bytes")]
    TensorName(String),
    /// A tensor has too many axes, or its length overflows a `u64`. Also: a model's input has an
    /// axis `Fixed(0)` or `UpTo(0)`, or a [`DimSpec::Any`] that is not its last entry.
    #[error(
        "tensor {0} has an axis of length 0, more than {TENSOR_RANK_MAX} axes, or too many elements"
    )]
    Shape(String),
    /// The names or the order of the request's inputs differ from the model's.
    #[error(
        "the model takes input {:?}, the request gives {:?}",
        .expected.as_deref().unwrap_or("(none)"),
        .found.as_deref().unwrap_or("(none)")
    )]
    Inputs {
        /// Name of the model's input at the first position that differs.
        expected: Option<String>,
        /// Name of the request's input at that position.
        found: Option<String>,
    },
    #[error("input {name} must be {expected}, not {found}")]
    InputDtype { name: String, expected: Dtype, found: Dtype },
    #[error("input {name} may not have shape {found:?}")]
    InputDims { name: String, found: Vec<u64> },
}

impl FileDigest {
    /// The digests of these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self {
            sha256: sha256(bytes),
            size: u64::try_from(bytes.len()).unwrap_or(u64::MAX),
            chunks: bytes.chunks(CHUNK_BYTES).map(sha256).collect(),
        }
    }

    /// Whether these bytes have the file's length and SHA-256. The chunk hashes are not compared.
    #[must_use]
    pub fn matches(&self, bytes: &[u8]) -> bool {
        u64::try_from(bytes.len()) == Ok(self.size) && sha256(bytes) == self.sha256
    }

    fn check(&self, max: u64) -> Result<(), ManifestError> {
        if self.size == 0 || self.size > max {
            return Err(ManifestError::FileSize { size: self.size, max });
        }
        let chunk = u64::try_from(CHUNK_BYTES).unwrap_or(u64::MAX);
        if u64::try_from(self.chunks.len()) != Ok(self.size.div_ceil(chunk)) {
            return Err(ManifestError::Chunks { chunks: self.chunks.len(), size: self.size });
        }
        Ok(())
    }
}

fn check_version_and_len(version: u8, encoded: usize) -> Result<(), ManifestError> {
    if version != MANIFEST_VERSION {
        return Err(ManifestError::Version(version));
    }
    if encoded > MANIFEST_BYTES_MAX {
        return Err(ManifestError::TooLong { bytes: encoded });
    }
    Ok(())
}

fn check_names<'a>(names: impl Iterator<Item = &'a String>) -> Result<(), ManifestError> {
    let mut seen = std::collections::BTreeSet::new();
    for name in names {
        let len_is_valid = (1..=TENSOR_NAME_BYTES_MAX).contains(&name.len());
        if !len_is_valid || !seen.insert(name) {
            return Err(ManifestError::TensorName(name.clone()));
        }
    }
    Ok(())
}

impl ModelManifest {
    /// The reference by which jobs name this model.
    #[must_use]
    pub fn reference(&self) -> ManifestRef {
        self.summary().reference()
    }

    /// The part that a proof shows, with the hash of the whole.
    #[must_use]
    pub fn summary(&self) -> ModelSummary {
        ModelSummary {
            file_bytes: self.file.size,
            name: self.name.clone(),
            licence: self.licence.clone(),
            origin: self.origin.clone(),
            manifest: sha256(&encode(self)),
        }
    }

    /// The root that identifies this model.
    #[must_use]
    pub fn root(&self) -> Digest {
        self.reference().model_root()
    }

    /// Checks the manifest by itself, without the file.
    ///
    /// # Errors
    /// [`ManifestError`] for the first rule that is broken.
    pub fn check(&self) -> Result<(), ManifestError> {
        check_version_and_len(self.version, encode(self).len())?;
        if self.name.len() > LABEL_BYTES_MAX || self.licence.len() > LABEL_BYTES_MAX {
            return Err(ManifestError::Label);
        }
        if encode(&self.origin).len() > ORIGIN_BYTES_MAX {
            return Err(ManifestError::Origin);
        }
        if self.card.len() > CARD_BYTES_MAX {
            return Err(ManifestError::Card { bytes: self.card.len() });
        }
        self.file.check(MODEL_BYTES_MAX)?;
        // Probe models ignore their requests.
        let has_inputs = !self.inputs.is_empty() || self.kind == ModelKind::Probe;
        if !has_inputs || self.inputs.len() > INPUT_TENSORS_MAX {
            let count = self.inputs.len();
            return Err(ManifestError::InputCount { count });
        }
        if self.outputs.is_empty() || self.outputs.len() > MODEL_OUTPUTS_MAX {
            let count = self.outputs.len();
            return Err(ManifestError::OutputCount { count });
        }
        check_names(self.inputs.iter().map(|input| &input.name))?;
        check_names(self.outputs.iter().map(|output| &output.name))?;
        for input in &self.inputs {
            let dims = &input.dims;
            let any = dims.iter().position(|dim| *dim == DimSpec::Any);
            let any_is_last = any.is_none_or(|index| index.saturating_add(1) == dims.len());
            if dims.len() > TENSOR_RANK_MAX
                || dims.contains(&DimSpec::Fixed(0))
                || dims.contains(&DimSpec::UpTo(0))
                || !any_is_last
            {
                return Err(ManifestError::Shape(input.name.clone()));
            }
        }
        let has_too_many_axes = |output: &&OutputSpec| {
            let rank = output.rank.map_or(0, usize::from);
            rank > TENSOR_RANK_MAX
        };
        match self.outputs.iter().find(has_too_many_axes) {
            Some(output) => Err(ManifestError::Shape(output.name.clone())),
            None => Ok(()),
        }
    }

    /// Checks that a request's tensors have the names, order, types and shapes that this model takes.
    ///
    /// # Errors
    /// [`ManifestError`] for the first input that does not fit.
    pub fn accepts(&self, tensors: &[Tensor]) -> Result<(), ManifestError> {
        let longest = self.inputs.len().max(tensors.len());
        for index in 0..longest {
            let spec = self.inputs.get(index);
            let input = tensors.get(index);
            match (spec, input) {
                (Some(spec), Some(input)) if spec.name == input.name => spec.accepts(input)?,
                _ => {
                    return Err(ManifestError::Inputs {
                        expected: spec.map(|spec| spec.name.clone()),
                        found: input.map(|input| input.name.clone()),
                    });
                }
            }
        }
        Ok(())
    }
}

impl InputSpec {
    fn accepts(&self, input: &Tensor) -> Result<(), ManifestError> {
        let name = self.name.clone();
        if self.dtype != input.dtype {
            let expected = self.dtype;
            let found = input.dtype;
            return Err(ManifestError::InputDtype { name, expected, found });
        }
        let rank_fits = match self.dims.strip_suffix(&[DimSpec::Any]) {
            Some(declared) => input.dims.len() >= declared.len(),
            None => input.dims.len() == self.dims.len(),
        };
        let fits =
            rank_fits && self.dims.iter().zip(&input.dims).all(|(spec, dim)| spec.allows(*dim));
        if fits {
            Ok(())
        } else {
            Err(ManifestError::InputDims { name, found: input.dims.clone() })
        }
    }
}

impl InputManifest {
    /// The manifest of this bundle.
    #[must_use]
    pub fn of(bundle: &[u8]) -> Self {
        Self { version: MANIFEST_VERSION, bundle: FileDigest::of(bundle) }
    }

    /// The reference by which its job names this input.
    #[must_use]
    pub fn reference(&self) -> ManifestRef {
        ManifestRef::new(self.bundle.size, sha256(&encode(self)))
    }

    /// The root that identifies this input.
    #[must_use]
    pub fn root(&self) -> Digest {
        self.reference().input_root()
    }

    /// Checks the manifest by itself, without the file.
    ///
    /// # Errors
    /// [`ManifestError`] for the first rule that is broken.
    pub fn check(&self) -> Result<(), ManifestError> {
        check_version_and_len(self.version, encode(self).len())?;
        self.bundle.check(INPUT_BYTES_MAX)
    }
}

/// Tests of model and input manifests: encoding, golden roots (the hashes that identify them),
/// validation, and which inputs a model accepts.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::decode_canonical;

    fn model() -> ModelManifest {
        ModelManifest {
            version: MANIFEST_VERSION,
            kind: ModelKind::Onnx,
            name: "digits".into(),
            licence: "Apache-2.0".into(),
            origin: Some(ModelOrigin {
                repository: "owner/digits".into(),
                commit: "abc".into(),
                task: "tensors".into(),
                precision: "f32".into(),
                recipe: 1,
                options: Vec::new(),
            }),
            card: Vec::new(),
            file: FileDigest::of(&[7; CHUNK_BYTES + 1]),
            inputs: vec![InputSpec {
                name: "image".into(),
                dtype: Dtype::F32,
                dims: vec![DimSpec::UpTo(64), DimSpec::Fixed(8)],
            }],
            outputs: vec![OutputSpec {
                name: "label".into(),
                dtype: Some(Dtype::I64),
                rank: Some(1),
            }],
        }
    }

    fn input() -> InputManifest {
        InputManifest::of(&[0; 256])
    }

    fn image(dims: &[u64]) -> Tensor {
        Tensor {
            name: "image".into(),
            dtype: Dtype::F32,
            dims: dims.to_vec(),
            elements: Vec::new(),
        }
    }

    #[test]
    fn manifests_round_trip_and_have_distinct_roots() {
        let model = model();
        let input = input();
        assert_eq!(model.file.chunks.len(), 2);
        assert_eq!(decode_canonical(&encode(&model)), Ok(model.clone()));
        assert_eq!(decode_canonical(&encode(&input)), Ok(input.clone()));
        let mut other = model.clone();
        other.licence = "MIT".into();
        assert_ne!(model.root(), other.root());
        assert_ne!(model.root(), ModelManifest { origin: None, ..model.clone() }.root());
        assert_ne!(model.root(), ModelManifest { card: vec![0], ..model.clone() }.root());
        assert_ne!(model.root(), input.root());
    }

    /// The root covers the length of the file. If a job could understate it, its seats would get
    /// too little time to fetch the file.
    #[test]
    fn understated_file_length_does_not_verify() {
        let model = model();
        let correct = model.reference();
        let manifest = encode(&model);
        assert_eq!(verify_manifest(&correct.model_root(), &manifest), Some(model.file));
        let understated = ManifestRef::new(correct.file_bytes - 1, correct.manifest);
        assert_eq!(verify_manifest(&understated.model_root(), &manifest), None);
    }

    /// Pins the encoding: a changed field order would change every root.
    #[test]
    fn roots_match_golden_values() {
        let expected = [MODEL_ROOT, INPUT_ROOT];
        assert_eq!([model().root().to_string(), input().root().to_string()], expected);
    }
    const MODEL_ROOT: &str = "e33f738018d2a7706c6e33d5f1ed4692af876ac54e8101cb715867e26be2d25e";
    const INPUT_ROOT: &str = "06075316fb910a8df6bb4e14f8321e9d5847141903016abda6b4ca294bde9068";

    #[test]
    fn the_largest_model_has_a_valid_manifest() {
        let mut model = model();
        model.file.size = 16 << 30;
        model.file.chunks = vec![Digest::ZERO; 65_536];
        model.card = vec![0; CARD_BYTES_MAX];
        assert_eq!(model.check(), Ok(()));
        assert_eq!(verify_manifest(&model.root(), &encode(&model)), Some(model.file));
    }

    #[test]
    fn invalid_model_manifests_are_rejected() {
        assert_eq!(model().check(), Ok(()));
        let check_error = |change: fn(&mut ModelManifest)| {
            let mut model = model();
            change(&mut model);
            model.check().unwrap_err()
        };
        assert_eq!(check_error(|m| m.version = 2), ManifestError::Version(2));
        assert_eq!(check_error(|m| m.name = "n".repeat(65)), ManifestError::Label);
        let long_origin = check_error(|m| m.origin.as_mut().unwrap().commit = "c".repeat(512));
        assert_eq!(long_origin, ManifestError::Origin);
        assert!(matches!(check_error(|m| m.file.size = 0), ManifestError::FileSize { .. }));
        let too_long = check_error(|m| m.file.size = MODEL_BYTES_MAX + 1);
        assert!(matches!(too_long, ManifestError::FileSize { .. }));
        assert!(matches!(check_error(|m| m.file.chunks.truncate(1)), ManifestError::Chunks { .. }));
        assert_eq!(check_error(|m| m.inputs.clear()), ManifestError::InputCount { count: 0 });
        assert!(matches!(check_error(|m| m.outputs.clear()), ManifestError::OutputCount { .. }));
        let too_many = check_error(|m| m.outputs = vec![m.outputs[0].clone(); 1_025]);
        assert_eq!(too_many, ManifestError::OutputCount { count: 1_025 });
        assert!(matches!(check_error(|m| m.inputs[0].name.clear()), ManifestError::TensorName(_)));
        assert!(matches!(
            check_error(|m| m.outputs.push(m.outputs[0].clone())),
            ManifestError::TensorName(_)
        ));
        assert!(matches!(
            check_error(|m| m.inputs[0].dims[0] = DimSpec::UpTo(0)),
            ManifestError::Shape(_)
        ));
        assert!(matches!(check_error(|m| m.outputs[0].rank = Some(9)), ManifestError::Shape(_)));
        assert!(matches!(
            check_error(|m| m.inputs[0].dims[0] = DimSpec::Any),
            ManifestError::Shape(_)
        ));
    }

    #[test]
    fn sandbox_probes_need_no_input() {
        let probe = ModelManifest { kind: ModelKind::Probe, inputs: Vec::new(), ..model() };
        assert_eq!(probe.check(), Ok(()));
    }

    #[test]
    fn invalid_input_manifests_are_rejected() {
        assert_eq!(input().check(), Ok(()));
        let check_error = |change: fn(&mut InputManifest)| {
            let mut input = input();
            change(&mut input);
            input.check().unwrap_err()
        };
        assert_eq!(check_error(|i| i.version = 2), ManifestError::Version(2));
        assert!(matches!(check_error(|i| i.bundle.chunks.clear()), ManifestError::Chunks { .. }));
        assert!(matches!(
            check_error(|i| i.bundle.size = 65 << 20),
            ManifestError::FileSize { .. }
        ));
    }

    #[test]
    fn the_largest_input_has_a_valid_manifest() {
        let mut input = input();
        input.bundle.size = INPUT_BYTES_MAX;
        input.bundle.chunks = vec![Digest::ZERO; 256];
        assert_eq!(input.check(), Ok(()));
        assert_eq!(verify_manifest(&input.root(), &encode(&input)), Some(input.bundle));
    }

    #[test]
    fn inputs_must_fit_the_model() {
        let model = model();
        let good = || image(&[2, 8]);
        assert_eq!(model.accepts(&[good()]), Ok(()));
        // An axis may be empty, like the key-value cache of a transformer before its first token.
        assert_eq!(model.accepts(&[image(&[0, 8])]), Ok(()));
        for tensors in [vec![Tensor { name: "x".into(), ..good() }], vec![], vec![good(); 2]] {
            assert!(matches!(model.accepts(&tensors), Err(ManifestError::Inputs { .. })));
        }
        let integers = Tensor { dtype: Dtype::I32, ..good() };
        assert!(matches!(model.accepts(&[integers]), Err(ManifestError::InputDtype { .. })));
        for dims in [vec![2, 0], vec![65, 8], vec![2, 9], vec![2, 8, 1]] {
            assert!(matches!(model.accepts(&[image(&dims)]), Err(ManifestError::InputDims { .. })));
        }
    }

    /// The axes before `DimSpec::Any` must all be present and match.
    #[test]
    fn any_allows_extra_axes_after_the_declared_ones() {
        let mut model = model();
        model.inputs[0].dims.push(DimSpec::Any);
        assert_eq!(model.check(), Ok(()));
        for (dims, fits) in
            [(vec![2], false), (vec![2, 9], false), (vec![2, 8], true), (vec![2, 8, 5, 7], true)]
        {
            assert_eq!(model.accepts(&[image(&dims)]).is_ok(), fits, "{dims:?}");
        }
    }
}
