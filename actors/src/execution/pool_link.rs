//! The node's end of the link to its pool of workers.

use palisade_executor::{NodeLink, SeatResult, StoredFile};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::{DeclineReason, Outcome};
use palisade_storage::blobs::BlobClass;
use palisade_storage::handle::StorageHandle;

use crate::audit::AuditTrail;
use crate::blob_fetch::SharedInputs;
use crate::catalogue::JobsMessage;
use crate::mailbox::Outbox;

/// Lets a pool read the files of seats, and report to the jobs actor and the audit log.
#[derive(Debug)]
pub(crate) struct PoolLink {
    pub(crate) jobs: Outbox<JobsMessage>,
    pub(crate) inputs: SharedInputs,
    pub(crate) storage: StorageHandle,
    pub(crate) audit: AuditTrail,
}

impl NodeLink for PoolLink {
    fn run_started(&self, job: JobId) {
        self.jobs.tell(JobsMessage::RunStarted(job));
    }

    fn run_ended(&self, job: JobId, end: Result<Box<SeatResult>, DeclineReason>) {
        // The worker has checked the client's proof of possession before the run.
        if let Ok(result) = &end {
            self.inputs.note_proof(job, result.answer.outcome != Outcome::InputNotShown);
        }
        self.jobs.tell(JobsMessage::RunEnded { job, end });
    }

    fn host_changed(&self) {
        self.jobs.tell(JobsMessage::HostChanged);
    }

    fn small_input(&self, job: &JobId) -> Option<(Vec<u8>, Vec<u8>)> {
        self.inputs.small(job).map(|input| (input.manifest.clone(), input.bundle.clone()))
    }

    fn read_manifest(&self, file: StoredFile) -> Option<Vec<u8>> {
        let (class, root) = blob_of(file);
        self.storage.blobs().manifest(class, root).ok()
    }

    fn read_chunk(&self, file: StoredFile, offset: u64) -> Option<(u64, Vec<u8>)> {
        let (class, root) = blob_of(file);
        let chunk = self.storage.blobs().chunk(class, root, offset).ok()?;
        Some((chunk.size, chunk.bytes))
    }

    fn audit(&self, actor: &str, action: &'static str, subject: String) {
        self.audit.record(actor, action, subject, Digest::ZERO);
    }
}

const fn blob_of(file: StoredFile) -> (BlobClass, Digest) {
    match file {
        StoredFile::Model(root) => (BlobClass::Model, root),
        StoredFile::Input(root) => (BlobClass::Input, root),
    }
}
