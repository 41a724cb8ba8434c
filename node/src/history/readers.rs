//! Limits the threads that read the disk for requests which may wait for a block. The server gives such
//! requests no permit of its own, because they would hold it while they wait.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::panic::run_blocking;

const READERS_MAX: usize = 2;

/// A queue for [`READERS_MAX`] threads.
#[derive(Debug)]
pub(super) struct Readers(Semaphore);

impl Default for Readers {
    fn default() -> Self {
        Self(Semaphore::new(READERS_MAX))
    }
}

impl Readers {
    pub(super) async fn acquire(&self) -> ReadPermit<'_> {
        // The semaphore is never closed.
        ReadPermit { _permit: self.0.acquire().await.ok() }
    }
}

/// The right to use one of the threads.
pub(super) struct ReadPermit<'a> {
    _permit: Option<SemaphorePermit<'a>>,
}

impl ReadPermit<'_> {
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        run_blocking(work).await
    }
}
