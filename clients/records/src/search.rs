//! Finds records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::digest::JobId;
use palisade_protocol::units::TimeMs;

use crate::filter::Condition;
use crate::record::{private_text, shown_reference};
use crate::sql::{Sql, SqlRow};
use crate::{Database, DecisionRecord, Filter, RecordId, RecordState, Result, damaged};

/// Outer joins keep the planner to this order, and make a missing row an error instead of a gap.
const SELECT_RECORDS: &str = "
    SELECT records.id, jobs.job, records.id - jobs.first_record AS request, records.time_ms,
        accounts.chain, accounts.address, models.root, models.listing, models.name, private.reference,
        private.decision, records.state, jobs.expires_ms, records.body_bytes, records.call,
        records.position, records.job AS job_row, records.body, records.is_error
    FROM records
    LEFT JOIN jobs ON jobs.id = records.job
    LEFT JOIN accounts ON accounts.id = jobs.account
    LEFT JOIN models ON models.id = records.model
    LEFT JOIN private ON private.id = records.body";

/// A record with its place in the tables.
pub(crate) struct RecordRow {
    pub(crate) row: u64,
    pub(crate) job_row: u64,
    pub(crate) body: Option<u64>,
    pub(crate) call: u64,
    pub(crate) position: u64,
    pub(crate) record: DecisionRecord,
}

/// The order in which records are listed: by the time of their block, and then by their row.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SortOrder {
    OldestFirst,
    NewestFirst,
}

/// The last record of a page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    time: TimeMs,
    row: u64,
}

impl Cursor {
    pub(crate) const fn at(time: TimeMs, row: u64) -> Self {
        Self { time, row }
    }
}

impl RecordRow {
    fn read(row: &SqlRow) -> Result<Self> {
        let names: [String; 2] = [row.get("listing")?, row.get("name")?];
        let record = DecisionRecord {
            id: RecordId { job: row.get("job")?, index: row.get("request")? },
            time: row.get("time_ms")?,
            is_error: row.get("is_error")?,
            chain: row.get("chain")?,
            wallet: row.get("address")?,
            model: row.get("root")?,
            model_name: names.into_iter().find(|name| !name.is_empty()),
            reference: shown_reference(row, "reference")?,
            decision: private_text(row, "decision")?,
            state: RecordState::from_code(row.get("state")?)?,
            expires: row.get("expires_ms")?,
            bytes: row.get("body_bytes")?,
        };
        Ok(Self {
            row: row.get("id")?,
            call: row.get("call")?,
            position: row.get("position")?,
            job_row: row.get("job_row")?,
            body: row.get("body")?,
            record,
        })
    }

    pub(crate) const fn cursor(&self) -> Cursor {
        Cursor { time: self.record.time, row: self.row }
    }
}

impl Database {
    /// Up to `limit` records, oldest first. `after` is the last one of the previous page.
    ///
    /// # Errors
    /// `records.unknown` if `after` is no record.
    pub fn find(
        &self,
        filter: &Filter,
        after: Option<RecordId>,
        limit: usize,
    ) -> Result<Vec<DecisionRecord>> {
        self.find_sorted(filter, SortOrder::OldestFirst, after, limit)
    }

    /// As [`Self::find`], with the newest first.
    pub fn find_newest(
        &self,
        filter: &Filter,
        after: Option<RecordId>,
        limit: usize,
    ) -> Result<Vec<DecisionRecord>> {
        self.find_sorted(filter, SortOrder::NewestFirst, after, limit)
    }

    fn find_sorted(
        &self,
        filter: &Filter,
        order: SortOrder,
        after: Option<RecordId>,
        limit: usize,
    ) -> Result<Vec<DecisionRecord>> {
        self.read(|sql| {
            let after = after.map(|id| cursor_of(sql, id)).transpose()?;
            let rows = page(sql, filter, order, after, limit)?;
            Ok(rows.into_iter().map(|found| found.record).collect())
        })
    }

    /// The number of matching records that [are stored](RecordState::is_stored).
    pub fn count(&self, filter: &Filter) -> Result<u64> {
        self.read(|sql| {
            let Some(mut condition) = filter.condition(sql)? else { return Ok(0) };
            let stored = [RecordState::Kept, RecordState::Unanswered];
            condition.and("records.state IN (?, ?)", stored.map(|state| state.code().into()));
            let text = format!("SELECT COUNT(*) FROM records WHERE {}", condition.text);
            sql.number(&text, &condition.values)
        })
    }

    pub fn record(&self, id: RecordId) -> Result<Option<DecisionRecord>> {
        self.read(|sql| Ok(by_id(sql, id)?.map(|found| found.record)))
    }

    /// The records of the call or order that has this one, in its order, with the last attempt at each
    /// request. Empty if there is no such record.
    pub fn records_of_call(&self, id: RecordId) -> Result<Vec<DecisionRecord>> {
        self.read(|sql| {
            let Some(own) = by_id(sql, id)? else { return Ok(Vec::new()) };
            let mut all = select_in(sql, "records.call", [own.call])?;
            all.sort_by_key(|found| found.row);
            let last: BTreeMap<_, _> = all.into_iter().map(|it| (it.position, it.record)).collect();
            Ok(last.into_values().collect())
        })
    }

    /// The job whose id begins with these hexadecimal digits.
    ///
    /// # Errors
    /// `usage` if there are several.
    pub fn resolve_job(&self, prefix: &str) -> Result<Option<JobId>> {
        let first = format!("{prefix:0<64}").parse::<JobId>();
        let last = format!("{prefix:f<64}").parse::<JobId>();
        let (Ok(first), Ok(last)) = (first, last) else { return Ok(None) };
        let text = "SELECT job FROM jobs WHERE job >= ? AND job <= ? LIMIT 2";
        match &self.read(|sql| sql.query(text, &[first.into(), last.into()]))?[..] {
            [] => Ok(None),
            [only] => only.get("job").map(Some),
            _ => refuse!(ErrorCode::Usage, "several jobs begin with {prefix}; give more digits"),
        }
    }
}

/// How many of the first records begin within `bytes_max`. That is at least one, if there is any.
pub(crate) fn count_within<'a>(
    records: impl IntoIterator<Item = &'a RecordRow>,
    bytes_max: usize,
) -> usize {
    let mut bytes = 0_usize;
    let begins_within = |found: &&RecordRow| {
        let is_within = bytes < bytes_max;
        bytes = bytes.saturating_add(found.record.bytes);
        is_within
    };
    records.into_iter().take_while(begins_within).count()
}

/// Up to `limit` records that follow the cursor in this order.
pub(crate) fn page(
    sql: &mut Sql,
    filter: &Filter,
    order: SortOrder,
    after: Option<Cursor>,
    limit: usize,
) -> Result<Vec<RecordRow>> {
    select_page(sql, SELECT_RECORDS, filter, order, after, limit)?
        .iter()
        .map(RecordRow::read)
        .collect()
}

/// As [`page`], with the columns and joins of `select`.
pub(crate) fn select_page(
    sql: &mut Sql,
    select: &str,
    filter: &Filter,
    order: SortOrder,
    after: Option<Cursor>,
    limit: usize,
) -> Result<Vec<SqlRow>> {
    let Some(clauses) = page_clauses(sql, filter, order, after)? else { return Ok(Vec::new()) };
    let limit = limit_clause(sql, filter, limit as u64);
    sql.query(&format!("{select} WHERE {} {limit}", clauses.text), &clauses.values)
}

/// PostgreSQL has no statistics of decisions, and takes each for so rare that a page has all its records.
/// It would then sort all that remain, for each page. A limit that it cannot see keeps it to the index's
/// order.
pub(crate) fn limit_clause(sql: &Sql, filter: &Filter, rows: u64) -> String {
    let rows = rows.min(u32::MAX.into());
    if sql.is_sqlite() || filter.decision.is_none() {
        return format!("LIMIT {rows}");
    }
    format!("LIMIT (SELECT {rows})")
}

/// The conditions and the `ORDER BY` of the records that follow the cursor; `None` if none can match.
pub(crate) fn page_clauses(
    sql: &mut Sql,
    filter: &Filter,
    order: SortOrder,
    mut after: Option<Cursor>,
) -> Result<Option<Condition>> {
    // An index is entered at one bound, so only the tighter of the cursor's and the filter's is kept.
    let mut filter = filter.clone();
    if let Some(Cursor { time, .. }) = after {
        match order {
            SortOrder::OldestFirst if filter.from.is_some_and(|from| time < from) => after = None,
            SortOrder::OldestFirst => filter.from = None,
            SortOrder::NewestFirst if filter.until.is_some_and(|until| until <= time) => {
                after = None
            }
            SortOrder::NewestFirst => filter.until = None,
        }
    }
    let Some(mut condition) = filter.condition(sql)? else { return Ok(None) };
    if let Some(Cursor { time, row }) = after {
        let follows = match order {
            SortOrder::OldestFirst => "(records.time_ms, records.id) > (?, ?)",
            SortOrder::NewestFirst => "(records.time_ms, records.id) < (?, ?)",
        };
        condition.and(follows, [time.into(), row.into()]);
    }
    let columns = match order {
        SortOrder::OldestFirst if condition.is_one_job => "records.id",
        SortOrder::OldestFirst => "records.time_ms, records.id",
        SortOrder::NewestFirst => "records.time_ms DESC, records.id DESC",
    };
    condition.text.extend([" ORDER BY ", columns]);
    Ok(Some(condition))
}

fn cursor_of(sql: &mut Sql, id: RecordId) -> Result<Cursor> {
    Ok(by_id(sql, id)?.ok_or_else(|| unknown(id))?.cursor())
}

/// The ids of a job's rows in `records`.
pub(crate) fn rows_of_job(sql: &mut Sql, job: JobId) -> Result<Range<u64>> {
    let text = "SELECT first_record, record_count FROM jobs WHERE job = ? AND cost IS NOT NULL";
    let Some(row) = sql.query_one(text, &[job.into()])? else { return Ok(0..0) };
    let first: u64 = row.get("first_record")?;
    Ok(first..first + row.get::<u64>("record_count")?)
}

/// For each id its row in `records`, if it is a record.
pub(crate) fn rows_of(sql: &mut Sql, ids: &[RecordId]) -> Result<Vec<Option<u64>>> {
    let text = "SELECT job, first_record, record_count, missing_count FROM jobs
                WHERE job IN (?*) AND cost IS NOT NULL";
    let mut jobs = BTreeMap::new();
    for job in sql.query_in(text, BTreeSet::from_iter(ids.iter().map(|id| id.job)))? {
        let first: u64 = job.get("first_record")?;
        let has_gaps = job.get::<u64>("missing_count")? > 0;
        jobs.insert(
            job.get::<JobId>("job")?,
            (first..first + job.get::<u64>("record_count")?, has_gaps),
        );
    }
    let place = |id: &RecordId| {
        let (rows, has_gaps) = jobs.get(&id.job)?;
        Some((rows.clone().nth(id.index as usize)?, *has_gaps))
    };
    // In any other job, a row that is missing is damage.
    let in_doubt = ids.iter().filter_map(place).filter(|(_, has_gaps)| *has_gaps);
    let text = "SELECT id FROM records WHERE id IN (?*)";
    let present = by_row_id(sql.query_in(text, in_doubt.map(|(row, _)| row))?)?;
    let exists = |(row, has_gaps): &(u64, bool)| !has_gaps || present.contains_key(row);
    Ok(ids.iter().map(|id| place(id).filter(exists).map(|(row, _)| row)).collect())
}

/// As [`rows_of`], and fails with `records.unknown` if an id is no record.
pub(crate) fn required_rows(sql: &mut Sql, ids: &[RecordId]) -> Result<Vec<u64>> {
    let rows = rows_of(sql, ids)?.into_iter().zip(ids);
    rows.map(|(row, id)| row.ok_or_else(|| unknown(*id))).collect()
}

pub(crate) fn by_id(sql: &mut Sql, id: RecordId) -> Result<Option<RecordRow>> {
    let Some(row) = rows_of(sql, &[id])?.pop().flatten() else { return Ok(None) };
    Ok(by_rows(sql, &[row])?.pop())
}

/// The records with these ids, in the same order. All must exist.
pub(crate) fn by_rows(sql: &mut Sql, rows: &[u64]) -> Result<Vec<RecordRow>> {
    let found =
        sql.query_in(&format!("{SELECT_RECORDS} WHERE records.id IN (?*)"), rows.to_vec())?;
    let found = by_row_id(found)?;
    rows.iter().map(|row| RecordRow::read(found.get(row).ok_or_else(missing_row)?)).collect()
}

/// The records whose `column` has one of these values, in no order.
pub(crate) fn select_in(
    sql: &mut Sql,
    column: &str,
    values: impl IntoIterator<Item = u64>,
) -> Result<Vec<RecordRow>> {
    let rows = sql.query_in(&format!("{SELECT_RECORDS} WHERE {column} IN (?*)"), values)?;
    rows.iter().map(RecordRow::read).collect()
}

pub(crate) fn by_row_id(rows: Vec<SqlRow>) -> Result<BTreeMap<u64, SqlRow>> {
    rows.into_iter().map(|row| Ok((row.get("id")?, row))).collect()
}

pub(crate) fn missing_row() -> Problem {
    damaged("a part of a record is missing")
}

fn unknown(id: RecordId) -> Problem {
    Problem::new(ErrorCode::RecordsUnknown, format!("there is no record {id}"))
}
