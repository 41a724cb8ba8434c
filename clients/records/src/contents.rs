//! Reads requests and responses, of given records or in the pages of an [`Export`].

use std::collections::{BTreeMap, BTreeSet};

use palisade_proof::{Halves, Proof};
use palisade_protocol::units::TimeMs;

use crate::proofs::ProofSource;
use crate::record::{private_text, shown_reference};
use crate::search::{self, Cursor, SortOrder, by_row_id, missing_row};
use crate::sql::{Sql, SqlRow};
use crate::{Database, DecisionRecord, Filter, RecordState, Result, body};

/// The most records in a page, by what is made of them.
const PAGE_LINES: usize = 2_048;
const PAGE_PROOFS: usize = 256;
/// The most bytes of requests and responses in a page, unless it has only one record.
const PAGE_BYTES: usize = 4 << 20;
/// The query that lists a page also reads the bodies up to this size. Larger ones are read once it is known
/// how many fit.
const SMALL_BODY_BYTES: usize = 2 << 10;

/// A record with its request and response, as the client sent and the validators wrote them.
#[derive(Clone)]
pub struct RecordContent {
    pub record: DecisionRecord,
    pub request: Option<Vec<u8>>,
    pub response: Option<Vec<u8>>,
}

/// The records of a filter, oldest first, in pages of bounded size. As an iterator it gives them with their
/// proofs. It holds no connection between pages, and ends after an error.
pub struct Export {
    database: Database,
    pages: Pages,
    proofs: ProofSource,
}

struct Pages {
    filter: Filter,
    after: Option<Cursor>,
    /// How many records to list, which is less after a page of large ones.
    limit: usize,
    has_ended: bool,
}

/// A record with its body. Its state is that at the time when the body was read.
pub(crate) struct LoadedRecord {
    pub(crate) job_row: u64,
    pub(crate) record: DecisionRecord,
    pub(crate) halves: Halves,
}

/// The columns that differ between the records of a job.
struct OwnColumns {
    row: u64,
    job_row: u64,
    /// Pages are ordered by it, so the next one must begin at this very value.
    time: TimeMs,
    state: RecordState,
    is_error: bool,
    bytes: usize,
    reference: Option<String>,
    decision: Option<String>,
    body: Option<Vec<u8>>,
}

impl Database {
    /// Reads the requests and responses of listed records, in the same order, without building their proofs.
    /// A record that was erased since it was listed comes back as such.
    pub fn contents(&self, records: Vec<DecisionRecord>) -> Result<Vec<RecordContent>> {
        let ids = Vec::from_iter(records.into_iter().map(|record| record.id));
        self.read(|sql| {
            let rows = search::required_rows(sql, &ids)?;
            Ok(load(sql, &rows)?.into_iter().map(RecordContent::from).collect())
        })
    }

    /// All records of a filter. It reads nothing until it is asked for a page.
    #[must_use]
    pub fn export(&self, filter: &Filter) -> Export {
        let pages =
            Pages { filter: filter.clone(), after: None, limit: usize::MAX, has_ended: false };
        Export { database: self.clone(), pages, proofs: ProofSource::default() }
    }
}

impl Export {
    /// The records of the next page, of which there are none at the end, and their proofs as JSON lines.
    /// Those records of a job that have only its statement share one line, and those without a proof have none.
    pub fn next_lines(&mut self) -> Result<(Vec<DecisionRecord>, Vec<u8>)> {
        self.next_page(PAGE_LINES, |proofs, sql, page| proofs.lines(sql, page))
    }

    fn next_page<T: Default>(
        &mut self,
        records_max: usize,
        convert: impl FnOnce(&mut ProofSource, &mut Sql, Vec<LoadedRecord>) -> Result<T>,
    ) -> Result<T> {
        if self.pages.has_ended {
            return Ok(T::default());
        }
        let Self { database, pages, proofs } = self;
        let converted = database.read(|sql| {
            let page = pages.next(sql, records_max)?;
            convert(proofs, sql, page)
        });
        pages.has_ended |= converted.is_err();
        converted
    }
}

/// Leaves out the records that have no proof.
impl Iterator for Export {
    type Item = Result<Vec<(DecisionRecord, Proof)>>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.pages.has_ended {
            let page = self.next_page(PAGE_PROOFS, |proofs, sql, page| proofs.proofs(sql, page));
            if !page.as_ref().is_ok_and(Vec::is_empty) {
                return Some(page);
            }
        }
        None
    }
}

impl Pages {
    fn next(&mut self, sql: &mut Sql, records_max: usize) -> Result<Vec<LoadedRecord>> {
        let select = select_own(&format!(
            "CASE WHEN records.body_bytes <= {SMALL_BODY_BYTES} THEN private.value END"
        ));
        let limit = self.limit.min(records_max);
        let mut page = Vec::new();
        let mut bytes = 0_usize;
        for row in search::select_page(
            sql,
            &select,
            &self.filter,
            SortOrder::OldestFirst,
            self.after,
            limit,
        )? {
            if bytes >= PAGE_BYTES {
                break;
            }
            let own = OwnColumns::read(&row)?;
            bytes = bytes.saturating_add(own.bytes);
            page.push(own);
        }
        // A power of two, so that few statements are prepared.
        self.limit = (page.len() + 1).next_power_of_two();

        let mut large = Vec::from_iter(page.iter_mut().filter(|own| own.bytes > SMALL_BODY_BYTES));
        let rows = Vec::from_iter(large.iter().map(|own| own.row));
        for (listed, whole) in large.iter_mut().zip(read_own(sql, &rows)?) {
            **listed = whole;
        }
        let last_row = page.last().map(|own| own.row);
        let page = complete(sql, page)?;
        self.after = page.last().zip(last_row).map(|(last, row)| Cursor::at(last.record.time, row));
        self.has_ended = page.is_empty();
        Ok(page)
    }
}

/// The records with these ids in `records`, in the same order. All must exist.
pub(crate) fn load(sql: &mut Sql, rows: &[u64]) -> Result<Vec<LoadedRecord>> {
    let own = read_own(sql, rows)?;
    complete(sql, own)
}

fn select_own(body: &str) -> String {
    format!(
        "SELECT records.id, records.job, records.body_bytes, records.state, records.is_error,
            private.reference, private.decision, {body} AS body, records.time_ms
         FROM records LEFT JOIN private ON private.id = records.body"
    )
}

fn read_own(sql: &mut Sql, rows: &[u64]) -> Result<Vec<OwnColumns>> {
    let text = format!("{} WHERE records.id IN (?*)", select_own("private.value"));
    let found = by_row_id(sql.query_in(&text, rows.iter().copied())?)?;
    rows.iter().map(|row| OwnColumns::read(found.get(row).ok_or_else(missing_row)?)).collect()
}

impl OwnColumns {
    fn read(row: &SqlRow) -> Result<Self> {
        Ok(Self {
            row: row.get("id")?,
            job_row: row.get("job")?,
            time: row.get("time_ms")?,
            state: RecordState::from_code(row.get("state")?)?,
            is_error: row.get("is_error")?,
            bytes: row.get("body_bytes")?,
            reference: shown_reference(row, "reference")?,
            decision: private_text(row, "decision")?,
            body: row.get("body")?,
        })
    }
}

/// Adds what the records of a job share, which is read once for each job.
fn complete(sql: &mut Sql, records: Vec<OwnColumns>) -> Result<Vec<LoadedRecord>> {
    let mut jobs = BTreeSet::new();
    let samples = records.iter().filter(|own| jobs.insert(own.job_row)).map(|own| own.row);
    let samples = search::by_rows(sql, &Vec::from_iter(samples))?;
    let samples = BTreeMap::from_iter(samples.into_iter().map(|sample| (sample.job_row, sample)));
    let complete_one = |own: OwnColumns| {
        let OwnColumns { row, job_row, time, state, is_error, bytes, reference, decision, body } =
            own;
        let sample = samples.get(&job_row).ok_or_else(missing_row)?;
        let shared = &sample.record;
        let index = (row + u64::from(shared.id.index)).checked_sub(sample.row);
        let mut id = shared.id;
        id.index = index.and_then(|index| index.try_into().ok()).ok_or_else(missing_row)?;
        let halves = if state.is_stored() {
            body::decode(id, &body.ok_or_else(missing_row)?)?
        } else {
            Halves::default()
        };
        let model_name = shared.model_name.clone();
        let record = DecisionRecord {
            id,
            time,
            model_name,
            reference,
            decision,
            is_error,
            state,
            bytes,
            ..*shared
        };
        Ok(LoadedRecord { job_row, record, halves })
    };
    records.into_iter().map(complete_one).collect()
}

impl From<LoadedRecord> for RecordContent {
    fn from(LoadedRecord { record, halves, .. }: LoadedRecord) -> Self {
        Self {
            record,
            request: halves.request.map(|half| half.bytes),
            response: halves.response.map(|half| half.bytes),
        }
    }
}

/// Omits request and response, which are private.
impl std::fmt::Debug for RecordContent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecordContent").field("record", &self.record).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Export {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Export").field("after", &self.pages.after).finish_non_exhaustive()
    }
}
