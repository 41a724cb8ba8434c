//! Routes to upload the models and large inputs of jobs, and to download models.
//!
//! A client uploads a file in chunks of 256 KiB, each addressed by its SHA-256 hash, and then posts
//! the manifest that lists the chunks (`palisade_protocol::manifest`). The node assembles the file from
//! them. Jobs refer to a file by the hash of its manifest, the *root*. [`palisade_storage::blobs`] has the
//! rules and the quotas.

use std::sync::Arc;

use palisade_api::models::{ManifestResult, ManifestResultSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Digest;
use palisade_storage::blobs::{BlobError, Sender};

use crate::panic::run_blocking;
use crate::run::upload_quota_bytes;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

fn upload_problem(error: BlobError) -> Problem {
    let code = match error {
        BlobError::Missing { .. } | BlobError::Corrupt { .. } => ErrorCode::BlobMissing,
        BlobError::WrongHash { .. } => ErrorCode::BlobDigest,
        BlobError::TooLong { .. } => ErrorCode::ApiBodyTooLarge,
        BlobError::InvalidManifest(_) | BlobError::ManifestMismatch { .. } => {
            ErrorCode::ModelRefused
        }
        BlobError::UploadQuota { .. } => ErrorCode::BlobQuota,
        BlobError::NoRoom { .. } => ErrorCode::BlobNoRoom,
        BlobError::Io { .. } => ErrorCode::StorageFailed,
        _ => ErrorCode::Internal,
    };
    Problem::new(code, error)
}

/// The account that signed the upload. The route requires a signature.
fn sender(request: &ApiRequest) -> Result<Sender, Problem> {
    let sender = request.caller.account().map(Sender::Client);
    sender.ok_or_else(|| Problem::new(ErrorCode::AuthRequired, "the request is not signed"))
}

/// `PUT /v1/blobs/{sha256}`: stores one chunk.
pub(crate) async fn put(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let key: Digest = request.parse_param(0, ErrorCode::ApiBadRequest)?;
    let (sender, bytes) = (sender(&request)?, request.body);
    // A proposal can change the limits from which the quota follows.
    let quota = upload_quota_bytes(shared.snapshot().state.params());
    shared.node.storage().blobs().set_upload_quota(quota);
    let put = run_blocking(move || shared.node.storage().blobs().put_chunk(sender, key, &bytes));
    put.await.map(|()| ApiResponse::Created).map_err(upload_problem)
}

/// `GET /v1/blobs/{sha256}?offset=N`: the chunk of a model at this offset, a multiple of 256 KiB.
pub(crate) async fn get(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let key: Digest = request.parse_param(0, ErrorCode::BlobMissing)?;
    let offset = request.query_number("offset", 0)?;
    let chunk = run_blocking(move || shared.node.storage().blobs().public_chunk(key, offset)).await;
    let missing = |_| Problem::new(ErrorCode::BlobMissing, format!("{key} at {offset}"));
    chunk.map(|chunk| ApiResponse::Bytes(chunk.bytes)).map_err(missing)
}

/// `POST /v1/blobs/manifests`: stores a manifest and assembles its file from uploaded chunks, or
/// lists the chunks that are missing.
pub(crate) async fn manifest(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<ManifestResult, Problem> {
    let (sender, bytes) = (sender(&request)?, request.body);
    let put = run_blocking(move || shared.node.storage().blobs().put_manifest(sender, &bytes));
    let (root, missing) = put.await.map_err(upload_problem)?;
    Ok(ManifestResult { schema: ManifestResultSchema, root, missing })
}
