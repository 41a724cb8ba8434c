//! [`Standing`]: whether a case has a recorded answer, or is in an open job.
//!
//! A lookup finds records by the hash of their reference, and compares their requests. The commit of a payment
//! then checks what may have changed since: the newer records, and the open jobs.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use palisade_api::{ErrorCode, refuse};
use palisade_proof::Halves;
use palisade_protocol::digest::{Address, ChainId, Digest, JobId};
use palisade_protocol::units::TimeMs;
use palisade_sdk::NewJob;

use crate::chain_time::Clocks;
use crate::open_references::StoredJob;
use crate::sql::{Sql, SqlRow, SqlValue};
use crate::{Case, Database, RecordId, Result, body};

/// How many of a reference's newest records are compared, and how many bytes of them. Without a limit, a label
/// that all requests share would make each lookup read the whole database.
const COMPARED_RECORDS_MAX: usize = 1_000;
const COMPARED_BYTES_MAX: usize = 64 << 20;
/// The most references in one statement.
const CHUNK_REFERENCES: usize = 256;
/// About so many bytes of records are in memory at a time.
const PAGE_BYTES: usize = 4 << 20;

/// Only stored records have the hash of a reference.
const SELECT_CANDIDATES: &str = "
    SELECT records.id, records.reference_hash, records.is_error, records.body, records.body_bytes,
        records.time_ms, jobs.job, records.id - jobs.first_record AS request, jobs.account,
        jobs.model_root, jobs.expires_ms
    FROM records LEFT JOIN jobs ON jobs.id = records.job";

/// What two requests must share, besides their [`Case`], for one to get the answer of the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scope {
    pub chain: ChainId,
    pub wallet: Address,
    /// Its root, whichever listing or file has named it.
    pub model: Digest,
}

/// What the database knows about a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Its newest record that is kept, is within its retention, and is no error.
    Answered(RecordId),
    /// It is paid for. [`Database::advance_job`] closes the job, after which the case is answered or new.
    Open(JobId),
    /// A node has rejected its job, which may still run. A new job may have the case if it gets the same nonce.
    /// Otherwise its payment is refused until that job is closed.
    Rejected(JobId),
    New,
}

/// The result of [`Database::look_up`].
#[derive(Clone, Debug)]
pub struct Lookup {
    /// One for each case, in the same order.
    pub standings: Vec<Standing>,
    pub watermark: Watermark,
}

/// Separates the records that a lookup has seen from later ones. The default precedes all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Watermark(u64);

/// The cases that an order pays for, because a lookup has found neither an answer nor an open job.
#[derive(Clone, Debug, Default)]
pub struct NewCases {
    /// One for each request of the order. `None` is paid for whatever the database has.
    pub cases: Vec<Option<Case>>,
    /// That of the earliest of those lookups.
    pub watermark: Watermark,
}

/// The cases to look for.
struct Wanted<'a> {
    account: u64,
    model: Digest,
    cases: HashSet<&'a Case>,
    /// For the hash of each reference, the number of its cases.
    references: BTreeMap<i64, usize>,
}

/// A record that may answer a wanted case.
struct Candidate {
    row: u64,
    reference: i64,
    body: u64,
    bytes: usize,
    time: TimeMs,
    id: RecordId,
}

impl Database {
    /// Finds out which cases are answered, which are in an open job, and which are new. `None` is new.
    /// [`Self::decide_once`] does all that follows from it.
    pub fn look_up(&self, scope: &Scope, cases: &[Option<Case>]) -> Result<Lookup> {
        let mut standings = vec![Standing::New; cases.len()];
        self.read(|sql| {
            // Each read sees later commits, so the order matters: a job that is closed meanwhile is missed
            // among the open ones only if its records are found.
            let watermark = Watermark(sql.next_id("records")?);
            let text = "SELECT id FROM accounts WHERE chain = ? AND address = ?";
            let Some(row) = sql.query_one(text, &[scope.chain.into(), scope.wallet.into()])? else {
                return Ok(Lookup { standings, watermark });
            };
            let wanted = Wanted::new(sql, row.get("id")?, scope.model, cases.iter().flatten())?;
            let mut found = HashMap::new();
            for (case, job) in self.in_open_jobs(sql, &wanted)? {
                if job.is_rejected {
                    found.entry(case).or_insert(Standing::Rejected(job.id));
                } else {
                    found.insert(case, Standing::Open(job.id));
                }
            }
            for references in
                Vec::from_iter(wanted.references.keys().copied()).chunks(CHUNK_REFERENCES)
            {
                let rows = wanted.newest_records(sql, references)?;
                let answered = wanted.answered(sql, &rows)?;
                found.extend(answered.into_iter().map(|(case, id)| (case, Standing::Answered(id))));
            }
            for (standing, case) in standings.iter_mut().zip(cases) {
                *standing = *case.as_ref().and_then(|case| found.get(case)).unwrap_or(standing);
            }
            Ok(Lookup { standings, watermark })
        })
    }

    /// Refuses a job with `records.claimed` if another has one of its cases. This runs in the transaction that
    /// commits the payment, as the only writer, so of two processes the second sees the first.
    pub(crate) fn require_new(
        &self,
        sql: &mut Sql,
        account: u64,
        nonce: u64,
        job: &NewJob<'_>,
        new: &NewCases,
    ) -> Result<()> {
        let cases = job.positions.iter().filter_map(|at| new.cases.get(*at)?.as_ref());
        let wanted = Wanted::new(sql, account, job.model, cases)?;
        if wanted.cases.is_empty() {
            return Ok(());
        }
        // The chain includes only one transaction for each nonce, and the jobs of one order know of each other.
        let is_rival = |open: &StoredJob| open.nonce != nonce && open.first_job != job.first_job;
        let open =
            self.in_open_jobs(sql, &wanted)?.into_iter().map(|(_, open)| open).find(is_rival);
        let later = wanted.later_records(sql, new.watermark)?;
        // A rejected payment that is repeated may have run all the same.
        let closed = wanted.answered(sql, &later)?.into_values().find(|id| id.job != job.id);
        if let Some(rival) = open.map(|open| open.id).or(closed.map(|id| id.job)) {
            refuse!(ErrorCode::RecordsClaimed, "another job, {rival}, has one of these cases");
        }
        Ok(())
    }

    /// Drops what this process remembers of jobs that are closed, or whose input was erased.
    pub(crate) fn forget_closed_jobs(&self) -> Result<()> {
        self.read(|sql| self.open_references().lock().refresh(sql).map(drop))
    }

    fn in_open_jobs(&self, sql: &mut Sql, wanted: &Wanted<'_>) -> Result<Vec<(Case, StoredJob)>> {
        let mut known = self.open_references().lock();
        let mut jobs = known.refresh(sql)?;
        jobs.retain(|job| job.account == wanted.account && job.model == wanted.model);
        for job in &jobs {
            known.add(sql, job)?;
        }
        let with_reference: BTreeSet<JobId> =
            wanted.references.keys().flat_map(|hash| known.jobs_with(*hash)).collect();
        drop(known);

        let mut found = Vec::new();
        for job in jobs.iter().filter(|job| with_reference.contains(&job.id)) {
            job.for_each_request(sql, |sql, reference, request| {
                if wanted.references.contains_key(&sql.case_hash(reference)?) {
                    found.extend(wanted.matches(request, job.opened).map(|case| (case, *job)));
                }
                Ok(())
            })?;
        }
        Ok(found)
    }
}

impl<'a> Wanted<'a> {
    fn new(
        sql: &Sql,
        account: u64,
        model: Digest,
        cases: impl Iterator<Item = &'a Case>,
    ) -> Result<Self> {
        let cases: HashSet<_> = cases.collect();
        let mut references = BTreeMap::new();
        for case in &cases {
            *references.entry(sql.keyed_hash(case.name.as_str().as_bytes())?).or_default() += 1;
        }
        Ok(Self { account, model, cases, references })
    }

    fn matches(&self, request: &[u8], sent: TimeMs) -> impl Iterator<Item = Case> {
        Case::answered_by(request, sent).into_iter().filter(|case| self.cases.contains(case))
    }

    /// The newest records with these hashes of references.
    fn newest_records(&self, sql: &mut Sql, references: &[i64]) -> Result<Vec<SqlRow>> {
        let all = format!(
            "{SELECT_CANDIDATES} WHERE records.reference_hash IN (?*) LIMIT {COMPARED_RECORDS_MAX}"
        );
        let mut rows = sql.query_in(&all, references.iter().copied())?;
        if rows.len() < COMPARED_RECORDS_MAX {
            return Ok(rows);
        }
        rows.clear();
        let newest = format!(
            "{SELECT_CANDIDATES} WHERE records.reference_hash = ?
             ORDER BY records.time_ms DESC, records.id DESC LIMIT ?"
        );
        for hash in references {
            let limit = COMPARED_RECORDS_MAX + self.references[hash];
            rows.append(&mut sql.query(&newest, &[(*hash).into(), limit.into()])?);
        }
        Ok(rows)
    }

    /// The records with a wanted reference that were written after a lookup.
    fn later_records(&self, sql: &mut Sql, watermark: Watermark) -> Result<Vec<SqlRow>> {
        let text = "SELECT id, reference_hash FROM records WHERE id >= ?";
        let mut ids: Vec<SqlValue> = Vec::new();
        for row in sql.query(text, &[watermark.0.into()])? {
            if row
                .get::<Option<i64>>("reference_hash")?
                .is_some_and(|hash| self.references.contains_key(&hash))
            {
                ids.push(row.get::<u64>("id")?.into());
            }
        }
        sql.query_in(&format!("{SELECT_CANDIDATES} WHERE records.id IN (?*)"), ids)
    }

    /// Those of the rows that can answer a case of this wallet and model, the newest first.
    fn candidates(&self, rows: &[SqlRow], now: TimeMs) -> Result<Vec<Candidate>> {
        let mut candidates = Vec::new();
        for row in rows {
            let is_error: bool = row.get("is_error")?;
            // Only a gateway removes expired records by itself.
            let has_expired =
                row.get::<Option<TimeMs>>("expires_ms")?.is_some_and(|end| end <= now);
            let is_own = row.get::<u64>("account")? == self.account
                && row.get::<Digest>("model_root")? == self.model;
            if is_own && !is_error && !has_expired {
                candidates.push(Candidate {
                    row: row.get("id")?,
                    reference: row.get("reference_hash")?,
                    body: row.get("body")?,
                    bytes: row.get("body_bytes")?,
                    time: row.get("time_ms")?,
                    id: RecordId { job: row.get("job")?, index: row.get("request")? },
                });
            }
        }
        candidates.sort_unstable_by_key(|it| std::cmp::Reverse((it.time, it.row)));
        let mut bytes_by_reference = BTreeMap::new();
        candidates.retain(|it| {
            let bytes: &mut usize = bytes_by_reference.entry(it.reference).or_default();
            let is_within = *bytes < COMPARED_BYTES_MAX;
            *bytes = bytes.saturating_add(it.bytes);
            is_within
        });
        Ok(candidates)
    }

    /// For each wanted case that one of these rows answers, the newest such record.
    fn answered(&self, sql: &mut Sql, rows: &[SqlRow]) -> Result<HashMap<Case, RecordId>> {
        if rows.is_empty() {
            return Ok(HashMap::new());
        }
        let now = Clocks::of_account(sql, self.account, palisade_clock::wall())?.earlier();
        let candidates = self.candidates(rows, now)?;
        let largest = candidates.iter().map(|it| it.bytes).max().unwrap_or_default();
        let mut answered = HashMap::new();
        for page in candidates.chunks(PAGE_BYTES.div_ceil(largest.max(1))) {
            let text = "SELECT id, value FROM private WHERE id IN (?*) AND value IS NOT NULL";
            let mut bodies = BTreeMap::new();
            for row in sql.query_in(text, page.iter().map(|it| it.body))? {
                bodies.insert(row.get::<u64>("id")?, row.get::<Vec<u8>>("value")?);
            }
            for Candidate { body, time, id, .. } in page {
                // It was erased since it was listed.
                let Some(body) = bodies.get(body) else { continue };
                // An unanswered request has no response, and an import may have brought only one half.
                let Halves { request: Some(request), response: Some(_) } = body::decode(*id, body)?
                else {
                    continue;
                };
                for case in self.matches(&request.bytes, *time) {
                    answered.entry(case).or_insert(*id);
                }
            }
        }
        Ok(answered)
    }
}
