//! `TreeEnsembleRegressor` and its successor `TreeEnsemble`: regression by an ensemble of decision
//! trees. The two encode their trees differently; both are read into a [`Regressor`] at load time.

use std::sync::Arc;

use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, bad_model, unsupported};
use crate::graph::GraphNode;
use crate::image::stored;
use crate::operator::Prepared;
use crate::ops::ml::ensemble::scores;
use crate::ops::ml::forest::{Aggregate, Forest};
use crate::ops::ml::legacy_trees::{VoteNames, numbers};
use crate::ops::ml::scores::{TRANSFORM_MILLIFUEL, Transform};
use crate::ops::ml::{legacy_trees, tree_ensemble};
use crate::{Buffer, Dtype, Tensor};

pub(super) struct Regressor {
    forest: Forest,
    aggregate: Aggregate,
    /// The `base_values`, one added to each target (output column); may be empty.
    base: Buffer<f64>,
    transform: Transform,
}
stored!(Regressor { forest, aggregate, base, transform });

/// Reads the attributes of `TreeEnsembleRegressor` at load time.
pub(super) fn prepare_tree_ensemble_regressor(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let targets = to_usize(attributes.int("n_targets").unwrap_or(0))?;
    let names = VoteNames {
        trees: "target_treeids",
        nodes: "target_nodeids",
        targets: "target_ids",
        weights: "target_weights",
    };
    let base = Buffer::from(numbers(attributes, "base_values")?);
    if ![0, targets].contains(&base.len()) {
        let why = format!("expected {targets} base_values, got {}", base.len());
        return Err(bad_model(why));
    }
    let regressor = Regressor {
        forest: legacy_trees::forest_of(attributes, &names, targets)?,
        aggregate: match attributes.text("aggregate_function").unwrap_or("SUM") {
            "SUM" => Aggregate::Sum,
            "AVERAGE" => Aggregate::Average,
            "MIN" => Aggregate::Min,
            "MAX" => Aggregate::Max,
            other => return Err(unsupported(format!("the aggregate_function {other:?}"))),
        },
        base,
        transform: Transform::of(attributes)?.for_targets(targets)?,
    };
    Ok(Some(Arc::new(regressor)))
}

/// Reads the attributes of `TreeEnsemble` at load time.
pub(super) fn prepare_tree_ensemble(node: &GraphNode) -> Result<Prepared> {
    // Both lists are indexed by the integer value of their attribute.
    const TRANSFORMS: [Transform; 5] = [
        Transform::None,
        Transform::Softmax,
        Transform::Logistic,
        Transform::SoftmaxZero,
        Transform::Probit,
    ];
    const AGGREGATES: [Aggregate; 4] =
        [Aggregate::Average, Aggregate::Sum, Aggregate::Min, Aggregate::Max];
    let attributes = &node.attributes;
    let read_usize = |name, default| to_usize(attributes.int(name).unwrap_or(default));
    let targets = read_usize("n_targets", 0)?;
    let transform = TRANSFORMS.get(read_usize("post_transform", 0)?);
    let aggregate = AGGREGATES.get(read_usize("aggregate_function", 1)?);
    let (transform, aggregate) = transform
        .zip(aggregate)
        .ok_or_else(|| unsupported("this post_transform or aggregate_function"))?;
    let regressor = Regressor {
        forest: tree_ensemble::forest_of(attributes, targets)?,
        aggregate: *aggregate,
        base: Buffer::from(Vec::new()),
        transform: transform.for_targets(targets)?,
    };
    Ok(Some(Arc::new(regressor)))
}

/// Returns the aggregated leaf weights, with the shape `[rows, targets]`. `TreeEnsemble` returns the type of its
/// input, `TreeEnsembleRegressor` always f32.
pub(super) fn regress(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let Regressor { forest, aggregate, base, transform } = call.prepared()?;
    let mut scores = scores(call, forest, *aggregate, base)?;
    let dims = [scores.len() / forest.targets, forest.targets];
    // From operator set 5 on, the operator is `TreeEnsemble`.
    let dtype = match call.opset() {
        5.. => call.input(0)?.dtype(),
        _ => Dtype::F32,
    };
    let len = call.reserve_output(&dims, dtype)?;
    if dtype == Dtype::F64 && *transform == Transform::None {
        return Ok(vec![Tensor::new(dims, scores)?]);
    }
    // Transforms are computed in f32, so a transformed f64 output has only the precision of f32.
    call.charge(len, TRANSFORM_MILLIFUEL)?;
    call.reserve_scratch(len, Dtype::F32)?;
    let mut out: Vec<f32> = scores.iter().map(|score| f32::from_f64(*score)).collect();
    for row in out.chunks_mut(forest.targets) {
        transform.apply(row);
    }
    if dtype == Dtype::F64 {
        scores = out.into_iter().map(f64::from).collect();
        return Ok(vec![Tensor::new(dims, scores)?]);
    }
    Ok(vec![Tensor::new(dims, out)?])
}
