//! `/predict` and `/rerank` of text-embeddings-inference.
//!
//! That server has one model, so its clients name none. Their base URL is `/models/NAME`, or the root if
//! the gateway serves only one model for the task.

use std::sync::Arc;

use palisade_requests::{Activation, Side, Task, Truncate};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Prediction, TextInput, classification, classifier, predictions};
use crate::apis::gateway::Gateway;
use crate::apis::metadata::Metadata;
use crate::apis::ranking::RankingCall;
use crate::apis::references::{Reference, References};
use crate::apis::texts::Texts;
use crate::calls::request::HttpRequest;
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::response::HttpResponse;
use crate::shared::warning::ProofWarning;

const TRUNCATION: &str = "truncate to true";

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PredictRequest {
    model: Option<String>,
    inputs: PredictInputs,
    /// Returns the logits.
    #[serde(default)]
    raw_scores: bool,
    /// Shortens a text that exceeds the model's context. Otherwise it is refused.
    #[serde(default)]
    truncate: bool,
    /// The end from which tokens are removed: `right` or `left`.
    #[serde(default)]
    #[schema(value_type = String)]
    truncation_direction: Side,
    #[serde(default)]
    metadata: Metadata,
    /// A reference for each text or pair, in place of `metadata`.
    references: Option<Vec<Reference>>,
    /// Whether the database keeps the texts and their answers.
    store: Option<bool>,
}

/// An array of two strings is one pair. Several texts are `[["a"], ["b"]]`.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
#[serde(expecting = "must be a string, an array of one or two strings, or an array of such arrays")]
enum PredictInputs {
    Text(String),
    Row(Vec<String>),
    Batch(Vec<Vec<String>>),
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum PredictAnswer {
    Row(Vec<Prediction>),
    Batch(Vec<Vec<Prediction>>),
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RerankRequest {
    model: Option<String>,
    query: String,
    texts: Vec<String>,
    /// Returns the logits, and not their sigmoid.
    #[serde(default)]
    raw_scores: bool,
    /// Repeats each text in its result.
    #[serde(default)]
    return_text: bool,
    /// Shortens a text that exceeds the model's context. Otherwise it is refused.
    #[serde(default)]
    truncate: bool,
    /// The end from which tokens are removed: `right` or `left`.
    #[serde(default)]
    #[schema(value_type = String)]
    truncation_direction: Side,
    #[serde(default)]
    metadata: Metadata,
    /// Whether the database keeps the texts and their answers.
    store: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct Rank {
    /// The id of the proof that contains this text.
    id: String,
    index: usize,
    score: f32,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    /// What its proof warns of. Absent for nearly all answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

/// Classify texts or pairs with the model in the body, or the only classifier.
#[utoipa::path(post, path = "/predict", tag = "Hugging Face", request_body = PredictRequest,
    responses((status = 200, description = "The decision if the model has a policy, and all labels, the best first.", body = PredictAnswer)))]
pub(crate) async fn predict(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: PredictRequest,
) -> Result<HttpResponse> {
    let texts = match &body.inputs {
        PredictInputs::Text(text) => vec![(text.clone(), None)],
        PredictInputs::Row(row) => vec![text_of(row)?],
        PredictInputs::Batch(rows) => rows.iter().map(|row| text_of(row)).collect::<Result<_>>()?,
    };
    let served = model(gateway, http, body.model, Task::Classification).await?;
    let card = classifier(&served, &texts)?;
    let truncate = Truncate { tokens: card.tokens_max, side: body.truncation_direction };
    let truncate = body.truncate.then_some(truncate);
    let bodies = texts.into_iter().map(|text| classification(card, text, truncate)).collect();
    let call = Texts {
        param: "inputs",
        truncation: TRUNCATION,
        references: References::new(body.metadata, body.references),
        store: body.store,
    };
    let answers = call.run(gateway, http, &served, bodies).await?;
    let activation = body.raw_scores.then_some(Activation::Identity);
    let mut lists = predictions(card, &answers, activation, usize::MAX)?;
    let answer = match body.inputs {
        PredictInputs::Batch(_) => PredictAnswer::Batch(lists),
        _ => PredictAnswer::Row(lists.pop().unwrap_or_default()),
    };
    Ok(HttpResponse::json(&answer).of_requests(answers.iter().map(|answer| answer.id)))
}

/// Classify texts or pairs.
#[utoipa::path(post, path = "/models/{model}/predict", tag = "Hugging Face", request_body = PredictRequest,
    responses((status = 200, description = "The decision if the model has a policy, and all labels, the best first.", body = PredictAnswer)))]
pub(crate) async fn model_predict(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: PredictRequest,
) -> Result<HttpResponse> {
    predict(gateway, http, body).await
}

/// Rank texts with the model in the body, or the only reranker.
#[utoipa::path(post, path = "/rerank", tag = "Hugging Face", request_body = RerankRequest,
    responses((status = 200, description = "The most relevant first.", body = Vec<Rank>)))]
pub(crate) async fn rerank(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: RerankRequest,
) -> Result<HttpResponse> {
    let served = model(gateway, http, body.model, Task::Reranking).await?;
    let tokens = served.card_for(&[Task::Reranking])?.tokens_max;
    let ranking = RankingCall {
        query: &body.query,
        documents: &body.texts,
        truncate: body.truncate.then_some(Truncate { tokens, side: body.truncation_direction }),
        document_tokens: None,
        texts: Texts {
            param: "texts",
            truncation: TRUNCATION,
            references: References::new(body.metadata, None),
            store: body.store,
        },
    };
    let ranking = ranking.run(gateway, http, &served).await?;
    let ranks = ranking.documents.iter().map(|ranked| Rank {
        id: ranked.id.to_string(),
        index: ranked.index,
        warnings: ranked.warnings.clone(),
        score: if body.raw_scores { ranked.logit } else { ranked.score },
        text: body.return_text.then(|| body.texts[ranked.index].clone()),
    });
    Ok(HttpResponse::json(&ranks.collect::<Vec<_>>()).of_requests(ranking.ids))
}

/// Rank texts.
#[utoipa::path(post, path = "/models/{model}/rerank", tag = "Hugging Face", request_body = RerankRequest,
    responses((status = 200, description = "The most relevant first.", body = Vec<Rank>)))]
pub(crate) async fn model_rerank(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: RerankRequest,
) -> Result<HttpResponse> {
    rerank(gateway, http, body).await
}

async fn model(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    in_body: Option<String>,
    task: Task,
) -> Result<Arc<ServedModel>> {
    match (http.parameter.as_str(), in_body) {
        ("", name) => gateway.catalog.get_or_only(name.as_deref(), task).await,
        (name, Some(other)) if name != other => {
            Err(HttpRefusal::invalid("model", "differs from the model in the path; omit it"))
        }
        (name, _) => gateway.catalog.get(name).await,
    }
}

fn text_of(row: &[String]) -> Result<TextInput> {
    match row {
        [text] => Ok((text.clone(), None)),
        [first, second] => Ok((first.clone(), Some(second.clone()))),
        _ => Err(HttpRefusal::invalid(
            "inputs",
            r#"an array of strings is one text or one pair; send several texts as [["a"], ["b"]]"#,
        )),
    }
}
