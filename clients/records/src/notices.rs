//! Tells every replica what was erased, so that it drops the proofs that only its memory has.
//!
//! The database knows neither reference nor decision of an unstored record, so an erasure cannot mark it. It
//! leaves its filter instead, for as long as such a proof can be in memory. The filter's reference is hashed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_proof::Proof;
use palisade_protocol::units::TimeMs;
use serde::{Deserialize, Serialize};

use crate::chain_time::Clocks;
use crate::private::{self, NewPrivateRows};
use crate::record::reference_of;
use crate::sql::Sql;
use crate::{Database, Filter, RecordId, RecordState, Result, damaged, erasure, search};

/// No process may hold the proof of an unstored record for longer.
pub const UNSTORED_AGE_MAX: Duration = Duration::from_secs(600);
/// Longer than that, by a margin for answers that reach a replica late.
const NOTICE_MS: u64 = 30 * 60 * 1000;

#[derive(Serialize, Deserialize)]
struct Notice {
    case: Option<i64>,
    /// Without its reference. Its period ends with the newest record, so that later ones are left alone.
    filter: Filter,
}

impl Database {
    /// Which of these proofs of unstored records were erased, by any process. Whoever holds such proofs asks
    /// this before handing one out, and every few seconds.
    pub fn erased_among<'a>(
        &self,
        proofs: impl IntoIterator<Item = &'a Proof>,
    ) -> Result<BTreeSet<RecordId>> {
        self.read(|sql| {
            let text = "SELECT value FROM private WHERE id IN (SELECT id FROM erasure_notices)";
            let mut by_case = BTreeMap::<_, Vec<_>>::new();
            for row in sql.query(text, &[])? {
                let Notice { case, filter } =
                    serde_json::from_slice(&row.get::<Vec<u8>>("value")?).map_err(damaged)?;
                by_case.entry(case).or_default().push(filter);
            }
            let mut erased = BTreeSet::new();
            for proof in proofs.into_iter().take_while(|_| !by_case.is_empty()) {
                let reference = proof.request().and_then(|request| reference_of(request.bytes));
                let case = reference.map(|reference| sql.case_hash(&reference)).transpose()?;
                let mut filters = [None, case].into_iter().filter_map(|it| by_case.get(&it));
                if filters.any(|filters| filters.iter().any(|filter| filter.matches(proof))) {
                    erased.insert(RecordId::of(proof));
                }
            }
            Ok(erased)
        })
    }

    /// Completes the erasure of the records that [`Self::erased_among`] has named, which only the holder of their
    /// proofs can. Their calls would confirm a guess at the requests, and let a retry download the answers again.
    pub fn erase_unstored(&self, ids: &BTreeSet<RecordId>) -> Result<()> {
        self.write_with_reserve(|sql| {
            let rows = search::rows_of(sql, &Vec::from_iter(ids.iter().copied()))?;
            let mut records = search::by_rows(sql, &Vec::from_iter(rows.into_iter().flatten()))?;
            records.retain(|found| found.record.state == RecordState::Unstored);
            erasure::remove(sql, &records, RecordState::Erased)
        })?;
        self.remove_old_pages()
    }

    /// Whether a gateway may still hold the proof of an unstored record.
    pub fn may_have_proofs_in_memory(&self) -> Result<bool> {
        Ok(self.read(|sql| newest_unstored(sql, palisade_clock::wall()))?.is_some())
    }

    /// Removes the filters of erasures that no proof in memory is old enough for.
    pub(crate) fn expire_notices(&self, now: TimeMs) -> Result<()> {
        let text = "SELECT id FROM erasure_notices WHERE due_ms <= ?";
        let due = self.read(|sql| sql.query(text, &[now.into()]))?;
        let due: Vec<u64> = due.iter().map(|row| row.get("id")).collect::<Result<_>>()?;
        if due.is_empty() {
            return Ok(());
        }
        self.write_with_reserve(|sql| {
            sql.query_in("DELETE FROM erasure_notices WHERE id IN (?*)", due.iter().copied())?;
            private::wipe(sql, due.iter().copied())
        })?;
        self.remove_old_pages()
    }

    /// Leaves a notice of an erasure, unless no replica can have a proof in memory.
    pub(crate) fn announce_erasure(&self, filter: &Filter) -> Result<()> {
        let now = palisade_clock::wall();
        let Some(newest) = self.read(|sql| newest_unstored(sql, now))? else { return Ok(()) };
        let after_newest = newest.saturating_add(TimeMs(1));
        let until = filter.until.map_or(after_newest, |until| until.min(after_newest));
        let due = newest.saturating_add(TimeMs(NOTICE_MS));
        self.write_with_reserve(|sql| {
            append(sql, &Filter { until: Some(until), ..filter.clone() }, due)
        })
    }
}

/// The time of the newest unstored record, if that is recent.
fn newest_unstored(sql: &mut Sql, now: TimeMs) -> Result<Option<TimeMs>> {
    let since = TimeMs(Clocks::of_any_chain(sql, now)?.earlier().0.saturating_sub(NOTICE_MS));
    let text = "SELECT time_ms FROM records WHERE time_ms >= ? AND state = ?
                ORDER BY time_ms DESC LIMIT 1";
    let newest = sql.query_one(text, &[since.into(), RecordState::Unstored.code().into()])?;
    newest.map(|row| row.get("time_ms")).transpose()
}

fn append(sql: &mut Sql, filter: &Filter, due: TimeMs) -> Result<()> {
    let notice = Notice {
        case: filter.reference.as_deref().map(|reference| sql.case_hash(reference)).transpose()?,
        filter: Filter { reference: None, ..filter.clone() },
    };
    let mut rows = NewPrivateRows::new(sql)?;
    let id = rows.add(Some(serde_json::to_vec(&notice).map_err(damaged)?));
    rows.append(sql)?;
    sql.insert("erasure_notices (id, due_ms)", &[[id.into(), due.into()]])
}
