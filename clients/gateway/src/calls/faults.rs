//! [`Faults`]: lets the tests of an application make requests fail, on a local chain only. The pytest plugin
//! of the Python package is built on this route.
//!
//! This module chooses the requests that fail. `payer::fault` makes their errors, and `server::dispatch`
//! delays or drops their responses.

use std::num::NonZeroU64;
use std::sync::Arc;

use palisade_keystore::format::random;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use utoipa::ToSchema;

use crate::Gateway;
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::response::HttpResponse;

/// A way in which a request fails. The page "Test your application" of the book describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fault {
    NoFunds,
    DailyLimit,
    RequestLimit,
    PriceLimit,
    Busy,
    QueueFull,
    Unavailable,
    Expired,
    JobFailed,
    FalseProof,
    InDoubt,
    Timeout,
    AnswerLost,
}

impl Fault {
    /// Whether it happens while a client waits for the result, and thus not when it only submits a job.
    pub(crate) const fn concerns_result(self) -> bool {
        matches!(self, Self::Expired | Self::JobFailed | Self::FalseProof | Self::InDoubt)
    }
}

#[derive(Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FaultRequest {
    /// Null lets requests succeed again.
    fault: Option<Fault>,
    /// How many HTTP requests fail, counting each retry. By default all do.
    #[schema(value_type = Option<u64>, minimum = 1)]
    times: Option<NonZeroU64>,
    /// Treat no later request as the retry of an earlier one, so that tests do not affect each other.
    #[serde(default)]
    forget_requests: bool,
}

#[derive(Serialize, ToSchema)]
struct FaultResponse {
    /// How many requests the previous fault has affected.
    failed_requests: u64,
}

#[derive(Default)]
struct FaultState {
    wanted: FaultRequest,
    failed_requests: u64,
}

#[derive(Default)]
pub(crate) struct Faults {
    state: watch::Sender<FaultState>,
    test_id: Mutex<Option<[u8; 8]>>,
}

impl Faults {
    /// Counts a request as failed, if a fault is due and `applies` to it.
    pub(crate) fn take(&self, applies: impl FnOnce(&Fault) -> bool) -> Option<Fault> {
        let mut taken = None;
        self.state.send_if_modified(|FaultState { wanted, failed_requests }| {
            let is_due = wanted.times.is_none_or(|times| *failed_requests < times.get());
            taken = wanted.fault.filter(|fault| is_due && applies(fault));
            *failed_requests += u64::from(taken.is_some());
            false
        });
        taken
    }

    /// Waits until [`Fault::Timeout`] is no longer wanted.
    pub(crate) async fn end_of_timeout(&self) {
        let mut state = self.state.subscribe();
        drop(state.wait_for(|state| state.wanted.fault != Some(Fault::Timeout)).await);
    }

    /// A value that changes with each `forget_requests`.
    pub(crate) fn test_id(&self) -> Option<[u8; 8]> {
        *self.test_id.lock()
    }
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
    if wanted.forget_requests {
        *gateway.faults.test_id.lock() = Some(random()?);
    }
    let FaultState { failed_requests, .. } =
        gateway.faults.state.send_replace(FaultState { wanted, failed_requests: 0 });
    Ok(HttpResponse::json(&FaultResponse { failed_requests }))
}
