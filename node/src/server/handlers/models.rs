//! Routes under `/v1/models`. A model is identified by its root, the hash of its manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use palisade_api::models::{ModelDetails, ModelInfo, ModelList, ModelListSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ModelManifest;
use palisade_storage::blobs::{BlobClass, BlobStore};
use parking_lot::Mutex;

use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// Maximum number of cached summaries, because anybody may upload models. A full cache is cleared.
const SUMMARIES_MAX: usize = 4_096;

/// Cache of the rows of the list of models, because the manifest of a large model has megabytes.
///
/// A row repeats what its manifest claims. Only the sandbox reads a model's file, so a file that is
/// no model has a row too, and jobs for it end as `engine_refused`.
#[derive(Debug, Default)]
pub(crate) struct ModelSummaries(Mutex<BTreeMap<Digest, ModelInfo>>);

impl ModelSummaries {
    fn get(&self, root: Digest, blobs: &BlobStore) -> Option<ModelInfo> {
        let lock_cache = || self.0.lock();
        if let Some(cached) = lock_cache().get(&root) {
            return Some(cached.clone());
        }
        let summary = ModelInfo::from(&manifest(blobs, root)?);
        let mut cache = lock_cache();
        if cache.len() >= SUMMARIES_MAX {
            cache.clear();
        }
        cache.insert(root, summary.clone());
        Some(summary)
    }
}

fn manifest(blobs: &BlobStore, root: Digest) -> Option<ModelManifest> {
    decode_canonical(&blobs.manifest(BlobClass::Model, root).ok()?).ok()
}

/// `GET /v1/models`: a page of the models of this node, ordered by root.
pub(crate) async fn list(shared: Arc<ApiState>, request: ApiRequest) -> Result<ModelList, Problem> {
    let after = request.query.get("after").map(|text| text.parse());
    let after = after
        .transpose()
        .map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a model root"))?;
    let limit = request.page_limit()?;
    let listed = run_blocking(move || {
        let blobs = shared.node.storage().blobs();
        let mut roots = blobs.models(after.map_or(Bound::Unbounded, Bound::Excluded), limit + 1);
        let has_more = roots.len() > limit;
        roots.truncate(limit);
        let models = roots.iter().filter_map(|root| shared.models.get(*root, blobs)).collect();
        ModelList { schema: ModelListSchema, models, after: roots.pop().filter(|_| has_more) }
    });
    Ok(listed.await)
}

/// The rows of [`list`] for those of `roots` that this node stores.
pub(super) async fn summaries(shared: Arc<ApiState>, roots: BTreeSet<Digest>) -> Vec<ModelInfo> {
    run_blocking(move || {
        let blobs = shared.node.storage().blobs();
        roots.into_iter().filter_map(|root| shared.models.get(root, blobs)).collect()
    })
    .await
}

/// `GET /v1/models/{root}`: name, licence, inputs and outputs of a model that this node stores, or that is
/// registered.
pub(crate) async fn show(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<ModelDetails, Problem> {
    let root: Digest = request.parse_param(0, ErrorCode::ModelUnknown)?;
    let storage = shared.node.storage().clone();
    let found = match run_blocking(move || manifest(storage.blobs(), root)).await {
        Some(stored) => Some(stored),
        None => match shared.node.fetch_manifest(root).await {
            Some(bytes) => run_blocking(move || decode_canonical(&bytes).ok()).await,
            None => None,
        },
    };
    Ok(ModelDetails::from(&found.ok_or_else(|| no_manifest(&shared, root))?))
}

fn no_manifest(shared: &ApiState, root: Digest) -> Problem {
    let state = &shared.snapshot().state;
    if state.models.get(&root).is_none() {
        return Problem::new(ErrorCode::ModelUnknown, root);
    }
    let hint = match state.is_ready(&root) {
        true => "Try again, or use a validator's node: palisade --api URL.",
        false => "Wait until its upload has ended: palisade model show ROOT shows its state.",
    };
    let text = format!("{root} is registered, but no peer has sent its manifest to this node yet");
    Problem::new(ErrorCode::ModelUnknown, text).hint(hint)
}
