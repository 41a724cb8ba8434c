//! Upgrades. The state names the protocol of its next block, and the last block before an upgrade changes
//! that number. So the rules of a block never depend on when an operator has changed the binary: an old
//! release cannot execute the new blocks, and a new one cannot apply its rules early.

use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use palisade_protocol::events::Event;
use palisade_protocol::governance::{Action, ComingUpgrade, ProposalState, Upgrade};
use palisade_protocol::units::{Height, Round};

use crate::PROTOCOL_VERSION;
use crate::context::{BlockContext, ExecutionContext};
use crate::error::BlockInvalid;
use crate::layout::SingletonKey;
use crate::money::InvariantBroken;
use crate::state::State;

impl State {
    /// Version of the rules of the next block. While a block is executed, that is its own.
    #[must_use]
    pub fn protocol(&self) -> u32 {
        self.governance.get(&SingletonKey).map_or(0, |row| row.protocol)
    }

    /// Whether the rules that came with this version apply.
    pub(crate) fn has_protocol(&self, version: u32) -> bool {
        self.protocol() >= version
    }

    /// Whether this release cannot execute the next block.
    #[must_use]
    pub fn needs_newer_release(&self) -> bool {
        self.protocol() > PROTOCOL_VERSION
    }

    /// The upgrade that a proposal has scheduled, until its rules apply.
    #[must_use]
    pub fn pending_upgrade(&self) -> Option<Upgrade> {
        self.governance().upgrade.filter(|upgrade| upgrade.protocol > self.protocol())
    }

    /// The upgrade for which operators must prepare: the pending one, or else one that has passed and waits
    /// for its timelock.
    #[must_use]
    pub fn coming_upgrade(&self) -> Option<ComingUpgrade> {
        let by_height = |upgrade| ComingUpgrade { upgrade, time_ms: None };
        let passed = self.open_proposals().filter(|(_, row)| row.state == ProposalState::Scheduled);
        let passed = passed.filter_map(|(_, row)| {
            let executed = self.height().max(row.due.height);
            let coming = match &row.action {
                Action::ScheduleUpgrade(upgrade) if upgrade.height > executed => {
                    by_height(upgrade.clone())
                }
                Action::ScheduleTimedUpgrade { time_ms, release } => {
                    ComingUpgrade { upgrade: release.at(executed.next()), time_ms: Some(*time_ms) }
                }
                _ => return None,
            };
            Some((row.due.time_ms, coming))
        });
        let first_passed = || passed.min_by_key(|(due, _)| *due).map(|(_, coming)| coming);
        self.pending_upgrade().map(by_height).or_else(first_passed)
    }

    /// This state after some empty blocks that nobody has signed. If this release has a newer protocol, the
    /// first block ends the old one. It lets an operator try a release, and is no rule of the chain.
    ///
    /// # Errors
    /// [`BlockInvalid`] if a block fails or an invariant is broken, which indicates a bug.
    pub fn rehearse_upgrade(&self, blocks: u64) -> Result<Self, BlockInvalid> {
        let mut state = self.clone();
        if state.needs_newer_release() {
            return Err(BlockInvalid::Protocol(state.protocol()));
        }
        let upgrade = (state.protocol() < PROTOCOL_VERSION).then(|| Upgrade {
            height: state.height().plus(2),
            protocol: PROTOCOL_VERSION,
            binary_hashes: Vec::new(),
            conformance: CONFORMANCE_DIGEST,
        });
        state.update_governance(|row| row.upgrade = upgrade);
        for _ in 0..blocks {
            let head = state.head();
            let round = Round::ZERO;
            let roster = state.roster(head.height.next());
            let builder = roster.and_then(|roster| Some(roster.proposer(round)?.id));
            let block = BlockContext {
                height: head.height.next(),
                time_ms: head.time_ms.saturating_add(state.params().idle_block_interval_ms),
                id: BlockId(sha256(head.block.as_ref())),
                builder: builder.ok_or_else(|| InvariantBroken("no proposer".to_owned()))?,
                round,
            };
            state = state.apply_checked(block, &[])?.state;
        }
        state.check_invariants()?;
        Ok(state)
    }

    pub(crate) fn upgrade_at(&self, height: Height) -> Option<Upgrade> {
        self.pending_upgrade().filter(|upgrade| upgrade.height == height)
    }
}

/// The last step of the last block before an upgrade.
pub(crate) fn begin_upgrade(ctx: &mut ExecutionContext) {
    if let Some(Upgrade { protocol, conformance, .. }) =
        ctx.state.upgrade_at(ctx.block.height.next())
    {
        ctx.state.update_governance(|row| {
            row.protocol = protocol;
            row.conformance = conformance;
        });
        ctx.emit(Event::Upgraded { protocol });
    }
}
