//! Tests that a model runs from its image as it does when it has just been loaded, and that the
//! weights stay in the image.

use palisade_onnx::{Budget, ErrorKind, Image, Limits, Model, Tensor};
use palisade_onnx_fixtures::allocation::measured;
use prost::Message;

use crate::files::{constant, graph, model, node, value_info};
use crate::proto;
use crate::vectors::{Vector, vectors};

fn bytes_of(model: Model) -> Vec<u8> {
    let mut bytes = Vec::new();
    model.write_image(&mut bytes).unwrap();
    bytes
}

fn image_of(graph: proto::GraphProto) -> &'static [u8] {
    let model = Model::load(model(graph).encode_to_vec(), &Limits::default()).unwrap();
    Image::leak(&bytes_of(model))
}

/// Outputs, samples, fuel and peak memory of a run.
fn observe(model: &Model, inputs: Vec<Tensor>) -> (Vec<Vec<u8>>, Vec<u8>, u64, u64) {
    let mut budget = Budget::new(1 << 30, 1 << 30);
    let mut samples = Vec::new();
    let outputs = model.run_sampled(inputs, &mut budget, &mut |bytes| samples.extend(bytes));
    let outputs = outputs.unwrap().iter().map(Tensor::to_bytes).collect();
    (outputs, samples, budget.fuel_used(), budget.peak_bytes())
}

#[test]
fn an_image_changes_nothing_about_a_run() {
    for Vector { name, model, inputs, .. } in vectors() {
        let declared = |model: &Model| [model.inputs().to_vec(), model.outputs().to_vec()];
        let before =
            (declared(&model), model.image_fuel().unwrap(), observe(&model, inputs.clone()));
        let image = Image::new(Image::leak(&bytes_of(model))).unwrap();
        let opened = image.open().unwrap();
        assert_eq!((declared(&opened), image.fuel(), observe(&opened, inputs)), before, "{name}");
    }
}

#[test]
fn opening_an_image_copies_no_weights() {
    let weights = vec![0.5; 512 * 512];
    let graph = proto::GraphProto {
        node: vec![node("MatMul", &["x", "packed"], &["p"]), node("Add", &["p", "plain"], &["y"])],
        initializer: ["packed", "plain"].map(|name| constant(name, &[512, 512], &weights)).into(),
        ..graph()
    };
    let image = Image::new(image_of(graph)).unwrap();
    let (_, allocated) = measured(|| image.open().unwrap());
    assert!(allocated < 4_096, "{allocated}");
    // Two MiB of weights at a sixteenth, and a little for the graph.
    assert!((131_072..140_000).contains(&image.fuel()), "{}", image.fuel());
}

/// A model whose `TreeEnsembleRegressor` has `count` trees. In each, two branches lead to one leaf.
fn forest(count: i64) -> Model {
    let named = |name: &str| proto::AttributeProto { name: name.to_owned(), ..Default::default() };
    let ints = |name: &str, tree: &[i64]| proto::AttributeProto {
        ints: (0..count).flat_map(|_| tree.iter().copied()).collect(),
        ..named(name)
    };
    let floats = |name: &str, tree: &[f32]| proto::AttributeProto {
        floats: (0..count).flat_map(|_| tree.iter().copied()).collect(),
        ..named(name)
    };
    let tree_ids = |name: &str, entries: usize| proto::AttributeProto {
        ints: (0..count).flat_map(|id| vec![id; entries]).collect(),
        ..named(name)
    };
    let modes = (0..count).flat_map(|_| ["BRANCH_EQ", "BRANCH_EQ", "LEAF", "LEAF"]);
    let mut trees = node("TreeEnsembleRegressor", &["x"], &["y"]);
    trees.domain = "ai.onnx.ml".to_owned();
    trees.attribute = vec![
        tree_ids("nodes_treeids", 4),
        ints("nodes_nodeids", &[0, 1, 2, 3]),
        ints("nodes_featureids", &[0; 4]),
        proto::AttributeProto { strings: modes.map(Into::into).collect(), ..named("nodes_modes") },
        floats("nodes_values", &[1.0, 2.0, 0.0, 0.0]),
        ints("nodes_truenodeids", &[2, 2, 0, 0]),
        ints("nodes_falsenodeids", &[1, 3, 0, 0]),
        tree_ids("target_treeids", 2),
        ints("target_nodeids", &[2, 3]),
        ints("target_ids", &[0, 0]),
        floats("target_weights", &[1.0, -1.0]),
        proto::AttributeProto { i: 1, ..named("n_targets") },
    ];
    let mut file = model(proto::GraphProto { node: vec![trees], ..graph() });
    file.opset_import.retain(|opset| opset.domain != "ai.onnx.ml");
    file.opset_import
        .push(proto::OperatorSetIdProto { domain: "ai.onnx.ml".to_owned(), version: 3 });
    Model::load(file.encode_to_vec(), &Limits::default()).unwrap()
}

#[test]
fn opening_an_image_builds_no_trees() {
    let loaded = forest(10_000);
    let rows = || vec![Tensor::new([3, 1], vec![1.0_f32, 2.0, 3.0]).unwrap()];
    let before = observe(&loaded, rows());
    let scores = Tensor::new([3, 1], vec![10_000.0_f32, 10_000.0, -10_000.0]).unwrap();
    assert_eq!(before.0, [scores.to_bytes()]);
    let bytes = bytes_of(loaded);
    assert!(bytes == bytes_of(forest(10_000)), "two loads give different images");
    let image = Image::new(Image::leak(&bytes)).unwrap();
    let (opened, allocated) = measured(|| image.open().unwrap());
    assert!(allocated < 4_096, "{allocated}");
    assert_eq!(observe(&opened, rows()), before);
    // A tree has 170 bytes, at a sixteenth. Decoding its attributes would cost about 1,700.
    assert!((106_250..112_000).contains(&image.fuel()), "{}", image.fuel());
}

#[test]
fn a_constant_that_many_subgraphs_capture_is_stored_once() {
    let branch = |name: &str| proto::AttributeProto {
        name: name.to_owned(),
        g: Some(proto::GraphProto { output: vec![value_info("c")], ..Default::default() }),
        ..Default::default()
    };
    let mut graph = graph();
    graph.initializer = vec![constant("c", &[1 << 18], &vec![1.0; 1 << 18])];
    for at in 0..20 {
        let mut choice = node("If", &["x"], &[&format!("chosen{at}")]);
        choice.attribute = vec![branch("then_branch"), branch("else_branch")];
        graph.node.push(choice);
    }
    let length = image_of(graph).len();
    assert!(length < (1 << 20) + 20_000, "{length}");
}

#[test]
fn weights_that_many_nodes_share_are_packed_once() {
    let mut graph = graph();
    graph.initializer.push(constant("w", &[512, 512], &vec![1.0; 1 << 18]));
    graph.node.extend((0..20).map(|at| node("MatMul", &["x", "w"], &[&format!("product{at}")])));
    let length = image_of(graph).len();
    assert!(length < (1 << 20) + 20_000, "{length}");
}

#[test]
fn cut_and_misaligned_images_are_refused() {
    let image = image_of(graph());
    let error = |bytes| Image::new(bytes).and_then(|image| image.open()).unwrap_err().kind;
    for length in [0, 15, image.len() - 1] {
        assert_eq!(error(&image[..length]), ErrorKind::BadModel);
    }
    assert_eq!(error(&Image::leak(&[&[0], image].concat())[1..]), ErrorKind::BadModel);
}
