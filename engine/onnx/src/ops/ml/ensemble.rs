//! The operator table rows for ensembles of decision trees, and the scoring step that they share.
//!
//! At load time, `legacy_trees` or `tree_ensemble` reads a node's attributes into a [`Forest`]. At
//! run time, `tree_classifier` and `tree_regressor` call [`scores`] and transform its result.

use crate::Dtype;
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::Types;
use crate::error::{Result, trap};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::ml::forest::{Aggregate, Forest};
use crate::ops::ml::tree_classifier::{Classifier, classify, prepare_classifier};
use crate::ops::ml::tree_regressor::{
    Regressor, prepare_tree_ensemble, prepare_tree_ensemble_regressor, regress,
};
use crate::ops::ml::{NUMBERS, matrix_dims};
use crate::tensor::by_type;

/// The attributes that `TreeEnsembleClassifier` and `TreeEnsembleRegressor` share, followed by the
/// operator's own.
macro_rules! legacy_attributes {
    ($($own:expr),+ $(,)?) => {
        &[
            attribute("nodes_treeids", Kind::Ints),
            attribute("nodes_nodeids", Kind::Ints),
            attribute("nodes_featureids", Kind::Ints),
            attribute("nodes_modes", Kind::Strings),
            attribute("nodes_values", Kind::Floats),
            attribute("nodes_values_as_tensor", Kind::Tensor).since(3),
            attribute("nodes_truenodeids", Kind::Ints),
            attribute("nodes_falsenodeids", Kind::Ints),
            attribute("nodes_missing_value_tracks_true", Kind::Ints),
            // Statistics of the training, which do not affect the result.
            attribute("nodes_hitrates", Kind::Floats),
            attribute("nodes_hitrates_as_tensor", Kind::Tensor).since(3),
            attribute("base_values", Kind::Floats),
            attribute("base_values_as_tensor", Kind::Tensor).since(3),
            attribute("post_transform", Kind::String),
            $($own,)+
        ]
    };
}

pub(in crate::ops) const OPERATORS: &[Operator] = &[
    operator("TreeEnsembleClassifier", classify)
        .ml()
        .until(4)
        .types(NUMBERS)
        .outputs(2)
        .attributes(legacy_attributes![
            attribute("class_treeids", Kind::Ints),
            attribute("class_nodeids", Kind::Ints),
            attribute("class_ids", Kind::Ints),
            attribute("class_weights", Kind::Floats),
            attribute("class_weights_as_tensor", Kind::Tensor).since(3),
            attribute("classlabels_int64s", Kind::Ints),
            attribute("classlabels_strings", Kind::Strings),
        ])
        .build::<Classifier>(prepare_classifier),
    operator("TreeEnsembleRegressor", regress)
        .ml()
        .until(4)
        .types(NUMBERS)
        .attributes(legacy_attributes![
            attribute("target_treeids", Kind::Ints),
            attribute("target_nodeids", Kind::Ints),
            attribute("target_ids", Kind::Ints),
            attribute("target_weights", Kind::Floats),
            attribute("target_weights_as_tensor", Kind::Tensor).since(3),
            attribute("n_targets", Kind::Int),
            attribute("aggregate_function", Kind::String),
        ])
        .build::<Regressor>(prepare_tree_ensemble_regressor),
    operator("TreeEnsemble", |call| call.run_widened(regress))
        .ml()
        .since(5)
        .types(Types::of(&[Dtype::F16, Dtype::F32, Dtype::F64]))
        .attributes(&[
            attribute("tree_roots", Kind::Ints),
            attribute("nodes_featureids", Kind::Ints),
            attribute("nodes_modes", Kind::Tensor),
            attribute("nodes_splits", Kind::Tensor),
            attribute("nodes_truenodeids", Kind::Ints),
            attribute("nodes_trueleafs", Kind::Ints),
            attribute("nodes_falsenodeids", Kind::Ints),
            attribute("nodes_falseleafs", Kind::Ints),
            attribute("nodes_missing_value_tracks_true", Kind::Ints),
            // Statistics of the training, which do not affect the result.
            attribute("nodes_hitrates", Kind::Tensor),
            attribute("membership_values", Kind::Tensor),
            attribute("leaf_targetids", Kind::Ints),
            attribute("leaf_weights", Kind::Tensor),
            attribute("n_targets", Kind::Int),
            attribute("aggregate_function", Kind::Int),
            attribute("post_transform", Kind::Int),
        ])
        .build::<Regressor>(prepare_tree_ensemble),
];

/// Fuel price of evaluating one tree node for one input row.
const STEP_MILLIFUEL: u64 = 1_500;
/// Fuel price of converting a feature or a score.
const ELEMENT_MILLIFUEL: u64 = 500;

/// Returns the scores `[rows, targets]` for the first input: the aggregated weights of the leaves
/// that each row reaches, plus the target's `base` value. Aggregates in f64 for an f64 input, and
/// in f32 otherwise.
pub(super) fn scores(
    call: &Call<'_>,
    forest: &Forest,
    aggregate: Aggregate,
    base: &[f64],
) -> Result<Vec<f64>> {
    let input = call.input(0)?;
    let [rows, columns] = matrix_dims(input)?;
    if columns < forest.features {
        let needed = forest.features;
        return Err(trap(format!("the input has {columns} features, expected at least {needed}")));
    }
    // Charge for at least one row, because `row_work` itself iterates over all trees.
    call.charge(rows.max(1).saturating_mul(forest.row_work()), STEP_MILLIFUEL)?;
    call.charge(input.len(), ELEMENT_MILLIFUEL)?;
    call.charge(rows.saturating_mul(forest.targets), ELEMENT_MILLIFUEL)?;
    call.reserve_scratch(input.len(), Dtype::F64)?;
    // The scores exist twice: in the type of the aggregation, and converted to f64.
    call.reserve_scratch(rows.saturating_mul(forest.targets).saturating_mul(2), Dtype::F64)?;
    let numbers: Vec<f64> = by_type!(input.data(), [F32 F64 I32 I64], numbers => {
        numbers.iter().map(|number| number.to_f64()).collect()
    });
    let threads = call.budget().threads();
    Ok(match input.dtype() {
        Dtype::F64 => forest.scores::<f64>(&numbers, columns, aggregate, base, threads),
        _ => forest.scores::<f32>(&numbers, columns, aggregate, base, threads),
    })
}
