//! Merging of the sorted runs of the chain index (see the parent module). A merge proceeds in
//! steps, one step per database commit that adds entries of the same kind.
//!
//! The oldest 16 runs of a level (the sources) become one run of the next level (the output), which
//! gets the number of the newest source. Each step moves the entries with the lowest keys. The
//! progress of a merge needs no record of its own: the merge is unfinished as long as the level has
//! runs whose numbers are not greater than the number of the next level's newest run.

use std::collections::BTreeMap;

use palisade_protocol::codec::{decode_canonical, encode};

use super::{DAMAGED, MERGED_RUNS, RunEntry, RunRow, SortedRunId, SortedRuns, put_rows};
use crate::kv::{Kv, ScanFlow, StoreError, WriteBatch};

impl SortedRuns {
    /// Performs one merge step, of about `count` entries, on each level that has more than
    /// `MERGED_RUNS` runs. Exactly `MERGED_RUNS` are not enough, because the newest run may be the
    /// output of an unfinished merge of the level below.
    pub(super) fn merge<E: RunEntry>(
        &mut self,
        kv: &dyn Kv,
        batch: &mut WriteBatch,
        count: usize,
    ) -> Result<(), StoreError> {
        for level in (0..self.levels.len()).rev() {
            if self.levels[level].runs > MERGED_RUNS {
                self.merge_level::<E>(kv, batch, level, count)?;
            }
        }
        Ok(())
    }

    fn merge_level<E: RunEntry>(
        &mut self,
        kv: &dyn Kv,
        batch: &mut WriteBatch,
        level: usize,
        count: usize,
    ) -> Result<(), StoreError> {
        let source_level = u8::try_from(level).map_err(|_| DAMAGED)?;
        let mut runs =
            runs_of(kv, SortedRunId::first(E::KIND, source_level), MERGED_RUNS as usize)?;
        let (Some(oldest), Some(newest)) = (runs.first().copied(), runs.last().copied()) else {
            return Err(DAMAGED);
        };
        let newest_output =
            runs_of(kv, SortedRunId::first(E::KIND, source_level + 1), usize::MAX)?.pop();
        let output = match newest_output.filter(|output| oldest.number <= output.number) {
            // A merge is under way: its remaining sources are the runs up to the number of its output.
            Some(output) => {
                runs.retain(|run| run.number <= output.number);
                output
            }
            None => {
                self.level_mut(level + 1).runs += 1;
                SortedRunId { level: source_level + 1, ..newest }
            }
        };
        let (mut moved, is_finished) = take_lowest::<E>(kv, batch, &runs, count)?;
        let counts = &mut self.levels[level];
        counts.entries = counts.entries.saturating_sub(moved.len() as u64);
        if is_finished {
            counts.runs -= MERGED_RUNS;
        }
        // An interrupted rebuild of the index starts over, so an entry can be in two runs.
        moved.sort_unstable_by_key(E::key);
        moved.dedup_by_key(|entry| entry.key());
        self.level_mut(level + 1).entries += moved.len() as u64;
        put_rows(batch, output, moved)
    }
}

/// The runs of a level from `from` on in ascending order, at most `limit`.
fn runs_of(
    kv: &dyn Kv,
    mut from: SortedRunId,
    limit: usize,
) -> Result<Vec<SortedRunId>, StoreError> {
    let mut runs = Vec::new();
    while runs.len() < limit
        && let Some(run) = from.find_next(kv)?
        && run.level == from.level
    {
        runs.push(run);
        from.number = run.number + 1;
    }
    Ok(runs)
}

/// Removes the entries with the lowest keys from `runs`: at least `count` if there are that many,
/// and at most one more row per run. Returns the entries, and whether the runs are now empty.
fn take_lowest<E: RunEntry>(
    kv: &dyn Kv,
    batch: &mut WriteBatch,
    runs: &[SortedRunId],
    count: usize,
) -> Result<(Vec<E>, bool), StoreError> {
    // The next row of each run, ordered by the key of its last entry.
    let mut rows = BTreeMap::new();
    for run in runs {
        if let Some((last, row)) = next_row::<E>(kv, *run, None)? {
            rows.insert((last, *run), row);
        }
    }
    let mut taken: Vec<E> = Vec::new();
    // The highest key taken so far. All entries up to this key are removed from every run.
    let mut through: Option<E::Key> = None;
    while let Some(next) = rows.first_entry() {
        let (last, run) = *next.key();
        // Rows that also end at `through` are taken regardless of `count`, so none is left empty.
        if taken.len() >= count && through != Some(last) {
            break;
        }
        taken.extend(next.remove());
        batch.delete(run.key(&encode(&last)))?;
        if let Some((last, row)) = next_row::<E>(kv, run, Some(last))? {
            rows.insert((last, run), row);
        }
        through = Some(last);
    }
    // The remaining rows end above `through`, but may start below it. Take those entries too.
    let is_empty = rows.is_empty();
    for ((last, run), mut row) in rows {
        let rest = row.split_off(row.partition_point(|entry| Some(entry.key()) <= through));
        if !row.is_empty() {
            taken.append(&mut row);
            batch.put(run.key(&encode(&last)), encode(&RunRow(rest)))?;
        }
    }
    Ok((taken, is_empty))
}

/// The last key of a row, and its entries.
type KeyedRow<E> = (<E as RunEntry>::Key, Vec<E>);

/// Reads the first row of a run whose last key is greater than `after`, or the run's first row if
/// `after` is `None`.
fn next_row<E: RunEntry>(
    kv: &dyn Kv,
    run: SortedRunId,
    after: Option<E::Key>,
) -> Result<Option<KeyedRow<E>>, StoreError> {
    // Appending a zero byte gives the smallest database key above the row that ends with `after`.
    let first = after.map_or_else(Vec::new, |key| [encode(&key), vec![0]].concat());
    let mut found = None;
    kv.scan_from(&run.key(&[]), &run.key(&first), &mut |_, value| {
        found = Some(decode_canonical::<RunRow<E>>(value));
        ScanFlow::Break(())
    })?;
    let Some(row) = found else {
        return Ok(None);
    };
    let RunRow(row) = row.map_err(|_| DAMAGED)?;
    let last = row.last().ok_or(DAMAGED)?.key();
    Ok(Some((last, row)))
}
