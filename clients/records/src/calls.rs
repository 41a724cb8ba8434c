//! Lets the retry of a call find the jobs that were paid for it, whichever replica gets it.
//!
//! A *call* is what a gateway's client asks for with one HTTP request and its retries. It has one or more
//! requests. A *claim* says that a job has some of them. It is committed with that job's payment, and only
//! if no other job has claimed them meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::JobId;
use palisade_protocol::units::{Amount, TimeMs};

use crate::call_expiry::CALL_LIFETIME;
use crate::private::{self, NewPrivateRows};
use crate::sql::{Sql, SqlRow, SqlValue};
use crate::{Database, Persistence, Result};

/// The values that the first attempt at a call chose. Key and salt together identify it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Call {
    /// The hash under which a retry looks for it.
    pub key: [u8; 32],
    /// Whether the client chose the key. Otherwise several calls can have the same one.
    pub is_idempotent: bool,
    /// The hash of everything that the answer depends on.
    pub fingerprint: [u8; 32],
    pub salt: [u8; 32],
    pub created: TimeMs,
}

/// Consecutive requests of a call. The parts of an order follow each other in it.
#[derive(Clone, Debug)]
pub struct CallPart {
    pub call: Call,
    /// Their positions in the call.
    pub requests: Range<usize>,
    /// The jobs of the claims that the sender has seen, and that do not answer these requests.
    pub known_jobs: Vec<JobId>,
}

/// What the database knows under a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredCall {
    /// The call had an idempotency key, and was erased or wiped. It must not be paid for again.
    Erased,
    /// The newest call with the key. Its claims are in the order of their jobs, oldest first.
    Known { call: Call, end: Option<CallEnd>, claims: Vec<Claim> },
}

/// Consecutive requests of a call that are in a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub job: JobId,
    /// Their positions in the call.
    pub requests: Range<usize>,
    /// The index of the first one in the job.
    pub first_index: u32,
    pub state: JobState,
    pub storage: Persistence,
    /// The proven cost of the whole job with its fee; zero until it is closed.
    pub cost: Amount,
    /// The fee of the job's transaction.
    pub fee: Amount,
}

/// How far a job has come. One that provably never runs has no claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobState {
    Open,
    /// It is open, but a node has said that it rejects it.
    Rejected,
    /// Each request has a record, whose response may be an error.
    Answered,
    /// It has ended without an output.
    Failed,
}

/// How and when a call has ended for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    Delivered(TimeMs),
    /// A job was paid for, and gave no answer.
    Failed(TimeMs),
}

/// An argument of [`Database::end_calls`].
#[derive(Clone, Copy, Debug)]
pub struct EndedCall {
    pub call: Call,
    pub end: CallEnd,
    /// When [`Database::expire`] removes its fingerprint and salt, if that is to be within the day.
    pub wipe_at: Option<TimeMs>,
}

/// Omits the hashes, which can confirm a guess at the requests.
impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("created", &self.created).finish_non_exhaustive()
    }
}

/// A call as the tables have it.
struct CallRow {
    id: u64,
    is_idempotent: bool,
    created: TimeMs,
    /// Fingerprint and salt, unless they were wiped.
    secrets: Option<[[u8; 32]; 2]>,
    end: Option<CallEnd>,
    claims: Vec<ClaimRow>,
}

struct ClaimRow {
    claim: Claim,
    account: u64,
    nonce: u64,
}

/// The job that is about to claim requests.
pub(crate) struct Claimant<'a> {
    pub(crate) row: u64,
    pub(crate) job: JobId,
    pub(crate) account: u64,
    pub(crate) nonce: u64,
    /// The position of each of its requests in its order, ascending.
    pub(crate) positions: &'a [usize],
    /// The earlier jobs of its order.
    pub(crate) own_jobs: &'a [JobId],
}

/// Consecutive requests of a part that a job has.
struct ClaimedRange {
    requests: Range<usize>,
    first_index: usize,
}

impl Database {
    /// What is known under each key, in the same order.
    pub fn calls(&self, keys: &[[u8; 32]]) -> Result<Vec<Option<StoredCall>>> {
        self.read(|sql| {
            let (hashes, found) = load(sql, keys.iter())?;
            let newest = |(key, hash)| Some(found.get(hash)?.last()?.to_stored(key));
            Ok(keys.iter().copied().zip(&hashes).map(newest).collect())
        })
    }

    /// Notes the first end of each call that is known. A loss of power may undo this, and a retry then
    /// gets the stored answer.
    pub fn end_calls(&self, ended: &[EndedCall]) -> Result<()> {
        self.write_unsynced(|sql| {
            let unended = load_unended(sql, ended)?;
            let mut rows: BTreeMap<u64, [SqlValue; 4]> = BTreeMap::new();
            for one in ended {
                let secrets = [one.call.fingerprint, one.call.salt];
                let Some(&id) = unended.get(secrets.as_flattened()) else { continue };
                let (CallEnd::Delivered(time) | CallEnd::Failed(time)) = one.end;
                let has_failed = matches!(one.end, CallEnd::Failed(_));
                let due = one.wipe_at.unwrap_or(TimeMs::MAX);
                rows.entry(id).or_insert([id.into(), time.into(), has_failed.into(), due.into()]);
            }
            let text = "UPDATE calls
                        SET ended_ms = ended.column2, has_failed = ended.column3,
                            due_ms = CASE WHEN ended.column4 < forget_ms THEN ended.column4 ELSE forget_ms END
                        FROM (VALUES (?*)) AS ended WHERE calls.id = ended.column1";
            sql.execute_rows(text, Vec::from_iter(rows.into_values()).as_flattened(), 4)
        })
    }
}

impl CallRow {
    fn read(row: &SqlRow) -> Result<Self> {
        let halves = |bytes: [u8; 64]| {
            std::array::from_fn(|half| std::array::from_fn(|at| bytes[32 * half + at]))
        };
        let end = if row.get("has_failed")? { CallEnd::Failed } else { CallEnd::Delivered };
        Ok(Self {
            id: row.get("id")?,
            is_idempotent: row.get("is_idempotent")?,
            created: row.get("created_ms")?,
            secrets: row.get::<Option<[u8; 64]>>("secrets")?.map(halves),
            end: row.get::<Option<TimeMs>>("ended_ms")?.map(end),
            claims: Vec::new(),
        })
    }

    fn is(&self, call: &Call) -> bool {
        self.secrets == Some([call.fingerprint, call.salt])
    }

    fn to_stored(&self, key: [u8; 32]) -> StoredCall {
        let Some([fingerprint, salt]) = self.secrets else { return StoredCall::Erased };
        let Self { is_idempotent, created, end, .. } = *self;
        StoredCall::Known {
            call: Call { key, is_idempotent, fingerprint, salt, created },
            end,
            claims: self.claims.iter().map(|row| row.claim.clone()).collect(),
        }
    }
}

impl ClaimRow {
    fn read(row: &SqlRow) -> Result<Self> {
        let position: usize = row.get("position")?;
        let cost: Option<Amount> = row.get("cost")?;
        let state = match cost {
            None if row.get("is_rejected")? => JobState::Rejected,
            None => JobState::Open,
            Some(_) if row.get::<u64>("record_count")? > 0 => JobState::Answered,
            Some(_) => JobState::Failed,
        };
        let claim = Claim {
            job: row.get("job")?,
            requests: position..position + row.get::<usize>("count")?,
            first_index: row.get("first_index")?,
            state,
            storage: if row.get("is_stored")? {
                Persistence::Stored
            } else {
                Persistence::Unstored
            },
            cost: cost.unwrap_or_default(),
            fee: row.get("fee")?,
        };
        Ok(Self { claim, account: row.get("account")?, nonce: row.get("nonce")? })
    }

    /// Whether `part` could be paid for twice if the claimant went on.
    fn is_rival(&self, part: &CallPart, claimant: &Claimant<'_>) -> bool {
        let job = self.claim.job;
        // The chain includes only one transaction for each nonce.
        let has_same_nonce = self.account == claimant.account && self.nonce == claimant.nonce;
        !(has_same_nonce || part.known_jobs.contains(&job) || claimant.own_jobs.contains(&job))
    }
}

/// The calls under each hash of a key, oldest first.
type CallsByHash = BTreeMap<i64, Vec<CallRow>>;

/// Returns the hash of each key, and the calls that have one of them.
fn load<'a>(
    sql: &mut Sql,
    keys: impl Iterator<Item = &'a [u8; 32]>,
) -> Result<(Vec<i64>, CallsByHash)> {
    let hashes: Vec<i64> = keys.map(|key| sql.keyed_hash(key)).collect::<Result<_>>()?;
    // PostgreSQL has no statistics of hashes, and would otherwise read all calls in the order of their ids.
    let text = "
        WITH found AS MATERIALIZED (SELECT * FROM calls WHERE key_hash IN (?*))
        SELECT calls.key_hash, calls.id, calls.is_idempotent, calls.created_ms,
            private.value AS secrets, calls.ended_ms, calls.has_failed, claims.position, claims.count,
            claims.first_index, jobs.job, jobs.cost, jobs.record_count, jobs.is_rejected,
            jobs.is_stored, jobs.fee, jobs.account, jobs.nonce
        FROM found AS calls
        LEFT JOIN private ON private.id = calls.id
        LEFT JOIN claims ON claims.call = calls.id
        LEFT JOIN jobs ON jobs.id = claims.job
        ORDER BY calls.id, claims.job, claims.position";
    let mut found = CallsByHash::new();
    for row in sql.query_in(text, hashes.iter().copied().collect::<BTreeSet<_>>())? {
        let calls = found.entry(row.get("key_hash")?).or_default();
        let id: u64 = row.get("id")?;
        let mut call = match calls.pop_if(|last| last.id == id) {
            Some(call) => call,
            None => CallRow::read(&row)?,
        };
        call.claims.push(ClaimRow::read(&row)?);
        calls.push(call);
    }
    Ok((hashes, found))
}

/// The ids of the calls that have one of these keys and no end, by their fingerprint and salt.
fn load_unended(sql: &mut Sql, ended: &[EndedCall]) -> Result<BTreeMap<Vec<u8>, u64>> {
    let hashes = ended.iter().map(|one| sql.keyed_hash(&one.call.key));
    let hashes: BTreeSet<i64> = hashes.collect::<Result<_>>()?;
    let text = "SELECT private.value, calls.id FROM calls JOIN private ON private.id = calls.id
                WHERE calls.key_hash IN (?*) AND calls.ended_ms IS NULL AND private.value IS NOT NULL";
    sql.query_in(text, hashes)?.iter().map(|row| Ok((row.get("value")?, row.get("id")?))).collect()
}

/// For each part, those of its requests that are among the `positions` of the order.
fn claimed_ranges(parts: &[CallPart], positions: &[usize]) -> Vec<Vec<ClaimedRange>> {
    let part_requests: Vec<(usize, usize)> = (parts.iter().enumerate())
        .flat_map(|(number, part)| part.requests.clone().map(move |request| (number, request)))
        .collect();
    let mut ranges: Vec<Vec<ClaimedRange>> = parts.iter().map(|_| Vec::new()).collect();
    for (index, position) in positions.iter().enumerate() {
        let Some(&(number, request)) = part_requests.get(*position) else { continue };
        match ranges[number].last_mut() {
            Some(range)
                if range.requests.end == request
                    && range.first_index + range.requests.len() == index =>
            {
                range.requests.end += 1;
            }
            _ => ranges[number]
                .push(ClaimedRange { requests: request..request + 1, first_index: index }),
        }
    }
    ranges
}

/// Stores the calls of `parts` and the claims of a job.
///
/// # Errors
/// `records.claimed` if the sender of a part has not seen all that the database knows about it.
pub(crate) fn claim(
    sql: &mut Sql,
    private: &mut NewPrivateRows,
    parts: &[CallPart],
    claimant: &Claimant<'_>,
) -> Result<()> {
    // This runs in the transaction that commits the payment, as the only writer. Of two replicas that claim
    // the same requests, the second therefore sees the first.
    let (hashes, found) = load(sql, parts.iter().map(|part| &part.call.key))?;
    let mut new_ids = BTreeMap::new();
    let mut new_calls = Vec::new();
    let mut new_claims = Vec::new();
    for ((part, hash), ranges) in
        parts.iter().zip(hashes).zip(claimed_ranges(parts, claimant.positions))
    {
        if ranges.is_empty() {
            continue;
        }
        let Call { is_idempotent, fingerprint, salt, created, .. } = part.call;
        let with_key = found.get(&hash).map_or(&[][..], Vec::as_slice);
        // Two first attempts with one idempotency key choose different salts, and so look like different
        // calls. Only one of them may pay, and none after an erasure.
        if let Some(newest) = with_key.last().filter(|row| is_idempotent && !row.is(&part.call))
            && (newest.secrets.is_none()
                || newest.claims.iter().any(|it| it.is_rival(part, claimant)))
        {
            return Err(claimed("another call has the same idempotency key"));
        }
        let own = with_key.iter().find(|row| row.is(&part.call));
        let id = match own {
            Some(own) => own.id,
            None => *new_ids.entry((hash, salt)).or_insert_with(|| {
                let id = private.add(Some([fingerprint, salt].concat()));
                let due = created.saturating_add(CALL_LIFETIME);
                new_calls.push([
                    id.into(),
                    claimant.account.into(),
                    hash.into(),
                    is_idempotent.into(),
                    created.into(),
                    due.into(),
                    due.into(),
                ]);
                id
            }),
        };
        for ClaimedRange { requests, first_index } in ranges {
            let overlaps = |row: &&ClaimRow| {
                row.claim.requests.start < requests.end && requests.start < row.claim.requests.end
            };
            let mut earlier = own.into_iter().flat_map(|own| &own.claims).filter(overlaps);
            if let Some(rival) = earlier.clone().find(|row| row.is_rival(part, claimant)) {
                return Err(claimed(&format!("job {} has requests of this call", rival.claim.job)));
            }
            // A payment that was rejected may be repeated.
            if !earlier.any(|row| row.claim.job == claimant.job) {
                new_claims.push([
                    claimant.row.into(),
                    id.into(),
                    requests.start.into(),
                    requests.len().into(),
                    first_index.into(),
                ]);
            }
        }
    }
    sql.insert(
        "calls (id, account, key_hash, is_idempotent, created_ms, due_ms, forget_ms)",
        &new_calls,
    )?;
    sql.insert("claims (job, call, position, count, first_index)", &new_claims)
}

fn claimed(why: &str) -> Problem {
    Problem::new(ErrorCode::RecordsClaimed, why)
}

/// A claim as its job sees it.
pub(crate) struct ClaimOfJob {
    pub(crate) job_row: u64,
    pub(crate) call: u64,
    /// The position of the first request in the call.
    pub(crate) position: usize,
    /// The indices of the requests in the job.
    pub(crate) indices: Range<usize>,
}

pub(crate) fn claims_of_jobs(
    sql: &mut Sql,
    job_rows: impl IntoIterator<Item = u64>,
) -> Result<Vec<ClaimOfJob>> {
    let text = "SELECT job, call, position, first_index, count FROM claims WHERE job IN (?*)";
    let read = |row: &SqlRow| {
        let first: usize = row.get("first_index")?;
        let indices = first..first + row.get::<usize>("count")?;
        Ok(ClaimOfJob {
            job_row: row.get("job")?,
            call: row.get("call")?,
            position: row.get("position")?,
            indices,
        })
    };
    sql.query_in(text, job_rows)?.iter().map(read).collect()
}

/// Deletes the claims of a job that never runs, and the calls that have no other.
pub(crate) fn release(sql: &mut Sql, job_row: u64) -> Result<()> {
    let text = "SELECT DISTINCT call FROM claims WHERE job = ? AND NOT EXISTS (
                    SELECT 1 FROM claims AS other WHERE other.call = claims.call AND other.job <> claims.job)";
    let rows = sql.query(text, &[job_row.into()])?;
    delete(sql, &rows.iter().map(|row| row.get("call")).collect::<Result<Vec<_>>>()?)?;
    sql.execute("DELETE FROM claims WHERE job = ?", &[job_row.into()]).map(drop)
}

/// Removes all of these calls that could confirm a guess at their requests. An idempotency key stays
/// until the end of its day. Any other key is a hash of the requests, so its call is deleted.
pub(crate) fn wipe(sql: &mut Sql, ids: &[u64]) -> Result<()> {
    let mut idempotent = Vec::new();
    let mut others = Vec::new();
    for row in sql.query_in("SELECT id, is_idempotent FROM calls WHERE id IN (?*)", ids.to_vec())? {
        let list = if row.get("is_idempotent")? { &mut idempotent } else { &mut others };
        list.push(row.get("id")?);
    }
    delete(sql, &others)?;
    private::wipe(sql, idempotent.clone())?;
    sql.query_in("UPDATE calls SET due_ms = forget_ms WHERE id IN (?*)", idempotent).map(drop)
}

pub(crate) fn delete(sql: &mut Sql, ids: &[u64]) -> Result<()> {
    private::wipe(sql, ids.to_vec())?;
    sql.query_in("DELETE FROM claims WHERE call IN (?*)", ids.to_vec())?;
    sql.query_in("DELETE FROM calls WHERE id IN (?*)", ids.to_vec()).map(drop)
}
