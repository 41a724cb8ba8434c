//! Decides when the next height starts.
//!
//! Normally it starts one block interval after the current height started, and later if the chain has
//! little to do. The node starts earlier if other validators have already started or decided the next
//! height.
//!
//! An urgent height starts at once, with a token from a small bucket. Every height takes one, and one comes
//! back in each interval. So blocks are no more frequent on average, and a period that is counted in
//! blocks does not end sooner.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Round;

use crate::host::CoreHost;
use crate::input::ChainLoad;
use crate::machine::Machine;
use crate::timers::TimerKind;

/// The tokens of a full bucket: the block that starts a job, the one that decides it, and the one that
/// pays for it.
const BURST_HEIGHTS: u32 = 3;

/// Conditions for starting the next height.
#[derive(Debug, Default)]
pub(crate) struct BlockInterval {
    /// The longest of the intervals that has elapsed since this height started.
    elapsed: Duration,
    /// The interval at whose end the timer fires.
    awaited: Duration,
    /// When the bucket is full again, by the driver's clock.
    refilled_at: Duration,
    has_token: bool,
    /// Number of messages of the next height that came from each of its validators. The keys show
    /// who has started that height; the counts limit the messages that are accepted from each.
    pub(crate) early_messages: BTreeMap<PublicKey, usize>,
}

/// Why the next height may start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StartReason {
    /// The block interval is over, or other validators have started the height.
    Live,
    /// Other validators have already decided the next height: this node is behind.
    CatchingUp,
}

impl Machine {
    /// Returns why the next height may start, or `None` if it may not start yet.
    ///
    /// The current height must be committed. In addition, the block interval must be over, or the next
    /// height must be urgent and have a token, or validators with more than a third of the power must have started the next height, or its
    /// commit certificate must have arrived. So byzantine validators with up to a third of the
    /// power cannot shorten the interval. This node's own [`ChainLoad`] determines which interval
    /// applies.
    pub(crate) fn next_height_due(&mut self) -> Option<StartReason> {
        // The next block can be validated only against the state after this one.
        if self.host.committed != self.host.height {
            return None;
        }
        if self.verify_next_certificate() {
            return Some(StartReason::CatchingUp);
        }
        let host = &self.host;
        let is_early =
            host.block_interval.has_token && host.load == ChainLoad::Urgent(host.height.next());
        (is_early || host.is_interval_over() || host.is_next_started()).then_some(StartReason::Live)
    }
}

impl CoreHost {
    /// Begins the wait for the next height, and takes a token for the one that starts.
    pub(crate) fn restart_block_interval(&mut self) {
        let interval = self.timing.interval;
        // A node that follows others with an empty bucket gets into no debt, or it would stay behind them.
        let missing = (self.block_interval.refilled_at.saturating_sub(self.now))
            .saturating_add(interval)
            .min(interval.saturating_mul(BURST_HEIGHTS));
        let next_token = missing.saturating_sub(interval.saturating_mul(BURST_HEIGHTS - 1));
        // An urgent block is mostly followed by another. An empty one just before that would take its token.
        let awaited = match self.load == ChainLoad::Urgent(self.height) {
            true => interval
                .saturating_add(interval.checked_div(2).unwrap_or_default())
                .min(self.timing.idle_interval.max(interval)),
            false => interval,
        };
        self.block_interval = BlockInterval {
            awaited,
            refilled_at: self.now.saturating_add(missing),
            has_token: next_token.is_zero(),
            ..BlockInterval::default()
        };
        self.set_timer(TimerKind::BlockInterval, Round::ZERO, awaited);
        if !next_token.is_zero() && next_token < awaited {
            self.set_timer(TimerKind::Refill, Round::ZERO, next_token);
        }
    }

    pub(crate) const fn on_refill(&mut self) {
        self.block_interval.has_token = true;
    }

    /// Handles the end of an interval, and waits for that of the next longer one, unless the next height
    /// starts now.
    pub(crate) fn on_block_interval(&mut self) {
        let elapsed = self.block_interval.awaited;
        self.block_interval.elapsed = elapsed;
        let longer = [self.timing.running_interval, self.timing.idle_interval];
        if let Some(awaited) = longer.into_iter().find(|interval| *interval > elapsed)
            && !(self.is_interval_over() && self.committed == self.height)
        {
            self.block_interval.awaited = awaited;
            self.set_timer(TimerKind::BlockInterval, Round::ZERO, awaited.saturating_sub(elapsed));
        }
    }

    fn is_interval_over(&self) -> bool {
        self.block_interval.elapsed >= self.timing.interval_at(self.load)
    }

    /// Whether validators with more than a third of the power have sent messages of the next height.
    fn is_next_started(&self) -> bool {
        let Some(set) = self.schedule.get(self.height.next()) else {
            return false;
        };
        let early = self.block_interval.early_messages.keys();
        let power = early.filter_map(|key| set.power_of(key)).fold(0_u64, u64::saturating_add);
        set.is_above_third(power)
    }
}
