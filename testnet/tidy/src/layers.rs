//! Keeps the modules of a folder in layers, so that no import between them runs upward.

use crate::tokens::{SourceToken, tokenize};
use crate::tree::{Tree, Violation, violation};

/// A folder, and the modules in it as layers, lowest first. The folder is a crate's `src`, or that of
/// a module below it.
///
/// A module may import only from itself and from lower layers. Modules that share a layer are
/// separated by spaces, and may not import each other. `*` stands for all that no layer names.
type LayeredFolder = (&'static str, &'static [&'static str]);

const FOLDERS: &[LayeredFolder] = &[
    (
        "net/src",
        &[
            "clock",
            "identity",
            "wire",
            "rate_limits",
            "peers",
            "metrics",
            "config",
            "interface",
            "environment",
            "swarm",
            "connections",
            "penalties",
            "requests",
            "handshake",
            "discovery",
            "gossip",
            "event_loop",
            "start",
        ],
    ),
    (
        "node/operating/src",
        &[
            "address admin checks obstacle",
            "host",
            "backup models peers registration service",
            "invitation setup",
            "health",
            "founding joining recovery rotation",
        ],
    ),
    ("clients/membership/src", &["application genesis proposals quorum", "ballot grants warnings"]),
    (
        "cli/src",
        &[
            "lifetime output page scratch shared_options text",
            "global_options local release",
            "client",
            "context",
            "models proofs transactions",
            "answers operator",
            "jobs",
            "cmd",
            "cli",
            "help suggestions",
            "dispatch modes usage",
            "mentions reference",
        ],
    ),
    // No command imports another.
    ("cli/src/cmd", &["*"]),
    ("clients/gateway/src", &["shared", "models", "calls", "apis", "server"]),
    (
        "clients/gateway/src/apis",
        &[
            "decision gateway metadata protocol refused",
            "cases proofs",
            "references",
            "generation tables texts",
            "inference ranking",
            "*",
        ],
    ),
    (
        "clients/rust/src",
        &[
            "error",
            "http testnet wallet",
            "transport",
            "admin_socket period upload",
            "models sources",
            "signed_tx verifier",
            "known outcome trusted_history",
            "journal",
            "client",
            "history members params payments trust upgrades",
            "registry staking",
            "jobs",
        ],
    ),
];

pub(crate) fn imports_run_downward(tree: &Tree) -> Vec<Violation> {
    FOLDERS.iter().flat_map(|folder| check_folder(tree, folder)).collect()
}

/// The folder's own file (`lib.rs`, `main.rs` or `mod.rs`) is above all layers, so its items and
/// re-exports are out of its modules' reach. So are modules that no layer has.
fn check_folder(tree: &Tree, (folder, layers): &LayeredFolder) -> Vec<Violation> {
    let parent = module_of(folder);
    let layer = |module: &str| {
        let named = |name| layers.iter().position(|layer| layer.split(' ').any(|one| one == name));
        named(module).or_else(|| named("*"))
    };
    let mut found = Vec::new();
    for (path, text) in tree.rust().filter(|(path, _)| path.starts_with(&format!("{folder}/"))) {
        let module = module_of(path);
        let Some(own) = module.get(parent.len()).copied() else { continue };
        for (line, import) in imports(&module, &tokenize(text)) {
            let Some(&[other, ..]) = import.strip_prefix(parent.as_slice()) else { continue };
            if other != own && (layer(other).is_none() || layer(other) >= layer(own)) {
                found.push(violation(path, line, format!("`{other}` is not below `{own}`")));
            }
        }
    }
    found
}

/// The path from the crate's root to the module in a file or folder.
fn module_of(path: &str) -> Vec<&str> {
    let names = path.trim_end_matches(".rs").split('/').skip_while(|name| *name != "src").skip(1);
    let mut module: Vec<&str> = names.collect();
    if matches!(module[..], ["lib" | "main"] | [.., "mod"]) {
        module.pop();
    }
    module
}

/// Each path that begins with `crate` or `super`, as its line and its names from the crate's root.
fn imports<'a>(module: &[&'a str], tokens: &[SourceToken<'a>]) -> Vec<(usize, Vec<&'a str>)> {
    let texts: Vec<&str> = tokens.iter().map(|token| token.text).collect();
    // For each open brace, the module that it begins, if any.
    let mut braces: Vec<Option<&str>> = Vec::new();
    let mut found = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let (before, rest) = texts.split_at(index);
        match (before, rest) {
            ([.., "mod", name], ["{", ..]) => braces.push(Some(name)),
            (_, ["{", ..]) => braces.push(None),
            (_, ["}", ..]) => drop(braces.pop()),
            ([.., "::"], _) => {}
            (_, ["crate" | "super", "::", ..]) => {
                let here = module.iter().chain(braces.iter().flatten()).copied().collect();
                found.extend(resolve(here, rest).into_iter().map(|path| (token.line, path)));
            }
            _ => {}
        }
    }
    found
}

/// The paths that the start of `tokens` names in the module `path`: several, if it has braces.
fn resolve<'a>(mut path: Vec<&'a str>, tokens: &[&'a str]) -> Vec<Vec<&'a str>> {
    let mut found = Vec::new();
    let mut prefixes = Vec::new();
    let mut tokens = tokens.iter().copied().peekable();
    while let Some(token) = tokens.next() {
        match token {
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" => {}
            "{" => {
                prefixes.push(path.clone());
                continue;
            }
            name => path.push(name),
        }
        if tokens.next_if_eq(&"::").is_some() {
            continue;
        }
        found.push(path);
        // Skip to the next name in braces, past any `as`.
        loop {
            let Some(prefix) = prefixes.last() else { return found };
            match tokens.next() {
                Some(",") if tokens.peek() != Some(&"}") => {
                    path = prefix.clone();
                    break;
                }
                Some("}") => drop(prefixes.pop()),
                Some(_) => {}
                None => return found,
            }
        }
    }
    found
}

#[test]
fn every_folder_and_layer_exists() {
    let tree = Tree::of_repository();
    for (folder, layers) in FOLDERS {
        for module in layers.iter().flat_map(|layer| layer.split(' ')) {
            let start = format!("{folder}/{}", module.trim_end_matches('*'));
            assert!(tree.rust().any(|(path, _)| path.starts_with(&start)), "{start}");
        }
    }
}

#[test]
fn imports_are_found_in_every_spelling() {
    let cases = [
        ("low.rs", "use crate::left::X;", 1),
        ("low/mod.rs", "use super::left;", 1),
        ("low/deep.rs", "fn f() { super::super::left::g(); super::h(); }", 1),
        ("left.rs", "use crate::{low::{A, B as C}, right::D,\n top::{self},};", 2),
        ("left.rs", "use crate::ReExport;", 1),
        ("left.rs", "mod tests { use super::*; use super::super::right; } use super::low;", 1),
        ("left.rs", "// crate::top\npub(crate) const A: &str = \"crate::top\";", 0),
        ("top.rs", "use crate::{left, low, right};", 0),
        ("unlisted.rs", "use crate::low;", 1),
        ("lib.rs", "pub use crate::top::X;", 0),
    ];
    for (file, text, expected) in cases {
        let tree = Tree::of_files([(format!("x/src/{file}").as_str(), text)]);
        let found = check_folder(&tree, &("x/src", &["low", "left right", "top"]));
        assert_eq!(found.len(), expected, "{text}: {found:?}");
    }
}

#[test]
fn modules_of_one_layer_use_only_what_is_outside_their_folder() {
    let text = "use crate::output; use crate::cmd::run::Args; use super::verify;";
    let tree = Tree::of_files([("x/src/cmd/run.rs", text)]);
    let found = check_folder(&tree, &("x/src/cmd", &["*"]));
    let reasons: Vec<&str> = found.iter().map(|found| found.reason.as_str()).collect();
    assert_eq!(reasons, ["`verify` is not below `run`"]);
}
