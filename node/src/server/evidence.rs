//! Routes for the evidence of double signing that the chain has accepted, and for slashed stake.

use std::sync::Arc;

use api::id_prefix::{IdRange, unique_match};
use api::{ErrorCode, Problem};
use protocol::events::Event;
use protocol::tx::SubmitEvidence;
use serde_json::{Value, json};
use storage::chain_index::{IndexedEvent, IndexedEvidence};

use super::api_state::ApiState;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};
use crate::history::index_problem;
use crate::panic::run_blocking;

/// `GET /v1/evidence`: all evidence on the chain.
pub(crate) fn list(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let all = shared.history.index().evidence().map_err(index_problem)?;
    let rows: Vec<Value> = all.iter().map(evidence_json).collect();
    Ok(ApiResponse::Json(json!({"schema": "palisade.evidence/1", "evidence": rows})))
}

fn evidence_json(row: &IndexedEvidence) -> Value {
    json!({
        "id": row.id.to_string(), "kind": row.kind.name(), "validator": row.validator.to_text(),
        "height": row.height.0, "round": row.round, "included_at": row.included_at.0,
        "reporter": row.reporter.to_string(),
    })
}

/// Finds the evidence that the path parameter names, by its id or by a unique id prefix.
fn find_evidence(shared: &ApiState, request: &ApiRequest) -> Result<IndexedEvidence, Problem> {
    let text = request.path_param(0);
    let range = IdRange::parse(text, ErrorCode::EvidenceUnknown)?;
    let all = shared.history.index().evidence().map_err(index_problem)?;
    let matches = all.iter().filter(|row| range.contains(&row.id.0));
    let id = unique_match(text, matches.map(|row| row.id))?;
    let found = all.into_iter().find(|row| Some(row.id) == id);
    found.ok_or_else(|| Problem::new(ErrorCode::EvidenceUnknown, text))
}

/// `GET /v1/evidence/{id}`: one piece of evidence.
pub(crate) fn show(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let mut value = evidence_json(&find_evidence(shared, request)?);
    value["schema"] = json!("palisade.evidence-item/1");
    Ok(ApiResponse::Json(value))
}

/// `GET /v1/evidence/{id}/raw`: the two conflicting messages, in their signed encoding.
pub(crate) async fn raw(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let found = find_evidence(&shared, &request)?;
    let (id, history) = (found.id, shared.history.clone());
    let messages = run_blocking(move || history.evidence_messages(&found)).await;
    let missing = || Problem::new(ErrorCode::BlobMissing, format!("the messages of evidence {id}"));
    let SubmitEvidence { kind, a, b } = messages.ok_or_else(missing)?;
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.evidence-raw/1", "id": id.to_string(), "kind": kind.name(),
        "first": hex::encode(a), "second": hex::encode(b),
    })))
}

/// `GET /v1/slashes`: all slashes on the chain.
pub(crate) fn slashes(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let all = shared.history.index().slashes().map_err(index_problem)?;
    let rows: Vec<Value> = all.iter().filter_map(slash_json).collect();
    Ok(ApiResponse::Json(json!({"schema": "palisade.slashes/1", "slashes": rows})))
}

/// A `Slashed` event as JSON; `None` for any other event.
fn slash_json(slash: &IndexedEvent) -> Option<Value> {
    let Event::Slashed { validator, offence, amount, burned, job, .. } = &slash.event else {
        return None;
    };
    Some(json!({
        "validator": validator.to_text(), "offence": offence.name(),
        "amount": amount.to_string(), "burned": burned.to_string(),
        "height": slash.id.height.0, "job": job.map(|job| job.to_string()),
    }))
}
