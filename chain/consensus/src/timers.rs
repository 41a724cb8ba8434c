//! Consensus timers: the round timeouts of Malachite's core, and the timers of [`crate::Machine`]
//! itself. This module tracks which timers are running. The driver measures the time: it receives
//! `Effect::SetTimer` and reports back when a timer fires.
//!
//! The core's timeouts name a kind and a round, but no height. Each timer therefore carries an
//! epoch, a counter that increases whenever a height starts. A timer that fires after its epoch has
//! ended is ignored.

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_protocol::digest::BlockId;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::params::Params;
use palisade_protocol::units::Round;

use crate::effect::Effect;
use crate::input::ChainLoad;

/// What a timer is for. The timers of Malachite's core come first, because `cancel_core_timers` compares
/// kinds by their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum TimerKind {
    /// No proposal arrived in this round.
    Propose,
    /// The prevotes of this round do not agree.
    Prevote,
    /// The precommits of this round do not agree.
    Precommit,
    /// The height makes no progress, so this node sends its votes again.
    Rebroadcast,
    /// The next height may start.
    BlockInterval,
    /// The next height may start early, if it is urgent.
    Refill,
    /// Somebody waits for this height, and its first proposal has not come in the usual time.
    Patience,
    /// This block arrived with a timestamp too far in the future, and may be voted for now.
    Early(BlockId),
    /// A block did not arrive, and is requested from another peer.
    Fetch,
    /// A tick of block sync.
    Sync,
    /// Nothing was committed for a minute. This ends the doppelganger check, in which a starting
    /// node watches for another host that signs with its key. A node that has no peers and is not a
    /// quorum by itself waits another minute instead.
    Doppelganger,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TimerId {
    /// Starts at [`crate::BootState::epoch`] and increases whenever a height starts.
    pub epoch: u64,
    pub kind: TimerKind,
    /// Zero for kinds without a round. `Doppelganger` uses this field as a sequence number.
    pub round: Round,
}

/// Timeouts and block intervals, from the parameters of the chain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timing {
    /// Timeout for the proposal of round 0.
    pub propose: Duration,
    /// Added to `propose` for each further round.
    pub propose_step: Duration,
    /// Timeout for prevotes and for precommits in round 0, once a quorum has voted but does not agree.
    pub vote: Duration,
    /// Added to `vote` for each further round.
    pub vote_step: Duration,
    /// Time without progress after which this node sends its votes again.
    pub rebroadcast: Duration,
    /// Upper bound of the timeouts above, in any round.
    pub cap: Duration,
    /// Time from the start of one height to the start of the next, while there is work.
    pub interval: Duration,
    /// Replaces `interval` while jobs merely run.
    pub running_interval: Duration,
    /// Replaces `interval` while the chain is idle.
    pub idle_interval: Duration,
}

impl From<&Params> for Timing {
    fn from(params: &Params) -> Self {
        Self {
            propose: Duration::from_millis(params.propose_timeout_ms.0),
            propose_step: Duration::from_millis(params.propose_timeout_step_ms.0),
            vote: Duration::from_millis(params.vote_timeout_ms.0),
            vote_step: Duration::from_millis(params.vote_timeout_step_ms.0),
            rebroadcast: Duration::from_millis(params.rebroadcast_timeout_ms.0),
            cap: Duration::from_millis(params.timeout_max_ms.0),
            interval: Duration::from_millis(params.block_interval_ms.0),
            running_interval: Duration::from_millis(params.running_block_interval().0),
            idle_interval: Duration::from_millis(params.idle_block_interval_ms.0),
        }
    }
}

impl Timing {
    /// Time from the start of one height to the start of the next, unless that starts early.
    pub(crate) const fn interval_at(&self, load: ChainLoad) -> Duration {
        match load {
            ChainLoad::Idle => self.idle_interval,
            ChainLoad::Running => self.running_interval,
            ChainLoad::Busy | ChainLoad::Urgent(_) => self.interval,
        }
    }

    /// The duration of a timeout of the core, at most `cap`. All but `Rebroadcast` grow linearly
    /// with the round.
    pub(crate) fn timeout(&self, kind: TimerKind, round: Round) -> Duration {
        let (base, step) = match kind {
            TimerKind::Propose => (self.propose, self.propose_step),
            TimerKind::Prevote | TimerKind::Precommit => (self.vote, self.vote_step),
            _ => (self.rebroadcast, Duration::ZERO),
        };
        base.saturating_add(step.saturating_mul(round.0)).min(self.cap)
    }
}

/// The running timers of the current epoch.
#[derive(Debug)]
pub(crate) struct RunningTimers {
    epoch: u64,
    running: BTreeSet<(TimerKind, Round)>,
}

impl RunningTimers {
    pub(crate) const fn new(epoch: u64) -> Self {
        Self { epoch, running: BTreeSet::new() }
    }

    const fn id(&self, kind: TimerKind, round: Round) -> TimerId {
        TimerId { epoch: self.epoch, kind, round }
    }

    /// Starts a new epoch and cancels all timers of the old one.
    pub(crate) fn next_epoch(&mut self, out: &mut Vec<Effect>) {
        for (kind, round) in std::mem::take(&mut self.running) {
            out.push(Effect::CancelTimer(self.id(kind, round)));
        }
        self.epoch = self.epoch.saturating_add(1);
    }

    pub(crate) fn set(
        &mut self,
        kind: TimerKind,
        round: Round,
        after: Duration,
        out: &mut Vec<Effect>,
    ) {
        self.running.insert((kind, round));
        out.push(Effect::SetTimer(self.id(kind, round), after));
    }

    pub(crate) fn cancel(&mut self, kind: TimerKind, round: Round, out: &mut Vec<Effect>) {
        if self.running.remove(&(kind, round)) {
            out.push(Effect::CancelTimer(self.id(kind, round)));
        }
    }

    /// Cancels the timers of Malachite's core, but not those of the machine.
    pub(crate) fn cancel_core_timers(&mut self, out: &mut Vec<Effect>) {
        let core: Vec<_> = self
            .running
            .iter()
            .copied()
            .filter(|(kind, _)| *kind <= TimerKind::Rebroadcast)
            .collect();
        for (kind, round) in core {
            self.cancel(kind, round, out);
        }
    }

    pub(crate) fn is_running(&self, kind: TimerKind, round: Round) -> bool {
        self.running.contains(&(kind, round))
    }

    /// Removes a timer that fired. Returns false if it was cancelled or belongs to another epoch.
    pub(crate) fn take_fired(&mut self, id: TimerId) -> bool {
        let is_current = id.epoch == self.epoch || InjectedFault::StaleTimers.is_active();
        is_current && self.running.remove(&(id.kind, id.round))
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;

    use super::*;

    /// If a proposer signs two blocks with future timestamps, the timer of the earlier block must
    /// not release the later block.
    #[test]
    fn two_early_blocks_of_one_round_share_no_timer() {
        let earlier = BlockId(Digest([1; 32]));
        let later = BlockId(Digest([2; 32]));
        let mut timers = RunningTimers::new(7);
        let mut out = Vec::new();
        for (block, after) in [(earlier, 1), (later, 9)] {
            let after = Duration::from_millis(after);
            timers.set(TimerKind::Early(block), Round(0), after, &mut out);
        }
        assert!(timers.take_fired(timers.id(TimerKind::Early(earlier), Round(0))));
        assert!(timers.is_running(TimerKind::Early(later), Round(0)));
    }

    #[test]
    fn a_timer_of_the_last_height_is_ignored() {
        let mut timers = RunningTimers::new(7);
        let mut out = Vec::new();
        timers.set(TimerKind::Propose, Round(0), Duration::from_millis(1), &mut out);
        let Some(Effect::SetTimer(old, _)) = out.first().cloned() else { panic!("no timer") };
        timers.next_epoch(&mut out);
        timers.set(TimerKind::Propose, Round(0), Duration::from_millis(1), &mut out);
        assert!(!timers.take_fired(old), "same kind and round, another height");
        assert!(timers.take_fired(TimerId { epoch: 8, ..old }));
        assert!(!timers.take_fired(TimerId { epoch: 8, ..old }), "fires once");
    }

    #[test]
    fn timeouts_grow_to_the_cap() {
        let timing = Timing::from(&Params::local());
        assert_eq!(timing.timeout(TimerKind::Propose, Round(2)), Duration::from_millis(700));
        assert_eq!(timing.timeout(TimerKind::Prevote, Round(u32::MAX)), timing.cap);
    }
}
