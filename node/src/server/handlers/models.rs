//! Routes under `/v1/models`, and the list of the models that were uploaded to this node.
//!
//! A model is identified by its root, the hash of its manifest. The blob store does not record
//! which blobs are models, so [`ModelList`] keeps their roots in a file. The store may evict a
//! model that no open job needs; its root is then removed when the list is opened or paged through.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use actors::node::NodeHandle;
use api::id_prefix::{IdRange, LISTED_MAX};
use api::models::{Model, ModelDetails, ModelListSchema};
use api::{ErrorCode, Problem};
use keystore::file::write_private;
use protocol::codec::decode_canonical;
use protocol::digest::Digest;
use protocol::manifest::ModelManifest;
use storage::StorageHandle;

use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// Maximum number of cached summaries, because anybody may upload models. A full cache is cleared.
const SUMMARIES_MAX: usize = 4_096;
/// Maximum number of models that are made public at startup. It bounds the startup time, and leaves
/// room for the models of open jobs in the bounded set of public blobs.
const PUBLISHED_AT_START_MAX: usize = 4_096;

#[derive(Debug)]
pub(crate) struct ModelList {
    /// Text file with one root in each line.
    file: PathBuf,
    roots: Mutex<BTreeSet<Digest>>,
    /// Cache of the summaries of models whose manifests were read.
    summaries: Mutex<BTreeMap<Digest, Model>>,
}

impl ModelList {
    /// Opens the list and makes its models public, because the set of public blobs is in memory
    /// only. A damaged line loses one model, which can be uploaded again.
    pub(crate) fn open(file: PathBuf, node: &NodeHandle) -> Self {
        let storage = node.storage();
        let list = Self::load_and_compact(file, |root| is_evicted(storage, root));
        for root in list.roots().iter().take(PUBLISHED_AT_START_MAX) {
            if let Some(model) = manifest(storage, *root) {
                publish(node, &model);
            }
        }
        list
    }

    /// Reads the list, and rewrites the file if it has evicted, repeated or damaged lines.
    fn load_and_compact(file: PathBuf, is_evicted: impl Fn(Digest) -> bool) -> Self {
        let mut roots = BTreeSet::new();
        let mut line_count = 0_usize;
        let lines = File::open(&file).map(|file| BufReader::new(file).split(b'\n'));
        for line in lines.into_iter().flatten().map_while(Result::ok) {
            line_count += 1;
            let root = std::str::from_utf8(&line).ok();
            let root: Option<Digest> = root.and_then(|text| text.parse().ok());
            if let Some(root) = root
                && !roots.contains(&root)
                && !is_evicted(root)
            {
                roots.insert(root);
            }
        }
        if line_count != roots.len() {
            let text: String = roots.iter().map(|root| format!("{root}\n")).collect();
            if let Err(problem) = write_private(&file, text.as_bytes()) {
                tracing::warn!(%problem, "models_list_not_shortened");
            }
        }
        Self { file, roots: Mutex::new(roots), summaries: Mutex::default() }
    }

    fn roots(&self) -> MutexGuard<'_, BTreeSet<Digest>> {
        self.roots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a model durably.
    pub(crate) fn add(&self, root: Digest) -> io::Result<()> {
        let mut roots = self.roots();
        if !roots.contains(&root) {
            let mut file = OpenOptions::new().create(true).append(true).open(&self.file)?;
            writeln!(file, "{root}")?;
            file.sync_data()?;
            roots.insert(root);
        }
        Ok(())
    }

    /// Returns up to `limit` stored models with roots above `after`, and whether there are more.
    /// Removes evicted models from the list.
    fn page(
        &self,
        mut after: Option<Digest>,
        limit: usize,
        is_evicted: impl Fn(Digest) -> bool,
    ) -> (Vec<Digest>, bool) {
        let mut found = Vec::new();
        while found.len() <= limit {
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            let next = self.roots().range((from, Bound::Unbounded)).next().copied();
            let Some(root) = next else { break };
            after = next;
            if is_evicted(root) {
                self.roots().remove(&root);
                // The model may have been uploaded again just before it was removed here.
                if is_evicted(root) {
                    continue;
                }
                self.roots().insert(root);
            }
            found.push(root);
        }
        let more = found.len() > limit;
        found.truncate(limit);
        (found, more)
    }

    /// The models that match an id prefix, for the search. Only the first [`LISTED_MAX`] matches
    /// are considered, and evicted ones among them are left out.
    pub(super) fn stored_in(&self, range: &IdRange, storage: &StorageHandle) -> Vec<Digest> {
        let range = range.first..=range.last;
        let roots: BTreeSet<Digest> = self.roots().range(range).take(LISTED_MAX).copied().collect();
        let stored = roots.into_iter().filter(|root| !is_evicted(storage, *root));
        stored.collect()
    }

    /// The summary of a model, from the cache or its manifest; `None` if that cannot be read.
    fn cached_summary(&self, root: Digest, storage: &StorageHandle) -> Option<Model> {
        let summaries = &self.summaries;
        let lock_cache = || summaries.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = lock_cache().get(&root).cloned();
        if cached.is_some() {
            return cached;
        }
        let summary = Model::from(&manifest(storage, root)?);
        let mut cache = lock_cache();
        if cache.len() >= SUMMARIES_MAX {
            cache.clear();
        }
        cache.insert(root, summary.clone());
        Some(summary)
    }
}

/// Whether a manifest was evicted. `false` if the storage does not answer.
fn is_evicted(storage: &StorageHandle, root: Digest) -> bool {
    let (sender, receiver) = sync_channel(1);
    let reply = Box::new(move |length| {
        // Sending cannot fail, because the receiver waits below.
        let _sent = sender.send(length);
    });
    storage.blob_length(root, reply).is_ok() && matches!(receiver.recv(), Ok(Ok(None)))
}

fn manifest(storage: &StorageHandle, root: Digest) -> Option<ModelManifest> {
    let bytes = actors::blobs::manifest(storage, root)?;
    let model: ModelManifest = decode_canonical(&bytes).ok()?;
    // Storage also returns an uploaded chunk whose SHA-256 is `root`, so the root is verified.
    (model.root() == root).then_some(model)
}

/// Lets everybody download the manifest and the file of a model.
fn publish(node: &NodeHandle, model: &ModelManifest) {
    for key in [model.root(), model.file.sha256] {
        node.public_blobs().add(key);
    }
}

/// `GET /v1/models`: a page of the models of this node, ordered by root.
pub(crate) async fn list(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<api::models::ModelList, Problem> {
    let after = request.query.get("after").map(|text| text.parse());
    let after = after
        .transpose()
        .map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a model root"))?;
    let limit = request.page_limit()?;
    let listed = run_blocking(move || {
        let (model_list, storage) = (&shared.model_list, shared.node.storage());
        let (roots, more) = model_list.page(after, limit, |root| is_evicted(storage, root));
        let rows = roots.iter().filter_map(|root| model_list.cached_summary(*root, storage));
        let after = roots.last().copied().filter(|_| more);
        api::models::ModelList { schema: ModelListSchema, models: rows.collect(), after }
    });
    Ok(listed.await)
}

/// `GET /v1/models/{root}`: name, licence, inputs and outputs of a model.
///
/// As a side effect, a listed model is made public, because the bounded set of public blobs may
/// not hold every model.
pub(crate) async fn show(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<ModelDetails, Problem> {
    let root: Digest = request.parse_param(0, ErrorCode::ModelUnknown)?;
    let node = shared.node.clone();
    let found = run_blocking(move || manifest(node.storage(), root)).await;
    let model = found.ok_or_else(|| Problem::new(ErrorCode::ModelUnknown, root))?;
    if shared.model_list.roots().contains(&root) {
        publish(&shared.node, &model);
    }
    Ok(ModelDetails::from(&model))
}

#[cfg(test)]
mod tests {
    use protocol::digest::sha256;

    use super::*;

    #[test]
    fn a_model_that_was_not_written_is_added_again() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("data/models.list");
        let model_list = ModelList::load_and_compact(file.clone(), |_| false);
        let root = sha256(b"model");
        assert!(model_list.add(root).is_err());
        std::fs::create_dir(dir.path().join("data")).unwrap();
        model_list.add(root).unwrap();
        assert_eq!(std::fs::read_to_string(file).unwrap(), format!("{root}\n"));
    }

    /// Goal: a list of any length is read and paged completely, without evicted models.
    #[test]
    fn long_model_list_is_paged_completely() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("models.list");
        let all: BTreeSet<Digest> = (0..17_000_u32).map(|n| sha256(&n.to_le_bytes())).collect();
        let text: String = all.iter().map(|root| format!("{root}\n")).collect();
        assert!(text.len() > 1 << 20);
        std::fs::write(&file, text + "torn").unwrap();
        let evicted = *all.first().unwrap();
        let model_list = ModelList::load_and_compact(file.clone(), |root| root == evicted);
        let kept = std::fs::read_to_string(&file).unwrap();
        assert_eq!(kept.lines().count(), all.len() - 1);

        let (mut paged, mut more) = (Vec::new(), true);
        while more {
            let (roots, has_more) = model_list.page(paged.last().copied(), 100, |_| false);
            paged.extend(roots);
            more = has_more;
        }
        assert!(paged.iter().eq(all.iter().skip(1)));

        let last = paged.pop().unwrap();
        assert_eq!(model_list.page(None, 1, |root| root != last), (vec![last], false));
        assert_eq!(model_list.roots().len(), 1);
        model_list.add(evicted).unwrap();
        assert_eq!(model_list.page(None, 1, |_| false), (vec![evicted], true));
    }
}
