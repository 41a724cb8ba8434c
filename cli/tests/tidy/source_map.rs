//! Checks that the README's list of source files is complete and up to date.

use std::collections::BTreeMap;

use crate::tree::{Tree, Violation, violation};

const README: &str = "README.md";

/// A folder's file names, without `.rs`, and its subfolders.
#[derive(Default)]
struct Folder<'a> {
    files: Vec<&'a str>,
    folders: BTreeMap<&'a str, Folder<'a>>,
}

impl Folder<'_> {
    /// Formats the contents as `a, b, c/{d, e}`. The file `c.rs` is left out if there is a folder
    /// `c`.
    fn list(&self) -> String {
        let has_no_folder = |file: &&&str| !self.folders.contains_key(**file);
        let files = self.files.iter().filter(has_no_folder);
        let mut names: Vec<String> = files.map(|file| (*file).to_owned()).collect();
        let folder = |(name, inner): (&&str, &Folder<'_>)| format!("{name}/{{{}}}", inner.list());
        names.extend(self.folders.iter().map(folder));
        names.join(", ")
    }
}

fn is_test(path: &str) -> bool {
    path.contains("/tests/") || path.ends_with("tests.rs")
}

/// The lines that the README must contain, one for each crate.
fn expected_lines(tree: &Tree) -> Vec<String> {
    let mut crates: BTreeMap<&str, Folder<'_>> = BTreeMap::new();
    for (path, _) in tree.rust().filter(|(path, _)| !is_test(path)) {
        let Some((name, inner)) = path.trim_end_matches(".rs").split_once("/src/") else {
            continue;
        };
        let mut parts: Vec<&str> = inner.split('/').collect();
        let file = parts.pop().unwrap_or_default();
        let mut folder = crates.entry(name).or_default();
        for part in parts {
            folder = folder.folders.entry(part).or_default();
        }
        if !["mod", "lib", "main"].contains(&file) {
            folder.files.push(file);
        }
    }
    let line = |(name, folder): (&str, Folder<'_>)| format!("- `{name}/src/`: {}", folder.list());
    crates.into_iter().map(line).collect()
}

pub(crate) fn readme_lists_sources(tree: &Tree) -> Vec<Violation> {
    let Some(readme) = tree.text(README) else {
        return Vec::new();
    };
    let expected = expected_lines(tree);
    let is_listed = |line: &str| readme.lines().any(|listed| listed == line);
    let missing = expected.iter().filter(|line| !is_listed(line));
    let missing = missing.map(|line| {
        let reason = format!("the list of source files lacks:\n{line}\n");
        violation(README, 1, reason)
    });
    let is_outdated =
        |line: &str| line.contains("/src/`: ") && !expected.iter().any(|expected| expected == line);
    let lines = (1..).zip(readme.lines());
    let outdated = lines.filter(|(_, line)| is_outdated(line));
    let outdated = outdated.map(|(number, _)| violation(README, number, "an outdated list"));
    missing.chain(outdated).collect()
}

#[test]
fn missing_and_outdated_lists_are_reported() {
    let line = "- `net/src/`: a, b/{c, d/{e}}";
    let sources = [
        "net/src/lib.rs",
        "net/src/a.rs",
        "net/src/b.rs",
        "net/src/b/c.rs",
        "net/src/b/d/mod.rs",
        "net/src/b/d/e.rs",
        "net/src/b/tests.rs",
        "net/tests/it/f.rs",
    ];
    let found = |readme| {
        let files = sources.map(|path| (path, "")).into_iter();
        readme_lists_sources(&Tree::of_files(files.chain([(README, readme)])))
    };
    assert!(found(line).is_empty());
    assert!(found("- `net/src/`: a")[0].reason.ends_with(&format!("{line}\n")));
    assert_eq!(found(&format!("{line}\n- `net/src/`: a")).len(), 1);
}
