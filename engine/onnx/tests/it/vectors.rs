//! Regression tests: runs the models in `tests/vectors` and compares with their stored outputs.
//! They come from the Python scripts `random_graphs.py` (cases that once exposed a bug) and
//! `fused.py` in `tests/suite`.
//!
//! Each file holds a model, packed inputs and packed expected outputs (see `unpack`), each prefixed
//! with its u32 length.

use std::path::Path;

use palisade_onnx::{Budget, Limits, Model, Tensor, TensorData};
use palisade_onnx_fixtures::unpack::{read_u32, unpack};

fn read_part<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let length = read_u32(bytes).unwrap();
    let (part, rest) = bytes.split_at(length);
    *bytes = rest;
    part
}

/// Compares f32 tensors with a tolerance, because the reference may add in a different order. Other
/// types must be equal.
fn assert_close(name: &str, found: &Tensor, expected: &Tensor) {
    assert_eq!(found.dims(), expected.dims(), "{name}");
    let (TensorData::F32(left), TensorData::F32(right)) = (found.data(), expected.data()) else {
        assert_eq!(found.data(), expected.data(), "{name}");
        return;
    };
    let finite = right.iter().filter(|value| value.is_finite());
    let tolerance = 2e-5 * finite.fold(1.0_f32, |largest, value| largest.max(value.abs()));
    for (left, right) in left.iter().zip(right.iter()) {
        let same = left == right || left.is_nan() && right.is_nan();
        let near = same || (left - right).abs() <= tolerance;
        assert!(near, "{name}: {left}, not {right}");
    }
}

/// A model with inputs, and the outputs that they must give.
pub(crate) struct Vector {
    pub(crate) name: String,
    pub(crate) model: Model,
    pub(crate) inputs: Vec<Tensor>,
    expected: Vec<(String, Tensor)>,
}

pub(crate) fn vectors() -> impl Iterator<Item = Vector> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors");
    std::fs::read_dir(folder).unwrap().map(|entry| {
        let path = entry.unwrap().path();
        let file = std::fs::read(&path).unwrap();
        let mut file = file.as_slice();
        let [model, mut inputs, mut expected] = std::array::from_fn(|_| read_part(&mut file));
        let model = Model::load(model, &Limits::default()).unwrap();
        let mut named_inputs = unpack(&mut inputs).unwrap();
        let mut take_input = |name: &str| {
            let index = named_inputs.iter().position(|(input_name, _)| input_name == name);
            named_inputs.swap_remove(index.unwrap()).1
        };
        let inputs = model.inputs().iter().map(|input| take_input(&input.name)).collect();
        let expected = unpack(&mut expected).unwrap();
        Vector { name: path.display().to_string(), model, inputs, expected }
    })
}

#[test]
fn models_give_their_known_outputs() {
    for Vector { name, model, inputs, expected } in vectors() {
        let outputs = model.run(inputs, &mut Budget::new(1 << 30, 1 << 30));
        for (found, (output, expected)) in outputs.unwrap().iter().zip(&expected) {
            assert_close(&format!("{name} {output}"), found, expected);
        }
    }
}
