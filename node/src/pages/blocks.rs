//! Explorer pages for the list of recent blocks, and for one block with its signatures and
//! transactions.

use maud::{Markup, html};
use palisade_api::blocks::Block;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Height;

use super::chart::signatures;
use super::format::{Format as _, FullId, Id};
use super::history;
use super::names::Names;
use super::table::{cell, fields, next_page_link, table};

/// Renders one page of blocks, newest first.
pub(crate) fn list(blocks: &[Block], names: &Names) -> Markup {
    let rows = blocks.iter().map(|block| {
        [
            cell("height", block.height),
            cell("time", block.time_ms),
            cell("transactions", block.txs.len()),
            cell("signatures", block.signers.len()),
            cell("round", block.round.0),
            cell("builder", names.validator(block.builder)),
            cell("id", Id(block.id)),
        ]
    });
    // The next page continues below the last height shown; block 1 is the oldest.
    let after = blocks.last().map(|block| block.height).filter(|last| *last > Height(1));
    let empty = html! {
        "No block yet: " code { "palisade status --why" } " says what the chain waits for."
    };
    html! { section { (table("block-rows", rows, empty)) (next_page_link(after)) } }
}

/// Renders one block. `validators` are the ids of the validator set at its height, or empty if
/// the chain index does not have that set. In that case the page knows only the signers, so it
/// shows no validator as missing, even if some did not sign.
pub(crate) fn show(
    block: &Block,
    checkpoint: Option<Checkpoint>,
    validators: &[ValidatorId],
    names: &Names,
) -> Markup {
    let signers = &block.signers;
    let signed: Vec<bool> = validators.iter().map(|id| signers.contains(id)).collect();
    let missing = validators.iter().filter(|id| !signers.contains(id));
    let missing = missing.map(|id| [cell("validator", names.validator(*id))]);
    html! {
        (FullId(block.id).format())
        div.columns {
            section {
                h2 { "Header" }
                (fields(&[
                    cell("height", block.height),
                    cell("time", block.time_ms),
                    cell("builder", names.validator(block.builder)),
                    cell("round", block.round.0),
                    cell("parent", Id(block.parent)),
                    cell("state root", Id(block.state_root)),
                ]))
            }
            section {
                h2 { "Signatures" }
                div #signatures {
                    p { (signers.len()) " of " (validators.len().max(signers.len())) " validators." }
                    (signatures(&signed))
                }
                h3 { "Missing" }
                (table("missing", missing, "None."))
            }
        }
        @if let Some(checkpoint) = checkpoint {
            section {
                h2 { a href="/history" { "Checkpoint after this block" } }
                (history::checkpoint("checkpoint", checkpoint))
            }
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
    fn validators_that_did_not_sign_are_listed() {
        let [a, b, c] = [1, 2, 3].map(samples::validator_id);
        let block = Block { signers: vec![a, c], txs: vec![TxId::ZERO], ..samples::block(7) };
        let page = show(&block, None, &[a, b, c], &Names::default()).into_string();
        assert!(page.contains("2 of 3 validators") && page.contains(&b.to_text()), "{page}");
        assert!(!page.contains(&a.to_text()) && page.contains("/tx/0000"), "{page}");
        let list = |height| list(&[samples::block(height)], &Names::default()).into_string();
        assert!(list(7).contains("?after=7") && !list(1).contains("?after"));
    }
}
