//! Tests that constant folding at load time changes no output, and that a node that fails to fold
//! reports its error at run time.

use palisade_onnx::{Budget, ErrorKind, Limits, Model, Tensor};
use prost::Message;

use crate::files::{constant, graph, model, node, value_info};
use crate::proto;

/// Loads `graph` with this much fuel for folding, and runs it on `[1, 2]`. Returns the output and
/// the fuel that the run used.
fn run(graph: &proto::GraphProto, folding_fuel: u64) -> Result<(Tensor, u64), ErrorKind> {
    let limits = Limits { folding_fuel, ..Limits::default() };
    let model = Model::load(model(graph.clone()).encode_to_vec(), &limits).unwrap();
    let input = Tensor::new([1, 2], vec![1.0_f32, 2.0]).unwrap();
    let mut budget = Budget::new(1 << 30, 1 << 30);
    match model.run(vec![input], &mut budget) {
        Ok(mut outputs) => Ok((outputs.remove(0), budget.fuel_used())),
        Err(error) => Err(error.kind),
    }
}

#[test]
fn constants_are_computed_when_the_model_is_loaded() {
    let mut graph = graph();
    graph.node.insert(0, node("Mul", &["c", "c"], &["square"]));
    graph.node.insert(1, node("Exp", &["square"], &["power"]));
    graph.node[2].input[1] = "power".into();
    let (unfolded, unfolded_fuel) = run(&graph, 0).unwrap();
    let (folded, folded_fuel) = run(&graph, 1 << 20).unwrap();
    assert_eq!(folded, unfolded);
    assert!(folded_fuel < unfolded_fuel, "{folded_fuel} {unfolded_fuel}");
    // This fuel is enough to fold `Mul`, but not `Exp`.
    let (partial, partial_fuel) = run(&graph, 600).unwrap();
    assert_eq!(partial, unfolded);
    assert!(
        folded_fuel < partial_fuel && partial_fuel < unfolded_fuel,
        "{folded_fuel} {partial_fuel} {unfolded_fuel}"
    );
}

#[test]
fn constant_nodes_that_fail_do_so_at_run_time() {
    let mut graph = graph();
    graph.initializer.push(constant("d", &[3], &[0.0; 3]));
    graph.node.insert(0, node("Add", &["c", "d"], &["both"]));
    graph.node.insert(1, node("MatMul", &["both", "d"], &["none"]));
    graph.node[2].input[1] = "none".into();
    assert!(run(&graph, 0).is_ok());
    // The shapes `[2, 3]` and `[2, 1]` cannot be multiplied.
    graph.node[1].input[1] = "c".into();
    for folding_fuel in [0, 1 << 20] {
        assert_eq!(run(&graph, folding_fuel), Err(ErrorKind::Trap));
    }
}

#[test]
fn random_nodes_in_a_loop_are_not_folded() {
    let attribute =
        |name: &str| proto::AttributeProto { name: name.to_owned(), ..Default::default() };
    let mut draw = node("RandomUniform", &[], &["drawn"]);
    draw.attribute.push(proto::AttributeProto { ints: vec![2], ..attribute("shape") });
    let body = proto::GraphProto {
        node: vec![draw],
        input: vec![value_info("iteration"), value_info("going")],
        output: vec![value_info("going"), value_info("drawn")],
        ..Default::default()
    };
    let mut repeat = node("Loop", &["times", ""], &["all"]);
    repeat.attribute.push(proto::AttributeProto { g: Some(body), ..attribute("body") });
    let times = proto::TensorProto {
        name: "times".to_owned(),
        data_type: 7,
        raw_data: 2_i64.to_le_bytes().to_vec().into(),
        ..Default::default()
    };
    let graph = proto::GraphProto {
        node: vec![repeat],
        initializer: vec![times],
        output: vec![value_info("all")],
        ..Default::default()
    };
    let file = model(graph).encode_to_vec();
    let drawn = [0, 1 << 20].map(|folding_fuel| {
        let limits = Limits { folding_fuel, ..Limits::default() };
        let model = Model::load(file.clone(), &limits).unwrap();
        let mut budget = Budget::new(1 << 30, 1 << 30);
        model.run(Vec::new(), &mut budget).unwrap().remove(0)
    });
    assert_eq!(drawn[0], drawn[1]);
    let numbers = drawn[0].elements::<f32>().unwrap();
    assert_ne!(numbers[..2], numbers[2..]);
}
