//! `palisade decisions log`: shows the access log.

use std::collections::BTreeSet;

use anyhow::Result;
use palisade_api::printable;
use palisade_records::access_log::{AccessAction, AccessEntry};
use palisade_records::{Database, Filter, RecordId};
use serde::Serialize;

use super::find::PAGE_MAX;
use super::record::{NONE, clock, timestamp};
use super::selection::records_of_case;
use super::{decisions, ids, short_id};
use crate::context::Context;
use crate::text::columns;

/// Entries that are read at once. Each names up to a thousand records.
const READ_ENTRIES: usize = 200;
/// The most ids in a line of text.
const SHOWN_IDS_MAX: usize = 3;

#[derive(clap::Args, Debug)]
pub(crate) struct LogArgs {
    /// Only entries about this case or decision. An erased one is known only by its id.
    #[arg(value_name = "REFERENCE|ID")]
    case: Option<String>,
    /// Only entries of this day, in UTC, or later.
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: Option<String>,
    /// Only entries of this day or earlier.
    #[arg(long, value_name = "YYYY-MM-DD")]
    to: Option<String>,
    /// The most entries to show, up to 10000.
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=PAGE_MAX))]
    limit: u16,
    /// Continue after the entry with this number.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(..=i64::MAX.cast_unsigned()))]
    after: Option<u64>,
}

#[derive(Serialize)]
struct AccessLogDocument<'a> {
    schema: &'static str,
    entries: Vec<EntryDocument<'a>>,
    /// The value of `--after` for the next page, if there is one.
    next: Option<u64>,
}

#[derive(Serialize)]
struct EntryDocument<'a> {
    number: u64,
    time: String,
    /// Null for a caller without a valid token.
    who: Option<&'a str>,
    address: Option<std::net::IpAddr>,
    action: &'static str,
    count: u64,
    ids: Vec<String>,
    token: Option<&'a str>,
}

impl<'a> From<&'a AccessEntry> for EntryDocument<'a> {
    fn from(entry: &'a AccessEntry) -> Self {
        Self {
            number: entry.number,
            time: timestamp(entry.time),
            who: Some(entry.actor.name.as_str()).filter(|name| !name.is_empty()),
            address: entry.actor.address,
            action: entry.action.name(),
            count: entry.count,
            ids: entry.records.iter().map(RecordId::to_string).collect(),
            token: entry.token.as_deref(),
        }
    }
}

pub(super) fn run(context: &Context, database: &Database, args: &LogArgs) -> Result<()> {
    let limit = usize::from(args.limit);
    let mut entries = select(database, args, limit + 1)?;
    let has_more = entries.len() > limit;
    entries.truncate(limit);
    let next = entries.last().filter(|_| has_more).map(|last| last.number);
    let document = AccessLogDocument {
        schema: "palisade.decisions-log/1",
        entries: entries.iter().map(EntryDocument::from).collect(),
        next,
    };
    context.output.large_document(&document, || to_text(&entries).into());
    if let Some(number) = next {
        context.output.notice(&format!("note: there are more; add --after {number}"));
    }
    Ok(())
}

fn select(database: &Database, args: &LogArgs, limit: usize) -> Result<Vec<AccessEntry>> {
    let period = Filter::default().with_days(args.from.as_deref(), args.to.as_deref())?;
    let case = args.case.as_deref().map(|case| records_of_case(database, case)).transpose()?;
    let case = case.map(|records| BTreeSet::from_iter(ids(&records)));
    let is_wanted = |entry: &AccessEntry| {
        period.from.is_none_or(|from| from <= entry.time)
            && period.until.is_none_or(|until| entry.time < until)
            && case.as_ref().is_none_or(|case| {
                // A backup has every record, and names none.
                entry.action == AccessAction::Backup
                    || entry.records.iter().any(|id| case.contains(id))
            })
    };
    let mut entries = Vec::new();
    let mut after = args.after;
    while entries.len() < limit {
        let page = database.access_log(after, READ_ENTRIES)?;
        let Some(last) = page.last() else { break };
        after = Some(last.number);
        entries.extend(page.into_iter().filter(is_wanted));
    }
    Ok(entries)
}

fn to_text(entries: &[AccessEntry]) -> String {
    if entries.is_empty() {
        return "no entry matches".to_owned();
    }
    let row = |entry: &AccessEntry| {
        let who = Some(entry.actor.name.as_str()).filter(|name| !name.is_empty());
        [
            entry.number.to_string(),
            clock(entry.time),
            printable(who.unwrap_or("(no valid token)")),
            entry.actor.address.map_or_else(|| NONE.to_owned(), |address| address.to_string()),
            what(entry),
        ]
    };
    let mut rows = vec![["NUMBER", "TIME", "WHO", "ADDRESS", "WHAT"].map(str::to_owned)];
    rows.extend(entries.iter().map(row));
    columns(&rows)
}

fn what(entry: &AccessEntry) -> String {
    let token = printable(entry.token.as_deref().unwrap_or_default());
    let verb = match entry.action {
        AccessAction::List => "listed",
        AccessAction::Read => "read",
        AccessAction::Export => "exported",
        AccessAction::Erase => "erased",
        AccessAction::Import => "imported",
        AccessAction::Expire => "expired",
        AccessAction::ConfirmTime => return "confirmed the clock for an expiry".to_owned(),
        AccessAction::SetAddressRetention => return "set the period of addresses".to_owned(),
        AccessAction::Refused if entry.count == 1 => return "was refused".to_owned(),
        AccessAction::Refused => return format!("was refused {} times in this hour", entry.count),
        AccessAction::CreateToken => return format!("created the token {token}"),
        AccessAction::RevokeToken => return format!("revoked the token {token}"),
        AccessAction::SetRetention => return "set the retention period".to_owned(),
        AccessAction::Backup => return "made a backup".to_owned(),
    };
    if !(1..=SHOWN_IDS_MAX).contains(&entry.records.len()) {
        return format!("{verb} {}", decisions(entry.count));
    }
    let ids: Vec<String> = entry.records.iter().copied().map(short_id).collect();
    format!("{verb} {}", ids.join(", "))
}
