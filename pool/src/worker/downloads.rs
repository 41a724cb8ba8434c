//! Fills the cache in the background, because a seat's deadline has no time for a download.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use palisade_clock::Deadline;
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::{CHUNK_BYTES, MANIFEST_BYTES_MAX, ModelManifest};
use thiserror::Error;
use tokio::sync::watch;

use super::cache::{ModelCache, manifest_of};
use super::cache_plan::{CacheLimits, CachePlan, UncachedReason};
use super::link::{LinkError, LinkToNode};
use crate::messages::{CatalogEntry, FileId, ModelCatalog};

/// Chunks of one model after which the plan is made again.
const CHUNKS_PER_TURN: usize = 16;
/// Time after which a download that has failed continues, and the free space is measured again.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Error)]
enum DownloadError {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("the cache cannot be written: {0}; free space on its disk, or lower --cache-size")]
    Disk(#[from] io::Error),
}

pub(super) struct ModelDownloads {
    link: LinkToNode,
    cache: Arc<ModelCache>,
    limits: CacheLimits,
    /// The manifest of each unfinished download, and the number of chunks that are written.
    unfinished: BTreeMap<Digest, (Arc<ModelManifest>, usize)>,
    failed: BTreeMap<Digest, (UncachedReason, Deadline)>,
}

impl ModelDownloads {
    pub(super) const fn new(link: LinkToNode, cache: Arc<ModelCache>, limits: CacheLimits) -> Self {
        Self { link, cache, limits, unfinished: BTreeMap::new(), failed: BTreeMap::new() }
    }

    /// Follows the node's catalog until its sender is dropped, and reports why each of its models is absent.
    pub(super) async fn run(
        mut self,
        mut catalog: watch::Receiver<Option<ModelCatalog>>,
        absences: watch::Sender<Option<Vec<UncachedReason>>>,
    ) -> Option<()> {
        let mut held = self.cache.held();
        let mut left_out_max = 0;
        loop {
            let models = catalog.wait_for(Option::is_some).await.ok()?.as_ref()?.models.clone();
            let plan = self.make_space(&models).await;
            if plan.left_out.len() > left_out_max {
                left_out_max = plan.left_out.len();
                let limits = BTreeSet::from_iter(plan.left_out.iter().map(|it| it.label()));
                tracing::warn!(models = left_out_max, ?limits, "models_do_not_fit");
            }
            let stored = held.borrow_and_update().clone();
            let lacking = plan.wanted.iter().filter(|model| !stored.contains_key(&model.root));
            let lacking = lacking
                .map(|it| self.failed.get(&it.root).map_or(UncachedReason::Downloading, |it| it.0));
            absences.send_replace(Some(lacking.chain(plan.left_out.iter().copied()).collect()));
            let due = plan.downloads(|root| {
                !stored.contains_key(root) && self.failed.get(root).is_none_or(|it| it.1.passed())
            });
            for &root in &due {
                match self.advance(root).await {
                    Ok(()) => _ = self.failed.remove(&root),
                    Err(error) => self.fail(root, error).await,
                }
            }
            if due.is_empty() {
                tokio::select! {
                    changed = catalog.changed() => changed.ok()?,
                    _ = held.changed() => {}
                    () = tokio::time::sleep(RETRY_INTERVAL) => {}
                }
            }
        }
    }

    /// Plans the cache for the space that the disk has now, and deletes what is not part of it.
    async fn make_space(&mut self, catalog: &[CatalogEntry]) -> CachePlan {
        let mut stored = self.cache.held().borrow().clone();
        stored
            .extend(self.unfinished.iter().map(|(root, it)| (*root, (it.1 * CHUNK_BYTES) as u64)));
        let free_bytes = self.on_disk(ModelCache::free_bytes).await.ok().flatten();
        let disk_bytes = free_bytes.unwrap_or(u64::MAX).saturating_add(stored.values().sum());
        let plan = CachePlan::new(catalog, self.limits, disk_bytes);
        let wanted = BTreeSet::from_iter(plan.wanted.iter().map(|model| model.root));
        self.failed.retain(|root, _| wanted.contains(root));
        stored.retain(|root, _| !wanted.contains(root));
        for root in stored.into_keys() {
            self.remove(root).await;
        }
        plan
    }

    async fn fail(&mut self, root: Digest, error: DownloadError) {
        tracing::warn!(%root, %error, "model_download_failed");
        let absence = match error {
            DownloadError::Link(_) => UncachedReason::Downloading,
            DownloadError::Disk(_) => {
                self.remove(root).await;
                UncachedReason::Disk
            }
        };
        self.failed.insert(root, (absence, Deadline::after(RETRY_INTERVAL)));
    }

    async fn remove(&mut self, root: Digest) {
        self.unfinished.remove(&root);
        // This fails only while the process exits.
        drop(self.on_disk(move |cache| cache.remove(root)).await);
    }

    /// Downloads the next chunks of a model.
    async fn advance(&mut self, root: Digest) -> Result<(), DownloadError> {
        let (manifest, written) = match self.unfinished.get(&root) {
            Some(download) => download.clone(),
            None => {
                let bytes = self
                    .link
                    .read(FileId::ModelManifest(root), 0..MANIFEST_BYTES_MAX as u64)
                    .await?;
                (Arc::new(manifest_of(root, &bytes).ok_or(LinkError::WrongHash)?), 0)
            }
        };
        let chunks = &manifest.file.chunks;
        for (index, hash) in chunks.iter().enumerate().skip(written).take(CHUNKS_PER_TURN) {
            let offset = (index * CHUNK_BYTES) as u64;
            let chunk = self.link.verified_chunk(FileId::Model(root), offset, hash).await?;
            self.on_disk(move |cache| cache.write(root, offset, &chunk)).await??;
            self.unfinished.insert(root, (manifest.clone(), index + 1));
        }
        if written + CHUNKS_PER_TURN >= chunks.len() {
            let bytes = manifest.file.size;
            self.on_disk(move |cache| cache.complete(&manifest)).await??;
            self.unfinished.remove(&root);
            tracing::info!(%root, bytes, "model_cached");
        }
        Ok(())
    }

    /// A slow disk must not delay the renewal of leases.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&ModelCache) -> T + Send + 'static,
    ) -> io::Result<T> {
        let cache = self.cache.clone();
        Ok(tokio::task::spawn_blocking(move || work(&cache)).await?)
    }
}
