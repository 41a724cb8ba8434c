//! The schedule of the event loop's periodic tasks.

use std::task::Context;
use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior};

/// Interval of the most frequent tasks, such as dialling peers.
const TICK: Duration = Duration::from_millis(100);
/// Interval at which a validator compares its recent messages with those of one other.
const REPAIR_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which bans expire, peers are discovered, metrics are updated and changes are stored.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of `status` requests to all peers.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which unused rate limit buckets and negligible peer scores are removed. The
/// proofs that peers belong to validators are checked at the same interval, so an expired one can
/// count for this much longer.
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);

/// A task that has a longer interval than the tick.
#[derive(Clone, Copy, Debug)]
pub(super) enum PeriodicTask {
    Repair,
    Housekeeping,
    Status,
    SilenceCheck,
    Prune,
}

#[derive(Debug)]
pub(super) struct Ticks {
    tick: Interval,
    silence_window: Duration,
    /// The time of the last run of each [`PeriodicTask`].
    last_runs: [Duration; 5],
}

impl Ticks {
    pub(super) fn new(silence_window: Duration) -> Self {
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { tick, silence_window, last_runs: [Duration::ZERO; 5] }
    }

    /// Whether a tick has occurred.
    pub(super) fn poll_tick(&mut self, cx: &mut Context<'_>) -> bool {
        self.tick.poll_tick(cx).is_ready()
    }

    /// Whether the interval of a task has passed since its last run. If so, it counts as run now.
    pub(super) fn take_due(&mut self, task: PeriodicTask, now: Duration) -> bool {
        let interval = match task {
            PeriodicTask::Repair => REPAIR_INTERVAL,
            PeriodicTask::Housekeeping => HOUSEKEEPING_INTERVAL,
            PeriodicTask::Status => STATUS_INTERVAL,
            PeriodicTask::SilenceCheck => self.silence_window,
            PeriodicTask::Prune => PRUNE_INTERVAL,
        };
        let last_run = &mut self.last_runs[task as usize];
        let is_due = now.saturating_sub(*last_run) >= interval;
        if is_due {
            *last_run = now;
        }
        is_due
    }
}
