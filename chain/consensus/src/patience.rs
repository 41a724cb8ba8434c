//! Gives up early on a first proposal that does not come, while a job waits for the block.
//!
//! The chain's timeout must suit its slowest network. A node that has seen how long heights take can wait
//! for less. Timeouts do not affect safety. Later rounds keep theirs, so too short a wait costs one round.
//! So does a proposal that has come, because its block may be large.

use std::collections::VecDeque;
use std::time::Duration;

use palisade_protocol::units::Round;

use crate::input::ChainLoad;
use crate::machine::Machine;
use crate::timers::TimerKind;

/// Number of heights whose lengths count.
const HEIGHTS_KEPT: usize = 9;
/// The wait, as a multiple of the usual length of a height.
const LENGTHS_WAITED: u32 = 4;
/// The least wait, besides the block interval by which the proposer may start later. A transaction can need
/// this long to cross an ocean to the proposer, and its block to come back.
const CROSSING: Duration = Duration::from_millis(200);
/// The wait is at least this fraction of the chain's timeout, so that members can lengthen both.
const TIMEOUT_DIVISOR: u32 = 10;

#[derive(Debug, Default)]
pub(crate) struct Patience {
    /// Other work keeps the chain's timeout. A new model, for one, fills a slow link at once, and its validator
    /// could not be told from a dead one.
    pub(crate) lacks_jobs: bool,
    /// When this height started; `None` if others had decided it already.
    started: Option<Duration>,
    /// Whether this height has had its timer.
    is_used: bool,
    /// Those of failed rounds count too, or the wait could never adapt to a slower network.
    lengths: VecDeque<Duration>,
}

impl Patience {
    pub(crate) const fn start_height(&mut self, now: Option<Duration>) {
        self.started = now;
        self.is_used = false;
    }

    pub(crate) fn decide(&mut self, now: Duration) {
        self.lengths.extend(self.started.take().map(|started| now.saturating_sub(started)));
        if self.lengths.len() > HEIGHTS_KEPT {
            self.lengths.pop_front();
        }
    }

    /// A length that less than a third of the last heights have exceeded, so that a slow or absent
    /// validator does not set it. `None` until enough are known.
    fn usual_length(&self) -> Option<Duration> {
        let mut lengths = Vec::from(self.lengths.clone());
        lengths.sort_unstable();
        lengths.get(HEIGHTS_KEPT * 2 / 3).copied()
    }
}

impl Machine {
    /// Whether a job waits for this height, and nothing has come from its first proposer.
    ///
    /// Otherwise validators may have started it seconds apart, each at the end of its own long interval.
    fn lacks_first_proposal(&self) -> bool {
        let host = &self.host;
        let is_missing = |proposer| {
            !host.is_own(&proposer)
                && host.pool.proposed_block(proposer, host.height, Round::ZERO).is_none()
        };
        matches!(host.load, ChainLoad::Busy | ChainLoad::Urgent(_))
            && !host.patience.lacks_jobs
            && host.timers.is_running(TimerKind::Propose, Round::ZERO)
            && host.set().is_some_and(|set| is_missing(set.proposer_key(Round::ZERO)))
    }

    pub(crate) fn start_patience(&mut self) {
        if self.host.patience.is_used || !self.lacks_first_proposal() {
            return;
        }
        let host = &mut self.host;
        host.patience.is_used = true;
        let Some(length) = host.patience.usual_length() else { return };
        let share = host.timing.propose.checked_div(TIMEOUT_DIVISOR).unwrap_or_default();
        let least = host.timing.interval.saturating_add(CROSSING).max(share);
        let wait = length.saturating_mul(LENGTHS_WAITED).max(least);
        if wait < host.timing.propose {
            host.set_timer(TimerKind::Patience, Round::ZERO, wait);
        }
    }

    pub(crate) fn on_patience_over(&mut self) {
        if self.lacks_first_proposal() {
            self.host.timers.cancel(TimerKind::Propose, Round::ZERO, &mut self.host.out);
            self.time_out(TimerKind::Propose, Round::ZERO);
        }
    }
}
