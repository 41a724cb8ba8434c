//! Explorer page for this node's connected and banned peers.

use serde_json::Value;

use super::markup::{Html, html};
use super::table::{fields, rows, table};

/// Maximum number of peers in the drawing.
const DRAWN_MAX: usize = 64;
/// Horizontal space for each peer in the drawing, in SVG units.
const PEER_WIDTH: usize = 20;

/// Renders the page from the API's documents on the network and on the peers.
pub(crate) fn show(network: &Value, peers: &Value) -> Html {
    let (bans, peers) = (rows(peers, "bans"), rows(peers, "peers"));
    let columns = "peer_id validator role direction state height score rate_limited agent";
    let no_peers =
        html!("No peers: <code>palisade net check</code> says whether the settings allow any.");
    html!(
        r#"{}
        <p>{} of {} validators are this node or direct peers.</p><div id="graph">{}</div>
        <h2>Peers</h2>{}
        <h2>Bans</h2>{}"#,
        fields(network, "peer_id role highest"),
        network["validators"]["reached"],
        network["validators"]["total"],
        graph(&peers),
        table("peer-rows", columns, &peers, &no_peers),
        table(
            "ban-rows",
            // `until_ms=until` shows the JSON field `until` in the format of a time.
            "peer_id reason level until_ms=until",
            &bans,
            &html!("None.")
        )
    )
}

/// Draws this node above a row of its peers, with a line to each peer.
fn graph(peers: &[&Value]) -> Html {
    let drawn = peers.len().min(DRAWN_MAX);
    let width = PEER_WIDTH * drawn.max(1);
    let link = |(index, peer): (usize, &&Value)| {
        let x = PEER_WIDTH * index + PEER_WIDTH / 2;
        html!(
            r#"<g class="{}"><title>{} {}</title><line x1="{}" y1="10" x2="{}" y2="50"/><circle cx="{}" cy="50" r="6"/></g>"#,
            peer["state"],
            peer["direction"],
            peer["peer_id"],
            width / 2,
            x,
            x
        )
    };
    let links: Vec<Html> = peers.iter().take(drawn).enumerate().map(link).collect();
    html!(
        r#"<svg viewBox="0 0 {} 60" aria-hidden="true">{}<circle cx="{}" cy="10" r="8"/></svg>"#,
        width,
        links.as_slice(),
        width / 2
    )
}
