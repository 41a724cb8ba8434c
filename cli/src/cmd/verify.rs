//! `palisade verify FILE`: the command for somebody who was sent a proof.
//!
//! The sender controls the file and its name, and perhaps the working directory, if the file came in
//! an archive. So trust comes only from the options, the argument is never printed, and the sender's
//! text appears only as a quotation ([`crate::page`]). Nothing is stored except by `--extract`.

mod extract;
mod text;

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::file::read_user_file;
use palisade_protocol::digest::JobId;
use palisade_sdk::proof::report::ProofContent;
use palisade_sdk::proof::{Expected, Failure, PROOF_BYTES_MAX, Proof, Report, Tensor, Verdict};
use palisade_sdk::requests::JSON_BYTES_MAX;
use palisade_sdk::{Verification, Verifier, inconclusive, npy, read_array};
use palisade_terminal::{BAD, GOOD, Style, WARNING};
use serde::Serialize;

use self::text::Details;
use crate::context::Context;
use crate::models::own_model::OwnModel;
use crate::page::{TextPage, warn};
use crate::proofs::rerun::{self, NotReproduced, Rerun};
use crate::proofs::sources::{SourceArgs, read};

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Exit code: 0 if it is proven that a confirmed model gave the answer and there is nothing to \
                  warn of but a test chain, 8 if false, and 10 otherwise. \
                  A model is confirmed by your --model, or if a member other than the sender \
                  has listed it. For an export with many proofs, use palisade audit."
)]
pub(crate) struct VerifyArgs {
    /// Proof file.
    file: PathBuf,
    #[command(flatten)]
    sources: SourceArgs,
    /// Model that the job must have run: a listing such as audit.example/toxic-bert, a name that you have
    /// imported, your own .onnx file or ./FOLDER, or a root.
    #[arg(long, value_name = "LISTING|NAME|FILE|ROOT")]
    model: Option<String>,
    /// Id of the job or request that the proof must be for.
    #[arg(long, value_name = "JOB[-INDEX]", value_parser = parse_id)]
    job: Option<(JobId, Option<u32>)>,
    /// Text that the model must have received, exactly and completely. Repeat it for a pair, for documents or
    /// for the messages of a chat.
    #[arg(long)]
    text: Vec<String>,
    /// As --text, from a UTF-8 file. A line break at its end is not part of the text.
    #[arg(long, value_name = "FILE")]
    text_file: Vec<PathBuf>,
    /// Tensor that the model must have received, as a .npy file; repeat for each. The name can be omitted if
    /// the request has one tensor.
    #[arg(long, value_name = "[NAME=]FILE")]
    input: Vec<String>,
    /// New or empty folder for request.json, response.json and all tensors as .npy files. They are
    /// written only if they are proven or reproduced.
    #[arg(long, value_name = "DIR")]
    extract: Option<PathBuf>,
    /// Also run your copy of the model on the request, and compare the response bit for bit.
    #[arg(long, requires = "model")]
    rerun: bool,
    /// Also show the technical parts of request and response, such as the exact scores, as the file has them.
    #[arg(long)]
    details: bool,
}

/// What the checkpoints say about a file, and what a run on this machine says.
struct VerifyFindings {
    report: Report,
    source_fault: Option<SourceFault>,
    /// Why sources have failed.
    source_errors: Vec<String>,
    rerun: Option<Rerun>,
    extracted: Vec<String>,
}

/// Why the sources gave no checkpoint that could decide. The report alone would only ask for one.
#[derive(Clone, Copy)]
enum SourceFault {
    Unreachable,
    OtherChain,
}

impl SourceFault {
    fn of(verification: &Verification) -> Option<Self> {
        let errors = &verification.source_errors;
        match verification.report {
            Report::NotProven(Failure::NoCheckpoint { .. }) if !errors.is_empty() => {
                Some(Self::Unreachable)
            }
            Report::NotProven(Failure::EarlyCheckpoint { .. })
                if errors.iter().any(|error| error.code == ErrorCode::ChainOther) =>
            {
                Some(Self::OtherChain)
            }
            _ => None,
        }
    }

    const fn cause(self) -> &'static str {
        match self {
            Self::Unreachable => "your source cannot be reached, or serves no checkpoint",
            Self::OtherChain => "your source is of another chain than the file",
        }
    }

    fn next_step(self) -> String {
        match self {
            Self::Unreachable => "Check its address, or try again later. You can also use another \
                                  source that you trust, but never the sender."
                .to_owned(),
            Self::OtherChain => Failure::OtherHistory.advice(),
        }
    }
}

/// The output of `verify`.
#[derive(Serialize)]
struct VerifyDocument<'a> {
    schema: &'static str,
    #[serde(flatten)]
    conclusion: VerifyConclusion<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rerun: Option<&'a Rerun>,
    /// The files of `--extract`: the request and its tensors, then the response and its tensors.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    extracted: &'a [String],
}

#[derive(Serialize)]
#[serde(untagged)]
enum VerifyConclusion<'a> {
    Report(&'a Report),
    /// Replaces the report, so that no script reads "proven" beside a run that failed.
    NotReproduced {
        verdict: Verdict,
        conclusive: bool,
        headline: String,
        reason: &'static str,
        advice: &'static str,
        needed_size: (),
    },
}

pub(crate) fn run(context: &Context, args: &VerifyArgs) -> Result<Exit> {
    let mut verifier = args.sources.verifier(context)?;
    let model = args.model.as_deref().map(|text| OwnModel::find(context, text)).transpose()?;
    args.extract.as_deref().map(extract::check_empty).transpose()?;
    let files = args.text_file.iter().map(|path| read_text(path));
    let texts: Vec<String> =
        args.text.iter().cloned().map(Ok).chain(files).collect::<Result<_, _>>()?;
    if args.file.is_dir() {
        return Err(many_proofs("a folder").into());
    }
    let findings = match read(&args.file)? {
        Err(_) if is_export(&args.file) => return Err(many_proofs("an export").into()),
        Err(failure) => VerifyFindings {
            report: failure.into(),
            source_fault: None,
            source_errors: Vec::new(),
            rerun: None,
            extracted: Vec::new(),
        },
        Ok(proof) => {
            let inputs = args.input.iter().map(|text| expected_input(text, &proof));
            verifier.expected = Expected {
                job: args.job.map(|(job, _)| job),
                index: args.job.and_then(|(_, index)| index),
                texts,
                model: model.as_ref().map(OwnModel::expected),
                inputs: inputs.collect::<Result<_, _>>()?,
            };
            examine(context, args, &proof, &verifier, model.as_ref())?
        }
    };
    context.output.large_document(&findings.document(), || {
        let details = if args.details { Details::Shown } else { Details::Folded };
        text::describe(TextPage::for_terminal(), &findings, &verifier.checkpoints, details)
    });
    // The text has given the reason and the next command.
    Ok(findings.problem().map_or(Exit::Ok, |problem| context.output.problem_code(&problem)))
}

/// Whether a file begins with two lines that are each a proof.
fn is_export(path: &Path) -> bool {
    // A pipe cannot be read again.
    let Some(file) = path.is_file().then(|| File::open(path).ok()).flatten() else { return false };
    let mut lines = BufReader::new(file.take(2 * PROOF_BYTES_MAX)).split(b'\n');
    let mut next_is_proof =
        || matches!(lines.next(), Some(Ok(line)) if Proof::parse(&line).is_ok());
    next_is_proof() && next_is_proof()
}

/// True proofs say nothing about those that their sender has left out, which only an audit finds.
fn many_proofs(what: &str) -> Problem {
    Problem::new(ErrorCode::Usage, format!("verify checks one proof, and this is {what}")).hint(
        "To check an export, and find what is missing from it: \
         palisade audit EXPORT --member NAME --model MODEL --from YYYY-MM-DD",
    )
}

/// A verdict is green only if the command succeeds.
fn verdict_style(problem: Option<Problem>) -> Style {
    problem.map_or(GOOD, |it| if it.code == ErrorCode::ProofFalse { BAD } else { WARNING })
}

fn examine(
    context: &Context,
    args: &VerifyArgs,
    proof: &Proof,
    verifier: &Verifier,
    model: Option<&OwnModel>,
) -> Result<VerifyFindings> {
    let verification = verifier.verify(proof);
    let source_fault = SourceFault::of(&verification);
    // Another chain is no failure of the source, and the headline reports it.
    let failures =
        verification.source_errors.into_iter().filter(|it| it.code != ErrorCode::ChainOther);
    let source_errors: Vec<_> = failures.map(|problem| problem.detail).collect();
    for detail in &source_errors {
        warn("a source failed", detail);
    }
    let mut findings = VerifyFindings {
        report: verification.report,
        source_fault,
        source_errors,
        rerun: None,
        extracted: Vec::new(),
    };
    if let Some(model) = model.filter(|_| args.rerun && findings.report.verdict() != Verdict::False)
        && let Ok(content) = ProofContent::unverified(proof, &verifier.expected)
    {
        findings.rerun =
            Some(rerun::run(context, proof, &*model.load()?, content, &findings.report));
    }
    let is_shown = findings.verdict() == Verdict::Proven
        || matches!(findings.rerun, Some(Rerun::Reproduced(_)));
    if let Some(dir) = args.extract.as_ref().filter(|_| is_shown) {
        findings.extracted = extract::write(dir, proof)?;
        let count = findings.extracted.len();
        context.output.progress(&format!("files written to the folder of --extract: {count}"));
    }
    Ok(findings)
}

impl VerifyFindings {
    fn not_reproduced(&self) -> Option<&NotReproduced> {
        match &self.rerun {
            Some(Rerun::NotReproduced(cause)) => Some(cause),
            _ => None,
        }
    }

    fn verdict(&self) -> Verdict {
        self.not_reproduced().map_or(self.report.verdict(), NotReproduced::verdict)
    }

    fn headline(&self) -> String {
        match self.source_fault {
            Some(fault) => format!("Undecided: {}.", fault.cause()),
            None => self.report.headline(),
        }
    }

    fn document(&self) -> VerifyDocument<'_> {
        let conclusion = match self.not_reproduced() {
            None => VerifyConclusion::Report(&self.report),
            Some(cause) => VerifyConclusion::NotReproduced {
                verdict: cause.verdict(),
                conclusive: false,
                headline: cause.headline(),
                reason: cause.code(),
                advice: cause.next_step(),
                needed_size: (),
            },
        };
        VerifyDocument {
            schema: "palisade.verify/1",
            conclusion,
            rerun: self.rerun.as_ref(),
            extracted: &self.extracted,
        }
    }

    /// The error with which the command ends; `None` if all that was asked for is proven.
    fn problem(&self) -> Option<Problem> {
        let (verdict, detail, hint) = match (self.not_reproduced(), &self.report) {
            (Some(cause), _) => (cause.verdict(), cause.to_string(), cause.next_step().to_owned()),
            (None, Report::NotProven(failure)) => match self.source_fault {
                Some(fault) => (failure.verdict(), fault.cause().to_owned(), fault.next_step()),
                None => (failure.verdict(), failure.to_string(), text::next_step(failure)),
            },
            (None, Report::Proven(proven)) => return inconclusive(proven),
        };
        let is_false = verdict == Verdict::False;
        let code = if is_false { ErrorCode::ProofFalse } else { ErrorCode::ProofUndecided };
        let unfinished = match self.not_reproduced() {
            Some(NotReproduced::Unfinished(cause)) => Some(cause),
            _ => None,
        };
        let causes = self.source_errors.iter().chain(unfinished);
        let causes = causes.map(|cause| palisade_api::printable(cause));
        Some(Problem::new(code, detail).with_causes(causes).hint(hint))
    }
}

/// Divides `JOB[-INDEX]`.
fn split_id(id: &str) -> Result<(String, Option<u32>), String> {
    let Some((job, index)) = id.split_once('-') else { return Ok((id.to_owned(), None)) };
    let index = index.parse().map_err(|_| "expected the number of a request after the hyphen")?;
    Ok((job.to_owned(), Some(index)))
}

fn parse_id(id: &str) -> Result<(JobId, Option<u32>), String> {
    let (job, index) = split_id(id)?;
    Ok((job.parse::<JobId>().map_err(|error| error.to_string())?, index))
}

/// Reads a text without what editors add: a byte order mark, and one line break at the end.
fn read_text(path: &Path) -> Result<String, Problem> {
    let bytes = read_user_file(path, JSON_BYTES_MAX as u64, ErrorCode::InputRefused)?;
    let text = str::from_utf8(&bytes).map_err(|_| {
        Problem::new(ErrorCode::InputRefused, "the file of --text-file is not UTF-8")
            .hint("Save it as plain text in UTF-8, or use palisade verify FILE --text TEXT.")
    })?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    Ok(text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text).to_owned())
}

/// Reads `[NAME=]FILE`. The first `=` always ends the name: if the file system decided, as for
/// `run`, a sender's file called `x=mine.npy` would replace the recipient's.
fn expected_input(text: &str, proof: &Proof) -> Result<Tensor, Problem> {
    let inputs = proof.inputs().unwrap_or_default();
    let (name, path) = match (text.split_once('='), &inputs[..]) {
        (Some(named), _) => named,
        (None, [only]) => (only.name.as_str(), text),
        (None, []) => ("", text),
        (None, _) => {
            return Err(Problem::new(ErrorCode::Usage, "the file has several inputs")
                .hint("Name yours: palisade verify FILE --input NAME=FILE"));
        }
    };
    let npy::Array { dtype, dims, elements } = read_array(Path::new(path))?;
    Ok(Tensor { name: name.to_owned(), dtype, dims, elements })
}
