//! The health probes. They need no token, because orchestrators send none. Anybody can therefore
//! flood them, so a probe gets no thread of its own and uses very little of a node's rate limit.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};
use utoipa::ToSchema;

use crate::Gateway;
use crate::error::{Code, Refusal, Result};
use crate::response::HttpResponse;

/// The least time between two checks of the nodes.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Serialize, ToSchema)]
struct ServerLive {
    live: bool,
}

#[derive(Serialize, ToSchema)]
struct ServerReady {
    ready: bool,
}

/// When the last check began, and its result. It is locked while a check runs.
#[derive(Default)]
pub(crate) struct Readiness(Arc<Mutex<Option<(Instant, bool)>>>);

impl Readiness {
    /// All probes that arrive before a check begins share its result.
    async fn check(&self, gateway: Arc<Gateway>) -> bool {
        let arrived = Instant::now();
        let mut last = self.0.clone().lock_owned().await;
        match *last {
            Some((began, is_ready)) if began >= arrived => return is_ready,
            Some((began, _)) => sleep_until(began + CHECK_INTERVAL).await,
            None => {}
        }
        let check = move || last.insert((Instant::now(), gateway.payer.is_ready())).1;
        tokio::task::spawn_blocking(check).await.unwrap_or(false)
    }
}

/// Check that the gateway runs
#[utoipa::path(get, path = "/v2/health/live", tag = "Inference protocol", security(()),
    responses((status = 200, description = "It runs", body = ServerLive)))]
pub(crate) fn live() -> HttpResponse {
    HttpResponse::json(&ServerLive { live: true })
}

/// Check that the gateway can submit jobs
#[utoipa::path(get, path = "/v2/health/ready", tag = "Inference protocol", security(()),
    responses((status = 200, description = "A node is in sync with the chain", body = ServerReady)))]
pub(crate) async fn ready(gateway: Arc<Gateway>, readiness: &Readiness) -> Result<HttpResponse> {
    match timeout(PROBE_TIMEOUT, readiness.check(gateway)).await {
        Ok(true) => Ok(HttpResponse::json(&ServerReady { ready: true })),
        _ => Err(Refusal::new(Code::NotReady, "no node is in sync with the chain")),
    }
}
