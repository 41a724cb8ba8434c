//! Checkpoints of the chain's history, on the start page and on that of a block.

use maud::{Markup, html};
use palisade_protocol::history::Checkpoint;

/// Renders a checkpoint in full, because people compare it between sources. One click selects it.
pub(super) fn section(heading: &str, checkpoint: Checkpoint) -> Markup {
    html! {
        section {
            h2 { (heading) }
            pre.checkpoint #checkpoint { (checkpoint) }
            p.note {
                "The number of blocks so far, and one hash over all of them. With it you can "
                a href="/verify" { "verify the proof" } " of any job that had ended by then. "
                "A false checkpoint proves anything, so use this one only if you trust the operator "
                "of this node, and never take one from the sender of a proof."
            }
        }
    }
}
