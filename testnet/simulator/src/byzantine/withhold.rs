//! Byzantine role `Withhold`: the node sends each consensus message to only some of its peers.
//! It also ignores block requests (`serve_block` in `world/deliver.rs`).

use palisade_consensus::OutgoingMessage;

use crate::app::App;
use crate::world::World;

impl<A: App> World<A> {
    /// Sends the message to a random subset of the nodes. Always returns true: the caller must not
    /// send it again.
    pub(super) fn withhold(&mut self, node: usize, message: &OutgoingMessage) -> bool {
        let sent_permille = match message {
            OutgoingMessage::Proposal(..) => 300,
            OutgoingMessage::Vote(_) => 600,
            OutgoingMessage::Certificate(_) => 100,
        };
        for to in 0..self.nodes.len() {
            if self.rng.chance_permille(sent_permille) {
                self.send_to(node, to, message);
            }
        }
        true
    }
}
