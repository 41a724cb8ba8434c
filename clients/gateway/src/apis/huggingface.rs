//! The routes of Hugging Face's Inference API, and of its server text-embeddings-inference.

pub(crate) mod pipeline;
pub(crate) mod tei;

use palisade_requests::{Activation, Card, Label, RequestBody, Response, Task, Truncate};
use serde::Serialize;
use utoipa::ToSchema;

use crate::apis::decision::PolicyDecision;
use crate::calls::CallAnswer;
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::warning::ProofWarning;

/// A text, and the second one if it is a pair.
type TextInput = (String, Option<String>);

/// A label with its score. For a model with a policy, the first entry of a list is the decision: its
/// `label` is the band, and its `score` is 1.
#[derive(Serialize, ToSchema)]
struct Prediction {
    /// Only in the entry that is the decision.
    #[serde(skip_serializing_if = "Option::is_none")]
    decision: Option<PolicyDecision>,
    label: String,
    score: f32,
    /// The id of the proof for this text.
    id: String,
    /// What its proof warns of. Absent for nearly all answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

/// To Hugging Face, a reranker is a classifier of pairs with one label.
fn classifier<'a>(served: &'a ServedModel, texts: &[TextInput]) -> Result<&'a Card> {
    if texts.iter().all(|(_, pair)| pair.is_some()) {
        served.card_for(&[Task::Classification, Task::Reranking])
    } else {
        served.card_for(&[Task::Classification])
    }
}

fn classification(card: &Card, (text, pair): TextInput, truncate: Option<Truncate>) -> RequestBody {
    if card.task == Task::Reranking {
        let documents = Vec::from_iter(pair);
        return RequestBody::Reranking { query: text, documents, truncate, document_tokens: None };
    }
    RequestBody::Classification { text, pair, truncate }
}

/// The best `count` labels of each text. With another activation than the model's own, the scores are
/// computed from the proven logits.
///
/// Clients take the first entry for the answer, so a decision comes before the labels.
fn predictions(
    card: &Card,
    answers: &[CallAnswer],
    wanted: Option<Activation>,
    count: usize,
) -> Result<Vec<Vec<Prediction>>> {
    let lists = answers.iter().map(|CallAnswer { id, response, warnings, .. }| {
        let (mut labels, own) = match response {
            Response::Classification { labels, activation, .. } => (labels.clone(), *activation),
            Response::Reranking { ranking, .. } => {
                let names = card.head.iter().flat_map(|head| head.labels.clone());
                let labels = names.zip(ranking).map(|(label, rank)| Label {
                    label,
                    score: rank.score,
                    logit: rank.logit,
                });
                (labels.collect(), Activation::Sigmoid)
            }
            _ => return Err(HttpRefusal::unexpected(*id)),
        };
        if let Some(other) = wanted.filter(|wanted| *wanted != own) {
            rescore(&mut labels, other);
        }
        let decision = match response {
            Response::Classification { decision: Some(decision), .. } => Some(Prediction {
                decision: Some(decision.into()),
                label: decision.band.clone(),
                // Clients read this as the confidence in the label, and some take the highest.
                score: 1.0,
                warnings: warnings.clone(),
                id: id.to_string(),
            }),
            _ => None,
        };
        let labels = labels.into_iter().map(|Label { label, score, .. }| Prediction {
            decision: None,
            warnings: warnings.clone(),
            label,
            score,
            id: id.to_string(),
        });
        Ok(decision.into_iter().chain(labels).take(count).collect())
    });
    lists.collect()
}

fn rescore(labels: &mut [Label], activation: Activation) {
    labels.sort_by(|one, other| other.logit.total_cmp(&one.logit));
    let max = labels.first().map_or(0.0, |best| best.logit);
    let sum: f32 = labels.iter().map(|label| (label.logit - max).exp()).sum();
    for label in labels {
        label.score = match activation {
            Activation::Identity => label.logit,
            Activation::Softmax => (label.logit - max).exp() / sum,
            Activation::Sigmoid => 1.0 / (1.0 + (-label.logit).exp()),
        };
    }
}
