//! `palisade database …`: looks after the database of records. None of these needs a node or a wallet.

mod copy;
mod expire;
mod migrate;
mod vacuum;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use palisade_api::{ErrorCode, Exit, printable};
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, Retention};
use palisade_terminal::while_busy;
use serde::Serialize;

use crate::client::discovery::genesis_file;
use crate::client::records;
use crate::client::user::actor;
use crate::context::Context;

const BYTES_PER_MIB: f64 = 1_048_576.0;

#[derive(Subcommand, Debug)]
pub(crate) enum DatabaseCommand {
    /// Show where the database is, how much it holds, and how long it keeps records.
    Status,
    /// Show or set how long new records are kept.
    ///
    /// A record keeps the period that was set when it was written. To remove older records sooner, use
    /// `palisade decisions erase --to DAY`.
    Retention {
        /// Days, weeks, months or years, such as 90d, 6w, 18m or 10y, or `forever`.
        period: Option<Retention>,
        /// How long the access log keeps callers' IP addresses, including those that it has. At first 90d.
        #[arg(long, value_name = "PERIOD")]
        addresses: Option<Retention>,
    },
    /// Remove the records, calls and addresses whose period has ended.
    ///
    /// They expire by themselves when both this host's clock and their chain say so. If the chain is silent,
    /// they are overdue, and this removes them by the clock alone, after a confirmation.
    Expire {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Give the database the schema of this release. Make a backup first.
    ///
    /// Stop all gateways that use it. If it is interrupted, run it again, and it continues. The
    /// default database and that of a testnet migrate by themselves when they are first used.
    Migrate,
    /// Copy all tables to an empty database, as from SQLite to PostgreSQL.
    ///
    /// Stop all gateways first. The target gets everything or nothing: records, open jobs, tokens,
    /// spending and the access log.
    Copy(copy::CopyArgs),
    /// Rewrite the database, so that its files keep no old versions of erased or expired records.
    ///
    /// It needs room for a second copy, and payments wait until it has ended. It lists the places
    /// that it cannot reach, and fails if something keeps old rows, such as a long transaction.
    Vacuum,
    /// Copy a SQLite database to a new file, also while it is in use. For PostgreSQL, use pg_dump.
    Backup {
        /// File to create.
        file: PathBuf,
    },
}

#[derive(Serialize)]
struct StatusDocument {
    schema: &'static str,
    database: String,
    schema_version: u32,
    retention: Option<String>,
    records: u64,
    open_jobs: u64,
    overdue: expire::OverdueDocument,
    bytes: u64,
}

#[derive(Serialize)]
struct RetentionDocument {
    addresses: String,
    schema: &'static str,
    database: String,
    retention: Option<String>,
}

#[derive(Serialize)]
struct BackupDocument {
    schema: &'static str,
    database: String,
    file: String,
}

pub(crate) fn run(context: &Context, command: &DatabaseCommand) -> Result<Exit> {
    let database = match command {
        // Neither may find the database migrated already.
        DatabaseCommand::Migrate | DatabaseCommand::Backup { .. } => {
            let genesis = genesis_file(&context.global, &context.home).ok();
            records::select(&context.global, genesis.as_deref())?
        }
        _ => context.database()?,
    };
    match command {
        DatabaseCommand::Status => status(context, &database)?,
        DatabaseCommand::Vacuum => vacuum::run(context, &database)?,
        DatabaseCommand::Retention { period, addresses } => {
            if let Some(addresses) = addresses {
                database.set_address_retention(*addresses, &actor())?;
            }
            retention(context, &database, *period)?;
        }
        DatabaseCommand::Expire { yes } => expire::run(context, &database, *yes)?,
        DatabaseCommand::Migrate => migrate::run(context, &database)?,
        DatabaseCommand::Copy(args) => copy::run(context, &database, args)?,
        DatabaseCommand::Backup { file } => backup(context, &database, file)?,
    }
    Ok(Exit::Ok)
}

fn status(context: &Context, database: &Database) -> Result<()> {
    database.require_existing()?;
    let status = database.status()?;
    let document = StatusDocument {
        schema: "palisade.database-status/1",
        database: database.location().to_string(),
        schema_version: status.schema,
        retention: status.retention.map(|period| period.to_string()),
        records: status.records,
        open_jobs: status.open_jobs,
        overdue: expire::OverdueDocument::read(database)?,
        bytes: status.bytes,
    };
    let lines = [
        format!("database   {}", printable(&document.database)),
        format!("retention  {}", document.retention.as_deref().unwrap_or("not set")),
        format!("records    {}", status.records),
        format!("open jobs  {}", status.open_jobs),
        format!("size       {:.1} MiB", status.bytes as f64 / BYTES_PER_MIB),
        format!("schema     {}", status.schema),
        document.overdue.to_text(),
    ];
    context.output.document(&document, || lines.join("\n"));
    Ok(())
}

fn retention(context: &Context, database: &Database, new: Option<Retention>) -> Result<()> {
    match new {
        // This may create the database, so that its period is set before the first job.
        Some(period) => database.set_retention(period, &actor())?,
        None => database.require_existing()?,
    }
    let period = database.retention()?;
    let document = RetentionDocument {
        schema: "palisade.database-retention/1",
        database: database.location().to_string(),
        retention: period.map(|period| period.to_string()),
        addresses: database.address_retention()?.to_string(),
    };
    let location = printable(&document.database);
    let mut text = match period {
        None => {
            format!("{location} has no retention period\nnext: palisade database retention PERIOD")
        }
        Some(Retention::Forever) => format!("{location} keeps new records for ever"),
        Some(period) => format!("{location} keeps new records for {period}"),
    };
    if new.is_some() {
        text += "\nEarlier records keep the period with which they were written.";
    }
    let text = format!("{text}\naddresses in the access log: {}", document.addresses);
    context.output.document(&document, || text);
    Ok(())
}

fn backup(context: &Context, database: &Database, file: &Path) -> Result<()> {
    database.require_existing()?;
    match database.log_access(&actor(), AccessAction::Backup, &[]) {
        // This release cannot write to the log of another, and a migration needs a backup first.
        Err(problem) if problem.code == ErrorCode::RecordsSchema => {
            context.output.notice(
                "warning: this backup is not logged, because the schema is another release's",
            );
        }
        logged => logged?,
    }
    while_busy("copying the database", || database.backup(file))?;
    let document = BackupDocument {
        schema: "palisade.database-backup/1",
        database: database.location().to_string(),
        file: file.display().to_string(),
    };
    context.output.document(&document, || {
        let file = printable(&document.file);
        format!("backup saved as {file}\nIt has every request, and later erasures do not reach it.")
    });
    Ok(())
}
