//! Rows of a table, as records in the form of KServe's first protocol and of TensorFlow Serving.

use std::sync::Arc;

use indexmap::IndexMap;
use palisade_inputs::NamedValues;
use palisade_requests::{Json, Request, RequestBody, Response, Table, Task};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::apis::cases::CaseChecker;
use crate::apis::decision::{PolicyDecision, RowReason};
use crate::apis::gateway::Gateway;
use crate::apis::metadata::Metadata;
use crate::apis::references::{Reference, References};
use crate::apis::refused::{RefusedItem, refuse_any};
use crate::calls::Call;
use crate::calls::request::HttpRequest;
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::fields::Fields;
use crate::shared::response::HttpResponse;

pub(crate) const ROWS_MAX: usize = 16_384;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PredictRows {
    /// The rows. Each is an object with a value for every column, or a list in the order of the
    /// model's columns. An object may have its own `reference`. Its other members are left out.
    #[schema(value_type = Vec<Value>)]
    instances: Vec<Box<RawValue>>,
    /// A reference for each row, in place of `metadata`.
    references: Option<Vec<Reference>>,
    #[serde(default)]
    metadata: Metadata,
    /// Whether the database keeps the rows and their answers.
    store: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct RowPredictions<'a> {
    predictions: Vec<RowPrediction<'a>>,
    model_root: String,
}

#[derive(Serialize, ToSchema)]
struct RowPrediction<'a> {
    /// Only a model with a policy decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    decision: Option<PolicyDecision>,
    /// What counted most against the row, the strongest first. Absent if the model has no baseline or
    /// the decision is the most favourable one, and empty if no reasons can be given.
    #[serde(skip_serializing_if = "Option::is_none")]
    reasons: Option<Vec<RowReason<'a>>>,
    /// The id of the proof for this row.
    id: String,
    /// Whether this is the recorded answer of an earlier call. Absent if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    earlier: bool,
    /// The most likely class. Absent if there is a decision, which it may contradict.
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<&'a str>,
    /// The probability of each class, the highest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    scores: Option<IndexMap<&'a str, f32>>,
    /// The prediction of a model that has no classes, such as a regression.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<f32>,
}

/// Predict rows of a table
///
/// Each row has a proof of its own.
#[utoipa::path(post, path = "/v1/models/{model}:predict", tag = "Inference protocol", request_body = PredictRows,
    responses((status = 200, description = "A verified prediction for each row", body = RowPredictions)))]
pub(crate) async fn predict_rows(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: PredictRows,
) -> Result<HttpResponse> {
    let served = gateway.catalog.get(&http.parameter).await?;
    let table = table_of(&served)?;
    check_count("instances", body.instances.len())?;
    let references = References::new(body.metadata, body.references);
    let rows = body.instances.iter().map(|instance| read_instance(table, instance));
    let place = |at| format!("instances[{at}]");
    let requests = requests_of(http, &served, &references, rows, &place).await?;
    let name = |at, _: &str| place(at);
    let fields = Fields { name: &name, truncation: "" };
    // Only reasons show the values of a row, and they need a baseline.
    let explained = if table.baseline.is_some() { requests.clone() } else { Vec::new() };
    drop(body.instances);
    let call = Call::begin(&gateway.payer, http, &served, body.store, fields).await?;
    let answers = call.run(requests).await?;

    let predictions = answers.iter().enumerate().map(|(at, answer)| {
        let Response::Table { decision, reasons, labels, value } = &answer.response else {
            return Err(HttpRefusal::unexpected(answer.id));
        };
        let explain = |reason| match explained.get(at).map(|request| &request.body) {
            Some(RequestBody::Table { row }) => Ok(RowReason::new(reason, row)),
            _ => Err(HttpRefusal::unexpected(answer.id)),
        };
        let scores = labels.iter().map(|one| (one.label.as_str(), one.score));
        Ok(RowPrediction {
            decision: decision.as_ref().map(PolicyDecision::from),
            reasons: reasons.as_ref().map(|all| all.iter().map(explain).collect()).transpose()?,
            id: answer.id.to_string(),
            earlier: answer.is_earlier,
            label: labels.first().filter(|_| decision.is_none()).map(|best| best.label.as_str()),
            scores: (!labels.is_empty()).then(|| scores.collect()),
            value: *value,
        })
    });
    let predictions = predictions.collect::<Result<_>>()?;
    let response =
        HttpResponse::json(&RowPredictions { predictions, model_root: served.root.to_string() });
    Ok(response.of_requests(answers.iter().map(|answer| answer.id)))
}

pub(crate) fn table_of(served: &ServedModel) -> Result<&Table> {
    let table = served.card_for(&[Task::Table])?.table.as_ref();
    table.ok_or_else(|| HttpRefusal::invalid("model", "has no columns"))
}

pub(crate) fn check_count(param: &str, rows: usize) -> Result<()> {
    if !(1..=ROWS_MAX).contains(&rows) {
        return Err(HttpRefusal::invalid(
            param,
            format!("must have 1 to {ROWS_MAX} rows, not {rows}"),
        ));
    }
    Ok(())
}

/// The error says what is wrong with the instance.
fn read_instance(table: &Table, instance: &RawValue) -> Result<NamedValues, String> {
    if instance.get().starts_with('{') {
        return NamedValues::parse(instance.get()).map_err(|cause| cause.to_string());
    }
    match serde_json::from_str::<Vec<Json>>(instance.get()) {
        Ok(values) if values.len() == table.columns.len() => Ok(named(table, &values)),
        _ => Err(format!("must be an object, or a list of {} values", table.columns.len())),
    }
}

/// A row whose values are in the order of the model's columns.
fn named(table: &Table, values: &[Json]) -> NamedValues {
    table.columns.iter().map(|column| column.name.as_str()).zip(values).collect()
}

/// A request for each row, or an error that lists the bad ones. `name` is the caller's for a position.
pub(crate) async fn requests_of(
    http: &HttpRequest,
    served: &ServedModel,
    references: &References,
    rows: impl ExactSizeIterator<Item = Result<NamedValues, String>>,
    name: &(dyn Fn(usize) -> String + Sync),
) -> Result<Vec<Request>> {
    // Rows that arrive as lists get a copy of every name.
    let name_bytes: usize = table_of(served)?.columns.iter().map(|it| 128 + it.name.len()).sum();
    http.reserve(crate::shared::json::TEXT_COPIES * rows.len() * name_bytes).await?;
    let given = references.of_items(http, served, rows.len()).await?;
    let mut checker = CaseChecker::new(served, name);
    let checked = rows.zip(given).enumerate().map(|(at, (row, given))| match row {
        Ok(row) => checker.row(at, &row, given.as_deref()),
        Err(why) => Err(RefusedItem::new(at, given.as_deref(), why)),
    });
    refuse_any(checked, name)
}
