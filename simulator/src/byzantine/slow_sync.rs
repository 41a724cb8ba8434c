//! Correct answers to sync requests, late and with a single block.

use protocol::units::Height;

use crate::app::App;
use crate::time::Micros;
use crate::world::{Event, WireMessage, World};

/// Delay of each answer. It is longer than invariant Y lets a node stay behind, so the node must also ask other
/// peers.
const DELAY: Micros = Micros::from_ms(6_000);

impl<A: App> World<A> {
    /// Lets the byzantine node `to` answer a sync request of node `from` after `DELAY`.
    pub(crate) fn answer_slowly(&mut self, from: usize, to: usize, height: Height) {
        let node = self.nodes.get(to);
        let block = node.and_then(|node| node.blocks.get(&height).cloned());
        let wire = WireMessage::SyncResponse(height, block.into_iter().collect());
        let deliver = Event::Deliver {
            from: to,
            to: from,
            wire,
        };
        self.queue.put(self.now.plus(DELAY), deliver);
    }
}
