//! `palisade verify DIR`: checks all proofs in a folder, such as those of an evaluation.
//!
//! The command takes no list of files, because a wildcard would let the sender's file names be options.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem};
use palisade_sdk::proof::report::{Proven, Warning};
use palisade_sdk::proof::{Failure, Proof, Report, Verdict, escape};
use palisade_terminal::{Task, Text};
use serde::Serialize;

use super::page::Page;
use super::{Document, Findings, read, text, verdict_style};

/// The findings for each file, by its escaped name.
#[derive(Default)]
pub(super) struct Folder {
    proofs: Vec<(String, Findings)>,
    /// Files that prove a request again. They are not counted, so copies cannot inflate a result.
    duplicates: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct Summary<'a> {
    schema: &'static str,
    /// The worst of all verdicts.
    verdict: Verdict,
    /// Whether all proofs are conclusive.
    conclusive: bool,
    headline: String,
    proven: usize,
    r#false: usize,
    undecided: usize,
    duplicates: &'a [String],
    proofs: Vec<FileDocument<'a>>,
}

#[derive(Serialize)]
struct FileDocument<'a> {
    file: &'a str,
    #[serde(flatten)]
    document: Document<'a>,
}

impl Folder {
    pub(super) fn check(
        dir: &Path,
        mut check: impl FnMut(Result<Proof, Failure>) -> Result<Findings>,
    ) -> Result<Self> {
        let (mut folder, mut requests) = (Self::default(), BTreeSet::new());
        let paths = json_files(dir)?;
        let task = Task::items("verifying proofs", paths.len() as u64);
        for (done, path) in (0..).zip(paths) {
            task.set(done);
            // Reading a named pipe would never end.
            let findings =
                check(if path.is_file() { read(&path)? } else { Err(Failure::NotAProof) })?;
            let name = escape(path.file_name().unwrap_or_default().as_encoded_bytes());
            let id = |proven: &Proven| {
                (proven.job.id.clone(), proven.request.as_ref().map(|request| request.index))
            };
            if proven(&findings).is_some_and(|proven| !requests.insert(id(proven))) {
                folder.duplicates.push(name);
            } else {
                folder.proofs.push((name, findings));
            }
        }
        Ok(folder)
    }

    pub(super) fn summary(&self) -> Summary<'_> {
        let count =
            |verdict| self.proofs.iter().filter(|(_, one)| one.verdict() == verdict).count();
        let [proven, refuted, undecided] =
            [Verdict::Proven, Verdict::False, Verdict::Undecided].map(count);
        let worst =
            [Verdict::False, Verdict::Undecided].into_iter().find(|verdict| count(*verdict) > 0);
        let total = self.proofs.len();
        let noun = if total == 1 { "proof" } else { "proofs" };
        let mut headline =
            format!("{total} {noun}: {proven} proven, {refuted} false, {undecided} undecided.");
        let conclusive = self.proven().filter(|proven| proven.is_conclusive()).count();
        if conclusive < proven {
            let count = proven - conclusive;
            headline = format!("{headline} True but inconclusive: {count}.");
        }
        let warned = self.proven().filter(|proven| !proven.content.warnings.is_empty()).count();
        if warned > 0 {
            headline = format!("{headline} With warnings: {warned}.");
        }
        let proofs =
            self.proofs.iter().map(|(file, one)| FileDocument { file, document: one.document() });
        Summary {
            schema: "palisade.verify-many/1",
            verdict: worst.unwrap_or(Verdict::Proven),
            conclusive: conclusive == total,
            headline,
            proven,
            r#false: refuted,
            undecided,
            duplicates: &self.duplicates,
            proofs: proofs.collect(),
        }
    }

    pub(super) fn describe(&self, mut page: Page) -> Text {
        page.line(text::LEGEND);
        for (index, (name, findings)) in self.proofs.iter().enumerate() {
            page.heading(&format!("==== Proof {} of {}", index + 1, self.proofs.len()));
            page.quoted_field("file", name);
            if let Some(proven) = proven(findings) {
                text::reference(&mut page, &proven.content);
            }
            page.paragraph("", &findings.headline());
            if let Some(proven) = proven(findings) {
                text::quote(&mut page, &proven.content);
                text::provenance(&mut page, proven);
                text::notices(&mut page, &proven.content);
            }
            if let Some(problem) = findings.problem() {
                page.line(&format!("next: {}", problem.hint));
            }
        }
        for name in &self.duplicates {
            page.heading("Not counted, because another file proves the same request");
            page.quoted_field("file", name);
        }
        let mut warnings = BTreeMap::<Warning, usize>::new();
        for warning in self.proven().flat_map(|proven| &proven.content.warnings) {
            *warnings.entry(*warning).or_default() += 1;
        }
        page.heading("Before you rely on this");
        page.paragraph("  - ", "The sender chose which proofs to include. palisade verify FILE shows the request of each.");
        for (warning, count) in warnings {
            page.paragraph(
                "  - ",
                &format!("In {count} of {}: {}", self.proofs.len(), warning.text()),
            );
        }
        Text::from(page.finish() + "\n")
            .styled(verdict_style(self.problem()), self.summary().headline)
    }

    /// The error of the first file with the worst verdict.
    pub(super) fn problem(&self) -> Option<Problem> {
        let worst = self.summary().verdict;
        let all = self.proofs.iter().map(|(_, findings)| findings);
        all.filter(|findings| findings.verdict() == worst).find_map(Findings::problem)
    }

    fn proven(&self) -> impl Iterator<Item = &Proven> {
        self.proofs.iter().filter_map(|(_, findings)| proven(findings))
    }
}

fn proven(findings: &Findings) -> Option<&Proven> {
    match (&findings.report, findings.not_reproduced()) {
        (Report::Proven(proven), None) => Some(proven),
        _ => None,
    }
}

/// In the order of their names. An empty folder is an error, so that it cannot pass as proven.
fn json_files(dir: &Path) -> Result<Vec<PathBuf>, Problem> {
    let paths: io::Result<Vec<_>> =
        fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths = paths.map_err(|error| {
        Problem::new(ErrorCode::FileUnreadable, format!("cannot read the folder: {error}"))
    })?;
    paths.retain(|path| path.extension().is_some_and(|suffix| suffix.eq_ignore_ascii_case("json")));
    paths.sort();
    if paths.is_empty() {
        return Err(Problem::new(ErrorCode::FileUnreadable, "the folder has no .json files")
            .hint("Name the folder that directly contains the proofs: palisade verify DIR"));
    }
    Ok(paths)
}
