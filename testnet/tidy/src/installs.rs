//! Checks that a documented `pip install` gives the versions with which CI runs the suites and the
//! examples. The newest releases of two packages do not always work together.

use crate::tree::{Tree, Violation, lines, violation};

const PINS: &str = ".ci/requirements.txt";
/// The Python client, which states the versions that it works with: in a checkout, and by its git URL,
/// whose fragment is cut off like a comment.
const CLIENT: [&str; 2] = ["./clients/python", "\"git+URL"];

/// Reports each install without the pins, and each package that they do not have.
pub(crate) fn pip_installs_are_pinned(tree: &Tree) -> Vec<Violation> {
    let pins = tree.text(PINS).unwrap_or_default().lines();
    let pinned: Vec<&str> = pins.filter_map(|line| Some(line.split_once("==")?.0)).collect();
    let mut found = Vec::new();
    let documents = tree.files().filter(|(path, _)| path.ends_with(".md") || path.ends_with(".py"));
    for (path, text) in documents {
        for (number, line) in lines(text) {
            let Some((_, rest)) = line.split_once("pip install ") else { continue };
            let arguments = rest.split(['`', '#']).next().unwrap_or_default().trim();
            match arguments.strip_prefix(&format!("-c {PINS} ")) {
                Some(packages) => {
                    let is_name = |word: &&str| !word.starts_with('-') && !word.contains('/');
                    let names = packages.split_whitespace().filter(is_name);
                    for name in names.filter(|name| !pinned.contains(name)) {
                        found.push(violation(path, number, format!("{PINS} lacks `{name}`")));
                    }
                }
                None if CLIENT.contains(&arguments) => {}
                None => found.push(violation(path, number, format!("begin with `-c {PINS}`"))),
            }
        }
    }
    found
}
