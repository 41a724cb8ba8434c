//! Runs the classifier of handwritten digits in `examples/digits` on its sample images.

use palisade_model_files::npy::{Array, read};
use palisade_protocol::tensor::Dtype;

use crate::support::{as_floats, as_ints, fuel, outputs, run};

const MODEL: &[u8] = include_bytes!("../../../../examples/digits/digits.onnx");
const LABELS: &str = include_str!("../../../../examples/digits/samples/labels.txt");

/// The sample images with their correct labels.
fn samples() -> Vec<(Array, i64)> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/digits/samples");
    let lines = LABELS.lines().map(|line| line.split_once(' ').expect("name and label"));
    lines
        .map(|(name, label)| {
            let file = std::fs::read(format!("{folder}/{name}")).expect("a sample");
            (read(&file).expect("an array"), label.parse().expect("a digit"))
        })
        .collect()
}

/// Stacks the 8×8 images into one input tensor.
fn batch(samples: &[(Array, i64)]) -> Array {
    let elements: Vec<u8> = samples.iter().flat_map(|(array, _)| array.elements.clone()).collect();
    Array { dtype: Dtype::F32, dims: vec![samples.len() as u64, 1, 8, 8], elements }
}

/// At least 19 of 20 held-out images get the right label, and the probabilities of each sum to 1.
#[test]
fn digits_are_recognised() {
    let samples = samples();
    assert_eq!(samples.len(), 20);
    let mut correct = 0;
    for (image, label) in &samples {
        let outputs = outputs(&run(MODEL, std::slice::from_ref(image)));
        assert_eq!((outputs[0].name.as_str(), outputs[1].name.as_str()), ("probs", "label"));
        assert_eq!(
            (outputs[0].dims.as_slice(), outputs[1].dims.as_slice()),
            (&[1, 10][..], &[1][..])
        );
        let probs = as_floats(&outputs[0]);
        assert!((probs.iter().sum::<f32>() - 1.0).abs() < 1e-5, "{probs:?}");
        correct += usize::from(as_ints(&outputs[1]) == [*label]);
    }
    assert!(correct >= 19, "{correct} of 20");
}

/// The batch axis is symbolic. An image gets the same label alone and in a batch, and a larger
/// batch uses more fuel.
#[test]
fn batching_keeps_labels_and_uses_more_fuel() {
    let samples = samples();
    let one = run(MODEL, &[batch(&samples[..1])]);
    let seven = run(MODEL, &[batch(&samples[..7])]);
    let labels = as_ints(&outputs(&seven)[1]);
    for (index, sample) in samples[..7].iter().enumerate() {
        let alone = run(MODEL, &[batch(std::slice::from_ref(sample))]);
        assert_eq!(as_ints(&outputs(&alone)[1]), labels[index..=index]);
    }
    assert!(fuel(&seven) > fuel(&one));
}

#[test]
fn repeated_runs_give_identical_reports() {
    let image = batch(&samples()[..3]);
    let first = run(MODEL, std::slice::from_ref(&image));
    for _ in 0..20 {
        assert_eq!(run(MODEL, std::slice::from_ref(&image)), first);
    }
}
