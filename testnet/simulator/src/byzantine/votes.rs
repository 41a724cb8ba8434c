//! Byzantine roles that sign conflicting votes for one round. `DoubleVote` sends both votes at
//! once; `StaleRound` sends the second vote later.

use palisade_consensus::OutgoingMessage;
use palisade_protocol::signed::Signed;
use palisade_protocol::vote::Vote;

use crate::app::App;
use crate::world::World;

impl<A: App> World<A> {
    /// Signs a vote that differs from `vote` only in its value: another block, or nil.
    fn conflicting_vote(&mut self, node: usize, vote: &Vote) -> Signed<Vote> {
        let block = if vote.block.is_some() && self.rng.chance_permille(700) {
            None
        } else {
            Some(self.random_block_id())
        };
        let message = Vote { block, ..*vote };
        Signed::sign(message, &self.consensus_secret(node), &self.chain())
    }

    /// Sends each node the original vote (40 %), a conflicting one (50 %) or both (10 %). Always
    /// returns true: the caller must not send the vote again.
    pub(super) fn vote_twice(&mut self, node: usize, vote: &Signed<Vote>) -> bool {
        let conflicting = OutgoingMessage::Vote(self.conflicting_vote(node, &vote.message));
        let vote = OutgoingMessage::Vote(vote.clone());
        for to in 0..self.nodes.len() {
            let choice = self.rng.below(10);
            if choice < 5 {
                self.send_to(node, to, &vote);
            }
            if choice >= 4 {
                self.send_to(node, to, &conflicting);
            }
        }
        true
    }

    /// Picks one of the node's recent votes, and sends it or a conflicting one to a random peer.
    pub(super) fn conflict_with_past_vote(&mut self, node: usize) {
        let Some(byzantine) = self.byzantine.get(node) else {
            return;
        };
        if byzantine.sent_votes.is_empty() {
            return;
        }
        let index = self.rng.index(byzantine.sent_votes.len());
        let Some(vote) =
            self.byzantine.get(node).and_then(|byzantine| byzantine.sent_votes.get(index)).cloned()
        else {
            return;
        };
        let message = if self.rng.chance_permille(500) {
            self.conflicting_vote(node, &vote.message)
        } else {
            vote
        };
        let to = self.random_node();
        self.send_to(node, to, &OutgoingMessage::Vote(message));
    }
}
