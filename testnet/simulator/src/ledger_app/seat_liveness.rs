//! Invariant J8: an honest node that is up and connected misses no seat, and declines none without a
//! simulated cause. With J6 it follows that a job which honest hosts can run gets its result.

use std::collections::BTreeSet;

use palisade_actors::jobs::view::{ChainView, SeatTask};
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::limits::SLACK_BLOCKS_MIN;
use palisade_protocol::tx::{Report, SeatStatement};

use super::cluster_state::ClusterState;
use super::invariants::{CheckResult, ensure};
use crate::app::AppContext;

/// Time after the global stabilisation time (GST), or after its start, in which a node may still be
/// catching up.
const CATCH_UP_MS: u64 = 3_000;
/// Blocks before its deadline that a seat needs for a fetch, a wait for a slot, a run and a report.
/// Two of them can come early, and then give it no time.
const SERVICE_BLOCKS: u64 = 10;

/// The seats that one process of a node must serve.
#[derive(Debug, Default)]
pub(super) struct SeatLiveness {
    covered: BTreeSet<JobId>,
    may_decline: BTreeSet<JobId>,
}

impl SeatLiveness {
    /// Covers the open seats for which the process has enough time.
    pub(super) fn follow(
        &mut self,
        shared: &mut ClusterState,
        cx: &AppContext<'_>,
        view: &ChainView,
    ) {
        let plan = cx.plan;
        let is_connected = (plan.before.loss_permille == 0 && plan.partitions.is_empty())
            || cx.now.ms() >= shared.facts.gst_ms + CATCH_UP_MS;
        if !is_connected || !shared.facts.is_honest(&view.validator) {
            return;
        }
        let earliest = shared.newest.height().plus(SERVICE_BLOCKS);
        for seat in view.seats.iter().filter(|seat| seat.task == SeatTask::Attest) {
            if seat.order.deadline >= earliest && self.covered.insert(seat.order.job) {
                shared.checks.count("honest_seats", 1);
            }
        }
    }

    /// Records that a simulated fault keeps the host from running this job.
    pub(super) fn allow_decline(&mut self, job: JobId) {
        self.may_decline.insert(job);
    }

    pub(super) fn check_declines(&self, report: &Report) -> CheckResult {
        report.entries.iter().try_for_each(|entry| match entry.statement {
            SeatStatement::Decline(reason) if reason != DeclineReason::Superseded => {
                let job = &entry.job;
                ensure(!self.covered.contains(job) || self.may_decline.contains(job), "J8", || {
                    format!("an honest node declines job {job} without a cause: {reason:?}")
                })
            }
            _ => Ok(()),
        })
    }

    /// Checks the misses in a block. One is excused if the builders of the last blocks may have
    /// omitted the report, or lost it in a restart.
    pub(super) fn check_misses(
        &self,
        shared: &mut ClusterState,
        own: &ValidatorId,
        events: &[Event],
    ) -> CheckResult {
        let Some(Event::Block { height, .. }) = events.last() else {
            return Ok(());
        };
        for event in events {
            let Event::Missed { job, validator } = event else {
                continue;
            };
            if validator == own && self.covered.contains(job) {
                let mut last = (0..SLACK_BLOCKS_MIN - 1)
                    .filter_map(|back| shared.facts.block(height.minus(back)));
                let is_excused = last.any(|block| {
                    !shared.facts.is_honest(&block.builder)
                        || block.committed_ms < shared.last_start_ms + CATCH_UP_MS
                });
                ensure(is_excused, "J8", || {
                    format!("{own} misses its seat in job {job} although its honest node is up")
                })?;
                shared.checks.count("honest_seats_excused", 1);
            }
        }
        Ok(())
    }
}
