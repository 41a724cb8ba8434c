//! Tests of the samples of a run against their definition in the README.

use palisade_onnx::{Budget, ErrorKind, Limits, Model, Tensor, bf16, f16};
use prost::Message;

use crate::files::{constant, model, node};
use crate::proto;

const FUEL: u64 = 1 << 40;

fn untyped(name: &str) -> proto::ValueInfoProto {
    proto::ValueInfoProto { name: name.to_owned(), r#type: None }
}

fn graph(nodes: Vec<proto::NodeProto>, inputs: &[&str], outputs: &[&str]) -> proto::GraphProto {
    proto::GraphProto {
        node: nodes,
        input: inputs.iter().copied().map(untyped).collect(),
        output: outputs.iter().copied().map(untyped).collect(),
        ..Default::default()
    }
}

fn load(graph: proto::GraphProto) -> Model {
    Model::load(model(graph).encode_to_vec(), &Limits::default()).unwrap()
}

/// The samples of a run, and its error if it fails.
fn run(model: &Model, inputs: Vec<Tensor>, budget: &mut Budget) -> (Vec<u8>, Option<ErrorKind>) {
    let mut samples = Vec::new();
    let outputs = model.run_sampled(inputs, budget, &mut |bytes| samples.extend_from_slice(bytes));
    (samples, outputs.err().map(|error| error.kind))
}

fn samples_of(model: &Model, inputs: Vec<Tensor>) -> Vec<u8> {
    let (samples, error) = run(model, inputs, &mut Budget::new(FUEL, 1 << 30));
    assert_eq!(error, None);
    samples
}

fn identity() -> Model {
    load(graph(vec![node("Identity", &["x"], &["y"])], &["x"], &["y"]))
}

fn vector<T: palisade_onnx::Element>(elements: &[T]) -> Tensor {
    Tensor::new([elements.len()], elements.to_vec()).unwrap()
}

#[test]
fn short_outputs_are_taken_whole_and_long_ones_evenly() {
    let taken = |length: u16| {
        let samples = samples_of(&identity(), vec![vector(&Vec::from_iter(0..length))]);
        Vec::from_iter(samples.as_chunks().0.iter().copied().map(u16::from_le_bytes))
    };
    for length in [0, 1, 63, 64] {
        assert_eq!(taken(length), Vec::from_iter(0..length));
    }
    assert_eq!(taken(65), Vec::from_iter(0..64));
    assert_eq!(taken(6_400), Vec::from_iter((0..6_400).step_by(100)));
    let uneven = taken(100);
    assert_eq!((uneven.len(), &uneven[..6], uneven[63]), (64, &[0, 1, 3, 4, 6, 7][..], 98));
}

#[test]
fn every_type_is_encoded_like_an_output() {
    for dtype in palisade_onnx::Dtype::ALL {
        let bytes = match dtype {
            palisade_onnx::Dtype::String => b"\x02\0\0\0ab\0\0\0\0".to_vec(),
            palisade_onnx::Dtype::Bool => vec![1, 0],
            _ => (1..).take(2 * dtype.width()).collect(),
        };
        let tensor = Tensor::read(dtype, [2], &mut bytes.as_slice()).unwrap();
        assert_eq!(samples_of(&identity(), vec![tensor]), bytes, "{dtype}");
    }
}

#[test]
fn nans_are_canonical() {
    for (nan, canonical) in [
        (Tensor::scalar(f32::from_bits(0xffc0_0001)), &0x7fc0_0000_u32.to_le_bytes()[..]),
        (Tensor::scalar(f64::from_bits(u64::MAX)), &(0x7ff8_u64 << 48).to_le_bytes()),
        (Tensor::scalar(f16::from_bits(0xfc01)), &0x7e00_u16.to_le_bytes()),
        (Tensor::scalar(bf16::from_bits(0xff81)), &0x7fc0_u16.to_le_bytes()),
    ] {
        assert_eq!(samples_of(&identity(), vec![nan]), canonical);
    }
    // 0 / 0 is a negative NaN on x86-64 and a positive one on ARM.
    let nodes = vec![node("Div", &["x", "x"], &["inner"]), node("IsNaN", &["inner"], &["y"])];
    let samples = samples_of(&load(graph(nodes, &["x"], &["y"])), vec![Tensor::scalar(0_f32)]);
    assert_eq!(samples, [0, 0, 0xc0, 0x7f, 1]);
}

#[test]
fn constants_sequences_and_unnamed_outputs_have_no_samples() {
    let nodes = vec![
        node("Split", &["c"], &["", "second"]),
        node("SequenceConstruct", &["second"], &["y"]),
    ];
    let initializer = vec![constant("c", &[2], &[1.0, 2.0])];
    let model = load(proto::GraphProto { initializer, ..graph(nodes, &[], &["y"]) });
    assert_eq!(samples_of(&model, Vec::new()), 2_f32.to_le_bytes());
}

/// A loop that doubles `x` a number of times.
fn doubling() -> Model {
    let double = vec![node("Add", &["value", "value"], &["doubled"])];
    let g = Some(graph(double, &["count", "go", "value"], &["go", "doubled"]));
    let body = proto::AttributeProto { name: "body".to_owned(), g, ..Default::default() };
    let repeat =
        proto::NodeProto { attribute: vec![body], ..node("Loop", &["times", "", "x"], &["y"]) };
    load(graph(vec![repeat], &["times", "x"], &["y"]))
}

#[test]
fn a_subgraph_is_sampled_each_time_and_before_its_node() {
    let samples = samples_of(&doubling(), vec![Tensor::scalar(3_i64), Tensor::scalar(1_i32)]);
    assert_eq!(samples, vector(&[2_i32, 4, 8, 8]).to_bytes());
}

#[test]
fn a_run_that_ends_early_has_the_samples_until_then() {
    let inputs = || vec![Tensor::scalar(20_i64), Tensor::scalar(1_i32)];
    let mut budget = Budget::new(FUEL, 1 << 30);
    let (all, _) = run(&doubling(), inputs(), &mut budget);
    let (some, error) =
        run(&doubling(), inputs(), &mut Budget::new(budget.fuel_used() / 2, 1 << 30));
    assert_eq!(error, Some(ErrorKind::FuelExhausted));
    assert!(!some.is_empty() && some.len() < all.len() && all.starts_with(&some));
}

#[test]
fn samples_do_not_depend_on_threads() {
    let nodes = vec![node("MatMul", &["x", "x"], &["square"]), node("Sqrt", &["square"], &["y"])];
    let model = load(graph(nodes, &["x"], &["y"]));
    let elements = (0..200 * 200_u16).map(|at| f32::from(at % 97) * 0.37 - 18.0).collect();
    let x = Tensor::new([200, 200], elements).unwrap();
    let on =
        |threads| run(&model, vec![x.clone()], &mut Budget::new(FUEL, 1 << 30).on_threads(threads));
    assert_eq!((on(1).0.len(), on(1).1), (2 * 64 * 4, None));
    assert_eq!(on(1), on(7));
}

/// Otherwise a model could pass long strings from node to node, and have them hashed for nothing.
#[test]
fn samples_cost_fuel_with_and_without_a_sink() {
    let text = || vec![Tensor::scalar("a".repeat(100_000))];
    let mut with = Budget::new(FUEL, 1 << 30);
    let mut without = Budget::new(FUEL, 1 << 30);
    let (samples, _) = run(&identity(), text(), &mut with);
    identity().run(text(), &mut without).unwrap();
    assert_eq!(with.fuel_used(), without.fuel_used());
    assert!(with.fuel_used() > samples.len() as u64);
    let unpaid = run(&identity(), text(), &mut Budget::new(99_000, 1 << 30));
    assert_eq!(unpaid, (Vec::new(), Some(ErrorKind::FuelExhausted)));
}
