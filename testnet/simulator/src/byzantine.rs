//! Byzantine validators of the simulator.
//!
//! A byzantine node runs an unmodified consensus machine. The simulator's event loop (`World`)
//! alters the machine's outgoing messages, and periodically sends extra messages in the node's
//! name. The plan of a run gives each node a [`SimulatedRole`]. This module dispatches on the role, and the
//! submodules implement the attacks. Attacks on building, validating, committing or serving a block
//! are called directly from `world/perform.rs` and `world/deliver.rs`.

mod flood;
mod forged_sync;
mod heavy_proposals;
mod hurried_pace;
mod invalid_body;
mod proposals;
mod slow_sync;
mod votes;
mod withhold;

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_consensus::OutgoingMessage;
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::Vote;

use super::app::App;
use super::plan::SimulatedRole;
use super::time::Micros;
use super::world::{ProcessEvent, WireMessage, World};

/// Number of its own past votes that a node keeps, in order to send conflicting votes later.
const SENT_VOTES_MAX: usize = 64;
/// Interval at which a byzantine node sends messages of its own.
pub(crate) const BYZANTINE_INTERVAL: Micros = Micros::from_ms(70);

/// The state that one byzantine node keeps outside its consensus machine.
#[derive(Debug, Default)]
pub(crate) struct ByzantineState {
    /// Encoded blocks that the node has fabricated. Its consensus machine does not know them.
    blocks: BTreeMap<BlockId, Arc<[u8]>>,
    sent_votes: Vec<Signed<Vote>>,
    /// Height and round of each block that the node proposed before that round had begun.
    early_proposals: BTreeMap<BlockId, (Height, Round)>,
}

impl ByzantineState {
    /// The encoded block, if this node has fabricated it.
    pub(crate) fn block(&self, id: BlockId) -> Option<Arc<[u8]>> {
        self.blocks.get(&id).cloned()
    }
}

impl<A: App> World<A> {
    /// Lets a byzantine node replace or withhold an outgoing message. Returns `false` if the caller
    /// must send the message unaltered.
    pub(crate) fn alter_outgoing(&mut self, node: usize, message: &OutgoingMessage) -> bool {
        let role = self.plan.role(node);
        // `Twin` nodes equivocate without altering messages, because two of them share one key.
        if !role.is_byzantine() || role == SimulatedRole::Twin {
            return false;
        }
        match (role, message) {
            (SimulatedRole::DoubleVote, OutgoingMessage::Vote(vote)) => self.vote_twice(node, vote),
            (SimulatedRole::StaleRound, OutgoingMessage::Vote(vote)) => {
                self.record_sent_vote(node, vote);
                false
            }
            (SimulatedRole::DoubleProposal, OutgoingMessage::Proposal(proposal, block)) => {
                self.propose_twice(node, proposal, block.as_ref())
            }
            (SimulatedRole::Withhold, _) => self.withhold(node, message),
            _ => false,
        }
    }

    /// Performs the periodic attack of the node's role, if it has one, and schedules the next.
    pub(crate) fn act_byzantine(&mut self, node: usize) {
        match self.plan.role(node) {
            SimulatedRole::Flood => self.flood(node),
            SimulatedRole::StaleRound => self.conflict_with_past_vote(node),
            SimulatedRole::ForgedSync => self.send_false_tip(node),
            SimulatedRole::ForgedEvidence => self.send_invalid_app_message(node),
            SimulatedRole::HeavyProposals => self.propose_early(node),
            SimulatedRole::HurriedPace => self.send_false_tip(node),
            _ => return,
        }
        self.schedule(node, BYZANTINE_INTERVAL, ProcessEvent::ByzantineAction);
    }

    /// Sends an invalid application message, such as forged evidence, to a random node.
    fn send_invalid_app_message(&mut self, node: usize) {
        let bytes = self.with_cx(node, |shared, cx| A::invalid_message(shared, cx));
        let to = self.random_node();
        if to != node {
            self.send(node, to, WireMessage::App(bytes));
        }
    }

    fn record_sent_vote(&mut self, node: usize, vote: &Signed<Vote>) {
        if let Some(byzantine) = self.byzantine.get_mut(node) {
            if byzantine.sent_votes.len() >= SENT_VOTES_MAX {
                byzantine.sent_votes.remove(0);
            }
            byzantine.sent_votes.push(vote.clone());
        }
    }

    fn random_block_id(&mut self) -> BlockId {
        BlockId(sha256(&self.rng.draw().to_be_bytes()))
    }

    fn random_node(&mut self) -> usize {
        self.rng.index(self.nodes.len())
    }

    fn send_to(&mut self, node: usize, to: usize, message: &OutgoingMessage) {
        if to != node
            && let Some(wire) = self.to_wire(node, message)
        {
            self.send(node, to, wire);
        }
    }

    fn chain(&self) -> palisade_protocol::digest::ChainId {
        A::chain(&self.shared)
    }
}
