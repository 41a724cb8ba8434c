//! `palisade decisions export`: writes records page by page, so that its memory does not grow with them.

use std::io::{self, ErrorKind, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable};
use palisade_fs::NewFile;
use palisade_records::{Database, ExportFile, ExportFormat, ExportOptions, Filter};
use palisade_terminal::while_busy;
use serde::Serialize;

use super::decisions;
use super::selection::{self, FilterArgs};
use crate::answers::answer::answer_lines;
use crate::client::user::actor;
use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// Write a table for a spreadsheet, which has no proofs.
    #[arg(long)]
    csv: bool,
    /// Write that table as an Excel workbook, in which a reference such as 00123 stays text.
    #[arg(long, conflicts_with = "csv")]
    xlsx: bool,
    /// Add to that table what each model was given, with a column for each of its own.
    #[arg(long)]
    inputs: bool,
    /// New file to write, which only you can read. Without it, the export goes to stdout.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

impl ExportArgs {
    /// A file named `.csv` or `.xlsx` needs no option. Its reader expects a table, and not proofs with their requests.
    fn format(&self) -> ExportFormat {
        let extension = self.file.as_deref().and_then(Path::extension).unwrap_or_default();
        if self.xlsx || (!self.csv && extension.eq_ignore_ascii_case("xlsx")) {
            ExportFormat::Xlsx
        } else if self.csv || extension.eq_ignore_ascii_case("csv") {
            ExportFormat::Csv
        } else {
            ExportFormat::Jsonl
        }
    }
}

#[derive(Serialize)]
struct ExportDocument {
    schema: &'static str,
    exported: u64,
    file: String,
}

pub(super) fn run(context: &Context, database: &Database, args: &ExportArgs) -> Result<()> {
    if args.inputs && args.format() == ExportFormat::Jsonl {
        let problem = Problem::new(ErrorCode::Usage, "--inputs adds columns to a table");
        return Err(problem.hint("Add --csv or --xlsx. Proofs always have their requests.").into());
    }
    let filter = args.filter.resolve(database)?;
    selection::warn_of_unknown_values(database, &filter)?;
    selection::warn_of_open_jobs(database, filter.reference.as_deref())?;
    let Some(path) = &args.file else {
        return to_stdout(context, database, &filter, args);
    };
    let mut file = NewFile::create(path).map_err(|error| file_problem(path, &error))?;
    let written = while_busy("exporting", || write(database, &filter, args, &mut file));
    let exported = written.map_err(|error| match error.downcast_ref::<io::Error>() {
        Some(error) => file_problem(path, error).into(),
        None => error,
    })?;
    file.publish().map_err(|error| file_problem(path, &error))?;
    let file = path.display().to_string();
    let text = format!("exported {} to {}", decisions(exported), printable(&file));
    let document = ExportDocument { schema: "palisade.decisions-export/1", exported, file };
    context.output.document(&document, || text);
    Ok(())
}

fn to_stdout(
    context: &Context,
    database: &Database,
    filter: &Filter,
    args: &ExportArgs,
) -> Result<()> {
    if args.xlsx && io::stdout().is_terminal() {
        let problem = Problem::new(ErrorCode::Usage, "a terminal cannot show a workbook");
        return Err(problem.hint("Add --file NAME.xlsx.").into());
    }
    match write(database, filter, args, &mut io::stdout()) {
        Ok(exported) => context.output.progress(&format!("exported {}", decisions(exported))),
        Err(error) => context.output.exit_on_write_error(&error.downcast::<io::Error>()?),
    }
    Ok(())
}

/// Returns the number of records. An [`io::Error`] is one of `to`.
fn write(
    database: &Database,
    filter: &Filter,
    args: &ExportArgs,
    to: &mut dyn Write,
) -> Result<u64> {
    let options =
        ExportOptions { format: args.format(), has_inputs: args.inputs, words: answer_lines };
    let mut file = ExportFile::new(database, filter, options, actor())?;
    while let Some(part) = file.next_part()? {
        to.write_all(&part)?;
    }
    to.flush()?;
    Ok(file.records())
}

fn file_problem(path: &Path, error: &io::Error) -> Problem {
    let path = printable(&path.to_string_lossy());
    if error.kind() == ErrorKind::AlreadyExists {
        return Problem::new(ErrorCode::FileExists, path)
            .hint("Name another file, or delete that one.");
    }
    Problem::new(ErrorCode::FileUnreadable, format!("cannot write {path}: {error}"))
}
