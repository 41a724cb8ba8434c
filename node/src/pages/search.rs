//! Explorer page for the results of a search.

use maud::{Markup, html};
use palisade_api::id_prefix::LISTED_MAX;
use palisade_api::search::SearchResult;
use palisade_api::txs::Heights;
use palisade_protocol::digest::ValidatorId;

use super::format::Text;
use super::names::DisplayNames;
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
    names: &DisplayNames,
) -> Markup {
    let rows = found.iter().map(|result| {
        let link = match ValidatorId::from_text(&result.id) {
            Ok(id) => names.validator(id),
            // The matches of a prefix begin alike, so they are not shortened.
            Err(_) => html! { a href=(page_of(result)) { code { (result.id) } } },
        };
        [cell("kind", Text(result.kind)), cell("id", link)]
    });
    let is_cut = found.chunk_by(|a, b| a.kind == b.kind).any(|kind| kind.len() >= LISTED_MAX);
    html! {
        @if !query.is_empty() {
            p { "Results for " b { (query) } }
            section {
                (table("results", rows, "Nothing on the chain has this id or name."))
                (pruning_note(covers))
            }
            @if is_cut {
                p.note { "At most " (LISTED_MAX) " matches of each kind are shown. A longer text finds others." }
            }
        }
        @if found.is_empty() { (guidance()) }
    }
}

/// What the search knows, and where to find a case. A reference can be any text, so every search
/// without a match may have been for one.
fn guidance() -> Markup {
    html! {
        div.columns {
            section #cases {
                h2 { "Are you looking for a case?" }
                p {
                    "Case references, requests and answers are private, so they are not on the chain. "
                    "Only the organisation that has asked the model keeps them."
                }
                ul {
                    li {
                        "If you work there, open its register, at the address of its gateway, or run "
                        code { "palisade decisions find CASE" } "."
                    }
                    li { "If the case is yours, ask for its proof, and " a href="/verify" { "verify that" } "." }
                    li { "If you are its auditor, ask for an export, and check that with " code { "palisade audit" } "." }
                }
            }
            section {
                h2 { "What you can search for here" }
                ul {
                    li { "the name of a member, a validator or a listing" }
                    li { "the id of a job, a model, a transaction or a block, or its first eight digits" }
                    li { "an address" }
                    li { "the height of a block" }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;

    use super::*;
    use crate::pages::samples;

    #[test]
    fn the_page_says_when_there_may_be_more_matches_and_where_cases_are() {
        let listing = SearchResult::listing(&"a.example/credit".parse().unwrap(), Digest::ZERO);
        let page = |count| {
            let found = vec![listing.clone(); count];
            results("credit", &found, samples::COVERS, &DisplayNames::default()).into_string()
        };
        assert!(page(0).contains("id=\"cases\""));
        assert!(!page(2).contains("id=\"cases\"") && !page(2).contains("At most"));
        assert!(page(LISTED_MAX).contains("At most 5 matches"));
    }
}
