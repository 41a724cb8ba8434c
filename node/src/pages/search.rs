//! Explorer page for the results of a search.

use maud::{Markup, html};
use palisade_api::search::SearchResult;
use palisade_api::txs::Heights;
use palisade_protocol::digest::ValidatorId;

use super::format::Text;
use super::names::Names;
use super::table::{cell, pruning_note, table};

/// Returns the explorer path for a search result, which is its API path without `/v1`.
pub(crate) fn page_of(result: &SearchResult) -> &str {
    result.path.trim_start_matches("/v1")
}

/// Renders the matches for `query`, or a usage hint if `query` is empty.
pub(crate) fn results(
    query: &str,
    found: &[SearchResult],
    covers: Heights,
    names: &Names,
) -> Markup {
    let rows = found.iter().map(|result| {
        let link = match ValidatorId::from_text(&result.id) {
            Ok(id) => names.validator(id),
            // The matches of a prefix begin alike, so they are not shortened.
            Err(_) => html! { a href=(page_of(result)) { code { (result.id) } } },
        };
        [cell("kind", Text(result.kind)), cell("id", link)]
    });
    html! {
        @if query.is_empty() {
            p { "Search for a height, an id or its first eight digits, an address, or the name of a member or validator." }
        } @else {
            p { "Results for " b { (query) } }
            section { (table("results", rows, "No matching id or name.")) (pruning_note(covers)) }
        }
    }
}
