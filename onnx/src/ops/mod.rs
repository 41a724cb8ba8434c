//! The ONNX operators, and the table in which the model loader looks them up.
//!
//! Each family of related operators has a module that begins with `OPERATORS`, its rows of the
//! table; [`Operator`] describes a row. Modules without `OPERATORS` hold helpers. Loading a model
//! fails if it uses an operator that has no row and that the model does not define as a function.

mod activation;
mod affine_grid;
mod arithmetic;
mod attention;
mod batch_norm;
mod cast;
mod causal_conv;
mod char_set;
mod col2im;
mod comparison;
mod compress;
mod concat;
mod constant;
mod contraction;
mod control;
mod conv_transpose;
mod convolution;
mod cum_sum;
mod deform_conv;
mod diagonal;
mod distances;
mod einsum;
mod elementwise;
mod expand;
mod expansion;
mod fold_windows;
mod fused;
mod fused_attention;
mod gated;
mod gather;
mod generate;
mod grid_sample;
mod grouped_matmul;
mod heads;
mod identity;
mod index_offsets;
mod integer;
mod interpolate;
mod iteration;
mod linear_attention;
mod logic;
mod lookup;
mod matmul;
mod merged_axes;
mod microsoft;
mod ml;
mod murmur_hash;
mod ngrams;
mod non_max_suppression;
mod normalize;
mod offset_tables;
mod pad;
mod pairs;
mod pool;
mod power;
mod product_cost;
mod quantization_scales;
mod quantize;
mod quantized_products;
mod quantized_rows;
mod random;
mod recurrent;
mod reduce;
mod resample;
mod reshape;
mod resize;
mod resize_axes;
mod roi_pool;
mod rotary;
mod scan;
mod scatter;
mod sequence;
mod slice;
mod softmax;
mod spectrum;
mod text;
mod tokens;
mod top_k;
mod transcendental;
mod transpose;
mod unary;
mod unique;
mod unpool;
mod view;
mod visible_keys;
mod window;
mod window_layout;

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::operator::{Domain, Operator};

pub(crate) use constant::constant_of;
pub(crate) use sequence::stacked;

/// The operator table: the rows of each family.
pub(crate) const FAMILIES: &[&[Operator]] = &[
    activation::OPERATORS,
    affine_grid::OPERATORS,
    arithmetic::OPERATORS,
    attention::OPERATORS,
    cast::OPERATORS,
    causal_conv::OPERATORS,
    batch_norm::OPERATORS,
    col2im::OPERATORS,
    comparison::OPERATORS,
    concat::OPERATORS,
    constant::OPERATORS,
    control::OPERATORS,
    convolution::OPERATORS,
    deform_conv::OPERATORS,
    non_max_suppression::OPERATORS,
    diagonal::OPERATORS,
    distances::OPERATORS,
    einsum::OPERATORS,
    expand::OPERATORS,
    fused::OPERATORS,
    fused_attention::OPERATORS,
    transcendental::OPERATORS,
    gated::OPERATORS,
    gather::OPERATORS,
    generate::OPERATORS,
    grid_sample::OPERATORS,
    grouped_matmul::OPERATORS,
    identity::OPERATORS,
    integer::OPERATORS,
    linear_attention::OPERATORS,
    logic::OPERATORS,
    matmul::OPERATORS,
    microsoft::OPERATORS,
    ml::columns::OPERATORS,
    ml::encoders::OPERATORS,
    ml::ensemble::OPERATORS,
    ml::features::OPERATORS,
    ml::linear::OPERATORS,
    ml::svm::OPERATORS,
    murmur_hash::OPERATORS,
    ngrams::OPERATORS,
    normalize::OPERATORS,
    top_k::OPERATORS,
    cum_sum::OPERATORS,
    pad::OPERATORS,
    pool::OPERATORS,
    power::OPERATORS,
    quantize::OPERATORS,
    quantized_products::OPERATORS,
    quantized_rows::OPERATORS,
    random::OPERATORS,
    recurrent::OPERATORS,
    reduce::OPERATORS,
    roi_pool::OPERATORS,
    rotary::OPERATORS,
    reshape::OPERATORS,
    resize::OPERATORS,
    scan::OPERATORS,
    scatter::OPERATORS,
    sequence::OPERATORS,
    compress::OPERATORS,
    slice::OPERATORS,
    softmax::OPERATORS,
    spectrum::OPERATORS,
    text::OPERATORS,
    tokens::OPERATORS,
    transpose::OPERATORS,
    conv_transpose::OPERATORS,
    unary::OPERATORS,
    unique::OPERATORS,
    unpool::OPERATORS,
];

/// Finds an operator's row for an operator set of its domain; `None` if it is not supported.
pub(crate) fn operator_of(domain: Domain, name: &str, opset: i64) -> Option<&'static Operator> {
    static ROWS: LazyLock<HashMap<(Domain, &str), Vec<&Operator>>> = LazyLock::new(|| {
        let mut rows: HashMap<_, Vec<_>> = HashMap::new();
        for operator in FAMILIES.iter().copied().flatten() {
            rows.entry((operator.domain, operator.name)).or_default().push(operator);
        }
        rows
    });
    let rows = ROWS.get(&(domain, name))?;
    rows.iter().copied().find(|row| (row.opsets.0..=row.opsets.1).contains(&opset))
}

#[cfg(test)]
mod tests;
