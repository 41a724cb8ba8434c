//! Tests that operators count their scratch memory: a run must not allocate more than its `Budget`
//! records. Otherwise the sandbox could kill a run that the engine considers within its limit.
//!
//! This file has the helpers, and the submodules have the tests.

mod failures;
mod growth;
mod tables;

use palisade_onnx::{Budget, Element, ErrorKind, Limits, Model, ModelError, Tensor};
use palisade_onnx_fixtures::allocation::measured;
use prost::Message;

use crate::files::{model, node};
use crate::proto;

/// Allowance for small allocations that are not counted, such as blocks of a matrix product and
/// lists of dimensions.
const UNCOUNTED_BYTES_MAX: u64 = 1 << 19;
/// The worst length for a `Vec` that grows by doubling: its capacity is almost twice as large.
const WORST_LEN: usize = (1 << 18) + 1;
/// The operator set of the tested nodes, unless a test needs an older one.
const OPSET: i64 = 23;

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

fn ml_node(operator: &str) -> proto::NodeProto {
    proto::NodeProto { domain: "ai.onnx.ml".to_owned(), ..node(operator, &["x"], &["y"]) }
}

/// Adds an attribute to a node; `set` gives it its value.
fn with_attribute(
    mut node: proto::NodeProto,
    name: &str,
    set: impl FnOnce(&mut proto::AttributeProto),
) -> proto::NodeProto {
    let mut attribute = proto::AttributeProto { name: name.to_owned(), ..Default::default() };
    set(&mut attribute);
    node.attribute.push(attribute);
    node
}

fn with_int(node: proto::NodeProto, name: &str, value: i64) -> proto::NodeProto {
    with_attribute(node, name, |attribute| attribute.i = value)
}

fn with_ints(node: proto::NodeProto, name: &str, values: &[i64]) -> proto::NodeProto {
    with_attribute(node, name, |attribute| attribute.ints = values.to_vec())
}

fn with_text(node: proto::NodeProto, name: &str, text: &'static str) -> proto::NodeProto {
    with_attribute(node, name, |attribute| attribute.s = text.into())
}

/// Runs a node, and asserts that the peak of its allocations is covered by the budget's count.
fn run_counted(
    node: proto::NodeProto,
    opset: i64,
    inputs: Vec<Tensor>,
) -> Result<Vec<Tensor>, ModelError> {
    let operator = node.op_type.clone();
    let values = |names: &[String]| {
        let names = names.iter().filter(|name| !name.is_empty()).cloned();
        names.map(|name| proto::ValueInfoProto { name, r#type: None }).collect()
    };
    let mut file = model(proto::GraphProto {
        input: values(&node.input),
        output: values(&node.output),
        node: vec![node],
        ..Default::default()
    });
    let opsets = [("", opset), ("ai.onnx.ml", 3), ("com.microsoft", 1)];
    let opsets = opsets
        .map(|(domain, version)| proto::OperatorSetIdProto { domain: domain.to_owned(), version });
    file.opset_import = opsets.into();
    let model = Model::load(file.encode_to_vec(), &Limits::default()).unwrap();
    let mut budget = Budget::new(1 << 34, 1 << 30);
    let (outputs, peak) = measured(|| model.run(inputs, &mut budget));
    let peak = peak as u64;
    let counted = budget.peak_bytes();
    assert!(peak < counted + UNCOUNTED_BYTES_MAX, "{operator}: {peak} bytes, {counted} counted");
    outputs
}

/// As [`run_counted`], for a node that must succeed.
fn assert_counted(node: proto::NodeProto, inputs: Vec<Tensor>) {
    run_counted(node, OPSET, inputs).unwrap();
}

/// As [`run_counted`], for a node that must fail. Returns the kind of error.
fn counted_failure(node: proto::NodeProto, opset: i64, inputs: Vec<Tensor>) -> ErrorKind {
    run_counted(node, opset, inputs).unwrap_err().kind
}
