//! HTML rendering for the explorer, the node's web interface. Pages are rendered from the response
//! types of the crate `api`; this module reads no node state itself.
//!
//! ```text
//! route -> server::pages (calls the API) -> a submodule (renders the body) -> page (adds the rest)
//! ```
//! Each subject has a submodule that builds its page bodies from [`table`]s, in which the type of a
//! value selects its [`format`](mod@format). Monikers, model names and peers' agent strings are
//! untrusted: `maud` escapes all text, and [`page`] makes control characters visible. Pages work
//! without JavaScript. After new blocks, `live.js` fetches the page again and updates the elements
//! that have an HTML id.

pub(crate) mod accounts;
mod assets;
pub(crate) mod audit;
pub(crate) mod blocks;
mod chart;
pub(crate) mod docs;
pub(crate) mod evidence;
mod format;
pub(crate) mod governance;
pub(crate) mod jobs;
pub(crate) mod models;
pub(crate) mod network;
mod overview;
#[cfg(test)]
mod samples;
pub(crate) mod sandbox;
pub(crate) mod search;
mod table;
pub(crate) mod validators;

use api::status::Status;
use api::{Problem, printable};
use maud::{DOCTYPE, Markup, html};

pub(crate) use assets::Asset;
use assets::{SCRIPT, STYLE};
use format::{Format as _, State};
pub(crate) use overview::Overview;

/// Paths and labels of the navigation links.
const NAVIGATION: [(&str, &str); 11] = [
    ("/", "Overview"),
    ("/blocks", "Blocks"),
    ("/validators", "Validators"),
    ("/proposals", "Proposals"),
    ("/jobs", "Jobs"),
    ("/models", "Models"),
    ("/evidence", "Evidence"),
    ("/network", "Network"),
    ("/sandbox", "Sandbox"),
    ("/audit", "Audit"),
    ("/docs", "API"),
];

/// Wraps `body` in a complete HTML page. `source` is the API path of the page's JSON document.
/// Error pages have no `status`.
pub(crate) fn page(title: &str, source: &str, status: Option<&Status>, body: &Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Palisade" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href={ "/assets/" (STYLE.name) };
                script src={ "/assets/" (SCRIPT.name) } defer {}
            }
            body {
                header {
                    @if let Some(status) = status {
                        p {
                            (status.chain_name) " at height " b #height { (status.height.0) } " "
                            span #health { (State(status.sync.name()).format()) }
                            span #pause {
                                @if status.governance.paused_until.is_some() {
                                    ", new jobs are " a href="/proposals" { "paused" }
                                }
                            }
                        }
                    }
                    form #search action="/search" role="search" {
                        input type="search" name="q" aria-label="Height, id, address or moniker"
                            placeholder="height, id, address, moniker";
                        button { "Search" }
                    }
                    nav {
                        @for (path, label) in NAVIGATION { a href=(path) { (label) } " " }
                    }
                }
                main { h1 { (title) } (body) }
                footer { a href=(source) { "This page as JSON" } }
            }
        }
    };
    // The templates contain no control characters, so this changes only untrusted text.
    printable(&page.into_string()) + "\n"
}

/// The page for a request that failed.
pub(crate) fn error(problem: &Problem, request_id: &str) -> String {
    let body = html! {
        p { (problem.detail) }
        p { (problem.hint) }
        p { "Code " code { (problem.code.as_str()) } ", request " code { (request_id) } }
    };
    // `kind` is the path `/v1/problems/{code}`, whose JSON document describes the error code.
    page(&problem.title, &problem.kind, None, &body)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// An unescaped right-to-left override would reverse the text after it.
    #[test]
    fn control_characters_are_visible_anywhere_on_a_page() {
        let text = "a\u{202e}\x1b";
        let page = page(text, text, None, &html! { (text) });
        assert_eq!(page.matches("a\\u{202e}\\u{1b}").count(), 4, "{page}");
    }

    proptest! {
        /// Goal: text can neither close an attribute nor open an element.
        #[test]
        fn text_never_becomes_markup(text in "(\\PC|[<>&\"'\n]){0,40}") {
            let markup = |text: &str| {
                let page = page(text, text, None, &text.format());
                page.matches(['<', '>', '"', '\n']).collect::<String>()
            };
            prop_assert_eq!(markup(&text), markup(""));
        }
    }
}
