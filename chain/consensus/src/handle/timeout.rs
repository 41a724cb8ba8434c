//! Handles `Input::Timeout`. Timeouts of a round go to Malachite's core; the machine's own timers
//! go to the module that set them.

use crate::context::CoreInput;
use crate::core_effects::timeout_of;
use crate::machine::Machine;
use crate::timers::{TimerId, TimerKind};

impl Machine {
    pub(crate) fn on_timeout(&mut self, id: TimerId) {
        if !self.host.timers.take_fired(id) {
            return;
        }
        match id.kind {
            // The core keeps this timer after its decision. If the block interval is longer, every node
            // would exchange all votes with every other at each height. Peers that lack votes ask for them.
            TimerKind::Rebroadcast if self.host.is_decided() => self.request_decided_blocks(),
            TimerKind::Propose
            | TimerKind::Prevote
            | TimerKind::Precommit
            | TimerKind::Rebroadcast => {
                if id.kind == TimerKind::Rebroadcast {
                    self.host.retry_signatures(id.round);
                }
                if let Some(timeout) = timeout_of(id.kind, id.round) {
                    self.step_core(CoreInput::TimeoutElapsed(timeout));
                }
                // The round may be stalled because peers have already decided this height.
                self.request_decided_blocks();
            }
            TimerKind::BlockInterval => self.on_block_interval(),
            TimerKind::Early(block) => self.release_postponed(block),
            TimerKind::Fetch => self.fetch_missing_blocks(),
            TimerKind::Doppelganger => self.end_doppelganger_check(),
            TimerKind::Sync => self.on_sync_tick(),
        }
    }
}
