//! The metrics and the health probes. Probes need no token, because orchestrators send none. Anybody can therefore
//! flood them, so probes share their checks, which use very little of a node or the database.

use std::sync::Arc;
use std::time::Duration;

use palisade_api::Problem;
use serde::Serialize;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::calls::request::HttpRequest;
use crate::shared::blocking::ThreadPool;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::response::HttpResponse;

/// The least time between two checks.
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

struct ReadinessCheck {
    began: Instant,
    result: Result<()>,
}

pub(crate) struct ReadinessProbe {
    /// It is locked while a check runs.
    last: Arc<Mutex<Option<ReadinessCheck>>>,
    /// A probe must not wait behind the jobs of a busy gateway.
    thread: ThreadPool,
}

impl ReadinessProbe {
    pub(crate) fn new() -> Result<Self, Problem> {
        Ok(Self { last: Arc::default(), thread: ThreadPool::new("readiness", 1)? })
    }

    /// All probes that arrive before a check begins share its result.
    async fn check(&self, gateway: Arc<Gateway>) -> Result<()> {
        let arrived = Instant::now();
        let mut last = self.last.clone().lock_owned().await;
        match &*last {
            Some(check) if check.began >= arrived => return check.result.clone(),
            Some(check) => sleep_until(check.began + CHECK_INTERVAL).await,
            None => {}
        }
        let check = move || {
            let began = Instant::now();
            let result = gateway.payer.check_ready();
            *last = Some(ReadinessCheck { began, result: result.clone() });
            result
        };
        self.thread.run(check).await?
    }
}

/// Check that the gateway runs
#[utoipa::path(get, path = "/v2/health/live", tag = "Inference protocol", security(()),
    responses((status = 200, description = "It runs", body = ServerLive)))]
pub(crate) fn live() -> HttpResponse {
    HttpResponse::json(&ServerLive { live: true })
}

/// Check that a request could succeed
#[utoipa::path(get, path = "/v2/health/ready", tag = "Inference protocol", security(()),
    responses((status = 200, description = "The database takes writes, a node is in sync, enough validators can run jobs, and the wallet can pay", body = ServerReady)))]
pub(crate) async fn ready(
    gateway: Arc<Gateway>,
    readiness: &ReadinessProbe,
) -> Result<HttpResponse> {
    match timeout(PROBE_TIMEOUT, readiness.check(gateway)).await {
        Ok(Ok(())) => Ok(HttpResponse::json(&ServerReady { ready: true })),
        Ok(Err(refusal)) => Err(HttpRefusal::new(RefusalCode::NotReady, refusal.message)),
        Err(_) => {
            Err(HttpRefusal::new(RefusalCode::NotReady, "the database or the nodes do not answer"))
        }
    }
}

/// Read the metrics
#[utoipa::path(get, path = "/metrics", tag = "Gateway",
    responses((status = 200, description = "Prometheus' text format", body = String)))]
pub(crate) async fn metrics(gateway: &Arc<Gateway>, _: &HttpRequest) -> Result<HttpResponse> {
    let text = gateway.metrics.text();
    Ok(HttpResponse::new(palisade_http::metrics::CONTENT_TYPE, text.into_bytes()))
}
