//! Models with several inputs and outputs of different types, and special float values.

use palisade_model_files::npy::Array;
use palisade_protocol::tensor::Dtype;

use crate::onnx::{
    BOOL, Dim, EncodedGraph, FLOAT, INT32, INT64, STRING, UINT8, node, value_info, x_to_y_graph,
};
use crate::support::{as_floats, as_ints, floats, outputs, run};

fn array(dtype: Dtype, dims: &[u64], elements: Vec<u8>) -> Array {
    Array { dtype, dims: dims.to_vec(), elements }
}

/// A graph with inputs and outputs of the types f32, i32, u8, i64, bool and string.
fn six_types() -> EncodedGraph {
    let batch = Dim::Named("batch");
    EncodedGraph {
        nodes: vec![
            node("Neg", &["f"], &["nf"]),
            node("Add", &["i", "i"], &["ii"]),
            node("Identity", &["u"], &["uu"]),
            node("Add", &["l", "l"], &["ll"]),
            node("Not", &["b"], &["nb"]),
            node("Shape", &["f"], &["shape"]),
            node("Identity", &["t"], &["tt"]),
        ],
        inputs: vec![
            value_info("f", FLOAT, &[batch, Dim::Is(2)]),
            value_info("i", INT32, &[batch]),
            value_info("u", UINT8, &[batch, Dim::Is(3)]),
            value_info("l", INT64, &[batch]),
            value_info("b", BOOL, &[batch]),
            value_info("t", STRING, &[batch]),
        ],
        outputs: vec![
            value_info("nf", FLOAT, &[batch, Dim::Is(2)]),
            value_info("ii", INT32, &[batch]),
            value_info("uu", UINT8, &[batch, Dim::Is(3)]),
            value_info("ll", INT64, &[batch]),
            value_info("nb", BOOL, &[batch]),
            value_info("shape", INT64, &[Dim::Is(2)]),
            value_info("tt", STRING, &[batch]),
        ],
        ..EncodedGraph::default()
    }
}

#[test]
fn six_element_types_work_as_inputs_and_outputs() {
    for n in [1_u8, 7] {
        let dim = u64::from(n);
        let count = usize::from(n);
        let inputs = [
            floats(&[dim, 2], &vec![1.5; count * 2]),
            array(Dtype::I32, &[dim], (0..i32::from(n)).flat_map(i32::to_le_bytes).collect()),
            array(Dtype::U8, &[dim, 3], (0..n * 3).collect()),
            array(Dtype::I64, &[dim], (0..i64::from(n)).flat_map(i64::to_le_bytes).collect()),
            array(Dtype::Bool, &[dim], (0..n).map(|i| i % 2).collect()),
            array(Dtype::String, &[dim], b"\x03\0\0\0one".repeat(count)),
        ];
        let outputs = outputs(&run(&six_types().file(), &inputs));
        assert_eq!(as_floats(&outputs[0]), vec![-1.5; count * 2]);
        let doubled: Vec<u8> = (0..i32::from(n)).flat_map(|i| (2 * i).to_le_bytes()).collect();
        assert_eq!((outputs[1].dtype, &outputs[1].elements), (Dtype::I32, &doubled));
        assert_eq!(outputs[2].elements, (0..n * 3).collect::<Vec<u8>>());
        assert_eq!(as_ints(&outputs[3]), (0..i64::from(n)).map(|i| 2 * i).collect::<Vec<_>>());
        assert_eq!(outputs[4].elements, (0..n).map(|i| 1 - i % 2).collect::<Vec<u8>>());
        assert_eq!(as_ints(&outputs[5]), [i64::from(n), 2], "the shape of `f`");
        assert_eq!(outputs[6].elements, b"\x03\0\0\0one".repeat(count));
    }
}

#[test]
fn nans_are_canonicalized_and_other_floats_keep_their_bits() {
    let identity = x_to_y_graph(vec![node("Identity", &["x"], &["y"])], vec![]);
    // Two NaNs, both infinities, negative zero and two subnormals.
    let special =
        [0xffc0_0001_u32, 0x7f80_0001, 0x7f80_0000, 0xff80_0000, 0x8000_0000, 1, 0x8000_0001];
    let values: Vec<f32> = special.iter().map(|bits| f32::from_bits(*bits)).collect();
    let report = run(&identity.file(), &[floats(&[7], &values)]);
    let bits: Vec<u32> = as_floats(&outputs(&report)[0]).iter().map(|v| v.to_bits()).collect();
    let mut expected = special.to_vec();
    expected[..2].fill(0x7fc0_0000);
    assert_eq!(bits, expected);
}

#[test]
fn an_input_may_be_an_output() {
    let mut graph = x_to_y_graph(vec![node("Neg", &["x"], &["y"])], vec![]);
    graph.outputs.push(value_info("x", FLOAT, &[Dim::Named("N")]));
    let outputs = outputs(&run(&graph.file(), &[floats(&[1], &[3.0])]));
    assert_eq!((as_floats(&outputs[0]), as_floats(&outputs[1])), (vec![-3.0], vec![3.0]));
}
