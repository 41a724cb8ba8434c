//! Routes `/v1/network` and `/v1/peers`: the peers of this node, and their validators.
//!
//! If this node is a sentry, the validators behind it (`net.private_peer_ids`) are hidden from
//! public callers.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_api::network::{
    AgentCount, Ban, Direction, Network, NetworkSchema, Peer, PeerCounts, PeerList, PeerListSchema,
    PeerState, Role, ValidatorReach,
};
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::State;
use palisade_net::PeerInfo;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::{Amount, TimeMs};
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};

use crate::config::NodeRole;
use crate::server::api_state::ApiState;
use crate::server::health::peer_heights;
use crate::server::health::presence::validator_name;
use crate::server::request::ApiRequest;

/// Maximum number of agent names (software and version) in a response. Peers choose these names
/// freely, so every peer could report a different one.
const AGENTS_MAX: usize = 16;

/// The peers that are shown to all callers: all but the validators behind this sentry.
fn public_peers<'a>(peers: &'a [PeerInfo], private_ids: &[String]) -> Vec<&'a PeerInfo> {
    let is_public = |row: &&PeerInfo| !private_ids.contains(&row.peer.to_string());
    peers.iter().filter(is_public).collect()
}

/// `GET /v1/network`: numbers of peers by direction and gossip standing, the
/// directly connected validators, and the peers' software versions.
pub(crate) fn network(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<Network, Problem> {
    let network = shared.node.network();
    let peers = public_peers(&network.peers, &shared.config.net.private_peer_ids);
    let snapshot = shared.snapshot();
    let highest = peer_heights::credible_tip(&network.peers, &snapshot.next_validator_set());
    let count = |keep: &dyn Fn(&PeerInfo) -> bool| peers.iter().filter(|p| keep(p)).count();
    let count_standing = |state: PeerState| count(&|peer| peer.standing == state.name());
    let peer_validators = peers.iter().filter_map(|peer| peer.validator);
    let own_validator = shared.validator(&snapshot);
    let connected = own_validator.into_iter().chain(peer_validators);
    Ok(Network {
        schema: NetworkSchema,
        chain_id: shared.chain.id,
        chain_name: shared.chain.genesis.chain_name.clone(),
        peer_id: shared.peer_id.clone(),
        role: match shared.config.node.role {
            NodeRole::Validator => Role::Validator,
            NodeRole::Sentry => Role::Sentry,
            NodeRole::Full => Role::Full,
            NodeRole::Client => Role::Client,
            NodeRole::Seed => Role::Seed,
        },
        height: snapshot.height,
        highest: highest.max(snapshot.height),
        peers: PeerCounts {
            total: peers.len(),
            inbound: count(&|peer| peer.direction == palisade_net::Direction::Inbound),
            outbound: count(&|peer| peer.direction == palisade_net::Direction::Outbound),
            muted: count_standing(PeerState::Muted),
        },
        validators: validator_connections(&snapshot.next_validator_set(), connected),
        bans: network.bans.len(),
        agents: agents(peers.iter().map(|peer| peer.agent.as_str())),
    })
}

/// `GET /v1/peers`: connected peers and bans. Only auditors and the operator see network addresses,
/// and the validators behind this sentry.
pub(crate) fn peers(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<PeerList, Problem> {
    let network = shared.node.network();
    let sees_all = request.caller.sees_all();
    let private_ids: &[String] = match sees_all {
        true => &[],
        false => &shared.config.net.private_peer_ids,
    };
    let peers = public_peers(&network.peers, private_ids).into_iter();
    let snapshot = shared.snapshot();
    let peers =
        peers.map(|row| api_peer(row, &snapshot.state, sees_all.then(|| row.address.to_string())));
    Ok(PeerList {
        schema: PeerListSchema,
        peers: peers.collect::<Result<_, _>>()?,
        bans: bans(shared),
        listening: network.listening.iter().filter(|_| sees_all).map(ToString::to_string).collect(),
    })
}

fn api_peer(row: &PeerInfo, state: &State, address: Option<String>) -> Result<Peer, Problem> {
    let unknown = || Problem::new(ErrorCode::Internal, format!("peer state {}", row.standing));
    Ok(Peer {
        peer_id: row.peer.to_string(),
        validator: row.validator,
        name: row.validator.map(|id| validator_name(state, &id)),
        role: match row.role {
            palisade_net::Role::Validator => Role::Validator,
            palisade_net::Role::Sentry => Role::Sentry,
            palisade_net::Role::Full => Role::Full,
            palisade_net::Role::Client => Role::Client,
            palisade_net::Role::Seed => Role::Seed,
        },
        direction: match row.direction {
            palisade_net::Direction::Inbound => Direction::Inbound,
            palisade_net::Direction::Outbound => Direction::Outbound,
        },
        score: row.score,
        state: PeerState::from_name(row.standing).ok_or_else(unknown)?,
        height: row.tip.height,
        rate_limited: row.rate_limited,
        agent: row.agent.clone(),
        address,
    })
}

/// The banned peers, for `/v1/peers` and `/v1/admin/bans`.
pub(crate) fn bans(shared: &ApiState) -> Vec<Ban> {
    let network = shared.node.network();
    let bans = network.bans.iter().map(|ban| Ban {
        peer_id: ban.peer.to_string(),
        reason: ban.reason.clone(),
        until: TimeMs(ban.until_ms),
        level: ban.level,
    });
    bans.collect()
}

/// Splits `set` into the members in `ids` (this node and its direct peers) and the remaining
/// members. Those are offline, hidden, or reached only through other nodes.
fn validator_connections(
    set: &ValidatorSet,
    ids: impl Iterator<Item = ValidatorId>,
) -> ValidatorReach {
    let ids: Vec<ValidatorId> = ids.collect();
    let (direct, not_reached): (Vec<&ValidatorEntry>, Vec<&ValidatorEntry>) =
        set.members().iter().partition(|m| ids.contains(&m.id));
    let power = direct.iter().fold(0_u64, |sum, m| sum.saturating_add(m.power));
    ValidatorReach {
        total: set.len(),
        reached: direct.len(),
        not_reached: not_reached.iter().map(|member| member.id).collect(),
        reached_power: Amount(power),
        total_power: Amount(set.total_power()),
    }
}

/// Number of peers by agent name, the most frequent first.
fn agents<'a>(names: impl Iterator<Item = &'a str>) -> Vec<AgentCount> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    let mut rows: Vec<(&str, usize)> = counts.into_iter().collect();
    rows.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    rows.truncate(AGENTS_MAX);
    rows.into_iter().map(|(name, peers)| AgentCount { agent: name.to_owned(), peers }).collect()
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;
    use palisade_protocol::keys::SecretKey;

    use super::*;

    #[test]
    fn validators_without_a_direct_connection_are_listed() {
        let id = |n: u8| ValidatorId(Digest([n; 32]));
        let entry = |n: u8| ValidatorEntry {
            id: id(n),
            consensus_key: SecretKey::from_bytes(&[n; 32]).unwrap().public(),
            power: u64::from(n) * 10,
        };
        let set = ValidatorSet::new(vec![entry(1), entry(2), entry(3)]);
        // Validator 9 is not in the set, and validator 3 is connected through two peers.
        let found = validator_connections(&set, [id(1), id(9), id(3), id(3)].into_iter());
        assert_eq!((found.total, found.reached, found.not_reached), (3, 2, vec![id(2)]));
        assert_eq!((found.reached_power, found.total_power), (Amount(40), Amount(60)));
        let alone = validator_connections(&ValidatorSet::default(), std::iter::empty());
        assert_eq!((alone.total, alone.not_reached), (0, vec![]));
    }

    #[test]
    fn validators_behind_a_sentry_are_not_public() {
        let ids = [1, 2].map(|key| palisade_net::NodeKey::from_bytes([key; 32]).unwrap().peer_id());
        let peers = ids.map(|peer| PeerInfo {
            further_validators: Vec::new(),
            is_own_sentry: false,
            peer,
            address: "/ip4/10.0.0.1/tcp/1".parse().unwrap(),
            direction: palisade_net::Direction::Inbound,
            role: palisade_net::Role::Validator,
            validator: None,
            agent: String::new(),
            tip: palisade_net::PeerTip::default(),
            score: 0.0,
            rate_limited: 0,
            topics: 4,
            standing: "open",
        });
        let found = public_peers(&peers, &[ids[0].to_string()]);
        assert_eq!(found, [&peers[1]]);
        assert_eq!(public_peers(&peers, &[]).len(), 2);
    }

    #[test]
    fn agents_are_counted_and_bounded() {
        let found = agents(["a", "b", "b"].into_iter());
        let count = |agent: &str, peers| AgentCount { agent: agent.to_owned(), peers };
        assert_eq!(found, [count("b", 2), count("a", 1)]);
        let many: Vec<String> = (0..100).map(|n| n.to_string()).collect();
        assert_eq!(agents(many.iter().map(String::as_str)).len(), AGENTS_MAX);
    }
}
