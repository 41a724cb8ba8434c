//! The arguments that select records.

use std::collections::BTreeSet;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable};
use palisade_models::ModelStore;
use palisade_protocol::digest::JobId;
use palisade_records::{Database, DecisionRecord, Filter, RecordId};
use palisade_terminal::notice;

/// The fewest digits of a job's id that name it.
const JOB_DIGITS_MIN: usize = 8;
const JOB_DIGITS: usize = 64;
/// The most records of one case that are held in memory at once.
const CASE_RECORDS_MAX: usize = 1_000;

/// A record must match all that are given.
#[derive(clap::Args, Debug)]
pub(crate) struct FilterArgs {
    /// Only decisions of the case with this reference.
    reference: Option<String>,
    /// Only the decision with this id: JOB-INDEX, with at least 8 digits of the job.
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Only decisions of this day, in UTC, or later.
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: Option<String>,
    /// Only decisions of this day or earlier.
    #[arg(long, value_name = "YYYY-MM-DD")]
    to: Option<String>,
    /// Only decisions of the model with this name or root.
    #[arg(long, value_name = "MODEL")]
    model: Option<String>,
    /// Only decisions with this outcome, such as declined.
    #[arg(long, value_name = "BAND")]
    decision: Option<String>,
}

impl FilterArgs {
    pub(super) fn resolve(&self, database: &Database) -> Result<Filter> {
        let filter = Filter {
            reference: self.reference.clone(),
            id: self.id.as_deref().map(|id| require_id(database, id)).transpose()?,
            model: self.model.clone(),
            // Records know a model by its listing and by the name in its manifest. The name that
            // `model import` gave it on this machine may be neither.
            model_roots: (self.model.iter())
                .flat_map(|name| ModelStore::of_user().roots_ever_named(name))
                .collect(),
            decision: self.decision.clone(),
            ..Filter::default()
        };
        Ok(filter.with_days(self.from.as_deref(), self.to.as_deref())?)
    }
}

/// Warns of a model or a decision that no record has, which may be a typing error.
pub(super) fn warn_of_unknown_values(database: &Database, filter: &Filter) -> Result<()> {
    let by_model = Filter {
        model: filter.model.clone(),
        model_roots: filter.model_roots.clone(),
        ..Filter::default()
    };
    if let Err(doubt) =
        database.require_no_nameless_match(filter, &ModelStore::of_user().nameless_roots())
    {
        notice(&format!("warning: {}; they are not included", doubt.detail));
    }
    let by_decision = Filter { decision: filter.decision.clone(), ..Filter::default() };
    for (name, value, alone) in
        [("model", &filter.model, by_model), ("decision", &filter.decision, by_decision)]
    {
        let Some(value) = value else { continue };
        if database.find(&alone, None, 1)?.is_empty() {
            notice(&format!(
                "warning: no record of any period has the {name} \"{}\". Values are case-sensitive; \
                 palisade decisions find shows them.",
                printable(value)
            ));
        }
    }
    Ok(())
}

/// Warns of the open jobs with this reference, whose decisions have no record yet, and returns them.
pub(super) fn warn_of_open_jobs(
    database: &Database,
    reference: Option<&str>,
) -> Result<Vec<JobId>> {
    let Some(reference) = reference else { return Ok(Vec::new()) };
    let jobs = open_jobs(database, reference)?;
    for job in &jobs {
        notice(&format!(
            "warning: job {job:.12} with this case is still open; palisade job watch {job} records it"
        ));
    }
    Ok(jobs)
}

fn open_jobs(database: &Database, reference: &str) -> Result<Vec<JobId>> {
    let cases = database.open_cases(&BTreeSet::from([reference]))?;
    Ok(cases.iter().map(|case| case.job).collect())
}

/// The error for a case that has no record.
fn unknown_case(database: &Database, case: &str) -> Result<Problem> {
    let text = format!(
        "no decision in {} has the reference or id \"{}\"",
        database.location(),
        printable(case)
    );
    Ok(match open_jobs(database, case)?.first() {
        None => Problem::new(ErrorCode::RecordsUnknown, text),
        Some(job) => {
            let text = format!("{text} yet: job {job:.12} with this case is still open");
            Problem::new(ErrorCode::RecordsJobOpen, text)
                .hint(format!("palisade job watch {job} records it."))
        }
    })
}

#[derive(clap::Args, Debug)]
pub(crate) struct CaseArg {
    /// The reference of the case, or the id of one decision.
    #[arg(value_name = "REFERENCE|ID")]
    case: String,
}

impl CaseArg {
    pub(super) fn records(&self, database: &Database) -> Result<Vec<DecisionRecord>> {
        let records = records_of_case(database, &self.case)?;
        warn_of_open_jobs(database, Some(&self.case))?;
        Ok(records)
    }
}

/// At least one record, the oldest first.
///
/// Whoever sends a request chooses its reference, which may look like the id of somebody else's
/// decision. So a full id always means the id, and a short one that is a reference too is refused.
pub(super) fn records_of_case(database: &Database, case: &str) -> Result<Vec<DecisionRecord>> {
    let by_id = find_id(database, case)?.map(|id| database.record(id)).transpose()?.flatten();
    let filter = Filter { reference: Some(case.to_owned()), ..Filter::default() };
    let by_reference = database.find(&filter, None, CASE_RECORDS_MAX + 1)?;
    let quoted = printable(case);
    let problem = match (by_id, by_reference.len()) {
        (Some(record), 0) => return Ok(vec![record]),
        (Some(record), _) if record.id.to_string() == case => return Ok(vec![record]),
        (None, 1..=CASE_RECORDS_MAX) => return Ok(by_reference),
        (Some(_), _) => {
            Problem::new(ErrorCode::IdAmbiguous, format!("\"{quoted}\" is an id and a reference"))
                .hint("Give the full id, which palisade decisions find --output json shows.")
        }
        (None, 0) => unknown_case(database, case)?,
        (None, _) => Problem::new(
            ErrorCode::Usage,
            format!("more than {CASE_RECORDS_MAX} decisions have this reference"),
        )
        .hint("palisade decisions export REFERENCE writes them all."),
    };
    Err(problem.into())
}

/// Completes `JOB-INDEX`. Fails if it has another form, or the database has no such job.
pub(super) fn require_id(database: &Database, text: &str) -> Result<RecordId> {
    find_id(database, text)?.ok_or_else(|| {
        let text = format!("no decision has the id \"{}\"", printable(text));
        Problem::new(ErrorCode::RecordsUnknown, text).into()
    })
}

fn find_id(database: &Database, text: &str) -> Result<Option<RecordId>> {
    let Some((digits, index)) = text.split_once('-') else { return Ok(None) };
    let is_job = (JOB_DIGITS_MIN..=JOB_DIGITS).contains(&digits.len())
        && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    let (true, Ok(index)) = (is_job, index.parse()) else { return Ok(None) };
    Ok(database.resolve_job(digits)?.map(|job| RecordId { job, index }))
}
