//! Limits the number of handlers that run at once, and with that the memory which they use.
//!
//! `dispatch` acquires a permit for the route's [`CostClass`] before it calls the handler, and
//! releases it before the response is sent. Permits go to requests in the order of their arrival.
//! No handler that waits for blocks or peers has one, so unauthenticated clients cannot keep them
//! for long.

use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::rate_limits::CostClass;
use crate::server::routes::{ListenerKind, Route};

/// A request that has waited this long for a permit is rejected.
const WAIT_MAX: Duration = Duration::from_secs(5);

// Handlers of each class that run at once. One of the first two classes can hold several copies of
// a block.
const READ_HANDLERS_MAX: usize = 8;
const HEAVY_HANDLERS_MAX: usize = 4;
const TX_HANDLERS_MAX: usize = 64;
const BLOB_HANDLERS_MAX: usize = 16;
const TILE_HANDLERS_MAX: usize = 2;

/// A semaphore for each cost class, so that downloads do not delay transactions.
#[derive(Debug)]
pub(crate) struct ConcurrencyLimits {
    read: Semaphore,
    heavy: Semaphore,
    tx: Semaphore,
    blob: Semaphore,
    tile: Semaphore,
}

impl Default for ConcurrencyLimits {
    fn default() -> Self {
        Self {
            read: Semaphore::new(READ_HANDLERS_MAX),
            heavy: Semaphore::new(HEAVY_HANDLERS_MAX),
            tx: Semaphore::new(TX_HANDLERS_MAX),
            blob: Semaphore::new(BLOB_HANDLERS_MAX),
            tile: Semaphore::new(TILE_HANDLERS_MAX),
        }
    }
}

impl ConcurrencyLimits {
    /// Waits for a permit for this route. Returns `None` if only the number of connections limits it.
    pub(crate) async fn acquire(
        &self,
        route: &Route,
    ) -> Result<Option<SemaphorePermit<'_>>, Problem> {
        let semaphore = match route.class {
            // Operators do not wait behind public requests, nor reads from memory behind disk reads.
            _ if route.listener != ListenerKind::Public => return Ok(None),
            CostClass::Read if route.is_sync => return Ok(None),
            // Jobs and streams would hold a permit while they wait, and a probe must be answered
            // under load.
            CostClass::Job | CostClass::Sse | CostClass::Health => return Ok(None),
            CostClass::Read => &self.read,
            CostClass::Heavy => &self.heavy,
            CostClass::Tx => &self.tx,
            CostClass::Blob => &self.blob,
            CostClass::Tile => &self.tile,
        };
        let permit = tokio::time::timeout(WAIT_MAX, semaphore.acquire()).await;
        let busy = || Problem::new(ErrorCode::ApiOverloaded, "too many requests are being handled");
        let permit = permit.ok().and_then(Result::ok).ok_or_else(busy)?;
        if route.class == CostClass::Heavy {
            // A handler that never waits would not meet a second one, so nothing would keep all
            // connections of a worker from computing in a row while a cheap request waits.
            tokio::task::yield_now().await;
        }
        Ok(Some(permit))
    }
}
