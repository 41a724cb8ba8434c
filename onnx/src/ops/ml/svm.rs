//! Support vector machines: `SVMClassifier` and `SVMRegressor`.

use crate::attributes::Attributes;
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, bad_model, unsupported};
use crate::graph::Node;
use crate::operator::{Kind, Operator, Prepared, attribute, operator};
use crate::ops::ml::NUMBERS;
use crate::ops::ml::pairwise_coupling::{probabilities, reserve_matrices};
use crate::ops::ml::scores::{Transform, best, labels_of, select_labels};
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

/// Price of adding the term of one support vector to a score.
const ADD_MILLIFUEL: u64 = 1_500;
/// Price of classifying a row, besides its scores.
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

fn prepare_classifier(node: &mut Node, _: &[Tensor]) -> Result<Prepared> {
    let attributes = &node.attributes;
    let labels = labels_of(attributes, "classlabels_ints", "classlabels_strings")?;
    let counts = attributes.int_list("vectors_per_class").unwrap_or_default();
    let mut ends = Vec::new();
    for count in counts {
        let end = ends
            .last()
            .copied()
            .unwrap_or(0_usize)
            .saturating_add(to_usize(*count)?);
        ends.push(end);
    }
    let (classes, vectors) = (labels.len(), ends.last().copied().unwrap_or(0));
    if vectors == 0 || Transform::of(attributes)? != Transform::None {
        return Err(unsupported(
            "a model without support vectors or with a post_transform",
        ));
    }
    let kernel = SvmKernel::of(attributes, floats(attributes, "support_vectors"), vectors)?;
    let (coefficients, rho) = (
        floats(attributes, "coefficients"),
        floats(attributes, "rho"),
    );
    let sigmoids = floats(attributes, "prob_a")
        .iter()
        .zip(floats(attributes, "prob_b"));
    let sigmoids: Vec<_> = sigmoids.map(|(a, b)| [*a, *b]).collect();
    let pairs = classes * (classes - 1) / 2;
    let fits = classes > 1
        && ends.len() == classes
        && Some(coefficients.len()) == vectors.checked_mul(classes - 1)
        && rho.len() == pairs
        && [0, pairs].contains(&sigmoids.len());
    if !fits {
        return Err(bad_model(format!(
            "the lengths of the attributes do not fit {classes} classes"
        )));
    }
    Ok(Some(Box::new(Classifier {
        kernel,
        labels,
        ends,
        coefficients: coefficients.to_vec(),
        rho: rho.to_vec(),
        sigmoids,
    })))
}

/// Returns the label of the class that wins most pairs, and a probability for each class. Without `sigmoids` the
/// second output has the score of each pair instead; for two classes, the negated score and the score.
fn classify(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let machine = call.prepared::<Classifier>()?;
    let values = machine.kernel.values(call)?;
    let (classes, pairs) = (machine.labels.len(), machine.rho.len());
    let rows = values.len() / machine.kernel.count;
    let width = match machine.sigmoids.len() {
        0 => pairs.max(2),
        _ => classes,
    };
    let len = call.reserve_output(&[rows, width], Dtype::F32)?;
    call.reserve_scratch(rows, Dtype::I64)?;
    // The scores and votes of one row.
    call.reserve_scratch(pairs, Dtype::F32)?;
    call.reserve_scratch(classes, Dtype::I64)?;
    let additions = machine.coefficients.len() + pairs;
    call.charge(rows, ROW_MILLIFUEL)?;
    call.charge(rows.saturating_mul(additions), ADD_MILLIFUEL)?;
    if !machine.sigmoids.is_empty() {
        reserve_matrices(call, classes)?;
    }
    let (mut out, mut chosen) = (Vec::with_capacity(len), Vec::with_capacity(rows));
    for values in values.chunks(machine.kernel.count) {
        let (scores, votes) = machine.pairwise_scores(values);
        chosen.push(best(&votes));
        match (machine.sigmoids.is_empty(), scores.as_slice()) {
            (false, _) => {
                out.extend(probabilities(call, &scores, &machine.sigmoids, classes)?);
            }
            (true, [score]) => out.extend([-score, *score]),
            (true, _) => out.extend(scores),
        }
    }
    Ok(vec![
        select_labels(call, &machine.labels, &chosen)?,
        Tensor::new([rows, width], out)?,
    ])
}

impl Classifier {
    /// The score of each pair of classes, and the number of pairs that each class wins.
    fn pairwise_scores(&self, values: &[f32]) -> (Vec<f32>, Vec<usize>) {
        let classes = self.ends.len();
        let (mut scores, mut votes) = (Vec::with_capacity(self.rho.len()), vec![0; classes]);
        let part = |class: usize, row: usize| {
            let vectors =
                class.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[class];
            let coefficients = &self.coefficients[row * values.len()..][vectors.clone()];
            let products = coefficients.iter().zip(&values[vectors]);
            products.map(|(coefficient, value)| f64::from(*coefficient) * f64::from(*value))
        };
        for first in 0..classes {
            for second in first + 1..classes {
                let parts = part(first, second - 1).chain(part(second, first));
                let score = parts.fold(0.0, |sum, part| sum + part);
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
    /// Whether the result is reduced to its sign.
    one_class: bool,
}

fn prepare_regressor(node: &mut Node, _: &[Tensor]) -> Result<Prepared> {
    let attributes = &node.attributes;
    let count = to_usize(attributes.int("n_supports").unwrap_or(0))?;
    let coefficients = floats(attributes, "coefficients");
    let [rho] = floats(attributes, "rho") else {
        return Err(bad_model("rho must be a single number"));
    };
    if Transform::of(attributes)? != Transform::None || count == 0 {
        return Err(unsupported(
            "a model without support vectors or with a post_transform",
        ));
    }
    if coefficients.len() != count {
        let why = format!("{} coefficients for {count} vectors", coefficients.len());
        return Err(bad_model(why));
    }
    Ok(Some(Box::new(Regressor {
        kernel: SvmKernel::of(attributes, floats(attributes, "support_vectors"), count)?,
        coefficients: coefficients.to_vec(),
        rho: *rho,
        one_class: attributes.int("one_class").unwrap_or(0) != 0,
    })))
}

fn regress(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let machine = call.prepared::<Regressor>()?;
    let values = machine.kernel.values(call)?;
    let dims = [values.len() / machine.kernel.count, 1];
    call.reserve_output(&dims, Dtype::F32)?;
    call.charge(values.len(), ADD_MILLIFUEL)?;
    let sum = |values: &[f32]| {
        let parts = machine.coefficients.iter().zip(values);
        let sum = parts.fold(0.0, |sum, (weight, value)| weight.mul_add(*value, sum)) + machine.rho;
        match machine.one_class {
            true if sum > 0.0 => 1.0,
            true => -1.0,
            false => sum,
        }
    };
    let sums = values
        .chunks(machine.kernel.count)
        .map(sum)
        .collect::<Vec<f32>>();
    Ok(vec![Tensor::new(dims, sums)?])
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{Case, node, tensor};

    fn machine(counts: &[i64], coefficients: &[f32], rho: &[f32]) -> Case {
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
    fn the_score_of_a_pair_is_for_its_first_class() {
        let machine = machine(&[1, 1], &[1.0, -1.0], &[0.5]);
        let outputs = machine
            .run(vec![Some(tensor(&[2, 2], [2.0_f32, 0.0, 0.0, 2.0]))])
            .unwrap();
        assert_eq!(outputs[0], tensor(&[2], [5_i64, 6]));
        assert_eq!(outputs[1], tensor(&[2, 2], [-2.5_f32, 2.5, 1.5, -1.5]));
    }

    #[test]
    fn only_probabilities_cost_a_search() {
        let machine = || machine(&[1, 1], &[1.0, -1.0], &[0.5]);
        let row = || vec![Some(tensor(&[1, 2], [0.5_f32, 1.0]))];
        let sigmoids = machine().floats("prob_a", &[-1.0]).floats("prob_b", &[0.0]);
        assert!(machine().fuel(row()) < sigmoids.fuel(row()));
    }

    #[test]
    fn machines_that_do_not_fit_are_refused() {
        let row = || vec![Some(tensor(&[1, 2], [1.0_f32, 1.0]))];
        for (counts, coefficients, rho) in [
            (&[1, 1][..], &[1.0][..], &[0.5][..]),
            (&[2], &[1.0, 1.0], &[0.5]),
            (&[1, i64::MAX], &[1.0, 1.0], &[0.5]),
            (&[1, 1], &[1.0, 1.0], &[]),
        ] {
            let refused = machine(counts, coefficients, rho).run(row()).unwrap_err();
            assert_eq!(refused.kind, ErrorKind::BadModel, "{counts:?}");
        }
        let wide = vec![Some(tensor(&[1, 3], [1.0_f32; 3]))];
        let refused = machine(&[1, 1], &[1.0, 1.0], &[0.5]).run(wide).unwrap_err();
        assert_eq!(refused.kind, ErrorKind::Trap);
    }
}
