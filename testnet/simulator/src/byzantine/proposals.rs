//! Byzantine role `DoubleProposal`: the node proposes two different blocks for one round.

use std::sync::Arc;

use palisade_consensus::OutgoingMessage;
use palisade_protocol::block::Block;
use palisade_protocol::signed::Signed;
use palisade_protocol::vote::{BodyPlace, Proposal};

use crate::app::App;
use crate::keys::KeyPurpose;
use crate::world::World;

impl<A: App> World<A> {
    /// Sends each node the original proposal (40 %), a conflicting one (40 %) or both (20 %).
    /// Returns false, and sends nothing, if the node does not have the proposed block.
    pub(super) fn propose_twice(
        &mut self,
        node: usize,
        proposal: &Signed<Proposal>,
        block: Option<&Arc<[u8]>>,
    ) -> bool {
        let id = proposal.message.block;
        let stored_block = || {
            let machine = self.nodes.get(node)?.machine.as_ref()?;
            machine.window().block(&id)
        };
        let Some(mut second) =
            block.cloned().or_else(stored_block).and_then(|bytes| Block::from_bytes(&bytes).ok())
        else {
            return false;
        };
        // A later time gives the block another id and keeps it valid, unless the node is
        // re-proposing another builder's block. Then the ledger, if simulated, rejects the new
        // header signature; the two proposals are an equivocation all the same.
        second.header.time_ms.0 += 1;
        let session = self.keys.secret(KeyPurpose::Session, self.plan.member_of(node));
        second.header = second.header.signed(&session, &self.chain());
        let second_id = second.id();
        let bytes: Arc<[u8]> = second.to_bytes().into();
        if let Some(byzantine) = self.byzantine.get_mut(node) {
            byzantine.blocks.insert(second_id, Arc::clone(&bytes));
        }
        let message = Proposal { block: second_id, ..proposal.message };
        let signed = Signed::sign(message, &self.consensus_secret(node), &self.chain());
        let inline_block = (message.body == BodyPlace::Inline).then_some(bytes);
        let original = OutgoingMessage::Proposal(proposal.clone(), block.cloned());
        let conflicting = OutgoingMessage::Proposal(signed, inline_block);
        for to in 0..self.nodes.len() {
            let choice = self.rng.below(10);
            if choice < 6 {
                self.send_to(node, to, &original);
            }
            if choice >= 4 {
                self.send_to(node, to, &conflicting);
            }
        }
        true
    }
}
