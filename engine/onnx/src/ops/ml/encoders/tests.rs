//! Tests of the `ai.onnx.ml` operators `LabelEncoder` and `OneHotEncoder`.

use crate::error::ErrorKind;
use crate::testing::{node, tensor};
use crate::{Dtype, Tensor};

fn texts(texts: &[&str]) -> Tensor {
    let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
    tensor(&[texts.len()], texts)
}

#[test]
fn labels_are_looked_up_in_both_directions() {
    let list_encoder =
        || node("LabelEncoder").ml().ml_opset(1).texts("classes_strings", &["a", "b"]);
    let numbers = list_encoder().output(&[texts(&["b", "c", "a"])]);
    assert_eq!(numbers, tensor(&[3], [1_i64, -1, 0]));
    let names = list_encoder().output(&[tensor(&[2], [1_i64, 9])]);
    assert_eq!(names, texts(&["b", "_Unused"]));
}

#[test]
fn last_duplicate_key_wins_and_all_nans_are_one_key() {
    let encoder = node("LabelEncoder")
        .ml()
        .floats("keys_floats", &[f32::NAN, 0.0, -0.0])
        .ints("values_int64s", &[1, 2, 3]);
    let other_nan = f32::from_bits(0xffc0_0001);
    let output = encoder.output(&[tensor(&[3], [other_nan, 0.0, 5.0])]);
    assert_eq!(output, tensor(&[3], [1_i64, 3, -1]));
}

#[test]
fn mismatched_attributes_and_input_types_are_rejected() {
    let error_kind =
        |case: crate::testing::TestNode, input| case.run(vec![Some(input)]).unwrap_err().kind;
    let keys = || node("LabelEncoder").ml().ints("keys_int64s", &[1, 2]);
    let input = || tensor(&[1], [1_i64]);
    assert_eq!(error_kind(keys(), input()), ErrorKind::BadModel);
    assert_eq!(error_kind(keys().ints("values_int64s", &[1]), input()), ErrorKind::BadModel);
    let encoder = keys().ints("values_int64s", &[1, 2]);
    assert_eq!(error_kind(encoder, texts(&["1"])), ErrorKind::UnsupportedType);
    let encoder =
        keys().ints("values_int64s", &[1, 2]).bytes("default_tensor", Dtype::F32, vec![0; 4]);
    assert_eq!(error_kind(encoder, input()), ErrorKind::UnsupportedType);
}

#[test]
fn one_hot_marks_known_categories() {
    let encoder = || node("OneHotEncoder").ml().ints("cats_int64s", &[3, 4]);
    // 4.9 is truncated to the category 4. The other two values are unknown.
    let input = || tensor(&[1, 3], [4.9_f32, 5.0, f32::NAN]);
    let expected = tensor(&[1, 3, 2], [0.0_f32, 1.0, 0.0, 0.0, 0.0, 0.0]);
    assert_eq!(encoder().output(&[input()]), expected);
    // With `zeros` = 0, an unknown category is an error instead of a row of zeros.
    let strict = encoder().int("zeros", 0).run(vec![Some(input())]);
    assert_eq!(strict.unwrap_err().kind, ErrorKind::Trap);
}
