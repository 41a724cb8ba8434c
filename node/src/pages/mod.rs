//! HTML rendering for the explorer, the node's web interface. Pages are rendered mostly from the
//! JSON documents of the HTTP API; this module reads no node state itself.
//!
//! ```text
//! route -> api::pages (fetches the JSON) -> a submodule (renders the body) -> page (adds the rest)
//! ```
//! Each subject has a submodule that builds its page bodies from [`table`]s. [`mod@member`] formats
//! each cell according to the name of its JSON member, and [`markup`] escapes all text. Pages work
//! without JavaScript. After new blocks, `live.js` fetches the page again and updates the elements
//! that have an HTML id.

pub(crate) mod accounts;
mod assets;
pub(crate) mod audit;
pub(crate) mod blocks;
mod chart;
pub(crate) mod docs;
pub(crate) mod evidence;
pub(crate) mod jobs;
mod markup;
mod member;
pub(crate) mod models;
pub(crate) mod network;
mod overview;
pub(crate) mod sandbox;
pub(crate) mod search;
mod table;
pub(crate) mod validators;

use api::Problem;
use assets::{SCRIPT, STYLE};
use markup::html;
use member::member;
use serde_json::Value;

pub(crate) use assets::Asset;
pub(crate) use markup::Html;
pub(crate) use overview::Overview;

/// Wraps `body` in a complete HTML page. `source` is the API path of the page's JSON document.
/// `status` is the response of `/v1/status`, or null on error pages.
pub(crate) fn page(title: &str, source: &str, status: &Value, body: &Html) -> String {
    let page = html!(
        r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{} · Palisade</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="/assets/{}">
<script src="/assets/{}" defer></script>
</head>
<body>
<header>
{}
<form id="search" action="/search" role="search">
<input type="search" name="q" aria-label="Height, id, address or moniker" placeholder="height, id, address, moniker">
<button>Search</button>
</form>
<nav>
<a href="/">Overview</a> <a href="/blocks">Blocks</a> <a href="/validators">Validators</a>
<a href="/jobs">Jobs</a> <a href="/models">Models</a> <a href="/evidence">Evidence</a>
<a href="/network">Network</a> <a href="/sandbox">Sandbox</a> <a href="/audit">Audit</a>
<a href="/docs">API</a>
</nav>
</header>
<main>
<h1>{}</h1>
{}
</main>
<footer><a href="{}">This page as JSON</a></footer>
</body>
</html>
"#,
        title,
        STYLE.name,
        SCRIPT.name,
        chain_state(status),
        title,
        body,
        source
    );
    page.into_string()
}

/// Renders the chain's name, its height and the sync state for the page header.
fn chain_state(status: &Value) -> Html {
    if status.is_null() {
        return Html::default();
    }
    html!(
        r#"<p>{} at height <b id="height">{}</b> <span id="health">{}</span></p>"#,
        status["chain_name"],
        status["height"],
        member(&status["sync"], "state")
    )
}

/// The page for a request that failed.
pub(crate) fn error(problem: &Problem, request_id: &str) -> String {
    let body = html!(
        "<p>{}</p><p>{}</p><p>Code <code>{}</code>, request <code>{}</code></p>",
        problem.detail,
        problem.hint,
        problem.code.as_str(),
        request_id
    );
    // `kind` is the path `/v1/problems/{code}`, whose JSON document describes the error code.
    page(&problem.title, &problem.kind, &Value::Null, &body)
}

/// The string field `key` of a JSON object; empty if there is none.
pub(crate) fn text<'a>(value: &'a serde_json::Value, key: &str) -> &'a str {
    value.get(key).and_then(serde_json::Value::as_str).unwrap_or_default()
}

/// The field `key` of a JSON object, given as a number or a decimal string; 0 if there is none.
pub(crate) fn number(value: &serde_json::Value, key: &str) -> u64 {
    match value.get(key) {
        Some(serde_json::Value::String(text)) => text.parse().unwrap_or_default(),
        Some(other) => other.as_u64().unwrap_or_default(),
        None => 0,
    }
}
