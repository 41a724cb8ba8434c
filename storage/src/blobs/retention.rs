//! Deletes the private data of clients on time. A model may be private too, so it stays only while it is
//! in the registry.
//!
//! | data | deleted |
//! |---|---|
//! | an input | when a job that has proved its possession has ended |
//! | an input or chunks that this node has fetched | when neither an open job nor the registry names them |
//! | an uploaded input | after an hour, or when the jobs that have named it within that hour have ended |
//! | an uploaded chunk | after an hour, or with the registered model that it was sent for |
//! | a model | when it leaves the registry, or after an hour if it is not registered |
//! | the copy in `disputed/` of an input whose job contradicted this validator | when the hold of its slash has ended |

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::time::Duration;

use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::units::TimeMs;

use super::catalog::{BlobCatalog, BlobKey};
use super::files::create_private;
use super::{BlobClass, BlobError, BlobStore, ChunkSender, io_error};

/// Time for which an upload waits for a job or a registration that names it.
pub const UPLOAD_RETENTION: Duration = Duration::from_secs(3_600);
const DISPUTED_DIR: &str = "disputed";

/// The input of a job in which this validator attested another answer than the final one.
#[derive(Clone)]
pub struct DisputedInput {
    pub job: JobId,
    pub root: Digest,
    /// Manifest and bundle, if the input is in memory and not in this store.
    pub bytes: Option<(Vec<u8>, Vec<u8>)>,
}

/// Omits the input, which is private.
impl std::fmt::Debug for DisputedInput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DisputedInput").field("job", &self.job).finish_non_exhaustive()
    }
}

/// What the committed blocks mean for the stored blobs.
#[derive(Clone, Debug, Default)]
pub struct BlobRetention {
    /// The roots that open jobs and the registry name. They are never evicted. An input has the time at
    /// which the oldest of its jobs was seen.
    pub pinned: BTreeMap<Digest, TimeMs>,
    /// The time of the block from which `pinned` was read. A node that is catching up does not know the newer
    /// registrations, so the age of an unregistered model is measured by this time.
    pub block_time: TimeMs,
    /// Roots of inputs to delete now, even if they are pinned.
    pub ended: Vec<Digest>,
    pub disputed: Vec<DisputedInput>,
    /// Whether this validator has a held slash, so that disputed inputs are kept.
    pub is_slash_held: bool,
    /// The present time, if old uploads are to be looked for.
    pub sweep_at: Option<TimeMs>,
}

fn has_expired(written: TimeMs, now: TimeMs) -> bool {
    Duration::from_millis(now.0.saturating_sub(written.0)) >= UPLOAD_RETENTION
}

impl BlobCatalog {
    fn set_pinned(&mut self, pinned: BTreeMap<Digest, TimeMs>) {
        let before = self.pinned.take().unwrap_or_default();
        for root in pinned.keys().filter(|root| !before.contains_key(root)) {
            for key in
                [BlobClass::Model, BlobClass::Input].map(|class| BlobKey::Manifest(class, *root))
            {
                if self.order.is_upload(&key) {
                    self.order.add_cached(key);
                }
            }
        }
        for root in before.into_keys().filter(|root| !pinned.contains_key(root)) {
            self.remove_fetched(root);
            self.remove(BlobKey::Manifest(BlobClass::Model, root));
        }
        self.pinned = Some(pinned);
    }

    /// Removes what was fetched for a root that no job names any more, except a whole model.
    pub(super) fn remove_fetched(&mut self, root: Digest) {
        self.remove_chunks_of(ChunkSender::Peers(root));
        self.paid_uploads.remove(&root);
        let input = self.manifests.get(&(BlobClass::Input, root));
        if input.is_some_and(|input| input.sender == Some(ChunkSender::Peers(root))) {
            self.remove(BlobKey::Manifest(BlobClass::Input, root));
        }
    }

    fn sweep(&mut self, now: TimeMs, block_time: TimeMs) {
        let mut expired = Vec::new();
        for (&(class, root), manifest) in &self.manifests {
            let key = BlobKey::Manifest(class, root);
            // Anybody can name a root, so a job that comes after the hour does not keep an input.
            let named_at = self.pinned.as_ref().and_then(|pinned| pinned.get(&root).copied());
            let is_left_over =
                named_at.is_none() && manifest.sender == Some(ChunkSender::Peers(root));
            match class {
                BlobClass::Input => {
                    let is_old = has_expired(manifest.written, named_at.unwrap_or(now));
                    expired.extend((is_old || is_left_over).then_some(key));
                }
                BlobClass::Model => {
                    let is_old = has_expired(manifest.written, now.min(block_time));
                    // Its download has ended just after it left the registry.
                    let is_late = is_left_over && manifest.written < block_time;
                    expired.extend((is_old && named_at.is_none() || is_late).then_some(key));
                }
            }
        }
        let mut fetched: BTreeSet<Digest> = self.paid_uploads.keys().copied().collect();
        for (&(sender, key), chunk) in &self.chunks {
            match sender {
                ChunkSender::Client(_) => expired
                    .extend(has_expired(chunk.written, now).then_some(BlobKey::Chunk(sender, key))),
                ChunkSender::Peers(root) => fetched.extend([root]),
            }
        }
        for root in fetched {
            if !self.is_pinned(&root) || self.manifests.contains_key(&(BlobClass::Model, root)) {
                self.remove_fetched(root);
            }
        }
        expired.into_iter().for_each(|key| self.remove(key));
    }
}

impl BlobStore {
    /// Applies a [`BlobRetention`]. Until the first call, no stored file is evicted. Returns names for
    /// the private data that were deleted since the last call, for any reason.
    pub fn retain(&self, retention: BlobRetention) -> Vec<String> {
        for input in retention.disputed {
            let job = input.job;
            if let Err(error) = self.keep_disputed(input) {
                tracing::warn!(%job, %error, "blobs.disputed_not_kept");
            }
        }
        // A model whose file was deleted or truncated must not count as held until a job needs it.
        for root in retention.sweep_at.iter().flat_map(|_| retention.pinned.keys()) {
            let _is_forgotten_if_damaged = self.open_file(BlobClass::Model, *root);
        }
        let is_hold_over = retention.sweep_at.is_some() && !retention.is_slash_held;
        let mut deleted = if is_hold_over { self.delete_disputed() } else { Vec::new() };
        let mut catalog = self.catalog();
        catalog.set_pinned(retention.pinned);
        for root in retention.ended {
            catalog.remove(BlobKey::Manifest(BlobClass::Input, root));
            catalog.remove_chunks_of(ChunkSender::Peers(root));
        }
        if let Some(now) = retention.sweep_at {
            catalog.sweep(now, retention.block_time);
            // Other files have grown meanwhile.
            if let Err(error) = self.evict_to_fit(&mut catalog, 0, None) {
                tracing::debug!(%error, "blobs.over_capacity");
            }
        }
        deleted.extend(catalog.take_deleted());
        deleted
    }

    fn keep_disputed(
        &self,
        DisputedInput { job, root, bytes }: DisputedInput,
    ) -> Result<(), BlobError> {
        let (manifest, bundle) = match bytes {
            Some(bytes) => bytes,
            None => (self.manifest(BlobClass::Input, root)?, self.file(BlobClass::Input, root)?),
        };
        let dir = self.0.layout.dir.join(DISPUTED_DIR);
        let write = || -> io::Result<()> {
            fs::create_dir_all(&dir)?;
            for (extension, bytes) in [("manifest", manifest), ("input", bundle)] {
                let mut file = create_private(&dir.join(format!("{job}.{extension}")))?;
                file.write_all(&bytes)?;
                file.sync_all()?;
            }
            File::open(&dir)?.sync_all()
        };
        write().map_err(io_error("keep"))
    }

    fn delete_disputed(&self) -> Vec<String> {
        // The directory exists only after a dispute.
        let files = fs::read_dir(self.0.layout.dir.join(DISPUTED_DIR)).into_iter().flatten();
        let deleted = files.flatten().filter(|file| {
            let warn = |error: &io::Error| tracing::warn!(%error, "blobs.input_kept");
            fs::remove_file(file.path()).inspect_err(warn).is_ok()
        });
        deleted.map(|file| file.file_name().to_string_lossy().into_owned()).collect()
    }
}
