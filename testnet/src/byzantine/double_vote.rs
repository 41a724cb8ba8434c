//! Byzantine profile `double-vote`: sends a conflicting vote for nil after each vote for a block.
//! Honest nodes should report the pair as evidence of equivocation.

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile, OutgoingConsensus};
use palisade_protocol::signed::Signed;
use palisade_protocol::vote::Vote;

#[derive(Debug)]
pub(super) struct DoubleVote;

impl ByzantineProfile for DoubleVote {
    fn name(&self) -> &'static str {
        "double-vote"
    }

    fn broadcast(
        &self,
        message: OutgoingConsensus,
        context: &ByzantineContext,
    ) -> Vec<OutgoingConsensus> {
        let (OutgoingConsensus::Vote(vote), Some(key)) = (&message, &context.consensus_key) else {
            return vec![message];
        };
        if vote.message.block.is_none() {
            return vec![message];
        }
        let conflicting = Vote { block: None, ..vote.message };
        let conflicting = OutgoingConsensus::Vote(Signed::sign(conflicting, key, &context.chain));
        vec![message, conflicting]
    }
}
