//! An open seat and the claims on it.

use std::collections::BTreeMap;

use palisade_executor::RunOrder;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::{RUN_NS_PER_FUEL, load_work};
use palisade_protocol::params::Lane;

use super::{Intent, WorkerId};
use crate::messages::{LEASE_MS, Ticket};

/// A job that kills its worker must not be passed on to the whole pool.
const CLAIMS_MAX: usize = 3;
/// A claim excludes others for this time, and a multiple of the processor time of load and run.
const EXCLUSIVE_MS_MIN: u64 = 10_000;
const ELAPSED_PER_CPU_TIME: u64 = 2;

#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) renewed_at: u64,
    /// After this time the worker may still finish, but another one may try as well.
    pub(super) exclusive_until: u64,
    pub(super) has_failed: bool,
}

impl Claim {
    pub(super) const fn is_alive(&self, now: u64) -> bool {
        !self.has_failed && now.saturating_sub(self.renewed_at) < LEASE_MS
    }
}

#[derive(Debug)]
pub(super) struct Seat {
    pub(super) order: Box<RunOrder>,
    pub(super) model: Digest,
    pub(super) claims: BTreeMap<WorkerId, Claim>,
    pub(super) opened_at: u64,
    /// When a worker last ran it or could have.
    pub(super) servable_at: u64,
    /// How long its ticket has waited while a worker that could run it was idle.
    pub(super) stalled_ms: u64,
}

impl Seat {
    pub(super) fn new(order: Box<RunOrder>, now: u64) -> Self {
        let (model, claims) = (order.spec.model_root(), BTreeMap::new());
        Self { order, model, claims, opened_at: now, servable_at: now, stalled_ms: 0 }
    }

    pub(super) fn ticket(&self) -> Intent {
        self.ticket_in(self.order.lane)
    }

    pub(super) fn ticket_in(&self, lane: Lane) -> Intent {
        Intent::Publish(lane, Box::new(Ticket { order: (*self.order).clone() }))
    }

    /// Whether a claim excludes further ones.
    pub(super) fn is_held(&self, now: u64) -> bool {
        self.claims.values().any(|claim| claim.is_alive(now) && now < claim.exclusive_until)
    }

    pub(super) fn has_claims_left(&self) -> bool {
        self.claims.len() < CLAIMS_MAX
    }

    pub(super) fn add_claim(&mut self, worker: WorkerId, now: u64) {
        let work = self.order.work.0.saturating_add(load_work(self.order.spec.model.file_bytes).0);
        let cpu_ms = work.saturating_mul(RUN_NS_PER_FUEL) / 1_000_000;
        let allowed_ms =
            cpu_ms.saturating_mul(ELAPSED_PER_CPU_TIME).saturating_add(EXCLUSIVE_MS_MIN);
        let exclusive_until = now.saturating_add(allowed_ms);
        self.claims.insert(worker, Claim { renewed_at: now, exclusive_until, has_failed: false });
    }
}
