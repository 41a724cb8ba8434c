//! `palisade decisions …`: finds, shows, saves, exports, imports and erases the records of the database.
//!
//! Each writes its entry of the access log before it shows anything. References and requests are other
//! people's text, so they are escaped wherever they go.

mod export;
mod find;
mod import;
mod log;
mod record;
mod selection;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_keystore::file::{as_file_problem, private_dir};
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, DecisionRecord, Filter, RecordId};
use palisade_sdk::proof::Proof;
use palisade_terminal::while_busy;
use serde::Serialize;

use self::record::{ImportNames, ShownRecord};
use self::selection::{CaseArg, FilterArgs};
use crate::client::user::actor;
use crate::context::Context;
use crate::jobs::recorded::close_before_erasure;
use crate::proofs::files;
use crate::shared_options::{DATABASE, DeclareOptions as _, KEY, NODE};
use crate::text::columns;

#[derive(Subcommand, Debug)]
pub(crate) enum DecisionsCommand {
    /// List decisions, the oldest first.
    Find(find::FindArgs),
    /// Show what was asked and decided in a case.
    Show(CaseArg),
    /// Save the proofs of a case as files, which are named by its reference.
    Save {
        #[command(flatten)]
        case: CaseArg,
        /// Folder for the files, instead of the working directory.
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
        /// File to write, if the case has only one decision.
        #[arg(long, value_name = "FILE", conflicts_with = "dir")]
        file: Option<PathBuf>,
    },
    /// Write the proofs of many decisions as JSON lines, or a table of them as CSV or xlsx.
    Export(export::ExportArgs),
    /// Verify exports and proof files, and record the decisions that the database lacks, as after a restore.
    ///
    /// They are verified against the chain of your home or testnet, or against --checkpoint. No erased record
    /// is refilled, and no retention is extended. Erasures in the files are repeated after a confirmation.
    #[command(uses = &[NODE, DATABASE])]
    Import(import::ImportArgs),
    /// Erase the requests, answers and references of decisions, for ever.
    ///
    /// What stays is a proof that the job had a request. Files that were saved or exported, and backups,
    /// are not changed.
    #[command(uses = &[NODE, KEY, DATABASE])]
    Erase {
        #[command(flatten)]
        filter: FilterArgs,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show who has read, exported or erased decisions, and who was refused.
    Log(log::LogArgs),
}

#[derive(Serialize)]
struct CaseDocument<'a> {
    schema: &'static str,
    decisions: Vec<ShownRecord<'a>>,
}

#[derive(Serialize)]
struct SavedDocument {
    schema: &'static str,
    files: Vec<String>,
}

#[derive(Serialize)]
struct ErasedDocument {
    schema: &'static str,
    erased: u64,
}

pub(crate) fn run(context: &Context, command: &DecisionsCommand) -> Result<Exit> {
    let database = context.database()?;
    // An import may be all that is left of a database.
    if !matches!(command, DecisionsCommand::Import(_)) {
        database.require_existing()?;
    }
    match command {
        DecisionsCommand::Find(args) => find::run(context, &database, args)?,
        DecisionsCommand::Show(case) => show(context, &database, case)?,
        DecisionsCommand::Save { case, dir, file } => {
            save(context, &database, case, dir.as_deref(), file.as_deref())?;
        }
        DecisionsCommand::Export(args) => export::run(context, &database, args)?,
        DecisionsCommand::Import(args) => import::run(context, &database, args)?,
        DecisionsCommand::Erase { filter, yes } => erase(context, &database, filter, *yes)?,
        DecisionsCommand::Log(args) => log::run(context, &database, args)?,
    }
    Ok(Exit::Ok)
}

fn show(context: &Context, database: &Database, case: &CaseArg) -> Result<()> {
    let records = case.records(database)?;
    database.log_access(&actor(), AccessAction::Read, &ids(&records))?;
    let contents = database.contents(records)?;
    let decisions = contents.iter().map(ShownRecord::new);
    let decisions = decisions.collect::<Result<_>>()?;
    let document = CaseDocument { schema: "palisade.decisions-show/1", decisions };
    context.output.large_document(&document, || {
        let names = ImportNames::of_user();
        let texts: Vec<String> = document.decisions.iter().map(|it| it.to_text(&names)).collect();
        texts.join("\n\n").into()
    });
    Ok(())
}

fn save(
    context: &Context,
    database: &Database,
    case: &CaseArg,
    dir: Option<&Path>,
    file: Option<&Path>,
) -> Result<()> {
    let records = case.records(database)?;
    if file.is_some() && records.len() > 1 {
        let text =
            format!("the case has {}, and a file holds one", decisions(records.len() as u64));
        return Err(Problem::new(ErrorCode::Usage, text)
            .hint("Use --dir DIR, or give one of the ids that palisade decisions find lists.")
            .into());
    }
    if let Some(dir) = dir.filter(|dir| !dir.is_dir()) {
        private_dir(dir).map_err(as_file_problem)?;
    }
    let mut document = SavedDocument { schema: "palisade.decisions-save/1", files: Vec::new() };
    let mut lines = Vec::new();
    let dir = dir.unwrap_or(Path::new(""));
    for (record, proof) in read(database, &records)? {
        // Among several, a file with the plain name would be taken for the decision that counts.
        let (proof, path) = match records.len() {
            1 => files::save(proof, file, dir)?,
            _ => files::save_with_id(proof, dir)?,
        };
        let decision =
            record.decision.as_deref().unwrap_or(if record.is_error { "(error)" } else { "-" });
        lines.push([
            record::clock(record.time),
            printable(decision),
            files::describe(&proof, &path),
        ]);
        document.files.push(path.display().to_string());
    }
    context.output.document(&document, || columns(&lines));
    Ok(())
}

fn erase(context: &Context, database: &Database, args: &FilterArgs, yes: bool) -> Result<()> {
    let filter = args.resolve(database)?;
    if filter.is_empty() {
        return Err(Problem::new(ErrorCode::Usage, "say which decisions to erase")
            .hint("palisade decisions erase REFERENCE, or use --id, --from, --to, --model or --decision.")
            .into());
    }
    let nameless = palisade_models::ModelStore::of_user().nameless_roots();
    database.require_no_nameless_match(&filter, &nameless)?;
    let location = database.location();
    close_before_erasure(context, database, &filter)?;
    if !yes {
        let open =
            if filter.decision.is_none() { database.open_requests(&filter)?.len() } else { 0 };
        let count = decisions(database.count(&filter)? + open as u64);
        context.output.notice(&format!("This erases {count} in {location}. It cannot be undone."));
    }
    context.confirm(yes)?;
    let erased = while_busy("erasing", || database.erase(&filter, &actor()))?;
    // After a typing error, nobody must tell a customer that the data is gone.
    if erased == 0 && !is_blank_already(database, &filter)? {
        let mut text = format!("no decision in {location} matches, so none was erased");
        if database.may_have_proofs_in_memory()? {
            text += " there; gateways drop any matching proof that they hold only in memory";
        }
        return Err(Problem::new(ErrorCode::RecordsUnknown, text).into());
    }
    let document = ErasedDocument { schema: "palisade.decisions-erase/1", erased };
    context.output.document(&document, || match erased {
        0 => "nothing was left to erase".to_owned(),
        _ => format!(
            "erased {}\nSaved files, exports and backups still have what they had.",
            decisions(erased)
        ),
    });
    Ok(())
}

/// Whether the filter selects a record that has no request any more. A reference never does.
fn is_blank_already(database: &Database, filter: &Filter) -> Result<bool> {
    Ok(database.find(filter, None, 1)?.iter().any(|record| !record.state.is_stored()))
}

/// The proofs of records, after their entry in the access log.
fn read(database: &Database, records: &[DecisionRecord]) -> Result<Vec<(DecisionRecord, Proof)>> {
    let ids = ids(records);
    database.log_access(&actor(), AccessAction::Read, &ids)?;
    Ok(database.proofs(&ids)?)
}

fn ids(records: &[DecisionRecord]) -> Vec<RecordId> {
    records.iter().map(|record| record.id).collect()
}

/// The id as `palisade run` prints it. Every command here accepts it.
fn short_id(id: RecordId) -> String {
    format!("{:.12}-{}", id.job.to_string(), id.index)
}

fn decisions(count: u64) -> String {
    format!("{count} decision{}", if count == 1 { "" } else { "s" })
}
