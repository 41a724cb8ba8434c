//! Limits the number of requests that are handled at once.
//!
//! Each route has a [`CostClass`]. `dispatch` acquires a permit of that class before it calls the
//! route's handler. It releases the permit before the response is sent, so open event streams hold
//! none; `connections` limits those.

use std::time::Duration;

use api::{ErrorCode, Problem};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::rate_limits::CostClass;

/// Maximum number of concurrent requests in each cheap and in each expensive class.
const LIGHT_REQUESTS_MAX: usize = 64;
const HEAVY_REQUESTS_MAX: usize = 16;
/// Maximum number of concurrent requests for the results of jobs, which mostly wait.
const WAITING_REQUESTS_MAX: usize = 512;
/// A request that has waited this long for a permit is rejected.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// A semaphore for each cost class, so that downloads do not delay status requests.
#[derive(Debug)]
pub(crate) struct ConcurrencyLimits {
    read: Semaphore,
    heavy: Semaphore,
    tx: Semaphore,
    blob: Semaphore,
    job: Semaphore,
    sse: Semaphore,
}

impl Default for ConcurrencyLimits {
    fn default() -> Self {
        Self {
            read: Semaphore::new(LIGHT_REQUESTS_MAX),
            heavy: Semaphore::new(HEAVY_REQUESTS_MAX),
            tx: Semaphore::new(LIGHT_REQUESTS_MAX),
            blob: Semaphore::new(HEAVY_REQUESTS_MAX),
            job: Semaphore::new(WAITING_REQUESTS_MAX),
            sse: Semaphore::new(HEAVY_REQUESTS_MAX),
        }
    }
}

impl ConcurrencyLimits {
    /// Waits for a permit of this class. Returns `None` for health requests, which need no permit.
    pub(crate) async fn acquire(
        &self,
        class: CostClass,
    ) -> Result<Option<SemaphorePermit<'_>>, Problem> {
        let semaphore = match class {
            CostClass::Read => &self.read,
            CostClass::Heavy => &self.heavy,
            CostClass::Tx => &self.tx,
            CostClass::Blob => &self.blob,
            CostClass::Job => &self.job,
            CostClass::Sse => &self.sse,
            CostClass::Health => return Ok(None),
        };
        let permit = tokio::time::timeout(WAIT_MAX, semaphore.acquire()).await;
        let permit = permit.ok().and_then(Result::ok);
        let busy = || Problem::new(ErrorCode::ApiOverloaded, "too many requests are being handled");
        permit.map(Some).ok_or_else(busy)
    }
}
