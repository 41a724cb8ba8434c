//! State machine of one seat. See [`super::workflow`] for a diagram. Pure.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::digest::Digest;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::Lane;
use palisade_protocol::tx::SeatStatement;
use palisade_protocol::units::Height;

use super::view::{SeatTask, SeatView};
use crate::blob_fetch::Artifact;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SeatStage {
    /// Nothing is in progress, and nothing is known.
    Idle,
    Fetching,
    /// The run waits for a sandbox slot.
    Queued,
    Running,
    /// Storage is writing the attestation, or reading it.
    Storing,
    /// The attestation is durable.
    Attested {
        answer: Answer,
        seal: Digest,
        trace: Trace,
    },
    Declined(DeclineReason),
}

#[derive(Clone, Debug)]
pub(super) struct Assignment {
    /// The seat in the newest state.
    pub(super) seat: SeatView,
    pub(super) stage: SeatStage,
    /// What the newest report says about the seat.
    pub(super) reported: Option<SeatStatement>,
}

impl Assignment {
    /// This seat in a newer state. Slow blocks move its deadline closer, and so the end of the wait for its
    /// input.
    pub(super) fn with_view(self, seat: SeatView) -> Self {
        let closer = self.seat.order.deadline.0.saturating_sub(seat.order.deadline.0);
        let input_due = seat.input_due.min(self.seat.input_due.minus(closer));
        Self { seat: SeatView { input_due, ..seat }, ..self }
    }

    pub(super) fn files(&self) -> [Artifact; 2] {
        let order = &self.seat.order;
        let input = Artifact::Input { job: order.job, root: order.spec.input_root() };
        [Artifact::Model(order.spec.model_root()), input]
    }

    /// Whether the seat has no result yet, and still tries to get one.
    pub(super) const fn is_working(&self) -> bool {
        matches!(self.stage, SeatStage::Fetching | SeatStage::Queued | SeatStage::Running)
    }

    /// Whether a report should wait a moment for this seat.
    pub(super) fn is_about_to_finish(&self) -> bool {
        self.stage == SeatStage::Storing || self.is_working() && self.seat.order.lane == Lane::Short
    }

    pub(super) fn is_its_turn_to_reveal(&self, height: Height) -> bool {
        match self.seat.task {
            SeatTask::Reveal { from } => height >= from,
            // A deliberate bug, which only the simulator enables to test its invariant checks.
            SeatTask::Wait => InjectedFault::EarlyTrace.is_active(),
            SeatTask::Attest | SeatTask::SignOff => false,
        }
    }

    /// Whether the seat is still working although its deadline is only `report_blocks` away. It is then
    /// declined, so that it is no miss even if builders omit the report.
    pub(super) fn must_give_up(&self, height: Height, report_blocks: u64) -> bool {
        self.is_working() && height.plus(report_blocks) >= self.seat.order.deadline
    }

    /// What this node has to say about the seat that the chain does not show yet.
    pub(super) fn statement(&self, height: Height) -> Option<SeatStatement> {
        match (self.seat.task, self.stage) {
            (SeatTask::Attest, SeatStage::Attested { answer, seal, .. }) => {
                Some(SeatStatement::Attest { answer, seal })
            }
            (SeatTask::Attest, SeatStage::Declined(reason)) => Some(SeatStatement::Decline(reason)),
            (SeatTask::SignOff, _) => Some(SeatStatement::Decline(DeclineReason::Superseded)),
            (_, SeatStage::Attested { trace, .. }) if self.is_its_turn_to_reveal(height) => {
                Some(SeatStatement::RevealTrace(trace))
            }
            _ => None,
        }
    }
}
