//! Keeps the modules of `net` free of import cycles.

use crate::tree::{Tree, Violation, is_comment, lines, violation};

/// The modules of `net`, lowest first.
const LAYERS: &[&str] = &[
    "clock",
    "identity",
    "wire",
    "rate_limits",
    "peers",
    "metrics",
    "config",
    "interface",
    "environment",
    "swarm",
    "connections",
    "penalties",
    "requests",
    "handshake",
    "discovery",
    "gossip",
    "event_loop",
    "start",
];

/// The layer of the module that a file path or a Rust path begins with.
fn layer(path: &str) -> Option<usize> {
    let module = path.split(|c: char| !c.is_alphanumeric() && c != '_').next();
    LAYERS.iter().position(|layer| Some(*layer) == module)
}

/// A path from the root of the crate must name the file's own layer or a lower one. That also rules
/// out the root's re-exports, and modules that are missing from [`LAYERS`].
pub(crate) fn net_imports_lower_layers(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        let Some(file) = path.strip_prefix("net/src/") else { continue };
        let root = format!("use {}", "super::".repeat(file.split('/').count()));
        for (number, line) in lines(text).filter(|(_, line)| !is_comment(line)) {
            let mut imports = line.split("crate::").skip(1).chain(line.strip_prefix(&root));
            if imports.any(|import| layer(import).is_none() || layer(import) > layer(file)) {
                found.push(violation(path, number, "import from this module or a lower layer"));
            }
        }
    }
    found
}
