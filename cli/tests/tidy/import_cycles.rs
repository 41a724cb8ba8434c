//! Checks that no import cycle in the `actors` crate crosses a top-level module (a folder with its
//! root file). Cycles within one folder are allowed. Imports are found by scanning the source text.

use std::collections::{BTreeMap, BTreeSet};

use crate::tree::{Tree, Violation, is_comment, violation};

const ROOT: &str = "actors/src/";

/// Source text by module path: `jobs/actor` is `actors/src/jobs/actor.rs`.
type Modules<'a> = BTreeMap<&'a str, &'a str>;
/// The modules that each module imports.
type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Reports each import from another folder that is part of a cycle.
pub(crate) fn between_folders(tree: &Tree) -> Vec<Violation> {
    let modules: Modules<'_> = tree
        .rust()
        .filter_map(|(path, text)| Some((path.strip_prefix(ROOT)?.strip_suffix(".rs")?, text)))
        .filter(|(name, _)| *name != "lib" && !name.ends_with("tests"))
        .collect();
    let names = modules.keys().copied();
    let imports: Imports<'_> = names.map(|name| (name, imported_modules(name, &modules))).collect();
    let folder = |name: &str| name.split('/').next().map(str::to_owned);
    let mut found = Vec::new();
    for (from, targets) in &imports {
        for to in targets.iter().filter(|to| folder(to) != folder(from)) {
            if reaches(&imports, to, from) {
                let reason = format!("imports {to}, which imports it in turn");
                found.push(violation(&format!("{ROOT}{from}.rs"), 1, reason));
            }
        }
    }
    found
}

/// The modules that the module `name` refers to, outside of its comments and tests.
fn imported_modules<'a>(name: &str, modules: &Modules<'a>) -> BTreeSet<&'a str> {
    let text = modules[name].split("#[cfg(test)]\nmod ").next();
    let code = text.unwrap_or_default().lines();
    let code: String =
        code.filter(|line| !is_comment(line)).flat_map(|line| [line, "\n"]).collect();
    let mut found = BTreeSet::new();
    for statement in code.split(';') {
        let is_path_char = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
        let (prefix, members) = match statement.split_once("use ") {
            Some((_, path)) => path.split_once('{').unwrap_or(("", path)),
            None => ("", statement),
        };
        // Outside of a `use` statement, only words with `::` are paths.
        let is_import = |word: &&str| word.contains("::") || statement.contains("use ");
        let members = members.split(|c| !is_path_char(c)).filter(is_import);
        found.extend(members.filter_map(|path| resolve(name, &format!("{prefix}{path}"), modules)));
    }
    found
}

/// Resolves `path`, written in the module `from`, to the innermost module that it names. Returns
/// `None` for `from` itself and for other crates.
fn resolve<'a>(from: &str, path: &str, modules: &Modules<'a>) -> Option<&'a str> {
    let mut segments: Vec<&str> = from.split('/').collect();
    let mut found = None;
    for part in path.split("::") {
        match part {
            "crate" => segments.clear(),
            "self" => {}
            "super" => drop(segments.pop()),
            part => {
                segments.push(part);
                let Some((module, _)) = modules.get_key_value(segments.join("/").as_str()) else {
                    break;
                };
                found = Some(*module);
            }
        }
    }
    found.filter(|found| *found != from)
}

/// Whether `from` imports `to`, directly or indirectly.
fn reaches(imports: &Imports<'_>, from: &str, to: &str) -> bool {
    let (mut visited, mut stack) = (BTreeSet::new(), vec![from]);
    while let Some(module) = stack.pop() {
        if module == to {
            return true;
        }
        if visited.insert(module) {
            stack.extend(imports.get(module).into_iter().flatten());
        }
    }
    false
}

#[test]
fn circular_imports_between_folders_are_reported() {
    let files = [
        ("actors/src/node.rs", "mod build;\nuse build::start;\n"),
        ("actors/src/node/build.rs", "use crate::jobs::{actor::Jobs, x};\nuse super::Key;\n"),
        ("actors/src/jobs.rs", "mod actor;\nmod x;\nmod y;\n"),
        ("actors/src/jobs/actor.rs", "fn f(_: crate::node::Key) {}\n"),
        ("actors/src/jobs/x.rs", "use super::y::Y;\n"),
        ("actors/src/jobs/y.rs", "use crate::jobs::x;\n"),
    ];
    let found = between_folders(&Tree::of_files(files));
    let paths: Vec<&str> = found.iter().map(|found| found.path.as_str()).collect();
    assert_eq!(paths, ["actors/src/jobs/actor.rs", "actors/src/node/build.rs"], "{found:?}");
}
