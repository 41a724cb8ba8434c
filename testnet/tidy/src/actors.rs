//! Style rules for the use of actix and for the purity of workflows.

use crate::tree::{Tree, Violation, is_comment, lines, violation};

fn may_use_actix(path: &str) -> bool {
    path.starts_with("actors/") || path.starts_with("node/")
}

/// Only the crates `actors` and `node` may use actix.
pub(crate) fn actix_only_in_actors_and_node(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.files() {
        let is_source = path.ends_with(".rs");
        let is_manifest = path.ends_with("/Cargo.toml");
        // The rules themselves contain the patterns that they search for.
        let is_rule = path.starts_with("testnet/tidy/src/");
        if may_use_actix(path) || is_rule || !(is_source || is_manifest) {
            continue;
        }
        for (number, line) in lines(text) {
            let uses_actix = if is_source {
                !is_comment(line) && (line.contains("actix::") || line.contains("actix_"))
            } else {
                line.starts_with("actix")
            };
            if uses_actix {
                found.push(violation(path, number, "only actors/ and node/ may use actix"));
            }
        }
    }
    found
}

/// Only the `mailbox` module may call actix's send methods that ignore a mailbox's capacity.
pub(crate) fn sends_only_in_mailbox(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        if !may_use_actix(path) || path.starts_with("actors/src/mailbox") {
            continue;
        }
        for (number, line) in lines(text) {
            if !is_comment(line) && (line.contains(".do_send(") || line.contains(".notify_later("))
            {
                found.push(violation(path, number, "use mailbox::Outbox: this ignores capacity"));
            }
        }
    }
    found
}

/// A `workflow.rs` holds an actor's decision logic, which must be deterministic and free of I/O.
pub(crate) fn workflows_are_pure(tree: &Tree) -> Vec<Violation> {
    let banned =
        ["actix", "tokio", "std::time", "HashMap", "HashSet", ".sum(", "async fn", "std::fs"];
    let mut found = Vec::new();
    for (path, text) in tree.rust().filter(|(path, _)| path.ends_with("/workflow.rs")) {
        for (number, line) in lines(text) {
            for word in banned {
                if !is_comment(line) && line.contains(word) {
                    let reason = format!("a workflow must be pure and may not use `{word}`");
                    found.push(violation(path, number, reason));
                }
            }
        }
    }
    found
}
