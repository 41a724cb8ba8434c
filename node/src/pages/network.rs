//! Explorer page for this node's connected and banned peers.

use api::network::{Network, Peer, PeerList};
use maud::{Markup, html};

use super::format::{Id, State, Text};
use super::table::{cell, fields, table};

/// Maximum number of peers in the drawing.
const DRAWN_MAX: usize = 64;
/// Horizontal space for each peer in the drawing, in SVG units.
const PEER_WIDTH: usize = 20;

/// Renders the page from the API's documents on the network and on the peers.
pub(crate) fn show(network: &Network, list: &PeerList) -> Markup {
    let peers = list.peers.iter().map(|peer| {
        [
            cell("peer id", Id(&peer.peer_id)),
            cell("validator", peer.validator),
            cell("role", Text(peer.role)),
            cell("direction", Text(peer.direction)),
            cell("state", State(peer.state.name())),
            cell("height", peer.height),
            cell("score", peer.score),
            cell("rate limited", peer.rate_limited),
            cell("agent", &peer.agent),
        ]
    });
    let no_peers = html! {
        "No peers: " code { "palisade net check" } " says whether the settings allow any."
    };
    let bans = list.bans.iter().map(|ban| {
        [
            cell("peer id", Id(&ban.peer_id)),
            cell("reason", &ban.reason),
            cell("level", ban.level),
            cell("until", ban.until),
        ]
    });
    html! {
        (fields(&[
            cell("peer id", Id(&network.peer_id)),
            cell("role", Text(network.role)),
            cell("highest", network.highest.0),
        ]))
        p {
            (network.validators.reached) " of " (network.validators.total)
            " validators are this node or direct peers."
        }
        div #graph { (graph(&list.peers)) }
        h2 { "Peers" }
        (table("peer-rows", peers, no_peers))
        h2 { "Bans" }
        (table("ban-rows", bans, "None."))
    }
}

/// Draws this node above a row of its peers, with a line to each peer.
fn graph(peers: &[Peer]) -> Markup {
    let width = PEER_WIDTH * peers.len().clamp(1, DRAWN_MAX);
    html! {
        svg viewBox={ "0 0 " (width) " 60" } aria-hidden="true" {
            @for (index, peer) in peers.iter().take(DRAWN_MAX).enumerate() {
                @let x = PEER_WIDTH * index + PEER_WIDTH / 2;
                g class=(peer.state) {
                    title { (peer.direction) " " (peer.peer_id) }
                    line x1=(width / 2) y1="10" x2=(x) y2="50" {}
                    circle cx=(x) cy="50" r="6" {}
                }
            }
            circle cx=(width / 2) cy="10" r="8" {}
        }
    }
}
