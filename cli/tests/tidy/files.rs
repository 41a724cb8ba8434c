//! Style rules against vague module names, markers of unfinished work, and ignored tests.

use crate::tree::{Tree, Violation, lines, violation};

/// Module names that are too general.
const BANNED: [&str; 5] = ["utils.rs", "util.rs", "helpers.rs", "common.rs", "manager.rs"];

pub(crate) fn names_and_unfinished_work(tree: &Tree) -> Vec<Violation> {
    let markers = ["TODO", "FIXME", "XXX"];
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        let file = path.rsplit('/').next().unwrap_or_default();
        if BANNED.contains(&file) {
            found.push(violation(path, 1, "name the file after its concept"));
        }
        // The rules themselves contain the patterns that they search for.
        if path.starts_with("cli/tests/tidy/") {
            continue;
        }
        for (number, line) in lines(text) {
            if markers.iter().any(|marker| line.contains(*marker)) || line.contains("todo!(") {
                found.push(violation(path, number, "unfinished work is not allowed"));
            }
            if line.trim_start().starts_with("#[ignore") {
                found.push(violation(path, number, "ignored tests are not allowed"));
            }
        }
    }
    found
}
