//! ONNX files with missing or wrong declarations of inputs and outputs, as some exporters write
//! them.

use palisade_model_files::describe::{DescribeError, FREE_AXIS_MAX, create_manifest};
use palisade_protocol::manifest::DimSpec;
use palisade_protocol::tensor::Dtype;
use palisade_requests::RequestError;

use crate::onnx::{Bytes, Dim, EncodedGraph, FLOAT, INT64, int_attribute, node, value_info};
use crate::support::{TestJob, as_floats, error, floats, invalid, manifest_of, outputs, run};

/// Declares a value without a type. It stands for any non-tensor value, such as a sequence.
fn untyped(name: &str) -> Bytes {
    Bytes::default().text(1, name)
}

/// A tensor whose shape is not declared.
fn shapeless(name: &str) -> Bytes {
    let tensor = Bytes::default().int(1, FLOAT);
    untyped(name).bytes(2, &Bytes::default().bytes(1, &tensor.0).0)
}

#[test]
fn outputs_have_their_computed_type_and_shape_whatever_is_declared() {
    let graph = EncodedGraph {
        nodes: vec![node("Relu", &["x"], &["y"]), node("Relu", &["x"], &["z"])],
        inputs: vec![shapeless("x")],
        // `y` is declared with a wrong type and shape, and `z` without a type.
        outputs: vec![value_info("y", INT64, &[Dim::Is(9)]), untyped("z")],
        ..EncodedGraph::default()
    };
    let manifest = manifest_of(&graph.file());
    assert_eq!(manifest.inputs[0].dims, [DimSpec::Any]);
    let declared = manifest.outputs.iter().map(|output| output.dtype);
    assert_eq!(declared.collect::<Vec<_>>(), [Some(Dtype::I64), None]);
    for dims in [&[][..], &[1], &[1, 1, 1]] {
        for output in outputs(&run(&graph.file(), &[floats(dims, &[2.0])])) {
            assert_eq!((output.dtype, output.dims.as_slice()), (Dtype::F32, dims));
        }
    }
}

/// Goal: axes with the same name may have different lengths.
#[test]
fn names_of_axes_are_ignored() {
    let n = Dim::Named("N");
    let graph = EncodedGraph {
        nodes: vec![int_attribute(node("Concat", &["a", "b"], &["y"]), "axis", 0)],
        inputs: vec![value_info("a", FLOAT, &[n]), value_info("b", FLOAT, &[n])],
        outputs: vec![value_info("y", FLOAT, &[n])],
        ..EncodedGraph::default()
    };
    let inputs = [floats(&[2], &[1.0; 2]), floats(&[3], &[2.0; 3])];
    let tensors = outputs(&run(&graph.file(), &inputs));
    assert_eq!(as_floats(&tensors[0]), [1.0, 1.0, 2.0, 2.0, 2.0]);
}

/// Transformers with a key-value cache have more outputs than the 64 that a job may request.
#[test]
fn more_than_64_outputs_are_refused_and_none_is_dropped() {
    let names: Vec<String> = (0..70).map(|index| format!("y{index}")).collect();
    let nodes = names.iter().map(|name| node("Relu", &["x"], &[name]));
    let graph = EncodedGraph {
        nodes: nodes.collect(),
        inputs: vec![shapeless("x")],
        outputs: names.iter().map(|name| shapeless(name)).collect(),
        ..EncodedGraph::default()
    };
    let report = run(&graph.file(), &[floats(&[1], &[1.0])]);
    assert_eq!(error(&report), invalid("/outputs"));
}

/// Multi-target classifiers return their probabilities as a sequence of tensors.
#[test]
fn a_sequence_output_is_stacked_if_its_tensors_have_the_same_shape() {
    let graph = EncodedGraph {
        nodes: vec![node("SequenceConstruct", &["a", "b"], &["s"]), node("Relu", &["a"], &["y"])],
        inputs: vec![shapeless("a"), shapeless("b")],
        outputs: vec![untyped("s"), shapeless("y")],
        ..EncodedGraph::default()
    };
    let file = graph.file();
    let tensors = outputs(&run(&file, &[floats(&[1], &[2.0]), floats(&[1], &[3.0])]));
    assert_eq!(tensors[0].dims, [2, 1]);
    assert_eq!(as_floats(&tensors[0]), [2.0, 3.0]);
    let uneven = [floats(&[1], &[2.0]), floats(&[2], &[3.0; 2])];
    let refused = run(&file, &uneven);
    assert_eq!(error(&refused), Some(RequestError::BadOutput));
    // The other output can still be asked for.
    let tensors = outputs(&TestJob::of(&file, &uneven, &["y"]).run());
    assert_eq!(as_floats(&tensors[0]), [2.0]);
}

#[test]
fn a_sequence_input_is_refused() {
    let graph = EncodedGraph {
        nodes: vec![node("SequenceLength", &["s"], &["n"])],
        inputs: vec![untyped("s")],
        outputs: vec![shapeless("n")],
        ..EncodedGraph::default()
    };
    let refused = create_manifest(&graph.file().into(), "test", "", FREE_AXIS_MAX);
    assert_eq!(refused, Err(DescribeError::Untyped("s".to_owned())));
}
