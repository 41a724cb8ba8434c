//! Byzantine role `HurriedPace`: the node tries to make its peers believe that they lag behind, so
//! that they skip the block interval and start the next height early. It broadcasts each commit
//! certificate at once, and also claims to have blocks that do not exist (`send_false_tip` in
//! `forged_sync.rs`). Invariant S in `invariants/pace.rs` checks that the attack fails.

use palisade_consensus::OutgoingMessage;
use palisade_protocol::vote::{Certificate, CommitCertificate};

use crate::app::App;
use crate::plan::SimulatedRole;
use crate::world::World;

impl<A: App> World<A> {
    /// Broadcasts the certificate of a block that `node` has just decided, if the node has the role
    /// `HurriedPace`.
    pub(crate) fn send_certificate_early(&mut self, node: usize, certificate: &CommitCertificate) {
        if self.plan.role(node) == SimulatedRole::HurriedPace {
            let certificate = Certificate::Commit(certificate.clone());
            self.publish(node, &OutgoingMessage::Certificate(certificate));
        }
    }
}
