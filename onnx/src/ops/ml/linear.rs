//! Linear models: `LinearClassifier` and `LinearRegressor`.

use crate::attributes::Attributes;
use crate::call::{Call, to_usize};
use crate::error::{Result, bad_model, trap, unsupported};
use crate::graph::Node;
use crate::kernels::{Matrix, multiply};
use crate::operator::{Kind, Operator, Prepared, attribute, operator};
use crate::ops::ml::scores::{TRANSFORM_MILLIFUEL, Transform, best, labels_of, select_labels};
use crate::ops::ml::{NUMBERS, Rows};
use crate::ops::product_cost::reserve_products;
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

struct Linear {
    /// The weights of the features for each target: [target, feature].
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
        let (coefficients, mut intercepts) = (list("coefficients"), list("intercepts"));
        if intercepts.is_empty() {
            // `min` bounds the allocation; a model with fewer coefficients than targets is rejected below.
            intercepts = vec![0.0; targets.min(coefficients.len())];
        }
        let fits = coefficients.len().is_multiple_of(targets.max(1));
        if targets == 0 || intercepts.len() != targets || !fits {
            let (weights, added) = (coefficients.len(), intercepts.len());
            let why =
                format!("{weights} coefficients and {added} intercepts for {targets} targets");
            return Err(bad_model(why));
        }
        let transform = Transform::of(attributes)?;
        Ok(Self {
            coefficients,
            intercepts,
            transform,
            labels,
        })
    }

    /// The sum for each target, with the intercept added last: [row, target].
    fn sums(&self, call: &Call<'_>) -> Result<Vec<f32>> {
        let Rows {
            numbers,
            rows,
            columns,
        } = &Rows::of(call)?;
        let targets = self.intercepts.len();
        if columns.checked_mul(targets) != Some(self.coefficients.len()) {
            let weights = self.coefficients.len();
            return Err(trap(format!(
                "{weights} coefficients for {columns} features"
            )));
        }
        let len = call.reserve_output(&[*rows, targets], Dtype::F32)?;
        reserve_products(call, Dtype::F32, 1, [*rows, *columns, targets])?;
        let weights = Matrix::new(&self.coefficients, targets, *columns).transposed();
        let mut sums = vec![0.0; len];
        multiply(
            Matrix::new(numbers, *rows, *columns),
            weights,
            &mut sums,
            call.budget().threads(),
        );
        for (sum, intercept) in sums.iter_mut().zip(self.intercepts.iter().cycle()) {
            *sum += intercept;
        }
        Ok(sums)
    }
}

fn prepare_classifier(node: &mut Node, _: &[Tensor]) -> Result<Prepared> {
    let attributes = &node.attributes;
    let labels = labels_of(attributes, "classlabels_ints", "classlabels_strings")?;
    let targets = attributes.float_list("intercepts").map_or(0, <[f32]>::len);
    let linear = Linear::of(attributes, targets, labels)?;
    let classes = linear.labels.len();
    let pair = targets == 1 && classes == 2 && linear.transform != Transform::Probit;
    if !pair && (targets < 2 || targets != classes) {
        return Err(unsupported(format!(
            "a model of {targets} scores for {classes} classes"
        )));
    }
    Ok(Some(Box::new(linear)))
}

/// Returns the label with the highest score, and the transformed scores. A binary model may compute only one score,
/// which is that of the second class.
fn classify(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let linear = call.prepared::<Linear>()?;
    let mut scores = linear.sums(call)?;
    let (targets, classes) = (linear.intercepts.len(), linear.labels.len());
    let dims = [scores.len() / targets, classes];
    call.reserve_scratch(dims[0], Dtype::I64)?;
    call.charge(scores.len(), TRANSFORM_MILLIFUEL)?;
    let chosen: Vec<usize>;
    if targets == 1 {
        call.reserve_output(&dims, Dtype::F32)?;
        chosen = scores
            .iter()
            .map(|score| usize::from(*score > 0.0))
            .collect();
        let pairs = scores
            .iter()
            .map(|score| linear.transform.pair((*score).into(), true));
        scores = pairs.flatten().collect();
    } else {
        chosen = scores.chunks(classes).map(best).collect();
        scores
            .chunks_mut(classes)
            .for_each(|row| linear.transform.apply(row));
    }
    Ok(vec![
        select_labels(call, &linear.labels, &chosen)?,
        Tensor::new(dims, scores)?,
    ])
}

fn prepare_regressor(node: &mut Node, _: &[Tensor]) -> Result<Prepared> {
    let targets = to_usize(node.attributes.int("targets").unwrap_or(1))?;
    let mut linear = Linear::of(&node.attributes, targets, Tensor::scalar(0_i64))?;
    linear.transform = linear.transform.for_targets(targets)?;
    Ok(Some(Box::new(linear)))
}

fn regress(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let linear = call.prepared::<Linear>()?;
    let mut sums = linear.sums(call)?;
    let targets = linear.intercepts.len();
    if linear.transform != Transform::None {
        call.charge(sums.len(), TRANSFORM_MILLIFUEL)?;
        sums.chunks_mut(targets)
            .for_each(|row| linear.transform.apply(row));
    }
    Ok(vec![Tensor::new([sums.len() / targets, targets], sums)?])
}
