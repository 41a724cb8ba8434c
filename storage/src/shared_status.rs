//! Values that are shared with the threads of the store without a request.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use protocol::digest::Digest;
use protocol::units::Height;

use crate::audit::log::AuditLog;

#[derive(Debug, Default)]
pub(crate) struct SharedStatus {
    /// Hash of the newest audit checkpoint. The node records ("anchors") it on chain.
    anchor: Mutex<Option<Digest>>,
    /// Number of audit records.
    audit_size: AtomicU64,
    /// Whether a vote or proposal was signed since the store was opened. A clean shutdown saves it
    /// as `PreviousRun::signed`, for the doppelganger check of the next start.
    signed: AtomicBool,
    /// See `StorageHandle::keep_attestations_from`. Zero keeps all.
    oldest_open_job: AtomicU64,
}

impl SharedStatus {
    /// Publishes the hash of the newest checkpoint and the size of the audit log. Called on opening
    /// and after each sync, even a failed one. A failure stops the node, but a transaction signed
    /// before it stops may anchor a checkpoint that is not on disk. The log then looks truncated.
    pub(crate) fn set_audit(&self, log: &AuditLog) {
        *self.anchor.lock().unwrap_or_else(PoisonError::into_inner) = log.anchor();
        self.audit_size.store(log.size(), Ordering::Relaxed);
    }

    pub(crate) fn set_oldest_open_job(&self, started: Height) {
        self.oldest_open_job.store(started.0, Ordering::Relaxed);
    }

    pub(crate) fn oldest_open_job(&self) -> Height {
        Height(self.oldest_open_job.load(Ordering::Relaxed))
    }

    pub(crate) fn set_signed(&self) {
        self.signed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_signed(&self) -> bool {
        self.signed.load(Ordering::Relaxed)
    }

    pub(crate) fn audit_anchor(&self) -> Option<Digest> {
        *self.anchor.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn audit_size(&self) -> u64 {
        self.audit_size.load(Ordering::Relaxed)
    }
}
