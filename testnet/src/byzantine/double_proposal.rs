//! Byzantine profile `double-proposal`: signs two proposals in one round. The second proposal names
//! a block that does not exist, but the two signatures are still evidence of equivocation.

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile, OutgoingConsensus};
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::signed::Signed;
use palisade_protocol::vote::{BodyPlace, Proposal};

#[derive(Debug)]
pub(super) struct DoubleProposal;

impl ByzantineProfile for DoubleProposal {
    fn name(&self) -> &'static str {
        "double-proposal"
    }

    fn broadcast(
        &self,
        message: OutgoingConsensus,
        context: &ByzantineContext,
    ) -> Vec<OutgoingConsensus> {
        let (OutgoingConsensus::Proposal { proposal, .. }, Some(key)) =
            (&message, &context.consensus_key)
        else {
            return vec![message];
        };
        let block = BlockId(sha256(proposal.message.block.as_bytes()));
        let conflicting = Proposal { block, body: BodyPlace::Separate, ..proposal.message };
        let conflicting = Signed::sign(conflicting, key, &context.chain);
        vec![message, OutgoingConsensus::Proposal { proposal: conflicting, block: [].into() }]
    }
}
