//! Byzantine role `SlowSync`: the node answers block sync requests correctly, but late and with a
//! single block.

use palisade_protocol::units::Height;

use crate::app::App;
use crate::time::Micros;
use crate::world::{SimulationEvent, WireMessage, World};

/// Delay of each answer. It is longer than a node may stay behind (`BEHIND_MAX` in
/// `invariants/pace.rs`), so the syncing node must also ask other peers.
const DELAY: Micros = Micros::from_ms(6_000);

impl<A: App> World<A> {
    /// Lets the byzantine node `server` answer a sync request of `client` after `DELAY`. The answer
    /// bypasses `World::send`, so it is never lost, not even in a partition, and the run's totals
    /// of messages and bytes omit it.
    pub(crate) fn answer_slowly(&mut self, client: usize, server: usize, height: Height) {
        let node = self.nodes.get(server);
        let block = node.and_then(|node| node.blocks.get(&height).cloned());
        let wire = WireMessage::SyncResponse(height, block.into_iter().collect());
        let deliver = SimulationEvent::Deliver { from: server, to: client, wire };
        self.queue.put(self.now.plus(DELAY), deliver);
    }
}
