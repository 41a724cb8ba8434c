//! Completes a closed job, from an import or from answers that have come late.

use std::borrow::Cow;

use palisade_proof::Proof;

use super::{JobRow, NewRecords, NewRow, Shared, Written, model_row};
use crate::new_records::Content;
use crate::proofs::{leaves_of, statement_of};
use crate::search::by_row_id;
use crate::sql::Sql;
use crate::{RecordState, Result, contents, damaged, private};

impl JobRow {
    /// Adds to a closed job the records, answers and halves that it lacks.
    pub(super) fn complete(
        &self,
        sql: &mut Sql,
        first_record: u64,
        new: &NewRecords,
    ) -> Result<Written> {
        let proof = self.merge_statement(sql, first_record, &new.job)?;
        let mut written = Written::default();
        if new.contents.is_empty() {
            return Ok(written);
        }
        let mut leaves = leaves_of(sql, self.id)?;
        if !new.contents.keys().all(|index| leaves.contains(*index)) {
            leaves.extend(&new.leaves);
            self.store_leaves(sql, leaves.to_bytes())?;
        }
        // An operator may have expired it although its chain has not reached that time.
        let has_expired =
            self.expires.is_some() && (!self.is_due || self.has_passed(sql, self.expires)?);
        let row_of = |index: u32| first_record + u64::from(index);
        let text =
            "SELECT id, state, body_bytes, body, call, position FROM records WHERE id IN (?*)";
        let known = sql.query_in(text, new.contents.keys().copied().map(row_of))?;
        let known = by_row_id(known)?;

        let mut rows = Vec::new();
        let mut replaced = Vec::new();
        for (&index, given) in &new.contents {
            let id = self.record_id(index);
            let Some(known) = known.get(&row_of(index)) else {
                rows.push(self.imported_row(new, index));
                written.added.push(id);
                continue;
            };
            let state = RecordState::from_code(known.get("state")?)?;
            let bytes: usize = known.get("body_bytes")?;
            let adds_nothing =
                |it: &Content| it.has_request && it.has_response && it.bytes == bytes;
            let Some(given) = given.as_ref().filter(|given| !adds_nothing(given)) else { continue };
            // An unstored record may have been erased too: it has no reference by which to mark it.
            if has_expired || !state.is_stored() {
                continue;
            }
            let own = contents::load(sql, &[row_of(index)])?.pop().map(|loaded| loaded.halves);
            let mut own = own.unwrap_or_default();
            own.request.take_if(|request| !leaves.has_request(index, request));
            let content = Content::merged(id, Some(given), own)?;
            if state == RecordState::Kept && content.as_ref().is_none_or(|it| it.bytes == bytes) {
                continue;
            }
            replaced.extend(known.get::<Option<u64>>("body")?);
            let in_call = (known.get("call")?, known.get("position")?);
            let content = content.map(Cow::Owned);
            rows.push(NewRow { index, in_call, state: RecordState::Kept, content });
            written.completed.push(id);
        }
        if rows.is_empty() {
            return Ok(written);
        }
        if has_expired {
            rows.iter_mut().for_each(NewRow::expire);
        }
        private::wipe(sql, replaced)?;
        let completed = written.completed.iter().map(|id| row_of(id.index));
        sql.query_in("DELETE FROM records WHERE id IN (?*)", completed)?;
        let model = model_row(sql, self.model_root, Some(&proof))?;
        self.insert(sql, &Shared { first_record, time: proof.statement().time_ms, model }, &rows)?;
        // It is counted, since an import also restores a row that was lost to damage.
        let text = "UPDATE jobs SET missing_count = record_count - (SELECT COUNT(*) FROM records
                        WHERE records.id >= first_record AND records.id < first_record + record_count)
                    WHERE id = ?";
        sql.execute(text, &[self.id.into()])?;
        Ok(written)
    }

    /// Stores the statement of a closed job, or the name of its model, if that was missing. The path stays, so
    /// that a proof keeps the bytes with which it was issued.
    fn merge_statement(&self, sql: &mut Sql, first_record: u64, new: &Proof) -> Result<Proof> {
        let known = statement_of(sql, self.job)?;
        let merged = known.as_ref().unwrap_or(new).clone().merged(new.clone());
        let merged = merged
            .ok_or_else(|| damaged(format!("job {} has another statement here", self.job)))?;
        if known.as_ref() != Some(&merged) {
            let statement = merged.statement();
            let cost = statement.cost_max.saturating_add(self.fee);
            let job_part = merged.job_part().into_bytes();
            let text = "UPDATE jobs SET job_part = ?, cost = ? WHERE id = ?";
            sql.execute(text, &[job_part.into(), cost.into(), self.id.into()])?;
            let model = model_row(sql, self.model_root, Some(&merged))?;
            sql.execute(
                "UPDATE records SET time_ms = ?, model = ?
                 WHERE id >= ? AND id < (SELECT first_record + record_count FROM jobs WHERE id = ?)",
                &[statement.time_ms.into(), model.into(), first_record.into(), self.id.into()],
            )?;
        }
        Ok(merged)
    }
}
