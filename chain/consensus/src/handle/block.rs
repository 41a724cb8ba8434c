//! Handles the inputs `Block`, `Built` and `Verdict`: fetches proposed blocks, has the driver
//! validate them, and passes the results to Malachite's core.
//!
//! [`crate::pending_blocks`] shows the states that a block goes through. A block *has a quorum* if
//! it has a polka (prevotes of more than two thirds of the power) or a commit certificate.

use std::sync::Arc;
use std::time::Duration;

use arc_malachitebft_core_consensus::{LocallyProposedValue, ProposedValue};
use arc_malachitebft_core_types::{Validity, ValueOrigin};
use palisade_protocol::block::{Header, is_block_with_id};
use palisade_protocol::digest::BlockId;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::units::{Height, Round};

use crate::context::{CoreAddress, CoreHeight, CoreInput, CoreValue, core_round, our_round};
use crate::effect::{Effect, Halt};
use crate::input::BlockValidity;
use crate::limits::{BLOCK_AHEAD_MS_MAX, BLOCK_RETRY_MS};
use crate::machine::Machine;
use crate::pending_blocks::{BlockStatus, PendingBlock, ProposalInfo};
use crate::timers::TimerKind;
use crate::wal::ConsensusRecord;

impl Machine {
    /// Requests a missing block from peers, unless [`Machine::should_process`] rules it out.
    pub(crate) fn fetch_block(&mut self, height: Height, id: BlockId) {
        let pending = self.host.blocks.get(height, id);
        if pending.is_none_or(|pending| pending.status != BlockStatus::Missing)
            || !self.should_process(height, id)
        {
            return;
        }
        let host = &mut self.host;
        let earlier_requests = host.blocks.count_request(height, id);
        let announcer = host.blocks.next_peer(height, id);
        // All peers that announced a block may withhold it, so retries also go to another peer.
        let fallback = if earlier_requests == 0 && announcer.is_some() {
            None
        } else {
            host.sync.any_peer(earlier_requests)
        };
        let fallback = fallback.filter(|peer| Some(peer) != announcer.as_ref());
        for peer in [announcer, fallback].into_iter().flatten() {
            host.out.push(Effect::FetchBlock { id, peer });
        }
        self.schedule_fetch_retry();
    }

    /// Starts the timer after which missing blocks are requested again, unless it is running.
    pub(crate) fn schedule_fetch_retry(&mut self) {
        if !self.host.timers.is_running(TimerKind::Fetch, Round::ZERO) {
            let after = Duration::from_millis(BLOCK_RETRY_MS);
            self.host.set_timer(TimerKind::Fetch, Round::ZERO, after);
        }
    }

    pub(crate) fn fetch_missing_blocks(&mut self) {
        for height in [self.host.height, self.host.height.next()] {
            for id in self.host.blocks.with_status(height, BlockStatus::Missing) {
                self.fetch_block(height, id);
            }
        }
    }

    /// Stores the bytes of a received block and requests its validation, if the block is wanted.
    pub(crate) fn on_block(&mut self, id: BlockId, block: Arc<[u8]>) {
        let current = self.host.height;
        let height = [current, current.next()]
            .into_iter()
            .find(|height| self.host.blocks.get(*height, id).is_some());
        let Some(height) = height.filter(|height| self.should_keep(*height, id)) else {
            return;
        };
        // A node drops wrong bytes and penalizes their sender before they get here, but the machine
        // does not rely on its driver for that. The first few retries are immediate; later ones
        // wait, so that wrong answers cause no request flood.
        if !is_block_with_id(&block, &id) {
            return if self.host.blocks.must_delay_request(height, id) {
                self.schedule_fetch_retry();
            } else {
                self.fetch_block(height, id);
            };
        }
        self.host.blocks.store_bytes(height, id, block);
        self.validate_new_blocks();
    }

    /// Proposes the block that the driver has built, unless its round is over.
    pub(crate) fn on_built(&mut self, height: Height, round: Round, id: BlockId, block: Arc<[u8]>) {
        if height != self.host.height || round != self.round() || self.host.is_decided() {
            return;
        }
        let Some(proposer) = self.host.key else {
            return;
        };
        if !is_block_with_id(&block, &id) {
            return self.host.halt(Halt::Invariant("the built block does not match its id"));
        }
        self.record_proposal(height, id, ProposalInfo { round, pol_round: None, proposer });
        self.host.blocks.store_bytes(height, id, block);
        let Some(pending) = self.host.blocks.get_mut(height, id) else {
            return;
        };
        pending.status = BlockStatus::Validated(Validity::Valid);
        // The block is logged before the proposal that names it, so that this node can still serve
        // it after a crash.
        self.log_block(height, id);
        let height = CoreHeight(height);
        let round = core_round(Some(round));
        self.step_core(CoreInput::Propose(LocallyProposedValue::new(height, round, CoreValue(id))));
    }

    /// Requests validation of the new blocks of this height.
    ///
    /// A block that was built for a later round waits until that round, unless it has a quorum. The
    /// ledger counts all earlier rounds as missed turns, so a proposer could otherwise have honest
    /// validators jailed by naming a later round.
    pub(crate) fn validate_new_blocks(&mut self) {
        let height = self.host.height;
        let round = self.round();
        if self.host.is_decided() {
            return;
        }
        for id in self.host.blocks.with_status(height, BlockStatus::New) {
            if !self.should_process(height, id) {
                continue;
            }
            let Some(pending) = self.host.blocks.get_mut(height, id) else {
                continue;
            };
            // A block whose header does not decode has no round to wait for.
            if let Some(block) = pending.block.clone()
                && (pending.has_quorum()
                    || Header::of_block(&block).is_none_or(|header| header.build_round <= round))
            {
                pending.status = BlockStatus::Validating;
                self.host.out.push(Effect::Validate { height, id, block });
            }
        }
    }

    /// Handles the result of a block's validation. A valid block whose timestamp is too far in the
    /// future is postponed.
    pub(crate) fn on_verdict(&mut self, height: Height, id: BlockId, verdict: BlockValidity) {
        if height != self.host.height || self.host.is_decided() {
            return;
        }
        let Some(pending) = self.host.blocks.get_mut(height, id) else {
            return;
        };
        // The verdict is stale: the height was restarted, or the block was evicted and announced
        // again.
        if pending.status != BlockStatus::Validating {
            return;
        }
        match verdict {
            BlockValidity::Invalid => {
                self.refuse_proposer(id);
                self.finish_validation(id, Validity::Invalid);
            }
            // Clocks differ, so an early block is delayed and never called invalid. With a quorum
            // it is not even delayed, or a node with a slow clock would fall behind.
            BlockValidity::Valid { early_by_ms }
                if early_by_ms > BLOCK_AHEAD_MS_MAX && !pending.has_quorum() =>
            {
                pending.status = BlockStatus::Postponed;
                let round = round_of(pending);
                let after = Duration::from_millis(early_by_ms.saturating_sub(BLOCK_AHEAD_MS_MAX));
                self.host.set_timer(TimerKind::Early(id), round, after);
            }
            BlockValidity::Valid { .. } => self.finish_validation(id, Validity::Valid),
        }
    }

    /// Passes a postponed block to the core, once the local clock is close enough to its timestamp
    /// or it has a quorum.
    pub(crate) fn release_postponed(&mut self, id: BlockId) {
        let pending = self.host.blocks.get(self.host.height, id);
        if pending.is_some_and(|pending| pending.status == BlockStatus::Postponed) {
            self.finish_validation(id, Validity::Valid);
        }
    }

    /// Passes the result of a block's validation to the core, after logging the block if it is
    /// valid. Halts if an invalid block has a commit certificate.
    pub(crate) fn finish_validation(&mut self, id: BlockId, validity: Validity) {
        let height = self.host.height;
        let Some(pending) = self.host.blocks.get_mut(height, id) else {
            return;
        };
        pending.status = BlockStatus::Validated(validity);
        // This node's ledger differs from that of the quorum, so it cannot follow the chain any
        // further.
        if validity.is_invalid() && pending.commit_round.is_some() {
            return self.host.halt(Halt::CertifiedInvalid { height, block: id });
        }
        let Some(value) = self.proposed_value(id, validity) else {
            return;
        };
        // A certified block is reported as synced, which exempts it from the core's limit of values
        // per round.
        let origin = match self.host.blocks.get(height, id).and_then(|pending| pending.commit_round)
        {
            Some(_) => ValueOrigin::Sync,
            None => ValueOrigin::Consensus,
        };
        if validity.is_valid() {
            self.log_block(height, id);
        }
        self.step_core(CoreInput::ProposedValue(value, origin));
    }

    fn proposed_value(
        &self,
        id: BlockId,
        validity: Validity,
    ) -> Option<ProposedValue<crate::context::Ctx>> {
        let height = self.host.height;
        let pending = self.host.blocks.get(height, id)?;
        let round = round_of(pending);
        let proposer = self.host.set()?.proposer_key(round);
        Some(ProposedValue {
            height: CoreHeight(height),
            round: core_round(Some(round)),
            valid_round: core_round(pending.proposal.and_then(|proposal| proposal.pol_round)),
            proposer: CoreAddress(Some(proposer)),
            value: CoreValue(id),
            validity,
        })
    }

    /// Appends a block to the write-ahead log, unless the log already holds it.
    fn log_block(&mut self, height: Height, id: BlockId) {
        let Some(pending) = self.host.blocks.get_mut(height, id) else {
            return;
        };
        if InjectedFault::BlockNotLogged.is_active() {
            return;
        }
        if !pending.is_logged
            && let Some(block) = pending.block.clone()
        {
            pending.is_logged = true;
            self.host.wal.append(ConsensusRecord::Block { height, id, block });
        }
    }

    /// Marks the blocks for which the core holds a polka certificate, even if their proposal never
    /// arrived, and fetches or validates each newly marked block.
    pub(crate) fn mark_blocks_with_polka(&mut self) {
        let height = self.host.height;
        let polkas: Vec<(BlockId, Round)> = self
            .core
            .driver
            .polka_certificates()
            .iter()
            .filter(|polka| polka.height.0 == height)
            .filter_map(|polka| Some((polka.value_id, our_round(polka.round)?)))
            .collect();
        let is_decided = self.host.is_decided();
        for (id, round) in polkas {
            let Some(pending) = self.host.blocks.entry(height, id) else {
                continue;
            };
            if pending.polka_round.replace(round).is_some() || is_decided {
                continue;
            }
            self.resume_block(id);
        }
    }
}

/// The round with which a block is reported to the core: that of its commit certificate, else of
/// its proposal, else of its polka.
fn round_of(pending: &PendingBlock) -> Round {
    let proposed = pending.proposal.map(|proposal| proposal.round);
    let round = pending.commit_round.or(proposed).or(pending.polka_round);
    round.unwrap_or_default()
}
