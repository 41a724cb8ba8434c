//! Finds records, and reads their proofs.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_protocol::units::TimeMs;

use crate::sql::{Sql, SqlRow};
use crate::{Database, DecisionRecord, Filter, RecordId, RecordState, Result, damaged};

/// An export lists this many records at a time.
const EXPORT_PAGE_RECORDS: usize = 256;
/// The most bytes of proofs in a page of an export, unless it has only one.
const EXPORT_PAGE_BYTES: usize = 4 << 20;

/// Outer joins keep the planner to this order, and make a missing row an error instead of a gap.
const SELECT_RECORDS: &str = "
    SELECT records.id, jobs.job, records.id - jobs.first_record, records.time_ms, accounts.chain,
        accounts.address, models.root, models.listing, models.name, private.reference,
        private.decision, records.state, jobs.expires_ms, records.bytes, records.call,
        records.position, records.job, records.body, records.is_error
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

/// The records of a filter with their proofs, oldest first, in pages of bounded size. It holds no
/// connection between pages, and ends after an error.
pub struct Export {
    database: Database,
    filter: Filter,
    after: Option<Cursor>,
    listed: VecDeque<RecordRow>,
    has_ended: bool,
}

impl RecordRow {
    fn read(row: &SqlRow) -> Result<Self> {
        let text = |column| {
            let text = row.get::<Option<Vec<u8>>>(column)?.map(String::from_utf8).transpose();
            text.map_err(|_| damaged("a reference or decision is not UTF-8"))
        };
        let names: [String; 2] = [row.get(7)?, row.get(8)?];
        let record = DecisionRecord {
            id: RecordId { job: row.get(1)?, index: row.get(2)? },
            time: row.get(3)?,
            is_error: row.get(18)?,
            chain: row.get(4)?,
            wallet: row.get(5)?,
            model: row.get(6)?,
            model_name: names.into_iter().find(|name| !name.is_empty()),
            reference: text(9)?,
            decision: text(10)?,
            state: RecordState::from_code(row.get(11)?)?,
            expires: row.get(12)?,
            bytes: row.get(13)?,
        };
        Ok(Self {
            row: row.get(0)?,
            call: row.get(14)?,
            position: row.get(15)?,
            job_row: row.get(16)?,
            body: row.get(17)?,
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

    /// The number of matching records that are [`RecordState::Kept`].
    pub fn count(&self, filter: &Filter) -> Result<u64> {
        self.read(|sql| {
            let Some(mut condition) = filter.condition(sql)? else { return Ok(0) };
            condition.and("records.state = ?", [RecordState::Kept.code().into()]);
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

    /// A record with its proof, whose parts have been checked against each other.
    pub fn proof(&self, id: RecordId) -> Result<Option<(DecisionRecord, Proof)>> {
        self.read(|sql| {
            let found = by_id(sql, id)?;
            Ok(with_proofs(sql, found.into_iter().collect())?.pop())
        })
    }

    /// As [`Self::proof`] for each id, in the same order.
    ///
    /// # Errors
    /// `records.unknown` if one is no record.
    pub fn proofs(&self, ids: &[RecordId]) -> Result<Vec<(DecisionRecord, Proof)>> {
        self.read(|sql| {
            let mut jobs = BTreeMap::new();
            let mut rows = Vec::new();
            for id in ids {
                let of_job = match jobs.entry(id.job) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(rows_of_job(sql, id.job)?),
                };
                rows.push(of_job.clone().nth(id.index as usize).ok_or_else(|| unknown(*id))?);
            }
            let found = by_rows(sql, &rows)?;
            with_proofs(sql, found)
        })
    }

    /// All records of a filter with their proofs. It reads nothing until it is iterated.
    #[must_use]
    pub fn export(&self, filter: &Filter) -> Export {
        Export {
            database: self.clone(),
            filter: filter.clone(),
            after: None,
            listed: VecDeque::new(),
            has_ended: false,
        }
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
            [only] => only.get(0).map(Some),
            _ => refuse!(ErrorCode::Usage, "several jobs begin with {prefix}; give more digits"),
        }
    }
}

impl Export {
    fn next_page(&mut self) -> Result<Vec<(DecisionRecord, Proof)>> {
        self.database.read(|sql| {
            if self.listed.is_empty() {
                self.listed = page(
                    sql,
                    &self.filter,
                    SortOrder::OldestFirst,
                    self.after,
                    EXPORT_PAGE_RECORDS,
                )?
                .into();
                self.after = self.listed.back().map(RecordRow::cursor);
            }
            let count = count_within(&self.listed, EXPORT_PAGE_BYTES);
            with_proofs(sql, self.listed.drain(..count).collect())
        })
    }
}

impl Iterator for Export {
    type Item = Result<Vec<(DecisionRecord, Proof)>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_ended {
            return None;
        }
        let page = self.next_page();
        self.has_ended = !page.as_ref().is_ok_and(|page| !page.is_empty());
        Some(page).filter(|page| !page.as_ref().is_ok_and(Vec::is_empty))
    }
}

impl std::fmt::Debug for Export {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Export").field("after", &self.after).finish_non_exhaustive()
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
    mut after: Option<Cursor>,
    limit: usize,
) -> Result<Vec<RecordRow>> {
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
    let Some(mut condition) = filter.condition(sql)? else { return Ok(Vec::new()) };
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
    let limit = limit.min(u32::MAX as usize);
    let text =
        format!("{SELECT_RECORDS} WHERE {} ORDER BY {columns} LIMIT {limit}", condition.text);
    sql.query(&text, &condition.values)?.iter().map(RecordRow::read).collect()
}

fn cursor_of(sql: &mut Sql, id: RecordId) -> Result<Cursor> {
    Ok(by_id(sql, id)?.ok_or_else(|| unknown(id))?.cursor())
}

/// The ids of a job's rows in `records`.
pub(crate) fn rows_of_job(sql: &mut Sql, job: JobId) -> Result<Range<u64>> {
    let text = "SELECT first_record, record_count FROM jobs WHERE job = ? AND cost IS NOT NULL";
    let Some(row) = sql.query_one(text, &[job.into()])? else { return Ok(0..0) };
    let first: u64 = row.get(0)?;
    Ok(first..first + row.get::<u64>(1)?)
}

pub(crate) fn by_id(sql: &mut Sql, id: RecordId) -> Result<Option<RecordRow>> {
    let Some(row) = rows_of_job(sql, id.job)?.nth(id.index as usize) else { return Ok(None) };
    Ok(by_rows(sql, &[row])?.pop())
}

/// The records with these ids, in the same order. All must exist.
pub(crate) fn by_rows(sql: &mut Sql, rows: &[u64]) -> Result<Vec<RecordRow>> {
    let found =
        sql.query_in(&format!("{SELECT_RECORDS} WHERE records.id IN (?*)"), rows.to_vec())?;
    let found = by_first_column(found)?;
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

pub(crate) fn with_proofs(
    sql: &mut Sql,
    records: Vec<RecordRow>,
) -> Result<Vec<(DecisionRecord, Proof)>> {
    let mut job_rows: Vec<u64> = records.iter().map(|found| found.job_row).collect();
    job_rows.dedup();
    let jobs = sql.query_in("SELECT id, job_part FROM jobs WHERE id IN (?*)", job_rows)?;
    let jobs = by_first_column(jobs)?;
    // The state is read again with the bytes, because the record may have been erased since it was listed.
    let text = "SELECT records.id, records.state, private.value, records.bare
                FROM records LEFT JOIN private ON private.id = records.body WHERE records.id IN (?*)";
    let parts = by_first_column(sql.query_in(text, records.iter().map(|found| found.row))?)?;
    let assemble = |RecordRow { row, job_row, mut record, .. }| {
        let part = parts.get(&row).ok_or_else(missing_row)?;
        record.state = RecordState::from_code(part.get(1)?)?;
        let is_kept = record.state == RecordState::Kept;
        if !is_kept {
            record.reference = None;
            record.decision = None;
            record.is_error = false;
        }
        let mut file: Vec<u8> = part.get(if is_kept { 2 } else { 3 })?;
        file.append(&mut jobs.get(&job_row).ok_or_else(missing_row)?.get(1)?);
        let id = record.id;
        let proof = Proof::parse(&file)
            .map_err(|failure| damaged(format!("the proof of {id} is damaged: {failure}")))?;
        // A proof is assembled from several rows, so damage could show the request of another record, or
        // one that was erased.
        if RecordId::of(&proof) != id || proof.response().is_some() != is_kept {
            return Err(damaged(format!("the record {id} has a proof that is not its own")));
        }
        Ok((record, proof))
    };
    records.into_iter().map(assemble).collect()
}

fn by_first_column(rows: Vec<SqlRow>) -> Result<BTreeMap<u64, SqlRow>> {
    rows.into_iter().map(|row| Ok((row.get(0)?, row))).collect()
}

fn missing_row() -> Problem {
    damaged("a part of a record is missing")
}

fn unknown(id: RecordId) -> Problem {
    Problem::new(ErrorCode::RecordsUnknown, format!("there is no record {id}"))
}
