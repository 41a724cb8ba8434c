//! Dials the peers that [`crate::connections::dial_targets`] reports as due. DNS names in their addresses are
//! resolved first, without blocking the event loop.

use std::time::Duration;

use futures::FutureExt;
use libp2p::PeerId;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};

use super::EventLoop;
use crate::connections::dial_targets::Dial;
use crate::connections::dns;
use crate::identity::role::Role;

impl EventLoop {
    pub(super) fn dial_due_peers(&mut self, now: Duration) {
        let now_ms = self.now_ms();
        let local = *self.swarm.local_peer_id();
        let (peers, bans) = (&self.peers, &self.bans);
        let is_connected = |peer: &PeerId| peers.is_connected(peer);
        let is_excluded = |peer: &PeerId| {
            *peer == local || peers.is_connected(peer) || bans.is_banned(peer, now_ms)
        };
        let (targets, book) = (&mut self.dial_targets, &mut self.address_book);
        // Seeds and validators behind sentries do not dial peers from the address book.
        if self.config.role != Role::Seed && self.config.sentries.is_empty() {
            targets.add_known_peers(now, book, is_connected, is_excluded);
        }
        for dial in targets.take_due_dials(now, book, is_excluded) {
            if dial.addresses.iter().any(dns::has_name) {
                let server = self.config.name_server;
                let resolved = async move {
                    Dial { peer: dial.peer, addresses: dns::resolve(dial.addresses, server).await }
                };
                self.resolving.push(resolved.boxed());
            } else {
                self.dial_peer(&dial);
            }
        }
    }

    /// Dials the addresses of a peer, or only the first address if its peer id is not known:
    /// libp2p accepts several addresses for one dial only together with a peer id.
    pub(super) fn dial_peer(&mut self, dial: &Dial) {
        let addresses = self.dial_targets.addresses_to_dial(dial);
        match (dial.peer, addresses.first()) {
            (Some(peer), _) => self.dial(
                DialOpts::peer_id(peer)
                    .addresses(addresses)
                    .condition(PeerCondition::DisconnectedAndNotDialing)
                    .build(),
            ),
            (None, Some(address)) => self.dial(DialOpts::from(address.clone())),
            (None, None) => {}
        }
    }

    pub(super) fn dial(&mut self, options: DialOpts) {
        if let Err(error) = self.swarm.dial(options) {
            tracing::debug!(event = "dial_refused", %error);
        }
    }
}
