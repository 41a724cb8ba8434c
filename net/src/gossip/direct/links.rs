//! Tracks the validators whose messages reach this node without forwarding. It goes by what has
//! arrived, because an open connection may be silent, and a signer may withhold messages.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use libp2p::PeerId;
use palisade_protocol::digest::ValidatorId;

/// How long a link is not relied on after a failure. It limits how often a validator can delay its
/// messages to this node, or make this node send a new list to its peers.
const FAILURE_PAUSE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
enum DirectLink {
    Working(PeerId),
    Failed { at: Duration },
}

#[derive(Debug, Default)]
pub(super) struct DirectLinks(HashMap<ValidatorId, DirectLink>);

impl DirectLinks {
    /// Records that a new message of a validator has come from its own node.
    pub(super) fn on_delivery(&mut self, validator: ValidatorId, node: PeerId) {
        self.0.entry(validator).or_insert(DirectLink::Working(node));
    }

    /// Records that a message of a validator had to be repaired.
    pub(super) fn on_loss(&mut self, validator: &ValidatorId, now: Duration) {
        if let Some(link) = self.0.get_mut(validator) {
            *link = DirectLink::Failed { at: now };
        }
    }

    /// Fails the links to nodes that are not among `connected`, and forgets old failures.
    pub(super) fn update(&mut self, connected: &BTreeSet<PeerId>, now: Duration) {
        self.0.retain(|_, link| match *link {
            DirectLink::Working(node) => {
                if !connected.contains(&node) {
                    *link = DirectLink::Failed { at: now };
                }
                true
            }
            DirectLink::Failed { at } => now.saturating_sub(at) < FAILURE_PAUSE,
        });
    }

    pub(super) fn working(&self) -> BTreeSet<PeerId> {
        let node = |link: &DirectLink| match link {
            DirectLink::Working(node) => Some(*node),
            DirectLink::Failed { .. } => None,
        };
        self.0.values().filter_map(node).collect()
    }

    /// Whether no link has been relied on lately, so that peers have forwarded everything.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_link_needs_a_pause_and_a_new_delivery() {
        let failures: [fn(&mut DirectLinks); 2] = [
            |links| links.on_loss(&ValidatorId::ZERO, Duration::ZERO),
            |links| links.update(&BTreeSet::new(), Duration::ZERO),
        ];
        for fail in failures {
            let mut links = DirectLinks::default();
            let node = PeerId::random();
            let connected = BTreeSet::from([node]);
            fail(&mut links);
            links.on_delivery(ValidatorId::ZERO, node);
            assert_eq!(links.working(), connected, "only a link that was relied on can fail");
            fail(&mut links);
            links.update(&connected, FAILURE_PAUSE / 2);
            links.on_delivery(ValidatorId::ZERO, node);
            assert!(links.working().is_empty());
            links.update(&connected, FAILURE_PAUSE);
            assert!(links.working().is_empty());
            links.on_delivery(ValidatorId::ZERO, node);
            assert_eq!(links.working(), connected);
        }
    }
}
