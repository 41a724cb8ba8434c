//! Checks that the tests named on the security pages exist, and that each system call in the
//! sandbox's seccomp profiles has a comment.

use serde_json::Value;

use crate::tree::{Tree, Violation, folder, lines, violation};

const SECURITY_PAGES: &str = "docs/security/";

/// Each `crate::function` on a security page must be defined in that crate.
pub(crate) fn controls_name_tests(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (page, text) in tree.files().filter(|(path, _)| path.starts_with(SECURITY_PAGES)) {
        for (number, line) in lines(text) {
            for name in test_names(line).filter(|name| !is_defined(tree, name)) {
                found.push(violation(page, number, format!("no test `{name}`")));
            }
        }
    }
    found
}

fn test_names(line: &str) -> impl Iterator<Item = &str> {
    // Every second piece between backticks is a code span.
    line.split('`').skip(1).step_by(2).filter(|name| name.contains("::"))
}

fn is_defined(tree: &Tree, name: &str) -> bool {
    let (crate_name, test) = name.rsplit_once("::").unwrap_or_default();
    let folder = format!("{}/", folder(crate_name.split("::").next().unwrap_or_default()));
    let definition = format!("fn {test}(");
    tree.rust().any(|(path, text)| path.starts_with(&folder) && text.contains(&definition))
}

pub(crate) fn syscalls_have_comments(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.files().filter(|(path, _)| path.starts_with("sandbox/profiles/")) {
        match serde_json::from_str::<Value>(text) {
            Ok(profile) => check_comments(path, text, &profile, &mut found),
            Err(error) => found.push(violation(path, error.line(), error.to_string())),
        }
    }
    found
}

/// Searches `value` recursively for objects that have a `syscall` but no `comment`.
fn check_comments(path: &str, text: &str, value: &Value, found: &mut Vec<Violation>) {
    match value {
        Value::Array(items) => {
            items.iter().for_each(|item| check_comments(path, text, item, found))
        }
        Value::Object(entries) => {
            if let Some(name) = entries.get("syscall").and_then(Value::as_str) {
                let explained = entries
                    .get("comment")
                    .and_then(Value::as_str)
                    .is_some_and(|comment| !comment.trim().is_empty());
                let quoted = format!("\"{name}\"");
                let line = lines(text).find(|(_, line)| line.contains(&quoted));
                if !explained {
                    let line = line.map_or(1, |(number, _)| number);
                    found.push(violation(path, line, format!("`{name}` has no comment")));
                }
            }
            entries.values().for_each(|entry| check_comments(path, text, entry, found));
        }
        _ => {}
    }
}

/// Without this, the check of the names would pass if the pages were moved.
#[test]
fn each_layer_of_security_names_tests() {
    let tree = Tree::of_repository();
    for layer in ["network", "access", "execution", "economy", "cryptography"] {
        let page = format!("{SECURITY_PAGES}{layer}.md");
        let text = tree.text(&page).unwrap_or_default();
        assert!(text.lines().flat_map(test_names).next().is_some(), "{page} names no test");
    }
}
