//! `/predict` and `/rerank` of text-embeddings-inference.
//!
//! That server has one model, so its clients name none. Their base URL is `/models/NAME`, or the root if
//! the gateway serves only one model for the task.

use std::sync::Arc;

use palisade_models::TextCodec;
use palisade_proof::{Activation, Task};
use palisade_text::{RowLimit, Side};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Prediction, classifier, predictions, run_options};
use crate::Gateway;
use crate::catalog::Served;
use crate::error::{Refusal, Result};
use crate::metadata::Metadata;
use crate::ranking::RankingRequest;
use crate::request::Request;
use crate::response::Response;
use crate::rows::{Overflow, Rows, Text};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PredictRequest {
    model: Option<String>,
    inputs: PredictInputs,
    /// Returns the logits.
    #[serde(default)]
    raw_scores: bool,
    #[serde(default)]
    truncate: bool,
    /// The end from which tokens are removed: `right` or `left`.
    #[serde(default)]
    #[schema(value_type = String)]
    truncation_direction: Side,
    #[serde(default)]
    metadata: Metadata,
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
    #[serde(default)]
    return_text: bool,
    #[serde(default)]
    truncate: bool,
    /// The end from which tokens are removed: `right` or `left`.
    #[serde(default)]
    #[schema(value_type = String)]
    truncation_direction: Side,
    #[serde(default)]
    metadata: Metadata,
    store: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct Rank {
    index: usize,
    score: f32,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
}

/// Classify texts or pairs with the model in the body, or the only classifier.
#[utoipa::path(post, path = "/predict", tag = "Hugging Face", request_body = PredictRequest,
    responses((status = 200, description = "All labels, the best first.", body = PredictAnswer)))]
pub(crate) fn predict(
    gateway: &Gateway,
    request: &Request,
    body: PredictRequest,
) -> Result<Response> {
    let texts = match &body.inputs {
        PredictInputs::Text(text) => vec![Text::Single(text)],
        PredictInputs::Row(row) => vec![text_of(row)?],
        PredictInputs::Batch(rows) => rows.iter().map(|row| text_of(row)).collect::<Result<_>>()?,
    };
    let served = model(gateway, request, body.model, Task::Classification)?;
    let codec = classifier(&served, &texts)?;
    let overflow = overflow(codec, body.truncate.then_some(body.truncation_direction));
    let activation = body.raw_scores.then_some(Activation::Identity);
    let options = run_options(codec, activation, &body.metadata, body.store);
    let computed =
        Rows::encode(request, codec, "inputs", texts, overflow)?.run(gateway, &served, &options)?;
    let mut lists = predictions(codec, &computed, usize::MAX);
    let answer = match body.inputs {
        PredictInputs::Batch(_) => PredictAnswer::Batch(lists),
        _ => PredictAnswer::Row(lists.pop().unwrap_or_default()),
    };
    Ok(Response::json(&answer).of_jobs(computed.jobs))
}

/// Classify texts or pairs.
#[utoipa::path(post, path = "/models/{model}/predict", tag = "Hugging Face", request_body = PredictRequest,
    responses((status = 200, description = "All labels, the best first.", body = PredictAnswer)))]
pub(crate) fn model_predict(
    gateway: &Gateway,
    request: &Request,
    body: PredictRequest,
) -> Result<Response> {
    predict(gateway, request, body)
}

/// Rank texts with the model in the body, or the only reranker.
#[utoipa::path(post, path = "/rerank", tag = "Hugging Face", request_body = RerankRequest,
    responses((status = 200, description = "The most relevant first.", body = Vec<Rank>)))]
pub(crate) fn rerank(
    gateway: &Gateway,
    request: &Request,
    body: RerankRequest,
) -> Result<Response> {
    let served = model(gateway, request, body.model, Task::Reranking)?;
    let codec = served.codec(&[Task::Reranking])?;
    let ranking = RankingRequest {
        query: &body.query,
        param: "texts",
        documents: body.texts.iter().map(String::as_str).collect(),
        overflow: overflow(codec, body.truncate.then_some(body.truncation_direction)),
        metadata: &body.metadata,
        store: body.store,
    };
    let ranking = ranking.run(gateway, request, &served)?;
    let ranks = ranking.documents.iter().map(|ranked| Rank {
        index: ranked.index,
        score: if body.raw_scores { ranked.logit } else { ranked.relevance() },
        text: body.return_text.then(|| body.texts[ranked.index].clone()),
    });
    Ok(Response::json(&ranks.collect::<Vec<_>>()).of_jobs(ranking.jobs))
}

/// Rank texts.
#[utoipa::path(post, path = "/models/{model}/rerank", tag = "Hugging Face", request_body = RerankRequest,
    responses((status = 200, description = "The most relevant first.", body = Vec<Rank>)))]
pub(crate) fn model_rerank(
    gateway: &Gateway,
    request: &Request,
    body: RerankRequest,
) -> Result<Response> {
    rerank(gateway, request, body)
}

fn model(
    gateway: &Gateway,
    request: &Request,
    in_body: Option<String>,
    task: Task,
) -> Result<Arc<Served>> {
    match (request.path("model"), in_body) {
        ("", name) => gateway.catalog.get_or_only(name.as_deref(), task),
        (name, Some(other)) if name != other => {
            Err(Refusal::invalid("model", "differs from the model in the path; omit it"))
        }
        (name, _) => gateway.catalog.get(name),
    }
}

fn overflow(codec: &TextCodec, truncated: Option<Side>) -> Overflow {
    match truncated {
        Some(side) => Overflow::Truncate(RowLimit { side, ..codec.row_limit() }),
        None => Overflow::Refuse { setting: "truncate to true" },
    }
}

fn text_of(row: &[String]) -> Result<Text<'_>> {
    match row {
        [text] => Ok(Text::Single(text)),
        [first, second] => Ok(Text::Pair(first, second)),
        _ => Err(Refusal::invalid(
            "inputs",
            r#"an array of strings is one text or one pair; send several texts as [["a"], ["b"]]"#,
        )),
    }
}
