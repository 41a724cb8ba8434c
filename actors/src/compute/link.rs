//! The part of a node that its pool may use. It has no access to keys or to the network.

use palisade_protocol::digest::JobId;
use palisade_protocol::job::{DeclineReason, Outcome};
use palisade_storage::blobs::BlobStore;
use palisade_storage::handle::StorageHandle;

use crate::audit::AuditTrail;
use crate::blob_fetch::Inputs;
use crate::catalogue::JobsMessage;
use crate::mailbox::Outbox;
use crate::seat::SeatResult;

/// Lets a pool read the files of seats, and report to the jobs actor and the audit log.
#[derive(Clone, Debug)]
pub struct NodeLink {
    pub(crate) jobs: Outbox<JobsMessage>,
    pub(crate) inputs: Inputs,
    pub(crate) storage: StorageHandle,
    pub(crate) audit: AuditTrail,
}

impl NodeLink {
    /// Reports that a worker has taken a seat.
    pub fn run_started(&self, job: JobId) {
        self.jobs.tell(JobsMessage::RunStarted(job));
    }

    /// Reports the result of a seat, or the reason to decline it.
    pub fn run_ended(&self, job: JobId, end: Result<Box<SeatResult>, DeclineReason>) {
        // The worker has checked the client's proof of possession before the run.
        if let Ok(result) = &end {
            self.inputs.note_proof(job, result.answer.outcome != Outcome::InputNotShown);
        }
        self.jobs.tell(JobsMessage::RunEnded { job, end });
    }

    /// Has the jobs actor read the pool's status and offer again.
    pub fn host_changed(&self) {
        self.jobs.tell(JobsMessage::HostChanged);
    }

    /// The encoded manifest and the bundle of an input, if it is in memory and not in [`Self::blobs`].
    #[must_use]
    pub fn small_input(&self, job: &JobId) -> Option<(Vec<u8>, Vec<u8>)> {
        self.inputs.small(job).map(|input| (input.manifest.clone(), input.bundle.clone()))
    }

    /// The models and inputs on disk.
    #[must_use]
    pub fn blobs(&self) -> &BlobStore {
        self.storage.blobs()
    }

    #[must_use]
    pub const fn audit(&self) -> &AuditTrail {
        &self.audit
    }
}
