//! Byzantine role `HeavyProposals`: the node proposes large invalid blocks for rounds that have not
//! begun, and serves them on request. Honest nodes must not fetch or execute such a block before
//! its round (invariant C in docs/simulator.md).

use std::sync::Arc;

use palisade_consensus::OutgoingMessage;
use palisade_protocol::block::{Block, Body, Header};
use palisade_protocol::digest::BlockId;
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round, TimeMs};
use palisade_protocol::vote::{BodyPlace, Proposal};

use crate::app::{App, Violation};
use crate::plan::{SimulatedRole, id_of};
use crate::world::World;

/// Number of rounds ahead for which peers accept messages (`ROUNDS_AHEAD_MAX` in `consensus`).
const ROUNDS_AHEAD: u32 = 10;
const BODY_BYTES: usize = 60_000;

impl<A: App> World<A> {
    /// Proposes an invalid block for each of the rounds 1 to `ROUNDS_AHEAD` in which the node is
    /// the proposer. It does so once per height.
    pub(super) fn propose_early(&mut self, node: usize) {
        let machine = self.nodes.get(node).and_then(|node| node.machine.as_ref());
        let Some(height) = machine.map(palisade_consensus::Machine::height) else {
            return;
        };
        let proposed = self.byzantine.get(node).map(|byzantine| &byzantine.early_proposals);
        if proposed.is_some_and(|early| early.values().any(|(at, _)| *at == height)) {
            return;
        }
        let key = self.consensus_secret(node);
        let chain = self.chain();
        let Some(roster) = self.roster_of(node, height).cloned() else {
            return;
        };
        for round in (1..=ROUNDS_AHEAD).map(Round) {
            let proposer = roster.proposer(round);
            if proposer.is_none_or(|entry| entry.consensus_key != key.public()) {
                continue;
            }
            let (block, bytes) = self.invalid_block(node, height);
            if let Some(byzantine) = self.byzantine.get_mut(node) {
                byzantine.blocks.insert(block, bytes);
                byzantine.early_proposals.insert(block, (height, round));
            }
            let message = Proposal {
                height,
                round,
                pol_round: None,
                block,
                body: BodyPlace::Separate,
                signer: key.public(),
            };
            let signed = Signed::sign(message, &key, &chain);
            self.publish(node, &OutgoingMessage::Proposal(signed, None));
        }
    }

    /// Builds a large block whose parent does not exist. Returns its id and its encoding.
    fn invalid_block(&mut self, node: usize, height: Height) -> (BlockId, Arc<[u8]>) {
        let body = Body(vec![vec![7; BODY_BYTES]]);
        let random = self.random_block_id().0;
        let header = Header {
            height,
            time_ms: TimeMs(1),
            parent: random,
            state_root: random,
            body_hash: body.hash(),
            next_set: random,
            builder: id_of(self.plan.member_of(node)),
            ..Header::ZERO
        };
        let block = Block { header, body };
        (block.id(), block.to_bytes().into())
    }

    /// Checks invariant C when a node fetches or executes the block `id`: an honest node does so
    /// only after the block's round has begun.
    pub(crate) fn check_block_is_due(&mut self, node: usize, id: BlockId) {
        let mut byzantine = self.byzantine.iter();
        let Some((height, round)) =
            byzantine.find_map(|byzantine| byzantine.early_proposals.get(&id).copied())
        else {
            return;
        };
        let machine = self.nodes.get(node).and_then(|node| node.machine.as_ref());
        let current = machine.map(|machine| (machine.height(), machine.round()));
        let is_early = current.is_some_and(|current| current < (height, round));
        if self.plan.role(node) == SimulatedRole::Honest && is_early {
            let text =
                format!("n{node} at {current:?} fetches or executes a block of {height}/{round}");
            self.fail(Violation::new("C", text));
        }
    }
}
