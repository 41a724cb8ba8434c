//! `/v1/models`: the models that the gateway serves.

use palisade_requests::{Card, Policy, Row};
use serde::Serialize;
use utoipa::ToSchema;

use crate::Gateway;
use crate::catalog::Entry;
use crate::error::Result;
use crate::request::HttpRequest;
use crate::response::HttpResponse;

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
pub(crate) fn models(gateway: &Gateway, _: &HttpRequest) -> Result<HttpResponse> {
    let models = gateway.catalog.list().into_iter().chain(gateway.catalog.listings());
    let data = models.map(|model| describe(gateway, model)).collect();
    Ok(HttpResponse::json(&ModelList { object: "list", data }))
}

/// Describe a model
#[utoipa::path(get, path = "/v1/models/{model}", tag = "OpenAI",
    responses((status = 200, description = "The model", body = ModelObject)))]
pub(crate) fn model(gateway: &Gateway, http: &HttpRequest) -> Result<HttpResponse> {
    Ok(HttpResponse::json(&describe(gateway, gateway.catalog.find(http.path("model"))?)))
}

fn describe(gateway: &Gateway, model: Entry) -> ModelObject {
    let manifest = gateway.catalog.manifest(&model.name).ok();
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
