//! Tracks files whose chunks are still arriving, from a client or from peers that this node asked.
//! Both are called *uploads* here.
//!
//! `references` uses this to keep the chunks of an unfinished upload when another upload ends, and
//! to exempt chunks from eviction while an open job waits for their file.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol::digest::Digest;
use protocol::manifest::FileDigest;

/// Maximum number of tracked uploads that no open job waits for. Beyond it the oldest is dropped,
/// and its client may have to send chunks again.
const UPLOADS_MAX: usize = 256;

/// Who asked for the missing chunks of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Requester {
    /// A client that is going to upload them.
    Client,
    /// This node, which fetches the files of open jobs from peers.
    Node,
}

#[derive(Clone, Debug)]
struct Upload {
    file: FileDigest,
    /// The chunks that were missing when the upload began. When it ends, the store deletes these
    /// unless they are still needed; chunks that it held before stay.
    expected_chunks: BTreeSet<Digest>,
    /// Roots of all manifests that open jobs were missing when this node began to fetch the file.
    /// One of them names the file. The store cannot tell which, because it gets a manifest only
    /// after the file is complete.
    manifests: BTreeSet<Digest>,
    /// Whether an open job is still missing one of these manifests.
    is_for_job: bool,
}

/// All uploads that are not complete.
#[derive(Clone, Debug, Default)]
pub(super) struct Uploads {
    /// The uploads, oldest first. One file can have several, because an incorrect manifest can list
    /// different chunks for it.
    uploads: VecDeque<Upload>,
    /// How often each chunk occurs in `uploads`.
    chunks: BTreeMap<Digest, usize>,
    /// Chunks of the files that open jobs wait for.
    chunks_for_jobs: BTreeSet<Digest>,
    /// Manifests that open jobs name, for which the store lacks the manifest itself or its file.
    missing_manifests: BTreeSet<Digest>,
}

impl Uploads {
    /// Whether a chunk belongs to any upload.
    pub(super) fn needs(&self, chunk: &Digest) -> bool {
        self.chunks.contains_key(chunk)
    }

    /// Whether a chunk belongs to a file that an open job waits for.
    pub(super) fn open_job_needs(&self, chunk: &Digest) -> bool {
        self.chunks_for_jobs.contains(chunk)
    }

    /// Replaces the manifests that open jobs are missing.
    pub(super) fn set_missing_manifests(&mut self, manifests: BTreeSet<Digest>) {
        self.missing_manifests = manifests;
        self.update_job_uploads();
    }

    /// Records that a manifest and its file are stored.
    pub(super) fn manifest_stored(&mut self, root: &Digest) {
        if self.missing_manifests.remove(root) {
            self.update_job_uploads();
        }
    }

    /// Starts an upload, or restarts one of the same file and chunks.
    pub(super) fn begin(
        &mut self,
        file: &FileDigest,
        missing_chunks: &[Digest],
        requester: Requester,
    ) {
        // If a client asks for a file that this node fetches for a job, the file stays linked to the job.
        let same = self.uploads.iter().filter(|upload| upload.file == *file);
        let mut manifests: BTreeSet<Digest> =
            same.flat_map(|upload| upload.manifests.iter().copied()).collect();
        if requester == Requester::Node {
            manifests.extend(&self.missing_manifests);
        }
        let mut expected_chunks = self.remove(|upload| upload.file == *file);
        expected_chunks.extend(missing_chunks);
        for chunk in &file.chunks {
            let count = self.chunks.entry(*chunk).or_default();
            *count = count.saturating_add(1);
        }
        self.uploads.push_back(Upload {
            file: file.clone(),
            expected_chunks,
            manifests,
            is_for_job: false,
        });
        self.update_job_uploads();
    }

    /// Ends the uploads selected by `ended`, and returns their `expected_chunks`.
    pub(super) fn end(&mut self, ended: impl Fn(&FileDigest) -> bool) -> BTreeSet<Digest> {
        let expected_chunks = self.remove(|upload| ended(&upload.file));
        self.update_job_uploads();
        expected_chunks
    }

    /// Updates which uploads open jobs wait for, and drops the oldest of the remaining uploads
    /// if there are more than [`UPLOADS_MAX`].
    fn update_job_uploads(&mut self) {
        let mut other_uploads: usize = 0;
        for upload in &mut self.uploads {
            upload.is_for_job = !upload.manifests.is_disjoint(&self.missing_manifests);
            other_uploads = other_uploads.saturating_add(usize::from(!upload.is_for_job));
        }
        let mut surplus = other_uploads.saturating_sub(UPLOADS_MAX);
        if surplus > 0 {
            self.remove(|upload| {
                let is_dropped = surplus > 0 && !upload.is_for_job;
                surplus = surplus.saturating_sub(usize::from(is_dropped));
                is_dropped
            });
        }
        let for_jobs = self.uploads.iter().filter(|upload| upload.is_for_job);
        self.chunks_for_jobs =
            for_jobs.flat_map(|upload| upload.file.chunks.iter().copied()).collect();
    }

    /// Removes the uploads selected by `ended`, and returns their expected chunks.
    fn remove(&mut self, mut ended: impl FnMut(&Upload) -> bool) -> BTreeSet<Digest> {
        let (chunks, mut expected_chunks) = (&mut self.chunks, BTreeSet::new());
        self.uploads.retain_mut(|upload| {
            if !ended(upload) {
                return true;
            }
            expected_chunks.append(&mut upload.expected_chunks);
            for chunk in &upload.file.chunks {
                if let Some(count) = chunks.get_mut(chunk) {
                    *count = count.saturating_sub(1);
                }
            }
            false
        });
        chunks.retain(|_, count| *count > 0);
        expected_chunks
    }
}
