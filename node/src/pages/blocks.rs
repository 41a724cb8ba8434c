//! Explorer pages for the list of recent blocks, and for one block with its signatures and
//! transactions.

use maud::{Markup, html};
use palisade_api::blocks::Block;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Height;

use super::checkpoint;
use super::format::{Date, Format as _, FullId, Id};
use super::names::DisplayNames;
use super::table::{cell, fields, next_page_link, table};

/// Renders one page of blocks, newest first. `tip` is the height of the chain.
pub(crate) fn list(blocks: &[Block], tip: Height, names: &DisplayNames) -> Markup {
    let rows = blocks.iter().map(|block| {
        [
            cell("height", block.height),
            cell("time", block.time_ms),
            cell("transactions", block.txs.len()),
            cell("round", block.round.0),
            cell("builder", names.validator(block.builder)),
            cell("id", Id(block.id)),
        ]
    });
    // The next page continues below the last height shown; block 1 is the oldest.
    let after = blocks.last().map(|block| block.height).filter(|last| *last > Height(1));
    let empty = html! {
        @if tip == Height::ZERO {
            "No block yet: " code { "palisade status --why" } " says what the chain waits for."
        } @else {
            "This node has no older blocks."
        }
    };
    html! { section { (table("block-rows", rows, empty)) (next_page_link(after)) } }
}

/// Renders one block.
pub(crate) fn show(block: &Block, checkpoint: Option<Checkpoint>, names: &DisplayNames) -> Markup {
    let signers = block.signers.iter().map(|id| [cell("validator", names.validator(*id))]);
    html! {
        (FullId(block.id).format())
        div.columns {
            section {
                h2 { "Header" }
                (fields(&[
                    cell("height", block.height),
                    cell("time", Date(block.time_ms)),
                    cell("builder", names.validator(block.builder)),
                    cell("round", block.round.0),
                    cell("parent", Id(block.parent)),
                    cell("state root", Id(block.state_root)),
                ]))
            }
            section {
                h2 { "Signatures" }
                p { "A block is final with the first signatures that make a quorum, and does not wait for the others." }
                (table("signatures", signers, "This node does not know the signers."))
            }
        }
        @if let Some(checkpoint) = checkpoint {
            (checkpoint::section("Checkpoint after this block", checkpoint))
        }
        section {
            h2 { "Transactions" }
            (table("transactions", block.txs.iter().map(|id| [cell("transaction", id)]), "None."))
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::TxId;

    use super::*;
    use crate::pages::samples;

    #[test]
    fn a_block_lists_its_signers_and_calls_nobody_missing() {
        let [a, c] = [1, 3].map(samples::validator_id);
        let block = Block { signers: vec![a, c], txs: vec![TxId::ZERO], ..samples::block(7) };
        let page = show(&block, None, &DisplayNames::default()).into_string();
        assert!(page.contains(&a.to_text()) && page.contains(&c.to_text()), "{page}");
        assert!(!page.contains("Missing") && page.contains("/tx/0000"), "{page}");
        let list = |height| list(&[samples::block(height)], Height(9), &DisplayNames::default()).0;
        assert!(list(7).contains("?after=7") && !list(1).contains("?after"));
    }

    #[test]
    fn the_end_of_a_pruned_chain_is_not_taken_for_a_halt() {
        let empty = |tip| list(&[], Height(tip), &DisplayNames::default()).into_string();
        assert!(empty(0).contains("No block yet"));
        assert!(empty(9).contains("no older blocks"));
    }
}
