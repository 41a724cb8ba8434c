//! Decides when the next height starts.
//!
//! Normally it starts one block interval after the current height started. An idle chain waits for
//! the longer idle interval. The node starts earlier if other validators have already started or
//! decided the next height.

use std::collections::BTreeMap;

use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Round;

use crate::host::CoreHost;
use crate::input::ChainLoad;
use crate::machine::Machine;
use crate::timers::TimerKind;

/// Conditions for starting the next height. They are reset at the start of each height.
#[derive(Debug, Default)]
pub(crate) struct BlockInterval {
    /// Whether the normal block interval has elapsed. This interval applies while there are pending
    /// transactions or open jobs.
    pub(crate) is_over: bool,
    /// Whether the longer interval of an idle chain has elapsed as well.
    pub(crate) is_idle_over: bool,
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
    /// The current height must be committed. In addition, the block interval must be over, or
    /// validators with more than a third of the power must have started the next height, or its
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
        let interval = &self.host.block_interval;
        let is_over =
            interval.is_idle_over || (interval.is_over && self.host.load == ChainLoad::Busy);
        (is_over || self.host.is_next_started()).then_some(StartReason::Live)
    }

    /// Handles the block interval timer. It first fires at the end of the normal interval, and is
    /// then set again for the remainder of the idle interval. The second timer is skipped if the
    /// node is busy and has committed this height, because the next height then starts at once.
    pub(crate) fn on_block_interval(&mut self) {
        let host = &mut self.host;
        let is_second_timer = std::mem::replace(&mut host.block_interval.is_over, true);
        if is_second_timer {
            host.block_interval.is_idle_over = true;
            return;
        }
        let remainder = host.timing.idle_interval.saturating_sub(host.timing.interval);
        if remainder.is_zero() {
            host.block_interval.is_idle_over = true;
        } else if host.load == ChainLoad::Idle || host.committed != host.height {
            host.set_timer(TimerKind::BlockInterval, Round::ZERO, remainder);
        }
    }
}

impl CoreHost {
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
