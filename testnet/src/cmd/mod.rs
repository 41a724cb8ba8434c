//! Implementations of the `palisade testnet` commands, whose arguments are in [`crate::cli`].

pub(crate) mod down;
pub(crate) mod fault;
pub(crate) mod files;
pub(crate) mod files_only;
mod foreground;
pub(crate) mod list;
pub(crate) mod logs;
pub(crate) mod status;
pub(crate) mod up;
pub(crate) mod wait;

use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use palisade_api::duration::parse_duration_ms;

use crate::cli::{Context, Output};
use crate::error;
use crate::manifest::Manifest;
use crate::terminal::print_data;

/// Prints a document as JSON, or the text of `human`, depending on `--output`.
fn print_document(
    context: &Context,
    document: &impl Serialize,
    human: impl FnOnce() -> String,
) -> Result<()> {
    print_data(&match context.output {
        Output::Human => human(),
        Output::Json | Output::JsonLines => serde_json::to_string(document)?,
    })
}

/// The manifest for honest nodes with these names and the option `--workers`.
fn manifest_of(names: &[String], chain_name: &str, workers: Option<u8>) -> Result<Manifest> {
    let manifest = Manifest { workers, ..Manifest::of_names(names, chain_name) };
    manifest.check_names().map_err(|error| {
        let hint = "name each node once, as in `--names alice,bob,carol,dave`";
        error::config(format!("--names: {error}"), hint)
    })?;
    manifest.check_workers().map_err(|error| {
        error::config(format!("--{error}"), "`--workers 2` gives each node two workers")
    })?;
    Ok(manifest)
}

/// Parses a duration such as `500ms` or `2m`. The error names the command line option `flag`.
pub(crate) fn parse_duration(flag: &str, text: &str) -> Result<Duration> {
    let milliseconds = parse_duration_ms(text).ok_or_else(|| {
        error::config(format!("{flag}: `{text}` is not a duration"), "write 500ms, 10s or 2m")
    })?;
    Ok(Duration::from_millis(milliseconds))
}
