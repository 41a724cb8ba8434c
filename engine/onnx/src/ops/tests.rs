//! Tests of operators on extreme shapes. An empty tensor may have huge axes: their product can
//! overflow, and a loop over one would never end. Inputs that list axes, lengths or indices may
//! also be arbitrarily long.

use crate::testing::{TestNode, graph, model, node, tensor};
use crate::{Dtype, Tensor, proto};

const HUGE: usize = 1 << 62;

fn empty(dims: &[usize]) -> Tensor {
    Tensor::new(dims, Vec::<f32>::new()).unwrap()
}

fn ones(dims: &[usize]) -> Tensor {
    tensor(dims, vec![1.0_f32; dims.iter().product()])
}

#[test]
fn empty_inputs_give_empty_outputs() {
    let images = empty(&[1, HUGE, 0, 1]);
    let widths = [i64::MAX, i64::MAX, 2];
    let longest = usize::MAX / 2;
    let cases = [
        (node("LRN").int("size", 1), vec![empty(&[0, HUGE, HUGE])]),
        (
            node("GroupNormalization").opset(18).int("num_groups", 1),
            vec![empty(&[0, HUGE, 4]), ones(&[1]), ones(&[1])],
        ),
        (node("MaxPool").ints("kernel_shape", &[1, 1]), vec![empty(&[0, 1, 1 << 34, 1 << 34])]),
        (
            node("RoiAlign").int("output_height", 0),
            vec![images, ones(&[1, 4]), tensor(&[1], [0_i64])],
        ),
        (node("NonMaxSuppression"), vec![empty(&[HUGE, 0, 4]), empty(&[HUGE, 0, 0])]),
        (
            node("FeatureVectorizer").ml().ints("inputdimensions", &widths),
            vec![empty(&[0, 1]), empty(&[0, 1]), empty(&[0, 1])],
        ),
        (
            node("Einsum").text("equation", "iiiij->ij"),
            vec![empty(&[longest, longest, longest, longest, 0])],
        ),
        (node("Gemm"), vec![empty(&[0, HUGE]), empty(&[HUGE, 0])]),
        (node("MatMul"), vec![empty(&[1 << 40, 1, 0, 1]), ones(&[2, 1, 1])]),
    ];
    for (at, (case, inputs)) in cases.into_iter().enumerate() {
        let outputs = case.run(inputs.into_iter().map(Some).collect()).unwrap();
        assert!(outputs[0].is_empty(), "case {at}");
    }
}

#[test]
fn error_messages_stay_short_for_long_input_lists() {
    let list = || Some(tensor(&[1_000], vec![2_i64; 1_000]));
    let matrix = || Some(ones(&[2, 2]));
    let cube = || Some(ones(&[1, 1, 1]));
    let lengths = Some(tensor(&[1_000], vec![2_i32; 1_000]));
    let indices = Some(tensor(&[2, 2], [0_i64; 4]));
    let cases = [
        (node("AffineGrid"), vec![cube(), list()]),
        (node("CenterCropPad"), vec![matrix(), list()]),
        (node("Col2Im"), vec![cube(), list(), list()]),
        (node("ConstantOfShape"), vec![list()]),
        (node("Expand"), vec![matrix(), list()]),
        (node("MaxUnpool"), vec![matrix(), indices, list()]),
        (node("Pad"), vec![matrix(), list()]),
        (node("RandomUniform").ints("shape", &[2; 1_000]), vec![]),
        (node("Reshape"), vec![matrix(), list()]),
        (node("Resize"), vec![matrix(), None, None, list()]),
        (node("ReverseSequence"), vec![matrix(), list()]),
        (node("RNN"), vec![cube(), cube(), cube(), None, lengths]),
        (node("SplitToSequence"), vec![matrix(), list()]),
        (node("TensorScatter"), vec![cube(), cube(), list()]),
        (node("Tile"), vec![matrix(), list()]),
        (node("Unsqueeze"), vec![matrix(), list()]),
    ];
    for (at, (case, inputs)) in cases.into_iter().enumerate() {
        let error = case.run(inputs).unwrap_err();
        assert!(error.why.len() < 200, "case {at}: {error}");
    }
}

/// What `benches/fuel.py` has found: work for each line or input, which the elements did not pay for.
#[test]
fn short_lines_and_empty_inputs_cost_fuel() {
    const COUNT: usize = 1_000;
    let last = || tensor(&[1], [-1_i64]);
    let half = Tensor::new([0], Vec::<crate::f16>::new()).unwrap();
    // The fuel for each of `COUNT` parts, at least.
    for (case, inputs, least) in [
        (node("Min"), vec![empty(&[0]); COUNT], 400),
        (node("Sum"), vec![half; COUNT], 600),
        (node("ReduceSum"), vec![ones(&[COUNT, 2]), last()], 8),
        (node("ReduceSum"), vec![ones(&[COUNT, 2, 2]), tensor(&[1], [1_i64])], 30),
        (node("ArgMin").int("axis", -1), vec![ones(&[COUNT, 1])], 10),
        (node("GlobalMaxPool"), vec![ones(&[1, COUNT, 1])], 8),
        (node("LRN").int("size", 1), vec![ones(&[1, COUNT, 1])], 80),
        (node("LRN").int("size", 1).float("beta", 0.1), vec![ones(&[1, 1, COUNT])], 30),
        (node("Trilu"), vec![ones(&[COUNT, 1])], 8),
        (node("ArrayFeatureExtractor").ml(), vec![ones(&[COUNT, 1]), tensor(&[1], [0_i64])], 12),
        (node("Tanh"), vec![tensor(&[COUNT], vec![1.0_f64; COUNT])], 10),
    ] {
        let fuel = case.fuel(inputs.into_iter().map(Some).collect());
        assert!(fuel >= least * COUNT as u64, "{fuel} is less than {least} for each part");
    }
}

#[test]
fn rnn_accepts_an_input_size_of_zero() {
    let inputs = [empty(&[1, 1, 0]), empty(&[1, 1, 0]), ones(&[1, 1, 1])];
    let states = node("RNN").output(&inputs);
    assert_eq!(states, tensor(&[1, 1, 1, 1], [0.0_f32]));
}

#[test]
fn models_with_empty_weights_can_be_loaded() {
    let loads = |case: TestNode, inputs: &str, dtype: Dtype, dims: &[i64]| {
        let mut graph = graph("x r", vec![case.wired(inputs, "y")], "y");
        graph.initializer.push(proto::TensorProto {
            name: "w".to_owned(),
            dims: dims.to_vec(),
            data_type: i32::try_from(dtype.code()).unwrap(),
            ..Default::default()
        });
        model(graph, Vec::new()).is_ok()
    };
    assert!(loads(node("MatMul"), "x w", Dtype::F32, &[0, 1 << 62]));
    let convolution = node("ConvInteger").int("group", 1 << 40);
    assert!(loads(convolution, "x w", Dtype::I8, &[1 << 40, 2, 0]));
    let weights = [0, 1 << 40, 1 << 40];
    assert!(loads(node("RNN"), "x w r", Dtype::F32, &weights));
}
