//! The part of the conformance digest that covers text, so that builds which differ never both attest.
//!
//! Visiting every code point takes seconds, which is too long for the start of a node. So the build script
//! hashes the compiler's tables. The crates with tables are pinned to one version each, and a test compares
//! all their code points with [`CRATE_TABLES`].

use crate::fuzz;

/// The SHA-256 of the Unicode tables of our dependencies.
const CRATE_TABLES: &str = "4cf219f2f8b2789be822d277d1071db61ffb2496b82f3e11e2e0e296e3b8a651";

/// Lines of a name and a hash. They cover ids, errors and fuel.
#[must_use]
pub fn conformance_lines() -> Vec<String> {
    let vectors = fuzz::vectors().into_iter().map(|(name, case)| (name, case.run().digest));
    let tables = [("unicode/std", env!("STD_UNICODE_HASH")), ("unicode/crates", CRATE_TABLES)];
    let tables = tables.map(|(name, hash)| (name.to_owned(), hash.to_owned()));
    vectors.chain(tables).map(|(name, hash)| format!("text/{name} {hash}")).collect()
}
