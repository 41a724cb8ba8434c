//! Checks that only tests and the simulator switch on what the feature `test-hooks` adds. A
//! developer's binary is built with that feature, so the compiler would not object.

use crate::tree::{Tree, Violation, lines, violation};

/// The calls that accept forged signatures, break a rule, or turn off a layer of the sandbox.
const SWITCHES: [&str; 3] = ["SimulatedKeyScope::enter", ".inject()", "Layers::only"];
const ALLOWED_FOLDERS: [&str; 4] =
    ["testnet/simulator/", "testnet/tidy/", "sandbox/tests/", "sandbox/benches/"];

pub(crate) fn only_tests_use_hooks(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        if ALLOWED_FOLDERS.iter().any(|folder| path.starts_with(folder)) {
            continue;
        }
        for (number, line) in lines(text).take_while(|(_, line)| *line != "mod tests {") {
            if let Some(switch) = SWITCHES.iter().find(|switch| line.contains(*switch)) {
                found.push(violation(path, number, format!("`{switch}` is only for tests")));
            }
        }
    }
    found
}
