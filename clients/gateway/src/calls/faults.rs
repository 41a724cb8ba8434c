//! [`Faults`]: lets the tests of an application make requests fail, on a local chain only.
//!
//! This module chooses the requests that fail. `injection` makes their errors, and `server::dispatch`
//! delays or drops their responses.

use std::num::NonZeroU64;

use palisade_keystore::format::random;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::watch;
use utoipa::ToSchema;

use crate::shared::error::Result;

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
    /// Returns how many requests the previous fault has affected.
    pub(crate) fn replace(&self, wanted: FaultRequest) -> Result<u64> {
        if wanted.forget_requests {
            *self.test_id.lock() = Some(random()?);
        }
        Ok(self.state.send_replace(FaultState { wanted, failed_requests: 0 }).failed_requests)
    }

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
