//! Invariant J8: an honest node that is up and connected sends the messages of its seats in time.

use std::collections::{BTreeMap, BTreeSet};

use actors::execution::workflow::RunOrder;
use ledger::State;
use ledger::execution::SeatState;
use ledger::jobs::Phase;
use protocol::events::{Event, FailCode};
use protocol::job::SeatRef;
use protocol::tx::TxKind;
use protocol::units::Height;

use super::cluster_state::ClusterState;
use super::invariants::{CheckResult, ensure};
use crate::app::{Context, Violation};

/// Time after GST in which nodes may still catch up.
const CATCH_UP_MS: u64 = 3_000;
/// Blocks that a restarted node needs to serve a seat: download, run, and have the commit included.
const RESTART_BLOCKS: u64 = 4;

/// The messages of a seat before its commit is on the chain.
const BEFORE_COMMIT: [TxKind; 3] = [
    TxKind::CommitResult,
    TxKind::Decline,
    TxKind::InputUnavailable,
];

/// The seats whose messages this process must send.
#[derive(Debug, Default)]
pub(super) struct SeatLiveness {
    seats: BTreeSet<SeatRef>,
    /// The last height at which a run of the seat failed, or hanging runs occupied all slots.
    host_failures: BTreeMap<SeatRef, Height>,
    /// When a seat first sent a message of each kind, in milliseconds.
    sent: BTreeMap<(SeatRef, TxKind), u64>,
}

impl SeatLiveness {
    /// The seat was assigned while the node was up.
    pub(super) fn seat_assigned(
        &mut self,
        shared: &ClusterState,
        cx: &Context<'_>,
        order: &RunOrder,
    ) {
        if is_reachable(shared, cx) {
            self.seats.insert(order.seat);
        }
    }

    /// Tracks a seat that was open when the process started, if the process has time to send its next message.
    pub(super) fn seat_resumed(
        &mut self,
        shared: &ClusterState,
        cx: &Context<'_>,
        order: &RunOrder,
    ) {
        let closes = order.reveal_closes.unwrap_or(order.commit_closes);
        let left = closes.0.saturating_sub(shared.newest.height().0);
        let waits = order.committed.is_some() && order.reveal_closes.is_none();
        if is_reachable(shared, cx) && (waits || left >= RESTART_BLOCKS) {
            self.seats.insert(order.seat);
        }
    }

    pub(super) fn record_host_failure(&mut self, seat: SeatRef, height: Height) {
        self.host_failures.insert(seat, height);
    }

    /// A message of the seat has been submitted.
    pub(super) fn message_sent(&mut self, cx: &Context<'_>, seat: SeatRef, kind: TxKind) {
        self.sent.entry((seat, kind)).or_insert(cx.now.ms());
    }

    /// Checks the seats of the jobs that ended in a block.
    pub(super) fn check_ended_jobs(
        &mut self,
        shared: &mut ClusterState,
        state: &State,
        events: &[Event],
    ) -> CheckResult {
        let over = |seat: &SeatRef| {
            events.iter().any(|event| {
                let ends = matches!(
                    event,
                    Event::Settled { .. }
                        | Event::Resolved { .. }
                        | Event::Ambiguous { .. }
                        | Event::Expired { .. }
                        | Event::Failed { .. }
                );
                ends && event.job() == Some(seat.job)
            })
        };
        let ended: Vec<SeatRef> = self
            .seats
            .iter()
            .filter(|seat| over(seat))
            .copied()
            .collect();
        for seat in ended {
            self.seats.remove(&seat);
            let excused = self.is_excused(shared, state, &seat)?;
            shared.checks.count("honest_seats", 1);
            shared
                .checks
                .count("honest_seats_excused", u64::from(excused));
        }
        Ok(())
    }

    /// Whether the seat missed a message for an accepted reason.
    fn is_excused(
        &self,
        shared: &ClusterState,
        state: &State,
        seat: &SeatRef,
    ) -> Result<bool, Violation> {
        let (Some(row), Some(head)) = (state.seats.get(seat), state.jobs.get(&seat.job)) else {
            return Ok(false);
        };
        let revealing = matches!(
            head.phase,
            Phase::Settled
                | Phase::Resolved
                | Phase::Ambiguous
                | Phase::Failed(FailCode::NoQuorum | FailCode::CohortFrozen)
        );
        let missed = match row.state {
            SeatState::Open => Some(("commits", false, &BEFORE_COMMIT[..])),
            SeatState::Committed(_) if revealing => {
                Some(("reveals", true, &[TxKind::RevealResult][..]))
            }
            _ => None,
        };
        let Some((action, is_committed, kinds)) = missed else {
            return Ok(false);
        };
        let host_failed = is_committed && self.has_host_failed(seat, state.height());
        let mut kinds = kinds.iter();
        let excused = host_failed || kinds.any(|kind| self.may_be_lost(shared, seat, *kind));
        ensure(excused, "J8", || {
            let (number, job) = (seat.seat, seat.job);
            format!("seat {number} of job {job} is honest and up and never {action}")
        })?;
        Ok(true)
    }

    /// Whether the host failed recently or had no free slot. This excuses a missing reveal only: before its
    /// commit, a seat must decline in time.
    fn has_host_failed(&self, seat: &SeatRef, now: Height) -> bool {
        let last = self.host_failures.get(seat);
        last.is_some_and(|last| last.plus(RESTART_BLOCKS) >= now)
    }

    /// Whether a process has started since the message was sent. Messages are gossiped once and mempools are
    /// not stored, so such a process lacks the message, and it may propose all blocks of the window.
    fn may_be_lost(&self, shared: &ClusterState, seat: &SeatRef, kind: TxKind) -> bool {
        let sent = self.sent.get(&(*seat, kind));
        sent.is_some_and(|sent| shared.last_start_ms >= *sent)
    }
}

/// Whether the node is honest, connected and up to date.
fn is_reachable(shared: &ClusterState, cx: &Context<'_>) -> bool {
    let plan = cx.plan;
    let calm = plan.before.loss_permille == 0 && plan.partitions.is_empty();
    let honest = shared.facts.is_honest_member(plan.member_of(cx.node));
    honest && (calm || cx.now.ms() >= shared.facts.gst_ms + CATCH_UP_MS)
}
