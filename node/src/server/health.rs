//! Routes for monitoring: the liveness and readiness probes, and the Prometheus metrics.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api::{ErrorCode, Problem};
use prometheus::{Encoder as _, TextEncoder};
use serde_json::json;

use super::api_state::ApiState;
use super::checks;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};

/// Actors that have not answered a ping within this time count as stuck.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// `GET /livez`: status 200 if the node has not halted and every actor answers a ping, else 503.
pub(crate) async fn live(shared: Arc<ApiState>, _: ApiRequest) -> ApiResult {
    if shared.halted.load(Ordering::SeqCst) {
        return Ok(ApiResponse::Status(
            503,
            json!({"schema": "palisade.live/1", "ok": false, "failing": ["halted"]}),
        ));
    }
    let failing: &[&str] = match tokio::time::timeout(PING_TIMEOUT, shared.node.ping()).await {
        Ok(Ok(())) => &[],
        Ok(Err(_)) | Err(_) => &["actors"],
    };
    let status = if failing.is_empty() { 200 } else { 503 };
    Ok(ApiResponse::Status(
        status,
        json!({"schema": "palisade.live/1", "ok": failing.is_empty(), "failing": failing}),
    ))
}

/// `GET /readyz`: status 200 if the node is in sync and has a recent block and peers, else 503 with
/// the failing checks.
pub(crate) fn ready(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let snapshot = shared.snapshot();
    let report = checks::run_checks(shared, &snapshot);
    let failing = report.failed_readiness_checks();
    let status = if failing.is_empty() { 200 } else { 503 };
    Ok(ApiResponse::Status(
        status,
        json!({"schema": "palisade.ready/1", "ok": failing.is_empty(), "failing": failing}),
    ))
}

/// `GET /metrics`: all metrics in the Prometheus text format. The gauges are refreshed first,
/// unless the node has halted: its actors and storage are then shut down.
pub(crate) fn metrics(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    if !shared.halted.load(Ordering::SeqCst) {
        let snapshot = shared.snapshot();
        let report = checks::run_checks(shared, &snapshot);
        shared.metrics.update(shared, &snapshot, &report);
    }
    let mut text = Vec::new();
    TextEncoder::new()
        .encode(&shared.registry.gather(), &mut text)
        .map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    let text = String::from_utf8(text).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    Ok(ApiResponse::Text("text/plain; version=0.0.4", text))
}
