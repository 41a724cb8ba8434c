//! Reads, checks and saves the files of proofs.

pub(crate) mod export_lines;
pub(crate) mod files;
pub(crate) mod rerun;
pub(crate) mod sources;
