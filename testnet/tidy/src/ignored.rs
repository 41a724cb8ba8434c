//! Checks that a stage of `.ci/run` finds each ignored test. Stages select them by their reasons.

use crate::tree::{Tree, Violation, lines, violation};

/// How the reasons start that the stages `privileged`, `long`, `speed` and `signer` select.
const KINDS: [&str; 4] = ["needs ", "long: ", "speed: ", "token: "];

pub(crate) fn ignored_tests_have_a_stage(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        for ((number, line), next) in lines(text).zip(text.lines().skip(1)) {
            let Some(rest) = line.trim_start().strip_prefix("#[ignore") else { continue };
            if !KINDS.iter().any(|kind| rest.starts_with(&format!(" = \"{kind}"))) {
                let reason = format!("the reason must start with one of {KINDS:?}");
                found.push(violation(path, number, reason));
            }
            let function = next.trim_start().trim_start_matches("async ").strip_prefix("fn ");
            if !function.is_some_and(|name| name.starts_with(char::is_alphabetic)) {
                found.push(violation(path, number, "the test's name must be on the next line"));
            }
        }
    }
    found
}
