//! Nodes that fail do so before they copy, overflow or loop.

use super::*;

#[test]
fn inputs_and_attributes_that_do_not_fit_are_not_copied() {
    let dequantize = node("DequantizeLinear", &["x", "scale", "zero"], &["y"]);
    counted_failure(
        dequantize,
        23,
        vec![bytes(&[1]), floats(&[]), bytes(&[ODD])],
    );
    let mut sigmoid = node("QLinearSigmoid", &["x", "scale", "zero", "to"], &["y"]);
    sigmoid.domain = "com.microsoft".to_owned();
    counted_failure(
        sigmoid,
        23,
        vec![bytes(&[1]), floats(&[]), bytes(&[ODD]), floats(&[])],
    );
    let halves = Tensor::new([ODD], vec![onnx::f16::ONE; ODD]).unwrap();
    counted_failure(
        node("Pow", &["x", "p"], &["y"]),
        23,
        vec![floats(&[2]), halves],
    );
    let long = |node, name| with_ints(node, name, &vec![0; ODD]);
    let reduce = long(node("ReduceMax", &["x"], &["y"]), "axes");
    counted_failure(reduce, 17, vec![floats(&[1])]);
    let resize = long(node("Resize", &["x"], &["y"]), "axes");
    counted_failure(resize, 23, vec![floats(&[1])]);
    let crop = long(node("CenterCropPad", &["x", "shape"], &["y"]), "axes");
    counted_failure(crop, 23, vec![floats(&[1]), list(&[1])]);
    counted_failure(
        long(node("RandomUniform", &[], &["y"]), "shape"),
        23,
        Vec::new(),
    );
}

#[test]
fn huge_axes_of_empty_tensors_neither_overflow_nor_hang() {
    let empty = |dims: &[usize]| Tensor::new(dims, Vec::<f32>::new()).unwrap();
    let pad = with_text(node("Pad", &["x", "pads"], &["y"]), "mode", "edge");
    let cut = 1 - (1_i64 << 40);
    let inputs = vec![empty(&[1 << 40, 1 << 40, 0]), list(&[cut, cut, 1, 0, 0, 0])];
    assert_eq!(counted_failure(pad, 23, inputs), ErrorKind::Trap);
    let pool = with_ints(
        node("MaxRoiPool", &["x", "regions"], &["y"]),
        "pooled_shape",
        &[1, 1],
    );
    let region = Tensor::new([1, 5], vec![0.0_f32, 0.0, 0.0, 0.0, 1e18]).unwrap();
    let inputs = vec![empty(&[1, 1, 1 << 60, 0]), region];
    assert_eq!(counted_failure(pool, 23, inputs), ErrorKind::FuelExhausted);
}
