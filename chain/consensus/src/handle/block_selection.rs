//! Decides which proposed blocks are fetched and validated.
//!
//! A proposal costs its signer nothing, but fetching and validating its block costs every node up
//! to a mebibyte of traffic and the time to execute it. So a node processes only blocks that it can
//! vote for now, and blocks with a quorum (a polka or a commit certificate). After a proposer sends
//! an invalid block, its other blocks at this height are ignored unless they have a quorum.

use palisade_protocol::digest::BlockId;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Vote, VoteKind};

use crate::machine::Machine;
use crate::pending_blocks::BlockStatus;

impl Machine {
    /// Whether a block is to be fetched and validated now.
    pub(crate) fn should_process(&self, height: Height, id: BlockId) -> bool {
        let pending = self.host.blocks.get(height, id);
        pending.is_some_and(|pending| pending.has_quorum())
            || self.is_proposed(height, id, self.round_at(height))
            || InjectedFault::UnprovedProposal.is_active()
    }

    /// Whether the bytes of a received block are kept. They are if the block is processed now, or
    /// is proposed in the next round.
    pub(crate) fn should_keep(&self, height: Height, id: BlockId) -> bool {
        let next = self.round_at(height).saturating_add(Round(1));
        self.should_process(height, id) || self.is_proposed(height, id, next)
    }

    /// The current round of `height`; zero for a height that has not started.
    fn round_at(&self, height: Height) -> Round {
        if height == self.host.height { self.round() } else { Round::ZERO }
    }

    /// Whether the block is proposed in this round, by a proposer without an invalid block at this height.
    fn is_proposed(&self, height: Height, id: BlockId, round: Round) -> bool {
        let Some(set) = self.host.schedule.get(height) else {
            return false;
        };
        let proposer = set.proposer_key(round);
        if self.host.refused_signers.contains(&proposer) {
            return false;
        }
        let pending = self.host.blocks.get(height, id);
        let proposal = pending.and_then(|pending| pending.proposal);
        // A pending block records only its first proposal; the pool has those of later rounds.
        proposal.is_some_and(|proposal| proposal.round == round)
            || self.host.pool.proposed_block(proposer, height, round) == Some(id)
    }

    /// Validates and fetches pending blocks once per round, because a proposal may arrive before
    /// its round starts.
    pub(crate) fn review_blocks_of_new_round(&mut self) {
        let position = (self.host.height, self.round());
        if self.host.last_review != position {
            self.host.last_review = position;
            self.validate_new_blocks();
            self.fetch_missing_blocks();
        }
    }

    /// For the rest of this height, ignores proposals from the proposer of the invalid block `id`;
    /// a block with a quorum is still processed. Does nothing if `id` itself has a quorum, which
    /// shows that honest validators found it valid.
    pub(crate) fn refuse_proposer(&mut self, id: BlockId) {
        let pending = self.host.blocks.get(self.host.height, id);
        let without_quorum = pending.filter(|pending| !pending.has_quorum());
        if let Some(proposal) = without_quorum.and_then(|pending| pending.proposal) {
            self.host.refused_signers.insert(proposal.proposer);
        }
    }

    /// Marks a block as having a polka once more than a third of the power precommitted to it: at
    /// least one honest validator has seen the polka, even if its prevotes never arrived here.
    pub(crate) fn mark_block_with_precommits(&mut self, vote: &Vote) {
        if vote.kind != VoteKind::Precommit {
            return;
        }
        let Some(id) = vote.block else {
            return;
        };
        let height = vote.height;
        let round = vote.round;
        let pending = self.host.blocks.get(height, id);
        if height != self.host.height
            || self.host.is_decided()
            || pending.is_some_and(|pending| pending.has_quorum())
        {
            return;
        }
        let signers: Vec<PublicKey> =
            self.host.pool.precommitters(height, round, Some(id)).collect();
        let Some(set) = self.host.schedule.get(height) else {
            return;
        };
        let power =
            signers.iter().filter_map(|key| set.power_of(key)).fold(0_u64, u64::saturating_add);
        if set.is_above_third(power)
            && let Some(pending) = self.host.blocks.entry(height, id)
        {
            pending.polka_round = Some(round);
            self.resume_block(id);
        }
    }

    /// Fetches, validates or releases a block of this height that has just reached a quorum,
    /// depending on its status.
    pub(crate) fn resume_block(&mut self, id: BlockId) {
        let height = self.host.height;
        let Some(status) = self.host.blocks.get(height, id).map(|block| block.status) else {
            return;
        };
        match status {
            BlockStatus::Missing => self.fetch_block(height, id),
            BlockStatus::New => self.validate_new_blocks(),
            BlockStatus::Postponed => self.release_postponed(id),
            BlockStatus::Validating | BlockStatus::Validated(_) => {}
        }
    }
}
