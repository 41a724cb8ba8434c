//! Support vector machines: `SVMClassifier` and `SVMRegressor`.
//!
//! A score is a weighted sum of the kernel values of an input row and the support vectors, plus the
//! bias `rho`. The regressor has one score per row. The classifier is one-vs-one, as in libsvm: it
//! has one score for each pair of classes, and each pair votes for one of its two classes.

use std::sync::Arc;

use crate::attributes::Attributes;
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, bad_model, unsupported};
use crate::graph::GraphNode;
use crate::operator::{Kind, Operator, Prepared, attribute, operator};
use crate::ops::ml::NUMBERS;
use crate::ops::ml::pairwise_coupling::{probabilities, reserve_matrices};
use crate::ops::ml::scores::{Transform, argmax, labels_of, select_labels};
use crate::ops::ml::svm_kernel::SvmKernel;
use crate::{Dtype, Tensor};

pub(in crate::ops) const OPERATORS: &[Operator] = &[
    operator("SVMClassifier", classify)
        .ml()
        .types(NUMBERS)
        .outputs(2)
        .attributes(&[
            attribute("kernel_type", Kind::String),
            attribute("kernel_params", Kind::Floats),
            attribute("support_vectors", Kind::Floats),
            attribute("vectors_per_class", Kind::Ints),
            attribute("coefficients", Kind::Floats),
            attribute("rho", Kind::Floats),
            attribute("prob_a", Kind::Floats),
            attribute("prob_b", Kind::Floats),
            attribute("classlabels_ints", Kind::Ints),
            attribute("classlabels_strings", Kind::Strings),
            attribute("post_transform", Kind::String),
        ])
        .prepare(prepare_classifier),
    operator("SVMRegressor", regress)
        .ml()
        .types(NUMBERS)
        .attributes(&[
            attribute("kernel_type", Kind::String),
            attribute("kernel_params", Kind::Floats),
            attribute("support_vectors", Kind::Floats),
            attribute("n_supports", Kind::Int),
            attribute("coefficients", Kind::Floats),
            attribute("rho", Kind::Floats),
            attribute("one_class", Kind::Int),
            attribute("post_transform", Kind::String),
        ])
        .prepare(prepare_regressor),
];

/// Fuel price of adding the term of one support vector to a score.
const ADD_MILLIFUEL: u64 = 1_500;
/// Fuel price of classifying a row, besides its scores.
const ROW_MILLIFUEL: u64 = 80_000;

fn floats<'a>(attributes: &'a Attributes, name: &str) -> &'a [f32] {
    attributes.float_list(name).unwrap_or_default()
}

struct Classifier {
    kernel: SvmKernel,
    labels: Tensor,
    /// Support vectors are grouped by class; this is the exclusive end index of each group.
    ends: Vec<usize>,
    /// Dual coefficients in libsvm's layout, `[classes - 1, vectors]`: a vector's weight against each other class.
    coefficients: Vec<f32>,
    /// Bias of each pair of classes.
    rho: Vec<f32>,
    /// Platt scaling parameters `[prob_a, prob_b]` for each pair of classes; empty if the model returns raw scores.
    sigmoids: Vec<[f32; 2]>,
}

fn prepare_classifier(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let labels = labels_of(attributes, "classlabels_ints", "classlabels_strings")?;
    let counts = attributes.int_list("vectors_per_class").unwrap_or_default();
    let mut ends = Vec::new();
    for count in counts {
        let end = ends.last().copied().unwrap_or(0_usize).saturating_add(to_usize(*count)?);
        ends.push(end);
    }
    let classes = labels.len();
    let vectors = ends.last().copied().unwrap_or(0);
    if vectors == 0 || Transform::of(attributes)? != Transform::None {
        return Err(unsupported("a model without support vectors or with a post_transform"));
    }
    let kernel = SvmKernel::of(attributes, floats(attributes, "support_vectors"), vectors)?;
    let coefficients = floats(attributes, "coefficients");
    let rho = floats(attributes, "rho");
    let sigmoids: Vec<_> = floats(attributes, "prob_a")
        .iter()
        .zip(floats(attributes, "prob_b"))
        .map(|(a, b)| [*a, *b])
        .collect();
    let pairs = classes * (classes - 1) / 2;
    let fits = classes > 1
        && ends.len() == classes
        && Some(coefficients.len()) == vectors.checked_mul(classes - 1)
        && rho.len() == pairs
        && [0, pairs].contains(&sigmoids.len());
    if !fits {
        return Err(bad_model(format!("the attribute lengths do not match {classes} classes")));
    }
    Ok(Some(Arc::new(Classifier {
        kernel,
        labels,
        ends,
        coefficients: coefficients.to_vec(),
        rho: rho.to_vec(),
        sigmoids,
    })))
}

/// Returns the label of the class that wins the most pairs, and a probability for each class.
/// Without `sigmoids`, the second output holds the score of each pair instead, or `[-score, score]`
/// if there are only two classes. That order matches onnxruntime. A positive score is a win for the
/// first class, so the larger of the two values is in the column of the class that lost.
fn classify(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let classifier = call.prepared::<Classifier>()?;
    let values = classifier.kernel.values(call)?;
    let classes = classifier.labels.len();
    let pairs = classifier.rho.len();
    let rows = values.len() / classifier.kernel.vector_count;
    let width = match classifier.sigmoids.len() {
        0 => pairs.max(2),
        _ => classes,
    };
    let len = call.reserve_output(&[rows, width], Dtype::F32)?;
    call.reserve_scratch(rows, Dtype::I64)?;
    // Memory for the scores and votes of one row.
    call.reserve_scratch(pairs, Dtype::F32)?;
    call.reserve_scratch(classes, Dtype::I64)?;
    let additions = classifier.coefficients.len() + pairs;
    call.charge(rows, ROW_MILLIFUEL)?;
    call.charge(rows.saturating_mul(additions), ADD_MILLIFUEL)?;
    if !classifier.sigmoids.is_empty() {
        reserve_matrices(call, classes)?;
    }
    let mut out = Vec::with_capacity(len);
    let mut predicted = Vec::with_capacity(rows);
    for values in values.chunks(classifier.kernel.vector_count) {
        let (scores, votes) = classifier.pairwise_scores(values);
        predicted.push(argmax(&votes));
        match (classifier.sigmoids.is_empty(), scores.as_slice()) {
            (false, _) => {
                out.extend(probabilities(call, &scores, &classifier.sigmoids, classes)?);
            }
            (true, [score]) => out.extend([-score, *score]),
            (true, _) => out.extend(scores),
        }
    }
    Ok(vec![select_labels(call, &classifier.labels, &predicted)?, Tensor::new([rows, width], out)?])
}

impl Classifier {
    /// Returns the score of each pair of classes, and the number of pairs that each class wins.
    /// `values` are the kernel values of one input row, one for each support vector.
    fn pairwise_scores(&self, values: &[f32]) -> (Vec<f32>, Vec<usize>) {
        let classes = self.ends.len();
        let mut scores = Vec::with_capacity(self.rho.len());
        let mut votes = vec![0; classes];
        // The terms of the support vectors of `class`, weighted by one row of `coefficients`.
        let class_terms = |class: usize, row: usize| {
            let vectors =
                class.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[class];
            let coefficients = &self.coefficients[row * values.len()..][vectors.clone()];
            let products = coefficients.iter().zip(&values[vectors]);
            products.map(|(coefficient, value)| f64::from(*coefficient) * f64::from(*value))
        };
        for first in 0..classes {
            for second in first + 1..classes {
                // A vector has no coefficient against its own class, so its coefficient against
                // class `c` is in row `c - 1` if `c` is a later class, and in row `c` otherwise.
                let terms = class_terms(first, second - 1).chain(class_terms(second, first));
                let score = terms.fold(0.0, |sum, term| sum + term);
                let score = score + f64::from(self.rho[scores.len()]);
                votes[if score > 0.0 { first } else { second }] += 1;
                scores.push(f32::from_f64(score));
            }
        }
        (scores, votes)
    }
}

struct Regressor {
    kernel: SvmKernel,
    coefficients: Vec<f32>,
    rho: f32,
    /// Whether this is a one-class SVM, which returns 1 for a positive score and -1 otherwise.
    one_class: bool,
}

fn prepare_regressor(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let count = to_usize(attributes.int("n_supports").unwrap_or(0))?;
    let coefficients = floats(attributes, "coefficients");
    let [rho] = floats(attributes, "rho") else {
        return Err(bad_model("rho must be a single number"));
    };
    if Transform::of(attributes)? != Transform::None {
        return Err(unsupported("a post_transform"));
    }
    let (kernel, coefficients) = if count == 0 {
        // As in onnxruntime, the coefficients are then the weights of a linear model.
        (SvmKernel::of(&Attributes::default(), coefficients, 1)?, vec![1.0])
    } else if coefficients.len() == count {
        let vectors = floats(attributes, "support_vectors");
        (SvmKernel::of(attributes, vectors, count)?, coefficients.to_vec())
    } else {
        let why = format!("expected {count} coefficients, got {}", coefficients.len());
        return Err(bad_model(why));
    };
    Ok(Some(Arc::new(Regressor {
        kernel,
        coefficients,
        rho: *rho,
        one_class: attributes.int("one_class").unwrap_or(0) != 0,
    })))
}

/// Returns the prediction for each input row, with the shape `[rows, 1]`.
fn regress(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let regressor = call.prepared::<Regressor>()?;
    let values = regressor.kernel.values(call)?;
    let dims = [values.len() / regressor.kernel.vector_count, 1];
    call.reserve_output(&dims, Dtype::F32)?;
    call.charge(values.len(), ADD_MILLIFUEL)?;
    let predict = |values: &[f32]| {
        let terms = regressor.coefficients.iter().zip(values);
        let sum =
            terms.fold(0.0, |sum, (weight, value)| weight.mul_add(*value, sum)) + regressor.rho;
        match regressor.one_class {
            true if sum > 0.0 => 1.0,
            true => -1.0,
            false => sum,
        }
    };
    let predictions =
        values.chunks(regressor.kernel.vector_count).map(predict).collect::<Vec<f32>>();
    Ok(vec![Tensor::new(dims, predictions)?])
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{TestNode, node, tensor};

    fn svm(counts: &[i64], coefficients: &[f32], rho: &[f32]) -> TestNode {
        node("SVMClassifier")
            .ml()
            .outputs(2)
            .floats("support_vectors", &[1.0, 0.0, 0.0, 1.0])
            .ints("vectors_per_class", counts)
            .floats("coefficients", coefficients)
            .floats("rho", rho)
            .ints("classlabels_ints", &[5, 6])
    }

    #[test]
    fn a_positive_score_votes_for_the_first_class() {
        let svm = svm(&[1, 1], &[1.0, -1.0], &[0.5]);
        let outputs = svm.run(vec![Some(tensor(&[2, 2], [2.0_f32, 0.0, 0.0, 2.0]))]).unwrap();
        assert_eq!(outputs[0], tensor(&[2], [5_i64, 6]));
        assert_eq!(outputs[1], tensor(&[2, 2], [-2.5_f32, 2.5, 1.5, -1.5]));
    }

    #[test]
    fn a_regressor_without_support_vectors_is_linear() {
        let svm = node("SVMRegressor").ml().floats("coefficients", &[1.0, -2.0]);
        let outputs = svm.floats("rho", &[0.5]).run(vec![Some(tensor(&[1, 2], [3.0_f32, 1.0]))]);
        assert_eq!(outputs.unwrap()[0], tensor(&[1, 1], [1.5_f32]));
    }

    #[test]
    fn probabilities_cost_extra_fuel() {
        let svm = || svm(&[1, 1], &[1.0, -1.0], &[0.5]);
        let row = || vec![Some(tensor(&[1, 2], [0.5_f32, 1.0]))];
        let sigmoids = svm().floats("prob_a", &[-1.0]).floats("prob_b", &[0.0]);
        assert!(svm().fuel(row()) < sigmoids.fuel(row()));
    }

    #[test]
    fn mismatched_attributes_and_inputs_are_rejected() {
        let row = || vec![Some(tensor(&[1, 2], [1.0_f32, 1.0]))];
        for (counts, coefficients, rho) in [
            (&[1, 1][..], &[1.0][..], &[0.5][..]),
            (&[2], &[1.0, 1.0], &[0.5]),
            (&[1, i64::MAX], &[1.0, 1.0], &[0.5]),
            (&[1, 1], &[1.0, 1.0], &[]),
        ] {
            let refused = svm(counts, coefficients, rho).run(row()).unwrap_err();
            assert_eq!(refused.kind, ErrorKind::BadModel, "{counts:?}");
        }
        let wide = vec![Some(tensor(&[1, 3], [1.0_f32; 3]))];
        let refused = svm(&[1, 1], &[1.0, 1.0], &[0.5]).run(wide).unwrap_err();
        assert_eq!(refused.kind, ErrorKind::Trap);
    }
}
