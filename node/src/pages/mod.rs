//! HTML rendering for the explorer, the node's web interface. Pages are rendered from the response
//! types of the crate `api`; this module reads no node state itself.
//!
//! ```text
//! route -> server::pages (calls the API) -> a submodule (renders the body) -> page (adds the rest)
//! ```
//! Each subject has a submodule that builds its page bodies from [`table`]s, in which the type of a
//! value selects its [`format`](mod@format). [`chart`] has the parts of the drawings.
//!
//! Monikers and the names of models are untrusted: `maud` escapes all text, [`page`]
//! makes control characters visible, and [`names`] puts the id beside the name in a link.
//!
//! The explorer shows the chain. How one node is doing, with its peers and its sandbox, is a matter
//! for its metrics.
//!
//! Pages work without JavaScript. After new blocks, `live.js` fetches the page again and updates
//! the elements that have an HTML id.

pub(crate) mod accounts;
mod assets;
pub(crate) mod blocks;
mod chart;
mod checkpoint;
pub(crate) mod docs;
mod earnings;
pub(crate) mod evidence;
mod format;
pub(crate) mod governance;
pub(crate) mod jobs;
pub(crate) mod members;
pub(crate) mod models;
mod names;
mod overview;
pub(crate) mod runbooks;
#[cfg(test)]
mod samples;
mod scale;
pub(crate) mod search;
mod table;
mod timeline;
pub(crate) mod validators;
pub(crate) mod verifier;

use maud::{DOCTYPE, Markup, html};
use palisade_api::status::Status;
use palisade_api::{Problem, printable};

pub(crate) use assets::Asset;
use assets::{SCRIPT, STYLE};
pub(crate) use format::shortened;
use format::{Format as _, StateLabel};
pub(crate) use names::DisplayNames;
pub(crate) use overview::Overview;

/// Path and label of each navigation link, and how the JSON sources of its pages begin.
const NAVIGATION: [(&str, &str, &str); 7] = [
    ("/", "Overview", "/v1/status"),
    ("/jobs", "Jobs", "/v1/jobs"),
    ("/models", "Models", "/v1/models"),
    ("/members", "Members", "/v1/members"),
    ("/validators", "Validators", "/v1/validators"),
    ("/proposals", "Proposals", "/v1/proposals"),
    ("/blocks", "Blocks", "/v1/blocks"),
];

const SEARCH_PROMPT: &str = "Id, height, member or listing";

/// The SVG path of the logo: four stakes.
const LOGO: &str = "M0 22V8l2-4 2 4v14zM6 22V4l2-4 2 4v18zM12 22V4l2-4 2 4v18zM18 22V8l2-4 2 4v14z";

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
                (header(source, status))
                main { h1 { (title) } (body) }
                footer {
                    a href=(source) { "This page in the API" } " "
                    a href="/docs" { "All routes of the API" }
                }
            }
        }
    };
    // The templates contain no control characters, so this changes only untrusted text.
    printable(&page.into_string()) + "\n"
}

fn header(source: &str, status: Option<&Status>) -> Markup {
    html! {
        header {
            a.logo href="/" {
                svg viewBox="0 0 22 22" aria-hidden="true" { path d=(LOGO) {} }
                "Palisade"
            }
            @if let Some(status) = status {
                p {
                    (status.chain_name) " at height " b #height { (status.height.0) } " "
                    span #health { (StateLabel(status.sync.name()).format()) }
                    span #pause {
                        @if status.governance.paused_until.is_some() {
                            ", new jobs are " a href="/proposals" { "paused" }
                        }
                    }
                }
            }
            form #search action="/search" role="search" {
                input type="search" name="q" aria-label=(SEARCH_PROMPT) placeholder=(SEARCH_PROMPT);
                button { "Search" }
            }
            nav {
                @for (path, label, sources) in NAVIGATION {
                    @let current = source.starts_with(sources).then_some("true");
                    a href=(path) aria-current=[current] { (label) } " "
                }
                a.verify href="/verify" { "Verify a proof" }
            }
        }
    }
}

/// The page for a request that failed.
pub(crate) fn error(problem: &Problem, request_id: &str) -> String {
    let body = html! {
        section {
            p { (problem.detail) }
            p { (problem.hint) }
            p.note { "Code " code { (problem.code.as_str()) } ", request " code { (request_id) } }
        }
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

    #[test]
    fn the_navigation_marks_the_current_section() {
        let page = page("Job", "/v1/jobs/00ff00ff", None, &html! {});
        assert!(page.contains("<a href=\"/jobs\" aria-current=\"true\">"), "{page}");
        assert_eq!(page.matches("aria-current").count(), 1, "{page}");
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
