//! Tests that loading rejects inconsistent files and unsupported features with the right kind of
//! error.

use palisade_onnx::ErrorKind::{
    self, BadModel, LimitExceeded, UnsupportedOperator, UnsupportedType,
};
use palisade_onnx::{Budget, Limits, Model, Tensor};
use prost::Message;
use prost::bytes::Bytes;

use crate::files::{constant, graph, load_error, load_error_of_bytes, model, node, value_info};
use crate::proto;

/// Applies `change` to the valid graph `y = Relu(x + c)`, and asserts that loading fails with
/// `kind`.
fn assert_rejected(name: &str, kind: ErrorKind, change: impl FnOnce(&mut proto::GraphProto)) {
    let mut graph = graph();
    change(&mut graph);
    assert_eq!(load_error(&model(graph)), kind, "{name}");
}

/// An attribute without a value. `type` is an `AttributeType`: 1 is float, 2 int and 4 tensor.
fn attribute(name: &str, r#type: i32) -> proto::AttributeProto {
    let name = name.to_owned();
    proto::AttributeProto { name, r#type, ..Default::default() }
}

#[test]
fn duplicate_undefined_and_cyclic_names_are_rejected() {
    assert_rejected("a value is written twice", BadModel, |graph| {
        graph.node.push(node("Relu", &["x"], &["sum"]));
    });
    assert_rejected("a duplicate constant", BadModel, |graph| {
        graph.initializer.push(constant("c", &[], &[0.0]));
    });
    assert_rejected("a duplicate input", BadModel, |graph| {
        graph.input.push(value_info("x"));
    });
    assert_rejected("a node overwrites an input", BadModel, |graph| {
        graph.node.push(node("Relu", &["c"], &["x"]));
    });
    assert_rejected("an undefined node input", BadModel, |graph| {
        graph.node[0].input[0] = "z".into();
    });
    assert_rejected("a cycle of nodes", BadModel, |graph| {
        graph.node[0].input[0] = "y".into();
    });
    assert_rejected("an undefined output", BadModel, |graph| {
        graph.output.push(value_info("z"));
    });
    assert_rejected("an output without a name", BadModel, |graph| {
        graph.output.push(value_info(""));
    });
}

#[test]
fn malformed_constants_are_rejected() {
    let assert_rejected = |name, kind, change: fn(&mut proto::TensorProto)| {
        assert_rejected(name, kind, |graph| change(&mut graph.initializer[0]));
    };
    // The constant `c` has two f32 elements. Data type 7 is int64, and 8 is string.
    assert_rejected("a negative dimension", BadModel, |c| c.dims = vec![-2, -1]);
    assert_rejected("too few elements", BadModel, |c| c.dims = vec![3]);
    assert_rejected("dimensions beyond 64 bits", BadModel, |c| {
        c.dims = vec![i64::MAX, i64::MAX, 4];
    });
    assert_rejected("half an element", BadModel, |c| {
        c.raw_data = Bytes::from_static(b"1234567");
    });
    assert_rejected("elements in the list of another type", BadModel, |c| {
        c.raw_data.clear();
        c.int64_data = vec![Bytes::from_static(&[1, 2])];
    });
    assert_rejected("a truncated varint", BadModel, |c| {
        c.raw_data.clear();
        c.data_type = 7;
        c.int64_data = vec![Bytes::from_static(&[1, 0x80])];
    });
    assert_rejected("text that is not UTF-8", BadModel, |c| {
        c.raw_data.clear();
        c.data_type = 8;
        c.string_data = vec![Bytes::from_static(&[0xff]); 2];
    });
    assert_rejected("too many axes", LimitExceeded, |c| {
        c.dims = [vec![2], vec![1; 8]].concat();
    });
    assert_rejected("an unknown type", UnsupportedType, |c| c.data_type = 23);
    assert_rejected("elements in another file", UnsupportedType, |c| {
        c.data_location = 1;
    });
}

#[test]
fn unsupported_and_malformed_nodes_are_rejected() {
    let assert_rejected = |name, kind, change: fn(&mut proto::NodeProto)| {
        assert_rejected(name, kind, |graph| change(&mut graph.node[1]));
    };
    assert_rejected("an unknown operator", UnsupportedOperator, |node| {
        node.op_type = "Relu6".into();
    });
    assert_rejected("an unknown domain", UnsupportedOperator, |node| {
        node.domain = "com.example".into();
    });
    assert_rejected("an unknown attribute", UnsupportedOperator, |node| {
        node.attribute = vec![attribute("alpha", 1)];
    });
    assert_rejected("too many inputs", BadModel, |node| {
        node.input = vec!["sum".into(), "c".into()];
    });
    assert_rejected("too many outputs", BadModel, |node| {
        node.output.push("z".into());
    });
    assert_rejected("an attribute of another type", BadModel, |node| {
        *node = constant_node(vec![attribute("value_int", 1)]);
    });
    assert_rejected("a duplicate attribute", BadModel, |node| {
        *node = constant_node(vec![attribute("value_int", 2); 2]);
    });
    assert_rejected("a missing tensor value", BadModel, |node| {
        *node = constant_node(vec![attribute("value", 4)]);
    });
}

fn constant_node(attribute: Vec<proto::AttributeProto>) -> proto::NodeProto {
    proto::NodeProto { attribute, ..node("Constant", &[], &["y"]) }
}

#[test]
fn files_need_a_graph_and_a_supported_operator_set() {
    assert_eq!(load_error_of_bytes(Vec::new()), BadModel);
    assert_eq!(load_error_of_bytes(b"no model at all".to_vec()), BadModel);
    let mut file = model(graph());
    file.opset_import.clear();
    assert_eq!(load_error(&file), BadModel);
    for version in [i64::MIN, 0, 6, 30, i64::MAX] {
        file.opset_import = vec![proto::OperatorSetIdProto { domain: "ai.onnx".into(), version }];
        assert_eq!(load_error(&file), UnsupportedOperator, "{version}");
    }
}

/// A model with the functions `f0`, `f1` and so on. Each calls the next one `uses` times, and the
/// last one calls `f0`.
fn recursive_functions(functions: usize, uses: usize) -> proto::ModelProto {
    let mut graph = graph();
    let call = |to: usize, from: &str, into: &str| {
        let function = node(&format!("f{to}"), &[from], &[into]);
        proto::NodeProto { domain: "own".into(), ..function }
    };
    graph.node[1] = call(0, "sum", "y");
    let mut file = model(graph);
    for at in 0..functions {
        let name = |step: usize| format!("v{step}");
        let nodes = (0..uses).map(|step| call((at + 1) % functions, &name(step), &name(step + 1)));
        file.functions.push(proto::FunctionProto {
            name: format!("f{at}"),
            domain: "own".into(),
            input: vec![name(0)],
            output: vec![name(uses)],
            node: nodes.collect(),
            opset_import: file.opset_import.clone(),
            ..Default::default()
        });
    }
    file
}

#[test]
fn recursive_and_duplicate_functions_are_rejected() {
    assert_eq!(load_error(&recursive_functions(1, 1)), LimitExceeded);
    assert_eq!(load_error(&recursive_functions(7, 100)), LimitExceeded);
    let mut twice = recursive_functions(1, 1);
    twice.functions.push(twice.functions[0].clone());
    assert_eq!(load_error(&twice), BadModel);
}

#[test]
fn inlined_constants_count_towards_the_memory_limit() {
    let mut file = recursive_functions(1, 1);
    let t = Some(constant("", &[1 << 20], &vec![0.0; 1 << 20]));
    let value = attribute("value", 4);
    file.functions[0].node = vec![constant_node(vec![proto::AttributeProto { t, ..value }])];
    file.functions[0].output = vec!["y".to_owned()];
    let graph = file.graph.as_mut().unwrap();
    let first = graph.node[1].clone();
    // 100 more calls of a function with a 4 MiB constant exceed the limit of 64 MiB.
    for at in 0..100 {
        let output = vec![format!("z{at}")];
        graph.node.push(proto::NodeProto { output, ..first.clone() });
    }
    let limits = Limits { memory: 64 << 20, ..Limits::default() };
    let error = Model::load(file.encode_to_vec(), &limits).unwrap_err();
    assert_eq!(error.kind, LimitExceeded);
}

#[test]
fn scalar_and_empty_constants_are_accepted() {
    for (dims, elements, expected) in [
        (vec![], vec![1.0_f32], vec![1, 1]),
        (vec![0], vec![], vec![1, 0]),
        (vec![2, 0, 3], vec![], vec![2, 0, 3]),
    ] {
        let mut graph = graph();
        graph.initializer[0] = constant("c", &dims, &elements);
        let model = Model::load(model(graph).encode_to_vec(), &Limits::default()).unwrap();
        let input = Tensor::new([1, 1], vec![1.0_f32]).unwrap();
        let outputs = model.run(vec![input], &mut Budget::new(1 << 20, 1 << 20));
        assert_eq!(outputs.unwrap()[0].dims(), expected);
    }
}
