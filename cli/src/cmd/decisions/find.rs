//! `palisade decisions find`: lists one page of records.

use anyhow::Result;
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, DecisionRecord, Inputs};
use serde::Serialize;

use super::record::{self, ImportNames, RecordDocument};
use super::selection::{self, FilterArgs};
use super::{ids, short_id};
use crate::client::user::actor;
use crate::context::Context;

/// The most lines that are listed at once.
pub(super) const PAGE_MAX: i64 = 10_000;
/// So many requests and responses are in memory at once.
const BATCH_RECORDS: usize = 64;

#[derive(clap::Args, Debug)]
pub(crate) struct FindArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// The most decisions to list, up to 10000.
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=PAGE_MAX))]
    limit: u16,
    /// Continue after the decision with this id.
    #[arg(long, value_name = "ID")]
    after: Option<String>,
    /// Also show what each model was given, with a column for each of its own.
    #[arg(long)]
    inputs: bool,
}

#[derive(Serialize)]
struct DecisionListDocument<'a> {
    schema: &'static str,
    decisions: Vec<ListedRecord<'a>>,
    /// The value of `--after` for the next page, if there is one.
    next: Option<String>,
    /// The jobs that have a request with the given reference, and no records yet.
    open_jobs: Vec<String>,
}

#[derive(Serialize)]
struct ListedRecord<'a> {
    #[serde(flatten)]
    record: RecordDocument<'a>,
    /// Left out without `--inputs`, and null for a record without a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    input: Option<&'a Option<Inputs>>,
}

pub(super) fn run(context: &Context, database: &Database, args: &FindArgs) -> Result<()> {
    let limit = usize::from(args.limit);
    let after = args.after.as_deref().map(|id| selection::require_id(database, id)).transpose()?;
    let filter = args.filter.resolve(database)?;
    selection::warn_of_unknown_values(database, &filter)?;
    let open_jobs = selection::warn_of_open_jobs(database, filter.reference.as_deref())?;
    let mut records = database.find(&filter, after, limit + 1)?;
    let has_more = records.len() > limit;
    records.truncate(limit);
    let action = if args.inputs { AccessAction::Read } else { AccessAction::List };
    database.log_access(&actor(), action, &ids(&records))?;
    let inputs = if args.inputs { inputs_of(database, &records)? } else { Vec::new() };
    let next = records.last().filter(|_| has_more).map(|last| last.id);
    let listed = records.iter().enumerate().map(|(position, record)| ListedRecord {
        record: record.into(),
        input: inputs.get(position),
    });
    let document = DecisionListDocument {
        schema: "palisade.decisions/1",
        decisions: listed.collect(),
        next: next.map(|id| id.to_string()),
        open_jobs: open_jobs.iter().map(ToString::to_string).collect(),
    };
    context.output.document(&document, || match records.as_slice() {
        [] => format!("no decision matches in {}", database.location()),
        records => record::list(records, &inputs, &ImportNames::of_user()),
    });
    if let Some(id) = next {
        context.output.notice(&format!("note: there are more; add --after {}", short_id(id)));
    }
    Ok(())
}

fn inputs_of(database: &Database, records: &[DecisionRecord]) -> Result<Vec<Option<Inputs>>> {
    let mut inputs = Vec::with_capacity(records.len());
    for batch in records.chunks(BATCH_RECORDS) {
        let contents = database.contents(batch.to_vec())?;
        inputs.extend(contents.iter().map(|it| it.request.as_deref().and_then(Inputs::of)));
    }
    Ok(inputs)
}
