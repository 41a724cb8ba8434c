//! An open seat, and the workers that have claimed it.

use palisade_executor::RunOrder;
use palisade_protocol::digest::Digest;

use super::{Intent, WorkerId};
use crate::messages::{Ticket, TicketPurpose};

/// A job that kills its worker must not be passed on to the whole pool.
const CLAIMS_MAX: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct SeatClaim {
    pub(super) worker: WorkerId,
    /// Whether the seat was not urgent yet. Otherwise it is not this worker's fault if it is missed.
    pub(super) had_time: bool,
    pub(super) has_failed: bool,
}

#[derive(Debug)]
pub(super) struct OfferedSeat {
    pub(super) order: Box<RunOrder>,
    pub(super) model: Digest,
    /// The oldest first.
    pub(super) claims: Vec<SeatClaim>,
    pub(super) opened_at: u64,
    /// When a worker last ran it or could have.
    pub(super) servable_at: u64,
    /// The earliest time at which its ticket is published again.
    pub(super) publish_at: u64,
    /// Whether it has used half of the time that the chain gives it.
    pub(super) is_urgent: bool,
    pub(super) backups: u8,
}

impl OfferedSeat {
    pub(super) fn new(order: Box<RunOrder>, now: u64) -> Self {
        Self {
            model: order.spec.model_root(),
            order,
            claims: Vec::new(),
            opened_at: now,
            servable_at: now,
            publish_at: now,
            is_urgent: false,
            backups: 0,
        }
    }

    pub(super) fn ticket(&self, purpose: TicketPurpose) -> Intent {
        Intent::Publish(Ticket { order: self.order.clone(), purpose })
    }

    pub(super) fn claim_of(&self, worker: &WorkerId) -> Option<&SeatClaim> {
        self.claims.iter().find(|claim| claim.worker == *worker)
    }

    pub(super) fn has_claims_left(&self) -> bool {
        self.claims.len() < CLAIMS_MAX
    }
}
