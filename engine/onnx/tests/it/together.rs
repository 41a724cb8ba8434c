//! Runs that are done together end as each does alone.

use palisade_onnx::{Budget, Limits, Model, Run, Tensor};
use proptest::prelude::*;
use prost::Message;

use crate::files::{constant, model, node, value_info};
use crate::proto;

const WIDTH: usize = 32;

fn numbers(count: usize, seed: u16) -> Vec<f32> {
    (seed..).take(count).map(|at| (f32::from(at) * 0.37).fract() - 0.5).collect()
}

/// Has each operator that stacks its rows, one of them in a branch, and a softmax that mixes the rows of a run.
fn layers() -> Model {
    let int =
        |name: &str, i| proto::AttributeProto { name: name.to_owned(), i, ..Default::default() };
    let branch = |name: &str, node| proto::AttributeProto {
        name: name.to_owned(),
        g: Some(proto::GraphProto {
            node: vec![node],
            output: vec![value_info("z")],
            ..Default::default()
        }),
        ..Default::default()
    };
    let with = |node, attribute| proto::NodeProto { attribute, ..node };
    let sizes = vec![int("K", 32), int("N", 32), int("bits", 8), int("block_size", 32)];
    let quantised = with(node("MatMulNBits", &["c", "bytes", "line"], &["z"]), sizes);
    let quantised = proto::NodeProto { domain: "com.microsoft".to_owned(), ..quantised };
    let branches =
        vec![branch("then_branch", quantised), branch("else_branch", node("Neg", &["c"], &["z"]))];
    let weights = constant("weights", &[32, 32], &numbers(WIDTH * WIDTH, 1));
    let bytes =
        proto::TensorProto { data_type: 2, ..constant("bytes", &[32, 1, 32], &numbers(256, 2)) };
    let mut file = model(proto::GraphProto {
        node: vec![
            node("MatMul", &["x", "weights"], &["a"]),
            with(node("Softmax", &["a"], &["b"]), vec![int("axis", 0)]),
            with(node("Gemm", &["b", "weights", "line"], &["c"]), vec![int("transB", 1)]),
            with(node("If", &["flag"], &["y"]), branches),
        ],
        initializer: vec![weights, bytes, constant("line", &[32], &numbers(WIDTH, 3))],
        input: vec![
            value_info("x"),
            proto::ValueInfoProto { name: "flag".to_owned(), r#type: None },
        ],
        output: vec![value_info("y")],
        ..Default::default()
    });
    file.opset_import
        .push(proto::OperatorSetIdProto { domain: "com.microsoft".to_owned(), version: 1 });
    Model::load(file.encode_to_vec(), &Limits::default()).unwrap()
}

/// The inputs, the fuel and the memory of a run. Some have another width or a bad flag, and some get too little.
fn case() -> impl Strategy<Value = (Vec<Tensor>, u64, u64)> {
    let width = prop_oneof![9 => Just(WIDTH), 1 => 0..WIDTH];
    let flags = prop_oneof![30 => Just(1), 1 => Just(2_usize)];
    let limit = |low: u64| prop_oneof![4 => Just(1 << 30), 1 => 0..low];
    let parts =
        (0..20_usize, width, 0..999_u16, (any::<bool>(), flags), limit(20_000), limit(8_000));
    parts.prop_map(|(rows, width, seed, (flag, flags), fuel, memory)| {
        let matrix = Tensor::new([rows, width], numbers(rows * width, seed)).unwrap();
        (vec![matrix, Tensor::new([flags], vec![flag; flags]).unwrap()], fuel, memory)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn each_run_has_its_own_outputs_samples_fuel_and_memory(cases in prop::collection::vec(case(), 1..12)) {
        let model = layers();
        let budgets = || Vec::from_iter(cases.iter().map(|(_, fuel, memory)| Budget::new(*fuel, *memory)));
        let mut together = budgets();
        let mut samples = vec![Vec::new(); cases.len()];
        let mut sinks = Vec::from_iter(samples.iter_mut().map(|all| |bytes: &[u8]| all.extend_from_slice(bytes)));
        let runs = cases.iter().zip(&mut together).zip(&mut sinks);
        let runs = runs.map(|((case, budget), sink)| Run { inputs: case.0.clone(), budget, sink, is_step: false });
        let results = model.run_together(runs.collect());
        drop(sinks);
        for (at, mut budget) in budgets().into_iter().enumerate() {
            let mut own = Vec::new();
            let alone = model.run_sampled(cases[at].0.clone(), &mut budget, &mut |it| own.extend_from_slice(it));
            assert_eq!((&results[at], &samples[at]), (&alone, &own), "run {at}");
            let used = |budget: &Budget| (budget.fuel_used(), budget.peak_bytes());
            assert_eq!(used(&together[at]), used(&budget), "run {at}");
        }
    }
}

#[test]
fn both_branches_of_that_model_succeed() {
    for flag in [false, true] {
        let inputs =
            vec![Tensor::new([3, WIDTH], numbers(3 * WIDTH, 0)).unwrap(), Tensor::scalar(flag)];
        let outputs = layers().run(inputs, &mut Budget::new(1 << 30, 1 << 30)).unwrap();
        assert_eq!(outputs[0].dims(), [3, WIDTH]);
    }
}
