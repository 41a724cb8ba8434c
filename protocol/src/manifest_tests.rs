//! Tests of model and input manifests: encoding, golden roots (the hashes that identify them),
//! validation, and which inputs a model accepts.

use super::*;
use crate::codec::decode_canonical;

fn model() -> ModelManifest {
    ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Onnx,
        name: "digits".into(),
        licence: "Apache-2.0".into(),
        file: FileDigest::of(&[7; CHUNK_BYTES + 1]),
        inputs: vec![InputSpec {
            name: "image".into(),
            dtype: Dtype::F32,
            dims: vec![DimSpec::UpTo(64), DimSpec::Fixed(8)],
        }],
        outputs: vec![OutputSpec { name: "label".into(), dtype: Some(Dtype::I64), rank: Some(1) }],
    }
}

fn input() -> InputManifest {
    InputManifest {
        version: MANIFEST_VERSION,
        inputs: vec![InputTensor {
            name: "image".into(),
            dtype: Dtype::F32,
            dims: vec![2, 8],
            offset: 0,
        }],
        bundle: FileDigest::of(&[0; 64]),
    }
}

#[test]
fn manifests_round_trip_and_have_distinct_roots() {
    let (model, input) = (model(), input());
    assert_eq!(model.file.chunks.len(), 2);
    assert_eq!(decode_canonical(&encode(&model)), Ok(model.clone()));
    assert_eq!(decode_canonical(&encode(&input)), Ok(input.clone()));
    let mut other = model.clone();
    other.licence = "MIT".into();
    assert_ne!(model.root(), other.root());
    assert_ne!(model.root(), input.root());
}

/// The root covers the length of the file. If a job could understate it, the committee would get
/// too little time to fetch the file.
#[test]
fn understated_file_length_does_not_verify() {
    let (model, correct) = (model(), model().reference());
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
const MODEL_ROOT: &str = "df34298a2e555e99de30fc3cf65f4e0b3552a0ac55582288056929f191f9d66d";
const INPUT_ROOT: &str = "cb3272e023233839472a84334734b6935b06a05e9a6e09e45aa6521fc278de26";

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
    assert!(matches!(check_error(|m| m.file.size = 0), ManifestError::FileSize { .. }));
    assert!(matches!(check_error(|m| m.file.size = 513 << 20), ManifestError::FileSize { .. }));
    assert!(matches!(check_error(|m| m.file.chunks.truncate(1)), ManifestError::Chunks { .. }));
    assert_eq!(check_error(|m| m.inputs.clear()), ManifestError::InputCount { count: 0 });
    assert!(matches!(check_error(|m| m.outputs.clear()), ManifestError::OutputCount { .. }));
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
    assert!(matches!(check_error(|m| m.inputs[0].dims[0] = DimSpec::Any), ManifestError::Shape(_)));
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
    assert!(matches!(check_error(|i| i.inputs[0].offset = 4), ManifestError::Offset(_)));
    assert_eq!(check_error(|i| i.inputs.clear()), ManifestError::InputCount { count: 0 });
    assert!(matches!(check_error(|i| i.inputs[0].dims[0] = 3), ManifestError::Offset(_)));
    assert!(matches!(check_error(|i| i.inputs[0].dims[0] = 0), ManifestError::Offset(_)));
    assert!(matches!(
        check_error(|i| i.inputs[0].dims = vec![u64::MAX, 8]),
        ManifestError::Shape(_)
    ));
    assert!(matches!(check_error(|i| i.bundle.size = 65 << 20), ManifestError::FileSize { .. }));
}

#[test]
fn inputs_must_fit_the_model() {
    let accept_error = |change: fn(&mut InputManifest)| {
        let mut input = input();
        change(&mut input);
        model().accepts(&input).unwrap_err()
    };
    assert_eq!(model().accepts(&input()), Ok(()));
    // An axis may be empty, like the key-value cache of a transformer before its first token.
    let mut empty = input();
    empty.inputs[0].dims[0] = 0;
    assert_eq!(model().accepts(&empty), Ok(()));
    assert!(matches!(
        accept_error(|i| i.inputs[0].name = "x".into()),
        ManifestError::Inputs { .. }
    ));
    assert!(matches!(accept_error(|i| i.inputs.clear()), ManifestError::Inputs { .. }));
    assert!(matches!(
        accept_error(|i| i.inputs[0].dtype = Dtype::I32),
        ManifestError::InputDtype { .. }
    ));
    for dims in [vec![2, 0], vec![65, 8], vec![2, 9], vec![2, 8, 1]] {
        let mut input = input();
        input.inputs[0].dims = dims;
        assert!(matches!(model().accepts(&input), Err(ManifestError::InputDims { .. })));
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
        let mut input = input();
        input.inputs[0].dims = dims;
        assert_eq!(model.accepts(&input).is_ok(), fits, "{input:?}");
    }
}
