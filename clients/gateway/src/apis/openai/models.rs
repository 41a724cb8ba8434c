//! `/v1/models`: the models that the gateway serves.

use std::sync::Arc;

use palisade_requests::{Card, Policy, Row};
use serde::Serialize;
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::calls::request::HttpRequest;
use crate::models::catalog::ModelAlias;
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;

/// OpenAI's model object, with fields of our own.
#[derive(Serialize, ToSchema)]
struct ModelObject {
    id: String,
    object: &'static str,
    created: u64,
    owned_by: &'static str,
    root: String,
    /// The member's listing that the proofs of its jobs show, if any.
    listing: Option<String>,
    /// What the model does, such as `embedding`. Null if it takes only tensors.
    task: Option<String>,
    /// The precision of the weights, such as `int8`. Null if the model was imported from an ONNX
    /// file.
    precision: Option<String>,
    /// How a score becomes a decision: the `label` whose probability is the score, and the `bands` from
    /// the most favourable to the least. Absent if the model makes no decisions.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    policy: Option<Policy>,
    /// The row with which reasons compare a request. Absent if the model gives no reasons.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    baseline: Option<Row>,
}

#[derive(Serialize, ToSchema)]
struct ModelList {
    object: &'static str,
    data: Vec<ModelObject>,
}

/// List the models
#[utoipa::path(get, path = "/v1/models", tag = "OpenAI",
    responses((status = 200, description = "All models that are served", body = ModelList)))]
pub(crate) async fn models(gateway: &Arc<Gateway>, _: &HttpRequest) -> Result<HttpResponse> {
    let mut models = gateway.catalog.list();
    models.extend(gateway.catalog.listings().await?);
    let mut data = Vec::new();
    for model in models {
        data.push(describe(gateway, model).await);
    }
    Ok(HttpResponse::json(&ModelList { object: "list", data }))
}

/// Describe a model
#[utoipa::path(get, path = "/v1/models/{model}", tag = "OpenAI",
    responses((status = 200, description = "The model", body = ModelObject)))]
pub(crate) async fn model(gateway: &Arc<Gateway>, http: &HttpRequest) -> Result<HttpResponse> {
    let model = gateway.catalog.find(&http.parameter).await?;
    Ok(HttpResponse::json(&describe(gateway, model).await))
}

async fn describe(gateway: &Arc<Gateway>, model: ModelAlias) -> ModelObject {
    let manifest = gateway.catalog.manifest_of(&model).await.ok();
    let card = manifest.as_ref().and_then(|manifest| Card::from_bytes(&manifest.card));
    ModelObject {
        id: model.name,
        object: "model",
        created: 0,
        owned_by: "palisade",
        root: model.root.to_string(),
        listing: model.listing.map(|name| name.to_string()),
        task: card.as_ref().map(|card| card.task.to_string()),
        precision: manifest.and_then(|manifest| manifest.origin).map(|origin| origin.precision),
        policy: card.as_ref().and_then(|card| card.policy.clone()),
        baseline: card.and_then(|card| card.table?.baseline),
    }
}
