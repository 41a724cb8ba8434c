//! Explorer page for the results of a search.

use serde_json::Value;

use super::markup::{Html, html};
use super::table::{rows, table_of};
use crate::pages::text;

/// Returns the explorer path for a search result, which is its API path without `/v1`.
pub(crate) fn page_of(result: &Value) -> &str {
    text(result, "path").trim_start_matches("/v1")
}

/// Renders the matches for `query`, or a usage hint if `query` is empty.
pub(crate) fn results(query: &str, document: &Value) -> Html {
    if query.is_empty() {
        return html!(
            "<p>Search for a height, an id or its first eight digits, an address, or a moniker.</p>"
        );
    }
    let row = |result: &Value| {
        let (kind, id) = (&result["kind"], &result["id"]);
        html!(r#"<tr><td>{}<td><a href="{}">{}</a>"#, kind, page_of(result), id)
    };
    let found = rows(document, "results");
    let nothing = html!("No matching id or name.");
    let results = table_of("results", &html!("<th>kind<th>id"), &found, row, &nothing);
    html!("<p>Results for <b>{}</b></p>{}", query, results)
}
