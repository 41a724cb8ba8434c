//! Tests that the runner refuses malformed and unsupported model files, each with the right
//! `RefusalReason`.

use palisade_requests::RequestError::{MemoryExceeded, ModelTrap};
use palisade_runner::RefusalReason::{
    self, BadModel, LimitExceeded, UnsupportedOp, UnsupportedType,
};
use palisade_runner::RunnerReport;

use crate::onnx::{
    Bytes, DOUBLE, Dim, EncodedGraph, FLOAT, INT64, floats, graph_attribute, int_attribute, ints,
    node, tensor, value_info, x_to_y_graph,
};
use crate::support::{error, floats as array, manifest_of, refusal, run_as};

fn relu() -> EncodedGraph {
    x_to_y_graph(vec![node("Relu", &["x"], &["y"])], vec![])
}

/// Runs a file with the manifest of a single Relu.
fn run_file(file: &[u8]) -> RunnerReport {
    run_as(&manifest_of(&relu().file()), file, array(&[4], &[1.0, -1.0, f32::NAN, 0.0]))
}

fn assert_refused(name: &str, graph: &EncodedGraph, expected: RefusalReason) {
    assert_eq!(refusal(&run_file(&graph.file())), Ok(expected), "{name}");
}

fn succeeds(file: &[u8]) -> bool {
    error(&run_file(file)).is_none()
}

#[test]
fn truncated_files_are_refused() {
    let file = relu().file();
    assert!(succeeds(&file), "the whole file runs");
    for end in 1..file.len() {
        let report = run_file(&file[..end]);
        assert!(refusal(&report).is_ok(), "{end} bytes: {report:?}");
    }
}

#[test]
fn arbitrary_bytes_are_refused() {
    for file in [&b"\x08"[..], b"not a model at all", &[0xff; 64], &[0; 64]] {
        assert_eq!(refusal(&run_file(file)), Ok(BadModel));
    }
}

#[test]
fn undefined_duplicate_and_cyclic_names_are_refused() {
    let single_relu =
        |from: &str, to: &str| x_to_y_graph(vec![node("Relu", &[from], &[to])], vec![]);
    assert_refused("dangling input", &single_relu("q", "y"), BadModel);
    assert_refused("dangling output", &single_relu("x", "q"), BadModel);
    let twice = vec![node("Relu", &["x"], &["y"]), node("Abs", &["x"], &["y"])];
    assert_refused("written twice", &x_to_y_graph(twice, vec![]), BadModel);
    let mut shadowed = relu();
    shadowed.weights = vec![floats("x", &[1], &[1.0])];
    assert_refused("an initializer hides the input", &shadowed, BadModel);
    let cycle = vec![node("Add", &["x", "y"], &["a"]), node("Relu", &["a"], &["y"])];
    assert_refused("a cycle", &x_to_y_graph(cycle, vec![]), BadModel);
}

#[test]
fn unsupported_domains_and_operator_sets_are_refused() {
    // Field 7 of `NodeProto` is `domain`.
    let in_domain =
        |domain| x_to_y_graph(vec![node("Relu", &["x"], &["y"]).text(7, domain)], vec![]);
    assert_refused("foreign domain", &in_domain("com.example"), UnsupportedOp);
    assert!(succeeds(&in_domain("ai.onnx").file()));
    for opset in [0, 6, 30] {
        let report = run_file(&relu().file_with_opset(opset));
        assert_eq!(refusal(&report), Ok(UnsupportedOp), "opset {opset}");
    }
    for opset in [7, 13, 29] {
        assert!(succeeds(&relu().file_with_opset(opset)), "opset {opset}");
    }
}

#[test]
fn unknown_operators_and_attributes_are_refused() {
    for operator in ["Bernoulli", "NoSuchOperator", ""] {
        let graph = x_to_y_graph(vec![node(operator, &["x"], &["y"])], vec![]);
        assert_refused(operator, &graph, UnsupportedOp);
    }
    let leaky = int_attribute(node("Relu", &["x"], &["y"]), "alpha", 1);
    assert_refused("an attribute", &x_to_y_graph(vec![leaky], vec![]), UnsupportedOp);
    let with_subgraph = graph_attribute(node("Relu", &["x"], &["y"]), "body", &relu().bytes());
    assert_refused("a graph", &x_to_y_graph(vec![with_subgraph], vec![]), UnsupportedOp);
}

#[test]
fn unsupported_types_and_malformed_weights_are_refused() {
    let add = |w| x_to_y_graph(vec![node("Add", &["x", "w"], &["y"])], vec![w]);
    let double = tensor("w", DOUBLE, &[1], &[0; 8]);
    assert_eq!(error(&run_file(&add(double).file())), Some(ModelTrap), "f32 + f64");
    // Data type 14 is complex64.
    let complex = tensor("w", 14, &[1], &[0; 8]);
    assert_refused("complex weights", &add(complex), UnsupportedType);
    let mut graph = relu();
    graph.inputs = vec![value_info("x", DOUBLE, &[Dim::Named("N")])];
    assert_eq!(error(&run_file(&graph.file())), Some(ModelTrap), "not the manifest's type");
    // Fields 14 and 13 of `TensorProto` are `data_location` (1 is external) and `external_data`.
    let location = Bytes::default().text(1, "location").text(2, "/etc/passwd");
    let external = tensor("w", FLOAT, &[1], &[]).int(14, 1).bytes(13, &location.0);
    assert_refused("external data", &add(external), UnsupportedType);
    let short = tensor("w", FLOAT, &[2], &[0; 4]);
    assert_refused("short weights", &add(short), BadModel);
    let negative = tensor("w", FLOAT, &[-1], &[0; 4]);
    assert_refused("negative dims", &add(negative), BadModel);
}

#[test]
fn oversized_and_deeply_nested_graphs_are_refused() {
    let name = |at: usize| match at {
        0 => "x".to_owned(),
        16_385 => "y".to_owned(),
        _ => format!("v{at}"),
    };
    let nodes = (0..16_385).map(|at| node("Relu", &[&name(at)], &[&name(at + 1)]));
    let chain = x_to_y_graph(nodes.collect(), vec![]);
    assert_refused("16,385 nodes", &chain, LimitExceeded);
    let mut inner = relu();
    for depth in 1..=200 {
        let outer = graph_attribute(node("If", &["x"], &["y"]), "then_branch", &inner.bytes());
        inner = x_to_y_graph(vec![outer], vec![]);
        if [9, 200].contains(&depth) {
            assert_refused("nested graphs", &inner, LimitExceeded);
        }
    }
}

/// Shapes are checked before anything is allocated.
#[test]
fn eight_gigabyte_tensors_exceed_the_memory_limit() {
    let shape = || ints("s", &[2_000, 1_000_000]);
    let scalar = |name, value: i64| tensor(name, INT64, &[], &value.to_le_bytes());
    let bounds = vec![scalar("a", 0), scalar("b", 1 << 30), scalar("d", 1)];
    for (nodes, weights) in [
        (vec![node("Expand", &["x", "s"], &["y"])], vec![ints("s", &[500_000_000, 4])]),
        (vec![node("ConstantOfShape", &["s"], &["y"])], vec![shape()]),
        (vec![node("Range", &["a", "b", "d"], &["y"])], bounds),
    ] {
        let report = run_file(&x_to_y_graph(nodes, weights).file());
        assert_eq!(error(&report), Some(MemoryExceeded));
        assert!(report.remark.contains("allowed"), "{}", report.remark);
    }
}

/// The report's remark names the node and the reason, for errors at load time and at run time.
#[test]
fn remarks_name_the_node() {
    let assert_remark = |graph: &EncodedGraph, words: &str| {
        let remark = run_file(&graph.file()).remark;
        assert!(remark.contains(words), "{remark} lacks {words}");
    };
    // Field 3 of `NodeProto` is `name`.
    let unknown = node("NoSuchOperator", &["x"], &["y"]).text(3, "here");
    assert_remark(&x_to_y_graph(vec![unknown], vec![]), "NoSuchOperator \"here\": ");
    let double = tensor("w", DOUBLE, &[1], &[0; 8]);
    let add = node("Add", &["x", "w"], &["y"]).text(3, "there");
    assert_remark(&x_to_y_graph(vec![add], vec![double]), "Add \"there\": does not take");
}
