//! Builds the snapshot of the network state for the rest of the node ([`NetworkView`]).

use std::time::Duration;

use libp2p::PeerId;

use crate::connections::Connections;
use crate::environment::Environment;
use crate::interface::handle::NetworkView;
use crate::peers::{ConnectedPeer, PeerInfo};
use crate::penalties::Penalties;

/// Describes the network as it is now, and updates the gauge of muted peers.
pub(crate) fn current(
    env: &Environment,
    connections: &Connections,
    penalties: &Penalties,
) -> NetworkView {
    let now = env.now();
    let mut peers: Vec<PeerInfo> = connections
        .peers()
        .iter()
        .filter(|(_, peer)| peer.their_refusal.is_none())
        .filter_map(|(id, peer)| peer_info(env, penalties, *id, peer, now))
        .collect();
    peers.sort_by_key(|info| info.peer);
    let (peers, unrecognised): (Vec<_>, Vec<_>) =
        peers.into_iter().partition(|info| connections.peers().is_recognised(&info.peer));
    let refusal = |(id, peer): (&PeerId, &ConnectedPeer)| Some((*id, peer.credible_refusal()?));
    let mut refusals: Vec<_> = connections.peers().iter().filter_map(refusal).collect();
    refusals.sort_by_key(|(peer, _)| *peer);
    let muted = peers.iter().filter(|info| info.standing == "muted").count();
    env.metrics.muted_peers.set(i64::try_from(muted).unwrap_or(i64::MAX));
    NetworkView {
        peers,
        unrecognised,
        refusals,
        bans: penalties.active_bans(),
        listening: connections.listening().to_vec(),
    }
}

/// Describes a peer; `None` before its handshake.
fn peer_info(
    env: &Environment,
    penalties: &Penalties,
    id: PeerId,
    peer: &ConnectedPeer,
    now: Duration,
) -> Option<PeerInfo> {
    let handshake = peer.handshake.as_ref()?;
    let connection = peer.connections.first()?;
    Some(PeerInfo {
        peer: id,
        address: connection.address.clone(),
        direction: connection.direction,
        role: handshake.role(),
        validator: handshake.validator,
        further_validators: handshake.further_validators.clone(),
        is_own_sentry: env.config.sentries.contains(&id),
        agent: handshake.agent.clone(),
        tip: handshake.tip,
        score: penalties.score(&id, now),
        rate_limited: peer.rate_limited,
        topics: peer.topics.len(),
        standing: if peer.muted_until.is_some() { "muted" } else { "open" },
    })
}
