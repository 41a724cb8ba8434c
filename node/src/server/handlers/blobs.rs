//! Routes to upload and download blobs: the models and large inputs of jobs.
//!
//! A client uploads a file in chunks of 256 KiB, each addressed by its SHA-256 hash, and then posts
//! the manifest that lists the chunks (`protocol::manifest`). The node assembles the file from
//! them. Jobs refer to a file by the hash of its manifest, the *root*. Uploads count against the
//! quota of the signing account ([`UploadQuotas`]).

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, PoisonError};

use actors::node::BlobAccessError;
use api::models::{ManifestResult, ManifestResultSchema};
use api::{ErrorCode, Problem};
use protocol::codec::decode_canonical;
use protocol::digest::{Address, Digest, sha256};
use protocol::manifest::{FileDigest, InputManifest, ModelKind, ModelManifest};
use runner::describe::begins_like_model;
use storage::StorageHandle;
use storage::blobs::BlobError;

use crate::clock;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::limits::upload_quotas::UploadQuotas;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

/// Converts an error of storing a chunk or a manifest to an API error.
fn access_problem(error: BlobAccessError) -> Problem {
    let code = match &error {
        BlobAccessError::Blob(error) => return blob_problem(error),
        BlobAccessError::WrongHash { .. } => ErrorCode::BlobDigest,
        BlobAccessError::TooLong(_) => ErrorCode::ApiBodyTooLarge,
        BlobAccessError::Manifest(_) => ErrorCode::ModelRefused,
        BlobAccessError::Queue(_) => ErrorCode::ApiOverloaded,
        _ => ErrorCode::Internal,
    };
    Problem::new(code, error)
}

/// The problem for an error of the blob store: a bad upload, a missing chunk or a disk failure.
fn blob_problem(error: &BlobError) -> Problem {
    let code = match error {
        BlobError::Missing { .. } | BlobError::Corrupt { .. } => ErrorCode::BlobMissing,
        BlobError::WrongHash { .. } => ErrorCode::BlobDigest,
        BlobError::TooLong { .. } => ErrorCode::ApiBodyTooLarge,
        BlobError::WrongChunkCount { .. } | BlobError::ManifestMismatch { .. } => {
            ErrorCode::ModelRefused
        }
        BlobError::QuotaFull { .. } => ErrorCode::BlobNoRoom,
        BlobError::Io { .. } => ErrorCode::StorageFailed,
        _ => ErrorCode::Internal,
    };
    Problem::new(code, error)
}

/// The account that signed the upload. The route requires a signature.
fn signer_account(request: &ApiRequest) -> Result<Address, Problem> {
    let account = request.caller.account();
    account.ok_or_else(|| Problem::new(ErrorCode::AuthRequired, "the request is not signed"))
}

/// Counts bytes against the quota of an account before they are stored.
fn count_upload(
    shared: &ApiState,
    account: Address,
    key: Digest,
    bytes: usize,
) -> Result<(), Problem> {
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    with_uploads(shared, |uploads, is_used| {
        uploads.count(account, key, bytes, clock::instant(), is_used)
    })
}

/// Calls `change` with the locked upload quotas and a predicate that tells whether a job in the
/// ledger refers to a root. The roots of all jobs are collected on the first call of the predicate.
fn with_uploads<T>(
    shared: &ApiState,
    change: impl FnOnce(&mut UploadQuotas, &dyn Fn(&Digest) -> bool) -> T,
) -> T {
    let snapshot = shared.snapshot();
    let used = OnceCell::new();
    let is_used = |root: &Digest| {
        let roots = || -> BTreeSet<Digest> {
            let specs = snapshot.state.requests.iter();
            let specs = specs.map(|(_, request)| &request.spec);
            specs.flat_map(|spec| [spec.model_root(), spec.input_root()]).collect()
        };
        used.get_or_init(roots).contains(root)
    };
    change(&mut lock_uploads(shared), &is_used)
}

fn lock_uploads(shared: &ApiState) -> MutexGuard<'_, UploadQuotas> {
    shared.budgets.uploads.lock().unwrap_or_else(PoisonError::into_inner)
}

/// `PUT /v1/blobs/{sha256}`: stores one chunk.
pub(crate) async fn put(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let key: Digest = request.parse_param(0, ErrorCode::ApiBadRequest)?;
    let account = signer_account(&request)?;
    let length = shared.node.blob_length(key).await.map_err(access_problem)?;
    let is_new = length.is_none();
    // Bytes with a wrong hash are not counted. They fail to be stored, and `remove` below would
    // then erase all charges under `key`. By passing a manifest's root as `key`, a client could
    // thus clear the charge for that manifest.
    let is_counted = is_new && sha256(&request.body) == key;
    if is_counted {
        count_upload(&shared, account, key, request.body.len())?;
    }
    let stored = shared.node.put_chunk(key, request.body).await;
    if stored.is_err() && is_counted {
        lock_uploads(&shared).remove(&account, &key);
    }
    stored.map_err(access_problem)?;
    if !is_new {
        // A known chunk costs only the minimum charge. It lets the account refer to the chunk, so
        // it is counted only after `put_chunk` has checked the bytes.
        count_upload(&shared, account, key, 0)?;
    }
    Ok(ApiResponse::Created)
}

/// `GET /v1/blobs/{sha256}?offset=N`: the chunk of a blob at this offset, a multiple of 256 KiB.
/// Anybody can read the blobs in `actors::network::PublicBlobs`: the models.
/// Any other blob can be read only by auditors, the operator, and an account that has
/// recently uploaded it as a chunk (see [`UploadQuotas`]). All other callers get 404.
pub(crate) async fn get(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let key: Digest = request.parse_param(0, ErrorCode::BlobMissing)?;
    let offset = request.query_number("offset", 0)?;
    let missing = || Problem::new(ErrorCode::BlobMissing, format!("{key} at {offset}"));
    let has_uploaded = |account| lock_uploads(&shared).has_uploaded(&account, &key);
    let is_allowed = request.caller.sees_all()
        || shared.node.public_blobs().contains(&key)
        || request.caller.account().is_some_and(has_uploaded);
    if !is_allowed {
        return Err(missing());
    }
    let storage = shared.node.storage().clone();
    let bytes = run_blocking(move || actors::blobs::chunk(&storage, key, offset)).await;
    bytes.map(ApiResponse::Bytes).ok_or_else(missing)
}

/// Whether this node stores a manifest and the file that it describes.
pub(crate) async fn is_stored(shared: &Arc<ApiState>, root: Digest) -> bool {
    matches!(shared.node.has_manifest(root).await, Ok(true))
}

/// The fields of a model's or an input's manifest that an upload needs.
struct DecodedManifest {
    root: Digest,
    file: FileDigest,
    /// `None` for the manifest of an input.
    model: Option<ModelKind>,
}

impl DecodedManifest {
    fn parse(manifest: &[u8]) -> Option<Self> {
        if let Ok(model) = decode_canonical::<ModelManifest>(manifest) {
            return Some(Self { root: model.root(), file: model.file, model: Some(model.kind) });
        }
        let input = decode_canonical::<InputManifest>(manifest).ok()?;
        Some(Self { root: input.root(), file: input.bundle, model: None })
    }

    /// Whether the stored file begins like a model. A client can upload any file with a model's
    /// manifest; such a file is not listed as a model, and jobs for it end as `engine_refused`.
    fn is_model(&self, storage: &StorageHandle) -> bool {
        match self.model {
            Some(ModelKind::Onnx) => actors::blobs::chunk(storage, self.file.sha256, 0)
                .is_some_and(|start| begins_like_model(&start, self.file.size)),
            // A probe tests the sandbox. Its file is only the name of an attack to try.
            Some(ModelKind::Probe) => true,
            None => false,
        }
    }
}

/// The chunks that an account has to upload before it may refer to a file. Unless the file is
/// public, the account must have uploaded every chunk itself. Otherwise, knowing the hash of
/// another client's file would be enough to publish it as a model.
async fn chunks_to_upload(
    shared: &ApiState,
    account: Address,
    file: &FileDigest,
    manifest: &[u8],
) -> Result<Vec<Digest>, BlobAccessError> {
    let missing = shared.node.missing_chunks(manifest).await;
    let is_public = shared.node.public_blobs().contains(&file.sha256);
    let uploads = lock_uploads(shared);
    let must_upload = |chunk: &Digest| !is_public && !uploads.has_uploaded(&account, chunk);
    let missing: BTreeSet<Digest> = match missing {
        Ok(missing) => missing.into_iter().collect(),
        // The chunk list can differ from that of a file stored here under the same hash. Saying so
        // would reveal that this private file exists, so ask for the chunks as if it did not.
        Err(BlobAccessError::Blob(BlobError::ManifestMismatch { .. }))
            if file.chunks.iter().any(must_upload) =>
        {
            BTreeSet::new()
        }
        Err(error) => return Err(error),
    };
    let is_required = |chunk: &&Digest| missing.contains(*chunk) || must_upload(chunk);
    Ok(file.chunks.iter().filter(is_required).copied().collect())
}

/// Counts the file of a manifest against the account's quota, assembles it from uploaded chunks and
/// stores the manifest. Returns the chunks that the account still has to upload.
async fn assemble_file(
    shared: &ApiState,
    account: Address,
    decoded: &DecodedManifest,
    manifest: Vec<u8>,
) -> Result<Vec<Digest>, Problem> {
    let (root, file) = (decoded.root, &decoded.file);
    // A failed attempt costs quota, too, so that a client cannot repeat it without limit.
    let refuse = |error: BlobAccessError| {
        if let BlobAccessError::Blob(BlobError::ManifestMismatch { .. }) = &error {
            lock_uploads(shared).add_failed(account, root, file.size, clock::instant());
        }
        access_problem(error)
    };
    let missing = chunks_to_upload(shared, account, file, &manifest).await;
    let missing = missing.map_err(refuse)?;
    if !missing.is_empty() {
        return Ok(missing);
    }
    let stored_length = shared.node.blob_length(file.sha256).await.map_err(access_problem)?;
    with_uploads(shared, |uploads, is_used| {
        // A file that is stored already needs no new space, so only its uploaded chunks count.
        if stored_length.is_some() {
            uploads.merge_chunks(account, root, &file.chunks);
            return Ok(());
        }
        uploads.count_file(account, root, file, clock::instant(), is_used)
    })?;
    let put = shared.node.put_manifest(manifest).await.map_err(refuse)?;
    Ok(put.missing)
}

/// `POST /v1/blobs/manifests`: stores a manifest and assembles its file from uploaded chunks, or
/// lists the chunks that are missing.
pub(crate) async fn manifest(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<ManifestResult, Problem> {
    let account = signer_account(&request)?;
    let malformed = || Problem::new(ErrorCode::ModelRefused, "the body is not a manifest");
    let decoded = DecodedManifest::parse(&request.body).ok_or_else(malformed)?;
    let root = decoded.root;
    // A manifest that is stored already is not counted again, and any account may repeat it without
    // uploading the chunks. Storing it again makes a model public again.
    let missing = if is_stored(&shared, root).await {
        lock_uploads(&shared).merge_chunks(account, root, &decoded.file.chunks);
        let put = shared.node.put_manifest(request.body).await;
        put.map_err(access_problem)?.missing
    } else {
        count_upload(&shared, account, root, request.body.len())?;
        assemble_file(&shared, account, &decoded, request.body).await?
    };
    if missing.is_empty() {
        let add_to_list = move || match decoded.is_model(shared.node.storage()) {
            true => shared.model_list.add(root),
            false => Ok(()),
        };
        let listed = run_blocking(add_to_list).await;
        listed.map_err(|error| Problem::new(ErrorCode::StorageFailed, error))?;
    }
    Ok(ManifestResult { schema: ManifestResultSchema, root, missing })
}
