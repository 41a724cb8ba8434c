//! Reads the requests of Palisade's own clients. They can have a list checked for free, and so name all
//! bad rows of a frame before they pay for its first job.

use std::slice;
use std::sync::Arc;

use palisade_inputs::NamedValues;
use palisade_requests::{Request, RequestBody, Task};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::frame::FrameHeader;
use super::jobs::FIELDS;
use crate::apis::cases::CaseChecker;
use crate::apis::gateway::Gateway;
use crate::apis::inference::reserve_inputs;
use crate::apis::references::Reference;
use crate::apis::refused::RefusedItem;
use crate::calls::request::HttpRequest;
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json;
use crate::shared::response::HttpResponse;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct CheckRequest<'a> {
    /// The root of an opened model, or its listing.
    model: String,
    /// As the `requests` of `/client/jobs`. The `row` of a table is sent as the user has it, with its
    /// other columns, spellings and `reference`. Both routes read it in the same way.
    #[serde(borrow)]
    #[schema(value_type = Option<Vec<Object>>)]
    requests: Option<Vec<&'a RawValue>>,
    /// In place of `requests`.
    #[serde(borrow)]
    frame: Option<FrameHeader<'a>>,
    /// Added to each index, for callers that send a long list in batches.
    #[serde(default)]
    offset: u32,
}

#[derive(Serialize, ToSchema)]
struct CheckAnswer {
    /// Every request that `/client/jobs` would refuse, in their order.
    refused: Vec<RefusedItem>,
}

/// The request for a row, whose values are still as the caller wrote them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RowRequest<'a> {
    task: Task,
    #[serde(borrow)]
    row: &'a RawValue,
    reference: Option<Reference>,
}

/// Check a list of requests
///
/// It costs nothing, and has status 200 also if requests are refused. The body is one line of JSON. With a
/// `frame`, a line feed and its numbers follow.
#[utoipa::path(post, path = "/client/jobs/check", tag = "Python package",
    request_body(content((CheckRequest = "application/octet-stream"))),
    responses((status = 200, description = "What is wrong with each bad request", body = CheckAnswer)))]
pub(crate) async fn check_requests(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: Vec<u8>,
) -> Result<HttpResponse> {
    let (line, elements) = split_body(http, &body).await?;
    let CheckRequest { model, requests, frame, offset } = json::decode(line)?;
    let served = gateway.catalog.get(&model).await?;
    let offset = offset as usize;
    let items = read_list(http, &served, requests, frame, offset, elements).await?;
    let mut refused = Vec::new();
    for (at, item) in (offset..).zip(items) {
        match item {
            Ok(request) => {
                let checked =
                    gateway.payer.checks.check_all(&served, slice::from_ref(&request), FIELDS);
                if let Err(refusal) = checked.await {
                    refused.push(RefusedItem::new(
                        at,
                        request.reference.as_deref(),
                        refusal.message,
                    ));
                }
            }
            Err(item) => refused.push(item),
        }
    }
    Ok(HttpResponse::json(&CheckAnswer { refused }))
}

pub(super) fn item_name(at: usize) -> String {
    format!("inputs[{at}]")
}

/// The JSON of a body, and the bytes after its line. It reserves the memory for reading them.
pub(super) async fn split_body<'a>(
    http: &HttpRequest,
    body: &'a [u8],
) -> Result<(&'a [u8], &'a [u8])> {
    let (line, rest) = body.split_at(Request::json_len(body));
    if line.len() > json::BYTES_MAX {
        return Err(HttpRefusal::too_large(json::BYTES_MAX));
    }
    http.reserve(json::decoded_bytes_max(line, None)?).await?;
    reserve_inputs(http, rest.len(), 0).await?;
    Ok((line, rest.get(1..).unwrap_or_default()))
}

/// Reads a list in either of its forms. Its first item has the position `offset`.
pub(super) async fn read_list(
    http: &HttpRequest,
    served: &ServedModel,
    requests: Option<Vec<&RawValue>>,
    frame: Option<FrameHeader<'_>>,
    offset: usize,
    elements: &[u8],
) -> Result<Vec<Result<Request, RefusedItem>>> {
    let mut checker = CaseChecker::new(served, &item_name);
    match (requests, frame) {
        (None, Some(frame)) => frame.read(http, served, &mut checker, offset, elements).await,
        (Some(list), None) if elements.is_empty() => {
            let items = (offset..).zip(list);
            Ok(items.map(|(at, json)| read_item(served, &mut checker, at, json)).collect())
        }
        _ => Err(HttpRefusal::invalid("requests", "give either this, or a frame and its numbers")),
    }
}

/// Reads the item at position `at` of a list.
fn read_item(
    served: &ServedModel,
    checker: &mut CaseChecker<'_>,
    at: usize,
    json: &RawValue,
) -> Result<Request, RefusedItem> {
    if let Some(row) = read_row(served, checker, at, json) {
        return row;
    }
    // The first is faster, and the second explains its errors.
    match serde_json::from_str(json.get()).or_else(|_| json::decode_at("request", json)) {
        Ok(Request { body: RequestBody::Tensors { .. }, reference }) => {
            Err(RefusedItem::new(at, reference.as_deref(), "tensors need a job of their own"))
        }
        Ok(request) => checker.request(at, request),
        Err(refusal) => Err(RefusedItem::new(at, None, refusal.message)),
    }
}

/// Reads the member `request` of a job, which may have tensors.
pub(super) fn read_only_item(served: &ServedModel, json: &RawValue) -> Result<Request> {
    match read_row(served, &mut CaseChecker::new(served, &item_name), 0, json) {
        Some(row) => row.map_err(|item| HttpRefusal::invalid("request", item.message)),
        None => json::decode_at("request", json),
    }
}

/// `None` unless it is the request for a row, and the model takes rows.
fn read_row(
    served: &ServedModel,
    checker: &mut CaseChecker<'_>,
    at: usize,
    json: &RawValue,
) -> Option<Result<Request, RefusedItem>> {
    served.card.as_ref()?.table.as_ref()?;
    let request = serde_json::from_str::<RowRequest<'_>>(json.get()).ok();
    let RowRequest { row, reference, .. } = request.filter(|it| it.task == Task::Table)?;
    let given = reference.as_ref().map(|reference| reference.0.as_str());
    Some(match NamedValues::parse(row.get()) {
        Ok(row) => checker.row(at, &row, given),
        Err(cause) => Err(RefusedItem::new(at, given, cause.to_string())),
    })
}
