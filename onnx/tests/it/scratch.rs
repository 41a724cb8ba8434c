//! A run allocates no more than its budget counts, or the sandbox would kill it where the engine ends it with a result.

mod failures;
mod growth;
mod tables;

use onnx::{Budget, Element, ErrorKind, Limits, Model, ModelError, Tensor};
use prost::Message;

use crate::allocation::measured;
use crate::files::{model, node};
use crate::proto;

/// Buffers for parts of a product, lists of dimensions and the like.
const SMALL_BYTES: u64 = 1 << 19;
/// One more than a power of two: a list that doubles its capacity takes twice this length.
const ODD: usize = (1 << 18) + 1;

fn filled<T: Element>(dims: &[usize], value: T) -> Tensor {
    Tensor::new(dims, vec![value; dims.iter().product()]).unwrap()
}

fn floats(dims: &[usize]) -> Tensor {
    filled(dims, 0.5_f32)
}

fn bytes(dims: &[usize]) -> Tensor {
    filled(dims, 1_u8)
}

fn texts(dims: &[usize], text: &str) -> Tensor {
    filled(dims, text.to_owned())
}

fn list(values: &[i64]) -> Tensor {
    Tensor::new([values.len()], values.to_vec()).unwrap()
}

fn ml_node(operator: &str) -> proto::Node {
    proto::Node {
        domain: "ai.onnx.ml".to_owned(),
        ..node(operator, &["x"], &["y"])
    }
}

/// Adds an attribute to a node; `set` gives it its value.
fn with_attribute(
    mut node: proto::Node,
    name: &str,
    set: impl FnOnce(&mut proto::Attribute),
) -> proto::Node {
    let mut attribute = proto::Attribute {
        name: name.to_owned(),
        ..Default::default()
    };
    set(&mut attribute);
    node.attribute.push(attribute);
    node
}

fn with_int(node: proto::Node, name: &str, value: i64) -> proto::Node {
    with_attribute(node, name, |attribute| attribute.i = value)
}

fn with_ints(node: proto::Node, name: &str, values: &[i64]) -> proto::Node {
    with_attribute(node, name, |attribute| attribute.ints = values.to_vec())
}

fn with_text(node: proto::Node, name: &str, text: &'static str) -> proto::Node {
    with_attribute(node, name, |attribute| attribute.s = text.into())
}

/// Runs a node, and checks that it has allocated no more than it has counted.
fn run_counted(
    node: proto::Node,
    opset: i64,
    inputs: Vec<Tensor>,
) -> Result<Vec<Tensor>, ModelError> {
    let operator = node.op_type.clone();
    let values = |names: &[String]| {
        let names = names.iter().filter(|name| !name.is_empty()).cloned();
        names
            .map(|name| proto::ValueInfo { name, r#type: None })
            .collect()
    };
    let mut file = model(proto::Graph {
        input: values(&node.input),
        output: values(&node.output),
        node: vec![node],
        ..Default::default()
    });
    let opsets = [("", opset), ("ai.onnx.ml", 3), ("com.microsoft", 1)];
    let opsets = opsets.map(|(domain, version)| proto::OperatorSet {
        domain: domain.to_owned(),
        version,
    });
    file.opset_import = opsets.into();
    let model = Model::load(file.encode_to_vec(), &Limits::default()).unwrap();
    let mut budget = Budget::new(1 << 34, 1 << 30);
    let (outputs, peak) = measured(|| model.run(inputs, &mut budget));
    let (peak, counted) = (peak as u64, budget.peak_bytes());
    assert!(
        peak < counted + SMALL_BYTES,
        "{operator}: {peak} bytes, {counted} counted"
    );
    outputs
}

fn assert_counted(node: proto::Node, inputs: Vec<Tensor>) {
    run_counted(node, 23, inputs).unwrap();
}

/// As [`assert_counted`], for a node that must fail.
fn counted_failure(node: proto::Node, opset: i64, inputs: Vec<Tensor>) -> ErrorKind {
    run_counted(node, opset, inputs).unwrap_err().kind
}
