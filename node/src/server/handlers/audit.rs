//! Routes for the audit log of this node (`palisade_storage::audit`): checkpoints, records and proofs.
//!
//! The records are the leaves of a Merkle tree, and a checkpoint signs its size and root. A
//! validator publishes size and root on the chain too, as its *anchor*.
//! These routes are public: a record shows actor, action and subject, and only a hash of details.

use std::path::PathBuf;
use std::sync::Arc;

use palisade_api::audit::{
    AuditAnchor, AuditAnchors, AuditAnchorsSchema, AuditCheckpoint, AuditCheckpointSchema,
    AuditGap, AuditProof, AuditProofSchema, AuditRecords, AuditRecordsSchema,
};
use palisade_api::{ErrorCode, Problem};
use palisade_storage::audit::read::{self, RecordProof};
use palisade_storage::audit::record::AuditRecord;

use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// `GET /v1/audit/checkpoint`: size, root and gaps of the audit log.
pub(crate) fn checkpoint(
    shared: &Arc<ApiState>,
    _: &ApiRequest,
) -> Result<AuditCheckpoint, Problem> {
    let anchor = shared.node.storage().audit_anchor();
    let records = anchor.size;
    let root = anchor.root;
    let gaps = shared.node.audit_gaps();
    Ok(AuditCheckpoint { schema: AuditCheckpointSchema, records, root, gaps })
}

/// `GET /v1/audit/anchors`: the anchor of each validator that has published one. An audit log that
/// lacks the anchored records was truncated or rewritten.
pub(crate) fn anchors(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<AuditAnchors, Problem> {
    let snapshot = shared.snapshot();
    let anchors = snapshot.state.validators.iter().filter_map(|(id, row)| {
        let log = row.audit?;
        Some(AuditAnchor {
            validator: *id,
            peer_id: row.peer_id.clone(),
            records: log.anchor.size,
            root: log.anchor.root,
            gaps: log.gaps,
            last_gap: log.last_gap.map(|gap| AuditGap {
                height: gap.height,
                records: gap.lost.size,
                root: gap.lost.root,
            }),
        })
    });
    Ok(AuditAnchors {
        schema: AuditAnchorsSchema,
        height: snapshot.height,
        anchors: anchors.collect(),
    })
}

fn log_dir(shared: &ApiState) -> PathBuf {
    shared.host.data.join(palisade_storage::paths::AUDIT)
}

fn unreadable(error: std::io::Error) -> Problem {
    Problem::new(ErrorCode::Internal, format!("audit log: {error}"))
}

/// `GET /v1/audit/records`: the records from the first one on, or those after the index `?after`.
pub(crate) async fn records(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<AuditRecords, Problem> {
    let from = match request.query.contains_key("after") {
        true => request.query_number("after", 0)?.saturating_add(1),
        false => 0,
    };
    let limit = request.page_limit()?;
    let dir = log_dir(&shared);
    let chain = shared.chain.id;
    let page = run_blocking(move || read::records(&dir, chain, from, limit + 1)).await;
    let mut page = page.map_err(unreadable)?;
    let has_more = page.len() > limit;
    page.truncate(limit);
    let after = page.last().filter(|_| has_more).map(|record| record.seq);
    Ok(AuditRecords {
        schema: AuditRecordsSchema,
        records: page.iter().map(api_record).collect(),
        after,
    })
}

/// `GET /v1/audit/proof?record=N`: the Merkle inclusion proof of record `N`, against the first
/// signed checkpoint that covers it.
pub(crate) async fn proof(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<AuditProof, Problem> {
    if !request.query.contains_key("record") {
        return Err(Problem::new(ErrorCode::ApiBadRequest, "?record=INDEX is missing"));
    }
    let index = request.query_number("record", 0)?;
    let dir = log_dir(&shared);
    let chain = shared.chain.id;
    let found = run_blocking(move || read::prove(&dir, chain, index)).await;
    let unknown = || Problem::new(ErrorCode::AuditUnknown, format!("?record={index}"));
    let RecordProof { record, checkpoint, path } =
        found.map_err(unreadable)?.ok_or_else(unknown)?;
    Ok(AuditProof {
        schema: AuditProofSchema,
        record: api_record(&record),
        leaf: record.encode(),
        path,
        checkpoint: String::from_utf8_lossy(&checkpoint).into_owned(),
    })
}

fn api_record(record: &AuditRecord) -> palisade_api::audit::AuditRecord {
    let entry = &record.entry;
    palisade_api::audit::AuditRecord {
        index: record.seq,
        time_ms: entry.time,
        actor: entry.actor.clone(),
        action: entry.action.clone(),
        subject: entry.subject.clone(),
        body_hash: entry.body_hash,
        prev_hash: record.prev_hash,
        hash: record.leaf_hash(),
    }
}
