//! Fills the cache in the background, because a seat's deadline has no time for a download.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use palisade_clock::Deadline;
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::{CHUNK_BYTES, MANIFEST_BYTES_MAX, ModelManifest};
use thiserror::Error;
use tokio::sync::watch;

use super::cache::{ModelCache, manifest_of};
use super::cache_plan::{CacheLimits, CachePlan};
use super::link::{Link, LinkError};
use crate::messages::{CatalogEntry, FileId};

/// Chunks of one model after which the plan is made again.
const CHUNKS_PER_TURN: usize = 16;
/// Time after which a download that has failed continues.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Error)]
enum DownloadError {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("the cache cannot be written: {0}; free space on its disk, or lower --cache-size")]
    Disk(#[from] io::Error),
}

pub(super) struct Downloads {
    link: Link,
    cache: Arc<ModelCache>,
    limits: CacheLimits,
    /// The manifest of each unfinished download, and the number of chunks that are written.
    unfinished: BTreeMap<Digest, (Arc<ModelManifest>, usize)>,
    failed: BTreeMap<Digest, Deadline>,
}

impl Downloads {
    pub(super) const fn new(link: Link, cache: Arc<ModelCache>, limits: CacheLimits) -> Self {
        Self { link, cache, limits, unfinished: BTreeMap::new(), failed: BTreeMap::new() }
    }

    /// Follows the node's catalog until its sender is dropped.
    pub(super) async fn run(mut self, mut catalog: watch::Receiver<Vec<CatalogEntry>>) {
        let (mut held, mut left_out_max) = (self.cache.held(), 0);
        loop {
            let models = catalog.borrow_and_update().clone();
            let mut stored = held.borrow_and_update().clone();
            stored.extend(self.unfinished.iter().map(|(root, (it, _))| (*root, it.file.size)));
            let plan = CachePlan::new(&models, &stored, self.limits);
            let left_out = models.len() - plan.wanted.len();
            if left_out > left_out_max {
                left_out_max = left_out;
                let next = "raise --cache-size or the worker's memory to run their jobs here";
                tracing::warn!(models = left_out, next, "models_do_not_fit");
            }
            for &root in &plan.evicted {
                self.remove(root).await;
            }
            self.failed.retain(|_, retry| !retry.passed());
            let due = plan.downloads(|root| {
                !held.borrow().contains_key(root) && !self.failed.contains_key(root)
            });
            for &root in &due {
                if let Err(error) = self.advance(root).await {
                    tracing::warn!(%root, %error, "model_download_failed");
                    self.failed.insert(root, Deadline::after(RETRY_INTERVAL));
                    if matches!(error, DownloadError::Disk(_)) {
                        self.remove(root).await;
                    }
                }
            }
            if due.is_empty() {
                tokio::select! {
                    changed = catalog.changed() => if changed.is_err() { return },
                    _ = held.changed() => {}
                    () = tokio::time::sleep(RETRY_INTERVAL), if !self.failed.is_empty() => {}
                }
            }
        }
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
                let bytes =
                    self.link.read(FileId::ModelManifest(root), MANIFEST_BYTES_MAX as u64).await?;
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
