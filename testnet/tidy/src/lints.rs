//! Checks the lint settings of the pure crates, and where `unsafe` code is used.

use crate::tree::{Tree, Violation, is_comment, lines, violation};

/// Lints that the `lib.rs` of each pure crate must deny.
const DENIED_LINTS: [&str; 7] = [
    "clippy::arithmetic_side_effects",
    "clippy::indexing_slicing",
    "clippy::unwrap_used",
    "clippy::expect_used",
    "clippy::panic",
    "clippy::float_arithmetic",
    "clippy::as_conversions",
];
/// The only files that may contain unsafe code. All other crates must forbid it.
const UNSAFE_FILES: [&str; 12] = [
    "common/heap/src/allocator.rs",
    "common/heap/src/lib.rs",
    "common/no-nss/src/lib.rs",
    "engine/onnx/src/kernels/blockwise_avx2.rs",
    "engine/onnx/src/kernels/instructions.rs",
    "engine/onnx/src/kernels/pool.rs",
    "engine/onnx-fixtures/src/allocation.rs",
    "sandbox/src/jail/child.rs",
    "sandbox/src/jail/init.rs",
    "sandbox/src/jail/privilege.rs",
    "sandbox/src/jail/root.rs",
    "sandbox/src/sys.rs",
];

pub(crate) fn pure_crates_deny_lints(tree: &Tree) -> Vec<Violation> {
    let is_pure_root = |path: &str| path.starts_with("chain/") && path.ends_with("/src/lib.rs");
    let mut found = Vec::new();
    for (root, text) in tree.rust().filter(|(path, _)| is_pure_root(path)) {
        for lint in DENIED_LINTS.iter().filter(|lint| !text.contains(**lint)) {
            found.push(violation(root, 1, format!("a pure crate must deny {lint}")));
        }
    }
    found
}

/// Crates forbid unsafe code, except for documented blocks in [`UNSAFE_FILES`].
pub(crate) fn unsafe_code(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        let is_crate_root = path.ends_with("/src/lib.rs") || path.ends_with("/src/main.rs");
        let package = path.split("/src/").next();
        let may_use_unsafe = UNSAFE_FILES.iter().any(|file| file.split("/src/").next() == package);
        if is_crate_root && !may_use_unsafe && !text.contains("#![forbid(unsafe_code)]") {
            found.push(violation(
                path,
                1,
                "every crate but heap, no-nss, onnx and sandbox forbids unsafe code",
            ));
        }
        // The rules themselves contain the patterns that they search for.
        if path.starts_with("testnet/tidy/src/") {
            continue;
        }
        found.extend(unsafe_block_violations(path, text));
    }
    found
}

/// Reports unsafe blocks that are outside of [`UNSAFE_FILES`], or have no `SAFETY:` comment within
/// the last eight lines.
fn unsafe_block_violations(path: &str, text: &str) -> Vec<Violation> {
    let all_lines: Vec<&str> = text.lines().collect();
    let mut found = Vec::new();
    for (number, line) in lines(text) {
        let code = line.split("//").next().unwrap_or_default();
        let is_unsafe = code.contains("unsafe {") || code.contains("unsafe impl");
        if is_comment(line) || !is_unsafe {
            continue;
        }
        if !UNSAFE_FILES.contains(&path) {
            found.push(violation(path, number, "unsafe code is allowed only in `UNSAFE_FILES`"));
        }
        let above = &all_lines[number.saturating_sub(8)..number];
        if !above.iter().any(|line| line.contains("SAFETY:")) {
            found.push(violation(path, number, "an unsafe block needs a SAFETY comment"));
        }
    }
    found
}
