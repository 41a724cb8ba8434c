//! Tracks which blobs are needed by open jobs and unfinished uploads, and so decides which blobs
//! the store may remove.
//!
//! | stored as | when its upload is over | when the quota is used up |
//! |---|---|---|
//! | a chunk | removed, unless an open job or another upload needs it | removed, unless an open job needs it |
//! | a file or manifest | stays | removed, unless an open job needs it |
//!
//! An open job needs its manifests, their files, and the chunks of files that this node is fetching.
//! A damaged blob is always removed.

use std::collections::BTreeSet;

use protocol::digest::Digest;
use protocol::manifest::FileDigest;

use super::uploads::{Requester, Uploads};

/// How a blob is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BlobKind {
    /// A complete file or a manifest.
    Whole,
    /// A part of a file that is not complete yet.
    Chunk,
}

/// Why a blob is to be removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RemovalReason {
    /// The upload that the blob was sent for has completed or failed.
    Leftover,
    /// The quota is used up.
    QuotaFull,
}

/// The blobs that open jobs and uploads need.
#[derive(Clone, Debug, Default)]
pub(super) struct References {
    /// Manifests that open jobs name, and their files. `None` until the node has reported them;
    /// until then nothing is evicted.
    jobs: Option<BTreeSet<Digest>>,
    uploads: Uploads,
}

impl References {
    /// Whether a blob may be removed.
    pub(super) fn may_remove(&self, key: &Digest, kind: BlobKind, reason: RemovalReason) -> bool {
        // `is_for_job` is `None` while the open jobs are unknown.
        let jobs = self.jobs.as_ref();
        let is_for_job = jobs.map(|jobs| jobs.contains(key) || self.uploads.open_job_needs(key));
        match reason {
            RemovalReason::Leftover => {
                kind == BlobKind::Chunk && is_for_job != Some(true) && !self.uploads.needs(key)
            }
            RemovalReason::QuotaFull => is_for_job == Some(false),
        }
    }

    /// Replaces the manifests and files that open jobs need. `missing` lists the needed manifests
    /// for which the store lacks the manifest itself or its file.
    pub(super) fn set_jobs(&mut self, needed: BTreeSet<Digest>, missing: BTreeSet<Digest>) {
        self.jobs = Some(needed);
        self.uploads.set_missing_manifests(missing);
    }

    /// Records a new manifest. If an open job names it, the job needs its file too.
    pub(super) fn manifest_stored(&mut self, root: &Digest, file: Digest) {
        if let Some(jobs) = self.jobs.as_mut().filter(|jobs| jobs.contains(root)) {
            jobs.insert(file);
        }
        self.uploads.manifest_stored(root);
    }

    /// Records that the missing chunks of a file are going to be sent.
    pub(super) fn start_upload(
        &mut self,
        file: &FileDigest,
        missing: &[Digest],
        requester: Requester,
    ) {
        self.uploads.begin(file, missing, requester);
    }

    /// Ends all uploads of a file that is complete, and returns the chunks that were sent for it.
    pub(super) fn finish_uploads(&mut self, sha256: &Digest) -> BTreeSet<Digest> {
        self.uploads.end(|upload| upload.sha256 == *sha256)
    }

    /// Ends an upload whose chunks do not form the file, and returns the chunks that were sent for it.
    pub(super) fn abandon_upload(&mut self, file: &FileDigest) -> BTreeSet<Digest> {
        self.uploads.end(|upload| upload == file)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn digest(number: u8) -> Digest {
        Digest([number; 32])
    }

    fn file_digest(file: u8, chunks: &[u8]) -> FileDigest {
        FileDigest {
            sha256: digest(file),
            size: 0,
            chunks: chunks.iter().copied().map(digest).collect(),
        }
    }

    #[test]
    fn only_unreferenced_blobs_are_removed() {
        use BlobKind::{Chunk, Whole};
        use RemovalReason::{Leftover, QuotaFull};
        let mut references = References::default();
        references.start_upload(&file_digest(1, &[10, 11]), &[], Requester::Client);
        let before_the_jobs_are_known = [
            (10, Chunk, Leftover, false),
            (12, Chunk, Leftover, true),
            (12, Whole, Leftover, false),
            (12, Chunk, QuotaFull, false),
            (12, Whole, QuotaFull, false),
        ];
        let check = |references: &References, table: &[(u8, BlobKind, RemovalReason, bool)]| {
            for (key, kind, reason, expected) in table {
                let found = references.may_remove(&digest(*key), *kind, *reason);
                assert_eq!(found, *expected, "{key} as {kind:?} for {reason:?}");
            }
        };
        check(&references, &before_the_jobs_are_known);
        references.set_jobs([digest(20), digest(21)].into(), BTreeSet::new());
        references.manifest_stored(&digest(20), digest(22));
        references.manifest_stored(&digest(30), digest(31));
        let table = [
            // Chunks of an upload that is not complete.
            (10, Chunk, Leftover, false),
            (10, Whole, Leftover, false),
            (10, Chunk, QuotaFull, true),
            (10, Whole, QuotaFull, true),
            // Blobs of an open job: its manifest, and the file that the manifest describes.
            (20, Whole, QuotaFull, false),
            (22, Whole, QuotaFull, false),
            (22, Chunk, QuotaFull, false),
            (22, Chunk, Leftover, false),
            // Blobs that no upload or job needs.
            (31, Chunk, Leftover, true),
            (31, Whole, Leftover, false),
            (31, Chunk, QuotaFull, true),
            (31, Whole, QuotaFull, true),
        ];
        check(&references, &table);
    }

    #[test]
    fn ending_an_upload_returns_the_chunks_sent_for_it() {
        let mut references = References::default();
        let (good, wrong) = (file_digest(1, &[10, 11]), file_digest(1, &[11, 12]));
        references.start_upload(&good, &good.chunks, Requester::Client);
        references.start_upload(&good, &good.chunks[1..], Requester::Client);
        // Only chunk 12 is missing for `wrong`: chunk 11, which it shares with `good`, is stored.
        references.start_upload(&wrong, &wrong.chunks[1..], Requester::Client);
        let is_removable = |references: &References, key| {
            references.may_remove(&digest(key), BlobKind::Chunk, RemovalReason::Leftover)
        };
        assert_eq!(references.abandon_upload(&wrong), [digest(12)].into());
        assert_eq!([10, 11, 12].map(|key| is_removable(&references, key)), [false, false, true]);
        let sent = references.finish_uploads(&digest(1));
        assert_eq!(sent, [digest(10), digest(11)].into());
        assert_eq!([10, 11, 12].map(|key| is_removable(&references, key)), [true; 3]);
    }

    /// An operation on `References`. Small numbers stand for the hashes of files and chunks.
    #[derive(Clone, Debug)]
    enum Step {
        Start(u8, Vec<u8>),
        Abandon(u8, Vec<u8>),
        Finish(u8),
        SetJobs(Vec<u8>),
    }

    fn step() -> impl Strategy<Value = Step> {
        let chunks = || vec(0..6_u8, 0..4);
        prop_oneof![
            4 => (0..4_u8, chunks()).prop_map(|(file, chunks)| Step::Start(file, chunks)),
            1 => (0..4_u8, chunks()).prop_map(|(file, chunks)| Step::Abandon(file, chunks)),
            1 => (0..4_u8).prop_map(Step::Finish),
            1 => chunks().prop_map(Step::SetJobs),
        ]
    }

    proptest! {
        /// Compares `may_remove` with a model that keeps all uploads in a list and searches it.
        #[test]
        fn references_agree_with_a_plain_list_of_uploads(steps in vec(step(), 0..40)) {
            let mut references = References::default();
            let mut uploads: Vec<(u8, Vec<u8>)> = Vec::new();
            let mut jobs: Option<Vec<u8>> = None;
            for step in steps {
                match step {
                    Step::Start(file, chunks) => {
                        references.start_upload(&file_digest(file, &chunks), &[], Requester::Client);
                        uploads.push((file, chunks));
                    }
                    Step::Abandon(file, chunks) => {
                        references.abandon_upload(&file_digest(file, &chunks));
                        uploads.retain(|upload| *upload != (file, chunks.clone()));
                    }
                    Step::Finish(file) => {
                        references.finish_uploads(&digest(file));
                        uploads.retain(|upload| upload.0 != file);
                    }
                    Step::SetJobs(keys) => {
                        let needed = keys.iter().copied().map(digest).collect();
                        references.set_jobs(needed, BTreeSet::new());
                        jobs = Some(keys);
                    }
                }
                for key in 0..6_u8 {
                    let in_upload = uploads.iter().any(|(_, chunks)| chunks.contains(&key));
                    let for_job = jobs.as_ref().is_some_and(|jobs| jobs.contains(&key));
                    for kind in [BlobKind::Whole, BlobKind::Chunk] {
                        let removable = |reason| references.may_remove(&digest(key), kind, reason);
                        let leftover = kind == BlobKind::Chunk && !in_upload && !for_job;
                        prop_assert_eq!(removable(RemovalReason::Leftover), leftover);
                        let evictable = jobs.is_some() && !for_job;
                        prop_assert_eq!(removable(RemovalReason::QuotaFull), evictable);
                    }
                }
            }
        }
    }
}
