//! `palisade database vacuum`: removes old versions of rows, and says where copies may remain.

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable};
use palisade_records::Database;
use palisade_terminal::while_busy;
use serde::Serialize;

use super::BYTES_PER_MIB;
use crate::context::Context;

#[derive(Serialize)]
struct VacuumDocument {
    schema: &'static str,
    database: String,
    bytes_before: u64,
    bytes_after: u64,
    /// Why the database's own files may still have erased data.
    obstacles: Vec<String>,
    /// The other places that may have it.
    copies: Vec<String>,
}

pub(super) fn run(context: &Context, database: &Database) -> Result<()> {
    let vacuum = while_busy("rewriting the database", || database.vacuum())?;
    let document = VacuumDocument {
        schema: "palisade.database-vacuum/1",
        database: database.location().to_string(),
        bytes_before: vacuum.bytes_before,
        bytes_after: vacuum.bytes_after,
        obstacles: vacuum.obstacles,
        copies: vacuum.copies,
    };
    context.output.document(&document, || describe(&document));
    if document.obstacles.is_empty() {
        return Ok(());
    }
    Err(Problem::new(ErrorCode::RecordsVacuumIncomplete, document.obstacles.join("\n")).into())
}

fn describe(document: &VacuumDocument) -> String {
    let outcome = if document.obstacles.is_empty() { "has no" } else { "may still have" };
    let mut lines = vec![
        format!("{} {outcome} old versions of rows", printable(&document.database)),
        format!(
            "Its size went from {:.1} to {:.1} MiB. Erased data may remain in",
            document.bytes_before as f64 / BYTES_PER_MIB,
            document.bytes_after as f64 / BYTES_PER_MIB
        ),
    ];
    lines.extend(document.copies.iter().map(|place| format!("  - {}", printable(place))));
    lines.join("\n")
}
