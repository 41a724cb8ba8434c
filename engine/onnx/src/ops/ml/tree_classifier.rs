//! `TreeEnsembleClassifier`: classification by an ensemble of decision trees. The score of a class
//! is the sum of its weights (votes) in the leaves that an input row reaches.

use std::sync::Arc;

use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, unsupported};
use crate::graph::GraphNode;
use crate::image::stored;
use crate::operator::Prepared;
use crate::ops::ml::ensemble::scores;
use crate::ops::ml::forest::{Aggregate, Forest};
use crate::ops::ml::legacy_trees::{VoteNames, forest_of, numbers};
use crate::ops::ml::scores::{
    FirstScore, TRANSFORM_MILLIFUEL, Transform, argmax, labels_of, select_labels,
};
use crate::{Buffer, Dtype, Tensor};

pub(super) struct Classifier {
    forest: Forest,
    labels: Tensor,
    /// The `base_values`, which are added to the scores; may be empty.
    base: Buffer<f64>,
    transform: Transform,
    /// Set for a binary classifier whose leaves have weights for class 0 only. As in onnxruntime,
    /// that single score then belongs to the second class.
    single_score: Option<SingleScore>,
}
stored!(Classifier { forest, labels, base, transform, single_score });

/// How a binary classifier derives its outputs from a single score.
#[derive(Clone, Copy)]
struct SingleScore {
    /// The second class wins if the score is above this value.
    threshold: f64,
    first_score: FirstScore,
}
stored!(SingleScore { threshold, first_score });

/// Reads the trees and labels at load time.
pub(super) fn prepare_classifier(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let labels = labels_of(attributes, "classlabels_int64s", "classlabels_strings")?;
    let transform = Transform::of(attributes)?;
    let base = Buffer::from(numbers(attributes, "base_values")?);
    let class_ids = attributes.int_list("class_ids").unwrap_or_default();
    let has_single_score = labels.len() == 2 && class_ids.iter().all(|class| *class == 0);
    let targets = if has_single_score { 1 } else { labels.len() };
    if labels.len() < 2 {
        return Err(unsupported("a classifier with only one class"));
    }
    // With a single score, onnxruntime ignores the softmax transforms, as `binary_scores` does.
    // For `Probit` it writes one value per row instead of one per class.
    if has_single_score && transform == Transform::Probit {
        return Err(unsupported("post_transform Probit with a single score"));
    }
    if ![0, targets].contains(&base.len()) {
        let why = format!("a list of {} base_values for {targets} scores", base.len());
        return Err(unsupported(why));
    }
    let names = VoteNames {
        trees: "class_treeids",
        nodes: "class_nodeids",
        targets: "class_ids",
        weights: "class_weights",
    };
    let forest = forest_of(attributes, &names, targets)?;
    let weights = numbers(attributes, names.weights)?;
    // A single score is treated as a probability if no weight is negative, except with the
    // `Logistic` transform, whose input is a logit.
    let non_negative = weights.iter().all(|weight| *weight >= 0.0);
    let is_probability = non_negative && transform != Transform::Logistic;
    let single_score = has_single_score.then_some(SingleScore {
        threshold: if is_probability { 0.5 } else { 0.0 },
        first_score: match non_negative {
            true => FirstScore::Complement,
            false => FirstScore::Negated,
        },
    });
    Ok(Some(Arc::new(Classifier { forest, labels, base, transform, single_score })))
}

/// Returns the label with the highest score, and the scores of all classes, with the shapes
/// `[rows]` and `[rows, classes]`.
pub(super) fn classify(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let classifier = call.prepared::<Classifier>()?;
    let Classifier { forest, labels, transform, .. } = classifier;
    let scores = scores(call, forest, Aggregate::Sum, &classifier.base)?;
    let dims = [scores.len() / forest.targets, labels.len()];
    let len = call.reserve_output(&dims, Dtype::F32)?;
    call.charge(len, TRANSFORM_MILLIFUEL)?;
    call.reserve_scratch(dims[0], Dtype::I64)?;
    let mut out = Vec::with_capacity(len);
    let mut predicted = Vec::with_capacity(dims[0]);
    for row in scores.chunks(forest.targets) {
        if let Some(single) = classifier.single_score {
            predicted.push(usize::from(row[0] > single.threshold));
            out.extend(transform.binary_scores(row[0], single.first_score));
        } else {
            predicted.push(argmax(row));
            let start = out.len();
            out.extend(row.iter().map(|score| f32::from_f64(*score)));
            transform.apply(&mut out[start..]);
        }
    }
    Ok(vec![select_labels(call, labels, &predicted)?, Tensor::new(dims, out)?])
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{TestNode, node, tensor};

    /// A classifier whose only tree is a single leaf with `votes` as `(class, weight)`.
    fn leaf(votes: &[(i64, f32)], transform: &str) -> TestNode {
        let (classes, weights): (Vec<_>, Vec<_>) = votes.iter().copied().unzip();
        node("TreeEnsembleClassifier")
            .ml()
            .ml_opset(3)
            .outputs(2)
            .ints("nodes_treeids", &[0])
            .ints("nodes_nodeids", &[0])
            .ints("nodes_featureids", &[0])
            .texts("nodes_modes", &["LEAF"])
            .floats("nodes_values", &[0.0])
            .ints("nodes_truenodeids", &[0])
            .ints("nodes_falsenodeids", &[0])
            .ints("class_treeids", &vec![0; votes.len()])
            .ints("class_nodeids", &vec![0; votes.len()])
            .ints("class_ids", &classes)
            .floats("class_weights", &weights)
            .text("post_transform", transform)
    }

    fn predict(case: TestNode) -> Result<(i64, Vec<f32>), ErrorKind> {
        let outputs =
            case.run(vec![Some(tensor(&[1, 1], [0.0_f32]))]).map_err(|error| error.kind)?;
        let scores = outputs[1].elements::<f32>().unwrap().to_vec();
        Ok((outputs[0].elements::<i64>().unwrap()[0], scores))
    }

    #[test]
    fn two_classes_can_share_one_score() {
        let pair = |weight, transform: &str| {
            let case = leaf(&[(0, weight)], transform);
            predict(case.ints("classlabels_int64s", &[7, 8])).unwrap()
        };
        assert_eq!(pair(0.25, "NONE"), (7, vec![0.75, 0.25]));
        assert_eq!(pair(0.75, "NONE"), (8, vec![0.25, 0.75]));
        assert_eq!(pair(-0.25, "NONE"), (7, vec![0.25, -0.25]));
        // The label is that of the larger probability.
        assert_eq!(pair(0.25, "LOGISTIC").0, 8);
        assert_eq!(pair(-0.25, "LOGISTIC").0, 7);
    }

    #[test]
    fn the_first_of_the_best_classes_wins() {
        let votes = [(0, -1.0), (1, 2.0), (2, 2.0)];
        let case = leaf(&votes, "NONE").ints("classlabels_int64s", &[7, 8, 9]);
        assert_eq!(predict(case), Ok((8, vec![-1.0, 2.0, 2.0])));
    }

    #[test]
    fn unsupported_or_conflicting_attributes_are_rejected() {
        let unsupported = Err(ErrorKind::UnsupportedOperator);
        let one = leaf(&[(0, 1.0)], "NONE").ints("classlabels_int64s", &[7]);
        assert_eq!(predict(one), unsupported);
        let pair = |transform| leaf(&[(0, 1.0)], transform).ints("classlabels_int64s", &[7, 8]);
        assert_eq!(predict(pair("PROBIT")), unsupported);
        assert_eq!(predict(pair("NONE").floats("base_values", &[1.0, 2.0])), unsupported);
        assert_eq!(predict(pair("SOFTPLUS")), unsupported);
        let both = pair("NONE").texts("classlabels_strings", &["a", "b"]);
        assert_eq!(predict(both), Err(ErrorKind::BadModel));
    }
}
