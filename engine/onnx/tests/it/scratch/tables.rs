//! Tests that operators count their temporary buffers in the memory budget: packed operands, offset
//! tables and intermediate sums. The shapes are chosen to make these buffers large.

use super::*;

#[test]
fn products_count_their_packed_operand() {
    let narrow = vec![floats(&[1 << 18, 1]), floats(&[1, 2])];
    assert_counted(node("MatMul", &["a", "b"], &["y"]), narrow);
    // Frames overlap in the signal, but not in the packed matrix.
    let signal = vec![floats(&[1, 1 << 14]), Tensor::scalar(1_i64), Tensor::scalar(64_i64)];
    let inputs = ["signal", "step", "", "length"];
    assert_counted(node("STFT", &inputs, &["y"]), signal);
}

#[test]
fn convolutions_count_their_offsets_and_packed_operands() {
    const LONG: usize = 1 << 17;
    for (input, weights) in [
        ([1, LONG, 1, 1], [1, LONG, 1, 1]),
        ([1, 1, LONG, 1], [1, 1, 1, 1]),
        ([LONG, 1, 1, 1], [1, 1, 1, 1]),
        ([1, 2, 1, 1], [LONG, 2, 1, 1]),
    ] {
        let convolve = |operator| node(operator, &["x", "w"], &["y"]);
        assert_counted(convolve("Conv"), vec![floats(&input), floats(&weights)]);
        assert_counted(convolve("ConvInteger"), vec![bytes(&input), bytes(&weights)]);
    }
}

#[test]
fn attention_counts_its_score_output() {
    let heads = vec![floats(&[1, 1, 1_025, 2]); 3];
    let outputs = ["y", "", "", "scores"];
    assert_counted(node("Attention", &["q", "k", "v"], &outputs), heads);
}

#[test]
fn normalizations_count_their_per_channel_buffers() {
    let inputs = ["x", "scale", "bias", "mean", "variance"];
    let mut values = vec![floats(&[1 << 17]); 5];
    values[0] = floats(&[1, 1 << 17]);
    assert_counted(node("BatchNormalization", &inputs, &["y"]), values);
    let lrn = with_int(node("LRN", &["x"], &["y"]), "size", 1);
    assert_counted(lrn, vec![floats(&[1, 1, 1 << 18])]);
}

#[test]
fn sliding_window_operators_count_their_kernel_offsets() {
    let transposed = || node("ConvTranspose", &["x", "w"], &["y"]);
    let inputs = vec![filled(&[1, 1, 1], 0.5_f64), filled(&[1, 1, 1 << 16], 0.5_f64)];
    assert_counted(transposed(), inputs);
    let inputs = vec![floats(&[1, 512, 2]), floats(&[512, 512, 1])];
    assert_counted(transposed(), inputs);
    let deformed = || node("DeformConv", &["x", "w", "offsets"], &["y"]);
    let shapes = [[1, 1, 128, 128], [1, 1, 1, 1], [1, 2, 128, 128]];
    assert_counted(deformed(), shapes.map(|dims| floats(&dims)).into());
    let shapes = [[1, 512, 1, 2], [512, 512, 1, 1], [1, 2, 1, 2]];
    assert_counted(deformed(), shapes.map(|dims| floats(&dims)).into());
    // Each of the 2^16 kernel positions reads the single input element in a different window.
    let pool = node("MaxPool", &["x"], &["y"]);
    let pool = with_ints(pool, "kernel_shape", &[1 << 16]);
    let pool = with_ints(pool, "pads", &[(1 << 16) - 1; 2]);
    assert_counted(pool, vec![floats(&[1, 1, 1])]);
}

#[test]
fn integer_products_count_their_per_matrix_and_per_column_buffers() {
    let operands = vec![filled(&[256, 1, 1, 1], 1_u8), filled(&[256, 1, 1], 1_u8)];
    assert_counted(node("MatMulInteger", &["a", "b"], &["y"]), operands);
    let columns = 1 << 18;
    let zero = Tensor::scalar(0_u8);
    let scale = Tensor::scalar(1.0_f32);
    let inputs = vec![
        filled(&[1, 1], 1_u8),
        scale.clone(),
        zero.clone(),
        filled(&[1, columns], 1_u8),
        floats(&[columns]),
        filled(&[columns], 0_u8),
        scale,
        zero,
    ];
    let names = ["a", "as", "az", "b", "bs", "bz", "ys", "yz"];
    assert_counted(node("QLinearMatMul", &names, &["y"]), inputs);
}

#[test]
fn einsum_counts_its_equation() {
    let text = "i".to_owned() + &" ".repeat(1 << 20);
    let einsum = node("Einsum", &["x"], &["y"]);
    let einsum = with_attribute(einsum, "equation", |equation| equation.s = text.into());
    assert_counted(einsum, vec![floats(&[1])]);
}

#[test]
fn reduce_layer_norm_resize_and_tf_idf_count_their_buffers() {
    let norm = node("ReduceL2", &["x", "axes"], &["y"]);
    assert_counted(norm, vec![floats(&[WORST_LEN, 1]), list(&[1])]);
    // Both inputs share one buffer, so the operator has to copy it.
    let row = floats(&[1, WORST_LEN]);
    let layer = node("LayerNormalization", &["x", "scale"], &["y"]);
    assert_counted(layer, vec![row.clone(), row]);
    let resize = with_text(node("Resize", &["x", "", "", "sizes"], &["y"]), "mode", "linear");
    assert_counted(with_int(resize, "antialias", 1), vec![floats(&[1 << 15]), list(&[1])]);
    let mut ngrams = with_text(node("TfIdfVectorizer", &["x"], &["y"]), "mode", "TF");
    for name in ["ngram_indexes", "pool_int64s"] {
        ngrams = with_ints(ngrams, name, &vec![0; WORST_LEN]);
    }
    let ngrams = with_int(with_ints(ngrams, "ngram_counts", &[0]), "max_gram_length", 1);
    assert_counted(ngrams, vec![list(&[0])]);
}

#[test]
fn recurrent_layers_count_their_sequences_and_weights() {
    let layer = || node("RNN", &["x", "w", "r"], &["y"]);
    let one = || floats(&[1, 1, 1]);
    assert_counted(layer(), vec![floats(&[1, (1 << 16) + 1, 1]), one(), one()]);
    let doubles = |dims: [usize; 3]| filled(&dims, 0.5_f64);
    let wide = || doubles([1, 1, WORST_LEN]);
    assert_counted(layer(), vec![wide(), wide(), doubles([1; 3])]);
    // The weights claim 2^16 directions, but the layer has one.
    let directions = vec![doubles([1; 3]), doubles([1 << 16, 1, 1]), doubles([1; 3])];
    assert_eq!(counted_failure(layer(), OPSET, directions), ErrorKind::Trap);
}

#[test]
fn encoders_count_their_indices() {
    let encode = with_attribute(ml_node("LabelEncoder"), "keys_floats", |keys| {
        keys.floats = vec![0.5];
    });
    let encode = with_attribute(encode, "values_floats", |values| values.floats = vec![1.0]);
    assert_counted(encode, vec![floats(&[1 << 18])]);
    let one_hot = with_attribute(ml_node("OneHotEncoder"), "cats_int64s", |categories| {
        categories.ints = vec![0];
    });
    assert_counted(one_hot, vec![floats(&[1 << 19])]);
    // For an f64 input, the f32 attribute is converted and takes twice its bytes.
    let impute = with_attribute(ml_node("Imputer"), "imputed_value_floats", |values| {
        values.floats = vec![1.0; 1 << 18];
    });
    let no_rows = Tensor::new([0, 1 << 18], Vec::<f64>::new()).unwrap();
    assert_counted(impute, vec![no_rows]);
}
