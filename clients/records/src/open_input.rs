//! [`OpenInput`]: the stored requests of an open job.
//!
//! At first this is the job's input file. An erasure replaces that by a *redacted* form, which lacks the erased
//! requests and the secret. With the secret and the other requests, the public root of the input would confirm
//! a guess at an erased one. The proofs of the others need only their salts:
//! ```text
//! count ‖ request salt* ‖ an input file whose secret is zero, and whose erased requests are empty
//! ```

use std::collections::BTreeSet;

use palisade_api::Problem;
use palisade_proof::RequestHalf;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{RequestLimits, RequestRecord, decode_input, encode_input};
use palisade_protocol::units::Fuel;

use crate::private::{self, NewPrivateRows};
use crate::sql::Sql;
use crate::{Result, damaged};

/// What stands for an erased request. Its limits would tell its length.
const BLANK: RequestRecord<'static> = RequestRecord {
    limits: RequestLimits { fuel: Fuel(0), memory_bytes: 0, response_bytes: 0 },
    bytes: &[],
};

pub(crate) struct OpenInput {
    job_row: u64,
    job: JobId,
    /// Its id in `private`.
    row: u64,
    erased: BTreeSet<u32>,
    bytes: Vec<u8>,
}

/// A request that is not erased.
pub(crate) struct OpenRequest<'a> {
    pub(crate) index: u32,
    pub(crate) record: RequestRecord<'a>,
}

/// For each index of an open job its request, or `None` if that is erased. `None` if no input is stored.
pub(crate) fn requests(sql: &mut Sql, job_row: u64) -> Result<Option<Vec<Option<RequestHalf>>>> {
    let Some(input) = OpenInput::load(sql, job_row)? else { return Ok(None) };
    let half = |(index, record): (u32, RequestRecord<'_>)| {
        let RequestRecord { limits, bytes } = record;
        let salt = input.salt(index)?;
        Ok((!input.erased.contains(&index)).then(|| RequestHalf {
            salt,
            limits,
            bytes: bytes.to_vec(),
        }))
    };
    (0..).zip(input.records()?).map(half).collect::<Result<_>>().map(Some)
}

impl OpenInput {
    /// `None` if the job is closed, or its sender did not want it stored.
    pub(crate) fn load(sql: &mut Sql, job_row: u64) -> Result<Option<Self>> {
        let text = "SELECT job, input, erased, private.value
                    FROM jobs JOIN private ON private.id = jobs.input
                    WHERE jobs.id = ? AND cost IS NULL AND private.value IS NOT NULL";
        let Some(row) = sql.query_one(text, &[job_row.into()])? else { return Ok(None) };
        let erased = row.get::<Option<Vec<u8>>>("erased")?.unwrap_or_default();
        Ok(Some(Self {
            job_row,
            job: row.get("job")?,
            row: row.get("input")?,
            erased: erased.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect(),
            bytes: row.get("value")?,
        }))
    }

    pub(crate) const fn job(&self) -> JobId {
        self.job
    }

    /// The job's input file, unless it is redacted.
    pub(crate) fn into_file(self) -> Option<Vec<u8>> {
        self.erased.is_empty().then_some(self.bytes)
    }

    pub(crate) fn requests(&self) -> Result<Vec<OpenRequest<'_>>> {
        let kept = (0..).zip(self.records()?).filter(|(index, _)| !self.erased.contains(index));
        Ok(kept.map(|(index, record)| OpenRequest { index, record }).collect())
    }

    /// Removes these requests and the secret.
    pub(crate) fn erase(&self, sql: &mut Sql, indices: &BTreeSet<u32>) -> Result<()> {
        let erased = &self.erased | indices;
        let mut records = self.records()?;
        let count = u32::try_from(records.len()).map_err(|_| self.unreadable())?;
        let mut redacted = count.to_be_bytes().to_vec();
        for (index, record) in (0..).zip(&mut records) {
            if erased.contains(&index) {
                *record = BLANK;
                redacted.extend(Digest::ZERO.0);
            } else {
                redacted.extend(self.salt(index)?.0);
            }
        }
        let file = encode_input(&JobSecret([0; JobSecret::LEN]), &records);
        redacted.extend(file.map_err(|_| self.unreadable())?);
        // No row of `private` is ever changed, except to nothing.
        private::wipe(sql, [self.row])?;
        let mut private = NewPrivateRows::new(sql)?;
        let row = private.add(Some(redacted));
        private.append(sql)?;
        let erased: Vec<u8> = erased.into_iter().flat_map(u32::to_be_bytes).collect();
        let text = "UPDATE jobs SET input = ?, erased = ? WHERE id = ?";
        sql.execute(text, &[row.into(), erased.into(), self.job_row.into()]).map(drop)
    }

    fn records(&self) -> Result<Vec<RequestRecord<'_>>> {
        let file = if self.erased.is_empty() { self.bytes.as_slice() } else { self.redacted()?.1 };
        decode_input(file).map_err(|_| self.unreadable())
    }

    fn salt(&self, index: u32) -> Result<Digest> {
        let salt = if self.erased.is_empty() {
            JobSecret::of_bundle(&self.bytes).map(|secret| secret.request_salt(&self.job, index))
        } else {
            self.redacted()?.0.get(index as usize).copied().map(Digest)
        };
        salt.ok_or_else(|| self.unreadable())
    }

    /// The salts and the file of the redacted form.
    fn redacted(&self) -> Result<(&[[u8; 32]], &[u8])> {
        let parts = self.bytes.split_first_chunk().and_then(|(count, rest)| {
            rest.split_at_checked((u32::from_be_bytes(*count) as usize).checked_mul(32)?)
        });
        parts.map(|(salts, file)| (salts.as_chunks().0, file)).ok_or_else(|| self.unreadable())
    }

    fn unreadable(&self) -> Problem {
        damaged(format!("the input of job {} is unreadable", self.job))
    }
}
