//! Values that are shared with the threads of the store without a request.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use protocol::audit::Anchor;
use protocol::units::Height;

use crate::audit::log::AuditLog;

#[derive(Debug)]
pub(crate) struct SharedStatus {
    /// The durable records of the audit log.
    anchor: Mutex<Anchor>,
    /// Whether a vote or proposal was signed since the store was opened. A clean shutdown saves it
    /// as `PreviousRun::signed`, for the doppelganger check of the next start.
    signed: AtomicBool,
    /// See `StorageHandle::keep_attestations_from`. Zero keeps all.
    oldest_open_job: AtomicU64,
}

impl SharedStatus {
    pub(crate) fn new(audit: &AuditLog) -> Self {
        Self {
            anchor: Mutex::new(audit.anchor()),
            signed: AtomicBool::new(false),
            oldest_open_job: AtomicU64::new(0),
        }
    }

    /// Publishes the durable records of the audit log, after a sync.
    pub(crate) fn set_audit(&self, log: &AuditLog) {
        *self.anchor.lock().unwrap_or_else(PoisonError::into_inner) = log.anchor();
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

    pub(crate) fn audit_anchor(&self) -> Anchor {
        *self.anchor.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
