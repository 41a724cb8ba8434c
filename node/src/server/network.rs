//! Routes `/v1/network` and `/v1/peers`: the peers of this node, and their validators.
//!
//! If this node is a sentry, the validators behind it (`net.private_peer_ids`) are hidden from
//! public callers.

use std::collections::BTreeMap;
use std::sync::Arc;

use net::PeerInfo;
use protocol::digest::ValidatorId;
use protocol::validators::{ValidatorEntry, ValidatorSet};
use serde_json::{Value, json};

use super::api_state::ApiState;
use super::peer_heights;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};

/// Maximum number of agent names (software and version) in a response. Peers choose these names
/// freely, so every peer could report a different one.
const AGENTS_MAX: usize = 16;

/// The peers that are shown to all callers: all but the validators behind this sentry.
fn public_peers<'a>(peers: &'a [PeerInfo], private_ids: &[String]) -> Vec<&'a PeerInfo> {
    let is_public = |row: &&PeerInfo| !private_ids.contains(&row.peer.to_string());
    peers.iter().filter(is_public).collect()
}

/// `GET /v1/network`: numbers of peers by direction and gossip standing (muted, quarantined), the
/// directly connected validators, and the peers' software versions.
pub(crate) fn network(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let network = shared.node.network();
    let peers = public_peers(&network.peers, &shared.config.net.private_peer_ids);
    let snapshot = shared.snapshot();
    let highest = peer_heights::credible_tip(&network.peers, &snapshot.next_validator_set());
    let count = |keep: &dyn Fn(&PeerInfo) -> bool| peers.iter().filter(|p| keep(p)).count();
    let count_standing = |standing: &str| count(&|peer| peer.standing == standing);
    let peer_validators = peers.iter().filter_map(|peer| peer.validator);
    let own_validator = shared.validator(&snapshot);
    let connected = own_validator.into_iter().chain(peer_validators);
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.network/1",
        "chain_id": shared.chain.id.to_string(),
        "chain_name": shared.chain.genesis.chain_name,
        "peer_id": shared.peer_id,
        "role": format!("{:?}", shared.config.node.role).to_lowercase(),
        "height": snapshot.height.0,
        "highest": highest.max(snapshot.height).0,
        "peers": {
            "total": peers.len(),
            "inbound": count(&|peer| peer.direction == net::Direction::Inbound),
            "outbound": count(&|peer| peer.direction == net::Direction::Outbound),
            "muted": count_standing("muted"),
            "quarantined": count_standing("quarantined"),
        },
        "validators": validator_connections(&snapshot.next_validator_set(), connected),
        "bans": network.bans.len(),
        "agents": agents(peers.iter().map(|peer| peer.agent.as_str())),
    })))
}

/// `GET /v1/peers`: connected peers and bans. Only auditors and the operator see network addresses,
/// and the validators behind this sentry.
pub(crate) fn peers(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let network = shared.node.network();
    let sees_all = request.caller.sees_all();
    let private_ids: &[String] = match sees_all {
        true => &[],
        false => &shared.config.net.private_peer_ids,
    };
    let peers: Vec<Value> = public_peers(&network.peers, private_ids)
        .into_iter()
        .map(|row| {
            let address = sees_all.then(|| row.address.to_string());
            json!({
                "peer_id": row.peer.to_string(),
                "validator": row.validator.map(|id| id.to_text()),
                "role": format!("{:?}", row.role).to_lowercase(),
                "direction": format!("{:?}", row.direction).to_lowercase(),
                "score": row.score,
                "state": row.standing,
                "height": row.tip.height.0,
                "rate_limited": row.rate_limited,
                "agent": row.agent,
                "address": address,
            })
        })
        .collect();
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.peers/1", "peers": peers, "bans": bans(shared),
        "listening": network.listening.iter().filter(|_| sees_all).map(ToString::to_string).collect::<Vec<_>>(),
    })))
}

/// The banned peers as JSON rows, for `/v1/peers` and `/v1/admin/bans`.
pub(crate) fn bans(shared: &ApiState) -> Vec<Value> {
    let network = shared.node.network();
    network
        .bans
        .iter()
        .map(|ban| {
            json!({
                "peer_id": ban.peer.to_string(), "reason": ban.reason,
                "until": ban.until_ms, "level": ban.level,
            })
        })
        .collect()
}

/// Splits `set` into the members in `ids` (this node and its direct peers) and the remaining
/// members. Those are offline, hidden, or reached only through other nodes.
fn validator_connections(set: &ValidatorSet, ids: impl Iterator<Item = ValidatorId>) -> Value {
    let ids: Vec<ValidatorId> = ids.collect();
    let (direct, not_reached): (Vec<&ValidatorEntry>, Vec<&ValidatorEntry>) =
        set.members().iter().partition(|m| ids.contains(&m.id));
    let power = direct.iter().fold(0_u64, |sum, m| sum.saturating_add(m.power));
    let not_reached: Vec<String> = not_reached.iter().map(|member| member.id.to_text()).collect();
    json!({
        "total": set.len(), "reached": direct.len(), "not_reached": not_reached,
        "reached_power": power.to_string(), "total_power": set.total_power().to_string(),
    })
}

/// Number of peers by agent name, the most frequent first.
fn agents<'a>(names: impl Iterator<Item = &'a str>) -> Vec<Value> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    let mut rows: Vec<(&str, usize)> = counts.into_iter().collect();
    rows.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    rows.truncate(AGENTS_MAX);
    let row = |(name, count): (&str, usize)| json!({"agent": name, "peers": count});
    rows.into_iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use protocol::digest::Digest;
    use protocol::keys::SecretKey;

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
        assert_eq!((&found["total"], &found["reached"]), (&json!(3), &json!(2)));
        assert_eq!(found["not_reached"], json!([id(2).to_text()]));
        assert_eq!((&found["reached_power"], &found["total_power"]), (&json!("40"), &json!("60")));
        let alone = validator_connections(&ValidatorSet::default(), std::iter::empty());
        assert_eq!((&alone["total"], &alone["not_reached"]), (&json!(0), &json!([])));
    }

    #[test]
    fn validators_behind_a_sentry_are_not_public() {
        let ids = [1, 2].map(|key| net::NodeKey::from_bytes([key; 32]).unwrap().peer_id());
        let peers = ids.map(|peer| PeerInfo {
            peer,
            address: "/ip4/10.0.0.1/tcp/1".parse().unwrap(),
            direction: net::Direction::Inbound,
            role: net::Role::Validator,
            validator: None,
            agent: String::new(),
            tip: net::Tip::default(),
            connected_seconds: 0,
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
        let expected = json!([{"agent": "b", "peers": 2}, {"agent": "a", "peers": 1}]);
        assert_eq!(json!(found), expected);
        let many: Vec<String> = (0..100).map(|n| n.to_string()).collect();
        assert_eq!(agents(many.iter().map(String::as_str)).len(), AGENTS_MAX);
    }
}
