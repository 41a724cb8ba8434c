//! Counts `#[expect]` attributes, long files and long functions, and compares the counts with
//! `ratchet.toml`. The counts must not rise. The check also fails if one has fallen, so that the
//! lower number gets committed.

use crate::tree::{Tree, Violation, is_comment, violation};

/// Number of lines above which a file counts as long.
const FILE_LINES: usize = 450;
/// Number of lines above which a function counts as long.
const FUNCTION_LINES: usize = 70;

const RATCHET_FILE: &str = "cli/tests/tidy/ratchet.toml";

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let committed = tree.text(RATCHET_FILE).unwrap_or_default();
    let counts = [
        ("expect_attributes", expect_attributes(tree)),
        ("long_files", long_files(tree)),
        ("long_functions", long_functions(tree)),
    ];
    let mut found = Vec::new();
    for (name, actual) in counts {
        let line = committed.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(" = "));
        let allowed = line.and_then(|number| number.trim().parse::<usize>().ok());
        if allowed != Some(actual) {
            let reason = format!("{name} is {actual}, committed is {allowed:?}: it may only fall");
            found.push(violation(RATCHET_FILE, 1, reason));
        }
    }
    found
}

fn expect_attributes(tree: &Tree) -> usize {
    let mut count = 0;
    for (_, text) in tree.rust().filter(|(path, _)| !path.starts_with("cli/tests/tidy/")) {
        count += text.lines().filter(|line| line.trim_start().starts_with("#[expect(")).count();
    }
    count
}

fn long_files(tree: &Tree) -> usize {
    tree.rust().filter(|(_, text)| text.lines().count() > FILE_LINES).count()
}

/// Relies on rustfmt's layout: a function runs from a line with `fn ` to the next closing brace
/// with the same indentation.
fn long_functions(tree: &Tree) -> usize {
    let mut count = 0;
    for (_, text) in tree.rust() {
        // Indentation and first line of the current function.
        let mut open: Option<(usize, usize)> = None;
        for (number, line) in text.lines().enumerate() {
            let indent = line.len() - line.trim_start().len();
            let is_signature =
                !is_comment(line) && line.contains("fn ") && !line.trim_end().ends_with(';');
            if open.is_none() && is_signature && !line.trim_end().ends_with('}') {
                open = Some((indent, number));
            }
            if let Some((start_indent, start)) = open
                && line.trim_end() == format!("{}}}", " ".repeat(start_indent))
            {
                count += usize::from(number - start + 1 > FUNCTION_LINES);
                open = None;
            }
        }
    }
    count
}
