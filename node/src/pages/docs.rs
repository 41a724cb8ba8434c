//! Explorer page that lists the routes of the HTTP API, read from its OpenAPI document.

use serde_json::{Value, json};

use super::markup::{Html, html};
use super::table::table;

/// The document that `/openapi.json` serves.
pub(crate) const OPENAPI: &str = include_str!("../../../docs/reference/openapi.json");

/// Renders a table with the method, path and summary of each route.
pub(crate) fn show() -> Html {
    let document: Value = serde_json::from_str(OPENAPI).unwrap_or_default();
    let mut routes = Vec::new();
    for (path, methods) in document["paths"].as_object().into_iter().flatten() {
        for (method, operation) in methods.as_object().into_iter().flatten() {
            let (method, summary) = (method.to_uppercase(), &operation["summary"]);
            routes.push(json!({"method": method, "path": path, "summary": summary}));
        }
    }
    let routes: Vec<&Value> = routes.iter().collect();
    table("routes", "method path summary", &routes, &html!("None."))
}
