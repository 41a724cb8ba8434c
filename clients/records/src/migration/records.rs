//! Gives the records of schema 1, each of which has the text of its proof, the layout of schema 2.
//!
//! Each proof is checked before its leaf is stored, because one wrong leaf would spoil all proofs of a job.

use std::collections::{BTreeMap, BTreeSet};

use palisade_proof::{JobLeaves, Proof};
use palisade_protocol::digest::{ChainId, JobId};
use palisade_protocol::units::TimeMs;

use super::DamagedRecords;
use crate::sql::{Sql, SqlRow, SqlValue};
use crate::{RecordId, RecordState, Result, body, chain_time, schema};

/// Batches double from the first size to the second, so that progress shows at once.
const BATCH_RECORDS: (i64, i64) = (16, 16_384);
const BATCH_BYTES: usize = 16 << 20;

const SELECT_SIZES: &str = "
    SELECT old_records.id, COALESCE(length(value), 0) + length(bare) AS bytes
    FROM old_records LEFT JOIN old_private ON old_private.id = body
    WHERE old_records.id > ? ORDER BY old_records.id LIMIT ?";
/// In SQLite, a damaged value can have any type. The casts keep it from failing the whole batch.
const SELECT_RECORDS: &str = "
    SELECT old_records.id, CAST(job AS INTEGER) AS job, CAST(state AS INTEGER) AS state,
        CAST(body AS INTEGER) AS body, CAST(reference AS BLOB) AS reference,
        CAST(decision AS BLOB) AS decision,
        CAST(CASE WHEN body IS NULL THEN bare ELSE value END AS BLOB) AS part
    FROM old_records LEFT JOIN old_private ON old_private.id = body
    WHERE old_records.id > ? AND old_records.id <= ? ORDER BY old_records.id";
const SELECT_JOBS: &str = "
    SELECT id, CAST(job AS BLOB) AS job, CAST(first_record AS INTEGER) AS first_record,
        CAST(job_part AS BLOB) AS job_part
    FROM old_jobs WHERE id IN (?*)";
/// Takes the id, the hash of the case and the size of each record. A damaged body may have lost its reference.
const INSERT_RECORDS: &str = "
    INSERT INTO records (id, job, time_ms, model, state, call, position, reference_hash, decision_hash,
        is_error, body, body_bytes)
    SELECT id, job, time_ms, model, state, call, position, COALESCE(batch.column2, reference_hash),
        decision_hash, is_error, body, batch.column3
    FROM (VALUES (?*)) AS batch JOIN old_records ON old_records.id = batch.column1";

struct OldRecord {
    row: i64,
    job_row: i64,
    is_kept: bool,
    body: Option<i64>,
    reference: Option<Vec<u8>>,
    decision: Option<Vec<u8>>,
    /// The beginning of its proof file.
    part: Vec<u8>,
}

struct OldJob {
    id: Option<JobId>,
    first_record: Option<i64>,
    /// The end of its proof files.
    part: Vec<u8>,
    /// Those of this batch.
    leaves: JobLeaves,
}

/// What a batch is about to write.
#[derive(Default)]
struct Batch {
    records: Vec<SqlValue>,
    private: Vec<[SqlValue; 4]>,
    proven: BTreeMap<ChainId, TimeMs>,
}

/// Moves the records that follow `after`, and returns the id of the last, or `None` at the end. It may
/// end within a job.
pub(super) fn move_batch(
    sql: &mut Sql,
    after: i64,
    damaged: &mut DamagedRecords,
) -> Result<Option<i64>> {
    let Some(last) = batch_end(sql, after)? else { return Ok(None) };
    let rows = sql.query(&schema::in_dialect(sql, SELECT_RECORDS), &[after.into(), last.into()])?;
    let records: Vec<_> =
        rows.into_iter().map(|row| OldRecord::read(&row)).collect::<Result<_>>()?;
    let job_rows = BTreeSet::from_iter(records.iter().map(|record| record.job_row));
    let mut jobs = BTreeMap::new();
    for row in sql.query_in(&schema::in_dialect(sql, SELECT_JOBS), job_rows)? {
        jobs.insert(row.get::<i64>("id")?, OldJob::read(&row)?);
    }

    let mut batch = Batch::default();
    for record in records {
        let row = record.row;
        let mut job = jobs.get_mut(&record.job_row);
        let id = job.as_ref().and_then(|job| job.id_of(row));
        let proof = job.as_mut().and_then(|job| job.add_leaf(row, &record.part));
        let proof = proof.filter(|proof| record.has_content_of(proof));
        if proof.is_none() {
            damaged.add(id.map_or_else(|| format!("row {row}"), |id| id.to_string()));
            if let Some(job) = job {
                job.add_leaf(row, &bare_part(sql, row)?);
            }
        }
        batch.add(sql, record, proof)?;
    }
    batch.write(sql)?;
    store_leaves(sql, jobs)?;
    Ok(Some(last))
}

fn batch_end(sql: &mut Sql, after: i64) -> Result<Option<i64>> {
    let limit = after.clamp(BATCH_RECORDS.0, BATCH_RECORDS.1);
    let mut last = None;
    let mut bytes = 0;
    for row in sql.query(SELECT_SIZES, &[after.into(), limit.into()])? {
        last = Some(row.get("id")?);
        bytes += row.get::<usize>("bytes")?;
        if bytes >= BATCH_BYTES {
            break;
        }
    }
    Ok(last)
}

/// The beginning of a record's proof with neither half, which has its leaf too.
fn bare_part(sql: &mut Sql, row: i64) -> Result<Vec<u8>> {
    let text =
        schema::in_dialect(sql, "SELECT CAST(bare AS BLOB) AS bare FROM old_records WHERE id = ?");
    sql.query_one(&text, &[row.into()])?.map_or(Ok(Vec::new()), |row| row.get("bare"))
}

/// Adds to the leaves that earlier batches have stored.
fn store_leaves(sql: &mut Sql, mut jobs: BTreeMap<i64, OldJob>) -> Result<()> {
    jobs.retain(|_, job| job.leaves.request_count().is_some());
    let text = "DELETE FROM leaves WHERE job IN (?*) RETURNING job, hashes";
    for row in sql.query_in(text, jobs.keys().copied())? {
        let earlier = JobLeaves::from_bytes(&row.get::<Vec<u8>>("hashes")?);
        if let Some((job, earlier)) = jobs.get_mut(&row.get::<i64>("job")?).zip(earlier) {
            job.leaves.extend(&earlier);
        }
    }
    let rows = jobs.into_iter().map(|(row, job)| [row.into(), job.leaves.to_bytes().into()]);
    sql.insert("leaves (job, hashes)", &Vec::from_iter(rows))
}

impl OldRecord {
    fn read(row: &SqlRow) -> Result<Self> {
        Ok(Self {
            row: row.get("id")?,
            job_row: row.get("job")?,
            is_kept: row.get::<i64>("state")? == i64::from(RecordState::Kept.code()),
            body: row.get("body")?,
            reference: row.get("reference")?,
            decision: row.get("decision")?,
            part: row.get::<Option<_>>("part")?.unwrap_or_default(),
        })
    }

    /// Whether its state, its body and its proof agree on whether it is kept.
    fn has_content_of(&self, proof: &Proof) -> bool {
        self.is_kept == self.body.is_some() && self.is_kept == proof.response().is_some()
    }
}

impl OldJob {
    fn read(row: &SqlRow) -> Result<Self> {
        Ok(Self {
            id: row.get("job").ok(),
            first_record: row.get("first_record")?,
            part: row.get::<Option<_>>("job_part")?.unwrap_or_default(),
            leaves: JobLeaves::default(),
        })
    }

    fn id_of(&self, row: i64) -> Option<RecordId> {
        let index = row.checked_sub(self.first_record?)?.try_into().ok()?;
        Some(RecordId { job: self.id?, index })
    }

    /// Returns the proof that begins with `part`, if that is intact and of this record.
    fn add_leaf(&mut self, row: i64, part: &[u8]) -> Option<Proof> {
        let proof = Proof::parse(&[part, &self.part].concat()).ok()?;
        let is_own = Some(RecordId::of(&proof)) == self.id_of(row);
        (is_own && self.leaves.add(&proof).is_ok()).then_some(proof)
    }
}

impl Batch {
    /// Without a proof, the record keeps its body as it is, which a later stage moves.
    fn add(&mut self, sql: &Sql, record: OldRecord, proof: Option<Proof>) -> Result<()> {
        let reference = record.reference.as_deref().map(String::from_utf8_lossy);
        let case_hash = reference.map(|reference| sql.case_hash(&reference)).transpose()?;
        let mut bytes = if record.body.is_some() { record.part.len() } else { 0 };
        if let Some(proof) = proof {
            let statement = proof.statement();
            let proven = self.proven.entry(statement.chain).or_insert(statement.time_ms);
            *proven = statement.time_ms.max(*proven);
            if let Some(private_row) = record.body {
                let id = RecordId::of(&proof);
                let halves = proof.into_halves();
                bytes = body::size(&halves);
                self.private.push([
                    private_row.into(),
                    record.reference.into(),
                    record.decision.into(),
                    body::encode(id, &halves).into(),
                ]);
            }
        }
        self.records.extend([record.row.into(), case_hash.into(), bytes.into()]);
        Ok(())
    }

    fn write(self, sql: &mut Sql) -> Result<()> {
        sql.insert("private (id, reference, decision, value)", &self.private)?;
        sql.execute_rows(INSERT_RECORDS, &self.records, 3)?;
        self.proven.into_iter().try_for_each(|(chain, time)| chain_time::advance(sql, chain, time))
    }
}
