//! Routes for the audit log of this node (`storage::audit`): checkpoints, records and proofs.
//!
//! The records are the leaves of a Merkle tree, and a checkpoint signs its size and root. A
//! validator publishes the hash of its newest checkpoint on the chain; that hash is its *anchor*.
//! These routes are public: a record shows actor, action and subject, and only a hash of details.

use std::path::PathBuf;
use std::sync::Arc;

use api::{ErrorCode, Problem};
use serde_json::{Value, json};
use storage::audit::read::{self, RecordProof};
use storage::audit::record::AuditRecord;

use super::api_state::ApiState;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};
use crate::panic::run_blocking;

/// `GET /v1/audit/checkpoint`: the hash of the audit log's newest checkpoint.
pub(crate) fn checkpoint(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let anchor = shared.node.storage().audit_anchor();
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.audit-checkpoint/1", "anchor": anchor.map(|anchor| anchor.to_string()),
    })))
}

/// `GET /v1/audit/anchors`: the anchor of each validator that has published one. An audit log that
/// lacks the anchored checkpoint was truncated or rewritten.
pub(crate) fn anchors(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let snapshot = shared.snapshot();
    let validators = snapshot.state.validators.iter();
    let rows = validators.filter_map(|(id, row)| {
        let anchor = row.anchor?.to_string();
        Some(json!({"validator": id.to_text(), "peer_id": row.peer_id, "anchor": anchor}))
    });
    let rows: Vec<Value> = rows.collect();
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.audit-anchors/1", "height": snapshot.height.0, "anchors": rows,
    })))
}

fn log_dir(shared: &ApiState) -> PathBuf {
    shared.host.data.join(storage::paths::AUDIT)
}

fn unreadable(error: std::io::Error) -> Problem {
    Problem::new(ErrorCode::Internal, format!("audit log: {error}"))
}

/// `GET /v1/audit/records`: the records from the first one on, or those after the index `?after`.
pub(crate) async fn records(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let from = match request.query.contains_key("after") {
        true => request.query_number("after", 0)?.saturating_add(1),
        false => 0,
    };
    let limit = request.page_limit()?;
    let (dir, chain) = (log_dir(&shared), shared.chain.id);
    let page = run_blocking(move || read::records(&dir, chain, from, limit + 1)).await;
    let mut page = page.map_err(unreadable)?;
    let has_more = page.len() > limit;
    page.truncate(limit);
    let next = page.last().filter(|_| has_more).map(|record| record.seq);
    let rows: Vec<Value> = page.iter().map(record_json).collect();
    Ok(ApiResponse::Json(
        json!({"schema": "palisade.audit-records/1", "records": rows, "after": next}),
    ))
}

/// Builds the query string with which [`records`] returns up to `limit` records that directly
/// precede `index`. The explorer uses it to page backwards through the log.
pub(crate) fn query_before(index: u64, limit: usize) -> String {
    let count = u64::try_from(limit).map_or(index, |limit| limit.min(index));
    match index.checked_sub(count + 1) {
        Some(after) => format!("after={after}&limit={count}"),
        None => format!("limit={count}"),
    }
}

/// `GET /v1/audit/proof?record=N`: the Merkle inclusion proof of record `N`, against the first
/// signed checkpoint that covers it.
pub(crate) async fn proof(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    if !request.query.contains_key("record") {
        return Err(Problem::new(ErrorCode::ApiBadRequest, "?record=INDEX is missing"));
    }
    let index = request.query_number("record", 0)?;
    let (dir, chain) = (log_dir(&shared), shared.chain.id);
    let found = run_blocking(move || read::prove(&dir, chain, index)).await;
    let unknown = || Problem::new(ErrorCode::AuditUnknown, format!("?record={index}"));
    let RecordProof { record, checkpoint, path } =
        found.map_err(unreadable)?.ok_or_else(unknown)?;
    let path: Vec<String> = path.iter().map(ToString::to_string).collect();
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.audit-proof/1", "record": record_json(&record),
        "leaf": hex::encode(record.encode()), "path": path,
        "checkpoint": String::from_utf8_lossy(&checkpoint),
    })))
}

fn record_json(record: &AuditRecord) -> Value {
    let entry = &record.entry;
    json!({
        "index": record.seq, "time_ms": entry.time.0, "actor": entry.actor,
        "action": entry.action, "subject": entry.subject,
        "body_hash": entry.body_hash.to_string(), "prev_hash": record.prev_hash.to_string(),
        "hash": record.leaf_hash().to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_records_before_an_index_are_requested() {
        for (index, expected) in
            [(47, "after=26&limit=20"), (21, "after=0&limit=20"), (20, "limit=20"), (7, "limit=7")]
        {
            assert_eq!(query_before(index, 20), expected, "{index}");
        }
    }
}
