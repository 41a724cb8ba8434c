//! Handles `Input::Timeout`. Timeouts of a round go to Malachite's core; the machine's own timers
//! go to the module that set them.

use palisade_protocol::units::Round;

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
            | TimerKind::Rebroadcast => self.time_out(id.kind, id.round),
            TimerKind::BlockInterval => self.host.on_block_interval(),
            TimerKind::Refill => self.host.on_refill(),
            TimerKind::Patience => self.on_patience_over(),
            TimerKind::Early(block) => self.release_postponed(block),
            TimerKind::Fetch => self.fetch_missing_blocks(),
            TimerKind::Doppelganger => self.end_doppelganger_check(),
            TimerKind::Sync => self.on_sync_tick(),
        }
    }

    /// Passes a timeout of a round to the core.
    pub(crate) fn time_out(&mut self, kind: TimerKind, round: Round) {
        if kind == TimerKind::Rebroadcast {
            self.host.retry_signatures(round);
        }
        if let Some(timeout) = timeout_of(kind, round) {
            self.step_core(CoreInput::TimeoutElapsed(timeout));
        }
        // The round may be stalled because peers have already decided this height.
        self.request_decided_blocks();
    }
}
