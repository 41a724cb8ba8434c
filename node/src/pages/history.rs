//! Explorer page for the checkpoints of the chain's history.

use maud::{Markup, html};
use palisade_api::Problem;
use palisade_api::status::Status;
use palisade_protocol::history::Checkpoint;

/// A checkpoint in full, because people compare it between sources. One click selects it.
pub(super) fn checkpoint(id: &str, checkpoint: Checkpoint) -> Markup {
    html! { pre.checkpoint id=(id) { (checkpoint) } }
}

/// Renders the newest checkpoint, and the one that the visitor has `requested` by its size.
pub(crate) fn show(status: &Status, requested: Option<&Result<Checkpoint, Problem>>) -> Markup {
    html! {
        section {
            h2 { "Newest checkpoint" }
            (checkpoint("checkpoint", status.checkpoint))
            p {
                "A checkpoint is the number of blocks so far, and one hash over all of them. With it "
                "you can verify the proof of any job that had ended by then, and it never expires."
            }
            p.note {
                "A false checkpoint proves anything. Use this one only if you trust the operator of "
                "this node, and never take a checkpoint or its address from the sender of a proof."
            }
        }
        section {
            h2 { "An earlier checkpoint" }
            p { "With the checkpoint of the size that a proof names, you can verify it offline." }
            form #by-size action="/history" {
                input type="number" name="size" min="1" required aria-label="Size" placeholder="Size";
                button { "Show" }
            }
            @match requested {
                Some(Ok(found)) => (checkpoint("requested", *found)),
                Some(Err(problem)) => p { strong { (problem.title) ":" } " " (problem.detail) "." },
                None => {}
            }
        }
        div.columns {
            section {
                h2 { "Verify a proof" }
                p {
                    a href="/verify" { "Open the file in your browser" }
                    ", which uploads nothing. Or run this command with the URL of this node:"
                }
                pre { "palisade verify proof.json --checkpoint URL --model MODEL" }
            }
            section {
                h2 { "Keep a copy" }
                p {
                    "The hashes that link proofs to checkpoints are static files, called tiles. "
                    span #missing-tiles {
                        @match status.missing_tiles {
                            0 => "This node has all of them.",
                            count => { "This node still has to fetch " (count) " of them." }
                        }
                    }
                }
                pre { "palisade site DIR --origin NAME" }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_api::ErrorCode;

    use super::*;
    use crate::pages::samples;

    #[test]
    fn a_gap_is_shown_in_place_of_a_checkpoint() {
        let status = Status { missing_tiles: 3, ..samples::status("alice", &[]) };
        let missing = Err(Problem::new(ErrorCode::HistoryMissing, "tile/0/004"));
        let page = show(&status, Some(&missing)).into_string();
        assert!(page.contains("fetch 3 of them") && page.contains("tile/0/004"), "{page}");
        assert!(!page.contains("id=\"requested\""), "{page}");
    }
}
