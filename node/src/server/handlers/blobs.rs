//! Routes to upload the models and large inputs of jobs, and to download models.
//!
//! A client uploads a file in chunks of 256 KiB, each addressed by its SHA-256 hash, and then posts
//! the manifest that lists the chunks (`palisade_protocol::manifest`). The node assembles the file from
//! them. Jobs refer to a file by the hash of its manifest, the *root*. [`palisade_storage::blobs`] has the
//! rules and the quotas.

use std::sync::Arc;
use std::time::Duration;

use palisade_actors::blob_fetch::may_read_models;
use palisade_api::models::{MISSING_CHUNKS_MAX, ManifestResult, ManifestResultSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Digest;
use palisade_storage::blobs::{BlobError, ChunkReceipt, ChunkSender};

use crate::panic::run_blocking;
use crate::run::upload_quota_bytes;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

/// After this time, an assembly continues without its request. It is below the timeout of handlers.
const ASSEMBLY_WAIT: Duration = Duration::from_secs(8);

fn upload_problem(error: BlobError) -> Problem {
    let code = match error {
        BlobError::Missing { .. } | BlobError::Corrupt { .. } => ErrorCode::BlobMissing,
        BlobError::Assembling { .. } => ErrorCode::BlobAssembling,
        BlobError::WrongHash { .. } => ErrorCode::BlobDigest,
        BlobError::TooLong { .. } => ErrorCode::ApiBodyTooLarge,
        BlobError::InvalidManifest(_) | BlobError::ManifestMismatch { .. } => {
            ErrorCode::ModelRefused
        }
        BlobError::UploadQuota { .. } => ErrorCode::BlobQuota,
        BlobError::NoSpace { .. } => ErrorCode::BlobNoSpace,
        BlobError::Io { .. } => ErrorCode::StorageFailed,
        _ => ErrorCode::Internal,
    };
    Problem::new(code, error)
}

/// The registered model that the upload names, or else the account that signed it. The route requires a signature.
fn sender(shared: &ApiState, request: &ApiRequest) -> Result<ChunkSender, Problem> {
    if let Some(root) = request.query.get("model") {
        let malformed = |_| Problem::new(ErrorCode::ApiBadRequest, "?model is not a model root");
        let root: Digest = root.parse().map_err(malformed)?;
        let sender = shared.snapshot().state.models.get(&root).map(|_| ChunkSender::Peers(root));
        return sender.ok_or_else(|| Problem::new(ErrorCode::ModelNotRegistered, root));
    }
    let sender = request.caller.account().map(ChunkSender::Client);
    sender.ok_or_else(|| Problem::new(ErrorCode::AuthRequired, "the request is not signed"))
}

/// `PUT /v1/blobs/{sha256}`: stores one chunk.
pub(crate) async fn put(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let key: Digest = request.parse_param(0, ErrorCode::ApiBadRequest)?;
    let sender = sender(&shared, &request)?;
    let bytes = request.body;
    // A proposal can change the limits from which the quota follows.
    let quota = upload_quota_bytes(shared.snapshot().state.params());
    let blobs = shared.node.storage().blobs().clone();
    blobs.set_upload_quota(quota);
    let receipt = run_blocking(move || blobs.upload_chunk(sender, key, &bytes)).await;
    // Only a chunk that a registered model lacked is free, so repeating one earns no requests.
    if receipt.map_err(upload_problem)? == ChunkReceipt::Paid
        && let Some((client, account)) = request.client.zip(request.caller.account())
    {
        shared.rate_limits.refund(client, account);
    }
    Ok(ApiResponse::Created)
}

/// `GET /v1/blobs/{sha256}?offset=N`: the chunk of a model at this offset, a multiple of 256 KiB.
pub(crate) async fn get(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let key: Digest = request.parse_param(0, ErrorCode::BlobMissing)?;
    let offset = request.query_number("offset", 0)?;
    // On a members' chain, only validators get weights. The check precedes the look-up, so the
    // answer does not tell which files the node has.
    if !may_read_models(&shared.snapshot().state, &[]) {
        return Err(Problem::new(
            ErrorCode::ModelPrivate,
            format!("no node sends {key} to a client"),
        ));
    }
    let chunk = run_blocking(move || shared.node.storage().blobs().model_chunk(key, offset)).await;
    let missing = |_| Problem::new(ErrorCode::BlobMissing, format!("{key} at {offset}"));
    chunk.map(|chunk| ApiResponse::Bytes(chunk.bytes)).map_err(missing)
}

/// `POST /v1/blobs/manifests`: stores a manifest and assembles its file from uploaded chunks, or
/// lists the chunks that are missing.
pub(crate) async fn manifest(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<ManifestResult, Problem> {
    let sender = sender(&shared, &request)?;
    let bytes = request.body;
    let blobs = shared.node.storage().blobs().clone();
    let put = run_blocking(move || blobs.upload_manifest(sender, &bytes));
    let unfinished = |_| Problem::new(ErrorCode::BlobAssembling, "the file is being verified");
    let outcome = tokio::time::timeout(ASSEMBLY_WAIT, put).await.map_err(unfinished)?;
    let (root, mut missing) = outcome.map_err(upload_problem)?;
    let state = &shared.snapshot().state;
    if missing.is_empty() && state.models.get(&root).is_some() && !state.is_ready(&root) {
        shared.node.model_uploaded();
    }
    missing.truncate(MISSING_CHUNKS_MAX);
    Ok(ManifestResult { schema: ManifestResultSchema, root, missing })
}
