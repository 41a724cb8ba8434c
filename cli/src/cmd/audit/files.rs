//! [`ReportFiles`]: the report, and the tables with one row for each request.

use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem, printable};
use palisade_clock::timestamp::rfc3339;
use palisade_fs::NewFile;
use palisade_protocol::digest::JobId;
use palisade_protocol::statement::OUTCOME_OK;
use palisade_records::csv;
use palisade_sdk::proof::audit::Audit;
use palisade_terminal::Task;
use serde::Serialize;

use super::conclusion::AuditConclusion;
use super::html;

const CSV_HEADER: [&str; 12] = [
    "reference",
    "time",
    "model",
    "decision",
    "score",
    "status",
    "detail",
    "account",
    "id",
    "case",
    "choice",
    "warnings",
];

/// Only their owner can read them, because they have references and decisions.
pub(super) struct ReportFiles {
    html: Option<PathBuf>,
    csv: Option<PathBuf>,
    rows: Option<PathBuf>,
}

/// A request, or a job of which no request is known.
#[derive(Serialize)]
struct RequestRow<'a> {
    reference: Option<&'a str>,
    time: &'a str,
    model: &'a str,
    decision: Option<&'a str>,
    score: Option<&'a str>,
    status: &'static str,
    /// The code of a response that is an error, or else how a failed job has ended.
    detail: Option<&'a str>,
    account: &'a str,
    id: &'a str,
    /// The reference without its tags.
    case: Option<&'a str>,
    /// The decision, the best label or the choices.
    choice: Option<&'a str>,
    /// The codes of the warnings about the sender's settings, with spaces between them.
    warnings: Option<&'a str>,
}

/// What the rows of a job share, so that it is formatted only once.
#[derive(Default)]
struct JobCells {
    job: Option<JobId>,
    id: String,
    time: String,
    account: String,
}

impl ReportFiles {
    /// Checks that the files can be created. Nothing is left behind if the audit then fails.
    pub(super) fn reserve(report: Option<&Path>, rows: Option<&Path>) -> Result<Self, Problem> {
        if let Some(report) = report.filter(|report| !is_html(report)) {
            let detail =
                format!("the report is a web page, so {} must end in .html", shown(report));
            return Err(Problem::new(ErrorCode::Usage, detail)
                .hint("Name it FILE.html. A browser can then print it, or save it as a PDF."));
        }
        let files = Self {
            html: report.map(Path::to_owned),
            csv: report.map(|report| report.with_extension("csv")),
            rows: rows.map(Path::to_owned),
        };
        let paths = files.paths();
        for (position, path) in paths.iter().enumerate() {
            if paths[..position].contains(path) {
                let detail = format!("two of the files would be {}", shown(path));
                return Err(Problem::new(ErrorCode::Usage, detail)
                    .hint("palisade audit EXPORT --report FILE.html --rows FILE.jsonl"));
            }
            NewFile::create(path).map_err(|error| file_problem(path, &error))?;
        }
        Ok(files)
    }

    /// Returns the names of the files.
    pub(super) fn write(
        &self,
        audit: &Audit,
        conclusion: &AuditConclusion<'_>,
    ) -> Result<Vec<String>, Problem> {
        if let Some(path) = &self.rows {
            write_file(path, |to| {
                for_each_row(audit, conclusion, |row| {
                    to.write_all((serde_json::to_string(row)? + "\n").as_bytes())
                })
            })?;
        }
        if let Some(path) = &self.csv {
            write_file(path, |to| {
                to.write_all(csv::line(CSV_HEADER).as_bytes())?;
                for_each_row(audit, conclusion, |row| {
                    to.write_all(csv::line(row.cells()).as_bytes())
                })
            })?;
        }
        if let Some(path) = &self.html {
            let page = html::report(conclusion, palisade_clock::wall());
            write_file(path, |to| to.write_all(page.as_bytes()))?;
        }
        Ok(self.paths().into_iter().map(shown).collect())
    }

    fn paths(&self) -> Vec<&Path> {
        [&self.html, &self.csv, &self.rows].into_iter().filter_map(Option::as_deref).collect()
    }
}

impl RequestRow<'_> {
    /// In the order of [`CSV_HEADER`].
    fn cells(&self) -> [&str; CSV_HEADER.len()] {
        [
            self.reference.unwrap_or_default(),
            self.time,
            self.model,
            self.decision.unwrap_or_default(),
            self.score.unwrap_or_default(),
            self.status,
            self.detail.unwrap_or_default(),
            self.account,
            self.id,
            self.case.unwrap_or_default(),
            self.choice.unwrap_or_default(),
            self.warnings.unwrap_or_default(),
        ]
    }
}

fn for_each_row(
    audit: &Audit,
    conclusion: &AuditConclusion<'_>,
    mut write: impl FnMut(&RequestRow<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let task = Task::items("writing the table", audit.entries().count() as u64);
    let mut cells = JobCells::default();
    for (done, entry) in (0..).zip(audit.entries()) {
        if cells.job != Some(entry.job) {
            task.set(done);
            cells = JobCells {
                job: Some(entry.job),
                id: entry.job.to_string(),
                time: rfc3339(entry.time_ms / 1_000),
                account: entry.client.to_string(),
            };
        }
        let id = entry.index.map(|index| format!("{}-{index}", cells.id));
        let warnings = Vec::from_iter(entry.warnings.iter().map(|it| it.code())).join(" ");
        write(&RequestRow {
            reference: entry.reference,
            time: &cells.time,
            model: conclusion.names.get(&entry.model).map_or(entry.model_name, String::as_str),
            decision: entry.decision,
            score: entry.score,
            status: entry.status.name(),
            detail: entry.error.or(Some(entry.outcome).filter(|outcome| *outcome != OUTCOME_OK)),
            account: &cells.account,
            id: id.as_deref().unwrap_or(&cells.id),
            case: entry.case,
            choice: entry.choice,
            warnings: Some(warnings.as_str()).filter(|codes| !codes.is_empty()),
        })?;
    }
    Ok(())
}

/// The file gets its name when it is complete, so that nobody takes a part for the whole.
fn write_file(
    path: &Path,
    fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), Problem> {
    let write = || {
        let mut buffered = BufWriter::new(NewFile::create(path)?);
        fill(&mut buffered)?;
        buffered.into_inner()?.publish()
    };
    write().map_err(|error| file_problem(path, &error))
}

fn is_html(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    extension.eq_ignore_ascii_case("html") || extension.eq_ignore_ascii_case("htm")
}

fn shown(path: &Path) -> String {
    printable(&path.to_string_lossy())
}

fn file_problem(path: &Path, error: &io::Error) -> Problem {
    if error.kind() == ErrorKind::AlreadyExists {
        let detail = format!("an audit overwrites no file, and {} exists", shown(path));
        return Problem::new(ErrorCode::FileExists, detail)
            .hint("Name another file, or delete that one.");
    }
    Problem::new(ErrorCode::FileUnreadable, format!("cannot write {}: {error}", shown(path)))
}
