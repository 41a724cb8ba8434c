//! `palisade database copy`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use palisade_api::printable;
use palisade_records::Database;
use palisade_records::access_log::AccessAction;
use serde::Serialize;

use crate::client::migration::show_progress;
use crate::client::records;
use crate::client::user::actor;
use crate::context::Context;

#[derive(Args, Debug)]
pub(crate) struct CopyArgs {
    /// URL of an empty PostgreSQL database, or a SQLite file to create.
    target: String,
    /// File with the target's password; by default that of --database-password-file.
    #[arg(long, value_name = "FILE")]
    target_password_file: Option<PathBuf>,
}

#[derive(Serialize)]
struct CopyDocument {
    schema: &'static str,
    database: String,
    target: String,
    /// The number of rows of each table.
    tables: BTreeMap<&'static str, u64>,
}

pub(super) fn run(context: &Context, database: &Database, args: &CopyArgs) -> Result<()> {
    let target = records::locate(&context.global, &args.target, args.target_password_file.clone())?;
    database.require_existing()?;
    database.log_access(&actor(), AccessAction::Backup, &[])?;
    let tables = BTreeMap::from_iter(database.copy_to(&target, show_progress())?);
    let document = CopyDocument {
        schema: "palisade.database-copy/1",
        database: database.location().to_string(),
        target: target.to_string(),
        tables,
    };
    context.output.document(&document, || {
        let source = printable(&document.database);
        let target = printable(&document.target);
        let records = document.tables.get("records").unwrap_or(&0);
        format!(
            "copied all {} tables to {target}; records: {records}\n\
             Use only the copy from now on. Delete {source} when that works, because it has every \
             request, and later erasures do not reach it.\n\
             next: palisade --database {target} database status",
            document.tables.len()
        )
    });
    Ok(())
}
