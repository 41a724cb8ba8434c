//! Handles votes and proposals from peers, whose signatures the network has verified.
//!
//! Each message first goes to the message pool, which detects equivocation. Messages of the current
//! and the next height then go to Malachite's core, which queues those of the next height.

use palisade_protocol::digest::BlockId;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::keys::{PublicKey, Signature};
use palisade_protocol::signed::{Message, Signed, Verified};
use palisade_protocol::signing::SignPoint;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{BodyPlace, Proposal, Vote};

use crate::context::{CoreInput, CoreProposal, CoreVote};
use crate::input::{Peer, ReceivedMessage};
use crate::limits::{EARLY_MESSAGES_PER_VALIDATOR, ROUNDS_AHEAD_MAX};
use crate::machine::Machine;
use crate::message_pool::{AddResult, PoolMessage};
use crate::pending_blocks::ProposalInfo;

/// What a message is used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum MessageUse {
    /// It is checked for equivocation and passed to the core.
    Consensus,
    /// It is only checked for equivocation.
    Evidence,
}

impl Machine {
    pub(crate) fn on_message(&mut self, peer: &Peer, message: ReceivedMessage) {
        match message {
            ReceivedMessage::Vote(vote) => self.on_vote(peer, vote),
            ReceivedMessage::Proposal(proposal) => self.on_proposal(peer, proposal),
            ReceivedMessage::Certificate(relayed) => {
                self.on_certificate(peer, relayed.into_signed().message);
            }
        }
    }

    fn on_vote(&mut self, peer: &Peer, vote: Verified<Vote>) {
        let signed = vote.into_signed();
        let Vote { height, block, .. } = signed.message;
        if self.admit_to_core(peer, PoolMessage::Vote(signed.clone())) {
            self.cache_signature(&signed.message, signed.signature);
            if let Some(id) = block {
                self.host.blocks.add_peer(height, id, peer);
            }
            self.mark_block_with_precommits(&signed.message);
            self.step_core(CoreInput::Vote(CoreVote::signed(&signed)));
        }
    }

    fn on_proposal(&mut self, peer: &Peer, proposal: Verified<Proposal>) {
        let signed = proposal.into_signed();
        let Proposal { height, round, pol_round, signer, .. } = signed.message;
        let set = self.host.schedule.get(height);
        let is_proposer = set.is_some_and(|set| set.proposer_key(round) == signer);
        // Only the round's proposer may make this node fetch a block, and a lock can stem only from
        // an earlier round.
        if !is_proposer || pol_round.is_some_and(|pol| pol >= round) {
            return;
        }
        if self.admit_to_core(peer, PoolMessage::Proposal(signed.clone())) {
            self.cache_signature(&signed.message, signed.signature);
            self.fetch_proposed_block(peer, &signed);
            self.step_core(CoreInput::Proposal(CoreProposal::signed(&signed)));
        }
    }

    /// Adds a message to the pool, unless it is out of range, redundant, over its signer's limit,
    /// or signed with our own key. Returns true if the core should get the message as well. Halts
    /// if another host signed the message with our key.
    fn admit_to_core(&mut self, peer: &Peer, message: PoolMessage) -> bool {
        let point = message.point();
        let signer = message.signer();
        // A message of a later height implies that the peer has committed the height before it.
        if point.height > self.host.height {
            self.host.sync.record_tip(peer, point.height.previous());
        }
        let Some(message_use) = self.use_of_message(signer, point) else {
            return false;
        };
        // Own messages reach the core from the signer. One from the network is an echo, or shows a
        // second host with this key.
        if self.host.is_own(&signer) {
            self.check_own_message(&message);
            return false;
        }
        // Before the count below, so that a peer cannot use up a validator's allowance by repeating
        // its messages.
        if self.host.pool.is_redundant(&message) {
            return false;
        }
        if point.height > self.host.height && !self.count_early_message(signer) {
            return false;
        }
        match self.host.add_to_pool(message) {
            AddResult::New | AddResult::Equivocation(_) => message_use == MessageUse::Consensus,
            AddResult::Duplicate | AddResult::AlreadyProven => false,
        }
    }

    /// Classifies a message by its height and round. Returns `None` if the signer is not a
    /// validator at that height, or if the height or round is too far ahead.
    fn use_of_message(&self, signer: PublicKey, point: SignPoint) -> Option<MessageUse> {
        self.host.schedule.get(point.height)?.power_of(&signer)?;
        let current = self.host.height;
        if point.height < current {
            return Some(MessageUse::Evidence);
        }
        // Rounds are limited, because the core keeps state for each round that a message names.
        let current_round = if point.height == current { self.round() } else { Round::ZERO };
        if InjectedFault::NoAdmissionFilter.is_active() {
            return Some(MessageUse::Consensus);
        }
        let is_near = point.height <= current.next()
            && point.round <= current_round.saturating_add(Round(ROUNDS_AHEAD_MAX));
        is_near.then_some(MessageUse::Consensus)
    }

    /// Counts a message of the next height. Returns false if its signer has sent too many.
    fn count_early_message(&mut self, signer: PublicKey) -> bool {
        let early_messages = &mut self.host.block_interval.early_messages;
        let count = early_messages.entry(signer).or_default();
        *count = count.saturating_add(1);
        *count <= EARLY_MESSAGES_PER_VALIDATOR
    }

    /// Caches a signature that the network has verified, so that the core's check is a cache hit.
    fn cache_signature(&self, message: &impl Message, signature: Signature) {
        let digest = message.signing_digest(&self.host.chain);
        self.host.verifier.cache_valid(digest, message.signer(), signature);
    }

    /// Records the block of a verified proposal, and requests it unless it is inlined.
    fn fetch_proposed_block(&mut self, peer: &Peer, signed: &Signed<Proposal>) {
        let Proposal { height, round, pol_round, block, body, signer } = signed.message;
        self.record_proposal(height, block, ProposalInfo { round, pol_round, proposer: signer });
        self.host.blocks.add_peer(height, block, peer);
        match body {
            // The inlined block is the next input. If it is missing, the timer requests it.
            BodyPlace::Inline => self.schedule_fetch_retry(),
            BodyPlace::Separate => self.fetch_block(height, block),
        }
    }

    /// Records which proposal named a block. Only the first such proposal is kept.
    pub(crate) fn record_proposal(&mut self, height: Height, id: BlockId, proposal: ProposalInfo) {
        if let Some(pending) = self.host.blocks.entry(height, id) {
            pending.proposal.get_or_insert(proposal);
        }
    }
}
