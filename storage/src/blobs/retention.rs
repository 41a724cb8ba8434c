//! Deletes the private data of clients on time. Only models stay until the quota evicts them.
//!
//! | data | deleted |
//! |---|---|
//! | an input | when a job that has proved its possession has ended |
//! | an input or a chunk that no open job needs | an hour after it was written |
//! | the copy in `disputed/` of an input whose job contradicted this validator | when the hold of its slash has ended |

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::time::{Duration, UNIX_EPOCH};

use protocol::digest::{Digest, JobId};
use protocol::units::TimeMs;

use super::files::path_of;
use super::references::{BlobKind, RemovalReason};
use super::store::io_error;
use super::{BlobError, BlobStore};

/// Time for which an upload waits for a job that names it.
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
pub struct Retention {
    /// Roots of the manifests that open jobs name (see [`BlobStore::pin`]).
    pub pinned: BTreeSet<Digest>,
    /// Roots of the inputs of jobs that have ended. Keys of anything else are ignored.
    pub ended: Vec<Digest>,
    pub disputed: Vec<DisputedInput>,
    /// Whether this validator has a held slash, so that disputed inputs are kept.
    pub is_slash_held: bool,
    /// The present time, if old uploads are to be looked for.
    pub sweep_at: Option<TimeMs>,
}

impl BlobStore {
    /// Applies a [`Retention`], and returns the names of what it deleted: the roots of inputs, and
    /// the file names of disputed inputs. Failures are logged, and the next sweep tries again.
    pub fn retain(&mut self, retention: Retention) -> Vec<String> {
        self.pin(retention.pinned);
        for input in retention.disputed {
            let job = input.job;
            if let Err(error) = self.keep_disputed(input) {
                tracing::warn!(%job, %error, "blobs.disputed_not_kept");
            }
        }
        let mut expired = retention.ended;
        expired.retain(|root| self.manifest_files.contains_key(root));
        let mut deleted = Vec::new();
        if let Some(now) = retention.sweep_at {
            let old =
                self.index.keys().filter(|key| self.is_expendable(key) && self.is_old(key, now));
            expired.extend(old);
            if !retention.is_slash_held {
                deleted = self.delete_disputed();
            }
        }
        // A file is expendable only after its manifests are gone.
        let (roots, mut files): (Vec<_>, Vec<_>) =
            expired.into_iter().partition(|key| self.manifest_files.contains_key(key));
        for root in roots {
            let file = self.manifest_files.get(&root).copied();
            if self.delete_expendable(&root) {
                files.extend(file);
                deleted.push(root.to_string());
            }
        }
        let named: BTreeSet<Digest> = self.manifest_files.values().copied().collect();
        for file in files.iter().filter(|file| !named.contains(file)) {
            self.delete_expendable(file);
        }
        deleted
    }

    /// Whether a blob is stored, is not the manifest of a model, and no open job needs it.
    fn is_expendable(&self, key: &Digest) -> bool {
        let is_unused = |kind| self.references.may_remove(key, kind, RemovalReason::QuotaFull);
        !self.models.contains(key) && self.kind_of(key).is_some_and(is_unused)
    }

    fn delete_expendable(&mut self, key: &Digest) -> bool {
        let warn = |error: &BlobError| tracing::warn!(%error, "blobs.input_kept");
        self.is_expendable(key) && self.delete(key).inspect_err(warn).is_ok()
    }

    fn is_old(&self, key: &Digest, now: TimeMs) -> bool {
        let path = path_of(&self.config.dir, key, self.kind_of(key).unwrap_or(BlobKind::Whole));
        let written = fs::metadata(path).and_then(|file| file.modified()).unwrap_or(UNIX_EPOCH);
        written + UPLOAD_RETENTION <= UNIX_EPOCH + Duration::from_millis(now.0)
    }

    fn keep_disputed(&mut self, input: DisputedInput) -> Result<(), BlobError> {
        let (manifest, bundle) = match input.bytes {
            Some(bytes) => bytes,
            None => {
                let file = self.manifest_files.get(&input.root).copied();
                let file = file.ok_or(BlobError::Missing { key: input.root })?;
                (self.get(&input.root)?, self.get(&file)?)
            }
        };
        let dir = self.config.dir.join(DISPUTED_DIR);
        let write = || -> io::Result<()> {
            fs::create_dir_all(&dir)?;
            for (extension, bytes) in [("manifest", manifest), ("input", bundle)] {
                let mut options = OpenOptions::new();
                options.write(true).create(true).truncate(true).mode(0o600);
                let mut file = options.open(dir.join(format!("{}.{extension}", input.job)))?;
                file.write_all(&bytes)?;
                file.sync_all()?;
            }
            File::open(&dir)?.sync_all()
        };
        write().map_err(io_error("keep"))
    }

    fn delete_disputed(&self) -> Vec<String> {
        // The directory exists only after a dispute.
        let files = fs::read_dir(self.config.dir.join(DISPUTED_DIR)).into_iter().flatten();
        let deleted = files.flatten().filter(|file| {
            let warn = |error: &io::Error| tracing::warn!(%error, "blobs.input_kept");
            fs::remove_file(file.path()).inspect_err(warn).is_ok()
        });
        deleted.map(|file| file.file_name().to_string_lossy().into_owned()).collect()
    }
}
