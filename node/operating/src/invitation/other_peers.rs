//! Chooses the nodes that an invitation names besides its sender, so that a newcomer does not depend on one host.

use anyhow::Result;
use palisade_api::network::{Direction, PeerList};
use palisade_home::Home;
use palisade_node::config::Config;
use palisade_node::known_peers;
use palisade_sdk::admin_socket;

use crate::address::is_of_peer;

/// Multiaddresses with peer ids, the most useful first: the connected nodes of validators, and then the node's
/// persistent peers, which may be gone.
pub(super) fn addresses(home: &Home, config: &Config) -> Result<Vec<String>> {
    let allow_private = config.allows_private_addresses(&home.chain()?.genesis);
    let known = known_peers::load(&home.data_dir())?;
    let PeerList { mut peers, .. } = admin_socket::get(&home.admin_socket(), "/v1/peers")?;
    peers.retain(|peer| peer.validator.is_some());
    // A node that this one has dialled is certain to accept connections.
    peers.sort_by_key(|peer| peer.direction != Direction::Outbound);
    let persistent = &config.net.persistent;
    let mut addresses = Vec::new();
    for id in peers.iter().map(|peer| peer.peer_id.as_str()) {
        // The address of a connection is not used, because its node may want to stay hidden.
        let stored = known.iter().filter(|known| known.peer.to_string() == id);
        let announced = stored.flat_map(|known| known.announced(allow_private));
        let announced: Vec<_> = announced.map(|it| format!("{it}/p2p/{id}")).collect();
        let configured = persistent.iter().filter(|address| is_of_peer(address, id));
        addresses.extend(best_address(configured.cloned().collect(), announced));
    }
    let rest =
        persistent.iter().filter(|it| !peers.iter().any(|peer| is_of_peer(it, &peer.peer_id)));
    addresses.extend(rest.cloned());
    let hidden = &config.net.private_peer_ids;
    addresses.retain(|address| !hidden.iter().any(|id| is_of_peer(address, id)));
    Ok(addresses)
}

/// One address of a connected peer. A name outlasts a move, and a configured IP address may be from before one.
/// Records have IPv4 and QUIC first, and the invitation adds TCP.
fn best_address(configured: Vec<String>, announced: Vec<String>) -> Option<String> {
    let (named, others): (Vec<_>, Vec<_>) =
        configured.into_iter().partition(|address| address.starts_with("/dns"));
    [named, announced, others].into_iter().flatten().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_comes_before_the_announced_address_and_that_before_the_configured_one() {
        let best = |configured: &[&str], announced: &[&str]| {
            let owned = |texts: &[&str]| texts.iter().map(|it| (*it).to_owned()).collect();
            best_address(owned(configured), owned(announced))
        };
        assert_eq!(best(&["/ip4/old", "/dns/name"], &["/ip4/new"]).unwrap(), "/dns/name");
        assert_eq!(best(&["/ip4/old"], &["/ip4/new"]).unwrap(), "/ip4/new");
        assert_eq!(best(&["/ip4/old"], &[]).unwrap(), "/ip4/old");
        assert_eq!(best(&[], &[]), None);
    }
}
