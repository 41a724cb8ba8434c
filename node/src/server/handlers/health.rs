//! Routes for monitoring: the liveness and readiness probes, and the Prometheus metrics.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use palisade_api::Problem;
use palisade_api::status::{Liveness, LivenessSchema, Readiness, ReadinessSchema};

use crate::server::api_state::ApiState;
use crate::server::health::checks;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult, DocumentReply};

/// Actors that have not answered a ping within this time count as stuck.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// `GET /livez`: status 200 if the node has not halted and every actor answers a ping, else 503.
pub(crate) async fn live(
    shared: Arc<ApiState>,
    _: ApiRequest,
) -> Result<DocumentReply<Liveness>, Problem> {
    let failing = if shared.halted.load(Ordering::SeqCst) {
        vec!["halted".to_owned()]
    } else {
        match tokio::time::timeout(PING_TIMEOUT, shared.node.ping()).await {
            Ok(Ok(())) => Vec::new(),
            Ok(Err(_)) | Err(_) => vec!["actors".to_owned()],
        }
    };
    let live = Liveness { schema: LivenessSchema, ok: failing.is_empty(), failing };
    Ok(if live.ok { DocumentReply::Ok(live) } else { DocumentReply::Unavailable(live) })
}

/// `GET /readyz`: status 200 if the node is in sync and has a recent block and peers, else 503 with
/// the failing checks.
pub(crate) fn ready(
    shared: &Arc<ApiState>,
    _: &ApiRequest,
) -> Result<DocumentReply<Readiness>, Problem> {
    let failing = if shared.halted.load(Ordering::SeqCst) {
        vec!["halted".to_owned()]
    } else {
        checks::run_checks(shared, &shared.snapshot()).failed_readiness_checks()
    };
    let ready = Readiness { schema: ReadinessSchema, ok: failing.is_empty(), failing };
    Ok(if ready.ok { DocumentReply::Ok(ready) } else { DocumentReply::Unavailable(ready) })
}

/// `GET /metrics`: all metrics in the Prometheus text format. The gauges are refreshed first,
/// unless the node has halted: its actors and storage are then shut down.
pub(crate) fn metrics(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    if !shared.halted.load(Ordering::SeqCst) {
        let snapshot = shared.snapshot();
        let report = checks::run_checks(shared, &snapshot);
        shared.metrics.update(shared, &snapshot, &report);
    }
    Ok(ApiResponse::Text(palisade_http::metrics::CONTENT_TYPE, shared.registry.text()))
}
