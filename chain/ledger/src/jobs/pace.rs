//! When jobs need a block at once, and when they need hardly any.
//!
//! While the jobs of a members' chain merely run, blocks come at the
//! [running interval](palisade_protocol::params::Params::running_block_interval). Deadlines are heights, so
//! such a block moves them closer by the blocks that it replaces, and they pass at the same time as before.
//! A block counts for no more than that however late it is, so a halt does not use up any deadline.
//!
//! An open chain stays at its block interval, because it finds a late seat by counting blocks.

use std::collections::BTreeMap;

use palisade_protocol::attestation::{Answer, Support};
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::{Access, RUNNING_BLOCK_INTERVALS};
use palisade_protocol::tx::{Report, SeatStatement};
use palisade_protocol::units::TimeMs;
use palisade_protocol::validators::ValidatorSet;

use super::{JobHead, JobPhase};
use crate::context::ExecutionContext;
use crate::money::InvariantBroken;
use crate::state::State;

/// With more entries than this, reports count as decisive unread.
const ENTRIES_READ_MAX: usize = 256;

fn has_host_news(report: &Report) -> bool {
    report.availability.is_some()
        || !report.models_held.is_empty()
        || report.model_lost.is_some()
        || report.claim_confirmed.is_some()
        || report.model_bytes_max.is_some()
        || report.hosts.is_some()
}

pub(crate) fn only_reveals(report: &Report) -> bool {
    let mut statements = report.entries.iter().map(|entry| entry.statement);
    !has_host_news(report) && statements.all(|it| matches!(it, SeatStatement::RevealTrace(_)))
}

impl State {
    /// Whether a block with these reports would decide a job, call a further validator, or change which
    /// jobs can start. This is advice for consensus, and no rule of the chain.
    pub fn are_decisive<'a>(
        &self,
        reports: impl IntoIterator<Item = (ValidatorId, &'a Report)>,
    ) -> bool {
        let mut tallies = BTreeMap::<JobId, BTreeMap<Answer, Support>>::new();
        let mut entries = 0_usize;
        for (validator, report) in reports {
            entries = entries.saturating_add(report.entries.len());
            if has_host_news(report) || entries > ENTRIES_READ_MAX {
                return true;
            }
            for entry in &report.entries {
                let Some(head) = self.jobs.get(&entry.job) else { continue };
                let Some(seat) = head.seat(&validator).filter(|seat| seat.is_open()) else {
                    continue;
                };
                let answer = match entry.statement {
                    SeatStatement::Attest { answer, .. } => answer,
                    SeatStatement::RevealTrace(_)
                    | SeatStatement::Decline(DeclineReason::Superseded) => continue,
                    SeatStatement::Decline(_) => return true,
                };
                let tally = tallies.entry(entry.job).or_insert_with(|| head.tally());
                let support = tally.entry(answer).or_default();
                *support = support.with(seat.stake);
                if support.reaches(head.threshold(), head.total_stake) || tally.len() > 1 {
                    return true;
                }
            }
        }
        false
    }

    /// Whether all work of the chain is jobs that validators are running, far from their deadlines.
    #[must_use]
    pub fn jobs_merely_run(&self) -> bool {
        let params = self.params();
        // The last blocks before a deadline keep their pace, so that every proposer can include a report.
        let turns = self.starting_set().map_or(0, ValidatorSet::len);
        let near = (self.height().plus(RUNNING_BLOCK_INTERVALS))
            .plus(params.report_blocks())
            .plus(u64::try_from(turns).unwrap_or(u64::MAX));
        let merely_runs = |head: &JobHead| {
            head.phase == JobPhase::Running
                && !head.waits_for_capacity
                && head.due > near
                && head.seats.iter().all(|seat| seat.answer().is_none())
        };
        self.has_protocol(2)
            && params.access == Access::Members
            && self.oldest_running().is_some()
            && !self.head().has_txs
            && self.last_decided_jobs().next().is_none()
            && !self.is_time_lagging()
            && self.live_jobs().all(|job| self.jobs.get(&job).is_some_and(merely_runs))
    }

    /// How many further blocks the next one stands for, if it has this time.
    #[must_use]
    pub fn blocks_replaced_at(&self, time: TimeMs) -> u64 {
        let params = self.params();
        let step = time.saturating_sub(self.head().time_ms).min(params.running_block_interval());
        let replaced =
            step.0.checked_div(params.block_interval_ms.0).unwrap_or(0).saturating_sub(1);
        if replaced > 0 && self.jobs_merely_run() { replaced } else { 0 }
    }
}

/// Moves the deadlines closer by the blocks that this one replaces. It comes before the transactions.
pub(crate) fn count_slow_block(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let replaced = ctx.state.blocks_replaced_at(ctx.block.time_ms);
    if replaced == 0 {
        return Ok(());
    }
    for job in ctx.state.running_jobs() {
        ctx.update_job(job, |head| {
            head.due = head.due.minus(replaced);
            for seat in head.seats.iter_mut().filter(|seat| seat.is_open()) {
                seat.deadline = seat.deadline.minus(replaced);
            }
        })?;
    }
    Ok(())
}
