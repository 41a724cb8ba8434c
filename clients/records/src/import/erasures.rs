//! The proofs of an import that have neither half, which wait for a confirmation.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};

use palisade_api::{ErrorCode, Problem};
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use tempfile::SpooledTempFile;

use super::job::JobRow;
use crate::sql::Sql;
use crate::{DecisionRecord, RecordState, Result, json_line, search};

/// More proofs than this go to a temporary file. It has no name, and they have nothing private.
const MEMORY_BYTES_MAX: usize = 16 << 20;
const EXAMPLES_MAX: usize = 20;

/// What it would change to repeat the erasures of the files.
#[derive(Clone, Debug, Default)]
pub struct FileErasures {
    /// The requests that the database has, in records or in open jobs.
    pub stored: u64,
    /// The first few of those records.
    pub examples: Vec<DecisionRecord>,
    /// The decisions that it lacks. No later import could add their content.
    pub unknown: u64,
}

impl FileErasures {
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.stored + self.unknown
    }
}

pub(super) struct StrippedProofs {
    lines: BufWriter<SpooledTempFile>,
    /// The requests of those lines that still count.
    indices: BTreeMap<JobId, BTreeSet<u32>>,
}

impl StrippedProofs {
    pub(super) fn new() -> Self {
        let lines = BufWriter::new(SpooledTempFile::new(MEMORY_BYTES_MAX));
        Self { lines, indices: BTreeMap::new() }
    }

    /// Returns whether it is the first for its request.
    pub(super) fn add(&mut self, index: u32, proof: &Proof) -> Result<bool> {
        let is_first = self.indices.entry(proof.statement().job).or_default().insert(index);
        if is_first {
            self.lines.write_all(json_line(proof).as_bytes()).map_err(file_problem)?;
        }
        Ok(is_first)
    }

    pub(super) fn count(&self) -> u64 {
        self.indices.values().map(|indices| indices.len() as u64).sum()
    }

    /// Drops the proofs whose records have no content already, and describes the others.
    pub(super) fn keep_effective(&mut self, sql: &mut Sql) -> Result<FileErasures> {
        let mut erasures = FileErasures::default();
        let mut examples = Vec::new();
        for (job, indices) in &mut self.indices {
            let Some(row) = JobRow::load(sql, *job)? else {
                erasures.unknown += indices.len() as u64;
                continue;
            };
            let Some(first_record) = row.first_record else {
                erasures.stored += indices.len() as u64;
                continue;
            };
            let states = row.states(sql, indices)?;
            indices.retain(|index| states.get(index).copied().is_none_or(RecordState::is_stored));
            for index in indices.iter() {
                if !states.contains_key(index) {
                    erasures.unknown += 1;
                    continue;
                }
                erasures.stored += 1;
                if examples.len() < EXAMPLES_MAX {
                    examples.push(first_record + u64::from(*index));
                }
            }
        }
        examples.sort_unstable();
        erasures.examples =
            search::by_rows(sql, &examples)?.into_iter().map(|it| it.record).collect();
        Ok(erasures)
    }

    /// Each proof that counts, with the index of its request.
    pub(super) fn into_proofs(self) -> Result<impl Iterator<Item = Result<(u32, Proof)>>> {
        let Self { lines, indices } = self;
        let mut file = lines.into_inner().map_err(|error| file_problem(error.into_error()))?;
        file.rewind().map_err(file_problem)?;
        let read = move |line: io::Result<String>| -> Result<Option<(u32, Proof)>> {
            let proof = Proof::parse(line.map_err(file_problem)?.as_bytes());
            let proof = proof.map_err(|why| file_problem(io::Error::other(why.to_string())))?;
            let of_job = indices.get(&proof.statement().job);
            let index = proof.index().filter(|index| of_job.is_some_and(|it| it.contains(index)));
            Ok(index.map(|index| (index, proof)))
        };
        Ok(BufReader::new(file).lines().map(read).filter_map(Result::transpose))
    }
}

fn file_problem(error: io::Error) -> Problem {
    Problem::new(ErrorCode::FileUnreadable, format!("cannot use a temporary file: {error}"))
        .hint("Set TMPDIR to a folder with enough space, and repeat the import.")
}
