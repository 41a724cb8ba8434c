//! The route on which the Python package's pytest plugin is built.

use std::sync::Arc;

use serde::Serialize;
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::calls::faults::FaultRequest;
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::response::HttpResponse;

#[derive(Serialize, ToSchema)]
struct FaultResponse {
    /// How many requests the previous fault has affected.
    failed_requests: u64,
}

/// Make requests fail
///
/// This is for the tests of an application, and works only on a local chain. It replaces the previous fault,
/// and affects the requests that run a model, on all routes.
#[utoipa::path(post, path = "/client/fault", tag = "Python package", request_body = FaultRequest,
    responses((status = 200, description = "The fault is in effect", body = FaultResponse)))]
pub(crate) async fn set_fault(
    gateway: &Arc<Gateway>,
    _: &HttpRequest,
    wanted: FaultRequest,
) -> Result<HttpResponse> {
    // The genesis is the owner's own file, so no node can make a real chain appear local.
    if !gateway.payer.client().genesis().is_local() {
        let text = "faults can be injected only on a local chain; palisade testnet up starts one";
        return Err(HttpRefusal::new(RefusalCode::LocalOnly, text));
    }
    let failed_requests = gateway.payer.faults.replace(wanted)?;
    Ok(HttpResponse::json(&FaultResponse { failed_requests }))
}
