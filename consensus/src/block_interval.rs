//! Start of the next height: one block interval after this one started, later while there is no work,
//! earlier if other validators have started it.

use std::collections::BTreeMap;

use protocol::keys::PublicKey;
use protocol::units::Round;

use crate::host::Host;
use crate::input::Load;
use crate::machine::Machine;
use crate::timers::TimerKind;

/// Progress from the current height to the next.
#[derive(Debug, Default)]
pub(crate) struct BlockInterval {
    /// The block interval of a busy node (pending transactions or open jobs) is over.
    pub(crate) is_over: bool,
    /// The longer interval of an idle node is over as well.
    pub(crate) is_idle_over: bool,
    /// Number of messages of the next height that came from each of its validators.
    pub(crate) early_messages: BTreeMap<PublicKey, usize>,
}

/// Why the next height may start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StartReason {
    /// The block interval is over, or other validators have started the height.
    Live,
    /// Others have decided it already: this node is behind.
    CatchingUp,
}

impl Machine {
    /// Whether and why the next height may start. This one must be committed; then the block interval
    /// must be over, or validators with more than a third of the power have started the next height, or
    /// its commit certificate is here. So byzantine validators with up to a third of the power cannot
    /// shorten the interval. Which interval applies depends only on this node's own [`Load`].
    pub(crate) fn next_height_due(&mut self) -> Option<StartReason> {
        if self.host.committed != self.host.height {
            return None;
        }
        if self.verify_next_certificate() {
            return Some(StartReason::CatchingUp);
        }
        let interval = &self.host.block_interval;
        let is_over = interval.is_idle_over || (interval.is_over && self.host.load == Load::Busy);
        (is_over || self.host.is_next_started()).then_some(StartReason::Live)
    }

    /// Handles the end of the block interval, or of the rest of the longer one for idle chains. That rest
    /// needs no timer if there is work and this height is committed: the next one starts at once.
    pub(crate) fn on_block_interval(&mut self) {
        let host = &mut self.host;
        if std::mem::replace(&mut host.block_interval.is_over, true) {
            host.block_interval.is_idle_over = true;
            return;
        }
        let rest = host
            .timing
            .idle_interval
            .saturating_sub(host.timing.interval);
        if rest.is_zero() {
            host.block_interval.is_idle_over = true;
        } else if host.load == Load::Idle || host.committed != host.height {
            host.set_timer(TimerKind::BlockInterval, Round::ZERO, rest);
        }
    }
}

impl Host {
    /// Whether validators with more than a third of the power have sent messages of the next height.
    fn is_next_started(&self) -> bool {
        let Some(set) = self.schedule.get(self.height.next()) else {
            return false;
        };
        let early = self.block_interval.early_messages.keys();
        let power = early
            .filter_map(|key| set.power_of(key))
            .fold(0_u64, u64::saturating_add);
        set.is_above_third(power)
    }
}
