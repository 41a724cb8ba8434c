//! `palisade status --peers`: the connections of a node, and its bans.

use anyhow::Result;
use palisade_api::network::{Ban, Peer, PeerList};
use palisade_api::status::Status;
use palisade_api::validators::ValidatorList;
use palisade_api::{Exit, printable};
use palisade_clock::timestamp::rfc3339;
use palisade_operating::Frontend as _;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::Amount;
use serde::de::DeserializeOwned;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::output::from_error;
use crate::text::list_lines;

fn peer_table(peers: &[Peer]) -> String {
    let rows = list_lines(peers, peer_line);
    if peers.is_empty() {
        return rows;
    }
    format!(
        "{:<54} {:<20} {:<9} {:<9} {:>7} GOSSIP\n{rows}",
        "PEER ID", "VALIDATOR", "ROLE", "DIRECTION", "SCORE"
    )
}

fn peer_line(Peer { peer_id, name, role, direction, score, state, .. }: &Peer) -> String {
    let name = printable(name.as_deref().unwrap_or("-"));
    format!("{:<54} {name:<20} {role:<9} {direction:<9} {score:>7.1} {state}", printable(peer_id))
}

/// Names the validators of `set` that are neither this node's `own` nor that of a peer. Empty if there are none.
fn unconnected_line(
    set: &[(ValidatorId, String)],
    own: Option<ValidatorId>,
    peers: &[Peer],
) -> String {
    let connected: Vec<_> = peers.iter().filter_map(|peer| peer.validator).chain(own).collect();
    let unconnected = set.iter().filter(|(id, _)| !connected.contains(id));
    let names: Vec<_> = unconnected.map(|(_, name)| name.as_str()).collect();
    if names.is_empty() {
        return String::new();
    }
    format!("\nvalidators without a direct connection: {}", names.join(", "))
}

fn ban_line(Ban { peer_id, until, reason, .. }: &Ban) -> String {
    format!(
        "\n{:<54} banned until {} {}",
        printable(peer_id),
        rfc3339(until.0 / 1_000),
        printable(reason)
    )
}

/// Prints the running node's response to `GET /v1/peers`.
pub(super) fn run(context: &Context) -> Result<Exit> {
    // Prefer the admin API, because anonymous callers see no addresses. If the local admin socket
    // fails, fall back to the public API; if an explicit `--admin-api` fails, report the error.
    let is_remote = context.global.admin_api.is_some();
    let has_socket = context.global.api.is_none() && context.home.admin_socket().exists();
    let mut public_node = None;
    let list: PeerList = match (is_remote || has_socket).then(|| admin_get(context, "/v1/peers")) {
        Some(peers) if is_remote || peers.is_ok() => peers?,
        _ => {
            let node = public_node.insert(context.node_client()?);
            // Fails if a different node answers at the address of this home's node.
            node.status()?;
            node.transport.peers()?
        }
    };
    context.output.document(&list, || {
        let bans: String = list.bans.iter().map(ban_line).collect();
        // The peers are worth showing even if the node cannot list the validators.
        let unconnected = fetch_unconnected_line(context, public_node.as_ref(), &list.peers);
        let unconnected = unconnected.unwrap_or_else(|error| {
            format!("\nthe validators are not known: {}", printable(&from_error(&error).detail))
        });
        format!("{}{bans}{unconnected}", peer_table(&list.peers))
    });
    Ok(Exit::Ok)
}

/// Asks the API that has listed the peers: that of `public_node`, or else the admin API.
fn fetch_unconnected_line(
    context: &Context,
    public_node: Option<&NodeClient>,
    peers: &[Peer],
) -> Result<String> {
    let status: Status = match public_node {
        Some(node) => node.status()?,
        None => admin_get(context, "/v1/admin/status")?,
    };
    let list: ValidatorList = match public_node {
        Some(node) => node.transport.validators()?,
        None => admin_get(context, "/v1/admin/validators")?,
    };
    let in_set = list.validators.iter().filter(|row| row.power > Amount::ZERO);
    let set: Vec<_> = in_set.map(|row| (row.id, row.label())).collect();
    Ok(unconnected_line(&set, status.validator, peers))
}

fn admin_get<T: DeserializeOwned>(context: &Context, path: &str) -> Result<T> {
    Ok(context.admin_api()?.get(path)?)
}

#[cfg(test)]
mod tests {
    use palisade_api::network::{Direction, PeerState, Role};
    use palisade_protocol::digest::Digest;
    use palisade_protocol::units::Height;

    use super::*;

    const fn id(seed: u8) -> ValidatorId {
        ValidatorId(Digest([seed; 32]))
    }

    fn bob() -> Peer {
        Peer {
            peer_id: "12D3".to_owned(),
            validator: Some(id(2)),
            name: Some("bob".to_owned()),
            role: Role::Validator,
            direction: Direction::Inbound,
            score: 0.0,
            state: PeerState::Open,
            height: Height::ZERO,
            rate_limited: 0,
            agent: String::new(),
            address: None,
        }
    }

    #[test]
    fn the_header_is_above_its_columns() {
        let table = peer_table(&[bob()]);
        let (header, row) = table.split_once('\n').unwrap();
        assert_eq!(header.find("VALIDATOR"), row.find("bob"));
        assert_eq!(header.find("GOSSIP"), row.find("open"));
        assert_eq!(peer_table(&[]), "none");
    }

    #[test]
    fn other_validators_without_a_connection_are_named() {
        let set = [(1, "ada"), (2, "bob"), (3, "cyd")].map(|(n, name)| (id(n), name.to_owned()));
        let line = unconnected_line(&set, Some(id(1)), &[bob()]);
        assert_eq!(line, "\nvalidators without a direct connection: cyd");
        assert_eq!(unconnected_line(&set[..2], Some(id(1)), &[bob()]), "");
    }
}
