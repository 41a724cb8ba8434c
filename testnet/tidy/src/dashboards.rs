//! Checks that Grafana dashboards query only metrics that the code registers, and have distinct
//! uids and panel titles.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::tree::{Tree, Violation, lines, violation};

const DASHBOARDS: &str = "deploy/grafana/dashboards/";
/// Crates that register metrics.
const SOURCES: [&str; 7] = [
    "actors/src/",
    "clients/gateway/src/",
    "common/",
    "engine/executor/src/",
    "net/src/",
    "node/src/",
    "pool/src/",
];

fn is_metric(word: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    word.starts_with("palisade_") && word.chars().all(is_allowed)
}

/// Metric names in the sources, without those of unit tests.
fn registered_metrics(tree: &Tree) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for (path, text) in tree.rust() {
        if SOURCES.iter().any(|source| path.starts_with(source)) {
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            names.extend(code.split('"').filter(|literal| is_metric(literal)));
        }
    }
    names
}

/// The metrics in a PromQL expression that are not in `known`. The suffixes of histogram series are
/// accepted.
fn unknown_metrics<'a>(expression: &'a str, known: &BTreeSet<&str>) -> Vec<&'a str> {
    let exists = |word: &str| {
        let suffixes = ["", "_bucket", "_sum", "_count"].into_iter();
        let mut names = suffixes.filter_map(|suffix| word.strip_suffix(suffix));
        names.any(|name| known.contains(name))
    };
    expression
        .split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'))
        .filter(|word| word.starts_with("palisade_") && !exists(word))
        .collect()
}

fn violations(tree: &Tree) -> Vec<Violation> {
    let known = registered_metrics(tree);
    let mut uids = BTreeSet::new();
    let mut found = Vec::new();
    for (path, text) in tree.files() {
        if !path.starts_with(DASHBOARDS) {
            continue;
        }
        let dashboard: Value = match serde_json::from_str(text) {
            Ok(dashboard) => dashboard,
            Err(error) => {
                found.push(violation(path, error.line(), error.to_string()));
                continue;
            }
        };
        let mut report = |reason: &str, word: &str| {
            let line = lines(text).find(|(_, line)| line.contains(word));
            let number = line.map_or(1, |(number, _)| number);
            found.push(violation(path, number, format!("{reason} `{word}`")));
        };
        let uid = dashboard["uid"].as_str().unwrap_or_default();
        if uid.is_empty() || !uids.insert(uid.to_owned()) {
            report("missing or repeated uid", uid);
        }
        let mut titles = BTreeSet::new();
        for panel in dashboard["panels"].as_array().into_iter().flatten() {
            let title = panel["title"].as_str().unwrap_or_default();
            if !titles.insert(title) {
                report("repeated title", title);
            }
            for target in panel["targets"].as_array().into_iter().flatten() {
                let expression = target["expr"].as_str().unwrap_or_default();
                for metric in unknown_metrics(expression, &known) {
                    report("unknown metric", metric);
                }
            }
        }
    }
    found
}

#[test]
fn dashboards_use_existing_metrics() {
    let tree = Tree::of_repository();
    let dashboards = tree.files().filter(|(path, _)| path.starts_with(DASHBOARDS));
    assert!(dashboards.count() >= 3);
    let found: Vec<String> = violations(&tree).iter().map(ToString::to_string).collect();
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn each_mistake_in_a_dashboard_is_found() {
    let dashboard = r#"{"uid": "u", "panels": [
        {"title": "t", "targets": [{"expr": "rate(palisade_known_seconds_bucket[5m])"}]},
        {"title": "t", "targets": [{"expr": "palisade_unknown"}]}]}"#;
    let tree = Tree::of_files([
        ("net/src/metrics.rs", "fn f() { g(\"palisade_known_seconds\") }\n"),
        ("deploy/grafana/dashboards/a.json", dashboard),
        ("deploy/grafana/dashboards/b.json", dashboard),
    ]);
    let found: Vec<String> = violations(&tree).into_iter().map(|v| v.reason).collect();
    let in_each = ["repeated title `t`", "unknown metric `palisade_unknown`"];
    assert_eq!(found[..2], in_each);
    assert_eq!(found[2], "missing or repeated uid `u`");
    assert_eq!(found[3..], in_each);
}
