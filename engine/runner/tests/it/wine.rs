//! Runs `examples/wine`, a classifier of tabular data, as scikit-learn's ONNX converter wrote it.

use palisade_model_files::npy::read;
use palisade_protocol::tensor::{Dtype, string_elements};

use crate::support::{as_floats, outputs, run};

const MODEL: &[u8] = include_bytes!("../../../../examples/wine/wine.onnx");
const SAMPLES: &[u8] = include_bytes!("../../../../examples/wine/samples.npy");
const LABELS: &str = include_str!("../../../../examples/wine/labels.txt");

#[test]
fn the_wine_model_predicts_the_expected_labels() {
    let outputs = outputs(&run(MODEL, &[read(SAMPLES).expect("an array")]));
    let [labels, probabilities] = outputs.as_slice() else {
        panic!("{} outputs", outputs.len());
    };
    assert_eq!((labels.dtype, labels.dims.as_slice()), (Dtype::String, &[20][..]));
    let predicted = string_elements(&labels.elements).map(String::from_utf8_lossy);
    assert!(predicted.eq(LABELS.lines()));
    assert_eq!(probabilities.dims, [20, 3]);
    for row in as_floats(probabilities).chunks(3) {
        assert!((row.iter().sum::<f32>() - 1.0).abs() < 1e-5, "{row:?}");
    }
}
