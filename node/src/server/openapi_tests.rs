//! Checks that the API documentation (the OpenAPI document and
//! `docs/operations/administration.md`) matches the route table.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::access::roles::{CallerRole, ChainScope};
use super::routes::{ListenerKind, ROUTES, Route};

fn read_document() -> Value {
    serde_json::from_str(palisade_api::openapi::json()).unwrap()
}

/// The routes that the OpenAPI document must describe: those of the public listener, except for the
/// web pages of the explorer.
fn public_routes() -> impl Iterator<Item = &'static Route> {
    let is_public = |route: &&Route| route.listener == ListenerKind::Public && !route.is_page;
    ROUTES.iter().filter(is_public)
}

/// The method, path and JSON object of each operation in the document.
fn operations(document: &Value) -> Vec<(String, &str, &Value)> {
    let mut found = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            found.push((method.to_uppercase(), path.as_str(), operation));
        }
    }
    found
}

/// The name in a segment such as `{id}`.
fn parameter_name(segment: &str) -> Option<&str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}

/// Replaces each parameter of a path by `{}`.
fn path_pattern(path: &str) -> String {
    let segments = path
        .split('/')
        .map(|segment| if parameter_name(segment).is_some() { "{}" } else { segment });
    segments.collect::<Vec<&str>>().join("/")
}

#[test]
fn document_has_exactly_the_public_routes() {
    let document = read_document();
    let described: BTreeSet<String> = operations(&document)
        .iter()
        .map(|(method, path, _)| format!("{method} {}", path_pattern(path)))
        .collect();
    let served: BTreeSet<String> = public_routes()
        .map(|route| format!("{} {}", route.method.as_str(), path_pattern(route.path)))
        .collect();
    assert_eq!(described, served);
}

#[test]
fn admin_routes_are_listed_in_the_administration_page() {
    let page = include_str!("../../../docs/operations/administration.md");
    let is_row = |line: &&str| line.starts_with("| `");
    let rows: String = page.lines().filter(is_row).collect();
    for route in ROUTES {
        let is_administrative = route.path.starts_with("/v1/admin/");
        // Routes that exist only on local chains are for tests and need no documentation.
        if is_administrative && route.scope != ChainScope::Local {
            let path = route.path.trim_end_matches("{}");
            assert!(rows.contains(path), "{route:?}");
        }
    }
}

/// Goal: the path parameters, signature requirement and request body of each operation match its
/// route.
#[test]
fn operations_agree_with_their_routes() {
    let document = read_document();
    for (method, path, operation) in operations(&document) {
        let pattern = path_pattern(path);
        let route = public_routes()
            .find(|route| route.method.as_str() == method && path_pattern(route.path) == pattern)
            .unwrap_or_else(|| panic!("no route {method} {path}"));
        let in_path: BTreeSet<&str> = path.split('/').filter_map(parameter_name).collect();
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let described: BTreeSet<&str> = parameters
            .filter(|parameter| parameter["in"] == "path")
            .filter_map(|parameter| parameter["name"].as_str())
            .collect();
        assert_eq!(described, in_path, "{route:?}");
        let is_signed = operation["security"] == json!([{"requestSignature": []}]);
        assert_eq!(is_signed, !route.roles.contains(&CallerRole::Anyone), "{route:?}");
        let has_body = operation["requestBody"].is_object();
        assert_eq!(has_body, route.body_max > 0, "{route:?}");
    }
}
