//! Explorer page for the sandbox in which this node runs models.

use maud::{Markup, html};
use palisade_api::sandbox::Sandbox;
use palisade_executor::POOL_TIER;

use super::format::Text;
use super::table::{cell, fields, table};

/// Renders the sandbox's status and the number of runs that it has killed, by cause.
pub(crate) fn show(sandbox: &Sandbox) -> Markup {
    if sandbox.tier == POOL_TIER {
        return html! { p { "This node runs no models. Its workers run them, in sandboxes of their own." } };
    }
    let kills =
        sandbox.kills.iter().map(|(cause, runs)| [cell("cause", cause), cell("runs", runs)]);
    html! {
        div.columns {
            section {
                h2 { "Status" }
                (fields(&[
                    cell("tier", &sandbox.tier),
                    cell("open", Text(sandbox.open)),
                    cell("closed because", &sandbox.closed_because),
                    cell("runs models", Text(sandbox.runs_models)),
                    cell("unfit because", &sandbox.unfit_because),
                    cell("slots", sandbox.slots),
                    cell("running", sandbox.running),
                ]))
            }
            section {
                h2 { "Runs that the sandbox ended" }
                (table("kill-rows", kills, "None since the node started."))
            }
        }
    }
}
