//! Values that are shared with the threads of the store without a request.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use palisade_protocol::audit::Anchor;
use palisade_protocol::units::Height;
use parking_lot::Mutex;

use crate::audit::log::AuditLog;

#[derive(Debug)]
pub(crate) struct StorageStatus {
    /// The durable records of the audit log.
    anchor: Mutex<Anchor>,
    /// See `StorageHandle::set_sole_signer`.
    is_sole_signer: AtomicBool,
    /// See `StorageHandle::keep_attestations_from`. Zero keeps all.
    oldest_open_job: AtomicU64,
}

impl StorageStatus {
    pub(crate) fn new(audit: &AuditLog) -> Self {
        Self {
            anchor: Mutex::new(audit.anchor()),
            is_sole_signer: AtomicBool::new(false),
            oldest_open_job: AtomicU64::new(0),
        }
    }

    /// Publishes the durable records of the audit log, after a sync.
    pub(crate) fn set_audit(&self, log: &AuditLog) {
        *self.anchor.lock() = log.anchor();
    }

    pub(crate) fn set_oldest_open_job(&self, started: Height) {
        self.oldest_open_job.store(started.0, Ordering::Relaxed);
    }

    pub(crate) fn oldest_open_job(&self) -> Height {
        Height(self.oldest_open_job.load(Ordering::Relaxed))
    }

    /// Returns the previous value.
    pub(crate) fn set_sole_signer(&self) -> bool {
        self.is_sole_signer.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn is_sole_signer(&self) -> bool {
        self.is_sole_signer.load(Ordering::Relaxed)
    }

    pub(crate) fn audit_anchor(&self) -> Anchor {
        *self.anchor.lock()
    }
}
