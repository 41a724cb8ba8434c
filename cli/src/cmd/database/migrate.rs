//! `palisade database migrate`.

use anyhow::Result;
use palisade_api::printable;
use palisade_records::Database;
use serde::Serialize;

use crate::client::migration::migrate;
use crate::context::Context;

#[derive(Serialize)]
struct MigrationDocument {
    schema: &'static str,
    database: String,
    from: u32,
    to: u32,
    /// The number of records whose proof was unreadable, and the ids of the first ones.
    damaged: u64,
    damaged_ids: Vec<String>,
}

pub(super) fn run(context: &Context, database: &Database) -> Result<()> {
    let migration = migrate(database)?;
    let document = MigrationDocument {
        schema: "palisade.database-migrate/1",
        database: database.location().to_string(),
        from: migration.from,
        to: migration.to,
        damaged: migration.damaged.count,
        damaged_ids: migration.damaged.first,
    };
    let MigrationDocument { from, to, .. } = document;
    let location = printable(&document.database);
    context.output.document(&document, || match database.location().path() {
        _ if from == to => format!("{location} has the schema of this release already"),
        Some(_) => format!("{location} went from schema {from} to {to}"),
        None => format!(
            "{location} went from schema {from} to {to}\n\
             No query shows the old statistics, but the server's files still have them.\n\
             next: palisade database vacuum"
        ),
    });
    Ok(())
}
