//! Checks the dependencies between the workspace's crates against an allowlist, that the SDK and the
//! pool stay light, that the shipped binary has no hooks for tests, and that the tests reuse the
//! binary's build.
//!
//! Crates are named without the prefix `palisade-`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use crate::tree::{Violation, folder, root, violation};

const PREFIX: &str = "palisade-";

/// Each crate, and the workspace crates that it may depend on.
const ALLOWED: &[(&str, &str)] = &[
    ("primitives", ""),
    ("proof", "primitives"),
    ("protocol", "primitives"),
    ("sandbox", ""),
    ("onnx-format", ""),
    ("onnx", "onnx-format"),
    ("model-files", "protocol onnx-format"),
    ("clock", "protocol"),
    ("fs", ""),
    ("heap", ""),
    ("no-nss", ""),
    ("resolver", ""),
    ("terminal", ""),
    ("metrics", ""),
    ("ledger", "protocol"),
    ("consensus", "protocol"),
    ("net", "protocol fs clock metrics resolver"),
    ("storage", "protocol fs clock"),
    ("runner", "protocol onnx model-files requests text constraint"),
    ("executor", "protocol clock metrics sandbox runner"),
    (
        "actors",
        "protocol ledger consensus net storage sandbox executor clock metrics api signer-link",
    ),
    ("signer-link", "protocol clock metrics api keystore"),
    ("signer", "protocol clock metrics api http keystore signer-link"),
    ("pool", "protocol fs clock metrics executor api keystore resolver"),
    ("api", "protocol clock"),
    ("keystore", "protocol fs clock api"),
    ("http", "clock api"),
    ("home", "protocol api keystore"),
    ("sdk", "protocol requests proof fs clock ledger model-files api terminal keystore resolver"),
    ("records", "protocol proof clock fs api requests sdk resolver"),
    ("inputs", "proof api requests"),
    ("requests", "primitives"),
    ("constraint", "requests"),
    ("text", "requests"),
    (
        "models",
        "text requests protocol fs clock onnx-format model-files runner api terminal keystore sdk",
    ),
    (
        "gateway",
        "protocol proof clock heap requests metrics api http keystore sdk inputs records constraint models",
    ),
    (
        "node",
        "protocol fs ledger consensus net storage sandbox runner executor actors pool clock metrics api http keystore home heap signer-link",
    ),
    (
        "testnet",
        "protocol proof fs clock ledger net storage executor actors pool metrics api terminal keystore home sdk models node",
    ),
    (
        "cli",
        "protocol proof fs clock ledger net storage sandbox runner executor actors pool api terminal keystore home sdk inputs records constraint models gateway heap no-nss signer-link membership node operating testnet",
    ),
    ("membership", "protocol clock home api terminal sdk"),
    (
        "operating",
        "protocol fs clock ledger net storage api terminal keystore home sdk membership signer-link node",
    ),
    ("fixtures", "protocol proof clock ledger storage sandbox actors api keystore sdk testnet"),
    ("onnx-fixtures", "onnx onnx-format"),
    ("net-fixtures", "protocol metrics net"),
    ("sdk-fixtures", "protocol proof ledger api keystore sdk"),
    ("tidy", ""),
    ("simulator", "protocol clock ledger consensus storage executor actors"),
];

/// What a client must not have to compile: packages whose names start with one of these.
const NODE_ONLY: [&str; 4] = ["libp2p", "actix", "sled", "async-nats"];

/// What the pool of workers must not have to compile, in the same form.
const NOT_IN_POOL: [&str; 3] = ["palisade-actors", "libp2p", "sled"];

/// The crates that run models. The SDK only reads their files.
const ENGINE: [&str; 2] = ["onnx", "runner"];

/// Cargo's options for the binary that is shipped, for `cargo run`, and for `cargo test`.
const SHIPPED: &str = "--package palisade-cli --no-default-features --edges normal,build";
const RUN: &str = "--edges normal,build";
const TEST: &str = "--workspace --edges normal,build,dev";

pub(crate) fn check() -> Vec<Violation> {
    let mut found = forbidden_edges(&edges());
    found.extend(dependencies_among("sdk", &NODE_ONLY));
    found.extend(dependencies_among("pool", &NOT_IN_POOL));
    found.extend(engine_dependencies("sdk"));
    found.extend(test_hooks(SHIPPED));
    found.extend(compiled_again(RUN, TEST));
    found.extend(dependencies_in_folder("actors", "node"));
    if dependency_tree("node").lines().any(|line| line.starts_with("tokenizers ")) {
        found.push(manifest_violation("node", "a validator runs no tokenizer".into()));
    }
    found
}

fn manifest_violation(name: &str, reason: String) -> Violation {
    violation(&format!("{}/Cargo.toml", folder(name)), 1, reason)
}

fn cargo(args: &str) -> String {
    let mut command = Command::new(env!("CARGO"));
    let output = command.args(args.split(' ')).arg("--offline").current_dir(root()).output();
    let output = output.expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// A line for each package that is compiled when the crate `name` is built on its own. It starts
/// with the package's name.
fn dependency_tree(name: &str) -> String {
    let options = "--all-features --edges normal,build --prefix none";
    cargo(&format!("tree --package {PREFIX}{name} {options}"))
}

/// Reports each of the `forbidden` packages that the crate `name` depends on, directly or not.
fn dependencies_among(name: &str, forbidden: &[&str]) -> Vec<Violation> {
    let tree = dependency_tree(name);
    let found = forbidden.iter().filter(|start| tree.lines().any(|line| line.starts_with(*start)));
    found.map(|other| manifest_violation(name, format!("{name} depends on {other}"))).collect()
}

/// Reports each crate in the top-level folder `top` that the crate `name` depends on, directly or not.
fn dependencies_in_folder(name: &str, top: &str) -> Vec<Violation> {
    let tree = dependency_tree(name);
    let top_path = root().join(top);
    let mut found = Vec::new();
    for package in packages("Cargo.toml") {
        let other = package["name"].as_str().expect("a name");
        let manifest = Path::new(package["manifest_path"].as_str().expect("a path"));
        let is_dependency = tree.lines().any(|line| line.split(' ').next() == Some(other));
        if is_dependency && manifest.starts_with(&top_path) {
            found.push(manifest_violation(name, format!("{name} depends on {other} in {top}/")));
        }
    }
    found
}

/// Reports each crate of the [`ENGINE`] that is compiled for the crate `name` or for its tests.
fn engine_dependencies(name: &str) -> Vec<Violation> {
    let options = "--all-features --edges normal,build,dev --prefix none";
    let tree = cargo(&format!("tree --package {PREFIX}{name} {options}"));
    ENGINE
        .into_iter()
        .filter(|other| tree.lines().any(|line| line.starts_with(&format!("{PREFIX}{other} "))))
        .map(|other| manifest_violation(name, format!("{name} compiles the engine: {other}")))
        .collect()
}

/// Each package that Cargo compiles with these options, followed by its features.
fn compiled(options: &str) -> BTreeSet<String> {
    let tree = cargo(&format!("tree {options} --prefix none --format {{p}}|{{f}}"));
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

/// Reports each package that has the feature `test-hooks` in a build.
fn test_hooks(options: &str) -> Vec<Violation> {
    let found = compiled(options).into_iter().filter(|package| package.contains("test-hooks"));
    found.map(|package| manifest_violation("cli", format!("would ship {package}"))).collect()
}

/// Reports each package of the first build that has other features in the second.
fn compiled_again(first: &str, second: &str) -> Vec<Violation> {
    let reason = |package| format!("the tests change the features of {package}");
    let changed = &compiled(first) - &compiled(second);
    changed.into_iter().map(|package| violation("Cargo.toml", 1, reason(package))).collect()
}

/// The members of a workspace, as `cargo metadata` describes them.
pub(crate) fn packages(manifest: &str) -> Vec<serde_json::Value> {
    let metadata =
        cargo(&format!("metadata --format-version 1 --no-deps --manifest-path {manifest}"));
    let metadata: serde_json::Value = serde_json::from_str(&metadata).expect("JSON");
    metadata["packages"].as_array().expect("packages").clone()
}

/// Dependencies between workspace members, without dev and build dependencies.
fn edges() -> BTreeMap<String, BTreeSet<String>> {
    let short_name = |package: &serde_json::Value| {
        Some(package["name"].as_str().expect("a name").strip_prefix(PREFIX)?.to_owned())
    };
    let mut edges = BTreeMap::new();
    for package in &packages("Cargo.toml") {
        let name = short_name(package).expect("all package names have the prefix");
        let dependencies = package["dependencies"].as_array().expect("dependencies");
        let normal = dependencies.iter().filter(|dependency| dependency["kind"].is_null());
        edges.insert(name, normal.filter_map(short_name).collect());
    }
    edges
}

fn forbidden_edges(edges: &BTreeMap<String, BTreeSet<String>>) -> Vec<Violation> {
    let mut found = Vec::new();
    for (from, targets) in edges {
        let Some((_, allowed)) = ALLOWED.iter().find(|(name, _)| name == from) else {
            found.push(manifest_violation(from, "this crate is missing from `ALLOWED`".into()));
            continue;
        };
        for to in targets.iter().filter(|to| !allowed.split(' ').any(|name| name == *to)) {
            let reason = format!("{from} -> {to} is forbidden by the architecture");
            found.push(manifest_violation(from, reason));
        }
    }
    found
}

/// The edges that the architecture forbids by name cannot enter [`ALLOWED`] unnoticed.
#[test]
fn forbidden_dependencies_are_reported() {
    let all = ALLOWED.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" ");
    let all_but_format = all.replace("onnx-format ", "");
    let forbidden = [
        ("node", "testnet"),
        ("sdk", "node actors net storage onnx runner records"),
        ("consensus", "ledger"),
        ("net", "storage"),
        ("runner", "sandbox"),
        ("executor", "node actors net storage pool"),
        ("sandbox", all.as_str()),
        ("onnx-format", all.as_str()),
        ("onnx", all_but_format.as_str()),
    ];
    let real = edges();
    for (from, targets) in forbidden {
        for to in targets.split(' ') {
            let mut edges = real.clone();
            edges.get_mut(from).expect("a crate").insert(to.into());
            let found = forbidden_edges(&edges);
            let edge = format!("{from} -> {to} ");
            assert!(found.iter().any(|v| v.reason.starts_with(&edge)), "{edge}: {found:?}");
        }
    }
}

#[test]
fn node_only_dependencies_are_reported() {
    for forbidden in [NODE_ONLY.as_slice(), &NOT_IN_POOL] {
        let found = dependencies_among("node", forbidden);
        assert_eq!(found.len(), forbidden.len(), "{found:?}");
    }
}

#[test]
fn dependencies_in_a_folder_and_in_its_subfolders_are_reported() {
    assert_eq!(dependencies_in_folder("cli", "node").len(), 2, "node and operating");
    assert_eq!(dependencies_in_folder("clock", "chain").len(), 2, "protocol and primitives");
}

#[test]
fn direct_and_indirect_engine_dependencies_are_reported() {
    let found = engine_dependencies("models");
    assert_eq!(found.len(), ENGINE.len(), "{found:?}");
}

#[test]
fn test_hooks_are_reported() {
    assert!(test_hooks(RUN).iter().any(|found| found.reason.contains("palisade-protocol")));
}

#[test]
fn changed_features_are_reported() {
    let found = compiled_again(SHIPPED, TEST);
    assert!(found.iter().any(|found| found.reason.contains("palisade-protocol")), "{found:?}");
}
