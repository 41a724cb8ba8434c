//! Rows of a table, as records in the form of KServe's first protocol and of TensorFlow Serving.

use std::collections::BTreeMap;
use std::sync::Arc;

use indexmap::IndexMap;
use palisade_requests::{Json, Request, RequestBody, Response, Row, Table, Task};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Gateway;
use crate::catalog::ServedModel;
use crate::decision::{PolicyDecision, RowReason};
use crate::error::{HttpRefusal, Result};
use crate::fields::Fields;
use crate::metadata::Metadata;
use crate::payer::Call;
use crate::request::HttpRequest;
use crate::response::HttpResponse;

pub(crate) const ROWS_MAX: usize = 16_384;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PredictRows {
    /// The rows. Each is an object with a value for every column, or a list in the order of the
    /// model's columns.
    #[schema(value_type = Vec<Value>)]
    instances: Vec<Json>,
    /// Your own label for each row, such as a case number.
    references: Option<Vec<String>>,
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

/// Records are found and erased by reference, so one for two rows would hand one person's data to another.
fn check_references(references: &[String]) -> Result<()> {
    let mut positions = BTreeMap::new();
    for (at, reference) in references.iter().enumerate() {
        let why = match positions.insert(reference, at) {
            Some(first) => {
                format!("is the same as references[{first}], and each row needs its own")
            }
            None if reference.trim().is_empty() => "must not be empty".to_owned(),
            None => continue,
        };
        return Err(HttpRefusal::invalid(&format!("references[{at}]"), why));
    }
    Ok(())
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
    let served = gateway.catalog.get(http.path("model")).await?;
    let table = table_of(&served)?;
    check_count("instances", body.instances.len())?;
    let rows = body.instances.into_iter().enumerate().map(|(at, one)| match one {
        Json::Object(row) => Ok(row),
        Json::Array(values) if values.len() == table.columns.len() => Ok(named(table, values)),
        _ => {
            let why = format!("must be an object, or a list of {} values", table.columns.len());
            Err(HttpRefusal::invalid(&format!("instances[{at}]"), why))
        }
    });
    let rows = rows.collect::<Result<_>>()?;
    let mut requests = requests_of(http, &body.metadata, rows).await?;
    if let Some(references) = body.references {
        if references.len() != requests.len() || body.metadata.reference().is_some() {
            let why = "must have one entry for each of the instances, and replaces metadata";
            return Err(HttpRefusal::invalid("references", why));
        }
        check_references(&references)?;
        requests.iter_mut().zip(references).for_each(|(one, text)| one.reference = Some(text));
    }
    let name = |at, member: &str| match member {
        "/reference" => format!("references[{at}]"),
        _ => format!("instances[{at}]"),
    };
    let fields = Fields { name: &name, truncation: "" };
    let answers = Call::begin(gateway, http, &served, body.store, fields)
        .await?
        .run(requests.clone())
        .await?;

    let predictions = answers.iter().zip(&requests).map(|(answer, request)| {
        let Response::Table { decision, reasons, labels, value } = &answer.response else {
            return Err(HttpRefusal::unexpected(answer.id));
        };
        let RequestBody::Table { row } = &request.body else {
            return Err(HttpRefusal::unexpected(answer.id));
        };
        let scores = labels.iter().map(|one| (one.label.as_str(), one.score));
        Ok(RowPrediction {
            decision: decision.as_ref().map(PolicyDecision::from),
            reasons: reasons
                .as_ref()
                .map(|all| all.iter().map(|one| RowReason::new(one, row)).collect()),
            id: answer.id.to_string(),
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

/// A row whose values are in the order of the model's columns.
pub(crate) fn named(table: &Table, values: impl IntoIterator<Item = Json>) -> Row {
    table.columns.iter().map(|column| column.name.clone()).zip(values).collect()
}

pub(crate) async fn requests_of(
    http: &HttpRequest,
    metadata: &Metadata,
    rows: Vec<Row>,
) -> Result<Vec<Request>> {
    // Rows that arrive as lists get a copy of every name.
    let name_bytes: usize = rows.iter().flat_map(Row::keys).map(|name| 128 + name.len()).sum();
    http.reserve(crate::json::TEXT_COPIES * name_bytes).await?;
    let bodies = rows.into_iter().map(|row| RequestBody::Table { row }).collect();
    metadata.label_all(http, bodies).await
}
