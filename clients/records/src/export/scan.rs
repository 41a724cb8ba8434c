//! [`TableScan`]: reads what a table shows of each record, and nothing else.
//!
//! It has its own narrow query, and builds neither a [`DecisionRecord`](crate::DecisionRecord) nor a proof.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use palisade_proof::Halves;
use palisade_protocol::units::TimeMs;

use super::{Inputs, Outcome};
use crate::record::shown_reference;
use crate::search::{self, Cursor, SortOrder, missing_row};
use crate::sql::{Sql, SqlRow};
use crate::totals::named_models;
use crate::{Database, Filter, RecordId, RecordState, Result, body, damaged};

/// Each page costs a commit to the access log.
const PAGE_ROWS_MAX: usize = 4_096;
/// The most bytes of requests and responses in a page, unless it has only one record.
const PAGE_BYTES_MAX: u64 = 3 << 20;
/// A row has a cell for the inputs of every model of its table, however short its own request is.
const PAGE_INPUT_CELLS_MAX: usize = 1 << 16;

/// Outer joins keep the planner to this order, and make a missing row an error instead of a gap.
const SELECT_ROWS: &str = "
    SELECT jobs.job, records.id - jobs.first_record AS request, records.time_ms, records.model,
        records.state, private.reference, private.value
    FROM records
    LEFT JOIN jobs ON jobs.id = records.job
    LEFT JOIN private ON private.id = records.body";

/// The records of a filter, oldest first, in pages of bounded size.
pub(super) struct TableScan {
    database: Database,
    filter: Filter,
    after: Option<Cursor>,
    rows_max: usize,
    /// Rows of `models`, whose records are left out.
    pub(super) skipped_models: BTreeSet<u64>,
}

pub(super) struct TableRow {
    pub(super) id: RecordId,
    pub(super) time: TimeMs,
    pub(super) model_row: u64,
    /// Its name, or else its root.
    pub(super) model: Arc<str>,
    pub(super) state: RecordState,
    pub(super) reference: Option<String>,
    halves: Halves,
}

impl TableScan {
    pub(super) fn new(database: &Database, filter: &Filter, input_columns: usize) -> Self {
        Self {
            database: database.clone(),
            filter: filter.clone(),
            after: None,
            rows_max: (PAGE_INPUT_CELLS_MAX / input_columns.max(1)).clamp(1, PAGE_ROWS_MAX),
            skipped_models: BTreeSet::new(),
        }
    }

    /// Empty at the end.
    pub(super) fn next_page(&mut self) -> Result<Vec<TableRow>> {
        self.database.clone().read(|sql| {
            let found = self.query(sql)?;
            // A model is stored with its first record, so this comes second.
            let models = model_names(sql)?;
            let rows = found.iter().map(|row| TableRow::read(row, &models));
            let rows = rows.collect::<Result<Vec<_>>>()?;
            if let Some(last) = rows.last() {
                let last = search::by_id(sql, last.id)?;
                self.after = Some(last.ok_or_else(missing_row)?.cursor());
            }
            Ok(rows)
        })
    }

    fn query(&self, sql: &mut Sql) -> Result<Vec<SqlRow>> {
        let page = search::page_clauses(sql, &self.filter, SortOrder::OldestFirst, self.after)?;
        let Some(mut page) = page else { return Ok(Vec::new()) };
        if !self.skipped_models.is_empty() {
            let list = Vec::from_iter(self.skipped_models.iter().map(u64::to_string)).join(",");
            page.text = format!("records.model NOT IN ({list}) AND {}", page.text);
        }
        // The database measures the page, so that no row is fetched only to learn its size.
        let mut limit = self.rows_max as u64;
        loop {
            let text = format!(
                "SELECT COUNT(*) AS count, CAST(COALESCE(SUM(body_bytes), 0) AS BIGINT) AS bytes
                 FROM (SELECT records.body_bytes FROM records WHERE {} {}) AS page",
                page.text,
                search::limit_clause(sql, &self.filter, limit)
            );
            let size = sql.query_one(&text, &page.values)?.ok_or_else(missing_row)?;
            let count: u64 = size.get("count")?;
            let bytes: u64 = size.get("bytes")?;
            if count <= 1 || bytes <= PAGE_BYTES_MAX {
                let limit = search::limit_clause(sql, &self.filter, count);
                return sql
                    .query(&format!("{SELECT_ROWS} WHERE {} {limit}", page.text), &page.values);
            }
            // Powers of two keep the number of prepared statements small.
            limit = 1 << (count * PAGE_BYTES_MAX / bytes).max(1).ilog2();
        }
    }
}

fn model_names(sql: &mut Sql) -> Result<BTreeMap<u64, Arc<str>>> {
    let models = named_models(sql)?.into_iter();
    Ok(models
        .map(|(row, model)| (row, model.name.unwrap_or_else(|| model.root.to_string()).into()))
        .collect())
}

impl TableRow {
    fn read(row: &SqlRow, models: &BTreeMap<u64, Arc<str>>) -> Result<Self> {
        let id = RecordId { job: row.get("job")?, index: row.get("request")? };
        let model_row = row.get("model")?;
        let state = RecordState::from_code(row.get("state")?)?;
        let halves = match (state.is_stored(), row.get::<Option<Vec<u8>>>("value")?) {
            (true, Some(value)) => body::decode(id, &value)?,
            (false, None) => Halves::default(),
            _ => return Err(damaged(format!("the content of {id} does not fit its state"))),
        };
        Ok(Self {
            id,
            time: row.get("time_ms")?,
            model_row,
            model: models.get(&model_row).ok_or_else(|| damaged("a model is missing"))?.clone(),
            state,
            reference: shown_reference(row, "reference")?,
            halves,
        })
    }

    pub(super) fn request(&self) -> Option<&[u8]> {
        self.halves.request.as_ref().map(|half| half.bytes.as_slice())
    }

    pub(super) fn response(&self) -> Option<&[u8]> {
        self.halves.response.as_ref().map(|half| half.bytes.as_slice())
    }

    pub(super) fn inputs(&self) -> Option<Inputs> {
        self.request().and_then(Inputs::of)
    }

    pub(super) fn outcome(&self) -> Result<Outcome<'_>> {
        Outcome::of(self.id, self.response())
    }
}

/// Writes ids, and the digits of a job only once for all its records.
#[derive(Default)]
pub(super) struct IdTexts {
    last: Option<RecordId>,
    prefix: String,
}

impl IdTexts {
    pub(super) fn of(&mut self, id: RecordId) -> String {
        if self.last.replace(id).is_none_or(|last| last.job != id.job) {
            self.prefix = hex::encode(id.job.as_bytes()) + "-";
        }
        let mut text = String::with_capacity(self.prefix.len() + 10);
        text.push_str(&self.prefix);
        write!(text, "{}", id.index).expect("a string takes any text");
        text
    }
}
