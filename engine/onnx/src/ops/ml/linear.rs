//! Linear models: `LinearClassifier` and `LinearRegressor`. For each input row, both compute one
//! score per target (a class or a regression output): `coefficients · features + intercept`.

use std::sync::Arc;

use crate::attributes::Attributes;
use crate::call::{Call, to_usize};
use crate::error::{Result, bad_model, trap, unsupported};
use crate::graph::GraphNode;
use crate::kernels::{Matrix, multiply};
use crate::operator::{Kind, Operator, Prepared, attribute, operator};
use crate::ops::linear_algebra::product_cost::reserve_products;
use crate::ops::ml::scores::{
    FirstScore, TRANSFORM_MILLIFUEL, Transform, argmax, labels_of, select_labels,
};
use crate::ops::ml::{NUMBERS, Rows};
use crate::{Dtype, Tensor};

pub(in crate::ops) const OPERATORS: &[Operator] = &[
    operator("LinearClassifier", classify)
        .ml()
        .types(NUMBERS)
        .outputs(2)
        .attributes(&[
            attribute("coefficients", Kind::Floats),
            attribute("intercepts", Kind::Floats),
            attribute("classlabels_ints", Kind::Ints),
            attribute("classlabels_strings", Kind::Strings),
            // Describes the training, which does not affect the result.
            attribute("multi_class", Kind::Int),
            attribute("post_transform", Kind::String),
        ])
        .prepare(prepare_classifier),
    operator("LinearRegressor", regress)
        .ml()
        .types(NUMBERS)
        .attributes(&[
            attribute("coefficients", Kind::Floats),
            attribute("intercepts", Kind::Floats),
            attribute("targets", Kind::Int),
            attribute("post_transform", Kind::String),
        ])
        .prepare(prepare_regressor),
];

/// The parameters of a linear model, read from the attributes at load time.
struct Linear {
    /// The feature weights, with the shape `[targets, features]`.
    coefficients: Vec<f32>,
    /// One for each target.
    intercepts: Vec<f32>,
    transform: Transform,
    /// The labels of the classes; a regressor does not use them.
    labels: Tensor,
}

impl Linear {
    fn of(attributes: &Attributes, targets: usize, labels: Tensor) -> Result<Self> {
        let list = |name: &str| attributes.float_list(name).unwrap_or_default().to_vec();
        let coefficients = list("coefficients");
        let mut intercepts = list("intercepts");
        if intercepts.is_empty() {
            // `min` bounds the allocation; a model with fewer coefficients than targets is rejected below.
            intercepts = vec![0.0; targets.min(coefficients.len())];
        }
        let fits = coefficients.len().is_multiple_of(targets.max(1));
        if targets == 0 || intercepts.len() != targets || !fits {
            let weights = coefficients.len();
            let biases = intercepts.len();
            let why = format!(
                "{weights} coefficients and {biases} intercepts do not match {targets} targets"
            );
            return Err(bad_model(why));
        }
        let transform = Transform::of(attributes)?;
        Ok(Self { coefficients, intercepts, transform, labels })
    }

    /// Computes the untransformed scores `[rows, targets]`. The intercept is added after the
    /// product.
    fn raw_scores(&self, call: &Call<'_>) -> Result<Vec<f32>> {
        let Rows { numbers, rows, columns } = &Rows::of(call)?;
        let targets = self.intercepts.len();
        if columns.checked_mul(targets) != Some(self.coefficients.len()) {
            let weights = self.coefficients.len();
            return Err(trap(format!(
                "{weights} coefficients do not match an input with {columns} features"
            )));
        }
        let len = call.reserve_output(&[*rows, targets], Dtype::F32)?;
        reserve_products(call, Dtype::F32, 1, [*rows, *columns, targets])?;
        let weights = Matrix::new(&self.coefficients, targets, *columns).transposed();
        let mut scores = vec![0.0; len];
        multiply(
            Matrix::new(numbers, *rows, *columns),
            weights,
            &mut scores,
            call.budget().threads(),
        );
        for (sum, intercept) in scores.iter_mut().zip(self.intercepts.iter().cycle()) {
            *sum += intercept;
        }
        Ok(scores)
    }
}

fn prepare_classifier(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let labels = labels_of(attributes, "classlabels_ints", "classlabels_strings")?;
    // As in onnxruntime, the intercepts give the number of scores, so a classifier must have them.
    let targets = attributes.float_list("intercepts").map_or(0, <[f32]>::len);
    let linear = Linear::of(attributes, targets, labels)?;
    let classes = linear.labels.len();
    // A binary classifier may have a single score, except with `Probit` (see `binary_scores`).
    let single_score = targets == 1 && classes == 2 && linear.transform != Transform::Probit;
    if !single_score && (targets < 2 || targets != classes) {
        return Err(unsupported(format!(
            "a classifier with {targets} scores for {classes} classes"
        )));
    }
    Ok(Some(Arc::new(linear)))
}

/// Returns the label with the highest score, and the transformed scores. A binary model may compute
/// only the score of the second class, and predicts that class if the score is positive.
fn classify(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let linear = call.prepared::<Linear>()?;
    let mut scores = linear.raw_scores(call)?;
    let targets = linear.intercepts.len();
    let classes = linear.labels.len();
    let dims = [scores.len() / targets, classes];
    call.reserve_scratch(dims[0], Dtype::I64)?;
    call.charge(scores.len(), TRANSFORM_MILLIFUEL)?;
    let predicted: Vec<usize>;
    if targets == 1 {
        call.reserve_output(&dims, Dtype::F32)?;
        predicted = scores.iter().map(|score| usize::from(*score > 0.0)).collect();
        let pairs = scores
            .iter()
            .map(|score| linear.transform.binary_scores((*score).into(), FirstScore::Complement));
        scores = pairs.flatten().collect();
    } else {
        predicted = scores.chunks(classes).map(argmax).collect();
        scores.chunks_mut(classes).for_each(|row| linear.transform.apply(row));
    }
    Ok(vec![select_labels(call, &linear.labels, &predicted)?, Tensor::new(dims, scores)?])
}

fn prepare_regressor(node: &GraphNode) -> Result<Prepared> {
    let targets = to_usize(node.attributes.int("targets").unwrap_or(1))?;
    let unused_labels = Tensor::scalar(0_i64);
    let mut linear = Linear::of(&node.attributes, targets, unused_labels)?;
    linear.transform = linear.transform.for_targets(targets)?;
    Ok(Some(Arc::new(linear)))
}

fn regress(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let linear = call.prepared::<Linear>()?;
    let mut scores = linear.raw_scores(call)?;
    let targets = linear.intercepts.len();
    if linear.transform != Transform::None {
        call.charge(scores.len(), TRANSFORM_MILLIFUEL)?;
        scores.chunks_mut(targets).for_each(|row| linear.transform.apply(row));
    }
    Ok(vec![Tensor::new([scores.len() / targets, targets], scores)?])
}
