//! Builds the proofs of records from their bodies and the leaves of their jobs.

use std::collections::BTreeSet;

use palisade_api::{ErrorCode, Problem};
use palisade_proof::{Failure, JobLeaves, Proof, ProofBuilder};
use palisade_protocol::digest::JobId;

use crate::contents::{self, LoadedRecord};
use crate::record::parse_job_part;
use crate::search::{self, by_row_id, missing_row};
use crate::sql::Sql;
use crate::{Database, DecisionRecord, RecordId, RecordState, Result, damaged};

/// The leaves of jobs with up to so many requests are read together, and those of larger ones one by one.
const SMALL_JOB_REQUESTS: usize = 64;

/// Has the tree of one job at a time, and keeps it from one page to the next.
#[derive(Default)]
pub(crate) struct ProofSource {
    /// The id in `jobs`, and `None` if the job has no statement.
    current: Option<(u64, Option<ProofBuilder>)>,
    /// The last job of which a line has the statement alone.
    stated: Option<JobId>,
}

impl Database {
    /// A record with its proof, whose parts have been checked against each other. `None` if there is no such
    /// record, or it was closed without a statement.
    pub fn proof(&self, id: RecordId) -> Result<Option<(DecisionRecord, Proof)>> {
        self.read(|sql| {
            let rows = Vec::from_iter(search::rows_of(sql, &[id])?.into_iter().flatten());
            let records = contents::load(sql, &rows)?;
            Ok(ProofSource::default().proofs(sql, records)?.pop())
        })
    }

    /// As [`Self::proof`] for each id, in the same order.
    ///
    /// # Errors
    /// `records.unknown` if one is no record, or has no proof.
    pub fn proofs(&self, ids: &[RecordId]) -> Result<Vec<(DecisionRecord, Proof)>> {
        self.read(|sql| {
            // In the order of their rows, each job's tree is built once.
            let mut rows = Vec::from_iter(search::required_rows(sql, ids)?.into_iter().enumerate());
            rows.sort_by_key(|(_, row)| *row);
            let records = contents::load(sql, &Vec::from_iter(rows.iter().map(|(_, row)| *row)))?;
            let mut proofs = Vec::with_capacity(ids.len());
            ProofSource::default().for_each(sql, records, |builder, loaded| {
                let builder = builder.ok_or_else(|| no_statement(loaded.record.id))?;
                proofs.push(build(builder, loaded)?);
                Ok(())
            })?;
            let mut placed = Vec::from_iter(rows.into_iter().map(|(at, _)| at).zip(proofs));
            placed.sort_by_key(|(at, _)| *at);
            Ok(placed.into_iter().map(|(_, proof)| proof).collect())
        })
    }
}

pub(crate) fn statement_of(sql: &mut Sql, job: JobId) -> Result<Option<Proof>> {
    let text = "SELECT job_part FROM jobs WHERE job = ? AND job_part IS NOT NULL";
    let row = sql.query_one(text, &[job.into()])?;
    row.map(|row| parse_job_part(job, &row.get::<Vec<u8>>("job_part")?)).transpose()
}

/// The leaves of the job with this id in `jobs`. It has none if no answer is known.
pub(crate) fn leaves_of(sql: &mut Sql, job_row: u64) -> Result<JobLeaves> {
    let row = sql.query_one("SELECT hashes FROM leaves WHERE job = ?", &[job_row.into()])?;
    row.map_or_else(|| Ok(JobLeaves::default()), |row| parse_leaves(&row.get::<Vec<u8>>("hashes")?))
}

fn parse_leaves(bytes: &[u8]) -> Result<JobLeaves> {
    JobLeaves::from_bytes(bytes).ok_or_else(|| damaged("the leaves of a job are unreadable"))
}

impl ProofSource {
    /// Leaves out the records that have no proof.
    pub(crate) fn proofs(
        &mut self,
        sql: &mut Sql,
        records: Vec<LoadedRecord>,
    ) -> Result<Vec<(DecisionRecord, Proof)>> {
        let mut proofs = Vec::with_capacity(records.len());
        self.for_each(sql, records, |builder, loaded| {
            proofs.extend(builder.map(|builder| build(builder, loaded)).transpose()?);
            Ok(())
        })?;
        Ok(proofs)
    }

    pub(crate) fn lines(
        &mut self,
        sql: &mut Sql,
        records: Vec<LoadedRecord>,
    ) -> Result<(Vec<DecisionRecord>, Vec<u8>)> {
        let mut listed = Vec::with_capacity(records.len());
        let mut lines = String::new();
        let mut stated = self.stated;
        self.for_each(sql, records, |builder, LoadedRecord { record, halves, .. }| {
            let id = record.id;
            match builder {
                Some(builder) if needs_leaf(builder, &record) => builder
                    .write_line(id.index, halves, &mut lines)
                    .map_err(|failure| damaged_proof(id, &failure))?,
                Some(builder) if stated != Some(id.job) => {
                    stated = Some(id.job);
                    lines += &builder.job().to_line();
                }
                _ => {}
            }
            listed.push(record);
            Ok(())
        })?;
        self.stated = stated;
        Ok((listed, lines.into_bytes()))
    }

    /// Visits each record with the builder of its job, unless that has no statement.
    fn for_each(
        &mut self,
        sql: &mut Sql,
        records: Vec<LoadedRecord>,
        mut visit: impl FnMut(Option<&ProofBuilder>, LoadedRecord) -> Result<()>,
    ) -> Result<()> {
        // Since the last page, an import may have added leaves.
        self.current.take_if(|(job_row, builder)| {
            let mut own = records.iter().filter(|loaded| loaded.job_row == *job_row);
            builder.as_ref().is_none_or(|builder| {
                own.any(|loaded| !builder.leaves().contains(loaded.record.id.index))
            })
        });
        let text = format!(
            "SELECT jobs.id, jobs.job_part,
                CASE WHEN jobs.record_count <= {SMALL_JOB_REQUESTS} THEN leaves.hashes END AS hashes
             FROM jobs LEFT JOIN leaves ON leaves.job = jobs.id WHERE jobs.id IN (?*)"
        );
        let job_rows = BTreeSet::from_iter(records.iter().map(|loaded| loaded.job_row));
        let jobs = by_row_id(sql.query_in(&text, job_rows)?)?;
        for loaded in records {
            let LoadedRecord { job_row, record: DecisionRecord { id, .. }, .. } = loaded;
            if self.current.as_ref().is_none_or(|(current, _)| *current != job_row) {
                let job = jobs.get(&job_row).ok_or_else(missing_row)?;
                let mut builder = None;
                if let Some(job_part) = job.get::<Option<Vec<u8>>>("job_part")? {
                    let leaves = match job.get::<Option<Vec<u8>>>("hashes")? {
                        Some(bytes) => parse_leaves(&bytes)?,
                        None => leaves_of(sql, job_row)?,
                    };
                    let built = ProofBuilder::new(parse_job_part(id.job, &job_part)?, leaves);
                    builder = Some(built.map_err(|failure| damaged_proof(id, &failure))?);
                }
                self.current = Some((job_row, builder));
            }
            let builder = self.current.as_ref().and_then(|(_, builder)| builder.as_ref());
            if builder.is_none() && loaded.record.state == RecordState::Kept {
                return Err(missing_row());
            }
            visit(builder, loaded)?;
        }
        Ok(())
    }
}

/// A record that was never answered has no leaf, and an erasure does not give it one.
fn needs_leaf(builder: &ProofBuilder, record: &DecisionRecord) -> bool {
    record.state == RecordState::Kept || builder.leaves().contains(record.id.index)
}

fn build(builder: &ProofBuilder, loaded: LoadedRecord) -> Result<(DecisionRecord, Proof)> {
    let LoadedRecord { record, halves, .. } = loaded;
    let proof = if needs_leaf(builder, &record) {
        let proof = builder.proof(record.id.index, halves);
        proof.map_err(|failure| damaged_proof(record.id, &failure))?
    } else {
        builder.job().clone()
    };
    Ok((record, proof))
}

fn damaged_proof(id: RecordId, failure: &Failure) -> Problem {
    damaged(format!("the proof of {id} is damaged: {failure}"))
}

fn no_statement(id: RecordId) -> Problem {
    let text = format!("{id} has no proof: no node had its job any more when it was closed");
    Problem::new(ErrorCode::RecordsUnknown, text)
        .hint("If you have a proof of that job in a file, palisade decisions import takes it.")
}
