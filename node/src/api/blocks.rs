//! Blocks and their certificates.

use std::sync::Arc;

use protocol::block::Block;
use protocol::digest::BlockId;
use protocol::units::Height;
use protocol::vote::CommitCertificate;
use serde_json::{Value, json};

use super::api_state::ApiState;
use super::id_prefix::{IdRange, LISTED_MAX, unique_match};
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};
use crate::history::StoredBlock;
use crate::panic::run_blocking;
use crate::problem::Problem;

/// Reads a block with its certificate.
async fn stored(shared: &Arc<ApiState>, height: Height) -> Result<StoredBlock, Problem> {
    let history = shared.history.clone();
    let read = run_blocking(move || history.block(height)).await;
    read.ok_or_else(|| shared.history.no_block(height))
}

/// Bytes of block bodies after which a list ends early. The next request continues with `?after`.
pub(super) const LISTED_BYTES_MAX: usize = 4 << 20;

/// `GET /v1/blocks`: the newest blocks, or those below height `?after`, newest first.
pub(crate) async fn list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let tip = shared.snapshot().height;
    let before = match request.query_number("after", 0)? {
        after if (1..=tip.0).contains(&after) => after,
        _ => tip.0.saturating_add(1),
    };
    let mut rows = Vec::new();
    let lowest = before.saturating_sub(u64::try_from(request.page_limit()?).unwrap_or(20));
    let mut read = 0;
    for height in (lowest.max(1)..before).rev() {
        let Ok(stored) = stored(&shared, Height(height)).await else {
            break;
        };
        rows.push(block_json(&shared, &stored));
        read += stored.block.body.0.iter().map(Vec::len).sum::<usize>();
        if read > LISTED_BYTES_MAX {
            break;
        }
    }
    Ok(ApiResponse::Json(
        json!({"schema": "palisade.blocks/1", "blocks": rows}),
    ))
}

/// The height that the path names: a height, or the id of a block, or a unique prefix of it.
fn find_height(shared: &ApiState, request: &ApiRequest) -> Result<Height, Problem> {
    let text = request.path_param(0);
    if let Ok(height) = text.parse() {
        return Ok(Height(height));
    }
    let range = IdRange::parse(text, "block.unknown")?;
    let (first, last) = (BlockId(range.first), BlockId(range.last));
    let index = shared.history.index();
    // One more than an error lists, so that it can say that there are more.
    let found = index.blocks_between(&first, &last, LISTED_MAX + 1)?;
    let id = unique_match(text, found.iter().map(|(id, _)| *id))?;
    let known = found.iter().find(|(other, _)| Some(*other) == id);
    let unknown = || Problem::new("block.unknown", text);
    known.map(|(_, height)| *height).ok_or_else(unknown)
}

/// `GET /v1/blocks/{height or id}`: one block, as JSON or in its canonical encoding.
pub(crate) async fn show(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let height = find_height(&shared, &request)?;
    let found = stored(&shared, height).await?;
    if request.wants_bytes {
        return Ok(ApiResponse::Bytes(found.block.to_bytes()));
    }
    Ok(ApiResponse::Json(block_json(&shared, &found)))
}

/// `GET /v1/blocks/{height or id}/certificate`: the precommit signatures that committed a block.
pub(crate) async fn certificate(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let height = find_height(&shared, &request)?;
    let found = stored(&shared, height).await?;
    if request.wants_bytes {
        return Ok(ApiResponse::Bytes(protocol::codec::encode(
            &found.certificate,
        )));
    }
    let signatures: Vec<Value> = found
        .certificate
        .signatures
        .iter()
        .map(|part| json!({"signer": part.signer.to_string(), "signature": hex::encode(part.signature.0)}))
        .collect();
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.certificate/1", "height": found.certificate.height.0,
        "round": found.certificate.round.0, "block": found.certificate.block.to_string(),
        "signatures": signatures,
    })))
}

/// `GET /v1/blocks/{height or id}/proof`: the header of a block, with the proof that it is one of this chain.
pub(crate) async fn proof(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let height = find_height(&shared, &request)?;
    let committed = height.min(shared.snapshot().height);
    shared.history.wait_until_indexed(committed).await;
    let history = shared.history.clone();
    let proof = run_blocking(move || history.certified_header(height)).await?;
    Ok(ApiResponse::Json(json!(proof)))
}

fn block_json(shared: &ApiState, stored: &StoredBlock) -> Value {
    let StoredBlock { block, certificate } = stored;
    let Block { header, body } = block;
    let txs: Vec<String> = body
        .0
        .iter()
        .filter_map(|bytes| {
            let signed = protocol::signed::Signed::<protocol::tx::Tx>::from_bytes(bytes).ok()?;
            Some(signed.tx_id(&shared.chain.id).to_string())
        })
        .collect();
    json!({
        "schema": "palisade.block/1",
        "height": header.height.0,
        "id": header.id().to_string(),
        "parent": header.parent.to_string(),
        "state_root": header.state_root.to_string(),
        "time_ms": header.time_ms.0,
        "builder": header.builder.to_text(),
        "round": certificate.round.0,
        "txs": txs,
        "signers": signers(shared, header.height, certificate),
    })
}

/// The ids of the validators that signed a certificate. Keys whose validator is not known are left out.
fn signers(shared: &ApiState, height: Height, certificate: &CommitCertificate) -> Vec<String> {
    let snapshot = shared.snapshot();
    let set = shared.history.index().validator_set(height).ok().flatten();
    let id_of = |key: &protocol::keys::PublicKey| {
        let in_set = set
            .as_ref()
            .and_then(|set| set.get_by_key(key).map(|member| member.id));
        in_set.or_else(|| snapshot.state.key_holder(key))
    };
    certificate
        .signatures
        .iter()
        .filter_map(|part| id_of(&part.signer))
        .map(|id| id.to_text())
        .collect()
}
