//! [`ImportReport`]: what an import has done, and what it has refused.

use palisade_api::{ErrorCode, Problem};
use palisade_records::ImportCounts;
use serde::Serialize;

use crate::cmd::decisions::decisions;

/// The most refusals that are listed. All are counted.
const LISTED_MAX: usize = 20;

#[derive(Serialize)]
pub(super) struct ImportReport {
    schema: &'static str,
    #[serde(flatten)]
    pub(super) counts: ImportCounts,
    /// The erasures of the files that were not repeated.
    pub(super) erasures_left: u64,
    /// Files in folders that are no proofs or exports.
    pub(super) other_files: u64,
    pub(super) empty_files: u64,
    /// The number of lines and files that were not imported.
    refused: u64,
    /// The first of them.
    refusals: Vec<Refusal>,
    /// That of the worst refusal.
    #[serde(skip)]
    code: Option<ErrorCode>,
}

#[derive(Serialize)]
struct Refusal {
    file: String,
    /// `None` if it is about the whole file.
    line: Option<u64>,
    code: String,
    reason: String,
}

impl ImportReport {
    pub(super) fn new() -> Self {
        Self {
            schema: "palisade.decisions-import/1",
            counts: ImportCounts::default(),
            erasures_left: 0,
            other_files: 0,
            empty_files: 0,
            refused: 0,
            refusals: Vec::new(),
            code: None,
        }
    }

    pub(super) fn refuse(&mut self, file: &str, line: Option<u64>, problem: Problem) {
        self.refused += 1;
        if self.code.is_none() || problem.code == ErrorCode::ProofFalse {
            self.code = Some(problem.code);
        }
        if self.refusals.len() < LISTED_MAX {
            let code = problem.code.to_string();
            self.refusals.push(Refusal {
                file: file.to_owned(),
                line,
                code,
                reason: problem.detail,
            });
        }
    }

    /// The error of the command, if anything was refused or has to wait.
    pub(super) fn problem(&self) -> Option<Problem> {
        self.problem_of_refusals().or_else(|| self.problem_of_open_jobs())
    }

    fn problem_of_open_jobs(&self) -> Option<Problem> {
        let count = Some(self.counts.in_open_jobs).filter(|count| *count > 0)?;
        let text = format!(
            "left out {} of open jobs, whose other requests the files lack",
            decisions(count)
        );
        Some(Problem::new(ErrorCode::RecordsJobOpen, text).hint(
            "Import an export that has the whole jobs. Or let a gateway or palisade job watch JOB \
             finish them, and repeat the import.",
        ))
    }

    fn problem_of_refusals(&self) -> Option<Problem> {
        let code = self.code?;
        let mut detail = self.refusals.first()?.to_text();
        if self.refused > 1 {
            detail += &format!(" (and {} more)", self.refused - 1);
        }
        let hint = match code {
            ErrorCode::ProofFalse | ErrorCode::ProofUndecided => {
                "Whatever verified was imported. Get the original file, or name the file's chain \
                 with --checkpoint, and --history if no node has it. Then repeat the import."
            }
            ErrorCode::Usage => {
                "Import an export with proofs (.jsonl): palisade decisions export --file FILE.jsonl."
            }
            _ => "Whatever was read was imported. Repeat the import when the cause is gone.",
        };
        Some(Problem::new(code, detail).hint(hint))
    }

    pub(super) fn to_text(&self, location: &str) -> String {
        let counts = &self.counts;
        let details = [
            (counts.present, "already in the database"),
            (counts.withheld, "not filled, because they are erased, expired or unstored here"),
            (counts.expired, "recorded without content, because their retention has ended"),
            (counts.overdue, "overdue by this host's clock; see palisade database expire --help"),
            (counts.erased, "erased, as in the files"),
            (counts.added_as_erased, "recorded as erased, as in the files"),
            (self.erasures_left, "erasures of the files not repeated; --yes repeats them"),
            (counts.closed_jobs, "open jobs closed"),
            (counts.in_open_jobs, "left out, because the files have only a part of their open job"),
            (counts.without_request, "left out, because they prove a job and no request"),
            (self.other_files, "other files passed over"),
            (self.empty_files, "empty files"),
            (self.refused, "refused:"),
        ];
        let mut lines = vec![format!("imported {} into {location}", decisions(counts.imported))];
        let details = details.iter().filter(|(count, _)| *count > 0);
        lines.extend(details.map(|(count, text)| format!("{count:>8} {text}")));
        lines.extend(self.refusals.iter().map(|it| format!("{:8} {}", "", it.to_text())));
        lines.join("\n")
    }
}

impl Refusal {
    fn to_text(&self) -> String {
        match self.line {
            Some(line) => format!("{}, line {line}: {}", self.file, self.reason),
            None => format!("{}: {}", self.file, self.reason),
        }
    }
}
