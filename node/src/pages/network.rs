//! Explorer page for this node's connected and banned peers.

use std::f64::consts::TAU;

use maud::{Markup, html};
use palisade_api::network::{Network, Peer, PeerList};

use super::format::{Id, State, Text, shortened};
use super::names::Names;
use super::table::{cell, fields, table};

/// Maximum number of peers in the drawing.
const DRAWN_MAX: u8 = 64;
/// Maximum number of peers at which the drawing has space for labels.
const LABELLED_MAX: u8 = 8;

/// Renders the page from the API's documents on the network and on the peers.
pub(crate) fn show(network: &Network, list: &PeerList, names: &Names) -> Markup {
    let peers = list.peers.iter().map(|peer| {
        [
            cell("peer id", Id(&peer.peer_id)),
            cell("validator", peer.validator.map(|id| names.validator(id))),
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
        "No peers: " code { "palisade config check" } " says whether the settings allow any."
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
        div.columns {
            section {
                h2 { "This node" }
                (fields(&[
                    cell("peer id", Id(&network.peer_id)),
                    cell("role", Text(network.role)),
                    cell("highest block", network.highest.0),
                ]))
                p {
                    (network.validators.reached) " of " (network.validators.total)
                    " validators are this node or direct peers."
                }
            }
            section { h2 { "Connections" } div #graph { (graph(&list.peers, names)) } }
        }
        section { h2 { "Peers" } (table("peer-rows", peers, no_peers)) }
        section { h2 { "Bans" } (table("ban-rows", bans, "None.")) }
    }
}

/// Draws this node amid a ring of its peers, with a line to each peer.
fn graph(peers: &[Peer], names: &Names) -> Markup {
    let count = u8::try_from(peers.len()).unwrap_or(u8::MAX).min(DRAWN_MAX);
    html! {
        svg aria-hidden="true" {
            @for (index, peer) in (0..count).zip(peers) {
                @let (sin, cos) = (TAU * f64::from(index) / f64::from(count)).sin_cos();
                @let (x, y) = (percent(0.35 * sin), percent(-0.35 * cos));
                g class=(peer.state) {
                    title { (peer.direction) " " (peer.peer_id) }
                    line x1="50%" y1="50%" x2=(x) y2=(y) {}
                    circle cx=(x) cy=(y) r="6" {}
                    @if count <= LABELLED_MAX {
                        @let label = peer.validator.and_then(|id| names.label(id));
                        text.x x=(x) y=(y) dy=(if cos > 0.0 { -12 } else { 20 }) {
                            @if let Some(label) = label { (label) } @else { (shortened(&peer.peer_id)) }
                        }
                    }
                }
            }
            circle cx="50%" cy="50%" r="10" { title { "This node" } }
        }
    }
}

/// The SVG coordinate at `offset` times the drawing's size from its centre.
fn percent(offset: f64) -> String {
    format!("{:.1}%", 50.0 + 100.0 * offset)
}
