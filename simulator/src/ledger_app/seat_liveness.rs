//! Invariant J8: an honest node that is up and connected sends the commits and reveals of its
//! committee seats in time.
//!
//! Each node process tracks the seats that it can be expected to serve. When a job ends, a tracked
//! seat that missed a message is a violation, unless a simulated fault explains the miss.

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

/// Time after the global stabilisation time (GST) in which nodes may still be catching up.
const CATCH_UP_MS: u64 = 3_000;
/// Blocks that a restarted node needs to serve a seat: download, run, and have the commit included.
const RESTART_BLOCKS: u64 = 4;

/// The transactions with which a seat can respond in the commit window.
const COMMIT_PHASE_KINDS: [TxKind; 3] =
    [TxKind::CommitResult, TxKind::Decline, TxKind::InputUnavailable];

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
    /// Tracks a seat that was assigned while the process was running.
    pub(super) fn seat_assigned(
        &mut self,
        shared: &ClusterState,
        cx: &Context<'_>,
        order: &RunOrder,
    ) {
        if is_expected_to_serve(shared, cx) {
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
        let blocks_left = closes.0.saturating_sub(shared.newest.height().0);
        let awaits_reveal_window = order.committed.is_some() && order.reveal_closes.is_none();
        if is_expected_to_serve(shared, cx)
            && (awaits_reveal_window || blocks_left >= RESTART_BLOCKS)
        {
            self.seats.insert(order.seat);
        }
    }

    pub(super) fn record_host_failure(&mut self, seat: SeatRef, height: Height) {
        self.host_failures.insert(seat, height);
    }

    /// Records that the process has submitted a transaction for a seat.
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
        let has_ended = |seat: &SeatRef| {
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
        let ended: Vec<SeatRef> =
            self.seats.iter().filter(|seat| has_ended(seat)).copied().collect();
        for seat in ended {
            self.seats.remove(&seat);
            let excused = self.check_seat(shared, state, &seat)?;
            shared.checks.count("honest_seats", 1);
            shared.checks.count("honest_seats_excused", u64::from(excused));
        }
        Ok(())
    }

    /// Checks a seat of an ended job. Returns true if it missed a message for an accepted reason,
    /// and false if it missed none. Any other miss violates J8.
    fn check_seat(
        &self,
        shared: &ClusterState,
        state: &State,
        seat: &SeatRef,
    ) -> Result<bool, Violation> {
        let (Some(row), Some(head)) = (state.seats.get(seat), state.jobs.get(&seat.job)) else {
            return Ok(false);
        };
        let reveals_were_due = matches!(
            head.phase,
            Phase::Settled
                | Phase::Resolved
                | Phase::Ambiguous
                | Phase::Failed(FailCode::NoQuorum | FailCode::CohortFrozen)
        );
        let missed = match row.state {
            SeatState::Open => Some(("commits", false, &COMMIT_PHASE_KINDS[..])),
            SeatState::Committed(_) if reveals_were_due => {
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
            format!("seat {number} of job {job} never {action} although its honest node is up")
        })?;
        Ok(true)
    }

    /// Whether the seat's run failed or hung, or all sandbox slots hung, within the last
    /// `RESTART_BLOCKS` blocks. Such a failure excuses only a missing reveal: a seat that has not
    /// committed yet must decline in time instead.
    fn has_host_failed(&self, seat: &SeatRef, now: Height) -> bool {
        let last = self.host_failures.get(seat);
        last.is_some_and(|last| last.plus(RESTART_BLOCKS) >= now)
    }

    /// Whether any node has started or restarted since the message was sent. That node lacks the
    /// message, and it may propose all blocks of the window: mempools are not stored, and unlike a
    /// real node, a simulated one does not rebroadcast its transactions.
    fn may_be_lost(&self, shared: &ClusterState, seat: &SeatRef, kind: TxKind) -> bool {
        let sent = self.sent.get(&(*seat, kind));
        sent.is_some_and(|sent| shared.last_start_ms >= *sent)
    }
}

/// Whether the node is honest and can be assumed to be up to date: either the run loses no
/// messages, or `CATCH_UP_MS` have passed since GST.
fn is_expected_to_serve(shared: &ClusterState, cx: &Context<'_>) -> bool {
    let plan = cx.plan;
    let has_reliable_links = plan.before.loss_permille == 0 && plan.partitions.is_empty();
    let honest = shared.facts.is_honest_member(plan.member_of(cx.node));
    honest && (has_reliable_links || cx.now.ms() >= shared.facts.gst_ms + CATCH_UP_MS)
}
