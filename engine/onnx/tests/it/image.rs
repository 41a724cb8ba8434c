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

fn image_of(graph: proto::Graph) -> &'static [u8] {
    let model = Model::load(model(graph).encode_to_vec(), &Limits::default()).unwrap();
    Image::leak(&bytes_of(model))
}

/// Outputs, samples, fuel and peak memory of a run.
fn observe(model: &Model, inputs: Vec<Tensor>) -> (Vec<Vec<u8>>, Vec<u8>, u64, u64) {
    let (mut budget, mut samples) = (Budget::new(1 << 30, 1 << 30), Vec::new());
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
    let graph = proto::Graph {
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

#[test]
fn a_constant_that_many_subgraphs_capture_is_stored_once() {
    let branch = |name: &str| proto::Attribute {
        name: name.to_owned(),
        g: Some(proto::Graph { output: vec![value_info("c")], ..Default::default() }),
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
