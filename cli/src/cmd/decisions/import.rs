//! `palisade decisions import`: verifies exports and proof files, and records what the database lacks.
//!
//! Anybody may have written the files, so trust comes only from the options and the home. What does not verify
//! is reported with its place, and the rest is imported all the same.

mod entries;
mod files;
mod report;

use std::io;
use std::path::PathBuf;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable};
use palisade_records::{Database, FileErasures, Import};
use palisade_sdk::proof::Failure;
use palisade_sdk::{TrustedHistory, not_proven};
use palisade_terminal::{Task, while_busy};

use self::entries::{Entries, Entry};
use self::files::{FileList, ImportFile};
use self::report::ImportReport;
use super::decisions;
use super::record::{self, ImportNames};
use crate::client::discovery::genesis_file;
use crate::client::records::KeepArg;
use crate::client::user::actor;
use crate::context::Context;
use crate::output::from_error;
use crate::proofs::sources::SourceArgs;

/// A file that begins with so many lines that are no proofs is not read further.
const OTHER_LINES_MAX: usize = 1_000;
const NO_CHAIN: &str = "The files are verified against their chain. Name a node or a site that you trust: \
    palisade decisions import FILE --checkpoint URL.";

#[derive(clap::Args, Debug)]
pub(crate) struct ImportArgs {
    /// Exports (.jsonl), proof files, or folders with them. - reads stdin.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    sources: SourceArgs,
    #[command(flatten)]
    keep: KeepArg,
    /// Repeat the erasures of the files without asking for confirmation.
    #[arg(long)]
    yes: bool,
    /// Leave out the proofs that have neither request nor answer, and erase nothing.
    #[arg(long, conflicts_with = "yes")]
    skip_erasures: bool,
}

/// The state of an import while it reads its files.
struct Importer<'a> {
    history: TrustedHistory,
    import: Import<'a>,
    report: ImportReport,
}

pub(super) fn run(context: &Context, database: &Database, args: &ImportArgs) -> Result<()> {
    let FileList { files, passed_over } = FileList::new(&args.files)?;
    if files.is_empty() {
        return Err(no_proofs().into());
    }
    let history = trusted_history(context, database, &args.sources)?;
    args.keep.apply(database)?;
    let actor = actor();
    let mut importer =
        Importer { history, import: database.import(&actor), report: ImportReport::new() };
    let unreachable = importer.read_all(&files)?;

    let Importer { mut import, mut report, .. } = importer;
    let erasures = while_busy("importing", || import.erasures())?;
    let mut unconfirmed = None;
    if erasures.count() > 0 && !args.skip_erasures {
        context.output.notice(&describe(&erasures));
        unconfirmed = context.confirm(args.yes).err();
    }
    if unconfirmed.is_some() || args.skip_erasures {
        report.erasures_left = erasures.count();
    } else {
        while_busy("erasing", || import.repeat_erasures())?;
    }
    report.counts = while_busy("importing", || import.finish())?;

    let has_no_proofs = report.other_files == files.len() as u64;
    report.other_files += passed_over;
    let location = printable(&database.location().to_string());
    context.output.document(&report, || report.to_text(&location));
    let problem = unreachable.or_else(|| report.problem());
    let problem = problem.or_else(|| unconfirmed.map(|_| not_confirmed()));
    problem.or_else(|| has_no_proofs.then(no_proofs)).map_or(Ok(()), |problem| Err(problem.into()))
}

/// That of `--checkpoint`, or else what the validators of the home's chain have signed.
fn trusted_history(
    context: &Context,
    database: &Database,
    sources: &SourceArgs,
) -> Result<TrustedHistory> {
    let mut verifier = sources.verifier(context)?;
    if !verifier.checkpoints.is_empty() {
        // Nodes only supply paths, and the checkpoints may need none.
        let nodes = context.node_client().ok().map(|nodes| nodes.transport);
        let fetch = || TrustedHistory::fetch(verifier, nodes);
        return Ok(while_busy("asking for the checkpoint", fetch)?);
    }
    genesis_file(&context.global, &context.home)
        .map_err(|error| from_error(&error).hint(NO_CHAIN))?;
    let nodes = context.node_client().map_err(|error| with_other_sources(from_error(&error)))?;
    let client = nodes.client(&nodes.chain()?);
    let newest = client.catch_up().map_err(with_other_sources)?;
    // A restored database knows only the time of its backup, and would take in what has expired since.
    database.advance_chain_time(&client.genesis().chain_id, newest.time_ms())?;
    verifier.checkpoints.push(newest.history().into());
    Ok(TrustedHistory::fetch(verifier, Some(nodes.transport.clone()))?)
}

fn with_other_sources(problem: Problem) -> Problem {
    if problem.code != ErrorCode::ApiUnreachable {
        return problem;
    }
    let hint = format!("{} Without a node, give --checkpoint and --history.", problem.hint);
    problem.hint(hint)
}

impl Importer<'_> {
    /// Returns the problem of a source that has stopped answering, which ends the reading early.
    fn read_all(&mut self, files: &[ImportFile]) -> Result<Option<Problem>, Problem> {
        let task = Task::bytes("importing", files.iter().map(|file| file.bytes).sum());
        let mut bytes_before = 0;
        for file in files {
            let report_progress = |offset: u64| task.set(bytes_before + offset.min(file.bytes));
            if let Some(unreachable) = self.read(file, report_progress)? {
                return Ok(Some(unreachable));
            }
            bytes_before += file.bytes;
        }
        Ok(None)
    }

    fn read(
        &mut self,
        file: &ImportFile,
        report_progress: impl Fn(u64),
    ) -> Result<Option<Problem>, Problem> {
        let name = file.name();
        let unreadable = |error: io::Error| Problem::new(ErrorCode::FileUnreadable, error);
        let opened = file.open().and_then(Entries::open).map_err(unreadable);
        let mut entries =
            match opened.and_then(|it| it.map_err(|why| Problem::new(ErrorCode::Usage, why))) {
                Ok(entries) => entries,
                Err(problem) => {
                    self.report.refuse(&name, None, problem);
                    return Ok(None);
                }
            };
        let mut has_proofs = false;
        let mut other_lines = Vec::new();
        loop {
            let Entry { line, proof } = match entries.next_entry() {
                Ok(Some(entry)) => entry,
                Ok(None) => break,
                Err(error) => {
                    self.report.refuse(&name, None, unreadable(error));
                    return Ok(None);
                }
            };
            report_progress(entries.offset());
            // Whether these are damage depends on whether the file has proofs at all.
            if !has_proofs && matches!(proof, Err(Failure::NotAProof)) {
                other_lines.push(line);
                if other_lines.len() == OTHER_LINES_MAX {
                    break;
                }
                continue;
            }
            has_proofs = true;
            for line in other_lines.drain(..) {
                self.report.refuse(&name, Some(line), not_proven(Failure::NotAProof));
            }
            let verdict = match proof.map(|proof| self.history.verify(proof)) {
                Ok(Ok(verdict)) => verdict,
                Ok(Err(unreachable)) => return Ok(Some(stopped_at(&name, line, unreachable))),
                Err(failure) => Err(not_proven(failure)),
            };
            match verdict {
                Ok(proof) => self.import.add(proof)?,
                Err(problem) => self.report.refuse(&name, Some(line), problem),
            }
        }
        match (other_lines.is_empty(), file.is_in_folder) {
            // An export of nothing is empty, but so is one that has failed.
            (true, _) => self.report.empty_files += u64::from(!has_proofs),
            (false, true) => self.report.other_files += 1,
            (false, false) => {
                let problem = Problem::new(ErrorCode::Usage, "it is neither an export nor a proof");
                self.report.refuse(&name, None, problem);
            }
        }
        Ok(None)
    }
}

fn describe(erasures: &FileErasures) -> String {
    let mut lines = vec![format!(
        "The files have {} without request and answer, as after an erasure. Anybody can strip a \
         proof, so confirm only for files that you trust. It cannot be undone.",
        decisions(erasures.count())
    )];
    if erasures.unknown > 0 {
        let count = decisions(erasures.unknown);
        lines.push(format!("This records {count} as erased, which no later import refills."));
    }
    if erasures.stored > 0 {
        lines.push(format!("This erases {} in the database.", decisions(erasures.stored)));
    }
    if !erasures.examples.is_empty() {
        lines.push(record::list(&erasures.examples, &[], &ImportNames::of_user()));
        let more = erasures.stored - erasures.examples.len() as u64;
        lines.extend((more > 0).then(|| format!("and {more} more")));
    }
    lines.join("\n")
}

fn not_confirmed() -> Problem {
    let text =
        "the erasures of the files were not confirmed, so only their other decisions were imported";
    Problem::new(ErrorCode::Usage, text)
        .hint("Repeat the command, and confirm with --yes, or add --skip-erasures.")
}

fn no_proofs() -> Problem {
    Problem::new(ErrorCode::Usage, "the folders have no proof (.json) and no export (.jsonl)")
        .hint("palisade decisions import --help")
}

fn stopped_at(file: &str, line: u64, problem: Problem) -> Problem {
    let detail = format!("the import has stopped at {file}, line {line}: {}", problem.detail);
    Problem { detail, ..problem }
}
