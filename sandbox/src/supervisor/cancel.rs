//! Cancels a running job from another thread. The token is an `eventfd`, which the thread that
//! supervises the job polls together with the job's output.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use nix::sys::eventfd::{EfdFlags, EventFd};

/// Ends a run with `RunOutcome::Cancelled`. Clones share one state. A cancelled token cannot be
/// reset, so each run needs a new token.
#[derive(Debug, Clone)]
pub struct CancelToken {
    event: Arc<EventFd>,
}

impl CancelToken {
    /// Creates a token that is not cancelled.
    ///
    /// # Errors
    /// When the process has no free file descriptor.
    pub fn new() -> io::Result<Self> {
        let event =
            EventFd::from_value_and_flags(0, EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        Ok(CancelToken { event: Arc::new(event) })
    }

    /// Cancels the run. Idempotent; safe from any thread.
    pub fn cancel(&self) {
        // This fails only if the counter is at its maximum, and then the run is cancelled already.
        self.event.write(1).ok();
    }
}

impl AsFd for CancelToken {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.event.as_fd()
    }
}
