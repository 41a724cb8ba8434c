//! Builders of small, valid ONNX files, which the tests then modify.

use palisade_onnx::{ErrorKind, Limits, Model};
use prost::Message;
use prost::bytes::Bytes;

use crate::proto;

/// A node whose attributes are added by the caller.
pub(crate) fn node(operator: &str, inputs: &[&str], outputs: &[&str]) -> proto::NodeProto {
    let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    proto::NodeProto {
        op_type: operator.to_owned(),
        input: owned(inputs),
        output: owned(outputs),
        ..Default::default()
    }
}

/// An input or output of float32 elements without a declared shape.
pub(crate) fn value_info(name: &str) -> proto::ValueInfoProto {
    let tensor_type = Some(proto::TensorType { elem_type: 1, shape: None });
    proto::ValueInfoProto { name: name.to_owned(), r#type: Some(proto::TypeProto { tensor_type }) }
}

/// A constant of float32 elements in `raw_data`.
pub(crate) fn constant(name: &str, dims: &[i64], elements: &[f32]) -> proto::TensorProto {
    let bytes = elements.iter().flat_map(|element| element.to_le_bytes());
    proto::TensorProto {
        name: name.to_owned(),
        dims: dims.to_vec(),
        data_type: 1,
        raw_data: Bytes::from_iter(bytes),
        ..Default::default()
    }
}

/// `y = Relu(x + c)`.
pub(crate) fn graph() -> proto::GraphProto {
    proto::GraphProto {
        node: vec![node("Add", &["x", "c"], &["sum"]), node("Relu", &["sum"], &["y"])],
        initializer: vec![constant("c", &[2, 1], &[1.0, -1.0])],
        input: vec![value_info("x")],
        output: vec![value_info("y")],
        ..Default::default()
    }
}

/// A model with this graph, in operator set 17.
pub(crate) fn model(graph: proto::GraphProto) -> proto::ModelProto {
    let domain = String::new();
    let version = 17;
    proto::ModelProto {
        ir_version: 8,
        graph: Some(graph),
        opset_import: vec![proto::OperatorSetIdProto { domain, version }],
        functions: Vec::new(),
        metadata_props: Vec::new(),
    }
}

/// Loads a model that must be rejected, and returns the kind of error.
pub(crate) fn load_error(model: &proto::ModelProto) -> ErrorKind {
    load_error_of_bytes(model.encode_to_vec())
}

/// As [`load_error`], for an encoded file.
pub(crate) fn load_error_of_bytes(file: Vec<u8>) -> ErrorKind {
    Model::load(file, &Limits::default()).unwrap_err().kind
}
