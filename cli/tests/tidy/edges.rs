//! Checks the dependencies between the workspace's crates against an allowlist, and that `node` is
//! built without the simulator's features.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::tree::{Violation, root, violation};

/// Each crate, and the workspace crates that it may depend on.
const ALLOWED: [(&str, &[&str]); 12] = [
    ("protocol", &[]),
    ("ledger", &["protocol"]),
    ("consensus", &["protocol"]),
    ("net", &["protocol"]),
    ("storage", &["protocol"]),
    ("sandbox", &[]),
    ("onnx", &[]),
    ("runner", &["protocol", "onnx"]),
    ("actors", &["protocol", "ledger", "consensus", "net", "storage", "sandbox"]),
    ("testnet", &["protocol", "net", "storage", "actors"]),
    ("simulator", &["protocol", "ledger", "consensus", "storage", "actors"]),
    (
        "node",
        &[
            "protocol",
            "ledger",
            "consensus",
            "net",
            "storage",
            "sandbox",
            "runner",
            "actors",
            "testnet",
        ],
    ),
];

/// Features of `protocol` that accept forged signatures or break rules on request.
const SIMULATOR_ONLY: [&str; 2] = ["simulated", "fault_injection"];

pub(crate) fn check() -> Vec<Violation> {
    let mut found = forbidden_edges(&edges());
    found.extend(simulator_features("node"));
    found
}

/// Reports each [`SIMULATOR_ONLY`] feature that is enabled when `package` is built on its own.
fn simulator_features(package: &str) -> Vec<Violation> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--all-features", "--package", package])
        .args(["--edges", "normal,build", "--prefix", "none"])
        .args(["--format", "{lib} {f}"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    let tree = String::from_utf8_lossy(&output.stdout);
    let line = tree.lines().find_map(|line| line.strip_prefix("protocol "));
    let features = line.unwrap_or_else(|| {
        let error = String::from_utf8_lossy(&output.stderr);
        panic!("{package} does not depend on protocol: {error}")
    });
    let enabled = SIMULATOR_ONLY
        .into_iter()
        .filter(|name| features.split([',', ' ']).any(|feature| feature == *name));
    enabled
        .map(|name| {
            let reason = format!("{package} is built with protocol/{name}");
            violation(&format!("{package}/Cargo.toml"), 1, reason)
        })
        .collect()
}

/// Dependencies between workspace members, without dev and build dependencies.
fn edges() -> BTreeMap<String, BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let packages = metadata["packages"].as_array().expect("packages");
    let members: BTreeSet<&str> = packages.iter().filter_map(|p| p["name"].as_str()).collect();
    let mut edges = BTreeMap::new();
    for package in packages {
        let name = package["name"].as_str().expect("a name").to_owned();
        let dependencies = package["dependencies"].as_array().expect("dependencies");
        let normal = dependencies.iter().filter(|d| d["kind"].is_null());
        let names = normal.filter_map(|d| d["name"].as_str());
        edges.insert(name, names.filter(|n| members.contains(n)).map(str::to_owned).collect());
    }
    edges
}

fn forbidden_edges(edges: &BTreeMap<String, BTreeSet<String>>) -> Vec<Violation> {
    let mut found = Vec::new();
    for (from, targets) in edges {
        let path = format!("{from}/Cargo.toml");
        let Some((_, allowed)) = ALLOWED.iter().find(|(name, _)| name == from) else {
            found.push(violation(&path, 1, "this crate is missing from `ALLOWED`"));
            continue;
        };
        for to in targets.iter().filter(|to| !allowed.contains(&to.as_str())) {
            let reason = format!("{from} -> {to} is forbidden by the architecture");
            found.push(violation(&path, 1, reason));
        }
    }
    found
}

#[test]
fn forbidden_dependency_is_reported() {
    let mut edges = edges();
    edges.entry("consensus".into()).or_default().insert("ledger".into());
    let found = forbidden_edges(&edges);
    assert!(found.iter().any(|v| v.reason.contains("consensus -> ledger")), "{found:?}");
}

#[test]
fn simulator_features_are_reported() {
    let found = simulator_features("simulator");
    assert_eq!(found.len(), SIMULATOR_ONLY.len(), "{found:?}");
}
